//! Keeps the [state trie](conclave_protocol::state_trie) in the storage, and up to date.
//!
//! Nodes are stored in [`Table::Trie`] under `n` and their prefix, one byte per nibble, so that a
//! subtree is one range. A parent holds its children's hashes and counts: an update reads and writes
//! each node on a changed path once and touches nothing else, and the number of leaves says when an
//! inner node collapses.
//!
//! Why not a trie off the shelf: `jmt` is the nearest. Its nodes carry the version that wrote them,
//! so that each update of a key writes a new leaf with its value, a new node per level, and an index
//! of stale nodes to prune later; it hashes the 16 children as a binary tree, four hashes per level
//! instead of one; and it has one leaf per node. Replicas need one state with a root at checkpoints,
//! not one per version. Nodes in place, in pages, are one write per level, with nothing to prune.
//! Counted over a million rows of which 12,800 change: `jmt` 0.12 writes 2.9 nodes and 2.9 marks of
//! stale ones per changed row, and this trie 1.8 nodes. Times were measured in two separate
//! programs, and show only that this trie is not the slower one.

mod cache;
mod proving;
mod rebuild;
#[cfg(test)]
mod tests;
mod update;

pub(crate) use cache::NodeCache;
pub use proving::prove;
pub use rebuild::{differences, first_difference, root_of_tables};
pub use update::update;
pub(crate) use update::update_cached;

use crate::storage::Snapshot;
use conclave_crypto::digest::Digest;
use conclave_protocol::state_trie::{Node, Position, path, root_digest, value_digest};
use conclave_protocol::table::{StorageError, Table};
use serde::{Deserialize, Serialize};

/// A row that changed since the trie was last updated, as [`Table::Dirty`] keeps it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirtyLeaf {
    /// The table's number.
    pub table: u8,
    /// The row's key.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// The digest of its value; `None` when the row is gone.
    pub value: Option<Digest>,
}

impl DirtyLeaf {
    /// A row with its new value, or a removed row.
    #[must_use]
    pub fn new(table: Table, key: &[u8], value: Option<&[u8]>) -> Self {
        Self { table: table as u8, key: key.to_vec(), value: value.map(value_digest) }
    }

    /// The row's path in the trie; `None` when no table has this number.
    #[must_use]
    pub fn path(&self) -> Option<Digest> {
        let table = Table::ALL.into_iter().find(|table| *table as u8 == self.table)?;
        Some(path(table, &self.key))
    }
}

/// The root of the stored trie.
///
/// # Errors
/// When the storage fails or holds something that is no node.
pub fn root(reader: &dyn Snapshot) -> Result<Digest, StorageError> {
    let top = load(reader, &Position::default())?;
    Ok(root_digest(top.as_ref().map(Node::summary)))
}

/// The stored node at a position.
///
/// # Errors
/// When the storage fails or holds something that is no node.
pub fn load(reader: &dyn Snapshot, position: &Position) -> Result<Option<Node>, StorageError> {
    let Some(bytes) = reader.get(Table::Trie, &position.key())? else { return Ok(None) };
    decode(position, &bytes).map(Some)
}

fn decode(position: &Position, bytes: &[u8]) -> Result<Node, StorageError> {
    Node::decode(bytes).map_err(|error| damaged(position, &error.to_string()))
}

/// The stored node at a position where its parent names a child; an error if it is missing.
pub(crate) fn load_child(reader: &dyn Snapshot, position: &Position) -> Result<Node, StorageError> {
    load(reader, position)?.ok_or_else(|| damaged(position, "the node is missing"))
}

fn damaged(position: &Position, reason: &str) -> StorageError {
    StorageError {
        operation: "read of the state trie",
        location: format!("node {position}"),
        reason: reason.to_owned(),
    }
}
