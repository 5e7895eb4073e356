//! The session files of a client's home: they record which process has which session, so that a later process can close
//! the session of a dead one.
//!
//! Each process has one session. A home has numbered slots, each a small file that the process using it keeps locked;
//! the system releases the lock when the process ends, however it ends. The file names the session of the slot's last
//! process, and the next process to take the slot closes that session when it opens its own. From then on, a request of
//! the dead process either is in the ledger or never will be.
//!
//! | field     | content                                                                        |
//! |-----------|--------------------------------------------------------------------------------|
//! | `cluster` | cluster id; a file of another cluster names no session of this one             |
//! | `client`  | public key; a file of another client names no session of this one              |
//! | `session` | the session's id                                                               |
//!
//! A short process may instead leave its session to the slot's next process, in a file whose name ends in `.handover`.
//! It holds a [`Handover`] as JSON, and counts only while the slot's file names the same session.
//!
//! To open a session, a client states how many it has opened before. If several processes do so at once, only one
//! succeeds, and the others have to try again. The processes of a home therefore take turns, by a lock on a file beside
//! the slots.
//!
//! The session file is only a hint. If it is missing or torn, a session stays open until it is the one idle longest and
//! the cluster closes it. A home that cannot be written, such as a mounted secret, is therefore used without session
//! files.

use conclave_client_core::client_session::Handover;
use conclave_crypto::digest::Digest;
use conclave_protocol::types::{ClientId, SessionId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::error::ClientError;

/// The end of the name of the file whose lock is the [`SessionTurn`].
const TURN_SUFFIX: &str = ".opening";

/// Bytes that are read of a slot's file; a valid one is far shorter.
const FILE_BYTES_MAX: u64 = 4096;

/// The content of a slot's file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    cluster: Digest,
    client: ClientId,
    session: SessionId,
}

/// This client's earlier sessions, according to the files of the slots.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct EarlierSessions {
    /// The session of the slot's last process, which has ended. The new process closes it.
    pub(crate) close: Option<SessionId>,
    /// The greatest session id in any slot. Ids count up from 1, so this client has opened at least as many sessions.
    pub(crate) opened: u64,
}

/// The turn of this process to open a session, which ends when this is dropped.
#[derive(Debug)]
pub struct SessionTurn {
    /// `None` if the file cannot be locked; processes then do not wait for each other.
    _locked: Option<File>,
}

impl SessionTurn {
    /// Takes the turn, or returns `None` while another process has it. `base` is the file of slot 0.
    #[must_use]
    pub fn take(base: &Path) -> Option<Self> {
        let path = with_suffix(base, TURN_SUFFIX);
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(path);
        match file.and_then(|file| Ok((lock(&file)?, file))) {
            Ok((false, _)) => None,
            Ok((true, mut file)) => {
                // This sets the file's time. If it fails, the others only give up waiting earlier.
                let _ = file.write_all(b"\n");
                Some(Self { _locked: Some(file) })
            }
            Err(_) => Some(Self { _locked: None }),
        }
    }

    /// Whether no process has taken the turn for this long, as when its holder is paused. As long as the turn keeps changing
    /// hands, waiting is worthwhile: if n processes open sessions out of turn, they need about n²/2 requests.
    pub(crate) fn is_stalled(base: &Path, time: Duration) -> bool {
        let taken = with_suffix(base, TURN_SUFFIX).metadata().and_then(|it| it.modified());
        taken
            .ok()
            .and_then(|at| SystemTime::now().duration_since(at).ok())
            .is_none_or(|age| age >= time)
    }
}

/// The session file of a slot. This process holds the slot until this is dropped.
#[derive(Debug)]
pub(crate) struct SessionFile {
    path: PathBuf,
    /// `None` in a home that cannot be written, or whose file system has no locks.
    file: Option<File>,
    cluster: Digest,
    client: ClientId,
}

impl SessionFile {
    /// Takes the first free slot. `base` is the file of slot 0; the others are called `base.1` and so on.
    /// The cluster keeps `slots` sessions of a client open; with more slots, the processes would close each other's sessions.
    ///
    /// # Errors
    /// When the files cannot be written, or all slots are taken.
    pub(crate) fn take(
        slots: usize,
        base: &Path,
        cluster: Digest,
        client: ClientId,
    ) -> Result<(Self, EarlierSessions), ClientError> {
        let mut taken = None;
        let mut earlier = EarlierSessions::default();
        for number in 0..slots {
            let path = slot_path(base, number);
            if taken.is_some() && !path.exists() {
                break;
            }
            let failed = |source| ClientError::Home { path: path.clone(), source };
            let mut options = OpenOptions::new();
            options.read(true).write(true).create(true).truncate(false);
            let mut file = match options.open(&path) {
                Ok(file) => file,
                Err(error) if is_read_only(&error) && taken.is_some() => continue,
                Err(error) if is_read_only(&error) => {
                    let slot = Self { path, file: None, cluster, client };
                    return Ok((slot, EarlierSessions::default()));
                }
                Err(error) => return Err(failed(error)),
            };
            let record: Option<Record> = read_json(&mut file).map_err(failed)?;
            let session = record
                .filter(|record| record.cluster == cluster && record.client == client)
                .map(|record| record.session);
            earlier.opened = earlier.opened.max(session.map_or(0, |session| session.0));
            if taken.is_some() {
                continue;
            }
            match lock(&file) {
                Ok(true) => {
                    earlier.close = session;
                    taken = Some(Self { path, file: Some(file), cluster, client });
                }
                Ok(false) => {}
                // Without locks nobody knows whether the session in the file is still in use.
                Err(_) => {
                    let slot = Self { path, file: None, cluster, client };
                    return Ok((slot, EarlierSessions::default()));
                }
            }
        }
        taken.map(|slot| (slot, earlier)).ok_or(ClientError::HomeBusy(slots))
    }

    /// Records the session of this process.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub(crate) fn record(&mut self, session: SessionId) -> Result<(), ClientError> {
        let Some(file) = &mut self.file else { return Ok(()) };
        let record = Record { cluster: self.cluster, client: self.client, session };
        let text = serde_json::to_vec(&record).expect("three plain fields");
        // Write in place: a new file under this name would not have the lock.
        let mut write = || {
            file.rewind()?;
            file.write_all(&text)?;
            file.set_len(text.len() as u64)
        };
        write().map_err(|source| ClientError::Home { path: self.path.clone(), source })
    }

    /// Takes the handover of this session, if the slot's last process left one. The file is removed, so that the next
    /// process closes the session if this one dies.
    pub(crate) fn take_handover(&self, session: SessionId) -> Option<Handover> {
        let path = self.handover_path()?;
        let handover: Handover = read_json(&mut File::open(&path).ok()?).ok()??;
        std::fs::remove_file(path).ok()?;
        (handover.session == session).then_some(handover)
    }

    /// Leaves the session to the slot's next process.
    pub(crate) fn hand_on(&self, handover: &Handover) -> io::Result<()> {
        let Some(path) = self.handover_path() else { return Ok(()) };
        std::fs::write(path, serde_json::to_vec(handover)?)
    }

    /// `None` unless this process has locked the slot.
    fn handover_path(&self) -> Option<PathBuf> {
        self.file.as_ref().map(|_| with_suffix(&self.path, ".handover"))
    }
}

/// Whether a file cannot be written here by design: a read-only mount, or the files of another user.
fn is_read_only(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied)
}

fn slot_path(base: &Path, number: usize) -> PathBuf {
    if number == 0 { base.to_path_buf() } else { with_suffix(base, &format!(".{number}")) }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    PathBuf::from(path)
}

fn lock(file: &File) -> io::Result<bool> {
    match conclave_system::lock::try_lock(file) {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// The content of a file; `None` if the file is empty, torn or another program's.
fn read_json<T: DeserializeOwned>(file: &mut File) -> io::Result<Option<T>> {
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(serde_json::from_slice(&bytes).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::keys::SecretKey;

    const SLOTS_MAX: usize = 32;

    struct Home {
        directory: tempfile::TempDir,
        client: ClientId,
    }

    impl Home {
        fn new() -> Self {
            let client = SecretKey::from_seed([1; 32]).public();
            Self { directory: tempfile::tempdir().unwrap(), client }
        }

        fn base(&self) -> PathBuf {
            self.directory.path().join("session.json")
        }

        fn take(&self) -> Result<(SessionFile, EarlierSessions), ClientError> {
            SessionFile::take(SLOTS_MAX, &self.base(), Digest::ZERO, self.client)
        }
    }

    #[test]
    fn the_next_process_closes_the_session_of_the_last_one() {
        let home = Home::new();
        let (mut slot, earlier) = home.take().unwrap();
        assert_eq!(earlier, EarlierSessions::default());
        slot.record(SessionId(123_456)).unwrap();
        slot.record(SessionId(7)).unwrap();
        drop(slot);
        let (_slot, earlier) = home.take().unwrap();
        assert_eq!(earlier, EarlierSessions { close: Some(SessionId(7)), opened: 7 });
    }

    #[test]
    fn processes_at_the_same_time_have_slots_of_their_own() {
        let home = Home::new();
        let (mut first, _) = home.take().unwrap();
        first.record(SessionId(1)).unwrap();
        let (mut second, earlier) = home.take().unwrap();
        // The session of the running process counts as opened, but is not to be closed.
        assert_eq!(earlier, EarlierSessions { close: None, opened: 1 });
        second.record(SessionId(2)).unwrap();
        drop(first);
        let (_third, earlier) = home.take().unwrap();
        assert_eq!(earlier, EarlierSessions { close: Some(SessionId(1)), opened: 2 });
    }

    #[test]
    fn one_process_at_a_time_opens_a_session() {
        let home = Home::new();
        let turn = SessionTurn::take(&home.base());
        assert!(turn.is_some() && SessionTurn::take(&home.base()).is_none());
        drop(turn);
        assert!(SessionTurn::take(&home.base()).is_some());
        let nowhere = home.directory.path().join("absent/session.json");
        let both = [SessionTurn::take(&nowhere), SessionTurn::take(&nowhere)];
        assert!(
            both.iter().all(Option::is_some),
            "without a lock file every process gets its turn at once"
        );
    }

    #[test]
    fn the_turn_is_stalled_only_while_no_process_takes_it() {
        let (home, hour) = (Home::new(), Duration::from_secs(3_600));
        let file = File::create(with_suffix(&home.base(), TURN_SUFFIX)).unwrap();
        file.set_modified(SystemTime::now() - 2 * hour).unwrap();
        assert!(SessionTurn::is_stalled(&home.base(), hour));
        let _turn = SessionTurn::take(&home.base());
        assert!(!SessionTurn::is_stalled(&home.base(), hour));
    }

    #[test]
    fn more_processes_than_slots_are_refused() {
        let home = Home::new();
        let held: Vec<_> = (0..SLOTS_MAX).map(|_| home.take().unwrap()).collect();
        assert!(matches!(home.take(), Err(ClientError::HomeBusy(SLOTS_MAX))));
        drop(held);
        assert!(home.take().is_ok());
    }

    #[test]
    fn a_torn_file_or_one_of_another_cluster_or_key_names_no_session() {
        let home = Home::new();
        let (mut slot, _) = home.take().unwrap();
        slot.record(SessionId(5)).unwrap();
        drop(slot);
        let other = Digest::from_bytes([9; 32]);
        let (slot, earlier) =
            SessionFile::take(SLOTS_MAX, &home.base(), other, home.client).unwrap();
        assert_eq!(earlier, EarlierSessions::default());
        drop(slot);
        let stranger = SecretKey::from_seed([2; 32]).public();
        assert_eq!(
            SessionFile::take(SLOTS_MAX, &home.base(), Digest::ZERO, stranger).unwrap().1,
            EarlierSessions::default()
        );
        std::fs::write(home.base(), b"{\"cluster\":").unwrap();
        assert_eq!(home.take().unwrap().1, EarlierSessions::default());
    }

    #[test]
    fn a_home_that_cannot_be_written_is_used_without_a_session_file() {
        // Nobody can make a file there, not even root.
        let base = Path::new("/sys/session.json");
        let client = SecretKey::from_seed([1; 32]).public();
        let (mut slot, earlier) = SessionFile::take(SLOTS_MAX, base, Digest::ZERO, client).unwrap();
        assert_eq!(earlier, EarlierSessions::default());
        slot.record(SessionId(1)).unwrap();
        assert!(
            SessionFile::take(SLOTS_MAX, base, Digest::ZERO, client).is_ok(),
            "no slot is taken in a home that cannot be written"
        );
    }

    #[test]
    fn a_home_that_is_not_there_is_an_error_that_names_the_file() {
        let base = Path::new("/nonexistent/home/session.json");
        let client = SecretKey::from_seed([1; 32]).public();
        let error = SessionFile::take(SLOTS_MAX, base, Digest::ZERO, client).unwrap_err();
        assert!(error.to_string().contains("/nonexistent/home/session.json"), "{error}");
    }
}
