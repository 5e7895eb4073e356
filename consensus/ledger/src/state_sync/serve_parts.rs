//! Answering requests for parts of a state and for blocks.

use super::message::{
    BLOCKS_MAX, Item, PART_BYTES_MAX, TRANSFER_BYTES_MAX, TransferMessage, TransferRequest, Want,
};
use crate::blocks::LedgerHandle;
use crate::state_trie::load;
use crate::storage::{Snapshot, Storage};
use conclave_protocol::state_trie::{Leaf, Node, leaf_digest, replicated, value_digest};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::Sequence;
use serde_bytes::ByteBuf;

/// Answers a request from a state: `trie` is a snapshot in which the trie stands at the requested checkpoint, `state`
/// one in which the tables do. Both may be the same. Also returns how many bytes were read for the answer, since an
/// answer that the state is unavailable does not show that.
///
/// Work: at most 64 nodes, and values up to [`TRANSFER_BYTES_MAX`] and one more.
///
/// # Errors
/// When the storage fails.
pub fn serve(
    trie: &dyn Snapshot,
    state: &dyn Snapshot,
    request: &TransferRequest,
) -> Result<(TransferMessage, usize), StorageError> {
    let mut items = Vec::new();
    let mut room = TRANSFER_BYTES_MAX;
    for want in request.wants.iter().take(super::WANTS_MAX) {
        match answer(trie, state, want, &mut room)? {
            Some(item) => items.push(item),
            // This trie lacks the node or row, so the asker wants another state, which other peers may have.
            None => {
                let answer = TransferMessage::Unavailable { id: request.id };
                return Ok((answer, TRANSFER_BYTES_MAX - room));
            }
        }
        if room == 0 {
            break;
        }
    }
    Ok((TransferMessage::Chunk { id: request.id, items }, TRANSFER_BYTES_MAX - room))
}

fn answer(
    trie: &dyn Snapshot,
    state: &dyn Snapshot,
    want: &Want,
    room: &mut usize,
) -> Result<Option<Item>, StorageError> {
    let Some(node) = load(trie, &want.position)? else { return Ok(None) };
    let mut item = Item { node: None, values: Vec::new() };
    if want.node {
        let bytes = node.encode();
        *room = room.saturating_sub(bytes.len());
        item.node = Some(ByteBuf::from(bytes));
    }
    let Node::Page(leaves) = node else { return Ok(Some(item)) };
    for (index, leaf) in (0u8..).zip(&leaves) {
        if want.values & 1 << index == 0 {
            continue;
        }
        // Every item has to contain the node or at least one value, so that each answer makes progress.
        if *room == 0 && (item.node.is_some() || !item.values.is_empty()) {
            break;
        }
        let Some(value) = value_of(state, leaf)? else { return Ok(None) };
        *room = room.saturating_sub(value.len());
        item.values.push((index, ByteBuf::from(value)));
    }
    Ok(Some(item))
}

/// The value of a leaf's row, if it has the digest that the leaf has: a correct server never sends another value.
fn value_of(state: &dyn Snapshot, leaf: &Leaf) -> Result<Option<Vec<u8>>, StorageError> {
    let Some(table) = replicated(leaf.table) else { return Ok(None) };
    let value = state.get(table, &leaf.key)?;
    Ok(value
        .filter(|value| leaf_digest(leaf.table, &leaf.key, &value_digest(value)) == leaf.digest))
}

/// Answers a request for the blocks from `at` downwards, where the asker already has `offset` bytes of the first one.
/// Also returns how many bytes were read for the answer, since a part of a large block does not show that.
///
/// Work: at most [`BLOCKS_MAX`] blocks, and [`TRANSFER_BYTES_MAX`] and one block more.
///
/// # Errors
/// When the storage fails.
pub fn serve_blocks<S: Storage>(
    ledger: &LedgerHandle<S>,
    id: u64,
    at: Sequence,
    offset: u64,
) -> Result<(TransferMessage, usize), StorageError> {
    let mut blocks = Vec::new();
    let (mut height, mut bytes, mut read) = (at, 0, 0);
    while blocks.len() < BLOCKS_MAX && bytes < TRANSFER_BYTES_MAX && height.0 > 0 {
        let Some(block) = ledger.block(height)? else { break };
        let block = block.encode();
        read += block.len();
        if blocks.is_empty() && (offset > 0 || block.len() > PART_BYTES_MAX) {
            return Ok((part(id, &block, offset), read));
        }
        if bytes + block.len() > PART_BYTES_MAX {
            break;
        }
        bytes += block.len();
        blocks.push(ByteBuf::from(block));
        height = height.minus(1);
    }
    let answer = match blocks.is_empty() {
        true => TransferMessage::Unavailable { id },
        false => TransferMessage::Blocks { id, blocks },
    };
    Ok((answer, read))
}

fn part(id: u64, block: &[u8], offset: u64) -> TransferMessage {
    let rest = usize::try_from(offset).ok().and_then(|offset| block.get(offset..));
    match rest.filter(|rest| !rest.is_empty()) {
        Some(rest) => {
            let bytes = ByteBuf::from(&rest[..rest.len().min(PART_BYTES_MAX)]);
            TransferMessage::Part { id, total: block.len() as u64, bytes }
        }
        // The asker has a part of another encoding, with another certificate, and has to begin again.
        None => TransferMessage::Unavailable { id },
    }
}
