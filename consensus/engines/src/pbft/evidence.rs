//! Proves a primary faulty: for two proposals in one slot, or for a NEW-VIEW that does not follow from its V.

use super::Pbft;
use super::message::Message;
use crate::byzantine::accusing::two_votes;
use crate::engine::{Reject, To};
use conclave_protocol::evidence::Evidence;
use conclave_protocol::kind;
use conclave_protocol::statements::certificate::{Statement, Vote};
use conclave_protocol::statements::prepared::primary;
use conclave_protocol::statements::view_change::{NewView, Sealed, ViewChange};
use conclave_protocol::types::{ReplicaId, Sequence};
use std::sync::Arc;

/// Evidence that a NEW-VIEW does not follow from its V. `changes` has V in the order in which the NEW-VIEW names it.
pub(super) fn unfounded_new_view<'a>(
    leader: ReplicaId,
    new_view: &Sealed<NewView>,
    changes: impl Iterator<Item = &'a Arc<Sealed<ViewChange>>>,
) -> Evidence {
    use conclave_crypto::signature::Signable;
    let value = new_view.value();
    let statement = (value.body(), new_view.signed.signature);
    let basis = changes.map(|change| change.value().body()).collect();
    Evidence::unfounded(leader, value.epoch, kind::NEW_VIEW, statement, basis)
}

impl Pbft {
    /// Suspects the primary if a frame that was refused proves it faulty. If the proof names this replica itself,
    /// another process has its key. This replica then does not suspect its own view: the others would join the SUSPECT
    /// of their primary.
    pub(super) fn on_proven(&mut self, culprit: ReplicaId) {
        if culprit == self.primary() && culprit != self.id() {
            self.suspicion.faulty = true;
            self.suspect();
        }
    }

    /// Proves that a primary proposed two batches for one slot, and shows both proposals to all replicas. Those that
    /// have not voted were shown nothing before; now they leave this view as soon as the others do.
    pub(super) fn accuse_leader(&mut self, leader: ReplicaId, known: &Vote, vote: &Vote) {
        if self.core.accuse(two_votes(leader, kind::PRE_PREPARE, known, vote)) {
            for shown in [known, vote] {
                self.core.send_after(To::Others, Message::Proposed(*shown), 0);
            }
        }
    }

    /// Shows a replica that voted for another batch the proposal that came here. A faulty primary may propose different
    /// batches to different replicas, so that none of them sees two. Each replica is shown the proposal once, for its
    /// one vote in the slot.
    pub(super) fn show_proposal(&mut self, sequence: Sequence, to: ReplicaId) {
        let Some(instance) = self.log.get(&sequence) else { return };
        let (Some(proposal), Some((voted, _))) = (instance.proposal, instance.prepares.get(&to))
        else {
            return;
        };
        if *voted != proposal.statement.digest {
            // The primary's own proposal waits for its reservation like the PRE-PREPARE itself.
            self.core.send(To::One(to), Message::Proposed(proposal));
        }
    }

    /// Shows the proposal to the replicas that had voted for another batch before it came.
    pub(super) fn show_proposal_to_all(&mut self, sequence: Sequence) {
        let voters = self.log.get(&sequence).map(|instance| instance.prepares.keys().copied());
        let voters: Vec<ReplicaId> = voters.into_iter().flatten().collect();
        for voter in voters {
            self.show_proposal(sequence, voter);
        }
    }

    /// Takes a proposal of the primary that a peer shows to this replica.
    pub(super) fn on_proposed(&mut self, from: ReplicaId, vote: Vote) {
        let Statement { epoch, view, sequence, digest } = vote.statement;
        if epoch != self.epoch() || view != self.view {
            return self.core.reject(from, Reject::View);
        }
        let known = self.log.get(&sequence).and_then(|instance| instance.proposal);
        match known {
            Some(known) if known.statement.digest != digest => {
                self.suspicion.faulty = true;
                let leader = primary(&self.core.membership, view);
                self.accuse_leader(leader, &known, &vote);
            }
            Some(_) | None => self.core.reject(from, Reject::Known),
        }
    }
}
