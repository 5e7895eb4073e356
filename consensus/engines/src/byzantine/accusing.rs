//! Makes evidence of what a peer signed, and reports it. [`conclave_protocol::evidence`] judges it.

use super::{Core, Hooks};
use crate::engine::Effect;
use conclave_crypto::mistake;
use conclave_crypto::signature::{Signable, Signed};
use conclave_protocol::evidence::Evidence;
use conclave_protocol::kind;
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::Vote;
use conclave_protocol::types::{Epoch, ReplicaId};

/// The most proofs that an engine emits against one replica for one type of message in one epoch.
const ACCUSATIONS_MAX: usize = 16;

/// Evidence that one replica cast two votes for one slot.
pub(crate) fn two_votes(culprit: ReplicaId, kind: u8, one: &Vote, other: &Vote) -> Evidence {
    let signed = |vote: &Vote| (vote.statement.body(), vote.signature);
    Evidence::contradiction(culprit, one.statement.epoch, kind, signed(one), signed(other))
}

/// Evidence that one replica signed two values for the same thing.
pub(crate) fn two_values<T: Signable>(
    culprit: ReplicaId,
    one: &Signed<T>,
    other: &Signed<T>,
) -> Evidence {
    let signed = |it: &Signed<T>| (it.value.body(), it.signature);
    let epoch = Epoch(one.value.epoch());
    Evidence::contradiction(culprit, epoch, T::KIND, signed(one), signed(other))
}

/// Evidence that a replica proposed a batch in which a client's signature is not valid.
pub(crate) fn forged_proposal(leader: ReplicaId, vote: &Vote, batch: &Batch) -> Evidence {
    let (epoch, signed) = (vote.statement.epoch, (vote.statement.body(), vote.signature));
    let basis = vec![batch.bytes().to_vec()];
    Evidence::unfounded(leader, epoch, kind::PRE_PREPARE, signed, basis)
}

impl<E: Hooks> Core<E> {
    /// Emits evidence against a replica, once for each subject. Returns whether it did.
    pub(crate) fn accuse(&mut self, evidence: Evidence) -> bool {
        let Ok(subject) = evidence.fault(&self.cluster) else { return false };
        let Evidence { culprit, kind, .. } = evidence;
        let known = self.accused.iter().filter(|it| (it.0, it.1) == (culprit, kind)).count();
        let new = known < ACCUSATIONS_MAX && self.accused.insert((culprit, kind, subject));
        if new && !mistake!("contradiction-unreported") {
            self.out.push(Effect::Evidence(evidence));
        }
        new
    }
}
