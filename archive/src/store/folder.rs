//! What a folder needs beside the calls of `object_store`.

use crate::error::{ArchiveError, Cause};
use crate::layout::SNAPSHOTS;
use object_store::local::LocalFileSystem;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

/// The free space that is left to a replica whose data lies on the same disk. Bytes.
const RESERVE_BYTES: u64 = 512 << 20;

/// A draft that has not grown for so long was left by a process that was killed.
const DRAFT_AGE_MAX: Duration = Duration::from_secs(900);

pub(super) struct Folder {
    pub(super) path: PathBuf,
    pub(super) spared: Vec<PathBuf>,
}

impl Folder {
    pub(super) fn open(&self) -> Result<LocalFileSystem, ArchiveError> {
        match fs::read_dir(&self.path) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Err(Cause::NoMarker.because(
                    "the folder does not exist; check its name and that its disk is mounted; only a new archive needs `conclave-node archive init`",
                ));
            }
            Err(error) => {
                return Err(Cause::Denied.because(format!("cannot open the folder: {error}")));
            }
        }
        let opened = LocalFileSystem::new_with_prefix(&self.path);
        Ok(opened
            .map_err(|error| super::error_messages::explain("open the folder", &error))?
            .with_fsync(true))
    }

    /// If the free space is unknown, the write finds out.
    pub(super) fn has_room(&self, bytes: u64) -> bool {
        let free = conclave_system::files::free_bytes_if_shared(&self.path, &self.spared);
        free.is_none_or(|free| free >= bytes + RESERVE_BYTES)
    }

    /// Syncs the snapshots that are being written, since one sync of gigabytes would hold up the journal's. Deletes those that
    /// nobody writes any more.
    pub(super) fn tend_drafts(&self) {
        let entries = fs::read_dir(self.path.join(SNAPSHOTS)).into_iter().flatten().flatten();
        for draft in entries.filter(|it| it.file_name().to_string_lossy().contains(".snapshot#")) {
            let age =
                draft.metadata().and_then(|it| it.modified()).ok().and_then(|it| it.elapsed().ok());
            // The upload itself reports a disk that fails.
            let _ = if age > Some(DRAFT_AGE_MAX) {
                fs::remove_file(draft.path())
            } else {
                File::open(draft.path()).and_then(|it| it.sync_data())
            };
        }
    }
}
