//! The parts of a target that are still to be fetched.

use super::message::Want;
use crate::staging::own_state::LocalState;
use crate::staging::row_list::ListedRow;
use crate::staging::table::ExpectedHash;
use conclave_crypto::digest::Digest;
use conclave_protocol::state_trie::{Leaf, Position};
use std::sync::Arc;

/// The leaves of a page, and a bit for each one whose value is missing.
pub(super) type MissingValues = (Arc<Vec<Leaf>>, u16);

/// A node of the target's trie that is still to be looked at or fetched, or values of a page.
#[derive(Clone)]
pub(super) struct SyncTask {
    pub(super) position: Position,
    pub(super) expected: ExpectedHash,
    pub(super) own: LocalState,
    /// The page, once it is known.
    pub(super) page: Option<MissingValues>,
    pub(super) along: Along,
}

/// What a peer may send along with a node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Along {
    Nothing,
    /// All values, if it is a page.
    Values,
    /// All nodes below it.
    Subtree,
}

impl SyncTask {
    /// The task for a node alone.
    pub(super) fn node(position: Position, expected: ExpectedHash, own: LocalState) -> Self {
        Self { position, expected, own, page: None, along: Along::Nothing }
    }

    pub(super) fn want(&self) -> Want {
        let values = match &self.page {
            Some((_, missing)) => *missing,
            None if self.along == Along::Values => u16::MAX,
            None => 0,
        };
        Want { position: self.position.clone(), node: self.page.is_none(), values }
    }
}

/// Something for which a peer has to be asked.
#[derive(Clone)]
pub(super) enum MissingPart {
    Trie(SyncTask),
    Row(ListedRow),
}

/// Equal for two copies of the same part.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PartId<'a> {
    Trie(&'a Position, Option<u16>),
    Row(&'a Digest),
}

impl MissingPart {
    pub(super) fn id(&self) -> PartId<'_> {
        match self {
            Self::Trie(task) => {
                PartId::Trie(&task.position, task.page.as_ref().map(|(_, missing)| *missing))
            }
            Self::Row(row) => PartId::Row(&row.digest),
        }
    }

    pub(super) fn want(&self) -> Want {
        match self {
            Self::Trie(task) => task.want(),
            // A peer that does not serve rows by key is told the row's place in the trie.
            Self::Row(row) => {
                let (position, index) = row.place();
                Want { position, node: false, values: 1 << index }
            }
        }
    }

    pub(super) fn row(&self) -> Option<&ListedRow> {
        match self {
            Self::Trie(_) => None,
            Self::Row(row) => Some(row),
        }
    }

    /// The number of rows below a node whose whole subtree is missing; `None` for any other part.
    pub(super) fn subtree_rows(&self) -> Option<u64> {
        match self {
            Self::Trie(SyncTask {
                along: Along::Subtree,
                expected: ExpectedHash::Child(child),
                ..
            }) => Some(child.count),
            Self::Trie(_) | Self::Row(_) => None,
        }
    }
}
