//! The nodes that updates of the trie wrote, kept in memory, so that the next update need not read them.
//!
//! A large update passes nearly all inner nodes near the top, so those are always kept. The other nodes, mostly pages,
//! share a budget. A full cache keeps what it has: new keys hit all pages equally often, and the storage's own cache
//! serves the pages of a few busy keys.

use super::Position;
use super::node::{has_child, is_inner, nibble_of};
use crate::execution::storage::{Write, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_crypto::simulation;

/// Nodes down to this depth are kept. In a state of up to ten million rows those are nearly all.
const DEPTH_KEPT: usize = 5;

/// Enough for the pages of about two million short keys. The simulator has few rows, and still has to fill the cache.
const BYTES_MAX: usize = if simulation::ENABLED { 2 << 10 } else { 200 << 20 };

/// Stored nodes of one trie.
///
/// The top node determines all others, and each update compares it with the stored one. So the cache needs no notice of a
/// failed write, a state transfer or any other change of the stored trie.
pub(crate) struct NodeCache {
    /// The top node has slot 0; see [`child_slot`] for the others. There are at most 1.1 million.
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
            self.bytes -= cost(nibbles.len(), &old);
        }
        let Some(node) = node else { return };
        let bytes = self.bytes + cost(nibbles.len(), node);
        if bytes <= self.bytes_max {
            self.slots.resize(self.slots.len().max(slot + 1), None);
            (self.slots[slot], self.bytes) = (Some(node.into()), bytes);
        }
    }

    fn at(&self, slot: usize) -> Option<&[u8]> {
        self.slots.get(slot)?.as_deref()
    }
}

/// The bytes of the budget that a node at this depth takes. The inner nodes that take none have at most 45 MB.
fn cost(depth: usize, node: &[u8]) -> usize {
    if depth < DEPTH_KEPT && is_inner(node) { 0 } else { node.len() }
}

/// The slot of the node at this prefix, if nodes at that depth are kept.
fn slot(nibbles: &[u8]) -> Option<usize> {
    (nibbles.len() <= DEPTH_KEPT).then(|| nibbles.iter().copied().fold(0, child_slot))
}

fn child_slot(parent: usize, nibble: u8) -> usize {
    16 * parent + 1 + usize::from(nibble)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::execution::state_trie::{Child, Inner, Node};

    /// An inner node whose only child is at nibble 0.
    fn inner() -> Vec<u8> {
        let mut inner = Inner::default();
        inner.children[0] = Some(Child::default());
        Node::Inner(Box::new(inner)).encode()
    }

    #[test]
    fn a_page_that_leaves_makes_room_and_one_that_does_not_fit_leaves_no_older_one() {
        let mut cache = NodeCache::new(100);
        for (nibble, bytes, is_kept) in
            [(0, 60, true), (1, 60, false), (0, 100, true), (0, 101, false), (1, 100, true)]
        {
            let page = vec![0; bytes];
            cache.replace(&[nibble], Some(&page));
            let found = cache.get(&Position::default().child(nibble));
            assert_eq!(found, is_kept.then_some(page.as_slice()));
        }
    }

    #[test]
    fn the_first_missing_node_lies_below_the_upper_levels_even_in_a_full_cache() {
        for (bytes_max, missing) in [(0, DEPTH_KEPT), (1 << 20, DEPTH_KEPT + 1)] {
            let mut cache = NodeCache::new(bytes_max);
            (0..9).for_each(|depth| cache.replace(&vec![0; depth], Some(&inner())));
            let expected = Position::prefix(&Digest::ZERO, missing);
            assert_eq!(cache.first_missing(&Digest::ZERO), Some(expected));
            assert_eq!(cache.first_missing(&Digest::from_bytes([1; 32])), None);
        }
    }
}
