//! The table in which checked parts of a state wait until the state is complete.
//!
//! | key in [`Table::Staging`] | value |
//! |---|---|
//! | `n` ‖ nibbles | a node of the target's trie, checked |
//! | `v` ‖ path (32 bytes) | the value of a row of the target that came with its page, checked |
//! | `l` ‖ table u8 ‖ key | a missing row: its leaf's digest (32 bytes), its page's depth u8, its index in the page u8 |
//! | `r` ‖ table u8 ‖ key | the value of a row that was listed under `l`, checked |
//! | `k` | all listed rows are staged: this replica's root, the target's root, their number (u64 little endian) |
//! | `s` | a swap has begun: its target, encoded |

use crate::storage::Snapshot;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_protocol::state_trie::{Child, Leaf, Node, leaf_digest, root_digest, value_digest};
use conclave_protocol::table::{StorageError, Table};

/// The proven hash that a fetched node has to match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpectedHash {
    /// It is the top of a trie with this root.
    Root(Digest),
    /// Its parent has this count and hash for it.
    Child(Child),
}

impl ExpectedHash {
    pub(crate) fn holds(&self, node: Child) -> bool {
        match self {
            Self::Root(root) => root_digest(Some(node)) == *root,
            Self::Child(child) => *child == node,
        }
    }
}

pub(crate) fn staged_value_key(path: &Digest) -> Vec<u8> {
    [b"v", path.as_bytes().as_slice()].concat()
}

/// Whether a value is staged under its path.
pub(crate) fn has_values(reader: &dyn Snapshot) -> Result<bool, StorageError> {
    Ok(!reader.scan(Table::Staging, b"v", Some(b"w"), 1)?.is_empty())
}

/// Decodes a staged node, if it is the expected one. Anything else is left over from an older target.
pub(crate) fn proven_node(staged: &[u8], expected: &ExpectedHash) -> Option<Node> {
    Node::decode(staged).ok().filter(|node| is_proven(node, expected))
}

fn is_proven(node: &Node, expected: &ExpectedHash) -> bool {
    expected.holds(node.summary()) || mistake!("chunk-unchecked")
}

/// Whether a row has this proven digest of a leaf.
pub(crate) fn has_digest(table: u8, key: &[u8], value: &[u8], digest: &Digest) -> bool {
    leaf_digest(table, key, &value_digest(value)) == *digest || mistake!("chunk-unchecked")
}

/// Whether a value has the hash that its leaf proves.
pub(crate) fn is_value_of(leaf: &Leaf, value: &[u8]) -> bool {
    has_digest(leaf.table, &leaf.key, value, &leaf.digest)
}
