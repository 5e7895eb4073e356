//! Thesis §4: the leader's part in changes of voters, limits and the cluster's version.
//!
//! A change is in force as soon as it is appended, but execution decides whether it is permitted. So the leader holds
//! new requests until it has executed its whole log, and appends only a change that its ledger offers as the next block.
//! The log then ends with an entry of the leader's own term, and the change before is committed: there is one change at
//! a time, and majorities before and after it have a voter in common.

use super::leading::Leadership;
use super::proposing::UNEXECUTED_MAX;
use super::rules::{
    awaits_stored_list, hands_over_before_its_change, hears_next_voters, removes_first,
};
use super::{Raft, Role};
use conclave_crypto::reached;
use conclave_protocol::membership::Member;
use conclave_protocol::message::{Batch, BatchChange, Configure};
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::{ReplicaId, Timestamp};
use conclave_protocol::version::Switch;
use std::sync::Arc;

/// A leader whose successor did not take over tries again after this many election timeouts. Requests wait for one of
/// them each time.
const HAND_OVER_AGAIN_TIMEOUTS: u64 = 8;

/// The next thing that a leader does for a change.
enum LeaderStep<'a> {
    Switch(&'a Switch),
    Configure(&'a Configure),
    /// The change has to be ordered by one of these voters.
    HandOver(Vec<ReplicaId>),
}

impl Raft {
    /// Goes on with the next change, and returns whether new requests have to wait for it.
    pub(super) fn order_change(&mut self) -> bool {
        let Role::Leader(leadership) = &self.role else { return false };
        let Some(step) = self.next_step(leadership) else { return false };
        let (timestamp, change) = match step {
            LeaderStep::HandOver(successors) => {
                self.hand_over_for_change(&successors);
                return false;
            }
            LeaderStep::Switch(_) | LeaderStep::Configure(_) if !self.has_executed_its_log() => {
                return true;
            }
            LeaderStep::Switch(switch) => (self.wall, BatchChange::Version(switch.clone())),
            // The block takes its parent's time, so nothing expires between the ledger's offer and the change.
            LeaderStep::Configure(configure) => {
                (Timestamp(0), BatchChange::Configure(configure.clone()))
            }
        };
        self.append_batch(Arc::new(Batch::new(timestamp, false, Some(change), Vec::new())));
        // Fewer voters may have to confirm the reads that wait.
        self.finish_reading();
        false
    }

    fn next_step<'a>(&'a self, leadership: &Leadership) -> Option<LeaderStep<'a>> {
        let next_epoch = self.epochs.deciding(self.log.last().index.next());
        if leadership.transfer.is_some() || self.roster.epoch != next_epoch {
            return None;
        }
        let switch =
            self.consenting.switch.iter().filter_map(|it| self.switch_step(leadership, it));
        let pending = self.roster.pending.chunk_by(|one, next| one.pending == next.pending);
        let ways = pending.filter_map(|ways| self.choose(leadership, ways));
        let mut steps = switch.chain(ways.filter_map(|it| self.configure_step(leadership, it)));
        steps.find(|it| {
            !matches!(it, LeaderStep::HandOver(_)) || self.now_ms >= leadership.hand_over_ms
        })
    }

    /// Voters without their consent do not acknowledge a switch, so the others must be a majority that is heard.
    fn switch_step<'a>(
        &self,
        leadership: &Leadership,
        switch: &'a Switch,
    ) -> Option<LeaderStep<'a>> {
        let consenting = || self.voters().filter(|id| switch.has_consent_of(*id));
        let live = consenting().filter(|id| self.keeps_up(leadership, *id)).count();
        if live < self.majority() {
            None
        } else if switch.version <= self.consented() {
            Some(LeaderStep::Switch(switch))
        } else {
            Some(LeaderStep::HandOver(consenting().collect()))
        }
    }

    /// Chooses the first step of a replacement. A silent voter is removed first: with the new voter beside it, the
    /// majority would grow while no more replicas reply. A live one is removed last, so that as many faults are
    /// tolerated all the time.
    fn choose<'a>(&self, leadership: &Leadership, ways: &'a [Configure]) -> Option<&'a Configure> {
        let size = |way: &&Configure| way.members.len();
        let (shrunk, grown) = (ways.iter().min_by_key(size)?, ways.iter().max_by_key(size)?);
        let leaver = self.voters().find(|id| shrunk.members.iter().all(|it| it.id != *id));
        let Some(leaver) = leaver.filter(|_| ways.len() > 1) else { return Some(grown) };
        if !removes_first(self.keeps_up(leadership, leaver)) {
            return Some(grown);
        }
        // A new leader has not heard all live voters yet.
        (self.now_ms >= leadership.since_ms + self.election_timeout_ms()).then_some(shrunk)
    }

    fn configure_step<'a>(
        &self,
        leadership: &Leadership,
        next: &'a Configure,
    ) -> Option<LeaderStep<'a>> {
        let present = &self.epochs.last().members;
        let is_live = |member: &Member| self.keeps_up(leadership, member.id);
        let live = next.members.iter().filter(|member| is_live(member)).count();
        let adds_silent = next.members.iter().any(|it| !self.is_voter(it.id) && !is_live(it));
        let new_entry = next.members.iter().find(|member| !present.contains(member));
        let is_unknown = |member: &Member| !self.is_known_enough(leadership, member.id, next);
        if !hears_next_voters(live, next.members.len(), adds_silent)
            || (new_entry.is_some_and(is_unknown) && awaits_stored_list())
        {
            return None;
        }
        // A leader that is removed, or that restarts with another key or address, would leave the cluster without one.
        let changes_leader =
            present.iter().any(|it| it.id == self.id && !next.members.contains(it));
        if changes_leader && present.len() > 1 && hands_over_before_its_change() {
            return Some(LeaderStep::HandOver(self.voters().collect()));
        }
        Some(LeaderStep::Configure(next))
    }

    /// Whether this is the leader, or a follower that replied lately and is near the end of the log.
    pub(super) fn keeps_up(&self, leadership: &Leadership, id: ReplicaId) -> bool {
        id == self.id
            || leadership.followers.get(&id).is_some_and(|follower| {
                self.now_ms.saturating_sub(follower.heard_ms) < self.election_timeout_ms() / 2
                    && follower.matched.0 > 0
                    && follower.matched.0 + UNEXECUTED_MAX >= self.decided.0
            })
    }

    /// Whether every majority of the next voters has one that knows the new key and address of this replica and can tell
    /// the rest (`peers`). The replica itself cannot, since they would refuse its connection.
    fn is_known_enough(&self, leadership: &Leadership, id: ReplicaId, next: &Configure) -> bool {
        let height = self.peers.list.height;
        let has_list = |voter: &ReplicaId| {
            leadership.followers.get(voter).is_some_and(|it| it.list_stored >= height)
        };
        let others = self.voters().filter(|voter| ![self.id, id].contains(voter));
        let unaware = others.filter(|voter| !has_list(voter)).count();
        unaware == 0 || unaware + 1 < Faults::Crash.of(next.members.len()).quorum()
    }

    fn hand_over_for_change(&mut self, successors: &[ReplicaId]) {
        reached!("a leader hands over before a change that it cannot order");
        let again_ms = self.now_ms + HAND_OVER_AGAIN_TIMEOUTS * self.election_timeout_ms();
        if let Role::Leader(leadership) = &mut self.role {
            leadership.hand_over_ms = again_ms;
        }
        self.transfer_to_one_of(successors);
    }
}
