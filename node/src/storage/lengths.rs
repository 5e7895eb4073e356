//! Finds table and blob files that were cut short. RocksDB opens most files only when it first reads them, which for old
//! blocks may be months after the start, when a peer needs them.

use super::RocksStorage;
use conclave_protocol::table::StorageError;
use std::fs;

impl RocksStorage {
    /// Describes a file that is shorter than the manifest says, if there is one. It reads no file's content.
    ///
    /// # Errors
    /// When the storage fails.
    pub(super) fn cut_file(&self) -> Result<Option<String>, StorageError> {
        for file in self.db.live_files().map_err(|e| self.failed("inspection", &e))? {
            let name = file.name.trim_start_matches('/');
            // A compaction may have removed the file meanwhile.
            let Ok(found) = fs::metadata(self.path.join(name)).map(|it| it.len()) else { continue };
            if found < file.size as u64 {
                return Ok(Some(format!("{name} was cut from {} to {found} bytes", file.size)));
            }
        }
        // RocksDB tells only the sum of its blob files, which a flush or a compaction may change while they are listed.
        let before = self.usage()?.blob_file_bytes;
        let Some(found) = self.blob_bytes_on_disk() else { return Ok(None) };
        let stood_still = before == self.usage()?.blob_file_bytes;
        Ok((stood_still && found < before).then(|| {
            format!("its blob files have {found} of {before} bytes: one was cut or is missing")
        }))
    }

    /// `None` if a file cannot be examined.
    fn blob_bytes_on_disk(&self) -> Option<u64> {
        let mut bytes = 0;
        for entry in fs::read_dir(&self.path).ok()? {
            let path = entry.ok()?.path();
            if path.extension().is_some_and(|extension| extension == "blob") {
                bytes += fs::metadata(path).ok()?.len();
            }
        }
        Some(bytes)
    }
}
