//! The nodes that updates of the trie wrote, kept in memory, so that the next update need not read them.
//!
//! Paths are hashes, so all nodes of one depth are equally likely to be needed. A full cache therefore keeps what it has,
//! and evicting the least recently used node would gain nothing.

use super::Position;
use super::node::{has_child, nibble_of};
use crate::execution::storage::{Write, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_crypto::simulation;

/// Nodes down to this depth are kept. In a state of up to ten million rows those are nearly all.
const DEPTH_KEPT: usize = 5;

/// Enough for about two million rows with short keys. The simulator has few rows, and still has to fill the cache.
const BYTES_MAX: usize = if simulation::ENABLED { 4 << 10 } else { 256 << 20 };

/// The memory that the allocator needs beside each node, bytes.
const OVERHEAD_BYTES: usize = 16;

/// Stored nodes of one trie.
///
/// The top node determines all others, and each update compares it with the stored one. So the cache needs no notice of a
/// failed write, a state transfer or any other change of the stored trie.
pub(crate) struct NodeCache {
    /// The top node has slot 0; see [`child_slot`] for the others. The slots themselves take up to 18 MB.
    slots: Vec<Option<Box<[u8]>>>,
    bytes: usize,
    bytes_max: usize,
}

impl Default for NodeCache {
    fn default() -> Self {
        Self::new(BYTES_MAX)
    }
}

impl NodeCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { slots: Vec::new(), bytes: 0, bytes_max }
    }

    /// Forgets all nodes unless they belong to the trie with this top node.
    pub(super) fn check(&mut self, top: Option<&[u8]>) {
        if top.is_none() || self.at(0) != top {
            *self = Self::new(self.bytes_max);
        }
    }

    pub(super) fn get(&self, position: &Position) -> Option<&[u8]> {
        self.at(slot(position.nibbles())?)
    }

    /// The first node on the way to a path that has to be read from the storage, if there is one.
    pub(super) fn first_missing(&self, path: &Digest) -> Option<Position> {
        let (mut slot, mut depth) = (0, 0);
        while let Some(node) = self.at(slot) {
            let nibble = nibble_of(path, depth);
            if !has_child(node, nibble) {
                return None;
            }
            (slot, depth) = (child_slot(slot, nibble), depth + 1);
        }
        (depth > 0).then(|| Position::prefix(path, depth))
    }

    /// Applies the writes of an update.
    pub(super) fn apply(&mut self, update: &WriteBatch) {
        for write in &update.writes {
            match write {
                Write::Put(_, key, node) => self.replace(Position::nibbles_in(key), Some(node)),
                Write::Delete(_, key) => self.replace(Position::nibbles_in(key), None),
                Write::DeleteRange(..) => unreachable!("an update deletes nodes one by one"),
            }
        }
    }

    /// Forgets the node at a prefix, and keeps the new one if there is room.
    fn replace(&mut self, nibbles: &[u8], node: Option<&[u8]>) {
        let Some(slot) = slot(nibbles) else { return };
        if let Some(old) = self.slots.get_mut(slot).and_then(Option::take) {
            self.bytes -= old.len() + OVERHEAD_BYTES;
        }
        let Some(node) = node else { return };
        let bytes = self.bytes + node.len() + OVERHEAD_BYTES;
        // A node is needed 16 times as often as its child, so each level leaves some room for those above it.
        if bytes <= self.bytes_max - self.bytes_max / 64 * nibbles.len() {
            self.slots.resize(self.slots.len().max(slot + 1), None);
            (self.slots[slot], self.bytes) = (Some(node.into()), bytes);
        }
    }

    fn at(&self, slot: usize) -> Option<&[u8]> {
        self.slots.get(slot)?.as_deref()
    }

    #[cfg(test)]
    pub(super) fn node_bytes(&self) -> usize {
        self.slots.iter().flatten().map(|node| node.len()).sum()
    }
}

/// The slot of the node at this prefix, if nodes at that depth are kept.
fn slot(nibbles: &[u8]) -> Option<usize> {
    (nibbles.len() <= DEPTH_KEPT).then(|| nibbles.iter().copied().fold(0, child_slot))
}

fn child_slot(parent: usize, nibble: u8) -> usize {
    16 * parent + 1 + usize::from(nibble)
}
