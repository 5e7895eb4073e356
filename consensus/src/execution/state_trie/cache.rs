//! The inner nodes near the top of the trie, kept in memory. A large update passes nearly all of them.

use super::{Child, Inner, Position};
use conclave_crypto::digest::Digest;
use std::collections::BTreeMap;

/// Nodes down to this depth are kept: at most 69,904 of them, some 60 MiB. In a state of up to ten million rows those are
/// nearly all inner nodes.
const DEPTH_KEPT: usize = 4;

/// Inner nodes that earlier updates wrote.
///
/// A node is returned only if it has the hash that its parent names. So the cache needs no notice of a failed write, a
/// state transfer or any other change of the stored trie.
#[derive(Default)]
pub(crate) struct InnerCache(BTreeMap<(usize, u16), (Child, Box<Inner>)>);

impl InnerCache {
    /// The first node on the way from the top node to a path that has to be read from the storage, if there is one.
    pub(super) fn first_missing(&self, top: &Inner, path: &Digest) -> Option<Position> {
        let (mut inner, mut position) = (top, Position::default());
        // Ends below the deepest level that is kept.
        loop {
            let nibble = position.next_nibble(path);
            let expected = inner.children[usize::from(nibble)]?;
            position = position.child(nibble);
            match key(&position).and_then(|key| self.0.get(&key)) {
                Some((summary, child)) if *summary == expected => inner = child,
                Some(_) | None => return Some(position),
            }
        }
    }

    /// Removes the node at a position, and returns it if it is the expected one.
    pub(super) fn take(&mut self, position: &Position, expected: Child) -> Option<Box<Inner>> {
        let (summary, inner) = self.0.remove(&key(position)?)?;
        (summary == expected).then_some(inner)
    }

    /// Keeps a node with its summary, unless it lies too deep.
    pub(super) fn keep(&mut self, position: &Position, summary: Child, inner: Box<Inner>) {
        if let Some(key) = key(position) {
            self.0.insert(key, (summary, inner));
        }
    }
}

/// The depth of a position and its nibbles as one number, if nodes at that depth are kept.
fn key(position: &Position) -> Option<(usize, u16)> {
    let packed = || position.nibbles().iter().fold(0, |all, nibble| all << 4 | u16::from(*nibble));
    (1..=DEPTH_KEPT).contains(&position.depth()).then(|| (position.depth(), packed()))
}
