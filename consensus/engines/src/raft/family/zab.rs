//! ZAB (Junqueira, Reed and Serafini, "Zab: High-performance broadcast for primary-backup systems", 2011): the replicas first
//! find the best log, and its holder stands for election.
//!
//! The election is ZooKeeper's: each replica tells the others the best candidate that it knows. The candidate that a majority has
//! chosen sends NEW-EPOCH, and ACK-EPOCH ends the discovery. The blank entry is NEW-LEADER, and requests wait until it is
//! decided. Unlike ZooKeeper's, the log holds requests and not changes of state.

use super::super::election::Manner;
use super::message::{Choice, Succession};
use super::takeover::{LeaderChange, Takeover};
use crate::engine::To;
use conclave_crypto::mistake;
use conclave_protocol::types::{ReplicaId, Term};
use std::collections::BTreeMap;

/// Each round in one term lasts a timeout longer than the one before, up to this many timeouts, so that a slow round trip
/// eventually fits.
const ROUND_TIMEOUTS_MAX: u64 = 8;

/// The election of one replica.
#[derive(Default)]
pub(super) struct Zab {
    /// A new round forgets all choices, since the best replica may have died.
    round: u64,
    /// This replica's term, and how many rounds it has begun in it.
    begun: (Term, u64),
    /// The best candidate that this replica knows in this round.
    choice: Option<Choice>,
    /// The term and the choice of each replica that was heard in this round, this one included.
    heard: BTreeMap<ReplicaId, (Term, Option<Choice>)>,
}

impl LeaderChange for Zab {
    fn manner(&self) -> Manner {
        Manner { holds_elections: false, waits_at_random: false, proposes_at_once: false }
    }

    fn on_timeout(&mut self, replica: &mut Takeover<'_>) {
        if self.round == 0 || !mistake!("zab-one-round") {
            self.begin_round(replica, self.round.saturating_add(1));
        }
        self.notify(replica, To::Others);
        self.count(replica);
    }

    fn repeat(&mut self, replica: &mut Takeover<'_>) {
        if replica.polls() {
            self.notify(replica, To::Others);
        }
    }

    fn on_message(&mut self, replica: &mut Takeover<'_>, from: ReplicaId, message: &Succession) {
        let Succession::Notification { term, round, choice } = *message else { return };
        if !replica.polls() {
            return replica.raft.stand_instead();
        }
        if round < self.round {
            return self.notify(replica, To::One(from));
        }
        let before = (self.round, self.choice);
        if round > self.round {
            self.begin_round(replica, round);
        }
        self.choice = self.choice.max(choice);
        let is_new = self.heard.insert(from, (term, choice)).is_none();
        if (self.round, self.choice) != before {
            self.notify(replica, To::Others);
        } else if is_new {
            // The sender may have ignored this replica's message, if that arrived before the sender's own timeout.
            self.notify(replica, To::One(from));
        }
        self.count(replica);
    }
}

impl Zab {
    fn begin_round(&mut self, replica: &mut Takeover<'_>, round: u64) {
        let choice = replica.may_stand().then(|| (replica.raft.log.last(), replica.raft.id));
        let raft = &mut *replica.raft;
        let earlier = if self.begun.0 == raft.term { self.begun.1 } else { 0 };
        raft.restart_election_timer();
        raft.election_due_ms += earlier.min(ROUND_TIMEOUTS_MAX - 1) * raft.election_timeout_ms();
        *self = Self { round, begun: (raft.term, earlier + 1), choice, heard: BTreeMap::new() };
    }

    fn notify(&mut self, replica: &mut Takeover<'_>, to: To) {
        let (term, round, choice) = (replica.raft.term, self.round, self.choice);
        self.heard.insert(replica.raft.id, (term, choice));
        replica.send(to, Succession::Notification { term, round, choice });
    }

    /// Stands if a majority has chosen this replica, for a term above all that it has heard of.
    fn count(&self, replica: &mut Takeover<'_>) {
        let is_chosen =
            |choice: Option<Choice>| choice.is_some_and(|(_, id)| id == replica.raft.id);
        let supporters = self.heard.iter().filter(|(_, (_, choice))| is_chosen(*choice));
        let has_won = is_chosen(self.choice) && replica.is_majority(supporters.map(|(id, _)| id));
        let newest = self.heard.values().map(|(term, _)| *term).max().unwrap_or_default();
        if has_won && replica.stand(newest.next()) {
            replica.claim();
        }
    }
}
