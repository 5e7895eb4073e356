//! Answering requests for whole subtrees and for rows by key, both of which read the storage in sequence.

use super::message::{RowWant, TRANSFER_BYTES_MAX, TransferMessage};
use crate::staging::sorted::{SEEK_BYTES, read_sorted};
use crate::storage::Snapshot;
use conclave_protocol::state_trie::{Position, leaf_digest, replicated, value_digest};
use conclave_protocol::table::{StorageError, Table};
use serde_bytes::ByteBuf;
use std::ops::ControlFlow;

/// Answers [`TransferMessage::AskSubtrees`]. Also returns how many bytes were read.
///
/// Work: [`TRANSFER_BYTES_MAX`] and one node more.
pub(super) fn serve_subtrees(
    trie: &dyn Snapshot,
    id: u64,
    positions: &[Position],
) -> Result<(TransferMessage, usize), StorageError> {
    let (mut subtrees, mut read) = (Vec::new(), 0);
    for position in positions {
        let top = position.key();
        // No nibble is 16, so this is above all keys of the subtree.
        let end = [top.as_slice(), &[16]].concat();
        let mut nodes = Vec::new();
        read += SEEK_BYTES;
        trie.visit(Table::Trie, &top, Some(&end), &mut |_, node| {
            read += node.len();
            nodes.push(ByteBuf::from(node));
            if read < TRANSFER_BYTES_MAX {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        if nodes.is_empty() {
            return Ok((TransferMessage::Unavailable { id }, read));
        }
        subtrees.push(nodes);
        if read >= TRANSFER_BYTES_MAX {
            break;
        }
    }
    Ok((TransferMessage::Subtrees { id, subtrees }, read))
}

/// Answers [`TransferMessage::AskRows`]. Also returns how many bytes were read.
///
/// Work: [`TRANSFER_BYTES_MAX`] and one row more.
pub(super) fn serve_rows(
    tables: &dyn Snapshot,
    id: u64,
    table: u8,
    rows: &[RowWant],
) -> Result<(TransferMessage, usize), StorageError> {
    let unavailable = TransferMessage::Unavailable { id };
    let Some(stored) = replicated(table) else { return Ok((unavailable, 0)) };
    let keys: Vec<&[u8]> = rows.iter().map(|row| row.key.as_slice()).collect();
    let mut values = Vec::new();
    let covered = read_sorted(tables, stored, &keys, TRANSFER_BYTES_MAX, |index, value| {
        // A correct server sends no other value than the proven one, even if its own row is damaged.
        if leaf_digest(table, keys[index], &value_digest(value)) == rows[index].leaf {
            values.push(ByteBuf::from(value));
        }
    })?;
    Ok(if values.len() == covered.keys {
        (TransferMessage::Rows { id, values }, covered.bytes)
    } else {
        // The search for a key that does not exist may have passed many removed rows.
        (unavailable, covered.bytes.max(TRANSFER_BYTES_MAX))
    })
}
