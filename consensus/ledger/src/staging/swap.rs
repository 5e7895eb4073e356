//! Installing a staged state.
//!
//! A small difference is written in one batch, and so atomically. A large one takes many batches: the first writes a
//! mark, the last removes it together with all that was staged, and between them the tables are neither the old state
//! nor the new one. A replica that finds the mark when it starts finishes the swap before anything else.
//!
//! This is safe at any step, because rows and children are written before the node above them, and children are deleted
//! before the node above them. So a stored node of the expected hash proves that everything below it is in place, and a
//! node of another hash is simply processed again. Batches are never applied out of order, and all staged data is
//! checked again when it is read.
//!
//! Rows that were fetched in key order are written in that order, all of them before the first node. A swap that is
//! resumed writes them again.

use super::own_state::{LocalNode, LocalState};
use super::read_ahead::StagedNodes;
use super::row_list::ListCursor;
use super::table::{ExpectedHash, is_value_of, staged_value_key};
use crate::storage::{Snapshot, Write, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_protocol::state_trie::{
    Leaf, Node, PAGE_LEAVES_MAX, Position, replicated, root_digest,
};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::wire;
use std::sync::Arc;

const MARK: &[u8] = b"s";

/// Above every key of a table whose keys begin with a letter.
const KEYS_END: &[u8] = &[0xff];

/// Why a swap cannot go on.
#[derive(Debug, Clone, thiserror::Error)]
pub enum SwapError {
    /// The storage failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// Something of the target is neither here nor staged: the transfer is not complete.
    #[error("the staged state lacks {what} at {position}; fetch it first")]
    Incomplete {
        /// A node, or a row.
        what: &'static str,
        /// The position in the trie.
        position: String,
    },
}

/// One batch of a swap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SwapStep {
    /// Write this batch, buffered, and go on. The first one sets the mark.
    More(WriteBatch),
    /// Write this batch together with the ledger's new tip, synced: the state is installed.
    Last(WriteBatch),
}

enum SwapTask {
    /// Find out whether the rows were fetched in key order.
    Begin,
    /// Write the listed rows from here on.
    Copy(ListCursor),
    /// Make the subtree at a position equal to the target's, or remove it if the target has none there (`expected` is
    /// `None`). Rows in `keep` are not removed.
    Visit {
        position: Position,
        expected: Option<ExpectedHash>,
        own: LocalState,
        keep: Arc<Vec<Digest>>,
    },
    /// Write this node, and before it the rows of its leaves if `rows`: everything below it is in place.
    Put { position: Position, node: Node, rows: bool },
    /// Delete the node at this position: everything below it is deleted.
    Delete { position: Position },
}

/// A swap under way.
///
/// Memory: one batch, the nodes that are read ahead, and the siblings along one path of the trie.
pub struct Swap {
    target: TransferTarget,
    reader: Arc<dyn Snapshot>,
    tasks: Vec<SwapTask>,
    batch: WriteBatch,
    bytes: usize,
    marked: bool,
    nodes: StagedNodes,
    /// Whether the missing rows are written from their list, and not with their pages.
    listed: bool,
}

impl Swap {
    /// Begins to install a completely staged target. `reader` shows all that was staged, which must be synced before
    /// the first batch is written.
    #[must_use]
    pub fn begin(target: TransferTarget, reader: Arc<dyn Snapshot>) -> Self {
        Self::over(target, reader, false)
    }

    /// Resumes a swap that was interrupted, if there is one. Until its last batch is written the replicated tables hold
    /// no consistent state.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn interrupted(reader: Arc<dyn Snapshot>) -> Result<Option<Self>, StorageError> {
        let Some(mark) = reader.get(Table::Staging, MARK)? else { return Ok(None) };
        let target = wire::decode(&mark, wire::FRAME_BYTES_MAX).map_err(|error| StorageError {
            operation: "read of the mark of a swap",
            location: Table::Staging.name().to_owned(),
            reason: error.to_string(),
        })?;
        Ok(Some(Self::over(target, reader, true)))
    }

    fn over(target: TransferTarget, reader: Arc<dyn Snapshot>, marked: bool) -> Self {
        let root = target.state_root();
        let top = SwapTask::Visit {
            position: Position::default(),
            expected: (root != root_digest(None)).then_some(ExpectedHash::Root(root)),
            own: LocalState::Stored,
            keep: Arc::default(),
        };
        let batch = WriteBatch::default();
        let (tasks, nodes) = (vec![top, SwapTask::Begin], StagedNodes::default());
        Self { target, reader, tasks, batch, bytes: 0, marked, nodes, listed: false }
    }

    /// The state that is being installed.
    #[must_use]
    pub fn target(&self) -> &TransferTarget {
        &self.target
    }

    /// The next batch, of about `bytes_max` bytes.
    ///
    /// # Errors
    /// [`SwapError::Incomplete`] when the staged state is not complete, and when the storage fails.
    pub fn next_step(&mut self, bytes_max: usize) -> Result<SwapStep, SwapError> {
        while let Some(task) = self.tasks.pop() {
            match task {
                SwapTask::Begin => {
                    let list = ListCursor::sealed(&*self.reader, &self.target.state_root())?;
                    self.listed = list.is_some();
                    self.tasks.extend(list.map(SwapTask::Copy));
                    continue;
                }
                SwapTask::Copy(cursor) => self.copy(cursor, bytes_max)?,
                SwapTask::Visit { position, expected: Some(expected), own, keep: _ } => {
                    self.place(position, expected, own)?;
                }
                SwapTask::Visit { position, expected: None, own, keep } => {
                    self.clear(position, own, &keep)?;
                }
                SwapTask::Put { position, node, rows } => self.put(&position, &node, rows)?,
                SwapTask::Delete { position } => self.batch.delete(Table::Trie, position.key()),
            }
            if self.bytes + self.batch.writes.len() * 64 >= bytes_max && !self.tasks.is_empty() {
                let mut batch = std::mem::take(&mut self.batch);
                self.bytes = 0;
                if !std::mem::replace(&mut self.marked, true) {
                    let mark =
                        Write::Put(Table::Staging, MARK.to_vec(), wire::encode(&self.target));
                    batch.writes.insert(0, mark);
                }
                return Ok(SwapStep::More(batch));
            }
        }
        let mut batch = std::mem::take(&mut self.batch);
        batch.delete_range(Table::Staging, Vec::new(), KEYS_END);
        Ok(SwapStep::Last(batch))
    }

    /// Writes the next listed rows, about `bytes_max` bytes at most.
    fn copy(&mut self, mut cursor: ListCursor, bytes_max: usize) -> Result<(), SwapError> {
        if cursor.is_at_end() {
            return Ok(());
        }
        for (row, value) in cursor.advance(&*self.reader, bytes_max)? {
            let value = value.ok_or_else(|| SwapError::Incomplete {
                what: "a row",
                position: row.place().0.to_string(),
            })?;
            self.bytes += row.key.len() + value.len();
            self.batch.put(row.table, row.key, value);
        }
        self.tasks.push(SwapTask::Copy(cursor));
        Ok(())
    }

    /// Makes the subtree at a position the expected one.
    fn place(
        &mut self,
        position: Position,
        expected: ExpectedHash,
        own: LocalState,
    ) -> Result<(), SwapError> {
        let own = own.look(&*self.reader, &position)?;
        if own.summary().is_some_and(|summary| expected.holds(summary)) {
            // The rows are equal, but belong to an own page higher up. In the target they are a page at this position.
            if let LocalNode::Leaves { leaves, stored: false } = own {
                self.tasks.push(SwapTask::Put { position, node: Node::Page(leaves), rows: false });
            }
            return Ok(());
        }
        let node = self.nodes.get(&*self.reader, &position, &expected)?.ok_or_else(|| {
            SwapError::Incomplete { what: "a node", position: position.to_string() }
        })?;
        match &node {
            Node::Page(leaves) => {
                let keep = Arc::new(leaves.iter().map(|leaf| leaf.path).collect::<Vec<_>>());
                self.tasks.push(SwapTask::Put {
                    position: position.clone(),
                    node,
                    rows: !self.listed,
                });
                match own {
                    LocalNode::Nothing => {}
                    LocalNode::Leaves { leaves, .. } => self.delete_rows(&leaves, &keep),
                    LocalNode::Inner(inner) => {
                        for (nibble, _) in present(&inner.children) {
                            self.tasks.push(SwapTask::Visit {
                                position: position.child(nibble),
                                expected: None,
                                own: LocalState::Stored,
                                keep: keep.clone(),
                            });
                        }
                    }
                }
            }
            Node::Inner(inner) => {
                let children = inner.children;
                self.tasks.push(SwapTask::Put { position: position.clone(), node, rows: false });
                for (nibble, child) in (0u8..).zip(children) {
                    let (below, summary) = own.child(&position, nibble);
                    let nothing = matches!(below, LocalState::Nothing) && child.is_none();
                    // If the own node has the same child as the target, the subtree is equal, and no step of a swap has
                    // changed it.
                    if nothing || (summary.is_some() && summary == child) {
                        continue;
                    }
                    self.tasks.push(SwapTask::Visit {
                        position: position.child(nibble),
                        expected: child.map(ExpectedHash::Child),
                        own: below,
                        keep: Arc::default(),
                    });
                }
            }
        }
        Ok(())
    }

    /// Removes the subtree at a position, except for the rows in `keep`, which belong to the target.
    fn clear(
        &mut self,
        position: Position,
        own: LocalState,
        keep: &Arc<Vec<Digest>>,
    ) -> Result<(), StorageError> {
        match own.look(&*self.reader, &position)? {
            LocalNode::Nothing => {}
            LocalNode::Leaves { leaves, stored } => {
                self.delete_rows(&leaves, keep);
                if stored {
                    self.batch.delete(Table::Trie, position.key());
                }
            }
            LocalNode::Inner(inner) => {
                for (nibble, _) in present(&inner.children) {
                    self.tasks.push(SwapTask::Visit {
                        position: position.child(nibble),
                        expected: None,
                        own: LocalState::Stored,
                        keep: keep.clone(),
                    });
                }
                let after = self.tasks.len() - inner.children.iter().flatten().count();
                self.tasks.insert(after, SwapTask::Delete { position });
            }
        }
        Ok(())
    }

    fn delete_rows(&mut self, leaves: &[Leaf], keep: &[Digest]) {
        for leaf in leaves.iter().filter(|leaf| !keep.contains(&leaf.path)) {
            if let Some(table) = replicated(leaf.table) {
                self.batch.delete(table, leaf.key.clone());
            }
        }
    }

    fn put(&mut self, position: &Position, node: &Node, rows: bool) -> Result<(), SwapError> {
        if let (Node::Page(leaves), true) = (node, rows) {
            assert!(leaves.len() <= PAGE_LEAVES_MAX, "a page was decoded with at most 16 leaves");
            for leaf in leaves {
                self.put_row(position, leaf)?;
            }
        }
        let bytes = node.encode();
        self.bytes += bytes.len();
        self.batch.put(Table::Trie, position.key(), bytes);
        Ok(())
    }

    fn put_row(&mut self, position: &Position, leaf: &Leaf) -> Result<(), SwapError> {
        let incomplete = || SwapError::Incomplete { what: "a row", position: position.to_string() };
        let table = replicated(leaf.table).ok_or_else(incomplete)?;
        let staged = self.reader.get(Table::Staging, &staged_value_key(&leaf.path))?;
        if let Some(value) = staged.filter(|value| is_value_of(leaf, value)) {
            self.bytes += value.len();
            self.batch.put(table, leaf.key.clone(), value);
            return Ok(());
        }
        // A row that was not staged must have been in the table before the transfer.
        let mine = self.reader.get(table, &leaf.key)?;
        if mine.is_some_and(|value| is_value_of(leaf, &value)) { Ok(()) } else { Err(incomplete()) }
    }
}

fn present(
    children: &[Option<conclave_protocol::state_trie::Child>; 16],
) -> impl Iterator<Item = (u8, conclave_protocol::state_trie::Child)> + '_ {
    (0u8..).zip(children).filter_map(|(nibble, child)| child.map(|child| (nibble, child)))
}
