//! Makes a replica's home again from the backup of its key.
//!
//! The replica has voted before, so the home gets no new journal. Nor does it get a new owner: the cluster knows one.

pub mod source;

use super::consent_file::ConsentFile;
use super::members_file::MembersFile;
use super::owner_file::OwnerFile;
use super::{FirstOwner, InitOptions, default_http, node_config, node_text, reference};
use crate::error::ConfigError;
use crate::files::{HomePaths, create_directory, replace_file};
use crate::genesis;
use conclave_crypto::{PublicKey, SecretKey};
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::protocols::Protocol;
use conclave_protocol::version::ClusterVersion;
use std::path::Path;

/// Writes the files that the home lacks, and returns the replica's entry. The home may still have `data/`. `members` is a
/// members file, which is needed once the members have changed.
///
/// # Errors
/// When the key is not a replica's present one, the home is whole, or the replica cannot return without its journal.
pub fn restore(options: &InitOptions, members: Option<&Path>) -> Result<Member, ConfigError> {
    restore_if(options, members, require_restorable)
}

/// As [`restore`], for a replica that cannot rejoin and is about to adopt a survivor's journal. It does not start before that.
///
/// # Errors
/// When the key is not a replica's present one, the home is whole, or the replica could rejoin.
pub fn restore_for_adoption(
    options: &InitOptions,
    members: Option<&Path>,
) -> Result<Member, ConfigError> {
    restore_if(options, members, |_, _, protocol| {
        if protocol.engine().rejoins() {
            return Err(ConfigError::Option(format!(
                "with protocol {protocol} a replica rejoins and adopts no journal; leave out --for-adoption"
            )));
        }
        Ok(())
    })
}

fn restore_if(
    options: &InitOptions,
    members: Option<&Path>,
    check: fn(&Path, &Member, Protocol) -> Result<(), ConfigError>,
) -> Result<Member, ConfigError> {
    let (home, genesis) = (&options.home, genesis::load(&options.genesis)?);
    let members = match members {
        Some(path) => MembersFile::load(path, &genesis)?,
        None => MembersFile::of_home(home, &genesis)?,
    };
    let key = SecretKey::read_pem(&options.key)?;
    let advice = "give --members a new file from `conclave members --save` or from another replica's home, or for the key of \
                  an owner or client use `conclave init --key`";
    let member = entry_of(key.public(), &genesis, &members, advice).map_err(|message| {
        ConfigError::Invalid { path: options.key.clone(), line: None, message }
    })?;
    super::client_home::refuse_home(home)?;
    check(home, &member, Protocol::of(&genesis))?;
    let place = HomePaths {
        genesis: reference(&options.genesis, home)?,
        key: reference(&options.key, home)?,
    };
    create_directory(home)?;
    if let FirstOwner::Given(owner) = &options.owner {
        OwnerFile::first(home, &member, (**owner).clone())?;
    }
    members.store(home, &genesis)?;
    if !genesis.membership.members.contains(&member) {
        super::replica_keys::save_entry(home, &key, &member)?;
    }
    if options.version > ClusterVersion::FIRST {
        ConsentFile::waiting_for_all(options.version).give(home)?;
    }
    let http = options.http_address.or_else(|| default_http(&member));
    // A `node.toml.partial` would tell `init` that the journal beside it never ran, so this takes another name.
    let text = node_text(genesis.cluster(), &member, &place, http);
    replace_file(&home.join(node_config::FILE_NAME), &text).map(|()| member)
}

/// The present entry with this key, or why there is none. `advice` is for a key that no replica has had.
fn entry_of(
    key: PublicKey,
    genesis: &Genesis,
    members: &MembersFile,
    advice: &str,
) -> Result<Member, String> {
    let present = members.replicas(genesis);
    if let Some(member) = present.iter().find(|member| member.key == key) {
        return Ok(member.clone());
    }
    let later = members.links.iter().flat_map(|link| &link.members);
    let former = genesis.membership.members.iter().chain(later).find(|member| member.key == key);
    let Some(Member { id, .. }) = former else {
        return Err(format!("no replica is known to have the key {key}; {advice}"));
    };
    Err(match present.iter().find(|member| member.id == *id) {
        Some(member) => format!(
            "a rotation has replaced this key of replica {id}; use the backup of {}, or replace the replica",
            member.key
        ),
        None => format!("this is the key of replica {id}, which the cluster has removed for good"),
    })
}

fn require_restorable(home: &Path, member: &Member, protocol: Protocol) -> Result<(), ConfigError> {
    if protocol.engine().rejoins() || home.join("data/journal").exists() {
        return Ok(());
    }
    Err(ConfigError::Option(format!(
        "with protocol {protocol}, replica {0} cannot return without its journal; if its data has survived, move that \
         into the home as data/, and otherwise replace it with `conclave propose add-replica --replaces {0}`; if most \
         journals are lost, add --for-adoption",
        member.id
    )))
}
