//! Builds the proofs of rows from the stored trie.

use super::{load, load_child};
use crate::storage::Snapshot;
use conclave_protocol::state_trie::{Node, Position, TrieProof, nibble_of, path};
use conclave_protocol::table::{StorageError, Table};

/// Builds the proof for a row of a replicated table from the stored trie.
///
/// # Errors
/// When the storage fails or holds something that is no trie.
pub fn prove(reader: &dyn Snapshot, table: Table, key: &[u8]) -> Result<TrieProof, StorageError> {
    let path = path(table, key);
    let mut proof = TrieProof { inner: Vec::new(), page: None };
    let mut position = Position::default();
    let Some(mut node) = load(reader, &position)? else { return Ok(proof) };
    while let Node::Inner(inner) = node {
        let children = (0..16).zip(&inner.children);
        proof.inner.push(children.filter_map(|(i, child)| child.map(|child| (i, child))).collect());
        let nibble = nibble_of(&path, position.depth());
        if inner.children[usize::from(nibble)].is_none() {
            return Ok(proof);
        }
        position = position.child(nibble);
        node = load_child(reader, &position)?;
    }
    if let Node::Page(leaves) = node {
        proof.page = Some(leaves.into_iter().map(|leaf| (leaf.path, leaf.digest)).collect());
    }
    Ok(proof)
}
