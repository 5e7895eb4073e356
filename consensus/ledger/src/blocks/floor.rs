//! The floor of a ledger: the height below which its blocks are pruned.
//!
//! The floor moves in the write that deletes the blocks, and never falls. The ends of epochs stay, since they prove the
//! members to peers, clients and auditors.

use super::{FirstBlock, LedgerHandle, META_FIRST, META_FLOOR, height_key, results_key};
use crate::rows::read;
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_crypto::mistake;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;

/// The tables whose keys begin with the height of a block. The links of histories are among their rows.
const BY_HEIGHT: [Table; 3] = [Table::Blocks, Table::Bodies, Table::Commits];

/// The lowest height that is not pruned; 1 in a ledger that never was.
///
/// # Errors
/// When the storage fails.
pub fn floor<S: Storage>(storage: &S) -> Result<Sequence, StorageError> {
    Ok(read(storage, Table::Meta, META_FLOOR)?.unwrap_or(Sequence(1)))
}

/// The lowest block from which the chain of headers has no gap up to the tip. It lies above the floor while blocks below
/// a transferred state are missing.
///
/// # Errors
/// When the storage fails.
pub fn lowest<S: Storage>(storage: &S) -> Result<Sequence, StorageError> {
    let first: Option<FirstBlock> = read(storage, Table::Meta, META_FIRST)?;
    first.map_or_else(|| floor(storage), |first| Ok(first.lowest))
}

impl<S: Storage> LedgerHandle<S> {
    /// The lowest height that is not pruned; 1 in a ledger that never was.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn floor(&self) -> Result<Sequence, StorageError> {
        floor(self.storage())
    }

    /// The size of a block's rows; 0 if the ledger does not have it.
    pub fn block_bytes(&self, height: Sequence) -> Result<u64, StorageError> {
        let mut bytes = 0;
        let mut count = |row: &[u8]| bytes += row.len() as u64;
        self.storage().inspect(Table::Blocks, &results_key(height), &mut count)?;
        for table in BY_HEIGHT {
            self.storage().inspect(table, &height_key(height), &mut count)?;
        }
        Ok(bytes)
    }

    /// Deletes the blocks below `floor`. Only the ledger's owner calls this, because filling changes the same rows.
    pub fn prune(&self, floor: Sequence) -> Result<(), StorageError> {
        if floor <= self.floor()? {
            return Ok(());
        }
        let (mut write, end) = (WriteBatch::default(), height_key(floor));
        write.put(Table::Meta, META_FLOOR, wire::encode(&floor));
        BY_HEIGHT.into_iter().for_each(|table| write.delete_range(table, [], end));
        if self.missing()?.is_some_and(|missing| missing < floor) && !mistake!("filled-below-floor")
        {
            write.delete(Table::Meta, META_FIRST);
        }
        if mistake!("epoch-ends-pruned") {
            write.delete_range(Table::Checkpoints, b"e", b"f");
        }
        self.storage().write(write, Durability::Buffered)?;
        BY_HEIGHT.into_iter().for_each(|table| self.storage().reclaim(table, &[], &end));
        Ok(())
    }
}
