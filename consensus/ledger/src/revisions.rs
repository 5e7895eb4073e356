//! The replicated counter of revisions: the row `#revisions` of [`Table::Coordination`], which exists from the switch to
//! cluster version 2 on. Its value is the canonical encoding of [`Revisions`].

use crate::rows::{damaged, parse};
use crate::state_machine::StateView;
use crate::storage::TableReader;
use conclave_crypto::mistake;
use conclave_protocol::kv::call::{CallError, Revision};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};
use std::ops::ControlFlow;

const KEY: &[u8] = b"#revisions";

/// The revisions that clients may read: from `compacted` to `current`, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revisions {
    /// The revision of the store.
    pub current: Revision,
    /// The revision below which all were given up.
    pub compacted: Revision,
}

impl Revisions {
    /// The revisions of a state; `None` if its cluster has not switched to version 2.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn load(state: &(impl TableReader + ?Sized)) -> Result<Option<Self>, StorageError> {
        let mut found = None;
        state.inspect(Table::Coordination, KEY, &mut |row| {
            found = Some(parse(Table::Coordination, KEY, row));
        })?;
        found.transpose()
    }

    /// Checks that a revision may be read.
    ///
    /// # Errors
    /// [`CallError::FutureRevision`] or [`CallError::Compacted`].
    pub fn check(&self, revision: Revision) -> Result<(), CallError> {
        if revision > self.current {
            Err(CallError::FutureRevision { current: self.current })
        } else if revision < self.compacted {
            Err(CallError::Compacted { oldest: self.compacted })
        } else {
            Ok(())
        }
    }

    /// Starts the counter in the block that switches the cluster. An empty store begins at 1, as etcd's does. Any other
    /// begins above the heights that serve as the revisions of its rows, and has no earlier revision to read.
    pub(crate) fn start(view: &mut dyn StateView, height: Sequence) -> Result<Self, StorageError> {
        let mut first = Self { current: Revision(1), compacted: Revision(0) };
        view.visit(Table::Store, b"", None, &mut |_, _| {
            let revision = Self::above_heights(height);
            first = Self { current: revision, compacted: revision };
            ControlFlow::Break(())
        })?;
        first.store(view);
        Ok(first)
    }

    fn above_heights(height: Sequence) -> Revision {
        if mistake!("revisions-start-low") {
            return Revision(1);
        }
        Revision(height.0).next()
    }

    /// The error for a state of cluster version 2 that lacks the counter.
    pub(crate) fn missing() -> StorageError {
        damaged(Table::Coordination, KEY, "the counter of revisions is missing")
    }

    pub(crate) fn store(self, view: &mut dyn StateView) {
        view.set(Table::Coordination, KEY.to_vec(), Some(wire::encode(&self)));
    }
}
