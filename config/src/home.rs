//! Homes: the directory of one replica or one client, written in a form that explains itself.
//!
//! | file or directory | node | client | content                                   |
//! |-------------------|------|--------|-------------------------------------------|
//! | `node.toml`       | yes  |        | see [`node_config`] |
//! | `client.toml`     |      | yes    | see [`client_config`] |
//! | `key`             | yes  | yes    | the private key, unless it lies elsewhere |
//! | `data/`           | yes  |        | journal and ledger                        |
//!
//! `node.toml` or `client.toml` gets its name last. So a directory that a crash or a full disk left half made is no
//! home yet, and `init` does not refuse to make it again: `node.toml.partial` without `node.toml` tells that no replica
//! ever ran on the journal beside it.

use crate::client_config::{self, ClientConfig};
use crate::error::ConfigError;
use crate::genesis;
use crate::genesis_text::quoted;
use crate::node_config::{self, NodeConfig};
use crate::protocol::Protocol;
use conclave_consensus::agreement::engine::Record;
use conclave_consensus::common::membership::{Genesis, Member};
use conclave_crypto::{Digest, SecretKey};
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

/// Bytes of all files below a directory. Files that cannot be read, or disappear meanwhile, are left out.
#[must_use]
pub fn bytes_below(directory: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(directory) else { return 0 };
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_below(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    };
    entries.flatten().map(bytes).sum()
}

/// A new replica, whose journal the caller makes: this crate has no storage.
#[derive(Clone, Copy, Debug)]
pub struct NewReplica<'a> {
    /// Its empty data directory.
    pub data: &'a Path,
    /// The genesis.
    pub genesis: &'a Genesis,
    /// The cluster id.
    pub cluster: Digest,
    /// The replica as the genesis knows it.
    pub member: &'a Member,
    /// Its private key.
    pub key: &'a SecretKey,
    /// The records with which its journal starts.
    pub records: &'a [Record],
}

/// The options of [`init`].
#[derive(Clone, Debug)]
pub struct InitOptions {
    /// The genesis file.
    pub genesis: PathBuf,
    /// The private key file.
    pub key: PathBuf,
    /// The home to make: absent, empty, or holding nothing but the genesis and the key.
    pub home: PathBuf,
    /// Where to serve HTTP; by default on loopback, the port being the client port plus one.
    pub http_address: Option<SocketAddr>,
}

/// The owner of a home that was made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A replica's.
    Replica(Member),
    /// A client's, of this organization.
    Client {
        /// The organization.
        organization: String,
    },
}

/// Makes the home of the replica or client that has this key in the genesis. `prepare` makes a new replica's journal.
///
/// # Errors
/// When the key is not in the genesis, the home is taken, or `prepare` fails. Then nothing new stays behind.
pub fn init<E: From<ConfigError>>(
    options: &InitOptions,
    prepare: impl FnOnce(&NewReplica<'_>) -> Result<(), E>,
) -> Result<Owner, E> {
    let genesis = genesis::load(&options.genesis)?;
    let key = SecretKey::read_pem(&options.key).map_err(ConfigError::from)?;
    let place = HomePaths {
        genesis: reference(&options.genesis, &options.home)?,
        key: reference(&options.key, &options.home)?,
    };
    if let Some(member) = genesis.membership.by_key(&key.public()) {
        let _lock = lock_vacant(options)?;
        let http = options.http_address.or_else(|| default_http(member));
        write_node(&options.home, &genesis, member, &key, &place, http, prepare)?;
        return Ok(Owner::Replica(member.clone()));
    }
    if let Some(client) = genesis.clients.iter().find(|client| client.key == key.public()) {
        let _lock = lock_vacant(options)?;
        write_client(&options.home, genesis.cluster(), &place)?;
        return Ok(Owner::Client { organization: client.organization.clone() });
    }
    Err(ConfigError::Invalid {
        path: options.genesis.clone(),
        line: None,
        message: format!(
            "no replica and no client has the key {} of {}; have it put into the genesis that all members share, or use the key that is there",
            key.public(),
            options.key.display()
        ),
    }
    .into())
}

/// The paths by which a home's file names the genesis and the key, which may lie outside of the home.
pub(crate) struct HomePaths {
    pub(crate) genesis: String,
    pub(crate) key: String,
}

/// Makes a replica's home.
pub(crate) fn write_node<E: From<ConfigError>>(
    home: &Path,
    genesis: &Genesis,
    member: &Member,
    key: &SecretKey,
    place: &HomePaths,
    http: Option<SocketAddr>,
    prepare: impl FnOnce(&NewReplica<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let (file, data) = (home.join(node_config::FILE_NAME), home.join("data"));
    let cluster = genesis.cluster();
    let records = genesis.protocol.parse::<Protocol>()?.initial_records();
    create_directory(home)?;
    // This file is written before the journal, so that a journal without it is never taken for half made.
    write_partial(&file, &node_text(cluster, member, place, http))?;
    let made = create_private_directory(&data)
        .map_err(E::from)
        .and_then(|()| {
            prepare(&NewReplica { data: &data, genesis, cluster, member, key, records: &records })
        })
        .and_then(|()| complete(&file).map_err(E::from));
    if made.is_err() {
        // The first error is the one that tells the operator something. A `node.toml` without its journal would look like a
        // replica that lost it.
        let _ = fs::rename(&file, partial(&file));
        let _ = fs::remove_dir_all(&data);
        if !data.exists() {
            let _ = fs::remove_file(partial(&file));
        }
    }
    made
}

/// Makes a client's home.
pub(crate) fn write_client(
    home: &Path,
    cluster: Digest,
    place: &HomePaths,
) -> Result<(), ConfigError> {
    create_directory(home)?;
    write_file(&home.join(client_config::FILE_NAME), &client_text(cluster, place))
}

/// The HTTP address of a replica: the port after the one for clients, on the client address if that is a loopback
/// address, and otherwise on 127.0.0.1.
pub(crate) fn default_http(member: &Member) -> Option<SocketAddr> {
    let (host, port) = member.client_address.rsplit_once(':')?;
    let port = port.parse::<u16>().ok()?.checked_add(1)?;
    let ip = host.trim_matches(['[', ']']).parse().ok().filter(IpAddr::is_loopback);
    Some(SocketAddr::new(ip.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)), port))
}

pub(crate) fn create_directory(path: &Path) -> Result<(), ConfigError> {
    fs::create_dir_all(path)
        .map_err(|source| ConfigError::Write { path: path.to_path_buf(), source })
}

/// Makes a directory that only its user may read, for it will hold keys and values of the whole cluster. An existing
/// directory keeps its mode.
fn create_private_directory(path: &Path) -> Result<(), ConfigError> {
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

/// The name of a file until it is complete.
fn partial(path: &Path) -> PathBuf {
    let mut partial = path.as_os_str().to_owned();
    partial.push(".partial");
    partial.into()
}

/// Writes a file, durably, under the name that it has until [`complete`].
fn write_partial(path: &Path, text: &str) -> Result<(), ConfigError> {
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
fn complete(path: &Path) -> Result<(), ConfigError> {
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

/// Makes the home's directory, locks it against every other `init`, and refuses a home that is taken.
fn lock_vacant(options: &InitOptions) -> Result<fs::File, ConfigError> {
    let write = |source| ConfigError::Write { path: options.home.clone(), source };
    create_directory(&options.home)?;
    let directory = fs::File::open(&options.home).map_err(write)?;
    // Some network file systems lock no directories, and there nothing is lost but this protection.
    if matches!(directory.try_lock(), Err(fs::TryLockError::WouldBlock)) {
        return Err(ConfigError::Exists {
            path: options.home.clone(),
            what: "is being made by another `init`",
            advice: "wait until that one has ended",
        });
    }
    remove_half_made(&options.home).map_err(write)?;
    require_vacant(options)?;
    Ok(directory)
}

/// Removes what a crash left of an earlier attempt to make this home. No replica ever ran on its journal: one starts only
/// where `node.toml` is.
fn remove_half_made(home: &Path) -> io::Result<()> {
    let [node, client] =
        [node_config::FILE_NAME, client_config::FILE_NAME].map(|name| home.join(name));
    if partial(&node).exists() && !node.exists() {
        let data = home.join("data");
        if data.exists() {
            fs::remove_dir_all(&data)?;
        }
        fs::remove_file(partial(&node))?;
    }
    if partial(&client).exists() {
        fs::remove_file(partial(&client))?;
    }
    Ok(())
}

/// Refuses a home that holds more than the key and the genesis it is made from.
fn require_vacant(options: &InitOptions) -> Result<(), ConfigError> {
    let given = [&options.genesis, &options.key].map(|path| fs::canonicalize(path).ok());
    let entries = match fs::read_dir(&options.home) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(source) => return Err(ConfigError::Read { path: options.home.clone(), source }),
    };
    for entry in entries {
        let entry =
            entry.map_err(|source| ConfigError::Read { path: options.home.clone(), source })?;
        if !given.contains(&fs::canonicalize(entry.path()).ok()) && !is_of_the_file_system(&entry) {
            return Err(ConfigError::Exists {
                path: entry.path(),
                what: "is already there",
                advice: "a home is never overwritten, since a replica that loses its journal may vote twice: \
                         choose another --home, or use this one as it is",
            });
        }
    }
    Ok(())
}

/// Whether an entry is there because the directory is the root of a new file system, and nobody put it there.
pub(crate) fn is_of_the_file_system(entry: &fs::DirEntry) -> bool {
    entry.file_name() == "lost+found"
}

/// How a file in `home` names `path`: relative where it lies inside, else from the root, since the file will be read
/// from other working directories than this one. Symbolic links are not resolved, because a link keeps its name when
/// the secret that it leads to is rotated.
fn reference(path: &Path, home: &Path) -> Result<String, ConfigError> {
    let absolute = |path: &Path| {
        std::path::absolute(path)
            .map_err(|source| ConfigError::Read { path: path.to_path_buf(), source })
    };
    let (path, home) = (absolute(path)?, absolute(home)?);
    let inside = path.strip_prefix(&home).map(Path::to_path_buf);
    inside.unwrap_or(path).into_os_string().into_string().map_err(|path| {
        ConfigError::Option(format!(
            "the path {} is not UTF-8, so no TOML file can name it; move the file",
            Path::new(&path).display()
        ))
    })
}

fn node_text(
    cluster: Digest,
    member: &Member,
    place: &HomePaths,
    http: Option<SocketAddr>,
) -> String {
    let http = http.map_or_else(
        || "# http_address = \"127.0.0.1:8080\"".to_owned(),
        |http| format!("http_address = \"{http}\""),
    );
    format!(
        "# A replica of {organization}. Paths are relative to this file's directory.\n\n\
         # The replica's id in the genesis.\n\
         replica = {id}\n\
         # The genesis that all members share, and the cluster id that it must have.\n\
         genesis = {genesis}\n\
         cluster = \"{cluster}\"\n\
         # The private key; its public key is in the genesis.\n\
         key = {key}\n\
         # Journal and ledger.\n\
         data = \"data\"\n\n\
         # Where to listen, if not on the addresses in the genesis.\n\
         # listen_address = \"0.0.0.0:27100\"\n\
         # client_listen_address = \"0.0.0.0:27101\"\n\
         # Where /livez, /readyz, /metrics and /status are served, without authentication; nowhere if left out.\n\
         {http}\n\n\
         [log]\n\
         # auto is text on a terminal and json elsewhere; or text, or json.\n\
         format = \"auto\"\n\
         # error, warn, info, debug, or a level per module.\n\
         filter = \"{filter}\"\n\n\
         [memory]\n\
         # What journal and ledger share: blocks read, and writes not yet flushed. MiB.\n\
         block_cache_mb = {block_cache}\n\
         write_buffer_mb = {write_buffer}\n\n\
         # Where other replicas are now, by id, if not where the genesis says.\n\
         # [addresses]\n\
         # 2 = \"node2.example.org:27100\"\n",
        organization = member.organization,
        id = member.id,
        genesis = quoted(&place.genesis),
        key = quoted(&place.key),
        filter = NodeConfig::LOG_FILTER,
        block_cache = NodeConfig::BLOCK_CACHE_MB,
        write_buffer = NodeConfig::WRITE_BUFFER_MB,
    )
}

fn client_text(cluster: Digest, place: &HomePaths) -> String {
    format!(
        "# A client. Paths are relative to this file's directory.\n\n\
         # The genesis that all members share, and the cluster id that it must have.\n\
         genesis = {genesis}\n\
         cluster = \"{cluster}\"\n\
         # The private key; its public half is the client's identity.\n\
         key = {key}\n\
         # Where the session of the last process is remembered, so that the next one can close it.\n\
         session = \"session.json\"\n\
         # How long a command waits for its reply, unless --timeout says otherwise.\n\
         timeout_ms = {timeout}\n\n\
         # Where replicas serve clients now, by id, if not where the genesis says.\n\
         # [addresses]\n\
         # 2 = \"node2.example.org:27101\"\n",
        genesis = quoted(&place.genesis),
        key = quoted(&place.key),
        timeout = ClientConfig::TIMEOUT_MS,
    )
}
