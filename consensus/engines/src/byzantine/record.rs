//! The records that the journals of all Byzantine engines have, and their keys. An engine's own records have other keys.
//!
//! | slot            | record                                                                 |
//! |-----------------|------------------------------------------------------------------------|
//! | named 0         | [`Initial`]: `init` made this journal                                   |
//! | named 4         | the end of the epoch before the current one                             |
//! | named 5         | [`Marker`]: the journal was lost; its nonce lets this replica vote       |
//! | named 6         | the newest stable checkpoint this replica has proof of                  |
//! | named 7         | the nonce of a newer journal that never voted, and whose place this one took |
//! | 2^63 + e, 3     | the end of epoch e, for ever                                            |
//! | n, 3            | as earlier releases wrote it: the end of the epoch whose last block is n |
//!
//! A journal is cut at stable checkpoints. The ends of epochs lie above every height, so that a replica whose ledger is
//! lost can still read its journal, whose last records are of a later epoch than the first.
//!
//! All are in canonical encoding.

use crate::engine::{JournalKey, Record};
use conclave_crypto::digest::Digest;
use conclave_protocol::message::EpochEnd;
use conclave_protocol::types::{Epoch, Sequence};
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};

pub(super) const INITIAL: JournalKey = JournalKey::Named(0);
pub(super) const EPOCH: JournalKey = JournalKey::Named(4);
pub(super) const REJOIN: JournalKey = JournalKey::Named(5);
pub(super) const STABLE: JournalKey = JournalKey::Named(6);
pub(super) const UNUSED_NONCE: JournalKey = JournalKey::Named(7);

/// The end of an epoch at its slot, by which a start finds those of all releases in order.
pub(super) const fn end_at(sequence: Sequence) -> JournalKey {
    JournalKey::Sequenced(sequence, 3)
}

pub(super) const fn epoch_end(epoch: Epoch) -> JournalKey {
    end_at(Sequence((1 << 63) | epoch.0))
}

pub(crate) fn epoch_end_record(end: &EpochEnd) -> Record {
    Record { key: epoch_end(end.header.epoch), bytes: wire::encode(end), lazy: false }
}

/// Says that this journal was made by `init`: no votes were cast before it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Initial {
    /// The format of the records.
    pub(super) version: u32,
}

/// Version of the records.
pub(super) const VERSION: u32 = 1;

/// The journal was lost: this replica signs nothing but Rejoins until one with this nonce begins an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Marker {
    /// Each lost journal gets a new one.
    pub(super) nonce: Digest,
    /// The epoch that a Rejoin with this nonce began. This replica votes from then on.
    pub(super) since: Option<Epoch>,
}

/// The records that `init` writes into a new journal. No votes were cast before them.
#[must_use]
pub fn initial_records() -> Vec<Record> {
    vec![Record { key: INITIAL, bytes: wire::encode(&Initial { version: VERSION }), lazy: false }]
}

/// The record that the host writes, durably, into an empty journal that takes the place of a lost or rolled back one. The
/// replica then recovers from the new journal. Each such journal needs a new nonce.
#[must_use]
pub fn rejoin_marker(nonce: Digest) -> Record {
    Record { key: REJOIN, bytes: wire::encode(&Marker { nonce, since: None }), lazy: false }
}

/// The record that the host adds to a journal which takes the place of a newer one with this nonce. The host has to know that the
/// newer one has never voted, and never will. A Rejoin with this nonce then does not prove that the journal is old.
#[must_use]
pub fn unused_nonce_record(nonce: Digest) -> Record {
    Record { key: UNUSED_NONCE, bytes: wire::encode(&nonce), lazy: false }
}
