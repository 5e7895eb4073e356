//! A genesis from the founders' join files, so that nobody edits TOML or has to trust a coordinator.
//!
//! The result depends on the files, the name, the protocol and the limits, and not on the order of the files. So every
//! founder assembles the same bytes, and they only have to compare a [`fingerprint`].

use crate::bounded;
use crate::error::ConfigError;
use crate::files::write_file;
use crate::genesis::founders::Founders;
use crate::genesis::text::render;
use crate::parse::document::shown;
use crate::parse::name;
use conclave_protocol::governance::FirstKeys;
use conclave_protocol::limits;
use conclave_protocol::membership::{Genesis, Limits, Membership};
use conclave_protocol::protocols::Protocol;
use conclave_protocol::types::{Epoch, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

pub use super::fingerprint::fingerprint;

/// The options of [`assemble`].
#[derive(Clone, Debug)]
pub struct AssembleOptions {
    /// The cluster's name.
    pub name: String,
    /// How the replicas agree.
    pub protocol: Protocol,
    /// The limits.
    pub limits: Limits,
    /// The join file of each replica.
    pub files: Vec<PathBuf>,
}

/// A genesis, and the keys of its organizations.
#[derive(Clone, Debug)]
pub struct Founding {
    /// The genesis.
    pub genesis: Genesis,
    /// By organization; empty unless the join files are complete.
    pub keys: BTreeMap<String, FirstKeys>,
}

/// Assembles a genesis, and returns it with the owners, which it does not hold. The replicas are numbered from 0, in the order of the ids in their files, then of
/// their organizations and keys; so the founders need not agree on ids.
///
/// # Errors
/// When a file was altered or is not a replica's, two do not fit together, or an option is invalid.
pub fn assemble(options: &AssembleOptions) -> Result<Founding, ConfigError> {
    let name = name::checked(&options.name).map_err(|expected| {
        ConfigError::Option(format!("--name is {}; expected {expected}", shown(&options.name)))
    })?;
    let founders = Founders::read(&options.files, options.limits.key_bytes_max as usize)?;
    let mut members = Vec::from_iter(founders.replicas.into_iter().map(|(member, _)| member));
    let keys = BTreeMap::from_iter(founders.keys.into_iter().map(|(name, (keys, _))| (name, keys)));
    let mut clients = Vec::from_iter(keys.values().map(FirstKeys::client_entry));
    clients.sort_by_key(|client| client.key);
    let count = members.len();
    crate::protocol::check_replicas(options.protocol, count).map_err(|expected| {
        ConfigError::Option(format!("the join files name {count} replicas; {expected}"))
    })?;
    limits::check(&options.limits, count).map_err(|(_, message)| ConfigError::Option(message))?;
    members.sort_by_cached_key(|member| (member.id, member.organization.clone(), member.key));
    for (member, id) in members.iter_mut().zip(0..) {
        member.id = ReplicaId(id);
    }
    let organizations: BTreeSet<_> = members.iter().map(|it| it.organization.clone()).collect();
    let genesis = Genesis {
        name,
        protocol: options.protocol.name().to_owned(),
        limits: options.limits.clone(),
        organizations: organizations.into_iter().collect(),
        membership: Membership { epoch: Epoch(0), first: 0, members },
        clients,
    };
    Ok(Founding { genesis, keys })
}

/// Writes a genesis file. A file that has this content already is left as it is.
///
/// # Errors
/// When another file is there, or the file cannot be written.
pub fn save(path: &Path, genesis: &Genesis) -> Result<(), ConfigError> {
    let text = render(genesis);
    match bounded::read_file(path, text.len() as u64) {
        Ok(present) if present == text.as_bytes() => Ok(()),
        Err(error) if !bounded::is_too_large(&error) => write_file(path, &text),
        Ok(_) | Err(_) => Err(ConfigError::Exists {
            path: path.to_path_buf(),
            what: "is already there with other content",
            advice: "choose another --out, or remove it if no cluster runs on it",
        }),
    }
}
