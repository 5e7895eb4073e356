//! OSDI'99 §4.3, checkpoints: CHECKPOINT messages, stable certificates, and the window above them.
//!
//! Execution decides which sequences are checkpoints. A quorum of equal CHECKPOINTs makes one stable, and h moves with
//! that proof alone: voting does not wait for this replica's own state. [`Effect::Stable`], on which the host truncates
//! its journal, is emitted only for a checkpoint that this replica's ledger holds too.

use super::certificate::checkpoints_needed;
use super::evidence::two_values;
use super::{Pbft, record};
use crate::agreement::engine::{Checkpointed, Effect, Reject, To, idle_mark_pause_ms};
use crate::agreement::installation::Installation;
use crate::agreement::pbft::message::Message;
use crate::common::message::{Checkpoint, CheckpointCertificate, CheckpointVote};
use crate::common::types::{Epoch, ReplicaId, Sequence};
use crate::common::wire;
use conclave_crypto::signature::Signed;
use conclave_crypto::{mistake, reached};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most certificates that wait until this replica's ledger reaches their height: the lowest, which it reaches next,
/// and the newest.
const AWAITING_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Checkpoints {
    /// CHECKPOINTs of heights in (h, h+L], one per height and sender.
    votes: BTreeMap<Sequence, BTreeMap<ReplicaId, Signed<CheckpointVote>>>,
    /// The newest CHECKPOINT of each member, also after its height became stable: from it a peer whose disk was rolled
    /// back learns how far its ledger had come.
    newest: BTreeMap<ReplicaId, Signed<CheckpointVote>>,
    /// Checkpoints of this replica's ledger above the last one for which [`Effect::Stable`] was emitted.
    own: BTreeMap<Sequence, Checkpoint>,
    /// The proof of h; none at the epoch's base.
    pub(super) stable: Option<Arc<CheckpointCertificate>>,
    awaiting: BTreeMap<Sequence, Arc<CheckpointCertificate>>,
    /// The newest checkpoint of this replica's ledger.
    pub(super) last: Sequence,
    /// When the last batch was handed to the ledger.
    pub(super) delivered_ms: u64,
    /// When this primary last proposed an empty batch that asks for a checkpoint.
    pub(super) marked_ms: u64,
    /// How many such batches the ledger executed without a checkpoint.
    marks_in_vain: u32,
    pub(super) installation: Installation,
    diverged: bool,
}

impl Checkpoints {
    /// The state after a start that found this checkpoint in the ledger.
    pub(super) fn recovered(own: Option<Checkpoint>) -> Self {
        let last = own.as_ref().map_or(Sequence(0), |own| own.height);
        let own = own.into_iter().map(|own| (own.height, own)).collect();
        Self { own, last, ..Self::default() }
    }

    /// Whether this replica's ledger differs from a certified state. It is handed no batches then.
    pub(super) fn diverged(&self) -> bool {
        self.diverged
    }

    pub(super) fn installing(&self) -> bool {
        self.installation.is_under_way()
    }

    /// Whether the ledger executes nothing for now, however much is handed to it.
    pub(super) fn stands_still(&self) -> bool {
        self.diverged || self.installing()
    }

    /// The newest CHECKPOINT of this member.
    pub(super) fn newest_of(&self, member: ReplicaId) -> Option<Signed<CheckpointVote>> {
        self.newest.get(&member).cloned()
    }

    fn keep(&mut self, member: ReplicaId, vote: Signed<CheckpointVote>) {
        let height = vote.value.checkpoint.height;
        let newest = self.newest.get(&member);
        if newest.is_none_or(|known| known.value.checkpoint.height < height) {
            self.newest.insert(member, vote.clone());
        }
        self.votes.entry(height).or_default().insert(member, vote);
    }

    /// Keeps a certificate until the ledger reaches its height. If too many wait, the second newest is dropped. If the
    /// lowest were dropped instead, a ledger that stays this many checkpoints behind would never reach a certificate
    /// that still waits, and the journal would grow for as long.
    fn await_own(&mut self, certificate: Arc<CheckpointCertificate>) {
        self.awaiting.insert(certificate.checkpoint.height, certificate);
        if self.awaiting.len() > AWAITING_MAX
            && let Some(second) = self.awaiting.keys().rev().nth(1).copied()
        {
            self.awaiting.remove(&second);
        }
    }

    pub(super) fn start_epoch(&mut self) {
        self.votes.clear();
        self.newest.clear();
        self.stable = None;
    }
}

impl Pbft {
    /// Takes a checkpoint that the ledger executed and synced.
    pub(super) fn on_checkpointed(&mut self, checkpointed: Checkpointed) {
        let Checkpointed { height, header, state_root, next } = checkpointed;
        let epoch = self.epoch_of(height);
        let own = Checkpoint { epoch, height, header, state_root };
        self.checkpoints.last = self.checkpoints.last.max(height);
        self.checkpoints.marks_in_vain = 0;
        self.keep_until_stable(own);
        if self.awaiting_change.is_some_and(|awaiting_change| awaiting_change <= height) {
            self.awaiting_change = None;
        }
        match next {
            Some(next) if epoch == self.epoch() => self.end_epoch(next),
            Some(_) | None => self.change_refused(height),
        }
        self.compare_with_ledger();
        self.due.sign_checkpoints = true;
        self.on_executed(height);
    }

    /// §4.3: keeps this replica's own checkpoint. The log below it stays until a quorum certifies the checkpoint.
    fn keep_until_stable(&mut self, own: Checkpoint) {
        if mistake!("log-cut-before-stable") {
            let cut = CheckpointCertificate { checkpoint: own.clone(), signatures: Vec::new() };
            self.out.push(Effect::Stable(cut));
        }
        self.checkpoints.own.insert(own.height, own);
    }

    /// Signs and sends CHECKPOINT for the checkpoints above h that this replica's ledger holds.
    pub(super) fn sign_checkpoints(&mut self) {
        if !self.can_sign() || self.checkpoints.diverged {
            return;
        }
        let id = self.id();
        // Each may become stable at once, which moves the window and may end the epoch.
        while let Some(checkpoint) = self.next_to_sign() {
            let height = checkpoint.height;
            let vote = self.signer.sign(CheckpointVote { checkpoint, replica: id });
            self.send(To::Others, Message::Checkpoint(vote.clone()));
            self.checkpoints.keep(id, vote);
            self.count_checkpoints(height);
        }
    }

    /// The lowest own checkpoint of this window and epoch that this replica has not signed.
    fn next_to_sign(&self) -> Option<Checkpoint> {
        let id = self.id();
        let mut own = self.checkpoints.own.range(self.low.next()..=self.high());
        let fresh = own.find(|(height, own)| {
            let votes = self.checkpoints.votes.get(*height);
            own.epoch == self.epoch() && !votes.is_some_and(|votes| votes.contains_key(&id))
        });
        fresh.map(|(_, own)| own.clone())
    }

    pub(super) fn on_checkpoint(&mut self, from: ReplicaId, vote: Signed<CheckpointVote>) {
        let Checkpoint { epoch, height, .. } = vote.value.checkpoint;
        if epoch != self.epoch() {
            return self.reject(from, Reject::EpochPast(epoch));
        }
        if !super::log::in_window(height, self.low, self.limits.window) {
            return self.reject(from, Reject::Window);
        }
        if let Some(known) = self.checkpoints.votes.get(&height).and_then(|it| it.get(&from)) {
            if known.value == vote.value {
                return self.reject(from, Reject::Known);
            }
            reached!("two CHECKPOINTs for one height");
            let evidence = two_values(from, known, &vote);
            self.accuse(evidence);
            return self.reject(from, Reject::Protocol("two CHECKPOINTs for one height"));
        }
        self.checkpoints.keep(from, vote);
        self.count_checkpoints(height);
    }

    /// OSDI'99 §4.3: a quorum of equal CHECKPOINTs is the proof of a stable checkpoint.
    fn count_checkpoints(&mut self, height: Sequence) {
        let quorum = checkpoints_needed(&self.membership);
        let Some(votes) = self.checkpoints.votes.get(&height) else { return };
        let agreeing = votes.values().map(|vote| &vote.value.checkpoint).find(|checkpoint| {
            votes.values().filter(|vote| vote.value.checkpoint == **checkpoint).count() >= quorum
        });
        let Some(checkpoint) = agreeing.cloned() else { return };
        let signatures = votes
            .iter()
            .filter(|(_, vote)| vote.value.checkpoint == checkpoint)
            .take(quorum)
            .map(|(id, vote)| (*id, vote.signature))
            .collect();
        reached!("a checkpoint becomes stable by the votes of a quorum");
        self.adopt_stable(Arc::new(CheckpointCertificate { checkpoint, signatures }));
    }

    pub(super) fn on_stable(&mut self, from: ReplicaId, certificate: Arc<CheckpointCertificate>) {
        if certificate.checkpoint.epoch != self.epoch() || certificate.checkpoint.height <= self.low
        {
            return self.reject(from, Reject::Known);
        }
        reached!("a stable checkpoint is taken from a peer");
        self.adopt_stable(certificate);
    }

    /// h moves to a proven stable checkpoint of this epoch; what lies at or below it is dropped.
    pub(super) fn adopt_stable(&mut self, certificate: Arc<CheckpointCertificate>) {
        let height = certificate.checkpoint.height;
        if height <= self.low || certificate.checkpoint.epoch != self.epoch() {
            return;
        }
        if let Some(reason) = self.rollback_in_checkpoint(&certificate) {
            reached!("a stable checkpoint proves a rollback");
            self.rolled_back(reason);
        }
        // Not lazy: an idle replica may write nothing else, and if its ledger is lost next, the journal has to know h.
        self.persist(record::STABLE, wire::encode(certificate.as_ref()));
        self.checkpoints.stable = Some(Arc::clone(&certificate));
        self.raise_low(height);
        self.await_own(certificate);
        // The next epoch's start is journaled before the ledger hears that this one's end is stable.
        self.finish_epoch();
        self.compare_with_ledger();
        self.consider_install();
        self.due.sign_checkpoints = true;
        self.due.deliver = true;
        self.due.propose = true;
    }

    /// Moves the window. A few decided batches below it that were not handed to the ledger yet are kept.
    pub(super) fn raise_low(&mut self, height: Sequence) {
        assert!(height >= self.low, "h falls to {height}: {self}");
        self.low = height;
        let above = self.log.split_off(&height.next());
        let below = std::mem::replace(&mut self.log, above);
        for (sequence, instance) in below.range(self.delivered.next()..) {
            if let Some(certificate) = &instance.decided
                && let Some(batch) = instance.body(&certificate.statement.digest)
            {
                self.catch_up.keep_decided(self.delivered, *sequence, certificate, batch);
            }
        }
        self.checkpoints.votes = self.checkpoints.votes.split_off(&height.next());
        self.signer.forget_through(height);
        self.decided_through = self.decided_through.max(height);
        self.raise_decided_through();
        self.next = self.next.max(height.next());
        self.due.replay = true;
    }

    pub(super) fn await_own(&mut self, certificate: Arc<CheckpointCertificate>) {
        self.checkpoints.await_own(certificate);
    }

    /// Compares the certificates that wait with the ledger's checkpoints of the same height.
    pub(super) fn compare_with_ledger(&mut self) {
        let heights: Vec<Sequence> = self.checkpoints.awaiting.keys().copied().collect();
        for height in heights {
            let Some(own) = self.checkpoints.own.get(&height) else { continue };
            let Some(certificate) = self.checkpoints.awaiting.get(&height) else { continue };
            let certificate = CheckpointCertificate::clone(certificate);
            if *own == certificate.checkpoint {
                self.checkpoints.awaiting = self.checkpoints.awaiting.split_off(&height.next());
                self.checkpoints.own = self.checkpoints.own.split_off(&height.next());
                // An installed state may be lower than the height that the ledger had executed. The batches between
                // them are handed over once more, and this replica can verify them only while it remembers their
                // epochs.
                let done = height.min(self.delivered);
                self.epochs.forget_through(done);
                self.epoch_ends.forget_through(done);
                self.out.push(Effect::Stable(certificate));
            } else if !self.checkpoints.diverged {
                reached!("the ledger differs from a stable checkpoint");
                self.checkpoints.diverged = true;
                self.out.push(Effect::Diverged(certificate));
            }
        }
    }

    /// Asks for the state of the stable checkpoint if too many blocks lead to it. If the ledger is empty, more than one
    /// checkpoint interval is too many.
    pub(super) fn consider_install(&mut self) {
        let height = match &self.checkpoints.stable {
            Some(certificate) => certificate.checkpoint.height,
            // Its Rejoin may overtake the certificate, and an idle cluster makes no further checkpoint.
            None if self.configuration.is_governed() && self.began_this_epoch() => self.base,
            None => return,
        };
        let (delivered, executed) = (self.delivered, self.executed);
        let interval = self.limits.checkpoint_interval;
        if self.checkpoints.installation.begin(height, delivered, executed, interval, self.now_ms) {
            reached!("state transfer is asked for");
            self.out.push(Effect::FetchState(height));
        }
    }

    /// Continues with blocks, since no replica serves the state. The replicas that served the last stable state may
    /// have forgotten it at a restart, and the next checkpoint may need this replica's vote to become stable.
    pub(super) fn on_unserved(&mut self) {
        if !self.checkpoints.diverged && self.checkpoints.installation.unserved(self.now_ms) {
            reached!("nobody serves the state, and blocks are fetched in its place");
            self.due.deliver = true;
        }
    }

    /// Continues from a certified state that state transfer installed.
    pub(super) fn on_installed(&mut self, certificate: CheckpointCertificate, next: Epoch) {
        let height = certificate.checkpoint.height;
        reached!("certified state was installed");
        if self.checkpoints.diverged {
            // If the ledger differed, the end of the epoch that it reported is as void as its blocks.
            self.epochs.ending = None;
        }
        self.epochs.installed = Some((height, next));
        if next > self.epoch() {
            reached!("the installed state ends the epoch or is beyond it");
            self.catch_up.void_above(height);
        }
        self.checkpoints.installation.installed();
        self.checkpoints.diverged = false;
        self.queue.forget_pending();
        // Exactly this height, even if the ledger was higher: one that had differed is handed the blocks above once
        // more.
        self.executed = height;
        self.delivered = height;
        self.awaiting_change = None;
        self.checkpoints.last = height;
        self.checkpoints.own.clear();
        self.checkpoints.own.insert(height, certificate.checkpoint.clone());
        let certificate = Arc::new(certificate);
        self.await_own(Arc::clone(&certificate));
        self.adopt_stable(certificate);
        self.compare_with_ledger();
        self.decided_through = self.decided_through.max(self.delivered);
        self.raise_decided_through();
        self.next = self.next.max(self.decided_through.next());
        self.due.deliver = true;
    }

    /// The newest CHECKPOINTs of this replica above h, for a peer that may need them to reach a quorum.
    pub(super) fn own_checkpoints(&self) -> Vec<Message> {
        let id = self.id();
        let newest = self.checkpoints.votes.values().rev();
        newest
            .filter_map(|votes| votes.get(&id))
            .take(4)
            .cloned()
            .map(Message::Checkpoint)
            .collect()
    }

    /// Whether this primary is idle and should propose an empty batch that asks for a checkpoint, so that a checkpoint
    /// covers the last blocks too. A primary whose ledger is behind does not know which blocks are checkpoints, and may
    /// wait for the state of one that no replica serves any more: it asks for checkpoints until one is stable.
    pub(super) fn idle_mark_due(&self) -> bool {
        let (unmarked, in_vain) = if self.executed == self.decided_through {
            (self.checkpoints.last < self.executed, self.checkpoints.marks_in_vain)
        } else {
            (self.low < self.decided_through, 0)
        };
        let since = self.checkpoints.delivered_ms.max(self.checkpoints.marked_ms);
        self.next == self.decided_through.next()
            && unmarked
            && self.now_ms.saturating_sub(since) >= idle_mark_pause_ms(in_vain)
    }

    /// Notes that this idle primary asks for a checkpoint.
    pub(super) fn marked(&mut self) {
        self.checkpoints.marked_ms = self.now_ms;
        if self.executed == self.decided_through {
            self.checkpoints.marks_in_vain += 1;
        }
    }

    /// The epoch that decided this height.
    pub(super) fn epoch_of(&self, height: Sequence) -> Epoch {
        self.epoch_ends.deciding(height).unwrap_or(self.epoch())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::digest::Digest;

    #[test]
    fn the_next_checkpoint_certificates_and_the_newest_are_kept_for_a_ledger_far_behind() {
        let mut checkpoints = Checkpoints::default();
        for height in (4..=400).step_by(4).map(Sequence) {
            let (header, state_root) = (Digest::ZERO, Digest::ZERO);
            let checkpoint = Checkpoint { epoch: Epoch(0), height, header, state_root };
            let certificate = CheckpointCertificate { checkpoint, signatures: Vec::new() };
            checkpoints.await_own(Arc::new(certificate));
        }
        let kept: Vec<u64> = checkpoints.awaiting.keys().map(|height| height.0).collect();
        assert_eq!(kept, [4, 8, 12, 16, 20, 24, 28, 400]);
    }
}
