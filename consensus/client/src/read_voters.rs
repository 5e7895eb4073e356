//! The voters as a client's readers see them. Each reader asks them by rules of its own.

use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;

/// The state of the connection to a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The first attempt to connect has not ended.
    Connecting,
    /// It is connected, and serves these reads.
    Ready,
    /// It is down, or of a release without these reads.
    Unavailable,
}

/// The voters that one reader asks, with the tokens of its questions and the times by which it waits for replies.
pub(crate) struct ReadVoters {
    members: Arc<MemberKeys>,
    /// In the order in which they are preferred, the client's own ones first.
    voters: Vec<(ReplicaId, Reach)>,
    next_token: u64,
    /// All waits follow from this.
    pub(crate) view_change_timeout_ms: u64,
    /// The round-trip time to a quorum.
    pub(crate) round_trip_ms: u64,
    /// When a long transfer last made progress.
    transfer_ms: u64,
}

impl ReadVoters {
    /// None of them is connected yet. `spread` is random, so that clients prefer different voters.
    pub(crate) fn new(
        members: Arc<MemberKeys>,
        view_change_timeout_ms: u64,
        spread: usize,
        first_token: u64,
    ) -> Self {
        let mut voters = connecting(&members);
        voters.rotate_left(spread % members.members().len());
        voters.sort_by_key(|(id, _)| !members.own().contains(*id));
        Self {
            members,
            voters,
            next_token: first_token,
            view_change_timeout_ms,
            round_trip_ms: 0,
            transfer_ms: 0,
        }
    }

    pub(crate) fn members(&self) -> &MemberKeys {
        &self.members
    }

    /// Takes other voters, none of which is connected yet.
    pub(crate) fn set_members(&mut self, members: Arc<MemberKeys>) {
        (self.voters, self.members) = (connecting(&members), members);
        self.prefer(|_| true);
    }

    /// Notes the state of the connection to a voter, and returns the one before; `None` for any other replica.
    pub(crate) fn set_reach(&mut self, voter: ReplicaId, reach: Reach) -> Option<Reach> {
        let (_, known) = self.voters.iter_mut().find(|(id, _)| *id == voter)?;
        Some(std::mem::replace(known, reach))
    }

    /// The voters that can be asked, the preferred ones first.
    pub(crate) fn ready(&self) -> impl Iterator<Item = ReplicaId> {
        self.voters.iter().filter(|(_, reach)| *reach == Reach::Ready).map(|(id, _)| *id)
    }

    /// The voters that can be asked now or once they have connected.
    pub(crate) fn available(&self) -> impl Iterator<Item = ReplicaId> {
        self.voters.iter().filter(|(_, reach)| *reach != Reach::Unavailable).map(|(id, _)| *id)
    }

    /// Whether reads had better wait, because the first attempt to connect to an own replica has not ended.
    pub(crate) fn awaits_own(&self) -> bool {
        let own = self.members.own();
        !own.are_met_by(self.ready()) && own.are_met_by(self.available())
    }

    /// Moves these voters ahead of the others.
    pub(crate) fn prefer(&mut self, is_preferred: impl Fn(ReplicaId) -> bool) {
        self.voters.sort_by_key(|(id, _)| (!self.members.own().contains(*id), !is_preferred(*id)));
    }

    /// Reserves so many tokens in a row, and returns the first.
    pub(crate) fn take_tokens(&mut self, count: usize) -> u64 {
        let first = self.next_token;
        self.next_token += count as u64;
        first
    }

    /// Notes that a connection carried a long transfer at this time.
    pub(crate) fn on_long_transfer(&mut self, at_ms: u64) {
        self.transfer_ms = self.transfer_ms.max(at_ms);
    }

    /// The time from which the wait for a reply counts. Replies may be part of a long transfer, or wait behind it. Far away
    /// they take a round trip, and another one if the voter first awaits a decision.
    pub(crate) fn awaited_since_ms(&self, asked_ms: u64) -> u64 {
        asked_ms.max(self.transfer_ms) + 2 * self.round_trip_ms
    }

    /// The short wait that a voter gets before a reader turns to the others.
    pub(crate) fn hedge_ms(&self) -> u64 {
        self.view_change_timeout_ms.div_ceil(50)
    }
}

fn connecting(members: &MemberKeys) -> Vec<(ReplicaId, Reach)> {
    members.members().iter().map(|member| (member.id, Reach::Connecting)).collect()
}
