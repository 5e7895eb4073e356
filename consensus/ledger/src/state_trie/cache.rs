//! Stored nodes of the trie, kept in memory. Paths are hashes, so every changed row lies in another page, and reading that
//! page from the storage costs more than all the hashing.

use conclave_crypto::digest::Digest;
use conclave_protocol::state_trie::{Position, has_child, is_inner};

/// Inner nodes down to this depth are kept whatever the budget, since a large update passes nearly all of them. They are at most
/// 69,905, and take 75 MiB.
const DEPTH_KEPT: usize = 4;

/// Copies of the nodes that earlier updates passed.
///
/// They all belong to the trie with one root, and an update that finds another root begins with none. So the cache needs no
/// notice of a failed write, a state transfer or any other change of the stored trie.
///
/// All pages are equally likely to be needed next, so none is evicted for another: a node is kept if it fits the budget.
#[derive(Default)]
pub(crate) struct NodeCache {
    /// `None` during an update, which may fail.
    root: Option<Digest>,
    top: Subtree,
    bytes: usize,
    bytes_max: usize,
}

/// What the cache has of one node and those below it. The cache has the shape of the trie, so it needs no keys.
#[derive(Default)]
struct Subtree {
    node: Option<Box<[u8]>>,
    below: Option<Box<Below>>,
}

type Below = [Subtree; 16];

impl NodeCache {
    /// An empty cache with this budget.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    /// Begins an update of the trie with this root.
    pub(super) fn begin(&mut self, root: Digest) {
        if self.root.take() != Some(root) {
            *self = Self::new(self.bytes_max);
        }
    }

    /// Ends an update that has told every change to [`Self::keep`] or [`Self::forget`].
    pub(super) fn end(&mut self, root: Digest) {
        self.root = Some(root);
    }

    pub(super) fn get(&self, position: &Position) -> Option<&[u8]> {
        let mut nibbles = position.nibbles().iter();
        nibbles.try_fold(&self.top, |subtree, nibble| subtree.child(*nibble))?.node.as_deref()
    }

    /// The first node below the top on the way to a path that has to be read from the storage, if there is one.
    pub(super) fn first_missing(&self, top: &[u8], path: &Digest) -> Option<Position> {
        let (mut node, mut subtree, mut position) = (top, &self.top, Position::default());
        // The loop ends at a page at the latest.
        while is_inner(node) && has_child(node, position.next_nibble(path)) {
            let nibble = position.next_nibble(path);
            position = position.child(nibble);
            match subtree.child(nibble) {
                Some(child @ Subtree { node: Some(bytes), .. }) => (node, subtree) = (bytes, child),
                Some(Subtree { node: None, .. }) | None => return Some(position),
            }
        }
        None
    }

    /// Replaces the node at a position, or only removes the old one if the new one does not fit.
    pub(super) fn keep(&mut self, position: &Position, node: &[u8]) {
        if let Some(subtree) = self.top.find(position) {
            let below = if is_inner(node) { None } else { subtree.below.take() };
            self.bytes -= Subtree { node: subtree.node.take(), below }.bytes();
        }
        let is_near_the_top = is_inner(node) && position.depth() <= DEPTH_KEPT;
        if !is_near_the_top && self.bytes + allocated(node) > self.bytes_max {
            return;
        }
        let mut subtree = &mut self.top;
        for nibble in position.nibbles() {
            self.bytes += if subtree.below.is_none() { size_of::<Below>() } else { 0 };
            subtree = &mut subtree.below.get_or_insert_default()[usize::from(*nibble)];
        }
        self.bytes += allocated(node);
        subtree.node = Some(node.into());
    }

    /// Removes the node at a position, and all below it.
    pub(super) fn forget(&mut self, position: &Position) {
        self.bytes -= self.top.find(position).map_or(0, |subtree| std::mem::take(subtree).bytes());
    }

    /// The memory that it takes. Checks the running count against the nodes.
    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        assert_eq!(self.bytes, self.top.bytes());
        self.bytes
    }
}

impl Subtree {
    fn child(&self, nibble: u8) -> Option<&Self> {
        Some(&self.below.as_ref()?[usize::from(nibble)])
    }

    fn find(&mut self, position: &Position) -> Option<&mut Self> {
        let mut nibbles = position.nibbles().iter();
        nibbles.try_fold(self, |subtree, nibble| {
            Some(&mut subtree.below.as_mut()?[usize::from(*nibble)])
        })
    }

    /// The memory of this node and all below it. Recursion: at most 64 deep.
    fn bytes(&self) -> usize {
        let below =
            |subtrees: &Below| size_of::<Below>() + subtrees.iter().map(Self::bytes).sum::<usize>();
        self.node.as_deref().map_or(0, allocated) + self.below.as_deref().map_or(0, below)
    }
}

/// Allocators round a size up, by an eighth on average.
fn allocated(node: &[u8]) -> usize {
    node.len() + node.len() / 8
}
