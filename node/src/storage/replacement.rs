//! Replaces a ledger by another, and keeps the old one. The exchange may be interrupted at any point, and then resumed.
//!
//! The ledger's directory may be a mount, so files are moved one by one, by way of a directory `rebuild` inside it:
//!
//! | `rebuild` has  | meaning                                                                    |
//! |----------------|----------------------------------------------------------------------------|
//! | neither of the next two | the new ledger is not complete; the old one is in place and may be used |
//! | `new`          | the new ledger is complete, and the old one's files are moving to `old`    |
//! | `incoming`     | the new ledger's files are moving into place                               |
//!
//! Meanwhile the ledger does not open: a replica that found none would begin an empty one, and lose its vote.

use super::place::{
    CURRENT, INCOMING, NEW, REPLACEMENT, free_aside_name, is_foreign, is_half_replaced,
    sync_directory,
};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

const OLD: &str = "old";

/// The exchange of one ledger, which no other process can begin or resume while this lives.
pub(crate) struct Replacement {
    ledger: PathBuf,
    work: PathBuf,
    _lock: File,
}

impl Replacement {
    /// Takes charge of the ledger at this path, and changes nothing yet.
    pub(crate) fn of(ledger: &Path) -> io::Result<Self> {
        let lock = File::open(ledger)?;
        if matches!(lock.try_lock(), Err(fs::TryLockError::WouldBlock)) {
            return Err(io::Error::other("another process is rebuilding it; wait for its end"));
        }
        Ok(Self { ledger: ledger.to_owned(), work: ledger.join(REPLACEMENT), _lock: lock })
    }

    /// Whether an earlier process completed the new ledger, so that only [`Self::finish`] is left.
    pub(crate) fn is_committed(&self) -> bool {
        is_half_replaced(&self.ledger)
    }

    /// Removes what an earlier attempt has left, and returns the vacant path at which the new ledger has to appear.
    pub(crate) fn prepare(&self) -> io::Result<PathBuf> {
        self.discard()?;
        // Only the node's user may read it, because a ledger holds every value of the cluster.
        fs::DirBuilder::new().recursive(true).mode(0o700).create(self.old())?;
        sync_directory(&self.work)?;
        sync_directory(&self.ledger)?;
        Ok(self.work.join(NEW))
    }

    /// The directory that takes the old ledger. Files that are put there are kept with it.
    pub(crate) fn old(&self) -> PathBuf {
        self.work.join(OLD)
    }

    /// Gives up an exchange that is not [committed](Self::is_committed).
    pub(crate) fn discard(&self) -> io::Result<()> {
        assert!(!self.is_committed(), "a half replaced ledger is finished");
        match fs::remove_dir_all(&self.work) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Puts the new ledger in place, durably, and returns the directory of the old one. Both must be closed.
    pub(crate) fn finish(self) -> io::Result<PathBuf> {
        let (new, incoming) = (self.work.join(NEW), self.work.join(INCOMING));
        if new.exists() {
            move_files(&self.ledger, &self.old())?;
            fs::rename(new, &incoming)?;
            sync_directory(&self.work)?;
        }
        move_files(&incoming, &self.ledger)?;
        let aside = self.ledger.join(free_aside_name(&self.ledger));
        // One rename ends the exchange: the ledger opens again, and the old one has its lasting place.
        fs::rename(&self.work, &aside)?;
        let _ = fs::remove_dir(aside.join(INCOMING));
        sync_directory(&self.ledger)?;
        Ok(aside.join(OLD))
    }
}

/// Moves an instance's files, durably. `CURRENT` goes last, without which the files that have arrived are no instance.
fn move_files(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        if !is_foreign(&entry) && entry.file_name() != CURRENT {
            fs::rename(entry.path(), to.join(entry.file_name()))?;
        }
    }
    sync_directory(to)?;
    if from.join(CURRENT).exists() {
        fs::rename(from.join(CURRENT), to.join(CURRENT))?;
    }
    sync_directory(to)?;
    sync_directory(from)
}
