//! Checking that an answer fits the request and is proven.

use super::message::Item;
use super::task::SyncTask;
use crate::staging::row_list::ListedRow;
use crate::staging::table::is_value_of;
use conclave_crypto::mistake;
use conclave_protocol::state_trie::{Node, NodeError, PAGE_LEAVES_MAX};

/// The fault in an answer that no correct peer sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Blame {
    /// A node that does not have the hash that its parent has for it.
    #[error("a node whose hash is not the certified one")]
    Hash,
    /// A value that does not have the digest that its page has for it.
    #[error("a value whose digest is not the certified one")]
    Value,
    /// Bytes that are no node, or a node that cannot be at its position.
    #[error("{0}")]
    Node(#[from] NodeError),
    /// More, fewer or other parts than were asked for.
    #[error("a reply that does not fit the request")]
    Answer,
}

/// Checks the answer to one task: the node's hash against its parent, and each value against its page. Returns the node
/// if one was asked for.
pub(super) fn check(task: &SyncTask, item: &Item) -> Result<Option<Node>, Blame> {
    let node = match (&task.page, &item.node) {
        (None, Some(bytes)) => Some(check_node(task, bytes)?),
        (Some(_), None) if !item.values.is_empty() => None,
        (None, None) | (Some(_), _) => return Err(Blame::Answer),
    };
    let ascending = item.values.windows(2).all(|pair| pair[0].0 < pair[1].0);
    if !ascending || item.values.len() > PAGE_LEAVES_MAX {
        return Err(Blame::Answer);
    }
    let leaves = match (&node, &task.page) {
        (Some(Node::Page(leaves)), _) => leaves.as_slice(),
        (None, Some((leaves, _))) => leaves.as_slice(),
        (Some(Node::Inner(_)), _) | (None, None) => &[],
    };
    let wanted = task.want().values;
    for (index, value) in &item.values {
        let leaf = leaves.get(usize::from(*index)).ok_or(Blame::Answer)?;
        if wanted & 1 << index == 0 {
            return Err(Blame::Answer);
        }
        if !is_value_of(leaf, value) {
            return Err(Blame::Value);
        }
    }
    Ok(node)
}

/// Decodes the node that a task asks for, and checks it against its parent.
pub(super) fn check_node(task: &SyncTask, bytes: &[u8]) -> Result<Node, Blame> {
    let node = Node::decode(bytes)?;
    if !is_node_of(task, &node) {
        return Err(Blame::Hash);
    }
    node.belongs_at(&task.position)?;
    Ok(node)
}

/// Checks that an item holds the value of a listed row, and nothing else.
pub(super) fn check_row(row: &ListedRow, item: &Item) -> Result<(), Blame> {
    let (None, [(_, value)]) = (&item.node, item.values.as_slice()) else {
        return Err(Blame::Answer);
    };
    if row.has_value(value) { Ok(()) } else { Err(Blame::Value) }
}

/// Whether a node has the proven hash that the task expects.
fn is_node_of(task: &SyncTask, node: &Node) -> bool {
    task.expected.holds(node.summary()) || mistake!("chunk-unchecked")
}
