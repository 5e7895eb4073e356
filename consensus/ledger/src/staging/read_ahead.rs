//! Reading the staged nodes of a small subtree in one pass, since a swap needs them all.

use super::table::{ExpectedHash, proven_node};
use crate::storage::Snapshot;
use conclave_protocol::state_trie::{Node, Position};
use conclave_protocol::table::{StorageError, Table};
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// A subtree of at most this many rows is read ahead.
const ROWS_MAX: u64 = 4096;

/// The most bytes that are read ahead.
const BYTES_MAX: usize = 1 << 20;

/// Reads staged nodes for a walk through the trie that visits each node once.
#[derive(Default)]
pub(super) struct StagedNodes {
    /// The key of the top of the subtree that was last read ahead.
    top: Option<Vec<u8>>,
    ahead: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl StagedNodes {
    /// The staged node at a position, if it is the expected one.
    pub(super) fn get(
        &mut self,
        reader: &dyn Snapshot,
        position: &Position,
        expected: &ExpectedHash,
    ) -> Result<Option<Node>, StorageError> {
        let key = position.key();
        let is_small = matches!(expected, ExpectedHash::Child(child) if child.count <= ROWS_MAX);
        if is_small && !self.top.as_ref().is_some_and(|top| key.starts_with(top)) {
            self.read_ahead(reader, &key)?;
        }
        let staged = match self.ahead.remove(&key) {
            Some(bytes) => Some(bytes),
            None => reader.get(Table::Staging, &key)?,
        };
        Ok(staged.and_then(|bytes| proven_node(&bytes, expected)))
    }

    fn read_ahead(&mut self, reader: &dyn Snapshot, top: &[u8]) -> Result<(), StorageError> {
        self.top = Some(top.to_vec());
        self.ahead.clear();
        let mut bytes = 0;
        // No nibble is 16, so this is above all keys of the subtree.
        let end = [top, &[16]].concat();
        reader.visit(Table::Staging, top, Some(&end), &mut |key, node| {
            bytes += key.len() + node.len();
            self.ahead.insert(key.to_vec(), node.to_vec());
            if bytes < BYTES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })
    }
}
