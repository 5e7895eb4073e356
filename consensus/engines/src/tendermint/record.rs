//! The records of Tendermint's journal, and their keys. The shared layer has further ones.
//!
//! | key     | record                                                                |
//! |---------|-----------------------------------------------------------------------|
//! | named 1 | [`Position`]: the last round in which this replica signed, and what   |
//! | h, 1    | [`Lock`]: the latest lock at height h                                 |
//! | h, 2    | the commit certificate of height h (lazy)                             |
//!
//! A crash can cut a write between records. So a write has them in this order: certificate, lock, position. Locks and
//! certificates stay until a stable checkpoint covers them. A position or lock binds only in its own epoch.

use super::message::{PRECOMMIT, PREVOTE, PROPOSAL, Polka};
use crate::engine::JournalKey;
use conclave_crypto::digest::Digest;
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{Epoch, Sequence, View};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::sync::Arc;

/// The key of the [`Position`].
pub const POSITION: JournalKey = JournalKey::Named(1);

/// The key of a height's [`Lock`].
#[must_use]
pub const fn lock(height: Sequence) -> JournalKey {
    JournalKey::Sequenced(height, 1)
}

/// The key of a height's commit certificate.
#[must_use]
pub const fn certificate(height: Sequence) -> JournalKey {
    JournalKey::Sequenced(height, 2)
}

/// A batch with its polka: the paper's `lockedValue` with `lockedRound`, or `validValue` with `validRound`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    /// The polka.
    pub polka: Arc<Polka>,
    /// The batch that it names.
    pub batch: Arc<Batch>,
}

/// The last round in which a replica signed, and the digests that it signed there. It never signs below its position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The epoch.
    pub epoch: Epoch,
    /// The height; 0 if the replica has signed nothing in this epoch.
    pub height: Sequence,
    /// The round.
    pub round: View,
    /// The batch that it proposed.
    pub proposal: Option<Digest>,
    /// Its prevote.
    pub prevote: Option<Digest>,
    /// Its precommit.
    pub precommit: Option<Digest>,
    /// Up to this height it may have signed the proposal and the prevote of round 0 without a record.
    pub reserved: Sequence,
}

impl Position {
    /// The position of a replica that has signed nothing in this epoch.
    pub(super) fn start(epoch: Epoch) -> Self {
        Self { epoch, ..Self::default() }
    }

    /// The kinds and digests that were signed in this round, in order.
    pub(super) fn signed(&self) -> impl Iterator<Item = (u8, Digest)> + use<> {
        [(PROPOSAL, self.proposal), (PREVOTE, self.prevote), (PRECOMMIT, self.precommit)]
            .into_iter()
            .filter_map(|(kind, digest)| Some((kind, digest?)))
    }

    /// Whether a vote comes after all that were signed up to here, in the order of epoch, height, round and step.
    pub(super) fn is_before(&self, kind: u8, statement: &Statement) -> bool {
        let last = self.signed().last().map_or(0, |(kind, _)| kind);
        self.compare_round(statement).then(last.cmp(&kind)).is_lt()
    }

    /// Whether the reservation covers this vote, so that it needs no record.
    pub(super) fn reserves(&self, kind: u8, statement: &Statement) -> bool {
        let Statement { epoch, view: round, sequence: height, .. } = *statement;
        kind != PRECOMMIT && epoch == self.epoch && round == View(0) && height <= self.reserved
    }

    /// Whether a replica at this position may have signed this vote.
    #[must_use]
    pub(crate) fn accounts_for(&self, kind: u8, statement: &Statement) -> bool {
        let is_here = self.compare_round(statement).is_eq();
        match self.signed().find(|(signed, _)| is_here && *signed == kind) {
            Some((_, digest)) => digest == statement.digest,
            None => !self.is_before(kind, statement) || self.reserves(kind, statement),
        }
    }

    /// Moves on to a vote that is being signed.
    pub(super) fn advance(&mut self, kind: u8, statement: &Statement) {
        if self.compare_round(statement).is_ne() {
            let Statement { epoch, view: round, sequence: height, .. } = *statement;
            *self = Self { height, round, reserved: self.reserved, ..Self::start(epoch) };
        }
        let signed = match kind {
            PROPOSAL => &mut self.proposal,
            PREVOTE => &mut self.prevote,
            _ => &mut self.precommit,
        };
        *signed = Some(statement.digest);
    }

    fn compare_round(&self, statement: &Statement) -> Ordering {
        let Statement { epoch, view: round, sequence: height, .. } = *statement;
        (self.epoch, self.height, self.round).cmp(&(epoch, height, round))
    }
}
