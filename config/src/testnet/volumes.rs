//! A testnet for containers, in which each directory is a volume.
//!
//! ```text
//! DIR/source0/  genesis.toml  key  owner.join
//! DIR/node0/    node.toml  data/  consent.toml  owner.toml
//! DIR/clients/  genesis.toml  client0/  owner0/
//! ```
//!
//! Journals are made only together with new keys and a new genesis, and only if all volumes are empty. So however often
//! this runs, no replica gets a second journal.

use super::{TestnetOptions, check, genesis as new_genesis, remove, require_vacant};
use crate::error::ConfigError;
use crate::files::{self, HomePaths};
use crate::genesis::text::render;
use crate::genesis::{self, join_file};
use crate::home::client_home::{sign_for_any_use, write_client, write_with_new_key};
use crate::home::consent_file::ConsentFile;
use crate::home::from_key::source::{GENESIS, KEY, OWNER};
use crate::home::owner_file::OwnerFile;
use crate::home::{self, NewReplica};
use conclave_crypto::SecretKey;
use conclave_protocol::membership::Genesis;
use conclave_protocol::version::ClusterVersion;
use std::path::{Path, PathBuf};

const CLIENTS: &str = "clients";

/// The cluster that the volumes hold.
#[derive(Clone, Debug)]
pub enum Founded {
    /// This call has made it.
    Now(Genesis),
    /// It was there, and nothing has changed.
    Before(Genesis),
}

/// Founds a cluster if all volumes are empty. `prepare` makes each replica's journal.
///
/// # Errors
/// When an option is invalid, something cannot be written, or the volumes are neither empty nor of one cluster.
pub fn found<E: From<ConfigError>>(
    options: &TestnetOptions,
    mut prepare: impl FnMut(&NewReplica<'_>) -> Result<(), E>,
) -> Result<Founded, E> {
    let (out, organizations) = (&options.out, check(options)?);
    let each = |name| (0..options.replicas).map(move |id| out.join(format!("{name}{id}")));
    let with_genesis: Vec<PathBuf> = each("source").chain([out.join(CLIENTS)]).collect();
    if let Some(genesis) = common_genesis(&with_genesis)? {
        return Ok(Founded::Before(genesis));
    }
    let volumes: Vec<PathBuf> = each("node").chain(with_genesis.clone()).collect();
    for volume in &volumes {
        match require_vacant(volume) {
            Err(ConfigError::Exists { path, .. }) => Err(ConfigError::Exists {
                path,
                what: "is not empty, and no volume has a genesis",
                advice: "bring back the missing volumes, or remove all of them to found a new cluster",
            }),
            other => other,
        }?;
    }
    let keys = |count| (0..count).map(|_| SecretKey::generate()).collect::<Vec<_>>();
    let (replica_keys, client_keys) = (keys(options.replicas), keys(options.clients));
    let genesis = new_genesis(options, &organizations, &replica_keys, &client_keys)?;
    write_replicas(out, &genesis, options.version, &replica_keys, &mut prepare)
        .and_then(|()| Ok(write_clients(&out.join(CLIENTS), &genesis, &client_keys)?))
        .inspect_err(|_| volumes.iter().for_each(|volume| remove(volume, true)))?;
    // The genesis comes last, so that no replica starts early and takes its volume for a lost disk.
    for volume in with_genesis {
        files::write_file(&volume.join(GENESIS), &render(&genesis))?;
    }
    Ok(Founded::Now(genesis))
}

/// The genesis of those volumes that have one.
fn common_genesis(volumes: &[PathBuf]) -> Result<Option<Genesis>, ConfigError> {
    let mut paths = volumes.iter().map(|volume| volume.join(GENESIS)).filter(|path| path.exists());
    let Some(first) = paths.next() else { return Ok(None) };
    let genesis = genesis::load(&first)?;
    for path in paths {
        if genesis::load(&path)?.cluster() != genesis.cluster() {
            return Err(ConfigError::Option(format!(
                "{} and {} are of different clusters; mount the volumes of one cluster",
                first.display(),
                path.display()
            )));
        }
    }
    Ok(Some(genesis))
}

fn write_replicas<E: From<ConfigError>>(
    out: &Path,
    genesis: &Genesis,
    version: ClusterVersion,
    keys: &[SecretKey],
    prepare: &mut impl FnMut(&NewReplica<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let mut owners = Vec::new();
    for (member, key) in genesis.membership.members.iter().zip(keys) {
        let id = member.id;
        let (source, node) = (out.join(format!("source{id}")), out.join(format!("node{id}")));
        files::create_directory(&source)?;
        key.write_pem(source.join(KEY)).map_err(ConfigError::from)?;
        let place = HomePaths {
            genesis: format!("../source{id}/{GENESIS}"),
            key: format!("../source{id}/{KEY}"),
        };
        let http = home::default_http(member);
        home::write_node(&node, genesis, member, key, &place, http, &mut *prepare)?;
        if version == ClusterVersion::FIRST {
            continue;
        }
        ConsentFile::of_founder(version).give(&node)?;
        let (directory, cluster) = (out.join(format!("{CLIENTS}/owner{id}")), genesis.cluster());
        let (path, organization) = ("../genesis.toml", &member.organization);
        let owner = write_with_new_key(&directory, cluster, path, organization, sign_for_any_use)?;
        join_file::save(source.join(OWNER), &owner)?;
        owners.push((directory, OwnerFile::first(&node, member, owner)?.owner.value));
    }
    Ok(super::introduce(&owners, genesis.cluster())?)
}

fn write_clients(volume: &Path, genesis: &Genesis, keys: &[SecretKey]) -> Result<(), ConfigError> {
    let place = HomePaths { genesis: format!("../{GENESIS}"), key: KEY.to_owned() };
    files::create_directory(volume)?;
    for (i, key) in keys.iter().enumerate() {
        let home = volume.join(format!("client{i}"));
        files::create_directory(&home)?;
        key.write_pem(home.join(KEY))?;
        write_client(&home, genesis.cluster(), &place)?;
    }
    Ok(())
}
