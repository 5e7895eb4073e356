//! Replicas without a vote: learners, observers and leavers.
//!
//! Such a replica runs the same engine as a voter. It counts the voters' COMMITs and CHECKPOINTs, enters their views,
//! fetches what it lacks and forwards requests, but signs nothing. The same holds for a process whose key is not the
//! one that the epoch names for its id.
//!
//! A leaver may be the only correct replica that has the certificate of its epoch's end, because a liar sent its
//! CHECKPOINT to no other. So it stays, and the others stay connected to it, until a quorum of the new members has
//! executed that end.

use super::{BODIES_AHEAD, Core, Hooks};
use conclave_crypto::{mistake, reached};
use conclave_protocol::engine_status::ReplicaRole;
use conclave_protocol::membership::{Member, Membership};
use conclave_protocol::roster::{LearnerStage, Roster};
use conclave_protocol::types::ReplicaId;

/// A replica that is no longer needed stays a peer for this long, so that it learns of that too. Milliseconds.
const FAREWELL_MS: u64 = 5_000;

/// The part that this replica has in the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Seat {
    /// It has had no vote so far. Its ledger may not even have reached its admission.
    #[default]
    Following,
    /// The epoch names its id and its key.
    Voting,
    /// The epoch names its id with another key.
    OtherKey,
    /// It was a voter, and may still be needed.
    Leaving,
    /// It was removed, and is no longer needed.
    Removed,
}

/// This replica's seat, and the peers that have lost theirs.
#[derive(Default)]
pub(super) struct Seats {
    own: Seat,
    /// The entries that the last changes removed or altered, each with the time until which it stays a peer. An entry
    /// has no such time while it is needed.
    former: Vec<(Member, Option<u64>)>,
}

impl<E: Hooks> Core<E> {
    /// Whether the epoch in force gives a vote to this replica's id and key.
    pub(crate) fn is_voter(&self) -> bool {
        self.seats.own == Seat::Voting
    }

    /// Whether the epoch in force lists this replica's id with another key.
    pub(super) fn has_other_key(&self) -> bool {
        self.seats.own == Seat::OtherKey
    }

    /// Finds this replica's seat in the epoch in force.
    pub(super) fn take_seat(&mut self) {
        let is_own =
            |member: &Member| member.key == self.key.public() || mistake!("rotated-key-signs-on");
        self.seats.own = match (self.membership.member(self.id), self.seats.own) {
            (Some(member), _) if is_own(member) => Seat::Voting,
            (Some(_), _) => Seat::OtherKey,
            (None, Seat::Voting | Seat::OtherKey) => Seat::Leaving,
            (None, seat @ (Seat::Following | Seat::Leaving | Seat::Removed)) => seat,
        };
    }

    /// This replica's role. `voting` is the one that the engine gives it while it has a vote and its journal.
    pub(crate) fn role(&self, voting: ReplicaRole) -> ReplicaRole {
        let observes =
            self.roster.learner(self.id).is_some_and(|it| it.stage == LearnerStage::Observing);
        match self.seats.own {
            Seat::Removed => ReplicaRole::Removed,
            Seat::Leaving => ReplicaRole::Observer,
            Seat::Following if observes => ReplicaRole::Observer,
            Seat::Following | Seat::Voting | Seat::OtherKey if self.rolled_back => {
                ReplicaRole::RolledBack
            }
            Seat::Following | Seat::Voting | Seat::OtherKey if self.rejoining() => {
                ReplicaRole::Rejoining
            }
            Seat::Following | Seat::OtherKey => ReplicaRole::Learner,
            Seat::Voting => voting,
        }
    }

    /// The replicas with which this one keeps connections.
    pub(crate) fn peers(&self) -> Vec<Member> {
        let mut peers = Vec::new();
        for member in self.known_replicas() {
            if !peers.contains(member) {
                peers.push(member.clone());
            }
        }
        peers
    }

    /// Whether this replica is one of [`Self::peers`].
    pub(crate) fn knows(&self, id: ReplicaId) -> bool {
        self.known_replicas().any(|replica| replica.id == id)
    }

    /// An entry may come more than once.
    pub(crate) fn known_replicas(&self) -> impl Iterator<Item = &Member> {
        // The roster of an earlier epoch may name voters that have left since.
        let roster = Some(&self.roster).filter(|roster| roster.epoch >= self.epoch());
        let next = roster.into_iter().flat_map(|roster| {
            let pending = roster.pending.iter().flat_map(|configure| &configure.members);
            roster.configuration.members.iter().chain(pending)
        });
        let learners = self.roster.learners.iter().map(|learner| &learner.member);
        let former = self.seats.former.iter().map(|(member, _)| member);
        self.membership.members.iter().chain(learners).chain(next).chain(former)
    }

    /// Whether this is a learner that could vote at once: it hears a quorum that is not far ahead, and has its whole
    /// journal.
    pub(crate) fn is_ready_to_vote(&self) -> bool {
        if self.is_voter() {
            return false;
        }
        let is_near = |voter: &ReplicaId| {
            self.recent_report(*voter).is_some_and(|report| {
                report.epoch <= self.epoch() && report.decided <= self.executed.plus(BODIES_AHEAD)
            })
        };
        let near = self.membership.ids().filter(is_near).count() >= self.sizes().quorum()
            && self.roster.epoch == self.epoch()
            && !self.checkpoints.stands_still();
        let has_journal = !self.rejoining() && !self.rolled_back;
        (near || mistake!("learner-ready-far-behind"))
            && (has_journal || mistake!("learner-ready-without-journal"))
    }

    /// Keeps the members of the epoch that ended as peers. The leavers of earlier epochs are no longer needed, since a
    /// quorum has executed that whole epoch.
    pub(super) fn note_leavers(&mut self, before: &Membership) {
        self.release_leavers();
        let gone = before.members.iter().filter(|it| !self.membership.members.contains(it));
        self.seats.former.extend(gone.map(|member| (member.clone(), None)));
    }

    /// Notes the learners and observers that the roster has dropped without giving them a vote.
    pub(super) fn note_dropped_learners(&mut self, before: &Roster) {
        // A ledger that had diverged may continue from a state before their admission.
        if self.roster.height <= before.height {
            return;
        }
        let stays = |id: ReplicaId| {
            self.roster.learner(id).is_some()
                || self.roster.configuration.members.iter().any(|member| member.id == id)
        };
        for learner in before.learners.iter().filter(|learner| !stays(learner.member.id)) {
            self.seats.former.push((learner.member.clone(), Some(self.now_ms + FAREWELL_MS)));
            if learner.member.id == self.id && self.seats.own == Seat::Following {
                self.seats.own = Seat::Removed;
            }
        }
    }

    /// Forgets after a start the leavers that are known not to be needed. They had their time to learn of it.
    pub(super) fn recover_leavers(&mut self) {
        let are_needed = self.low == self.base;
        self.seats.former.retain(|(_, until_ms)| are_needed && until_ms.is_none());
    }

    pub(super) fn tick_leavers(&mut self) {
        let now_ms = self.now_ms;
        self.seats.former.retain(|(_, until_ms)| until_ms.is_none_or(|until| now_ms < until));
        let leaves = self.seats.own == Seat::Leaving;
        let waits = leaves || self.seats.former.iter().any(|(_, until_ms)| until_ms.is_none());
        if waits && (self.has_quorum_executed_base() || mistake!("leaver-exits-at-once")) {
            reached!("a leaver is no longer needed");
            self.release_leavers();
            if leaves {
                self.seats.own = Seat::Removed;
            }
        }
    }

    fn release_leavers(&mut self) {
        for (_, until_ms) in &mut self.seats.former {
            until_ms.get_or_insert(self.now_ms + FAREWELL_MS);
        }
    }

    /// Whether a quorum has entered this epoch and executed the end of the one before. At least f+1 of them tell the
    /// truth, and can help the others.
    fn has_quorum_executed_base(&self) -> bool {
        let has_executed = |voter: &ReplicaId| {
            if *voter == self.id {
                return self.executed >= self.base;
            }
            let report = self.recent_report(*voter);
            report.is_some_and(|it| it.epoch >= self.epoch() && it.executed >= self.base)
        };
        self.low > self.base
            || self.membership.ids().filter(has_executed).count() >= self.sizes().quorum()
    }
}
