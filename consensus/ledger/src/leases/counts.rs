//! How many leases each client and each organization has. Every replica keeps a timer for each lease in memory.

use super::{CLIENT_LEASES_MAX, ORGANIZATION_LEASES_MAX};
use crate::kv::CallAbort;
use crate::registry::{has_stored_switch, stored_organization};
use crate::rows::{damaged, parse};
use crate::state_machine::StateView;
use crate::storage::TableReader;
use conclave_crypto::mistake;
use conclave_protocol::kv::call::CallError;
use conclave_protocol::membership::ClientEntry;
use conclave_protocol::rules::Rules;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::ClientId;
use conclave_protocol::wire;
use std::collections::BTreeMap;

const CLIENT: u8 = b'c';
const ORGANIZATION: u8 = b'o';

/// Counts the leases that exist at the switch to version 3. An organization that has too many keeps them.
pub(crate) fn count_by_organization(view: &mut dyn StateView) -> Result<(), StorageError> {
    let mut counts = BTreeMap::<Vec<u8>, u32>::new();
    for (key, row) in view.scan(Table::Coordination, &[CLIENT], Some(&[CLIENT + 1]), usize::MAX)? {
        let granter = parse(Table::Coordination, &key, &key[1..])?;
        let count = counts.entry(organization_key_of(&*view, &granter)?).or_default();
        *count = count.saturating_add(parse(Table::Coordination, &key, &row)?);
    }
    counts.into_iter().for_each(|(key, leases)| write(view, key, leases));
    Ok(())
}

/// Counts a new lease of this client, unless that would be one too many.
pub(super) fn add(view: &mut dyn StateView, client: &ClientEntry) -> Result<(), CallAbort> {
    let mut limits = vec![(client_key(&client.key), CLIENT_LEASES_MAX, CallError::TooManyLeases)];
    if has_stored_switch(&*view, Rules::since(|it| it.limits_organization_leases))? {
        let key = organization_key(&client.organization);
        limits.push((key, ORGANIZATION_LEASES_MAX, CallError::OrganizationHasTooManyLeases));
    }
    for (key, most, refusal) in limits {
        let leases = read(&*view, &key)?;
        if leases >= most {
            return Err(refusal.into());
        }
        write(view, key, leases + 1);
    }
    Ok(())
}

/// Counts the end of a lease of this client, which may have been revoked.
pub(super) fn subtract(view: &mut dyn StateView, granter: &ClientId) -> Result<(), StorageError> {
    let mut keys = vec![client_key(granter)];
    if has_stored_switch(&*view, Rules::since(|it| it.limits_organization_leases))? {
        keys.push(organization_key_of(&*view, granter)?);
    }
    for key in keys {
        let leases = read(&*view, &key)?;
        write(view, key, leases.saturating_sub(1));
    }
    Ok(())
}

pub(super) fn client_key(client: &ClientId) -> Vec<u8> {
    [&[CLIENT][..], client.as_bytes()].concat()
}

fn organization_key(name: &str) -> Vec<u8> {
    [&[ORGANIZATION], name.as_bytes()].concat()
}

fn organization_key_of(
    state: &dyn TableReader,
    client: &ClientId,
) -> Result<Vec<u8>, StorageError> {
    let unknown = || damaged(Table::Coordination, &client_key(client), "it counts for no client");
    if mistake!("lease-needs-its-client") {
        state
            .get(Table::Registry, &conclave_protocol::registry_keys::client_key(client))?
            .ok_or_else(unknown)?;
    }
    Ok(organization_key(&stored_organization(state, client)?.ok_or_else(unknown)?))
}

fn read(state: &dyn TableReader, key: &[u8]) -> Result<u32, StorageError> {
    let row = state.get(Table::Coordination, key)?;
    row.map_or(Ok(0), |row| parse(Table::Coordination, key, &row))
}

fn write(view: &mut dyn StateView, key: Vec<u8>, leases: u32) {
    view.set(Table::Coordination, key, (leases > 0).then(|| wire::encode(&leases)));
}
