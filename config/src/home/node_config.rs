//! `node.toml`: the settings of one replica's process, beside the genesis.
//!
//! ```toml
//! replica = 0
//! genesis = "../genesis.toml"         # paths are relative to this file's directory
//! cluster = "…64 hexadecimal digits…" # optional: the cluster id that the genesis must have
//! key = "key"
//! data = "data"
//! listen_address = "0.0.0.0:27100"    # optional: where the genesis says, or everywhere if that is a name
//! client_listen_address = "0.0.0.0:27101"
//! http_address = "127.0.0.1:27102"    # optional: without it there is no HTTP
//! keep_hours = 720                    # optional: without it no block is pruned
//! snapshot_after_mb = 256             # optional
//! archive = "s3://harbor/ledger"      # optional: or a folder
//! archive_minutes = 10                # optional
//! independent = true                  # optional
//!
//! [addresses]                         # optional: where other replicas are now, by id, if not where the genesis says
//! 2 = "node2.example.org:27100"
//!
//! [log]                               # optional
//! format = "auto"                     # auto: text on a terminal, else json
//! filter = "info"
//!
//! [memory]                            # optional
//! block_cache_mb = 32
//! write_buffer_mb = 96
//! trie_cache_mb = 384
//! ```

mod environment;

use crate::archive::Location;
use crate::error::ConfigError;
use crate::genesis::{self, join_file};
use crate::home::addresses::{Addresses, addresses, check_addresses};
use crate::home::file_names;
use crate::home::members_file::MembersFile;
use crate::parse::address::Address;
use crate::parse::document::{self, Section, SourceFile, shown};
use crate::parse::nearest::nearest;
use conclave_crypto::{Digest, PublicKey, SecretKey};
use conclave_protocol::limits::REPLICAS_MAX;
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::retention::Retention;
use conclave_protocol::types::ReplicaId;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The name of the file in a node's home.
pub const FILE_NAME: &str = file_names::NODE;

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// Text on a terminal, JSON elsewhere.
    #[default]
    Auto,
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

impl std::str::FromStr for LogFormat {
    type Err = ConfigError;

    fn from_str(name: &str) -> Result<Self, ConfigError> {
        match name {
            "auto" => Ok(Self::Auto),
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            other => {
                let meant = nearest(other, ["auto", "text", "json"])
                    .map_or_else(String::new, |meant| format!(" (did you mean \"{meant}\"?)"));
                Err(ConfigError::Option(format!(
                    "{} is not a valid log format; expected \"auto\", \"text\" or \"json\"{meant}",
                    shown(other)
                )))
            }
        }
    }
}

/// A node's file, each path already joined to the directory of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// The id of this replica.
    pub replica: ReplicaId,
    /// The genesis file.
    pub genesis: PathBuf,
    /// The cluster id that the genesis must have, where it is pinned.
    pub cluster: Option<Digest>,
    /// The private key file.
    pub key: PathBuf,
    /// The directory of journal and ledger.
    pub data: PathBuf,
    /// Where to listen for replicas, if not where the genesis says.
    pub listen_address: Option<SocketAddr>,
    /// Where to listen for clients, if not where the genesis says.
    pub client_listen_address: Option<SocketAddr>,
    /// Where to serve HTTP; nowhere if absent.
    pub http_address: Option<SocketAddr>,
    /// Where other replicas are, if not where the genesis says.
    pub addresses: Addresses,
    /// The format of log lines.
    pub log_format: LogFormat,
    /// The filter that selects what is logged, in the syntax of `tracing`'s filters.
    pub log_filter: String,
    /// Block cache that journal and ledger share. Units: MiB.
    pub block_cache_mb: u64,
    /// Unflushed writes of journal and ledger together. Units: MiB.
    pub write_buffer_mb: u64,
    /// The most of the state trie that is kept in memory. Units: MiB.
    pub trie_cache_mb: u64,
    /// How long blocks are kept; for ever if absent.
    pub keep: Option<Duration>,
    /// The least size of the blocks between two snapshots of a replica that prunes. Units: MiB.
    pub snapshot_after_mb: u64,
    /// Whether the replica relies on no quorum for signatures and state.
    pub independent: bool,
    /// Where the replica archives its blocks and snapshots; nowhere if absent.
    pub archive: Option<Location>,
    /// The longest that a stable block waits to be archived.
    pub archive_interval: Duration,
}

impl NodeConfig {
    /// Default of `block_cache_mb`.
    pub const BLOCK_CACHE_MB: u64 = 32;
    /// Default of `write_buffer_mb`.
    pub const WRITE_BUFFER_MB: u64 = 96;
    /// Default of `trie_cache_mb`.
    pub(crate) const TRIE_CACHE_MB: u64 = 384;
    /// Default of `archive_minutes`.
    pub(crate) const ARCHIVE_MINUTES: u64 = 10;
    /// Default of `snapshot_after_mb`.
    pub(crate) const SNAPSHOT_AFTER_MB: u64 = 256;
    /// Default of the log filter.
    pub(crate) const LOG_FILTER: &'static str = "info";

    /// Reads `node.toml` of a home, and the environment variables that override it.
    ///
    /// # Errors
    /// When the file cannot be read or its content is invalid.
    pub fn load(home: impl AsRef<Path>) -> Result<Self, ConfigError> {
        let (home, other) = (home.as_ref(), file_names::CLIENT);
        let text = document::read_in_home(home, FILE_NAME, "replica", other)?;
        Self::parse(&home.join(FILE_NAME), &text)?
            .with_variables(home, |name| std::env::var_os(name))
    }

    /// Checks the text of a node's file. Messages call the file `path`, and relative paths start from its directory.
    ///
    /// # Errors
    /// When the content is invalid.
    pub fn parse(path: &Path, text: &str) -> Result<Self, ConfigError> {
        let source = SourceFile::new(path, text);
        let table = source.parse()?;
        let keys = [
            "replica",
            "genesis",
            "cluster",
            "key",
            "data",
            "listen_address",
            "client_listen_address",
            "http_address",
            "keep_hours",
            "snapshot_after_mb",
            "archive",
            "archive_minutes",
            "independent",
            "addresses",
            "log",
            "memory",
        ];
        let file = Section::root(source, &table, &keys)?;
        let replica = file.integer("replica", 0..=REPLICAS_MAX as u64 - 1)?;
        let keep_hours = file.optional_number("keep_hours", 0..=1_000_000)?;
        let snapshot_after_mb = file.optional_integer("snapshot_after_mb", 0..=1 << 20)?;
        let folder = path.parent().unwrap_or(Path::new(""));
        let archive_minutes = file.optional_number("archive_minutes", 0..=100_000)?;
        let mut config = Self {
            replica: ReplicaId(u16::try_from(replica).expect("at most REPLICAS_MAX replicas")),
            genesis: file.path("genesis", "../genesis.toml")?,
            cluster: cluster(&file)?,
            key: file.path("key", "key")?,
            data: file.path("data", "data")?,
            listen_address: socket(&file, "listen_address")?,
            client_listen_address: socket(&file, "client_listen_address")?,
            http_address: socket(&file, "http_address")?,
            addresses: addresses(&file)?,
            log_format: LogFormat::default(),
            log_filter: Self::LOG_FILTER.to_owned(),
            block_cache_mb: Self::BLOCK_CACHE_MB,
            write_buffer_mb: Self::WRITE_BUFFER_MB,
            trie_cache_mb: Self::TRIE_CACHE_MB,
            keep: keep_hours.map(|hours| Duration::from_secs(3600).mul_f64(hours)),
            snapshot_after_mb: snapshot_after_mb.unwrap_or(Self::SNAPSHOT_AFTER_MB),
            independent: file.optional_boolean("independent")?.unwrap_or(false),
            archive: archive(&file)?.map(|it| it.within(folder)),
            archive_interval: Duration::from_secs(60)
                .mul_f64(archive_minutes.unwrap_or(Self::ARCHIVE_MINUTES as f64)),
        };
        if let Some(log) = file.optional_section("log", "[log]", &["format", "filter"])? {
            if let Some(name) = log.optional_string("format", "\"auto\", \"text\" or \"json\"")? {
                config.log_format = name
                    .parse()
                    .map_err(|error: ConfigError| log.error_at("format", error.to_string()))?;
            }
            if let Some(filter) = log.optional_string("filter", "a filter, as \"info\"")? {
                config.log_filter = filter.to_owned();
            }
        }
        let keys = ["block_cache_mb", "write_buffer_mb", "trie_cache_mb"];
        if let Some(memory) = file.optional_section("memory", "[memory]", &keys)? {
            let cache = memory.optional_integer("block_cache_mb", 8..=1 << 20)?;
            config.block_cache_mb = cache.unwrap_or(config.block_cache_mb);
            let buffer = memory.optional_integer("write_buffer_mb", 32..=1 << 20)?;
            config.write_buffer_mb = buffer.unwrap_or(config.write_buffer_mb);
            let trie = memory.optional_integer("trie_cache_mb", 0..=1 << 20)?;
            config.trie_cache_mb = trie.unwrap_or(config.trie_cache_mb);
        }
        Ok(config)
    }

    /// The blocks that the replica keeps; `None` if it keeps all.
    #[must_use]
    pub fn retention(&self) -> Option<Retention> {
        let keep_ms = u64::try_from(self.keep?.as_millis()).unwrap_or(u64::MAX);
        Some(Retention { keep_ms, snapshot_after_bytes: self.snapshot_after_mb << 20 })
    }
}

/// A replica's home with everything in it checked. A node starts from it.
///
/// Invariants: the genesis has the pinned cluster id, and `key` is that of `member`.
#[derive(Debug)]
pub struct NodeHome {
    /// The file's content.
    pub config: NodeConfig,
    /// The parsed genesis.
    pub genesis: Genesis,
    /// The cluster id.
    pub cluster: Digest,
    /// The protocol that the genesis names.
    pub protocol: EngineKind,
    /// The newest entry of this replica for which the home has a key: that of the members file, of the replica's own
    /// join file, or of the genesis.
    pub member: Member,
    /// Its private key.
    pub key: SecretKey,
    /// Where to listen for replicas.
    pub listen_address: SocketAddr,
    /// Where to listen for clients.
    pub client_listen_address: SocketAddr,
}

impl NodeHome {
    /// Reads a home: its `node.toml`, the genesis and the key.
    ///
    /// # Errors
    /// When one of them cannot be read or is wrong, or when they do not belong together.
    pub fn load(home: impl AsRef<Path>) -> Result<Self, ConfigError> {
        let path = home.as_ref().join(FILE_NAME);
        let config = NodeConfig::load(&home)?;
        let invalid = |message| ConfigError::Invalid { path: path.clone(), line: None, message };
        let genesis = genesis::load(&config.genesis)?;
        let cluster = pinned(&path, config.cluster, &config.genesis, &genesis)?;
        let members = MembersFile::of_home(&home, &genesis)?;
        let entries = entries(home.as_ref(), config.replica, &genesis, &members)?;
        let Some(newest) = entries.first() else {
            return Err(invalid(format!(
                "`replica` is {}, but {} has replicas 0 to {}; correct one of them",
                config.replica,
                config.genesis.display(),
                genesis.membership.members.len() - 1
            )));
        };
        check_addresses(&path, &config.addresses, &genesis, &members)?;
        let present = SecretKey::read_pem(&config.key)?;
        let public = present.public();
        let mut keys = vec![present];
        keys.extend(next_key(home.as_ref())?);
        let found = entries.iter().find_map(|member| {
            Some((member.clone(), keys.iter().position(|key| key.public() == member.key)?))
        });
        let Some((member, index)) = found else {
            return Err(wrong_key(&config, &genesis, public, newest));
        };
        let key = keys.swap_remove(index);
        Ok(Self {
            listen_address: listening(config.listen_address, &member.address)?,
            client_listen_address: listening(config.client_listen_address, &member.client_address)?,
            protocol: EngineKind::of(&genesis),
            config,
            genesis,
            cluster,
            member,
            key,
        })
    }
}

/// The entries that a home knows for its replica, the newest first.
fn entries(
    home: &Path,
    id: ReplicaId,
    genesis: &Genesis,
    members: &MembersFile,
) -> Result<Vec<Member>, ConfigError> {
    let path = home.join(file_names::REPLICA_JOIN);
    let own = path.exists().then(|| join_file::load(&path)).transpose()?;
    let own = own.and_then(|join| join.value.member());
    let of_genesis = genesis.membership.member(id).cloned();
    // An entry that the members file merely repeats from the genesis is older than the replica's own.
    let changed =
        members.replicas(genesis).into_iter().filter(|it| Some(it) != of_genesis.as_ref());
    let all = changed.chain(own).chain(of_genesis.clone());
    Ok(all.filter(|member| member.id == id).collect())
}

/// Reads the key of a rotation, if the home has one.
pub(crate) fn next_key(home: &Path) -> Result<Option<SecretKey>, ConfigError> {
    let path = home.join(file_names::NEXT_KEY);
    Ok(path.exists().then(|| SecretKey::read_pem(&path)).transpose()?)
}

fn wrong_key(
    config: &NodeConfig,
    genesis: &Genesis,
    key: PublicKey,
    member: &Member,
) -> ConfigError {
    let owner = match genesis.membership.by_key(&key) {
        Some(other) => format!("that of replica {}", other.id),
        None => "in no replica's entry".to_owned(),
    };
    let source = if genesis.membership.members.contains(member) {
        config.genesis.display().to_string()
    } else {
        "the cluster".to_owned()
    };
    ConfigError::Invalid {
        path: config.key.clone(),
        line: None,
        message: format!(
            "the key's public half is {key}, {owner}; {source} expects {} for replica {}: use that key's file",
            member.key, member.id
        ),
    }
}

/// The address to listen on: the one in the home's file, else the one in the replica's entry. If that is a DNS name,
/// the replica listens on all addresses of this machine, because others may resolve the name to any of them.
///
/// # Errors
/// When the entry's address is not valid. The cluster accepts any text as an address, so that can happen after a move.
pub fn listening(given: Option<SocketAddr>, address: &str) -> Result<SocketAddr, ConfigError> {
    if let Some(given) = given {
        return Ok(given);
    }
    let address: Address = address.parse().map_err(|error| {
        ConfigError::Option(format!(
            "the replica's address is {}: {error}; set listen_address and client_listen_address in {FILE_NAME}",
            shown(address)
        ))
    })?;
    Ok(address.socket().unwrap_or((Ipv6Addr::UNSPECIFIED, address.port()).into()))
}

/// The id of a genesis, which must be the pinned one if one is pinned.
pub(crate) fn pinned(
    file: &Path,
    pinned: Option<Digest>,
    genesis_path: &Path,
    genesis: &Genesis,
) -> Result<Digest, ConfigError> {
    let cluster = genesis.cluster();
    match pinned {
        Some(expected) if expected != cluster => Err(ConfigError::Invalid {
            path: genesis_path.to_path_buf(),
            line: None,
            message: format!(
                "this is the genesis of cluster {cluster}, but {} is for cluster {expected}; \
                 get the same genesis as the other members have",
                file.display()
            ),
        }),
        _ => Ok(cluster),
    }
}

pub(crate) fn cluster(file: &Section<'_>) -> Result<Option<Digest>, ConfigError> {
    let expected = "the cluster id, 64 hexadecimal digits";
    let Some(text) = file.optional_string("cluster", expected)? else { return Ok(None) };
    text.parse().map(Some).map_err(|error| {
        file.error_at(
            "cluster",
            format!("`cluster` is {}: {error}; expected {expected}", shown(text)),
        )
    })
}

fn archive(file: &Section<'_>) -> Result<Option<Location>, ConfigError> {
    let text = file.optional_string("archive", "a folder or \"s3://BUCKET/PREFIX\", in quotes")?;
    let invalid = |why| file.error_at("archive", format!("`archive` is not valid: {why}"));
    text.map(|it| it.parse().map_err(invalid)).transpose()
}

fn socket(file: &Section<'_>, key: &str) -> Result<Option<SocketAddr>, ConfigError> {
    let expected = "an IP address and a port, as \"127.0.0.1:27100\" or \"[::]:27100\"";
    let Some(text) = file.optional_string(key, expected)? else { return Ok(None) };
    match text.parse::<SocketAddr>() {
        Ok(socket) if socket.port() != 0 => Ok(Some(socket)),
        _ => Err(file.error_at(key, format!("`{key}` is {}; expected {expected}", shown(text)))),
    }
}
