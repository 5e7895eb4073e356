//! Assertions on the engine's state, which stay on in release builds.
//!
//! No message of a peer or client can break them, even if more than f replicas lie: they relate only what this replica
//! has checked or made itself. If a bug breaks one, the replica stops before it sends anything of that step.

use super::Tendermint;
use super::message::PRECOMMIT;
use conclave_protocol::statements::certificate::Statement;

impl Tendermint {
    /// After every step: the height lies above the stable checkpoint and every decision, and not below a signed vote.
    pub(super) fn assert_order(&self) {
        let (height, position) = (self.height.number, &self.position);
        assert!(height > self.core.low, "a height below the window: {self}");
        assert!(height >= position.height, "below the position: {self}");
        let decided = self.decisions.last_key_value();
        assert!(decided.is_none_or(|(last, _)| *last < height), "a decided height is open: {self}");
    }

    /// Before a proposal or vote is signed: it lies above the position, and is none that a restart may have forgotten.
    pub(super) fn assert_may_sign(&self, kind: u8, statement: &Statement) {
        assert!(self.position.is_before(kind, statement), "a vote below the position: {self}");
        assert!(kind == PRECOMMIT || !self.abstains(), "a vote in a reserved round: {self}");
        assert!(self.core.in_window(statement.sequence), "a vote outside the window: {self}");
    }

    /// After every step: all proofs of the height are its own, and no sender has more than its share of memory.
    pub(super) fn assert_height(&self) {
        let height = &self.height;
        let is_own = |it: &Statement| (it.epoch, it.sequence) == (self.core.epoch(), height.number);
        for lock in height.locked.iter().chain(&height.valid) {
            assert!(is_own(&lock.polka.statement), "a polka of another height: {self}");
            assert_eq!(
                lock.polka.statement.digest,
                lock.batch.digest(),
                "a polka of another batch: {self}"
            );
        }
        if let Some(locked) = &height.locked {
            assert!(
                Some(locked.polka.round()) <= height.valid_round(),
                "the valid value is older than the lock: {self}"
            );
        }
        if let Some(proposal) = &height.round.proposal {
            assert!(is_own(&proposal.vote.statement), "a proposal of another height: {self}");
            assert_eq!(
                proposal.vote.statement.view,
                self.round(),
                "a proposal of another round: {self}"
            );
        }
        if let Some(certificate) = &height.certificate {
            assert!(is_own(&certificate.statement), "a certificate of another height: {self}");
            assert!(!certificate.statement.is_nil(), "nil is decided: {self}");
        }
        assert!(
            height.tally.rounds() <= 2 * height.tally.senders(),
            "more than two rounds of a sender: {self}"
        );
    }
}
