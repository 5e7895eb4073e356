//! The table in which checked parts of a state wait until the state is complete.
//!
//! | key in [`Table::Staging`] | value                                              |
//! |---------------------------|----------------------------------------------------|
//! | `n` ‖ nibbles             | a node of the target's trie, checked               |
//! | `v` ‖ path (32 bytes)     | the value of a row of the target, checked          |
//! | `s`                       | a swap has begun: its target, encoded              |

use crate::state_trie::{Child, Node, Position, root_digest};
use crate::storage::{Snapshot, StorageError, Table};
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;

/// The proven hash that a fetched node has to match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    /// It is the top of a trie with this root.
    Root(Digest),
    /// Its parent has this count and hash for it.
    Child(Child),
}

impl Expected {
    pub(super) fn holds(&self, node: Child) -> bool {
        match self {
            Self::Root(root) => root_digest(Some(node)) == *root,
            Self::Child(child) => *child == node,
        }
    }
}

pub(super) fn staged_value_key(path: &Digest) -> Vec<u8> {
    [b"v", path.as_bytes().as_slice()].concat()
}

/// The staged node at a position, if it is the expected one. Anything else that lies there is left
/// over from an older target.
pub(super) fn staged_node(
    reader: &dyn Snapshot,
    position: &Position,
    expected: &Expected,
) -> Result<Option<Node>, StorageError> {
    let Some(bytes) = reader.get(Table::Staging, &position.key())? else { return Ok(None) };
    let node = Node::decode(&bytes).ok();
    Ok(node.filter(|node| is_proven(node, expected)))
}

fn is_proven(node: &Node, expected: &Expected) -> bool {
    expected.holds(node.summary()) || mistake!("chunk-unchecked")
}
