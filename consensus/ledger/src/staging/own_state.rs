//! This replica's own state under a position of the target's trie.
//!
//! Two tries of different content have different shapes: where one has a page, the other may have a subtree.
//! [`LocalState`] hides that: under every position the own state is nothing, a stored node, or some leaves of a page
//! higher up.

use crate::state_trie::load;
use crate::storage::Snapshot;
use conclave_crypto::digest::Digest;
use conclave_protocol::state_trie::{Child, Inner, Leaf, Node, Position};
use conclave_protocol::table::StorageError;

/// The own state under one position, before it is read from the storage.
#[derive(Clone, Debug)]
pub(crate) enum LocalState {
    Nothing,
    /// There may be a node at this very position.
    Stored,
    /// The leaves under this position, which belong to an own page higher up; at least one.
    Leaves(Vec<Leaf>),
}

/// The own state under one position, as read from the storage.
pub(crate) enum LocalNode {
    Nothing,
    Inner(Box<Inner>),
    /// The leaves under this position, of an own page at this position (`stored`) or higher up.
    Leaves {
        leaves: Vec<Leaf>,
        stored: bool,
    },
}

impl LocalState {
    pub(crate) fn look(
        self,
        reader: &dyn Snapshot,
        position: &Position,
    ) -> Result<LocalNode, StorageError> {
        Ok(match self {
            Self::Nothing => LocalNode::Nothing,
            Self::Leaves(leaves) => LocalNode::Leaves { leaves, stored: false },
            Self::Stored => match load(reader, position)? {
                Some(Node::Inner(inner)) => LocalNode::Inner(inner),
                Some(Node::Page(leaves)) => LocalNode::Leaves { leaves, stored: true },
                None => LocalNode::Nothing,
            },
        })
    }
}

impl LocalNode {
    /// Count and hash of the node that stands, or would stand, here.
    pub(crate) fn summary(&self) -> Option<Child> {
        match self {
            Self::Nothing => None,
            Self::Inner(inner) => Some(Child { count: inner.count(), hash: inner.hash() }),
            Self::Leaves { leaves, .. } => Some(Node::page_summary_of(leaves)),
        }
    }

    /// The own state under the child at `nibble`, and its summary if that is known without reading the child.
    pub(crate) fn child(&self, position: &Position, nibble: u8) -> (LocalState, Option<Child>) {
        match self {
            Self::Nothing => (LocalState::Nothing, None),
            Self::Inner(inner) => match inner.children[usize::from(nibble)] {
                Some(child) => (LocalState::Stored, Some(child)),
                None => (LocalState::Nothing, None),
            },
            Self::Leaves { leaves, .. } => {
                let place = position.child(nibble);
                let under: Vec<_> =
                    leaves.iter().filter(|leaf| place.covers(&leaf.path)).cloned().collect();
                if under.is_empty() {
                    (LocalState::Nothing, None)
                } else {
                    (LocalState::Leaves(under), None)
                }
            }
        }
    }

    /// The own leaf at a path under `position`.
    pub(crate) fn leaf(
        &self,
        reader: &dyn Snapshot,
        position: &Position,
        path: &Digest,
    ) -> Result<Option<Leaf>, StorageError> {
        let find = |leaves: &[Leaf]| leaves.iter().find(|leaf| leaf.path == *path).cloned();
        let mut inner = match self {
            Self::Nothing => return Ok(None),
            Self::Leaves { leaves, .. } => return Ok(find(leaves)),
            Self::Inner(inner) => inner.clone(),
        };
        let mut position = position.clone();
        loop {
            let nibble = position.next_nibble(path);
            if inner.children[usize::from(nibble)].is_none() {
                return Ok(None);
            }
            position = position.child(nibble);
            match load(reader, &position)? {
                Some(Node::Inner(below)) => inner = below,
                Some(Node::Page(leaves)) => return Ok(find(&leaves)),
                None => return Ok(None),
            }
        }
    }
}
