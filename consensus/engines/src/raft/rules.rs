//! The conditions of the protocol, one small function each. The simulator plants its mistakes here, so that the handlers
//! read as the paper does.

use super::Raft;
use super::message::Position;
use super::record::TermAndVote;
use conclave_crypto::{mistake, simulation};
use conclave_protocol::membership::Member;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::{ReplicaId, Sequence, Term};

/// The shortest election timeout, milliseconds: some ticks.
const ELECTION_TIMEOUT_MIN_MS: u64 = 50;

/// The election timeout that follows from a `view_change_timeout_ms`.
pub(super) fn election_timeout_of(view_change_timeout_ms: u64) -> u64 {
    (view_change_timeout_ms / 2).max(ELECTION_TIMEOUT_MIN_MS)
}

/// A limit in bytes. The simulator's is lower, so that its small batches reach it too.
pub(super) const fn bytes(limit: usize) -> usize {
    if simulation::ENABLED { limit / 2048 } else { limit }
}

impl Raft {
    /// The current term and vote, as they are journaled.
    pub(super) fn term_and_vote(&self) -> TermAndVote {
        let forgotten = match self.vote {
            Some(_) => mistake!("raft-vote-not-durable"),
            None => mistake!("raft-term-not-durable"),
        };
        if forgotten {
            let before = Term(self.term.0.saturating_sub(1));
            return TermAndVote { term: before.max(self.log.last().term), vote: None };
        }
        TermAndVote { term: self.term, vote: self.vote }
    }

    /// How many Persists a message of the current term waits for, if it also depends on the first `persists`.
    pub(super) fn rests_on(&self, persists: u64) -> u64 {
        if mistake!("raft-vote-sent-before-durable") {
            return 0;
        }
        persists.max(self.term_written)
    }

    /// How many Persists APPENDED waits for. It says that the log up to this entry is durable here.
    pub(super) fn durable_after(&self, entries: Sequence) -> u64 {
        if mistake!("raft-appended-before-durable") {
            return 0;
        }
        self.log.written(entries)
    }

    /// How many Persists the next batch waits for before it is executed here.
    pub(super) fn executed_after(&self) -> u64 {
        if mistake!("raft-executed-before-durable") {
            return 0;
        }
        self.delivered_written
    }

    /// §5.2: "each server will vote for at most one candidate in a given term".
    pub(super) fn voted_for_another(&self, candidate: ReplicaId) -> bool {
        self.vote.is_some_and(|vote| vote != candidate) && !mistake!("raft-two-votes")
    }

    /// §5.4.1: whether this replica's log is more up-to-date than one that ends at `last`.
    pub(super) fn is_more_up_to_date_than(&self, last: Position) -> bool {
        last < self.log.last() && !mistake!("raft-vote-for-a-shorter-log")
    }

    /// How many votes win an election.
    pub(super) fn votes_needed(&self) -> usize {
        if mistake!("raft-elected-by-too-few") {
            return (self.majority() - 1).max(1);
        }
        self.majority()
    }

    /// How many replicas must hold an entry before it is committed.
    pub(super) fn copies_needed(&self) -> usize {
        if mistake!("raft-committed-on-too-few") {
            return (self.majority() - 1).max(1);
        }
        self.majority()
    }

    /// §5.4.2: "Only log entries from the leader's current term are committed by counting replicas".
    pub(super) fn is_committed_by_counting(&self, index: Sequence) -> bool {
        self.log.position(index).is_some_and(|entry| entry.term == self.term)
            || mistake!("raft-earlier-term-committed")
    }

    /// §5.3: whether the log holds the entry that the new ones follow.
    pub(super) fn follows_on(&self, previous: Position) -> bool {
        self.log.holds(previous)
            || (mistake!("raft-log-not-compared")
                && self.log.position(previous.index).is_some_and(|it| it.term <= previous.term))
    }

    /// How many replicas confirm that this one leads before it answers a read.
    pub(super) fn confirmations_needed(&self) -> usize {
        if mistake!("raft-read-unconfirmed") {
            return 1;
        }
        self.majority()
    }

    /// The part of an election timeout that a lease may use: followers' clocks may lag by the other half.
    pub(super) fn lease_ms(&self) -> u64 {
        if mistake!("raft-lease-by-the-present-timeout") {
            return self.election_timeout_ms() / 2;
        }
        let timeout_ms = election_timeout_of(self.epochs.last().shortest_timeout_ms);
        if mistake!("raft-lease-too-long") {
            return 2 * timeout_ms;
        }
        timeout_ms / 2
    }

    /// Whether a message is of an earlier term than this replica's, and is to be refused.
    pub(super) fn is_earlier(&self, term: Term) -> bool {
        term < self.term && !mistake!("raft-earlier-leader-heard")
    }

    /// Whether a follower's reply counts. One of an earlier term is about a log that may have been replaced since.
    pub(super) fn is_reply_of_this_term(&self, term: Term) -> bool {
        term == self.term || mistake!("raft-earlier-reply-counted")
    }

    /// Until when this replica votes for nobody after a start: before the start it may have promised a leader to vote
    /// for no other.
    pub(super) fn no_votes_after_start_ms(&self) -> u64 {
        if mistake!("raft-votes-at-once-after-a-start") {
            return 0;
        }
        self.election_timeout_ms()
    }

    /// Whether this replica grants no votes at the moment, except to a successor that its leader named. The leader's
    /// lease relies on that.
    pub(super) fn withholds_votes(&self) -> bool {
        let hears_leader = (self.is_leader() || self.now_ms < self.no_votes_before_ms)
            && !mistake!("raft-votes-while-a-leader-is-heard");
        // Thesis §4.1: a learner grants votes, since the candidate's log may hold its promotion.
        hears_leader || (!self.is_voter(self.id) && mistake!("raft-learner-refuses-votes"))
    }

    /// Whether this replica counts for elections, commits, reads, leases and checkpoints.
    pub(super) fn counts(&self, id: ReplicaId) -> bool {
        self.is_voter(id) || mistake!("raft-learner-counted")
    }

    /// Whether this leader's ledger has executed the whole log, and so knows which change the next block may carry.
    pub(super) fn has_executed_its_log(&self) -> bool {
        self.executed == self.log.last().index || mistake!("raft-change-before-execution")
    }

    /// The voters whose promises elect a relative's candidate: those of the log as it is now, with all changes that were pulled.
    pub(super) fn electorate(&self) -> &[Member] {
        if mistake!("takeover-counts-earlier-voters") {
            return &self.membership.members;
        }
        &self.epochs.last().members
    }
}

/// Thesis §9.6: whether a replica asks who would vote for it before it begins a term.
pub(super) fn asks_before_it_stands() -> bool {
    !mistake!("raft-no-pre-vote")
}

/// Since when a follower has promised its vote to nobody else: since the leader made the heartbeat that the follower
/// answers.
pub(super) fn promised_since_ms(made_ms: u64, answered_ms: u64) -> u64 {
    if mistake!("raft-lease-on-the-wrong-clock") {
        return answered_ms;
    }
    made_ms
}

/// §8: whether a leader knows which entries are committed: it does once the first entry of its own term is.
pub(super) fn knows_what_is_committed(decided: Sequence, first: Sequence) -> bool {
    decided >= first || mistake!("raft-read-before-own-entry")
}

/// Whether a leader that named a successor may still have a lease.
pub(super) fn keeps_its_lease(transferred: bool) -> bool {
    !transferred || mistake!("raft-lease-after-a-transfer")
}

/// §5.3: how many of the entries that came are in the log already.
pub(super) fn known_entries(known: usize) -> usize {
    if mistake!("raft-repeated-entries-replaced") {
        return 0;
    }
    known
}

/// §5.3: the last entry that a follower may take for committed: none beyond those that it knows to be its leader's.
pub(super) fn verified(received: Sequence, last: Sequence) -> Sequence {
    if mistake!("raft-unverified-entry-committed") {
        return last;
    }
    received.min(last)
}

/// Whether entries that were sent and not acknowledged for a while are sent again.
pub(super) fn sends_again(waited_ms: u64, again_ms: u64) -> bool {
    waited_ms >= again_ms && !mistake!("raft-lost-entries-not-sent-again")
}

/// Thesis §4.1: whether a change that another leader's entries replace is no longer in force.
pub(super) fn drops_truncated_changes() -> bool {
    !mistake!("raft-overwritten-change-kept")
}

/// Whether a start takes the voters from the log's last change, and not from the record of its base alone.
pub(super) fn reads_changes_at_start() -> bool {
    !mistake!("raft-changes-forgotten-at-a-start")
}

/// Whether a voter is sent its own removal only once that is executed.
pub(super) fn withholds_removal() -> bool {
    !mistake!("raft-uncommitted-removal-sent")
}

/// Whether a leader lets another one order the change that removes or alters it.
pub(super) fn hands_over_before_its_change() -> bool {
    !mistake!("raft-leader-removes-itself")
}

/// Whether a replacement removes the old voter before it adds the new one.
pub(super) fn removes_first(is_live: bool) -> bool {
    if mistake!("raft-replacement-in-the-wrong-order") {
        return is_live;
    }
    !is_live
}

/// Whether a key or address becomes a voter's only after a majority has stored it.
pub(super) fn awaits_stored_list() -> bool {
    !mistake!("raft-promotion-before-the-list")
}

/// Whether a switch enters the log only with the operator's consent.
pub(super) fn awaits_its_consent() -> bool {
    !mistake!("raft-switch-journaled-without-consent")
}

/// Whether a change can be committed: a majority of its voters is live, and so is a voter that it adds.
pub(super) fn hears_next_voters(live: usize, voters: usize, adds_silent: bool) -> bool {
    (live >= Faults::Crash.of(voters).quorum() && !adds_silent)
        || mistake!("raft-change-without-live-majority")
}
