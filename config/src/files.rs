//! Writes files and directories so that a crash leaves each whole or absent.

use crate::error::ConfigError;
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// The paths by which a home's file names the genesis and the key, which may lie outside of the home.
pub(crate) struct HomePaths {
    pub(crate) genesis: String,
    pub(crate) key: String,
}

pub(crate) fn create_directory(path: &Path) -> Result<(), ConfigError> {
    fs::create_dir_all(path)
        .map_err(|source| ConfigError::Write { path: path.to_path_buf(), source })
}

/// Makes a directory that only its user may read, for it will hold keys and values of the whole cluster. An existing
/// directory keeps its mode.
pub(crate) fn create_private_directory(path: &Path) -> Result<(), ConfigError> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|source| ConfigError::Write { path: path.to_path_buf(), source })
}

/// Writes a file whole or not at all, and durably.
pub(crate) fn write_file(path: &Path, text: &str) -> Result<(), ConfigError> {
    write_partial(path, text)?;
    complete(path)
}

/// As [`write_file`], for a file that several processes may write at once: each has a partial file of its own.
pub(crate) fn replace_file(path: &Path, text: &str) -> Result<(), ConfigError> {
    static WRITES: AtomicU64 = AtomicU64::new(0);
    let mut own = path.as_os_str().to_owned();
    own.push(format!(".{}-{}", std::process::id(), WRITES.fetch_add(1, Ordering::Relaxed)));
    let write = || -> io::Result<()> {
        fs::write(&own, text)?;
        fs::File::open(&own)?.sync_all()?;
        fs::rename(&own, path)?;
        sync_parent(path)
    };
    write().map_err(|source| {
        let _ = fs::remove_file(&own);
        ConfigError::Write { path: path.to_path_buf(), source }
    })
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
    let write = || -> io::Result<()> {
        fs::write(&partial, text)?;
        fs::File::open(&partial)?.sync_all()?;
        sync_parent(path)
    };
    write().map_err(|source| {
        let _ = fs::remove_file(&partial);
        ConfigError::Write { path: path.to_path_buf(), source }
    })
}

/// Gives a file its own name, durably.
pub(crate) fn complete(path: &Path) -> Result<(), ConfigError> {
    let partial = partial(path);
    fs::rename(&partial, path).and_then(|()| sync_parent(path)).map_err(|source| {
        let _ = fs::remove_file(&partial);
        ConfigError::Write { path: path.to_path_buf(), source }
    })
}

/// Makes the name of a file durable, by syncing its directory.
fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    fs::File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// Whether an entry is there because the directory is the root of a new file system, and nobody put it there.
pub(crate) fn is_of_the_file_system(entry: &fs::DirEntry) -> bool {
    entry.file_name() == "lost+found"
}
