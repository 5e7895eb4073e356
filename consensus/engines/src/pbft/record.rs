//! The records of PBFT's journal, and their keys. The shared layer has the keys named 0 and 4 to 7, and those of number 3.
//!
//! | slot            | record                                                                 |
//! |-----------------|------------------------------------------------------------------------|
//! | named 1         | [`Reserved`]: votes may have been cast up to here in this view          |
//! | named 2         | the newest VIEW-CHANGE of this replica, signed                          |
//! | named 3         | [`StoredNewView`]: the newest NEW-VIEW built or accepted, with its V    |
//! | named 8         | the epoch and view of the newest SUSPECT of this replica                |
//! | n, 0            | the batch that prepared at n                                            |
//! | n, 1            | the prepared certificate at n                                           |
//! | n, 2            | the commit certificate at n (lazy): the batch was handed to execution   |
//!
//! All are in canonical encoding. A record of an earlier epoch than the current one is void.

use crate::byzantine::{Journal, RecoverError};
use crate::engine::JournalKey;
use conclave_protocol::message::Batch;
use conclave_protocol::statements::view_change::{NewView, Sealed, ViewChange};
use conclave_protocol::types::{Epoch, Sequence, View};
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

pub(super) const RESERVED: JournalKey = JournalKey::Named(1);
pub(super) const VIEW_CHANGE: JournalKey = JournalKey::Named(2);
pub(super) const NEW_VIEW: JournalKey = JournalKey::Named(3);
pub(super) const SUSPECT: JournalKey = JournalKey::Named(8);

pub(super) const fn body(sequence: Sequence) -> JournalKey {
    JournalKey::Sequenced(sequence, 0)
}

pub(super) const fn prepared(sequence: Sequence) -> JournalKey {
    JournalKey::Sequenced(sequence, 1)
}

pub(super) const fn mark(sequence: Sequence) -> JournalKey {
    JournalKey::Sequenced(sequence, 2)
}

/// Reads the batch that prepared at this sequence.
pub(super) fn read_body(
    journal: &Journal,
    sequence: Sequence,
) -> Result<Option<Arc<Batch>>, RecoverError> {
    let slot = body(sequence);
    let Some(bytes) = journal.bytes(slot) else { return Ok(None) };
    let batch = Batch::decode(bytes, wire::FRAME_BYTES_MAX);
    batch.map(|batch| Some(Arc::new(batch))).map_err(|_| RecoverError::Damaged(slot))
}

/// Votes may have been cast in this view up to `through`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reserved {
    pub(super) epoch: Epoch,
    pub(super) view: View,
    pub(super) through: Sequence,
}

/// A NEW-VIEW and the VIEW-CHANGEs it names, so that others can fetch them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredNewView {
    pub(super) new_view: Arc<Sealed<NewView>>,
    pub(super) changes: Vec<Arc<Sealed<ViewChange>>>,
}
