//! Homes: the directory of one replica or one client, written in a form that explains itself.
//!
//! | file or directory | node | client | content                                   |
//! |-------------------|------|--------|-------------------------------------------|
//! | `node.toml`       | yes  |        | see [`node_config`] |
//! | `client.toml`     |      | yes    | see [`client_config`] |
//! | `key`             | yes  | yes    | the private key, unless it lies elsewhere |
//! | `data/`           | yes  |        | journal and ledger                        |
//! | `members.json`    | yes  | yes    | see [`members_file`]; absent until the members change |
//! | `seals.json`, `encryption-key.N` | | yes | see [`seals_file`] and [`encryption_keys`] |
//! | `consent.toml`    | yes  |        | see [`consent_file`] |
//! | `owner.toml`, `owner/`, `complete.join` | yes |    | see [`owner_file`] |
//! | `replica.join`, `next-key` | yes | | see [`replica_keys`] |
//!
//! `node.toml` or `client.toml` gets its name last. So a directory that a crash or a full disk left half made is not yet a home,
//! and `init` does not refuse to make it again: `node.toml.partial` without `node.toml` tells that no replica ever ran on the
//! journal beside it.

pub(crate) mod addresses;
pub mod client_config;
pub mod client_home;
pub mod consent_file;
pub mod encryption_keys;
pub(crate) mod file_names;
pub mod first_homes;
pub mod from_key;
pub mod home_keys;
pub mod independence;
pub mod members_file;
pub mod node_config;
pub mod own_replicas;
pub mod owner_file;
#[doc(hidden)]
pub mod ownership;
pub mod recipient_file;
pub mod replica_keys;
#[doc(hidden)]
pub mod samples_file;
pub mod seals_file;

use crate::error::ConfigError;
use crate::files::{
    HomePaths, complete, create_directory, create_private_directory, holds_nothing,
    is_of_the_file_system, partial, write_partial,
};
use crate::genesis::assemble::{self, Founding};
use crate::genesis::text::quoted;
use crate::genesis::{self, join_file};
use client_home::write_client;
use conclave_crypto::signature::Signed;
use conclave_crypto::{Digest, SecretKey};
use conclave_protocol::join::{Join, Seat};
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::ClusterVersion;
use conclave_system::lock::DirectoryLock;
use consent_file::ConsentFile;
use members_file::MembersFile;
use node_config::NodeConfig;
use owner_file::OwnerFile;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The entries of a node's home that hold its consent and its owner.
const GOVERNANCE_FILES: [&str; 3] =
    [consent_file::FILE_NAME, owner_file::FILE_NAME, owner_file::HOME_NAME];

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
    /// The version to which a replica consents. At version 1 its home has neither a consent nor an owner.
    pub version: ClusterVersion,
    /// A replica's owner.
    pub owner: FirstOwner,
}

/// Where the owner of a new replica's home comes from.
#[derive(Clone, Debug)]
pub enum FirstOwner {
    /// The key with this statement.
    Given(Box<Signed<Join>>),
    /// The one that the home names already.
    Kept,
    /// The one that the home names, or else a new key in `HOME/owner`. Whoever can read the server casts its votes until that
    /// directory is moved.
    Made,
}

/// The options of [`join`].
#[derive(Clone, Debug)]
pub struct JoinOptions {
    /// The genesis file.
    pub genesis: PathBuf,
    /// A members file; needed once the members have changed.
    pub members: Option<PathBuf>,
    /// The organization that runs the replica.
    pub organization: String,
    /// Its id and addresses.
    pub seat: Seat,
    /// The home to make: absent, empty, or holding nothing but the genesis and the members file.
    pub home: PathBuf,
    /// Where to serve HTTP; by default on loopback, the port being the client port plus one.
    pub http_address: Option<SocketAddr>,
    /// Its owner; `None` if the vote on its complete join file names that.
    pub owner: Option<FirstOwner>,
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
/// When the key is not in the genesis, the home is taken, a replica has no owner, or `prepare` fails. Then the home can be made again.
pub fn init<E: From<ConfigError>>(
    options: &InitOptions,
    prepare: impl FnOnce(&NewReplica<'_>) -> Result<(), E>,
) -> Result<Owner, E> {
    // A consent is final and an owner outlives a journal, so a home that is made again keeps both.
    let kept = GOVERNANCE_FILES.map(|name| options.home.join(name));
    let given = [&options.genesis, &options.key].into_iter().chain(&kept);
    let given: Vec<&Path> = given.map(PathBuf::as_path).collect();
    let genesis = genesis::load(&options.genesis)?;
    let key = SecretKey::read_pem(&options.key).map_err(ConfigError::from)?;
    let place = HomePaths {
        genesis: reference(&options.genesis, &options.home)?,
        key: reference(&options.key, &options.home)?,
    };
    if let Some(member) = genesis.membership.by_key(&key.public()) {
        let _lock = lock_vacant(&options.home, &given)?;
        let http = options.http_address.or_else(|| default_http(member));
        write_node(&options.home, &genesis, member, &key, &place, http, |replica| {
            write_governance(&options.home, replica, options.version, &options.owner)?;
            prepare(replica)
        })?;
        return Ok(Owner::Replica(member.clone()));
    }
    if let Some(client) = genesis.clients.iter().find(|client| client.key == key.public()) {
        let _lock = lock_vacant(&options.home, &given)?;
        write_client(&options.home, genesis.cluster(), &place)?;
        return Ok(Owner::Client { organization: client.organization.clone() });
    }
    Err(ConfigError::Invalid {
        path: options.genesis.clone(),
        line: None,
        message: format!(
            "no replica and no client has the key {} of {}; use the key that is there, or join the running cluster with `conclave-node init --join` or `conclave init`; for the backup of a later key, use `conclave-node init --restore` or `conclave init --key`",
            key.public(),
            options.key.display()
        ),
    }
    .into())
}

/// As [`init`], for a founder. It writes the genesis to `options.genesis`, consents to the newest version, and takes the owner from
/// the join files.
///
/// # Errors
/// As [`init`]. Then the genesis is not left behind.
pub fn init_founder<E: From<ConfigError>>(
    options: &InitOptions,
    founding: &Founding,
    prepare: impl FnOnce(&NewReplica<'_>) -> Result<(), E>,
) -> Result<Owner, E> {
    client_home::refuse_home(&options.home)?;
    let key = SecretKey::read_pem(&options.key).map_err(ConfigError::from)?.public();
    let member = founding.genesis.membership.by_key(&key).ok_or_else(|| {
        join_file::invalid(
            &options.key,
            "none of the join files has this key; include the file that this server made",
        )
    })?;
    let keys = founding.keys.get(&member.organization).ok_or_else(|| {
        ConfigError::Option("the join files have no owners, prefixes and clients; each organization adds them with `conclave join-file`".to_owned())
    })?;
    let owner = FirstOwner::Given(Box::new(keys.owner.clone()));
    let is_new = !options.genesis.exists();
    create_directory(&options.home)?;
    assemble::save(&options.genesis, &founding.genesis)?;
    let made =
        init(&InitOptions { version: ClusterVersion::NEWEST, owner, ..options.clone() }, prepare);
    if made.is_err() && is_new {
        let _ = fs::remove_file(&options.genesis);
    }
    made
}

/// Makes the home of a replica that joins a running cluster, and returns its statement, which is also in
/// `HOME/replica.join`. The key is made together with the journal, so it cannot have voted before.
///
/// # Errors
/// When an option is invalid, the owner is missing, the id is known to be taken, the home is taken, or `prepare` fails. Then
/// nothing new stays behind.
pub fn join<E: From<ConfigError>>(
    options: &JoinOptions,
    prepare: impl FnOnce(&NewReplica<'_>) -> Result<(), E>,
) -> Result<Signed<Join>, E> {
    let (home, genesis) = (&options.home, genesis::load(&options.genesis)?);
    let members = options.members.as_ref().map(|path| MembersFile::load(path, &genesis));
    let members = members.transpose()?.unwrap_or_default();
    require_new_id(options.seat.id, &genesis, &members)?;
    let key = SecretKey::generate();
    let join = join_file::sign(&key, &options.organization, Some(options.seat.clone()))?;
    let member = join.value.member().expect("the statement has a seat");
    let place = HomePaths { genesis: reference(&options.genesis, home)?, key: "key".to_owned() };
    let given = std::iter::once(&options.genesis).chain(&options.members);
    let _lock = lock_vacant(home, &given.map(PathBuf::as_path).collect::<Vec<_>>())?;
    let http = options.http_address.or_else(|| default_http(&member));
    write_node(home, &genesis, &member, &key, &place, http, |replica| {
        // The join file comes before the key, because it tells `remove_new_files` that the key was made here.
        join_file::save(home.join(replica_keys::JOIN_FILE_NAME), &join)?;
        key.write_pem(home.join("key")).map_err(ConfigError::from)?;
        members.store(home, &genesis)?;
        ConsentFile::waiting_for_all(ClusterVersion::NEWEST).give(home)?;
        if let Some(owner) = &options.owner {
            name_owner(home, replica, owner)?;
        }
        prepare(replica)
    })?;
    Ok(join)
}

fn require_new_id(
    id: ReplicaId,
    genesis: &Genesis,
    members: &MembersFile,
) -> Result<(), ConfigError> {
    let known = members.known_ids(genesis);
    match known.last() {
        Some(highest) if known.contains(&id) => Err(ConfigError::Option(format!(
            "the id {id} is or was that of a replica, and ids never return; choose one above {highest}"
        ))),
        Some(_) | None => Ok(()),
    }
}

/// Writes a new replica's consent, and names its owner.
fn write_governance(
    home: &Path,
    replica: &NewReplica<'_>,
    version: ClusterVersion,
    owner: &FirstOwner,
) -> Result<(), ConfigError> {
    if version == ClusterVersion::FIRST {
        return Ok(());
    }
    name_owner(home, replica, owner)?;
    // A consent is final, so it follows everything that may be refused.
    let is_founder = replica.genesis.membership.members.contains(replica.member);
    let consent = if is_founder { ConsentFile::of_founder } else { ConsentFile::waiting_for_all };
    consent(version).give(home).map(drop)
}

fn name_owner(
    home: &Path,
    replica: &NewReplica<'_>,
    owner: &FirstOwner,
) -> Result<(), ConfigError> {
    match owner {
        FirstOwner::Given(owner) => OwnerFile::first(home, replica.member, (**owner).clone()),
        FirstOwner::Kept => OwnerFile::require(home),
        FirstOwner::Made => OwnerFile::ensure(home, replica.genesis, replica.member),
    }
    .map(drop)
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
    if std::env::var_os("CONCLAVE_NODE_DATA")
        .is_some_and(|it| !it.is_empty() && home.join(it) != data)
    {
        let message = format!(
            "the first journal is made in {}, but CONCLAVE_NODE_DATA names another place; unset it, and move the data afterwards",
            data.display()
        );
        return Err(ConfigError::Option(message).into());
    }
    let cluster = genesis.cluster();
    create_directory(home)?;
    // This file is written before the journal, so that a journal without it is never taken for half made.
    write_partial(&file, &node_text(cluster, member, place, http))?;
    let made = create_private_directory(&data)
        .map_err(E::from)
        .and_then(|()| prepare(&NewReplica { data: &data, genesis, cluster, member, key }))
        .and_then(|()| complete(&file).map_err(E::from));
    if made.is_err() {
        // The first error is the one that tells the operator something. A `node.toml` without its journal would look like a
        // replica that lost it.
        let _ = fs::rename(&file, partial(&file));
        let _ = remove_half_made(home);
    }
    made
}

/// The HTTP address of a replica: the port after the one for clients, on the client address if that is a loopback
/// address, and otherwise on 127.0.0.1.
pub(crate) fn default_http(member: &Member) -> Option<SocketAddr> {
    let (host, port) = member.client_address.rsplit_once(':')?;
    let port = port.parse::<u16>().ok()?.checked_add(1)?;
    let ip = host.trim_matches(['[', ']']).parse().ok().filter(IpAddr::is_loopback);
    Some(SocketAddr::new(ip.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)), port))
}

/// Makes the home's directory, locks it against every other `init`, and refuses a home that is taken.
fn lock_vacant(home: &Path, given: &[&Path]) -> Result<DirectoryLock, ConfigError> {
    let write = |source| ConfigError::Write { path: home.to_path_buf(), source };
    create_directory(home)?;
    let Some(lock) = DirectoryLock::try_take(home).map_err(write)? else {
        return Err(ConfigError::Exists {
            path: home.to_path_buf(),
            what: "is being made by another `init`",
            advice: "wait until that one has ended",
        });
    };
    remove_half_made(home).map_err(write)?;
    require_vacant(home, given)?;
    Ok(lock)
}

/// Removes what a crash left of an earlier attempt to make this home. No replica ever ran on its journal: one starts only
/// where `node.toml` is.
fn remove_half_made(home: &Path) -> io::Result<()> {
    let [node, client] =
        [node_config::FILE_NAME, client_config::FILE_NAME].map(|name| home.join(name));
    if partial(&node).exists() && !node.exists() {
        remove_new_files(home)?;
        fs::remove_file(partial(&node))?;
    }
    if partial(&client).exists() {
        fs::remove_file(partial(&client))?;
    }
    Ok(())
}

/// Refuses a home that holds more than the files that it is made from.
fn require_vacant(home: &Path, given: &[&Path]) -> Result<(), ConfigError> {
    client_home::refuse_home(home)?;
    let given: Vec<_> = given.iter().filter_map(|path| fs::canonicalize(path).ok()).collect();
    let entries = match fs::read_dir(home) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(source) => return Err(ConfigError::Read { path: home.to_path_buf(), source }),
    };
    for entry in entries {
        let entry =
            entry.map_err(|source| ConfigError::Read { path: home.to_path_buf(), source })?;
        // A members file holds nothing of this replica's own, and is verified whenever it is read.
        let is_harmless = is_of_the_file_system(&entry)
            || entry.file_name() == members_file::FILE_NAME
            || (entry.file_name() == "data" && holds_nothing(&entry.path()));
        let is_given = fs::canonicalize(entry.path()).is_ok_and(|path| given.contains(&path));
        if !is_given && !is_harmless {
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

/// Removes the journal of a replica that never ran, and everything that [`join`] made for it. [`init`] may have found the
/// key and the owner there, so those stay.
fn remove_new_files(home: &Path) -> io::Result<()> {
    let mut names = vec!["data"];
    if home.join(replica_keys::JOIN_FILE_NAME).exists() {
        names.extend(GOVERNANCE_FILES.into_iter().chain(["key", replica_keys::JOIN_FILE_NAME]));
    }
    let paths = names.into_iter().flat_map(|name| [partial(&home.join(name)), home.join(name)]);
    paths.filter(|path| path.exists()).try_for_each(|path| {
        if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
    })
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
         # The replica's id.\n\
         replica = {id}\n\
         # The genesis that all members share, and the cluster id that it must have.\n\
         genesis = {genesis}\n\
         cluster = \"{cluster}\"\n\
         # The replica's private key.\n\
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
