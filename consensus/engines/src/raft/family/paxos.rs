//! Paxos (Lamport, "Paxos Made Simple", 2001): any replica may stand for election, with a ballot that no other replica uses.
//!
//! PREPARE and PROMISE are phase 1, which runs once for the whole log. Each APPEND is a phase 2. As in Sequence Paxos (Ng, Haridi
//! and Carbone, "Omni-Paxos", 2023), prefixes of a log are decided and not single slots. The paper leaves open who stands for
//! election. Here a replica stands after a random wait, if a majority has also lost contact with the leader.

use super::super::Raft;
use super::super::election::Manner;
use super::message::Succession;
use super::takeover::{LeaderChange, Takeover};
use crate::engine::To;
use conclave_crypto::mistake;
use conclave_protocol::types::{ReplicaId, Term};
use std::collections::BTreeSet;

/// The poll of one replica.
#[derive(Default)]
pub(super) struct Paxos {
    /// The replicas that miss the leader, this one included.
    agreed: BTreeSet<ReplicaId>,
}

impl LeaderChange for Paxos {
    fn manner(&self) -> Manner {
        Manner { holds_elections: false, ..Manner::RAFT }
    }

    fn on_timeout(&mut self, replica: &mut Takeover<'_>) {
        self.agreed = BTreeSet::from([replica.raft.id]);
        self.repeat(replica);
        self.count(replica);
    }

    fn repeat(&mut self, replica: &mut Takeover<'_>) {
        if replica.polls() && replica.may_stand() {
            let (term, ballot) = (replica.raft.term, self.next_term(replica.raft));
            replica.send(To::Others, Succession::Poll { term, ballot });
        }
    }

    fn on_message(&mut self, replica: &mut Takeover<'_>, from: ReplicaId, message: &Succession) {
        if let Succession::Poll { term, ballot } = *message
            && !replica.raft.refuses_earlier_term(from, term)
        {
            replica.send(To::One(from), Succession::Polled { ballot });
        } else if *message == (Succession::Polled { ballot: self.next_term(replica.raft) }) {
            self.agreed.insert(from);
            self.count(replica);
        }
    }

    /// Proposers draw their ballots from disjoint sets (§2.5): the k-th of n voters has those that are k modulo n.
    fn next_term(&self, raft: &Raft) -> Term {
        let voters = (raft.voters().count() as u64).max(1);
        let own = raft.voters().take_while(|id| *id != raft.id).count() as u64;
        let next = raft.term.next().0;
        Term(next.saturating_add((own + voters - next % voters) % voters))
    }
}

impl Paxos {
    fn count(&self, replica: &mut Takeover<'_>) {
        let has_majority = replica.is_majority(&self.agreed) || mistake!("paxos-no-poll");
        if replica.polls() && has_majority && replica.stand(self.next_term(replica.raft)) {
            replica.claim();
        }
    }
}
