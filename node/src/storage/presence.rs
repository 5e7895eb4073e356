//! Notices that the files of an open instance were deleted or replaced. The process could go on writing to them for hours, and
//! would vote as if its votes were durable.

use super::place::{CURRENT, LOG_FILE};
use super::{Kind, RocksStorage};
use conclave_consensus::execution::storage::StorageError;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The inode of an instance's lock file, which RocksDB never replaces. It is not opened, since closing it would release the lock.
pub(super) fn lock_inode(path: &Path) -> Option<u64> {
    path.join("LOCK").metadata().ok().map(|file| file.ino())
}

impl RocksStorage {
    /// Checks that a start would find the files that this process writes.
    pub(crate) fn check_files(&self) -> Result<(), StorageError> {
        let is_gone = |name: &String| {
            self.path.join(name).metadata().is_err_and(|it| it.kind() == ErrorKind::NotFound)
        };
        let mut gone: BTreeSet<String> = self.file_names()?.into_iter().filter(is_gone).collect();
        if !gone.is_empty() {
            // A compaction may have removed some meanwhile.
            gone = &gone & &self.file_names()?;
        }
        let what = match gone.first() {
            Some(name) => format!("its file {name} was deleted or moved"),
            None if lock_inode(&self.path).is_some_and(|now| Some(now) != self.lock_inode) => {
                "its files were replaced".to_owned()
            }
            None => return Ok(()),
        };
        let reason = format!("{what} while the replica ran");
        Err(StorageError { operation: "check", location: self.path.display().to_string(), reason })
    }

    fn file_names(&self) -> Result<BTreeSet<String>, StorageError> {
        let tables = self.db.live_files().map_err(|e| self.failed("inspection", &e))?;
        let tables = tables.iter().map(|file| file.name.trim_start_matches('/'));
        let log = (self.kind == Kind::Journal).then_some(LOG_FILE);
        Ok(tables.chain(log).chain([CURRENT]).map(str::to_owned).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planted::killed;
    use crate::storage::SharedResources;
    use std::fs;

    #[test]
    fn a_deleted_file_and_a_copy_in_the_place_of_the_directory_are_noticed() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("ledger");
        let (cluster, resources) = (conclave_crypto::Digest::ZERO, SharedResources::default());
        let ledger = RocksStorage::create(Kind::Ledger, &path, &cluster, &resources).expect("room");
        let (names, aside) = (ledger.file_names().expect("a list"), directory.path().join("aside"));
        assert!(names.iter().any(|name| name.ends_with(".sst")), "{names:?}");
        for name in names {
            ledger.check_files().expect("all are there");
            fs::rename(path.join(&name), &aside).expect("our own file");
            assert!(ledger.check_files().is_err_and(|error| error.reason.contains(&name)));
            fs::rename(&aside, path.join(&name)).expect("our own file");
        }
        let copy = killed(&path);
        fs::rename(&path, &aside).expect("our own directory");
        fs::rename(copy.path(), &path).expect("our own directory");
        assert!(ledger.check_files().is_err_and(|error| error.reason.contains("replaced")));
    }
}
