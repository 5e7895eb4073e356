//! The records of PBFT's journal, and their keys.
//!
//! | slot            | record                                                                 |
//! |-----------------|------------------------------------------------------------------------|
//! | named 0         | [`Initial`]: `init` made this journal                                   |
//! | named 1         | [`Reserved`]: votes may have been cast up to here in this view          |
//! | named 2         | the newest VIEW-CHANGE of this replica, signed                          |
//! | named 3         | [`StoredNewView`]: the newest NEW-VIEW built or accepted, with its V    |
//! | named 4         | the end of the epoch before the current one                             |
//! | named 5         | [`Marker`]: the journal was lost; its nonce lets this replica vote       |
//! | named 6         | the newest stable checkpoint this replica has proof of                  |
//! | n, 0            | the batch that prepared at n                                            |
//! | n, 1            | the prepared certificate at n                                           |
//! | n, 2            | the commit certificate at n (lazy): the batch was handed to execution   |
//! | 2^63 + e, 3     | the end of epoch e, for ever                                            |
//! | n, 3            | as earlier releases wrote it: the end of the epoch whose last block is n |
//!
//! A journal is cut at stable checkpoints. The ends of epochs lie above every height, so that a replica whose ledger is
//! lost can still read its journal, whose last records are of a later epoch than the first.
//!
//! All are in canonical encoding. A record of an earlier epoch than the current one is void.

use super::message::{NewView, Sealed, ViewChange};
use crate::agreement::engine::JournalKey;
use crate::common::types::{Epoch, Sequence, View};
use conclave_crypto::digest::Digest;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

pub(super) const INITIAL: JournalKey = JournalKey::Named(0);
pub(super) const RESERVED: JournalKey = JournalKey::Named(1);
pub(super) const VIEW_CHANGE: JournalKey = JournalKey::Named(2);
pub(super) const NEW_VIEW: JournalKey = JournalKey::Named(3);
pub(super) const EPOCH: JournalKey = JournalKey::Named(4);
pub(super) const REJOIN: JournalKey = JournalKey::Named(5);
pub(super) const STABLE: JournalKey = JournalKey::Named(6);

pub(super) const fn body(sequence: Sequence) -> JournalKey {
    JournalKey::Sequenced(sequence, 0)
}

pub(super) const fn prepared(sequence: Sequence) -> JournalKey {
    JournalKey::Sequenced(sequence, 1)
}

pub(super) const fn mark(sequence: Sequence) -> JournalKey {
    JournalKey::Sequenced(sequence, 2)
}

/// The end of an epoch at its slot, by which a start finds those of all releases in order.
pub(super) const fn end_at(sequence: Sequence) -> JournalKey {
    JournalKey::Sequenced(sequence, 3)
}

pub(super) const fn epoch_end(epoch: Epoch) -> JournalKey {
    end_at(Sequence((1 << 63) | epoch.0))
}

/// Says that this journal was made by `init`: no votes were cast before it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Initial {
    /// The format of the records.
    pub(super) version: u32,
}

/// Version of the records.
pub(super) const VERSION: u32 = 1;

/// Votes may have been cast in this view up to `through`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reserved {
    pub(super) epoch: Epoch,
    pub(super) view: View,
    pub(super) through: Sequence,
}

/// The journal was lost: this replica signs nothing but Rejoins until one with this nonce begins an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Marker {
    /// Drawn anew for each lost journal.
    pub(super) nonce: Digest,
    /// The epoch that a Rejoin with this nonce began. This replica votes from then on.
    pub(super) since: Option<Epoch>,
}

/// A NEW-VIEW and the VIEW-CHANGEs it names, so that others can fetch them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredNewView {
    pub(super) new_view: Arc<Sealed<NewView>>,
    pub(super) changes: Vec<Arc<Sealed<ViewChange>>>,
}
