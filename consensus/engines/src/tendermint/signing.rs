//! This replica's proposals and votes, and the records that must be durable before they leave.
//!
//! Every signature moves the position forward, so no two contradict each other. The position is journaled with each
//! precommit, and reserves the proposal and prevote of round 0 at the next heights. So a height that is decided in round
//! 0 costs one sync, that of its lock. Every vote waits for all records before it.

use super::Tendermint;
use super::algorithm::Step;
use super::message::{Message, PRECOMMIT, PREVOTE, Precommit};
use super::record::{self, Lock, Position};
use crate::engine::{Record, To};
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use conclave_protocol::statements::certificate::{Statement, Vote};
use conclave_protocol::types::View;
use conclave_protocol::wire;
use std::sync::Arc;

/// A position reserves round 0 of so many heights above its own. With two, a replica that has missed one height's polka
/// still needs no sync for its next prevote.
const RESERVE_AHEAD: u64 = 2;

impl Tendermint {
    /// The paper's `step`, which follows from what this replica has signed in the current round.
    pub(super) fn step(&self) -> Step {
        if !self.may_sign(PRECOMMIT) {
            Step::Precommit
        } else if !self.may_sign(PREVOTE) {
            Step::Prevote
        } else {
            Step::Propose
        }
    }

    /// Whether this replica has signed nothing of this kind or a later one in the current round.
    pub(super) fn may_sign(&self, kind: u8) -> bool {
        self.position.is_before(kind, &self.statement(Statement::NIL))
    }

    /// Whether this replica may have proposed or prevoted in this round before it restarted.
    pub(super) fn abstains(&self) -> bool {
        self.round() == View(0)
            && self.height.number <= self.found_reserved
            && !mistake!("reserved-round-voted-again")
    }

    pub(super) fn prevote(&mut self, digest: Digest) {
        let vote = self.sign(PREVOTE, digest);
        self.cast(PREVOTE, vote);
    }

    pub(super) fn precommit(&mut self, digest: Digest) {
        if digest == Statement::NIL && mistake!("nil-precommit-unlocks") {
            self.height.locked = None;
        }
        let vote = self.sign(PRECOMMIT, digest);
        self.cast(PRECOMMIT, vote);
    }

    /// Lines 38 to 41. The record holds the batch too: after a power failure the locks may be its only copies.
    pub(super) fn lock(&mut self, lock: Lock) {
        let is_journaled = mistake!("renewed-lock-not-journaled")
            && self
                .height
                .locked
                .as_ref()
                .is_some_and(|it| it.batch.digest() == lock.batch.digest());
        if !is_journaled && !mistake!("lock-not-journaled") {
            self.core.persist(record::lock(self.height.number), wire::encode(&lock));
        }
        let digest = lock.batch.digest();
        self.height.locked = Some(lock);
        self.precommit(digest);
    }

    /// Signs a proposal or vote in the current round, and journals the position unless a reservation covers it.
    pub(super) fn sign(&mut self, kind: u8, digest: Digest) -> Vote {
        let statement = self.statement(digest);
        self.assert_may_sign(kind, &statement);
        self.position.advance(kind, &statement);
        let is_covered = (self.position.reserves(kind, &statement)
            && !mistake!("reservation-unused"))
            || (kind != PRECOMMIT
                && self.round() > View(0)
                && mistake!("later-prevote-not-journaled"));
        if !is_covered {
            let reserved = self.height.number.plus(RESERVE_AHEAD);
            self.position.reserved = self.position.reserved.max(reserved);
            self.core.persist(record::POSITION, wire::encode(&self.position));
        }
        self.signature(kind, statement)
    }

    /// Sends again the votes that the position held at the start. A proposal is not repeated, since its batch is gone.
    pub(super) fn repeat_votes(&mut self) {
        if (self.position.height, self.position.round) != (self.height.number, self.round()) {
            return;
        }
        for (kind, digest) in self.position.signed().filter(|(kind, _)| *kind >= PREVOTE) {
            reached!("the votes of the position are repeated after a start");
            let vote = self.signature(kind, self.statement(digest));
            self.cast(kind, vote);
        }
    }

    /// The last record of a clean stop: the exact position. Only a reservation that the start found stays, because it
    /// may cover votes that this process does not know.
    pub(super) fn exact_position(&self) -> Record {
        let position = Position { reserved: self.found_reserved, ..self.position };
        Record { key: record::POSITION, bytes: wire::encode(&position), lazy: false }
    }

    /// The message for a prevote or precommit of this replica.
    pub(super) fn vote_message(&self, kind: u8, vote: Vote) -> Message {
        if kind == PREVOTE {
            return Message::Prevote(vote);
        }
        let locked = self.height.locked.as_ref().filter(|_| !vote.statement.is_nil());
        Message::Precommit(Precommit { vote, polka: locked.map(|it| Arc::clone(&it.polka)) })
    }

    /// Sends a vote, and counts it at once: no effect that follows from it can overtake its record.
    fn cast(&mut self, kind: u8, vote: Vote) {
        let message = self.vote_message(kind, vote);
        if kind == PRECOMMIT && mistake!("precommit-before-lock-durable") {
            self.core.send_after(To::Others, message, 0);
            return self.count(self.core.id, kind, vote);
        }
        self.core.send(To::Others, message);
        self.count(self.core.id, kind, vote);
    }

    /// The decoders remember the signature, since it comes back in polkas and certificates.
    pub(super) fn signature(&self, kind: u8, statement: Statement) -> Vote {
        let core = &self.core;
        let vote = Vote::sign(statement, kind, &core.key, &core.cluster);
        if let Some(key) = core.keys.get(&core.id) {
            let covered = statement.covered(&core.cluster, kind);
            core.checked_votes.remember(key, &covered, &vote.signature);
        }
        vote
    }

    pub(super) fn statement(&self, digest: Digest) -> Statement {
        let (epoch, sequence) = (self.core.epoch(), self.height.number);
        Statement { epoch, view: self.round(), sequence, digest }
    }
}
