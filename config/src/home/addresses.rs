//! `[addresses]` in `node.toml` and `client.toml`: where replicas are reached after they have moved.

use super::members_file::MembersFile;
use crate::error::ConfigError;
use crate::parse::address::Address;
use crate::parse::document::{Section, shown};
use conclave_protocol::membership::Genesis;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;
use std::path::Path;

/// The replicas' current addresses, by id, as far as a home's file gives them. They take precedence over those in the
/// genesis and the members file. A replica's key, not its address, proves which replica it is.
pub type Addresses = BTreeMap<ReplicaId, Address>;

/// Reads `[addresses]` of a home's file.
pub(crate) fn addresses(file: &Section<'_>) -> Result<Addresses, ConfigError> {
    let expected = "an address, as 2 = \"node2.example.org:27100\"";
    let mut addresses = Addresses::new();
    for (id, text, line) in file.texts("addresses", "[addresses]", expected)? {
        let replica = id.parse::<u16>().map(ReplicaId).map_err(|_| {
            let message = format!(
                "{} in [addresses] is not a valid replica id; expected {expected}",
                shown(id)
            );
            file.error_in(line, message)
        })?;
        let address = text.parse::<Address>().map_err(|error| {
            let message = format!("the address of replica {replica} is {}: {error}", shown(text));
            file.error_in(line, message)
        })?;
        if addresses.insert(replica, address).is_some() {
            return Err(
                file.error_in(line, format!("replica {replica} has two addresses; keep one"))
            );
        }
    }
    Ok(addresses)
}

/// Refuses addresses of replicas that neither the genesis nor the home's members file has.
pub(crate) fn check_addresses(
    file: &Path,
    addresses: &Addresses,
    genesis: &Genesis,
    members: &MembersFile,
) -> Result<(), ConfigError> {
    let known = members.known_ids(genesis);
    let unknown = addresses.keys().find(|id| !known.contains(id));
    unknown.map_or(Ok(()), |id| {
        Err(ConfigError::Invalid {
            path: file.to_path_buf(),
            line: None,
            message: format!(
                "[addresses] names replica {id}, but the genesis has replicas 0 to {}; correct the id, or load newer \
                 members with `conclave members --load FILE`",
                genesis.membership.members.len() - 1
            ),
        })
    })
}
