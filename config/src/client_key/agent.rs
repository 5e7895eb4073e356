//! Signs through `ssh-agent`. Each signature has its own connection, so a client outlives a restart of the agent.
//!
//! Two requests of the agent's protocol (draft-ietf-sshm-ssh-agent) are written here, because its client library would make every
//! program compile RSA and three more curves.

use super::openssh::{Fields, with_length};
use conclave_crypto::{ExternalSigner, KeyError, PublicKey, SecretKey, Signature, SigningError};
use parking_lot::Mutex;
use std::io::{self, Read, Write};
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The longest wait for the agent. After a timeout it is not asked for as long again, because each wait blocks the
/// client's thread, and a client has many signatures to make.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The longest request or reply. OpenSSH's agent drops the connection after a longer one.
const FRAME_BYTES_MAX: usize = 256 << 10;

/// The longest message to sign: the key and the lengths take 64 bytes of the request.
const MESSAGE_BYTES_MAX: usize = FRAME_BYTES_MAX - 64;

const KEY_TYPE: &[u8] = b"ssh-ed25519";

// The first byte of a request or reply.
const FAILURE: u8 = 5;
const REQUEST_IDENTITIES: u8 = 11;
const IDENTITIES_ANSWER: u8 = 12;
const SIGN_REQUEST: u8 = 13;
const SIGN_RESPONSE: u8 = 14;

/// Opens the key that `file` names, in the agent at `socket`.
pub(super) fn open(
    file: &Path,
    public: PublicKey,
    socket: Option<PathBuf>,
) -> Result<SecretKey, KeyError> {
    let socket = socket.ok_or_else(|| {
        SigningError(format!(
            "{} names a key in ssh-agent, but SSH_AUTH_SOCK is not set; start an agent and add the key with `ssh-add`",
            file.display()
        ))
    })?;
    let key = [with_length(KEY_TYPE), with_length(public.as_bytes())].concat();
    let timed_out = AssertUnwindSafe::default();
    SecretKey::external(public, Agent { file: file.to_path_buf(), socket, key, timed_out })
}

struct Agent {
    file: PathBuf,
    socket: PathBuf,
    /// The public key in SSH's encoding.
    key: Vec<u8>,
    timed_out: AssertUnwindSafe<Mutex<Option<Instant>>>,
}

impl ExternalSigner for Agent {
    fn sign(&self, message: &[u8]) -> Result<Signature, SigningError> {
        self.ask(message).map_err(|cause| {
            let (file, socket) = (self.file.display(), self.socket.display());
            SigningError(format!("cannot sign with {file}: the ssh-agent at {socket} {cause}"))
        })
    }
}

impl Agent {
    /// The error completes a sentence about the agent.
    fn ask(&self, message: &[u8]) -> Result<Signature, String> {
        let late = || format!("did not reply within {TIMEOUT:?}; check it with `ssh-add -l`");
        if message.len() > MESSAGE_BYTES_MAX {
            return Err("signs less than 256 KiB at once; send a smaller request".to_owned());
        }
        if self.timed_out.lock().is_some_and(|at| at.elapsed() < TIMEOUT) {
            return Err(late());
        }
        let mut socket =
            conclave_system::agent::connect(&self.socket, TIMEOUT).map_err(|error| {
                if self.notes_timeout(&error) {
                    return late();
                }
                format!("cannot be reached ({error}); start it, or correct SSH_AUTH_SOCK")
            })?;
        let broken = || "closed the connection or sent an invalid reply; restart it".to_owned();
        let no_flags = [0; 4];
        let request =
            [&[SIGN_REQUEST][..], &with_length(&self.key), &with_length(message), &no_flags];
        match exchange(&mut socket, &request.concat()).as_deref() {
            Ok([SIGN_RESPONSE, reply @ ..]) => signature(reply).ok_or_else(broken),
            Ok([FAILURE, ..]) => Err(self.refusal(&mut socket).to_owned()),
            Err(error) if self.notes_timeout(error) => Err(late()),
            _ => Err(broken()),
        }
    }

    /// Whether the error is a timeout, whose time is then kept.
    fn notes_timeout(&self, error: &io::Error) -> bool {
        let is_timeout = error.kind() == io::ErrorKind::WouldBlock;
        *self.timed_out.lock() = is_timeout.then(Instant::now);
        is_timeout
    }

    /// An agent gives no reason for a failure, but its list of keys tells the usual one.
    fn refusal(&self, socket: &mut (impl Read + Write)) -> &'static str {
        match exchange(socket, &[REQUEST_IDENTITIES]).as_deref() {
            Ok([IDENTITIES_ANSWER, keys @ ..])
                if !keys.windows(self.key.len()).any(|it| it == self.key) =>
            {
                "does not have this key, or is locked; add the key with `ssh-add`"
            }
            _ => "refuses to sign; add the key without the constraints of `ssh-add -c` and `-h`",
        }
    }
}

/// Sends a request, and returns the reply.
fn exchange(socket: &mut (impl Read + Write), request: &[u8]) -> io::Result<Vec<u8>> {
    socket.write_all(&with_length(request))?;
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > FRAME_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut reply = vec![0; length];
    socket.read_exact(&mut reply).map(|()| reply)
}

fn signature(reply: &[u8]) -> Option<Signature> {
    let mut fields = Fields(Fields(reply).bytes()?);
    fields.bytes().filter(|it| *it == KEY_TYPE)?;
    fields.bytes()?.try_into().ok().map(Signature::from_bytes)
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    /// Asks an agent that sends these bytes, whatever the request is.
    fn ask(replies: &[u8]) -> Result<Signature, String> {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("agent");
        let listener = UnixListener::bind(&socket).unwrap();
        let agent = Agent {
            file: "key".into(),
            socket,
            key: b"my key".to_vec(),
            timed_out: AssertUnwindSafe::default(),
        };
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let (mut stream, _) = listener.accept().unwrap();
                stream.write_all(replies).unwrap();
                stream.shutdown(std::net::Shutdown::Write).unwrap();
                // The client may close with replies unread, which resets the connection.
                let _ = io::copy(&mut stream, &mut io::sink());
            });
            agent.ask(b"message")
        })
    }

    fn signed(key_type: &[u8], signature: &[u8]) -> Vec<u8> {
        let fields = [with_length(key_type), with_length(signature)].concat();
        with_length(&[vec![SIGN_RESPONSE], with_length(&fields)].concat())
    }

    #[test]
    fn only_a_whole_signature_of_ed25519_is_accepted() {
        let good = signed(KEY_TYPE, &[7; 64]);
        assert_eq!(ask(&good), Ok(Signature::from_bytes([7; 64])));
        let (other, short) = (signed(b"ssh-rsa", &[7; 64]), signed(KEY_TYPE, &[7; 63]));
        for bad in [&good[..good.len() - 1], &other, &short, &[0; 4], &[0xff; 4], &[]] {
            assert!(ask(bad).unwrap_err().contains("invalid reply"), "{bad:?}");
        }
    }

    #[test]
    fn the_list_of_keys_explains_a_failure() {
        for (listed, cause) in [(&b"my key"[..], "refuses to sign"), (b"other", "does not have")] {
            let list = [vec![IDENTITIES_ANSWER, 0, 0, 0, 1], with_length(listed), with_length(b"")];
            let replies = [with_length(&[FAILURE]), with_length(&list.concat())].concat();
            assert!(ask(&replies).unwrap_err().contains(cause));
        }
    }
}
