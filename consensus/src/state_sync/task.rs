//! The parts of a target that are still to be fetched.

use super::message::Want;
use super::own::LocalState;
use super::staging::Expected;
use crate::state_trie::{Leaf, Position};
use std::sync::Arc;

/// A part of the target that is still to be looked at or fetched.
#[derive(Clone)]
pub(super) struct Task {
    pub(super) position: Position,
    pub(super) expected: Expected,
    pub(super) own: LocalState,
    /// The leaves of the page, once it is known, and a bit for each one whose value is missing.
    pub(super) page: Option<(Arc<Vec<Leaf>>, u16)>,
}

impl Task {
    /// Whether both ask for the same part.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let values = |task: &Self| task.page.as_ref().map(|(_, missing)| *missing);
        self.position == other.position && values(self) == values(other)
    }

    pub(super) fn want(&self) -> Want {
        let values = match &self.page {
            Some((_, missing)) => *missing,
            // If this replica has nothing under this position, every row of a page is missing.
            None if matches!(self.own, LocalState::Nothing) => u16::MAX,
            None => 0,
        };
        Want { position: self.position.clone(), node: self.page.is_none(), values }
    }
}
