//! Assertions on the engine's state, which stay on in release builds.
//!
//! No message of a peer or client can break them: they relate only what this replica has done itself. If a bug breaks
//! one, the replica stops before it sends anything of that step.

use super::{Raft, Role};
use conclave_crypto::mistake;
use conclave_protocol::types::{ReplicaId, Sequence, Term};

/// The state before a step, which the step may only move forward.
pub(super) struct Before {
    term: Term,
    vote: Option<ReplicaId>,
    /// The end of the log, if this replica led.
    led_through: Option<Sequence>,
}

impl Raft {
    pub(super) fn before_step(&self) -> Before {
        Before { term: self.term, vote: self.vote, led_through: self.leads_through() }
    }

    /// After every step: Figure 2's rules for the term and the vote, and Figure 3's Leader Append-Only.
    pub(super) fn assert_step(&self, before: &Before) {
        // The simulator's own check has to catch that mistake.
        let is_monotonic = self.term >= before.term || mistake!("raft-earlier-leader-heard");
        assert!(is_monotonic, "the term falls from {}: {self}", before.term);
        if self.term == before.term {
            assert!(
                before.vote.is_none() || before.vote == self.vote,
                "two votes in one term: {self}"
            );
            let ends = before.led_through.zip(self.leads_through());
            assert!(ends.is_none_or(|(was, is)| was <= is), "a leader's log shrinks: {self}");
        }
        if self.leads_through().is_some() {
            assert_eq!(self.vote, Some(self.id), "a leader without its own vote: {self}");
            assert_eq!(self.leader, Some(self.id), "a leader that follows another: {self}");
        }
        assert!(self.delivered <= self.decided, "an undecided batch is delivered: {self}");
        assert!(self.decided <= self.log.last().index, "decided beyond the log: {self}");
        assert!(
            self.term_written <= self.persists,
            "the term waits for a record that was never emitted: {self}"
        );
    }

    fn leads_through(&self) -> Option<Sequence> {
        matches!(self.role, Role::Leader(_)).then(|| self.log.last().index)
    }
}
