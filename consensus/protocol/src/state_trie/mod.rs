//! The state root: a 16-ary Merkle trie over every replicated table.
//!
//! A row of a table lies at the path `digest("state-path", [table name, key])`, 64 nibbles. The number of leaves under
//! a prefix of a path decides which node is stored there:
//! - no leaves: none,
//! - up to 16: one *page*, which lists them,
//! - more: one *inner* node with up to 16 children, one per next nibble.
//!
//! So the shape of the trie follows from its content alone, whatever the order and the batches of the changes were: a
//! deletion collapses what an insertion split. All hashes are domain-separated:
//!
//! | hash  | over                                                                          |
//! |-------|-------------------------------------------------------------------------------|
//! | value | `digest("state-value", [value])`                                              |
//! | leaf  | `digest("state-leaf", [table number, key, value digest])`                     |
//! | page  | H("state-page" ‖ count u64 ‖ for each leaf, by path: path ‖ leaf digest)       |
//! | inner | H("state-inner" ‖ for each of 16 children: count u64 ‖ hash, zeros when none) |
//! | root  | H("state-root" ‖ count u64 ‖ hash of the top node, zeros when none)           |
//!
//! An attacker who searches for keys until their paths share d nibbles spends 16^d hashes to make one path d nodes
//! long; the depth is at most 64, and so is the recursion here.

pub mod node;
mod proof;

pub use node::{
    Child, Inner, Leaf, Node, NodeError, PAGE_LEAVES_MAX, Position, has_child, is_inner, nibble_of,
};
pub use proof::{ProofError, TrieProof};

use super::table::Table;
use conclave_crypto::digest::{Digest, Hasher, digest};

/// Nibbles of a path.
pub const DEPTH_MAX: usize = 64;

/// The path of a row in the trie.
#[must_use]
pub fn path(table: Table, key: &[u8]) -> Digest {
    digest("state-path", &[table.name().as_bytes(), key])
}

/// The digest of a row's value, which goes into the leaf's digest.
#[must_use]
pub fn value_digest(value: &[u8]) -> Digest {
    digest("state-value", &[value])
}

/// The digest of a leaf, which covers the row's table, key and value.
#[must_use]
pub fn leaf_digest(table: u8, key: &[u8], value: &Digest) -> Digest {
    digest("state-leaf", &[&[table], key, value.as_bytes()])
}

/// The root of a trie with this top node.
#[must_use]
pub fn root_digest(top: Option<Child>) -> Digest {
    let top = top.unwrap_or_default();
    let mut hasher = Hasher::new("state-root");
    hasher.update_u64(top.count).update(top.hash.as_bytes());
    hasher.finish()
}

/// The replicated table of this number.
#[must_use]
pub fn replicated(table: u8) -> Option<Table> {
    Table::REPLICATED.into_iter().find(|other| *other as u8 == table)
}
