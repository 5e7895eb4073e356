//! Leases in the replicated state: keys that are removed when their holder stops renewing them.
//!
//! No clock is replicated, and the time of a block is the primary's word. So the state knows only where in the log a
//! lease was last renewed. Each replica times the lease from there by its own clock (`host/leases`), and casts a
//! [`Vote`](conclave_protocol::kv::lease_vote::Vote) when the time is up. The lease ends with the vote that makes f+1, one of which is a correct replica's.
//!
//! Rows in [`Table::Coordination`]; the lease's id is big endian:
//!
//! | key                    | value                                            |
//! |------------------------|--------------------------------------------------|
//! | `l`, lease (8)         | its [`Record`], canonical encoding               |
//! | `k`, lease (8), key    | 1; one row for each key of the lease             |
//! | `c`, client's key (32) | the leases that it has granted and that exist (4) |
//! | `o`, organization      | those of its clients, revoked ones included (4); from cluster version 3 on |

mod calls;
mod counts;
#[cfg(test)]
mod tests;
mod votes;

use crate::kv::Writer;
use crate::ledger::{damaged, parse};
use crate::overlay::Overlay;
use crate::registry::stored_deployments;
use crate::state_machine::StateView;
use crate::storage::TableReader;
use conclave_crypto::mistake;
use conclave_protocol::kv::call::LeaseId;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{ClientId, RequestPosition};
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};
use std::ops::ControlFlow;

pub(crate) use calls::{execute, permit_attach};
pub(crate) use counts::count_by_organization;
pub(crate) use votes::Electorate;
pub use votes::Tally;

/// The shortest time to live, seconds. A grant that asks for less gets this.
pub const TTL_S_MIN: u64 = 2;

/// The longest time to live, seconds, as in etcd.
pub const TTL_S_MAX: u64 = 9_000_000_000;

/// The most leases that one client has granted and that still exist.
pub const CLIENT_LEASES_MAX: u32 = 65_536;

/// The most leases that the clients of one organization have granted and that still exist, from cluster version 3 on.
/// Those of revoked clients count, or an admin could add one client after another.
pub const ORGANIZATION_LEASES_MAX: u32 = 4 * CLIENT_LEASES_MAX;

/// The most keys of one lease. A key counts once more for each 128 bytes that it has.
pub const LEASE_KEYS_MAX: u32 = 16_384;

/// The bytes for which a key counts once more. One block removes all keys of a lease, so their bytes need a bound too.
const WEIGHT_BYTES: usize = 128;

const RECORD: u8 = b'l';
const KEY: u8 = b'k';

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// How long it lasts after each renewal, seconds.
    pub ttl_s: u64,
    /// The client that granted it.
    pub granter: ClientId,
    /// The granter's prefix, within which all its keys lie.
    #[serde(with = "serde_bytes")]
    pub prefix: Vec<u8>,
    /// The number of its keys, as [`LEASE_KEYS_MAX`] counts them.
    pub keys: u32,
    /// The request that last renewed it, or else granted it.
    pub renewal: RequestPosition,
    /// The votes to end it since then, if there are any.
    pub tally: Option<Tally>,
}

impl Record {
    /// The lease with this id, if it exists.
    ///
    /// # Errors
    /// When the storage fails or the row is damaged.
    pub fn read(state: &dyn TableReader, lease: LeaseId) -> Result<Option<Self>, StorageError> {
        let key = row_key(RECORD, lease, &[]);
        let row = state.get(Table::Coordination, &key)?;
        row.map(|row| parse(Table::Coordination, &key, &row)).transpose()
    }

    /// All leases, in the order of their ids.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn all(state: &dyn TableReader) -> Result<Vec<(LeaseId, Self)>, StorageError> {
        let rows = state.scan(Table::Coordination, &[RECORD], Some(&[RECORD + 1]), usize::MAX)?;
        let record = |(key, row): &(Vec<u8>, Vec<u8>)| {
            Ok((id_in(key)?, parse(Table::Coordination, key, row)?))
        };
        rows.iter().map(record).collect()
    }

    /// The leases that a block wrote, each as the block left it; `None` for one that ended.
    pub(crate) fn written(block: &Overlay) -> Result<Vec<(LeaseId, Option<Self>)>, StorageError> {
        let record = |(key, row): (&[u8], Option<&[u8]>)| {
            let record = row.map(|row| parse(Table::Coordination, key, row)).transpose()?;
            Ok((id_in(key)?, record))
        };
        let written = block.written(Table::Coordination);
        written.filter(|(key, _)| key.first() == Some(&RECORD)).map(record).collect()
    }

    fn write(&self, view: &mut dyn StateView, lease: LeaseId) {
        view.set(Table::Coordination, row_key(RECORD, lease, &[]), Some(wire::encode(self)));
    }
}

/// Adds a key to a lease that does not have it.
pub(crate) fn attach(
    view: &mut dyn StateView,
    lease: LeaseId,
    key: &[u8],
) -> Result<(), StorageError> {
    view.set(Table::Coordination, row_key(KEY, lease, key), Some(vec![1]));
    count_keys(view, lease, weight(key).cast_signed())
}

/// Takes a key from the lease that has it, which may be ending. An application's key may name a lease that has ended,
/// and whose id is another lease's by now.
pub(crate) fn detach(
    view: &mut dyn StateView,
    lease: LeaseId,
    key: &[u8],
) -> Result<(), StorageError> {
    let row = row_key(KEY, lease, key);
    if view.get(Table::Coordination, &row)?.is_none() {
        return Ok(());
    }
    view.set(Table::Coordination, row, None);
    count_keys(view, lease, -weight(key).cast_signed())
}

/// How often a key counts towards [`LEASE_KEYS_MAX`].
fn weight(key: &[u8]) -> u32 {
    1 + u32::from(u16::try_from(key.len() / WEIGHT_BYTES).unwrap_or(u16::MAX))
}

fn count_keys(view: &mut dyn StateView, lease: LeaseId, more: i32) -> Result<(), StorageError> {
    if let Some(mut record) = Record::read(&*view, lease)? {
        record.keys = record.keys.saturating_add_signed(more);
        record.write(view, lease);
    }
    Ok(())
}

/// Removes a lease, and its keys in the writer's revision. Keys that an application has taken over since stay. `charge`
/// gets the bytes of each removed row.
fn end<E: From<StorageError>>(
    writer: &mut Writer<'_>,
    lease: LeaseId,
    record: &Record,
    mut charge: impl FnMut(usize) -> Result<(), E>,
) -> Result<(), E> {
    let view = writer.view();
    view.set(Table::Coordination, row_key(RECORD, lease, &[]), None);
    counts::subtract(view, &record.granter)?;
    let (keys, deployments) = (keys_of(&*view, lease, record)?, stored_deployments(&*view)?);
    for key in keys {
        if deployments.guards(&key) && !mistake!("lease-deletes-application-rows") {
            detach(writer.view(), lease, &key)?;
        } else {
            writer.delete(&key)?;
            charge(writer.replaced_bytes())?;
        }
    }
    Ok(())
}

/// The keys of a lease, in order.
fn keys_of(
    state: &dyn TableReader,
    lease: LeaseId,
    record: &Record,
) -> Result<Vec<Vec<u8>>, StorageError> {
    // The count ends the scan, so that it passes no removed rows of other leases.
    let from = row_key(KEY, lease, &[]);
    let (mut keys, mut left) = (Vec::new(), record.keys);
    if left > 0 {
        state.visit(Table::Coordination, &from, Some(&[KEY + 1]), &mut |row, _| {
            let Some(key) = row.strip_prefix(from.as_slice()) else {
                return ControlFlow::Break(());
            };
            keys.push(key.to_vec());
            left = left.saturating_sub(weight(key));
            if left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
    }
    if left > 0 {
        return Err(damaged(Table::Coordination, &from, "a lease lacks some of its keys"));
    }
    Ok(keys)
}

fn row_key(kind: u8, lease: LeaseId, key: &[u8]) -> Vec<u8> {
    [&[kind][..], &lease.0.to_be_bytes(), key].concat()
}

/// The lease that the key of a record names.
fn id_in(key: &[u8]) -> Result<LeaseId, StorageError> {
    let id = key.get(1..).and_then(|id| id.try_into().ok()).map(u64::from_be_bytes);
    id.map(LeaseId).ok_or_else(|| damaged(Table::Coordination, key, "the key names no lease"))
}
