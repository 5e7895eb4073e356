//! Signs through `ssh-agent`. Each signature has its own connection, so a client outlives a restart of the agent.

use conclave_crypto::{ExternalSigner, KeyError, PublicKey, SecretKey, Signature, SigningError};
use parking_lot::Mutex;
use ssh_agent_client_rs::{Client, Error};
use ssh_key::public::{Ed25519PublicKey, KeyData};
use std::io;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The longest wait for the agent. After a timeout it is not asked for as long again, because each wait blocks the
/// client's thread, and a client has many signatures to make.
const TIMEOUT: Duration = Duration::from_secs(3);

/// OpenSSH's agent drops the connection after a request above 256 KiB, of which key and lengths take 64 bytes.
const MESSAGE_BYTES_MAX: usize = (256 << 10) - 64;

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
    let key = Ed25519PublicKey(*public.as_bytes()).into();
    let timed_out = AssertUnwindSafe::default();
    SecretKey::external(public, Agent { file: file.to_path_buf(), socket, key, timed_out })
}

struct Agent {
    file: PathBuf,
    socket: PathBuf,
    key: ssh_key::PublicKey,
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
        let mut client = self.connect().map_err(|error| {
            if self.notes_timeout(&error) {
                return late();
            }
            format!("cannot be reached ({error}); start it, or correct SSH_AUTH_SOCK")
        })?;
        let broken = || "closed the connection or sent an invalid reply; restart it".to_owned();
        match client.sign(&self.key, message) {
            Ok(made) => made.as_bytes().try_into().map(Signature::from_bytes).map_err(|_| broken()),
            Err(Error::RemoteFailure) => Err(self.refusal(&mut client).to_owned()),
            Err(Error::AgentCommunicationError(error)) if self.notes_timeout(&error) => Err(late()),
            Err(_) => Err(broken()),
        }
    }

    fn connect(&self) -> io::Result<Client> {
        let socket = conclave_system::agent::connect(&self.socket, TIMEOUT)?;
        Ok(Client::with_read_write(Box::new(socket)))
    }

    /// Whether the error is a timeout, whose time is then kept.
    fn notes_timeout(&self, error: &io::Error) -> bool {
        let is_timeout = error.kind() == io::ErrorKind::WouldBlock;
        *self.timed_out.lock() = is_timeout.then(Instant::now);
        is_timeout
    }

    /// An agent gives no reason for a failure, but its list of keys tells the usual one.
    fn refusal(&self, client: &mut Client) -> &'static str {
        let keys = client.list_all_identities();
        if keys.is_ok_and(|keys| keys.iter().all(|it| <&KeyData>::from(it) != self.key.key_data()))
        {
            "does not have this key, or is locked; add the key with `ssh-add`"
        } else {
            "refuses to sign; add the key without the constraints of `ssh-add -c` and `-h`"
        }
    }
}
