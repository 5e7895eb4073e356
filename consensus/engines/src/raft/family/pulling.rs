//! How a candidate gets the best log among the replicas that have promised to follow it.
//!
//! It asks for the entries after the last one that both logs may share, a part at a time, and takes them as a follower
//! takes an APPEND. But the source is not a leader, so the candidate acknowledges nothing, and learns of no decision.

use super::super::leading::APPEND_BYTES_MAX;
use super::super::message::{Append, Position};
use super::message::Succession;
use super::takeover::{Pull, Takeover};
use crate::engine::To;
use conclave_crypto::{mistake, reached};
use conclave_protocol::types::{ReplicaId, Sequence, Term};

impl Takeover<'_> {
    /// Asks this replica for its log, unless it is asked already.
    pub(super) fn pull_from(&mut self, source: ReplicaId) {
        if self.state.candidacy.pull.is_none_or(|pull| pull.source != source) {
            self.pull(Pull { source, after: self.raft.log.last() });
        }
    }

    /// Repeats the question. Entries that are still in flight are not sent twice.
    pub(super) fn pull_again(&mut self) {
        if let Some(pull) = self.state.candidacy.pull.filter(|_| self.is_candidate()) {
            self.pull(pull);
        }
    }

    fn pull(&mut self, pull: Pull) {
        self.state.candidacy.pull = Some(pull);
        let Pull { source, after } = pull;
        self.send(To::One(source), Succession::Pull { term: self.raft.term, after });
    }

    pub(super) fn on_pull(&mut self, from: ReplicaId, term: Term, after: Position) {
        // In a later term, this log may differ from the one that the promise described.
        if (self.raft.term, self.raft.vote) != (term, Some(from)) {
            return;
        }
        let shared = self.raft.log.last_possible(after).index;
        let answer = match self.raft.log.entries(shared.next(), APPEND_BYTES_MAX) {
            Some((previous, entries)) => {
                let append = Append { term, previous, entries, executed: Sequence(0) };
                Succession::Pulled { after, append }
            }
            None => Succession::Dropped { term, after },
        };
        self.send(To::One(from), answer);
    }

    /// Whether this replica waits for such an answer. After its candidacy it may have acknowledged other entries to a leader.
    fn awaits(&self, source: ReplicaId, term: Term, after: Position) -> bool {
        (self.is_candidate()
            && term == self.raft.term
            && self.state.candidacy.pull == Some(Pull { source, after }))
            || mistake!("takeover-late-entries-taken")
    }

    pub(super) fn on_pulled(&mut self, source: ReplicaId, after: Position, append: Append) {
        if !self.awaits(source, append.term, after)
            || self.raft.has_enough_to_execute()
            || !self.raft.accepts_history(source, &append)
        {
            return;
        }
        let Append { previous, entries, .. } = append;
        if entries.iter().any(|entry| self.raft.unconsented_switch(entry).is_some()) {
            reached!("a candidate pulls no switch without its operator's consent");
            self.give_up();
        } else if !self.raft.log.holds(previous) {
            reached!("a candidate searches for the last entry that it shares");
            self.pull(Pull { source, after: self.raft.log.last_possible(previous) });
        } else if !entries.is_empty() {
            reached!("a candidate pulls entries");
            self.raft.replace_from(previous.index.next(), entries);
            self.raft.restart_election_timer();
            self.state.candidacy.pull = None;
        }
    }

    pub(super) fn on_dropped(&mut self, source: ReplicaId, term: Term, after: Position) {
        if self.awaits(source, term, after) {
            reached!("a candidate is too far behind to pull");
            self.give_up();
        }
    }
}
