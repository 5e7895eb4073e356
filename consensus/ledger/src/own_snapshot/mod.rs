//! A replica's own snapshot: a copy of one certified state, which takes the place of the blocks that led to it.
//!
//! The states that a replica serves to its peers are views of the storage, and end with the process. A ledger that has
//! all blocks can do without them. One that lacks its older blocks keeps this copy, serves it after a restart, and is
//! verified from it.
//!
//! The copy lies in the ledger's own storage. So it is backed up and lost together with the blocks, and no write that
//! prunes blocks can survive a power loss without it.
//!
//! | table              | key                                           | value                             |
//! |--------------------|-----------------------------------------------|-----------------------------------|
//! | [`Table::Meta`]    | `snapshot`                                    | [`OwnSnapshot`], wire             |
//! | [`Table::Staging`] | 255, height (8, big endian), table (1), key   | that row or node of the trie at that height |
//!
//! Rows of another height than the one in `snapshot` belong to a copy that is not complete.

pub mod saving;

use crate::blocks::{StateAt, height_key};
use crate::rows::parse;
use crate::storage::{Durability, Snapshot, Storage, TableReader, Visitor, WriteBatch};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::Sequence;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const META_SNAPSHOT: &[u8] = b"snapshot";

/// The lowest key of all copies in [`Table::Staging`]. The keys of a state that is being fetched lie below it.
pub(crate) const COPIES: &[u8] = &[u8::MAX];
/// A key above those of all copies.
const COPIES_END: &[u8] = &[u8::MAX; 10];

/// A complete and durable copy of a certified state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnSnapshot {
    /// The header and the certificate of the state.
    pub target: TransferTarget,
    /// The size of its keys, values and nodes.
    pub bytes: u64,
}

impl OwnSnapshot {
    /// The snapshot of a ledger, if it has one.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn of(ledger: &(impl TableReader + ?Sized)) -> Result<Option<Self>, StorageError> {
        let row = ledger.get(Table::Meta, META_SNAPSHOT)?;
        row.map(|row| parse(Table::Meta, META_SNAPSHOT, &row)).transpose()
    }

    /// The snapshot of a ledger with its state, which stays readable if a newer snapshot replaces it.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn open(ledger: &impl Storage) -> Result<Option<(TransferTarget, StateAt)>, StorageError> {
        let ledger = ledger.snapshot()?;
        let Some(Self { target, .. }) = Self::of(&*ledger)? else { return Ok(None) };
        let copy: Arc<dyn Snapshot> = Arc::new(CopiedState { ledger, height: target.height() });
        Ok(Some((target, StateAt { trie: copy.clone(), tables: copy })))
    }

    /// The height of the state.
    #[must_use]
    pub fn height(&self) -> Sequence {
        self.target.height()
    }

    /// Deletes the snapshot of a ledger that has never pruned.
    pub fn discard(ledger: &impl Storage) -> Result<(), StorageError> {
        let mut write = WriteBatch::default();
        write.delete(Table::Meta, META_SNAPSHOT);
        delete_copies(ledger, write, (COPIES, COPIES_END), Durability::Buffered)
    }
}

/// Makes `write` together with the deletion of a range of copies, and frees their disk space.
fn delete_copies(
    ledger: &impl Storage,
    mut write: WriteBatch,
    (from, to): (&[u8], &[u8]),
    durability: Durability,
) -> Result<(), StorageError> {
    write.delete_range(Table::Staging, from, to);
    ledger.write(write, durability)?;
    ledger.reclaim(Table::Staging, from, to);
    Ok(())
}

/// The lowest key of the copy at this height.
fn copy_key(height: Sequence) -> Vec<u8> {
    [COPIES, &height_key(height)].concat()
}

fn row_key(height: Sequence, table: u8, key: &[u8]) -> Vec<u8> {
    [COPIES, &height_key(height), &[table], key].concat()
}

/// Shows a copy as if its rows were in their own tables.
struct CopiedState {
    ledger: Arc<dyn Snapshot>,
    height: Sequence,
}

impl TableReader for CopiedState {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.ledger.get(Table::Staging, &row_key(self.height, table as u8, key))
    }

    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        let key = |table, key| row_key(self.height, table, key);
        let (start, table) = (key(table as u8, from), table as u8);
        let end = to.map_or_else(|| key(table + 1, &[]), |to| key(table, to));
        let prefix = start.len() - from.len();
        self.ledger.visit(Table::Staging, &start, Some(&end), &mut |key, value| {
            visitor(&key[prefix..], value)
        })
    }
}
