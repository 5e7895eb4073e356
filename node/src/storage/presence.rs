//! Notices that the files of an open instance were deleted, replaced, or hidden by a disk that was mounted late. The process could
//! go on writing to them for hours, and would vote as if its votes were durable.
//!
//! RocksDB makes and deletes its files by path. If another instance lies at that path by now, a flush or a close would destroy
//! it. So a displaced instance is never flushed or closed.

use super::place::{CURRENT, LOG_FILE};
use super::{Kind, RocksStorage};
use conclave_protocol::table::StorageError;
use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The device and the inode of a file; `None` if there is none.
pub(super) type Identity = Option<(u64, u64)>;

/// RocksDB never replaces this file.
pub(super) const LOCK: &str = "LOCK";

/// It does not open the file, since closing the lock file would release the lock.
pub(super) fn identity(file: &Path) -> Identity {
    file.metadata().ok().map(|file| (file.dev(), file.ino()))
}

impl RocksStorage {
    /// Checks that this instance still lies at its path. If it does not, it takes no further write.
    pub(crate) fn check_place(&self) -> Result<(), StorageError> {
        if self.lock.is_none() || identity(&self.path.join(LOCK)) == self.lock {
            return Ok(());
        }
        let error = self.lost("its files were deleted, moved, or hidden by a mount");
        Err(self.broken.get_or_init(|| error).clone())
    }

    /// Checks that a start would find all files that this process writes. The journal's log must not be replaced after the
    /// first check.
    pub(crate) fn check_files(&self) -> Result<(), StorageError> {
        self.check_place()?;
        let mut gone = self.missing_files()?;
        if !gone.is_empty() {
            // A flush or a compaction may have replaced some meanwhile.
            gone = &gone & &self.missing_files()?;
        }
        let log = identity(&self.path.join(LOG_FILE));
        if self.kind == Kind::Journal && (log.is_none() || log != *self.log.get_or_init(|| log)) {
            gone.insert(LOG_FILE.to_owned());
        }
        gone.first()
            .map_or(Ok(()), |name| Err(self.lost(&format!("its file {name} was deleted or moved"))))
    }

    fn missing_files(&self) -> Result<BTreeSet<String>, StorageError> {
        let tables = self.db.live_files().map_err(|e| self.failed("inspection", &e))?;
        let tables = tables.iter().map(|file| file.name.trim_start_matches('/'));
        let manifest = fs::read_to_string(self.path.join(CURRENT)).ok();
        let names = tables.chain([CURRENT]).chain(manifest.as_deref().map(str::trim_end));
        let is_gone = |name: &&str| {
            self.path.join(name).metadata().is_err_and(|it| it.kind() == ErrorKind::NotFound)
        };
        // RocksDB does not tell the name of its present log.
        let is_log = |entry: fs::DirEntry| entry.path().extension().is_some_and(|it| it == "log");
        let lacks_log =
            self.may_log() && fs::read_dir(&self.path).is_ok_and(|all| !all.flatten().any(is_log));
        Ok(names.filter(is_gone).chain(lacks_log.then_some("*.log")).map(str::to_owned).collect())
    }

    fn lost(&self, what: &str) -> StorageError {
        let reason = format!("{what} while the replica ran");
        StorageError { operation: "check", location: self.path.display().to_string(), reason }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::SharedResources;
    use conclave_ledger::storage::{Durability, Storage as _, WriteBatch};
    use conclave_protocol::table::Table;

    fn ledger(path: &Path) -> RocksStorage {
        let (cluster, resources) = (conclave_crypto::Digest::ZERO, SharedResources::default());
        RocksStorage::create(Kind::Ledger, path, &cluster, &resources).expect("room")
    }

    fn contents(path: &Path) -> BTreeSet<(String, Vec<u8>)> {
        let files = fs::read_dir(path).expect("our own directory").flatten();
        let named = |file: fs::DirEntry| {
            (file.file_name().to_string_lossy().into(), fs::read(file.path()).expect("a file"))
        };
        files.map(named).collect()
    }

    #[test]
    fn each_kind_of_file_that_a_start_needs_is_missed() {
        let directory = tempfile::tempdir().expect("a directory");
        let [path, aside] = ["ledger", "aside"].map(|name| directory.path().join(name));
        let ledger = ledger(&path);
        fs::create_dir(&aside).expect("our own directory");
        for kind in [".sst", ".log", "MANIFEST", CURRENT] {
            ledger.check_files().expect("all are there");
            let files = fs::read_dir(&path).expect("our own directory").flatten();
            let mut names: Vec<_> = files.map(|file| file.file_name()).collect();
            names.retain(|name| name.to_string_lossy().contains(kind));
            let move_all = |from: &Path, to: &Path| {
                names.iter().for_each(|it| fs::rename(from.join(it), to.join(it)).expect("ours"));
            };
            move_all(&path, &aside);
            assert!(ledger.check_files().is_err_and(|error| error.reason.contains(kind)), "{kind}");
            move_all(&aside, &path);
        }
    }

    #[test]
    fn an_instance_that_is_mounted_over_an_open_one_is_not_touched() {
        let directory = tempfile::tempdir().expect("a directory");
        let [path, disk, hidden] = ["ledger", "disk", "hidden"].map(|it| directory.path().join(it));
        drop(ledger(&disk));
        let (open, before) = (ledger(&path), contents(&disk));
        let mut batch = WriteBatch::default();
        batch.put(Table::Store, b"key", b"value");
        open.write(batch, Durability::Synced).expect("room");
        fs::rename(&path, hidden).and_then(|()| fs::rename(&disk, &path)).expect("ours");
        assert!(open.flush().is_err_and(|error| error.reason.contains("hidden by a mount")));
        drop(open);
        assert!(contents(&path) == before);
    }
}
