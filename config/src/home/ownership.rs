//! Gives the files that root makes in a service's home to that home's owner, who could not use them otherwise.
//!
//! RocksDB makes its files by itself, so this is done once, when a command ends.

use conclave_system::owner::Owner;
use std::fs;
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
}

impl Drop for KeepOwner {
    fn drop(&mut self) {
        let Some(owner) = Owner::of(&self.home, self.since) else { return };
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
            owner.hand_over(&entry.path());
        }
        // Each may be a link to another disk, which then has to be the owner's.
        for place in places.iter().flat_map(fs::canonicalize).filter(|it| owner.owns(it)) {
            owner.hand_over(&place);
        }
    }
}
