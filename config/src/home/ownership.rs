//! Gives the files that root makes in a service's home to that home's owner, who could not use them otherwise.
//!
//! RocksDB makes its files by itself, so this is done once, when a command ends.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::node_config::NodeConfig;
use super::{client_config, owner_file};

/// Files get their times from a clock that lags by up to a tick of the kernel.
const TICK: Duration = Duration::from_millis(20);

/// The names in a home that its service uses, up to their first dot. The directory `owner` is not among them: its key votes.
const NAMES: [&str; 13] = [
    "client",
    "consent",
    "data",
    "encryption-key",
    "replica",
    "genesis",
    "key",
    "members",
    "next-key",
    "node",
    "own-replicas",
    "seals",
    "session",
];

/// Hands the files over when it is dropped. It does nothing for other users than root.
#[derive(Debug)]
#[must_use]
pub struct KeepOwner {
    home: PathBuf,
    since: SystemTime,
}

impl KeepOwner {
    /// Covers the files that are made from now on, in this home and in its data directories.
    pub fn of(home: &Path) -> Self {
        Self { home: home.to_owned(), since: SystemTime::now() - TICK }
    }

    /// Only new files count. An older one may be root's on purpose.
    fn is_new(&self, found: &Metadata) -> bool {
        found.uid() == 0
            && found.created().or_else(|_| found.modified()).is_ok_and(|made| made >= self.since)
    }

    fn hand_over(&self, path: &Path, owner: &Metadata) -> io::Result<()> {
        let mut found = fs::symlink_metadata(path)?;
        if self.is_new(&found) && (found.is_file() || found.is_dir()) {
            let file = File::open(path)?;
            // The name may have been given to another file meanwhile, or may be a second name of a file elsewhere.
            let is_same = |it: &Metadata| (it.dev(), it.ino()) == (found.dev(), found.ino());
            if file.metadata().is_ok_and(|it| is_same(&it) && (it.is_dir() || it.nlink() == 1)) {
                fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
                found = file.metadata()?;
            }
        }
        if found.is_dir() && found.uid() == owner.uid() {
            // A running replica removes files all the time.
            fs::read_dir(path)?
                .flatten()
                .for_each(|entry| drop(self.hand_over(&entry.path(), owner)));
        }
        Ok(())
    }
}

impl Drop for KeepOwner {
    fn drop(&mut self) {
        let owner = fs::metadata(&self.home)
            .ok()
            .filter(|it| it.uid() != 0 && rustix::process::geteuid().is_root());
        let Some(owner) = owner else { return };
        let places = match NodeConfig::load(&self.home) {
            Ok(NodeConfig { data, .. }) => vec![data.join("journal"), data.join("ledger"), data],
            Err(_) if self.home.join(client_config::FILE_NAME).exists() => Vec::new(),
            Err(_) => return,
        };
        let is_used = |name: &str| {
            name == owner_file::FILE_NAME
                || name.split('.').next().is_some_and(|it| NAMES.contains(&it))
        };
        for entry in fs::read_dir(&self.home)
            .into_iter()
            .flatten()
            .flatten()
            .filter(|it| it.file_name().to_str().is_some_and(is_used))
        {
            // The service names a file that it cannot use.
            let _ = self.hand_over(&entry.path(), &owner);
        }
        // Each may be a link to another disk, which then has to be the owner's.
        for place in places
            .iter()
            .flat_map(fs::canonicalize)
            .filter(|it| it.metadata().is_ok_and(|it| it.uid() == owner.uid()))
        {
            let _ = self.hand_over(&place, &owner);
        }
    }
}
