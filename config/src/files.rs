//! Writes files and directories so that a crash leaves each whole or absent.

use crate::error::ConfigError;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// Writes or replaces a file, whole or not at all, and durably. A crash may leave `PATH.partial`, which the next write
/// reuses.
///
/// # Errors
/// When the file system refuses; then no partial file stays behind.
pub fn write_whole(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_through(&partial(path), path, bytes)
}

/// Makes the name of a file durable, by syncing its directory.
///
/// # Errors
/// When the file system refuses.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    conclave_system::files::sync_directory(directory_of(path))
}

/// The directory in which a file lies; `.` for a bare name.
#[must_use]
pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// The paths by which a home's file names the genesis and the key, which may lie outside of the home.
pub(crate) struct HomePaths {
    pub(crate) genesis: String,
    pub(crate) key: String,
}

pub(crate) fn create_directory(path: &Path) -> Result<(), ConfigError> {
    fs::create_dir_all(path).map_err(unwritten(path))
}

/// Makes a directory that only its user may read, for it will hold keys and values of the whole cluster. An existing
/// directory keeps its mode.
pub(crate) fn create_private_directory(path: &Path) -> Result<(), ConfigError> {
    conclave_system::private::create_directories(path).map_err(unwritten(path))
}

/// As [`write_whole`], for a file of the configuration.
pub(crate) fn write_file(path: &Path, text: &str) -> Result<(), ConfigError> {
    write_whole(path, text.as_bytes()).map_err(unwritten(path))
}

/// As [`write_file`], for a file that several processes may write at once: each has a partial file of its own.
pub(crate) fn replace_file(path: &Path, text: &str) -> Result<(), ConfigError> {
    static WRITES: AtomicU64 = AtomicU64::new(0);
    let mut own = path.as_os_str().to_owned();
    own.push(format!(".{}-{}", std::process::id(), WRITES.fetch_add(1, Ordering::Relaxed)));
    write_through(own.as_ref(), path, text.as_bytes()).map_err(unwritten(path))
}

/// The name of a file until it is complete.
pub(crate) fn partial(path: &Path) -> PathBuf {
    let mut partial = path.as_os_str().to_owned();
    partial.push(".partial");
    partial.into()
}

/// Writes a file, durably, under the name that it has until [`complete`].
pub(crate) fn write_partial(path: &Path, text: &str) -> Result<(), ConfigError> {
    let partial = partial(path);
    let written = write_synced(&partial, text.as_bytes()).and_then(|()| sync_parent(path));
    removing_on_error(&partial, written).map_err(unwritten(path))
}

/// Gives a file its own name, durably.
pub(crate) fn complete(path: &Path) -> Result<(), ConfigError> {
    let partial = partial(path);
    removing_on_error(&partial, rename_synced(&partial, path)).map_err(unwritten(path))
}

fn write_through(partial: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let written = write_synced(partial, bytes).and_then(|()| rename_synced(partial, path));
    removing_on_error(partial, written)
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = fs::File::create(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

fn rename_synced(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_parent(to)
}

fn removing_on_error(partial: &Path, result: io::Result<()>) -> io::Result<()> {
    // The first error is the one that tells the operator something.
    result.inspect_err(|_| drop(fs::remove_file(partial)))
}

fn unwritten(path: &Path) -> impl FnOnce(io::Error) -> ConfigError {
    |source| ConfigError::Write { path: path.to_path_buf(), source }
}

/// Whether an entry is one that file systems and file servers make by themselves, such as `.zfs`, `#recycle` or `@eaDir`.
#[must_use]
pub fn is_of_the_file_system(entry: &fs::DirEntry) -> bool {
    let name = entry.file_name();
    let name = name.to_string_lossy();
    name == "lost+found" || name.starts_with(['.', '#', '@', '$']) || name.starts_with("aquota.")
}

/// Whether this is a directory with nothing but further such directories, as the mount points of new disks are.
pub(crate) fn holds_nothing(path: &Path) -> bool {
    let is_nothing =
        |entry: fs::DirEntry| is_of_the_file_system(&entry) || holds_nothing(&entry.path());
    fs::read_dir(path).is_ok_and(|mut entries| entries.all(|entry| entry.is_ok_and(is_nothing)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_finished_nor_a_failed_write_leaves_a_partial_file() {
        let directory = tempfile::tempdir().unwrap();
        let [file, taken] = ["file", "taken"].map(|name| directory.path().join(name));
        fs::write(partial(&file), "what a crash left").unwrap();
        write_whole(&file, b"one").unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"one");
        replace_file(&file, "two").unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"two");
        // No file can take the name of a directory.
        fs::create_dir(&taken).unwrap();
        assert!(write_whole(&taken, b"three").is_err());
        assert!(replace_file(&taken, "four").is_err());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
    }
}
