//! The greatest height that was proven to any process of a home, by which a later process notices that the ledger went
//! back.
//!
//! A ledger only grows. If all replicas are restored from backups, it is shorter than before, and only its clients can
//! notice. The height is kept in a file beside the session file. That file is only a hint: if it is missing or cannot
//! be written, a shorter ledger goes unnoticed.
//!
//! The file also records a loss that was noticed, since a ledger that has grown again no longer shows it. No client of the
//! home works until its user accepts the loss by removing the file.

use conclave_client_core::continuity::Loss;
use conclave_config::home::client_config::ClientHome;
use conclave_crypto::digest::Digest;
use conclave_protocol::types::Sequence;
use serde::{Deserialize, Serialize};
use std::fs::OpenOptions;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use crate::error::LedgerWentBack;

/// Bytes that are read of the file; a valid one is far shorter.
const FILE_BYTES_MAX: u64 = 4096;

/// The least difference between the height in the file and the height of a block that answers an ordered request. After
/// a process has read the file, one block opens its session, and a later one executes its first request.
const BLOCKS_BETWEEN: u64 = 2;

/// The least time between two writes of the file. A process that is killed loses the heights since its last write.
const SAVE_EVERY: Duration = Duration::from_secs(1);

/// The content of the file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    cluster: Digest,
    height: u64,
    /// The height at which the ledger was found to lack blocks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    went_back_to: Option<u64>,
}

/// The highest block that was proven to any process of this home, or 0.
#[must_use]
pub fn proven_height(home: &ClientHome) -> Sequence {
    Sequence(ProvenHeight::load(&home.config.session, home.cluster).saved)
}

/// The greatest proven height of a home, read from the file at the start and written to it now and then.
#[derive(Debug)]
pub(crate) struct ProvenHeight {
    path: PathBuf,
    cluster: Digest,
    /// The height in the file when this process started.
    before: u64,
    saved: u64,
    highest: u64,
    /// The earliest time of the next write.
    due: Option<Instant>,
    went_back: Arc<OnceLock<LedgerWentBack>>,
    /// Whether the file has had the loss. It is not written twice, since the user may have accepted it meanwhile.
    is_loss_saved: bool,
}

impl ProvenHeight {
    /// Reads the height that is recorded beside this session file.
    pub(crate) fn load(session_file: &Path, cluster: Digest) -> Self {
        let mut path = session_file.as_os_str().to_owned();
        path.push(".height");
        let path = PathBuf::from(path);
        let read = std::fs::File::open(&path).and_then(|mut file| read_record(&mut file, cluster));
        let record = read.unwrap_or_default();
        let before = record.as_ref().map_or(0, |record| record.height);
        let found = record.and_then(|record| record.went_back_to);
        let loaded = Self {
            path,
            cluster,
            before,
            saved: before,
            highest: before,
            due: None,
            went_back: Arc::default(),
            is_loss_saved: found.is_some(),
        };
        found.inspect(|found| loaded.note_loss(Sequence(*found)));
        loaded
    }

    /// The loss that this process has noticed, or has found in the file.
    pub(crate) fn loss(&self) -> Option<&LedgerWentBack> {
        self.went_back.get()
    }

    /// The cell that is set when an answer shows that the ledger went back.
    pub(crate) fn went_back(&self) -> Arc<OnceLock<LedgerWentBack>> {
        self.went_back.clone()
    }

    /// Describes a loss that this process has noticed while it ran.
    pub(crate) fn describe(&self, Loss { proven, found }: Loss) -> LedgerWentBack {
        LedgerWentBack { proven, found, file: self.path.clone() }
    }

    /// Takes note of the block that answered an ordered request of this process.
    pub(crate) fn ordered(&mut self, height: Sequence) {
        self.see(height, self.before.saturating_add(BLOCKS_BETWEEN));
    }

    /// As [`Self::ordered`], for a request in a session that no block had to open.
    pub(crate) fn inherited(&mut self, height: Sequence) {
        self.see(height, self.before.saturating_add(1));
    }

    /// Takes note of the height at which a linearizable read found the ledger, without being ordered.
    pub(crate) fn read(&mut self, height: Sequence) {
        self.see(height, self.before);
    }

    /// Takes note of a quorum read: the ledger has reached `height`, and was no higher than `ceiling` before the read.
    /// A liar can lower the first and raise the second, so only the first is kept and only the second compared.
    pub(crate) fn quorum_read(&mut self, height: Sequence, ceiling: Sequence) {
        self.highest = self.highest.max(height.0);
        self.compare(ceiling, self.before);
    }

    fn see(&mut self, height: Sequence, least: u64) {
        self.highest = self.highest.max(height.0);
        self.compare(height, least);
    }

    fn compare(&self, height: Sequence, least: u64) {
        if self.before > 0 && height.0 < least {
            self.note_loss(height);
        }
    }

    fn note_loss(&self, found: Sequence) {
        self.went_back.get_or_init(|| self.describe(Loss { proven: Sequence(self.before), found }));
    }

    /// As [`Self::save`], but at most once a second: under load the height grows all the time.
    pub(crate) fn save_if_due(&mut self, now: Instant) {
        if self.due.is_none_or(|due| now >= due) {
            self.due = Some(now + SAVE_EVERY);
            self.save();
        }
    }

    /// Writes the loss, or else the height if it grew and no other process of the home has written a greater one.
    pub(crate) fn save(&mut self) {
        let (height, went_back_to) = match self.loss() {
            Some(loss) if !self.is_loss_saved => (loss.proven.0, Some(loss.found.0)),
            None if self.highest > self.saved => (self.highest, None),
            Some(_) | None => return,
        };
        match self.write(&Record { cluster: self.cluster, height, went_back_to }) {
            Ok(()) => (self.saved, self.is_loss_saved) = (height, went_back_to.is_some()),
            Err(error) => tracing::debug!(%error, path = %self.path.display(), "not written"),
        }
    }

    fn write(&self, record: &Record) -> io::Result<()> {
        let mut options = OpenOptions::new();
        let mut file =
            options.read(true).write(true).create(true).truncate(false).open(&self.path)?;
        // Do not wait for another process that holds the lock: it may be suspended, and the next call tries again.
        conclave_system::lock::try_lock(&file)?;
        let rank = |it: &Record| (it.went_back_to.is_some(), it.height);
        if read_record(&mut file, self.cluster)?.is_some_and(|old| rank(&old) >= rank(record)) {
            return Ok(());
        }
        let text = serde_json::to_vec(record).expect("plain fields");
        file.rewind()?;
        file.write_all(&text)?;
        file.set_len(text.len() as u64)
    }
}

/// The content of the file; `None` if the file is empty, torn or another cluster's.
fn read_record(file: &mut std::fs::File, cluster: Digest) -> io::Result<Option<Record>> {
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    let record = serde_json::from_slice::<Record>(&bytes).ok();
    Ok(record.filter(|record| record.cluster == cluster))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(directory: &tempfile::TempDir) -> ProvenHeight {
        ProvenHeight::load(&directory.path().join("session.json"), Digest::ZERO)
    }

    fn remembered(height: u64) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let mut proven = load(&directory);
        proven.ordered(Sequence(height));
        proven.save();
        directory
    }

    #[test]
    fn an_answer_below_what_was_proven_before_shows_that_the_ledger_went_back() {
        let directory = remembered(500);
        // If the ledger ended at 500, block 501 opened the session, and the answer is in 502 at the earliest.
        for (height, went_back) in [(502, false), (501, true), (20, true)] {
            let mut proven = load(&directory);
            proven.ordered(Sequence(height));
            let told = proven.went_back().get().cloned();
            assert_eq!(told.is_some(), went_back, "{height}");
            if let Some(told) = told {
                assert_eq!((told.proven, told.found), (Sequence(500), Sequence(height)));
            }
        }
        let mut proven = load(&directory);
        proven.read(Sequence(500));
        assert_eq!(
            proven.went_back().get(),
            None,
            "an unchanged height does not mean that the ledger went back"
        );
        proven.read(Sequence(499));
        assert!(proven.went_back().get().is_some());
    }

    #[test]
    fn a_loss_outlasts_the_growth_of_the_ledger_until_the_file_is_removed() {
        let directory = remembered(500);
        let (mut noticing, mut unaware) = (load(&directory), load(&directory));
        noticing.read(Sequence(20));
        noticing.save();
        unaware.read(Sequence(900));
        unaware.save();
        let mut later = load(&directory);
        let loss = later.loss().cloned().unwrap();
        assert_eq!((loss.proven, loss.found), (Sequence(500), Sequence(20)));

        std::fs::remove_file(&loss.file).unwrap();
        noticing.save();
        later.save();
        assert_eq!((load(&directory).loss(), load(&directory).before), (None, 0));
    }

    #[test]
    fn the_highest_proven_height_of_all_processes_is_remembered() {
        let directory = remembered(7);
        let (mut slow, mut quick) = (load(&directory), load(&directory));
        slow.ordered(Sequence(10));
        quick.ordered(Sequence(90));
        quick.save();
        slow.save();
        assert_eq!(load(&directory).before, 90);
    }

    #[test]
    fn a_new_home_a_torn_file_or_another_cluster_has_no_proven_height() {
        let directory = remembered(500);
        let session = directory.path().join("session.json");
        let other = ProvenHeight::load(&session, Digest::from_bytes([9; 32]));
        assert_eq!(other.before, 0);
        std::fs::write(directory.path().join("session.json.height"), b"{\"clus").unwrap();
        let mut torn = load(&directory);
        torn.ordered(Sequence(3));
        assert_eq!(torn.went_back().get(), None);
        // Nobody can make a file there, not even root.
        let mut read_only = ProvenHeight::load(Path::new("/sys/session.json"), Digest::ZERO);
        read_only.ordered(Sequence(3));
        read_only.save();
        assert_eq!(read_only.went_back().get(), None);
    }
}
