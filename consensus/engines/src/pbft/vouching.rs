//! Which backups check the clients' signatures in a batch. OSDI'99 has no such choice, since it authenticates requests
//! by MACs.
//!
//! A correct primary proposes only requests that it verified. If every backup verified them too, n checks of each
//! signature would be the largest cost of a cluster; f+1 suffice. So the f backups whose turn it is (the turn goes
//! round with the sequence) check a batch with many signatures on arrival. The others may leave it to them: they accept the
//! PRE-PREPARE, and send PREPARE once f others have.
//!
//! Validity holds as before: *if a correct replica votes for a batch, every request in it is signed by its client.*
//! Take the first correct replica that voted for it, in the order of cause and effect. If it is the primary or checked
//! the batch, it saw the signatures. Otherwise it held a PRE-PREPARE and f PREPAREs of others, f+1 signers in all, one
//! of them correct, and that one voted earlier: a contradiction. A batch that a NEW-VIEW proposes again has a prepared
//! certificate, in which a correct replica voted too.
//!
//! Liveness does not depend on these f backups. A replica that waits in vain for a tenth of the timeout checks the
//! batch itself. For a while it then relies on no backup that was silent or voted for another batch, and it goes on so
//! while it gets no STATUS from that backup. So a network slower than that costs this wait once in [`ABSENCE`] batches,
//! and a replica that is down costs it once.

use super::Pbft;
use super::log::{self, SignatureCheck};
use super::message::PrePrepare;
use super::progress::Progress;
use crate::byzantine::accusing::forged_proposal;
use crate::engine::{DecodeContext, Effect};
use conclave_crypto::digest::Digest;
use conclave_crypto::reached;
use conclave_protocol::membership::Membership;
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::statements::prepared;
use conclave_protocol::types::{ReplicaId, Sequence, View};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Batches with fewer signatures are checked on arrival by every backup: that takes less time than a vote's journey.
const SIGNATURES_MIN: u64 = 8;
/// That journey is longer between distant hosts, by so many checks for each millisecond of the round trip to a quorum.
const SIGNATURES_PER_MS: u64 = 6;
/// A replica waits for others to vouch for a batch for the base timeout divided by this.
const VOUCH_TIMEOUT_DIVISOR: u64 = 10;
/// A replica that did not vouch in time is not relied on for at least this many sequences.
const ABSENCE: u64 = 256;

/// Replicas that are not relied on to check signatures, each until this sequence.
pub(super) type Absent = BTreeMap<ReplicaId, Sequence>;

/// Whether the receiver of this PRE-PREPARE may leave its requests' signatures to others.
pub(super) fn left_to_others(context: &DecodeContext<Progress>, message: &PrePrepare) -> bool {
    let Statement { view, sequence, .. } = message.vote.statement;
    // A batch takes the requests of its clients in turn, so those of one bundle need not be neighbours.
    let signatures = message.batch.requests.iter().map(|it| it.signature());
    let enough = SIGNATURES_MIN + SIGNATURES_PER_MS * context.progress.distance_ms;
    checkers(&context.membership, view, sequence)
        .all(|id| id != context.me && !context.progress.absent.contains_key(&id))
        && BTreeSet::from_iter(signatures).len() as u64 >= enough
}

/// The f backups that check this sequence's batch on arrival.
fn checkers(
    membership: &Membership,
    view: View,
    sequence: Sequence,
) -> impl Iterator<Item = ReplicaId> {
    let primary = prepared::primary(membership, view);
    let count = membership.members.len().saturating_sub(1).max(1);
    let turn = usize::try_from(sequence.0 % count as u64).unwrap_or(0);
    let backups = membership.members.iter().map(|it| it.id).filter(move |it| *it != primary);
    let backups: Vec<_> = backups.collect();
    backups.into_iter().cycle().skip(turn).take(membership.sizes().f())
}

impl Pbft {
    /// How far the signatures in a PRE-PREPARE are checked when it arrives.
    pub(super) fn check_of(&self, unchecked: bool) -> SignatureCheck {
        let until_ms = self.core.now_ms + self.core.base_timeout_ms() / VOUCH_TIMEOUT_DIVISOR;
        if unchecked { SignatureCheck::Left { until_ms } } else { SignatureCheck::Done }
    }

    /// Whether the proposal's requests are known to be their clients': from this replica's own
    /// check, or because f+1 others voted for it, the primary among them.
    pub(super) fn vouched(&self, instance: &log::Instance, digest: &Digest) -> bool {
        match instance.check {
            SignatureCheck::Done => true,
            SignatureCheck::Left { .. } | SignatureCheck::Asked => {
                log::count(&instance.prepares, digest) >= self.vouchers_needed()
            }
            SignatureCheck::Failed => false,
        }
    }

    /// Lets this replica check the batches for which too few others vouched in time, and notes the backups that did not
    /// vouch although it was their turn.
    pub(super) fn tick_vouching(&mut self) {
        let (now, id, decided_through) = (self.core.now_ms, self.id(), self.decided_through);
        let mut late = Vec::new();
        for (sequence, instance) in &mut self.log {
            let SignatureCheck::Left { until_ms } = instance.check else { continue };
            reached!("a batch is left to others to check");
            if instance.decided.is_some() || instance.prepares.contains_key(&id) {
                instance.check = SignatureCheck::Done;
            } else if now >= until_ms
                && let Some(batch) = instance.proposed_body().map(Arc::clone)
            {
                instance.check = SignatureCheck::Asked;
                self.core.out.push(Effect::Check(batch));
                let proposed = instance.proposed();
                let silent = |checker: &ReplicaId| {
                    instance.prepares.get(checker).map(|(digest, _)| *digest) != proposed
                };
                late.extend(checkers(&self.core.membership, self.view, *sequence).filter(silent));
            }
        }
        if late.is_empty() && self.absent.values().all(|until| *until > decided_through) {
            return;
        }
        let core = &self.core;
        let absent = Arc::make_mut(&mut self.absent);
        absent.retain(|id, until| {
            if *until <= decided_through && !core.hears(*id) {
                *until = decided_through.plus(ABSENCE);
            }
            *until > decided_through
        });
        absent.extend(late.into_iter().map(|checker| (checker, decided_through.plus(ABSENCE))));
    }

    /// Takes the answer to [`Effect::Check`]. An answer that comes after its view was left changes nothing.
    pub(super) fn on_checked(&mut self, batch: &Digest, valid: bool) {
        let asked =
            |it: &log::Instance| it.check == SignatureCheck::Asked && it.proposed() == Some(*batch);
        let slots: Vec<_> =
            self.log.iter().filter(|(_, it)| asked(it)).map(|(sequence, _)| *sequence).collect();
        let leader = self.primary();
        for sequence in slots {
            let Some(instance) = self.log.get_mut(&sequence) else { continue };
            if valid {
                instance.check = SignatureCheck::Done;
                self.advance(sequence);
                continue;
            }
            instance.check = SignatureCheck::Failed;
            if let (Some(proposal), Some(body)) = (instance.proposal, instance.proposed_body()) {
                let evidence = forged_proposal(leader, &proposal, body);
                self.core.accuse(evidence);
            }
            self.suspicion.faulty = true;
            self.suspect();
        }
    }
}
