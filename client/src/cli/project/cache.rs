//! The directory in which builds of modules keep their compiled dependencies. All of a user's projects share it.
//!
//! It lies outside the project, because cargo would trust the files of a `target` that came with the project.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

use crate::cli::output::Failure;

/// A directory that no other build uses while this exists.
pub(super) enum Cache {
    Kept {
        directory: PathBuf,
        _lock: File,
    },
    /// The user has no directory for caches that can be written.
    Temporary(TempDir),
}

impl Cache {
    /// Waits for other builds to end.
    pub(super) fn open() -> Result<Self, Failure> {
        let temporary = || {
            tempfile::tempdir().map_err(|error| Failure::file("write", &env::temp_dir(), &error))
        };
        Self::kept().map_or_else(|| temporary().map(Self::Temporary), Ok)
    }

    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Kept { directory, .. } => directory,
            Self::Temporary(directory) => directory.path(),
        }
    }

    fn kept() -> Option<Self> {
        let root = conclave_system::places::caches()?.join("conclave");
        fs::create_dir_all(&root).ok()?;
        let lock = File::create(root.join("modules.lock")).ok()?;
        lock.lock().ok()?;
        Some(Self::Kept { directory: root.join("modules"), _lock: lock })
    }
}
