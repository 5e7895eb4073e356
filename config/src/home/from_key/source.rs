//! A replica's *source*: a read-only directory, such as a Kubernetes Secret, from which its home is made on a volume.
//!
//! | file           | content                                                                  |
//! |----------------|--------------------------------------------------------------------------|
//! | `genesis.toml` | the genesis                                                              |
//! | `key`          | the replica's private key, which is never copied to the volume           |
//! | `owner.join`   | the join file of its owner; needed for the first start                   |
//! | `members.json` | a members file; needed if the replica joined later or has rotated its key |
//! | `next-key`     | the next private key, during a rotation                                  |
//!
//! Nothing tells a new volume from one that was wiped. So [`Source::prepare`], which runs before every start, never
//! makes a journal. Only [`Source::first_start`] does, and it fails when it is repeated, so it cannot stay in a manifest.

use super::{entry_of, restore};
use crate::error::ConfigError;
use crate::files::{HomePaths, create_directory};
use crate::genesis::{self, join_file};
use crate::home::members_file::{self, MembersFile};
use crate::home::node_config::{self, NodeConfig};
use crate::home::{self, FirstOwner, InitOptions, NewReplica, replica_keys};
use conclave_crypto::SecretKey;
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::version::ClusterVersion;
use conclave_system::lock::DirectoryLock;
use std::path::{Path, PathBuf};

pub(crate) const GENESIS: &str = "genesis.toml";
pub(crate) const KEY: &str = "key";
pub(crate) const OWNER: &str = "owner.join";

/// A source whose genesis and key have been read.
#[derive(Debug)]
pub struct Source {
    directory: PathBuf,
    genesis: Genesis,
    key: SecretKey,
    version: ClusterVersion,
}

/// The state in which [`Source::prepare`] found a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeState {
    /// It had this replica's home.
    Home,
    /// It was empty, and now has a home without a journal.
    LostDisk,
}

impl Source {
    /// Reads a source. A home that is made from it consents to `version`.
    ///
    /// # Errors
    /// When the genesis or the key cannot be read.
    pub fn load(directory: &Path, version: ClusterVersion) -> Result<Self, ConfigError> {
        let directory = std::path::absolute(directory)
            .map_err(|source| ConfigError::Read { path: directory.to_path_buf(), source })?;
        let genesis = genesis::load(directory.join(GENESIS))?;
        let key = SecretKey::read_pem(directory.join(KEY))?;
        Ok(Self { directory, genesis, key, version })
    }

    /// Checks that a home is this replica's, or makes it again as after the loss of a disk.
    ///
    /// # Errors
    /// When the home is another cluster's or replica's, or the replica cannot return without its journal.
    pub fn prepare(&self, home: &Path) -> Result<VolumeState, ConfigError> {
        let _lock = lock(home)?;
        if home.join(node_config::FILE_NAME).exists() {
            self.require_own(home)?;
            self.pass_on_members(home)?;
            return self.link_next_key(home).map(|()| VolumeState::Home);
        }
        let id = self.entry()?.0.id;
        require_no_data(home)?;
        if !EngineKind::of(&self.genesis).rejoins() {
            let message = format!(
                "the volume is empty, and replica {id} cannot return without its journal; replace it with `conclave propose \
                 add-replica --replaces {id}`, or only if it has never run, type `conclave-node prepare --first-start`"
            );
            return Err(invalid(home, message));
        }
        let options = InitOptions {
            genesis: self.directory.join(GENESIS),
            key: self.directory.join(KEY),
            home: home.to_path_buf(),
            http_address: None,
            version: self.version,
            owner: self.owner()?,
        };
        restore(&options, self.optional(members_file::FILE_NAME).as_deref())?;
        self.link_next_key(home).map(|()| VolumeState::LostDisk)
    }

    /// Makes the home of a replica that never ran: a founder, or a learner that was just admitted. `create_journal` makes
    /// its first journal.
    ///
    /// # Errors
    /// When the home or the members file shows that this is no first start, or the source names no owner.
    pub fn first_start<E: From<ConfigError>>(
        &self,
        home: &Path,
        create_journal: impl FnOnce(&NewReplica<'_>) -> Result<(), E>,
    ) -> Result<Member, E> {
        let ((member, members), owner) = (self.entry()?, self.owner()?);
        if !members.links.is_empty() && members.voters(&self.genesis).contains(&member) {
            let message = format!(
                "replica {} is a voter of a cluster that has run, so this is not its first start",
                member.id
            );
            return Err(invalid(&self.directory.join(members_file::FILE_NAME), message).into());
        }
        if matches!(owner, FirstOwner::Kept) && self.version > ClusterVersion::FIRST {
            let message =
                format!("a first start needs {OWNER}, the join file of the replica's owner");
            return Err(invalid(&self.directory, message).into());
        }
        let _lock = lock(home)?;
        home::client_home::refuse_home(home)?;
        require_no_data(home)?;
        let place = HomePaths {
            genesis: home::reference(&self.directory.join(GENESIS), home)?,
            key: home::reference(&self.directory.join(KEY), home)?,
        };
        let http = home::default_http(&member);
        home::write_node(home, &self.genesis, &member, &self.key, &place, http, |replica| {
            home::write_governance(home, replica, self.version, &owner)?;
            members.store(home, &self.genesis)?;
            if !self.genesis.membership.members.contains(&member) {
                replica_keys::save_entry(home, &self.key, &member)?;
            }
            create_journal(replica)
        })?;
        Ok(member)
    }

    fn optional(&self, name: &str) -> Option<PathBuf> {
        Some(self.directory.join(name)).filter(|path| path.exists())
    }

    fn owner(&self) -> Result<FirstOwner, ConfigError> {
        let owner = self.optional(OWNER).map(join_file::load_owner).transpose()?;
        Ok(owner.map(Box::new).map_or(FirstOwner::Kept, FirstOwner::Given))
    }

    /// The replica's entry, and the members among which it was found.
    fn entry(&self) -> Result<(Member, MembersFile), ConfigError> {
        let members = MembersFile::of_home(&self.directory, &self.genesis)?;
        let advice = "if it joined later or has rotated its key, put members.json from `conclave members --save` beside the key";
        let member = entry_of(self.key.public(), &self.genesis, &members, advice)
            .map_err(|message| invalid(&self.directory.join(KEY), message))?;
        Ok((member, members))
    }

    fn require_own(&self, home: &Path) -> Result<(), ConfigError> {
        let (config, expected) = (NodeConfig::load(home)?, self.genesis.cluster());
        let cluster = match config.cluster {
            Some(cluster) => cluster,
            None => genesis::load(&config.genesis)?.cluster(),
        };
        let (found, expected) = if cluster != expected {
            (format!("cluster {cluster}"), format!("cluster {expected}"))
        } else if let Some((other, _)) = self.entry().ok().filter(|it| it.0.id != config.replica) {
            (format!("replica {}", config.replica), format!("replica {}", other.id))
        } else {
            // The home may know of a rotation that the source's members file lacks. The start checks the key.
            return Ok(());
        };
        let source = self.directory.display();
        let message = format!(
            "this volume belongs to {found}, but {source} is for {expected}; mount this replica's own volume"
        );
        Err(invalid(home, message))
    }

    /// Gives the home the source's members file if that has later changes.
    fn pass_on_members(&self, home: &Path) -> Result<(), ConfigError> {
        let [given, known] =
            [&self.directory, home].map(|it| MembersFile::of_home(it, &self.genesis));
        match (given, known) {
            (Ok(given), Ok(known)) if given.links.len() <= known.links.len() => Ok(()),
            (Ok(given), _) if !given.links.is_empty() => given.store(home, &self.genesis).map(drop),
            // A home that has run needs no such file, and the start reports its own.
            (Ok(_) | Err(_), _) => Ok(()),
        }
    }

    /// The version that the cluster has, as its operator says.
    #[must_use]
    pub fn version(&self) -> ClusterVersion {
        self.version
    }

    /// Lets the running node see a next key as soon as the source has one. A key that only the volume had would be lost
    /// with it.
    fn link_next_key(&self, home: &Path) -> Result<(), ConfigError> {
        let [target, path] = [&self.directory, home].map(|it| it.join(replica_keys::NEXT_KEY_NAME));
        if path.symlink_metadata().is_ok() || home.join(KEY).exists() {
            return Ok(());
        }
        conclave_system::files::link(&target, &path)
            .map_err(|source| ConfigError::Write { path, source })
    }
}

/// Waits until no other process is making this home.
fn lock(home: &Path) -> Result<DirectoryLock, ConfigError> {
    create_directory(home)?;
    DirectoryLock::take(home)
        .map_err(|source| ConfigError::Read { path: home.to_path_buf(), source })
}

/// Refuses data without a `node.toml`, which could be that of any replica, and a key, which marks another kind of home.
fn require_no_data(home: &Path) -> Result<(), ConfigError> {
    let refuse = |path: PathBuf| {
        if !path.exists() || crate::files::holds_nothing(&path) {
            return Ok(());
        }
        Err(ConfigError::Exists {
            path,
            what: "is there without a node.toml",
            advice: "mount an empty volume, or if this is the replica's own, use `conclave-node init --restore`",
        })
    };
    refuse(home.join(KEY))?;
    home::remove_half_made(home)
        .map_err(|source| ConfigError::Write { path: home.to_path_buf(), source })?;
    refuse(home.join("data"))
}

fn invalid(path: &Path, message: String) -> ConfigError {
    ConfigError::Invalid { path: path.to_path_buf(), line: None, message }
}
