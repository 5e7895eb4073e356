//! Leadership transfer (thesis §3.10): a leader lets another one lead, so that nobody waits for an election timeout. It does so
//! before it stops, by its operator's order, or because it is far.

use super::message::Message;
use super::proposing::UNEXECUTED_MAX;
use super::{Raft, Role};
use crate::engine::To;
use crate::successors::Fitness;
use conclave_crypto::reached;
use conclave_protocol::candidacy::TransferRefusal;
use conclave_protocol::types::{ReplicaId, Term};

/// A transfer in progress. New requests wait meanwhile.
pub(super) struct Transfer {
    to: ReplicaId,
    /// The leader continues to lead if the transfer has not succeeded by then.
    until_ms: u64,
    asked: bool,
}

impl Raft {
    pub(super) fn on_transfer_order(
        &mut self,
        named: Option<ReplicaId>,
    ) -> Result<(), TransferRefusal> {
        let Role::Leader(leadership) = &self.role else { return Err(TransferRefusal::NotLeading) };
        if named == Some(self.id) {
            self.successors.on_named();
            return Ok(());
        }
        if let Some(named) = named {
            self.successors.check(named)?;
            if !self.keeps_up(leadership, named) {
                return Err(TransferRefusal::Behind(named));
            }
        }
        self.successors.on_order(named);
        Ok(())
    }

    /// Whether this replica has begun a transfer, which has neither failed nor brought a new leader. Its vote may be needed.
    pub(super) fn awaits_successor(&self) -> bool {
        let is_open = if let Role::Leader(leadership) = &self.role {
            leadership.transfer.is_some()
        } else {
            self.leader.is_none()
        };
        is_open && self.successors.nomination().is_some() && self.successors.reaches_quorum()
    }

    pub(super) fn on_transfer_leadership(&mut self) {
        self.transfer_to_one_of(&self.voters().collect::<Vec<_>>());
    }

    /// Lets the one of these voters take over that is best prepared, if any of them is heard.
    pub(super) fn transfer_to_one_of(&mut self, voters: &[ReplicaId]) {
        let (now_ms, timeout_ms) = (self.now_ms, self.distant_timeout_ms());
        let executed = self.executed;
        let Role::Leader(leadership) = &mut self.role else { return };
        let alive = leadership.followers.iter().filter(|(id, _)| voters.contains(id));
        let alive = alive.filter(|(_, it)| now_ms.saturating_sub(it.heard_ms) < timeout_ms / 2);
        if leadership.transfer.is_none()
            // A follower that lost its ledger has the whole log, and may not lead.
            && let Some((to, _)) = alive.max_by_key(|(id, follower)| {
                let has_ledger = follower.decided.0 + UNEXECUTED_MAX >= executed.0;
                let fitness = self.successors.fitness(**id);
                (fitness == Fitness::Named, has_ledger, fitness, follower.matched)
            })
        {
            let (to, until_ms) = (*to, now_ms + timeout_ms);
            leadership.transfer = Some(Transfer { to, until_ms, asked: false });
            leadership.transferred = true;
            self.successors.nominate(to, (self.membership.epoch, self.term.0), timeout_ms);
            self.continue_transfer();
        }
    }

    /// "The prior leader fully updates the target server's log to match its own log", and then tells it
    /// to stand for election.
    pub(super) fn continue_transfer(&mut self) {
        let last = self.log.last().index;
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(transfer) = &mut leadership.transfer else { return };
        let matched = leadership.followers.get(&transfer.to).map(|follower| follower.matched);
        if matched == Some(last) && !transfer.asked {
            transfer.asked = true;
            let to = To::One(transfer.to);
            self.send(to, Message::TimeoutNow { term: self.term });
        }
    }

    pub(super) fn tick_transfer(&mut self) {
        let now_ms = self.now_ms;
        if let Role::Leader(leadership) = &mut self.role {
            leadership.transfer.take_if(|transfer| now_ms >= transfer.until_ms);
        }
        let nomination = self.successors.last_nomination(|_, _| true);
        if nomination.is_some_and(|(_, it)| it.is_named && it.successor == self.id) {
            self.successors.on_named();
        } else if self.successors.should_yield()
            && let Some(successor) = self.nearest_successor()
        {
            reached!("a far leader yields");
            self.successors.on_yield();
            self.transfer_to_one_of(&[successor]);
        }
    }

    /// Of the followers that are willing to lead and keep up, the one that is nearest to a majority.
    fn nearest_successor(&self) -> Option<ReplicaId> {
        let Role::Leader(leadership) = &self.role else { return None };
        let is_fit = |id: &ReplicaId| {
            self.successors.fitness(*id) == Fitness::Willing && self.keeps_up(leadership, *id)
        };
        let distance = |id| Some((self.successors.candidacy_of(id)?.quorum_ms?, id));
        self.voters().filter(is_fit).filter_map(distance).min().map(|(_, id)| id)
    }

    pub(super) fn on_timeout_now(&mut self, from: ReplicaId, term: Term) {
        if self.accepts_transfer(from, term) {
            self.stand_for_election(true);
        }
    }

    /// Returns whether a TIMEOUT-NOW is from this replica's leader, and this replica can take over.
    pub(super) fn accepts_transfer(&mut self, from: ReplicaId, term: Term) -> bool {
        !self.refuses_earlier_term(from, term)
            && term == self.term
            && self.leader == Some(from)
            && self.may_lead()
    }
}
