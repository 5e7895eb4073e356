//! One shape for the contents of all replies that carry state.

use super::message::Item;
use super::reply_checks::{Blame, check, check_row};
use super::task::MissingPart;
use conclave_protocol::state_trie::Node;
use serde_bytes::ByteBuf;

/// What a reply of any kind holds for one part.
pub(super) struct Received {
    pub(super) item: Item,
    /// The nodes below that of the item, in the order of their positions.
    pub(super) below: Vec<ByteBuf>,
}

impl Received {
    pub(super) fn item(item: Item) -> Self {
        Self { item, below: Vec::new() }
    }

    pub(super) fn row(value: ByteBuf) -> Self {
        Self::item(Item { node: None, values: vec![(0, value)] })
    }

    pub(super) fn subtree(nodes: Vec<ByteBuf>) -> Self {
        let mut nodes = nodes.into_iter();
        Self { item: Item { node: nodes.next(), values: Vec::new() }, below: nodes.collect() }
    }

    /// Checks the item, and returns its node if it has one. The nodes below are checked as they are reached.
    pub(super) fn check(&self, part: &MissingPart) -> Result<Option<Node>, Blame> {
        if !self.below.is_empty() && part.subtree_rows().is_none() {
            return Err(Blame::Answer);
        }
        match part {
            MissingPart::Trie(task) => check(task, &self.item),
            MissingPart::Row(row) => check_row(row, &self.item).map(|()| None),
        }
    }
}
