//! A whole cluster in one directory: for trying out, for tests, and for the demonstration.
//!
//! ```text
//! DIR/genesis.toml
//! DIR/node0/   node.toml  key  data/  consent.toml  owner.toml
//! DIR/node0/owner/ client.toml  key  client.join
//! DIR/client0/ client.toml  key
//! ```
//!
//! Every key of the cluster is made here, on one machine, which is the opposite of what real organizations do: there,
//! each makes its own key, all assemble one genesis from their join files, and each runs [`init`](crate::home::init).

pub mod volumes;

pub use crate::genesis::warnings::overweight;

use crate::error::ConfigError;
use crate::files::{self, HomePaths};
use crate::genesis::text::render;
use crate::genesis::{CLIENTS_MAX, ORGANIZATIONS_MAX};
use crate::home::client_home::{sign_for_any_use, write_client, write_with_new_key};
use crate::home::consent_file::ConsentFile;
use crate::home::owner_file::{self, OwnerFile};
use crate::home::seals_file::SealsFile;
use crate::home::{self, NewReplica};
use crate::parse::address::{Address, AddressError};
use crate::parse::document::shown;
use crate::parse::name;
use conclave_crypto::{Digest, SecretKey};
use conclave_protocol::join::Join;
use conclave_protocol::limits;
use conclave_protocol::membership::{ClientEntry, Genesis, Limits, Member, Membership, Role};
use conclave_protocol::protocols::Protocol;
use conclave_protocol::types::{Epoch, ReplicaId};
use conclave_protocol::version::ClusterVersion;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The first port of a testnet, unless another is chosen.
pub const BASE_PORT: u16 = 27100;

/// The distance from one replica's ports to those of the next.
const PORTS_APART: u16 = 10;

/// Names for the organizations, if the options give none.
const ORGANIZATIONS: [&str; 8] =
    ["acme", "globex", "initech", "umbrella", "hooli", "wonka", "tyrell", "cyberdyne"];

/// The options of [`testnet`].
#[derive(Clone, Debug)]
pub struct TestnetOptions {
    /// The cluster's name.
    pub name: String,
    /// How many replicas.
    pub replicas: usize,
    /// How many clients: the first an admin, the others writers, none bound to a prefix.
    pub clients: usize,
    /// The organizations, to which replicas and clients are assigned in turn; if empty, one per replica.
    pub organizations: Vec<String>,
    /// How the replicas agree.
    pub protocol: Protocol,
    /// The version to which the cluster switches in its first block. At version 1 the replicas have neither consents nor owners.
    pub version: ClusterVersion,
    /// The port of replica 0. Replica i has this + 10·i, the next one for clients, and the one after for HTTP.
    pub base_port: u16,
    /// The hosts of the replicas, as DNS names or IP addresses: one for all, or one for each.
    pub hosts: Vec<String>,
    /// The limits in the genesis.
    pub limits: Limits,
    /// The directory to make: absent or empty.
    pub out: PathBuf,
}

impl TestnetOptions {
    /// The usual cluster: four replicas and four clients of four organizations on loopback.
    #[must_use]
    pub fn new(out: impl Into<PathBuf>) -> Self {
        Self {
            name: "testnet".to_owned(),
            replicas: 4,
            clients: 4,
            organizations: Vec::new(),
            protocol: Protocol::default(),
            version: ClusterVersion::NEWEST,
            base_port: BASE_PORT,
            hosts: vec!["127.0.0.1".to_owned()],
            limits: Limits::default(),
            out: out.into(),
        }
    }
}

/// The cluster that was made.
#[derive(Clone, Debug)]
pub struct Testnet {
    /// The genesis file.
    pub genesis_path: PathBuf,
    /// Its content.
    pub genesis: Genesis,
    /// The cluster id.
    pub cluster: Digest,
    /// The replicas' homes, by id.
    pub nodes: Vec<PathBuf>,
    /// The clients' homes.
    pub clients: Vec<PathBuf>,
    /// Organizations that run more than f replicas. The protocol does not protect the others if all of those lie.
    pub overweight: Vec<String>,
}

/// Makes a cluster. `prepare` makes each replica's journal.
///
/// # Errors
/// When an option is invalid, the directory is not empty, something cannot be written, or `prepare` fails. Then nothing
/// stays behind.
pub fn testnet<E: From<ConfigError>>(
    options: &TestnetOptions,
    mut prepare: impl FnMut(&NewReplica<'_>) -> Result<(), E>,
) -> Result<Testnet, E> {
    let organizations = check(options)?;
    let keys: Vec<SecretKey> =
        (0..options.replicas + options.clients).map(|_| SecretKey::generate()).collect();
    let (replica_keys, client_keys) = keys.split_at(options.replicas);
    let genesis = genesis(options, &organizations, replica_keys, client_keys)?;
    let existed = require_vacant(&options.out)?;
    let made =
        write(&options.out, &genesis, options.version, replica_keys, client_keys, &mut prepare);
    if made.is_err() {
        remove(&options.out, existed);
    }
    let (nodes, clients) = made?;
    Ok(Testnet {
        genesis_path: options.out.join("genesis.toml"),
        cluster: genesis.cluster(),
        overweight: overweight(&genesis),
        genesis,
        nodes,
        clients,
    })
}

/// Checks what can be checked before anything is made, and gives the organizations.
fn check(options: &TestnetOptions) -> Result<Vec<String>, ConfigError> {
    let refuse = |message: String| Err(ConfigError::Option(message));
    if let Err(expected) = crate::protocol::check_replicas(options.protocol, options.replicas) {
        return refuse(format!("--replicas is {}; {expected}", options.replicas));
    }
    if options.clients > CLIENTS_MAX {
        return refuse(format!("--clients is {}; expected at most {CLIENTS_MAX}", options.clients));
    }
    let hosts = options.hosts.len();
    if ![1, options.replicas].contains(&hosts) {
        return refuse(format!(
            "--hosts names {hosts} hosts for {} replicas; expected one for all, or one for each",
            options.replicas
        ));
    }
    let ports = PORTS_APART as usize * (options.replicas - 1) + 2;
    if options.base_port == 0 || usize::from(options.base_port) + ports > usize::from(u16::MAX) {
        return refuse(format!(
            "--base-port is {}; expected 1 to {}, since {} replicas take ports up to {ports} above it",
            options.base_port,
            usize::from(u16::MAX).saturating_sub(ports),
            options.replicas
        ));
    }
    if let Err(expected) = name::checked(&options.name) {
        return refuse(format!("--name is {:?}; expected {expected}", options.name));
    }
    if let Err((_, message)) = limits::check(&options.limits, options.replicas) {
        return refuse(message);
    }
    organizations(options)
}

fn organizations(options: &TestnetOptions) -> Result<Vec<String>, ConfigError> {
    if options.organizations.is_empty() {
        return Ok((0..options.replicas)
            .map(|i| {
                ORGANIZATIONS
                    .get(i)
                    .map_or_else(|| format!("organization-{i}"), |name| (*name).to_owned())
            })
            .collect());
    }
    if options.organizations.len() > ORGANIZATIONS_MAX {
        return Err(ConfigError::Option(format!(
            "--organizations names {}; expected at most {ORGANIZATIONS_MAX}",
            options.organizations.len()
        )));
    }
    let mut names = Vec::new();
    for name in &options.organizations {
        let name = name::checked(name).map_err(|expected| {
            ConfigError::Option(format!(
                "--organizations has {name:?}; expected names of {expected}; commas separate them"
            ))
        })?;
        if names.contains(&name) {
            return Err(ConfigError::Option(format!(
                "--organizations names {name:?} twice; name each once, replicas are assigned to them in turn"
            )));
        }
        names.push(name);
    }
    Ok(names)
}

fn genesis(
    options: &TestnetOptions,
    organizations: &[String],
    replica_keys: &[SecretKey],
    client_keys: &[SecretKey],
) -> Result<Genesis, ConfigError> {
    let organization = |i: usize| organizations[i % organizations.len()].clone();
    let mut members = Vec::with_capacity(options.replicas);
    for (i, key) in replica_keys.iter().enumerate() {
        let id = u16::try_from(i).expect("at most REPLICAS_MAX replicas");
        let port = options.base_port + PORTS_APART * id;
        let host = &options.hosts[i % options.hosts.len()];
        members.push(Member {
            id: ReplicaId(id),
            organization: organization(i),
            key: key.public(),
            address: address(host, port)?,
            client_address: address(host, port + 1)?,
        });
    }
    let mut clients: Vec<ClientEntry> = client_keys
        .iter()
        .enumerate()
        .map(|(i, key)| ClientEntry {
            key: key.public(),
            organization: organization(i),
            role: if i == 0 { Role::Admin } else { Role::Writer },
            prefix: Vec::new(),
        })
        .collect();
    clients.sort_by_key(|client| client.key);
    let mut organizations = organizations.to_vec();
    organizations.sort();
    Ok(Genesis {
        name: name::canonical(&options.name),
        protocol: options.protocol.name().to_owned(),
        limits: options.limits.clone(),
        organizations,
        membership: Membership { epoch: Epoch(0), first: 0, members },
        clients,
    })
}

fn address(host: &str, port: u16) -> Result<String, ConfigError> {
    match Address::of_host(host, port) {
        Ok(address) => Ok(address.to_string()),
        Err(AddressError::Host) => Err(ConfigError::Option(format!(
            "--hosts has {}; expected IP addresses or DNS names without ports, separated by commas",
            shown(host)
        ))),
        Err(error) => Err(ConfigError::Option(format!("--hosts has {host}: {error}"))),
    }
}

type Homes = (Vec<PathBuf>, Vec<PathBuf>);

fn write<E: From<ConfigError>>(
    out: &Path,
    genesis: &Genesis,
    version: ClusterVersion,
    replica_keys: &[SecretKey],
    client_keys: &[SecretKey],
    prepare: &mut impl FnMut(&NewReplica<'_>) -> Result<(), E>,
) -> Result<Homes, E> {
    files::create_directory(out)?;
    files::write_file(&out.join("genesis.toml"), &render(genesis))?;
    let place = HomePaths { genesis: "../genesis.toml".to_owned(), key: "key".to_owned() };
    let new_home = |name: String, key: &SecretKey| -> Result<PathBuf, ConfigError> {
        let path = out.join(name);
        files::create_directory(&path)?;
        key.write_pem(path.join("key"))?;
        Ok(path)
    };
    let (mut nodes, mut owners) = (Vec::new(), Vec::new());
    for (member, key) in genesis.membership.members.iter().zip(replica_keys) {
        let path = new_home(format!("node{}", member.id), key)?;
        let http = home::default_http(member);
        home::write_node(&path, genesis, member, key, &place, http, &mut *prepare)?;
        if version != ClusterVersion::FIRST {
            owners.push(write_governance(&path, genesis, member, version)?);
        }
        nodes.push(path);
    }
    introduce(&owners, genesis.cluster())?;
    let mut clients = Vec::with_capacity(client_keys.len());
    for (i, key) in client_keys.iter().enumerate() {
        let path = new_home(format!("client{i}"), key)?;
        write_client(&path, genesis.cluster(), &place)?;
        clients.push(path);
    }
    Ok((nodes, clients))
}

/// Writes a replica's consent and makes its owner. Returns the owner's home and statement.
fn write_governance(
    home: &Path,
    genesis: &Genesis,
    member: &Member,
    version: ClusterVersion,
) -> Result<(PathBuf, Join), ConfigError> {
    ConsentFile::of_founder(version).give(home)?;
    let (directory, cluster) = (home.join(owner_file::HOME_NAME), genesis.cluster());
    let (path, organization) = ("../../genesis.toml", &member.organization);
    let owner = write_with_new_key(&directory, cluster, path, organization, sign_for_any_use)?;
    Ok((directory, OwnerFile::first(home, member, owner)?.owner.value))
}

/// Makes the owners, which are given with their homes, trust each other's encryption keys.
fn introduce(owners: &[(PathBuf, Join)], cluster: Digest) -> Result<(), ConfigError> {
    let all = || owners.iter().map(|(_, owner)| owner);
    owners.iter().try_for_each(|(home, _)| SealsFile::keep_founders(home, cluster, all()))
}

/// Refuses a directory that is not empty. Returns whether it exists.
fn require_vacant(out: &Path) -> Result<bool, ConfigError> {
    match fs::read_dir(out) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(source) => Err(ConfigError::Write { path: out.to_path_buf(), source }),
        Ok(entries) => match entries.flatten().find(|it| !files::is_of_the_file_system(it)) {
            None => Ok(true),
            Some(_) => Err(ConfigError::Exists {
                path: out.to_path_buf(),
                what: "is not empty",
                advice: "choose another --out, or remove it if nothing in it is needed",
            }),
        },
    }
}

/// Removes what was made in a directory that was absent or empty before. Errors are ignored, since the error that led
/// here tells the operator more.
fn remove(out: &Path, existed: bool) {
    if !existed {
        let _ = fs::remove_dir_all(out);
        return;
    }
    let entries = fs::read_dir(out).into_iter().flatten().flatten();
    for entry in entries.filter(|it| !files::is_of_the_file_system(it)) {
        let _ = fs::remove_dir_all(entry.path()).or_else(|_| fs::remove_file(entry.path()));
    }
}
