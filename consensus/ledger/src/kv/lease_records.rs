//! The record of each lease and the index of its keys, which every write of a key updates.
//!
//! [`crate::leases`] describes the rows, and grants and ends leases.

use crate::overlay::Overlay;
use crate::rows::{damaged, parse};
use crate::state_machine::StateView;
use crate::storage::TableReader;
use conclave_crypto::digest::Digest;
use conclave_protocol::kv::call::LeaseId;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{ClientId, ReplicaId, RequestPosition};
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};
use std::ops::ControlFlow;

/// The most keys of one lease. A key counts once more for each 128 bytes that it has.
pub const LEASE_KEYS_MAX: u32 = 16_384;

/// The bytes for which a key counts once more. One block removes all keys of a lease, so their bytes need a bound too.
const WEIGHT_BYTES: usize = 128;

pub(crate) const RECORD: u8 = b'l';

pub(crate) const KEY: u8 = b'k';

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

/// The votes to end one lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// The digest of the voters when the votes were cast. They lapse when the voters change.
    pub voters: Digest,
    /// The replicas that have voted.
    pub cast: Vec<ReplicaId>,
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

    pub(crate) fn write(&self, view: &mut dyn StateView, lease: LeaseId) {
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
pub(crate) fn weight(key: &[u8]) -> u32 {
    1 + u32::from(u16::try_from(key.len() / WEIGHT_BYTES).unwrap_or(u16::MAX))
}

fn count_keys(view: &mut dyn StateView, lease: LeaseId, more: i32) -> Result<(), StorageError> {
    if let Some(mut record) = Record::read(&*view, lease)? {
        record.keys = record.keys.saturating_add_signed(more);
        record.write(view, lease);
    }
    Ok(())
}

/// The keys of a lease, in order.
pub(crate) fn keys_of(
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

pub(crate) fn row_key(kind: u8, lease: LeaseId, key: &[u8]) -> Vec<u8> {
    [&[kind][..], &lease.0.to_be_bytes(), key].concat()
}

/// The lease that the key of a record names.
pub(crate) fn id_in(key: &[u8]) -> Result<LeaseId, StorageError> {
    let id = key.get(1..).and_then(|id| id.try_into().ok()).map(u64::from_be_bytes);
    id.map(LeaseId).ok_or_else(|| damaged(Table::Coordination, key, "the key names no lease"))
}
