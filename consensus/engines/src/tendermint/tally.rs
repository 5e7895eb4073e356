//! The prevotes and precommits of one height.
//!
//! For each sender it keeps two rounds: the current one, and the highest that the sender has reached. So a sender that
//! votes in a million rounds takes no more memory than a correct one.

use super::message::{PRECOMMIT, PREVOTE, PROPOSAL};
use conclave_crypto::mistake;
use conclave_crypto::signature::Signature;
use conclave_protocol::statements::certificate::{Statement, Vote};
use conclave_protocol::types::{ReplicaId, View};
use std::collections::BTreeMap;

/// The votes of one sender in one round.
#[derive(Default)]
struct Votes {
    prevote: Option<Vote>,
    precommit: Option<Vote>,
}

impl Votes {
    fn get(&self, kind: u8) -> Option<&Vote> {
        if kind == PRECOMMIT { self.precommit.as_ref() } else { self.prevote.as_ref() }
    }
}

/// The votes of one height, by sender and round. This replica's own are among them.
#[derive(Default)]
pub(super) struct Tally(BTreeMap<ReplicaId, BTreeMap<View, Votes>>);

impl Tally {
    /// Counts a vote while this replica is in round `current`. A proposal only shows that its sender reached its round.
    pub(super) fn insert(&mut self, sender: ReplicaId, kind: u8, vote: Vote, current: View) {
        let rounds = self.0.entry(sender).or_default();
        let votes = rounds.entry(vote.statement.view).or_default();
        match kind {
            PREVOTE => votes.prevote = Some(vote),
            PRECOMMIT => votes.precommit = Some(vote),
            _ => {}
        }
        let highest = highest(rounds);
        rounds.retain(|round, _| *round == current || *round == highest);
    }

    /// The number of rounds that are kept, summed over the senders.
    pub(super) fn rounds(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    /// A sender's prevote or precommit of this round.
    pub(super) fn get(&self, sender: ReplicaId, round: View, kind: u8) -> Option<&Vote> {
        self.0.get(&sender)?.get(&round)?.get(kind)
    }

    /// The prevotes or precommits of a round, in id order.
    pub(super) fn of_round(
        &self,
        round: View,
        kind: u8,
    ) -> impl Iterator<Item = (ReplicaId, &Vote)> {
        self.0.iter().filter_map(move |(id, rounds)| Some((*id, rounds.get(&round)?.get(kind)?)))
    }

    /// The votes of a sender in the highest round that it has reached, with their kinds.
    pub(super) fn newest(&self, sender: ReplicaId) -> impl Iterator<Item = (u8, &Vote)> {
        let votes = self.0.get(&sender).and_then(|rounds| rounds.values().next_back());
        [PREVOTE, PRECOMMIT].into_iter().filter_map(move |kind| Some((kind, votes?.get(kind)?)))
    }

    /// The highest round that a sender has reached, and the kind of its last message there.
    pub(super) fn last_step(&self, sender: ReplicaId) -> Option<(View, u8)> {
        let kind = self.newest(sender).last().map_or(PROPOSAL, |(kind, _)| kind);
        Some((highest(self.0.get(&sender)?), kind))
    }

    /// The signatures of exactly `quorum` senders under this statement, if so many voted for it.
    pub(super) fn quorum_for(
        &self,
        kind: u8,
        statement: &Statement,
        quorum: usize,
    ) -> Option<Vec<(ReplicaId, Signature)>> {
        let equal =
            self.of_round(statement.view, kind).filter(|(_, it)| it.statement == *statement);
        let signatures: Vec<_> =
            equal.map(|(id, vote)| (id, vote.signature)).take(quorum).collect();
        (signatures.len() == quorum).then_some(signatures)
    }

    /// How many senders voted nil in this step of a round.
    pub(super) fn nil(&self, round: View, kind: u8) -> usize {
        self.of_round(round, kind).filter(|(_, vote)| vote.statement.is_nil()).count()
    }

    /// How many senders have reached this step of a round, or a later step or round. The paper counts votes, but a
    /// replica that restarted or fell behind may pass a step without a vote.
    pub(super) fn reached(&self, round: View, kind: u8) -> usize {
        if mistake!("only-votes-of-the-step-counted") {
            return self.of_round(round, kind).count();
        }
        let has_reached = |votes: &Votes| votes.get(kind).is_some() || votes.precommit.is_some();
        let senders = self.0.values();
        senders.filter(|it| highest(it) > round || it.get(&round).is_some_and(has_reached)).count()
    }

    /// How many senders were heard at this height, in any round.
    pub(super) fn senders(&self) -> usize {
        self.0.len()
    }

    /// The highest round above `current` that so many senders have reached.
    pub(super) fn round_reached_by(&self, senders: usize, current: View) -> Option<View> {
        let mut rounds: Vec<View> =
            self.0.values().map(highest).filter(|it| *it > current).collect();
        rounds.sort_unstable();
        rounds.into_iter().nth_back(senders.checked_sub(1)?)
    }
}

fn highest(rounds: &BTreeMap<View, Votes>) -> View {
    rounds.last_key_value().map_or(View(0), |(round, _)| *round)
}
