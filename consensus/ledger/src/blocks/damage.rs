//! Finds the row that a fault of memory or disk has changed.

use super::{META_CHECKPOINT, checkpoint};
use crate::rows::read;
use crate::state_trie;
use crate::storage::Storage;
use conclave_protocol::message::Checkpoint;
use conclave_protocol::state_trie::replicated;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use std::collections::BTreeMap;

/// The first row that does not hold what execution last wrote to it. Rows that were computed from a damaged one differ from other
/// ledgers too, but are not found here. Reads the whole state.
///
/// # Errors
/// When the storage fails.
pub fn damaged_row(storage: &impl Storage) -> Result<Option<(Table, Vec<u8>)>, StorageError> {
    // A checkpoint that ends meanwhile moves rows from these into the trie, so they are read first.
    let last: Option<Checkpoint> = read(storage, Table::Meta, META_CHECKPOINT)?;
    let mut written = BTreeMap::new();
    written
        .extend(checkpoint::dirty_after(storage, last.map_or(Sequence(1), |it| it.height.next()))?);
    let mut found = state_trie::differences(&*storage.snapshot()?)?.into_iter();
    let damaged =
        found.find(|(path, row)| written.get(path).is_none_or(|it| it.value != row.value));
    Ok(damaged.and_then(|(_, row)| Some((replicated(row.table)?, row.key))))
}
