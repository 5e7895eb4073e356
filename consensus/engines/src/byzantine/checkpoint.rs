//! OSDI'99 §4.3, checkpoints: CHECKPOINT messages, stable certificates, and the window above them.
//!
//! Execution decides which sequences are checkpoints. A quorum of equal CHECKPOINTs makes one stable, and h moves with
//! that proof alone: voting does not wait for this replica's own state. [`Effect::Stable`], on which the host truncates
//! its journal, is emitted only for a checkpoint that this replica's ledger holds too.

use super::accusing::two_values;
use super::message::SharedMessage;
use super::{Core, Hooks, record};
use crate::early_checkpoints::idle_mark_pause_ms;
use crate::engine::{Effect, Reject, To};
use crate::state_transfer_policy::StateTransferPolicy;
use conclave_crypto::signature::Signed;
use conclave_crypto::{mistake, reached};
use conclave_protocol::decision::Checkpointed;
use conclave_protocol::message::{Checkpoint, CheckpointCertificate, CheckpointVote};
use conclave_protocol::statements::certificate::checkpoints_needed;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use conclave_protocol::wire;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most certificates that wait until this replica's ledger reaches their height: the lowest, which it reaches next,
/// and the newest.
const AWAITING_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct Checkpoints {
    /// CHECKPOINTs of heights in (h, h+L], one per height and sender.
    pub(super) votes: BTreeMap<Sequence, BTreeMap<ReplicaId, Signed<CheckpointVote>>>,
    /// The newest CHECKPOINT of each member, also after its height became stable: from it a peer whose disk was rolled
    /// back learns how far its ledger had come.
    newest: BTreeMap<ReplicaId, Signed<CheckpointVote>>,
    /// Checkpoints of this replica's ledger above the last one for which [`Effect::Stable`] was emitted.
    pub(super) own: BTreeMap<Sequence, Checkpoint>,
    /// The proof of h; none at the epoch's base.
    pub(crate) stable: Option<Arc<CheckpointCertificate>>,
    pub(super) awaiting: BTreeMap<Sequence, Arc<CheckpointCertificate>>,
    /// The highest header that was looked up for a certificate, and when the next lookup may follow.
    pub(super) compared: Sequence,
    pub(super) lookup_due_ms: u64,
    /// The newest checkpoint of this replica's ledger.
    pub(super) last: Sequence,
    /// When this replica last proposed an empty batch that asks for a checkpoint.
    marked_ms: u64,
    /// How many such batches the ledger executed without a checkpoint.
    marks_in_vain: u32,
    pub(super) installation: StateTransferPolicy,
    diverged: bool,
    /// The highest checkpoint of this ledger that was reported as disputed since the start.
    pub(super) disputed: Sequence,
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
    pub(crate) fn stands_still(&self) -> bool {
        self.diverged || self.installing()
    }

    /// The ledger's checkpoint at this height, and the members whose CHECKPOINTs differ from it.
    pub(super) fn differing(&self, height: Sequence) -> Option<(&Checkpoint, Vec<ReplicaId>)> {
        let (own, votes) = self.own.get(&height).zip(self.votes.get(&height))?;
        let differing = votes.iter().filter(|(_, vote)| vote.value.checkpoint != *own);
        Some((own, differing.map(|(member, _)| *member).collect()))
    }

    pub(super) fn keep(&mut self, member: ReplicaId, vote: Signed<CheckpointVote>) {
        let height = vote.value.checkpoint.height;
        let newest = self.newest.get(&member);
        if newest.is_none_or(|known| known.value.checkpoint.height <= height) {
            self.newest.insert(member, vote.clone());
        }
        self.votes.entry(height).or_default().insert(member, vote);
    }

    /// Keeps a certificate until the ledger reaches its height. If too many wait, the second newest is dropped. If the
    /// lowest were dropped instead, a ledger that stays this many checkpoints behind would never reach a certificate
    /// that still waits, and the journal would grow for as long.
    pub(super) fn await_own(&mut self, certificate: Arc<CheckpointCertificate>) {
        self.awaiting.insert(certificate.checkpoint.height, certificate);
        if self.awaiting.len() > AWAITING_MAX
            && let Some(second) = self.awaiting.keys().rev().nth(1).copied()
        {
            self.awaiting.remove(&second);
        }
    }

    /// Takes the checkpoint of an installed state as the ledger's only one.
    fn install(&mut self, certificate: Arc<CheckpointCertificate>) {
        let height = certificate.checkpoint.height;
        self.compared = height;
        self.own = [(height, certificate.checkpoint.clone())].into();
        // The ledger never reports the lower checkpoints. Their certificates would crowd out all but the newest, and a
        // ledger that stays behind would never truncate its journal.
        self.awaiting = self.awaiting.split_off(&height);
        self.await_own(certificate);
    }

    pub(super) fn start_epoch(&mut self) {
        self.votes.clear();
        self.newest.clear();
        self.stable = None;
    }
}

impl<E: Hooks> Core<E> {
    /// Takes a checkpoint that the ledger executed and synced.
    pub(crate) fn on_checkpointed(engine: &mut E, checkpointed: Checkpointed) {
        let Checkpointed { height, header, state_root, next } = checkpointed;
        let core = engine.core_mut();
        let epoch = core.epoch_of(height);
        let own = Checkpoint { epoch, height, header, state_root };
        core.checkpoints.last = core.checkpoints.last.max(height);
        core.checkpoints.marks_in_vain = 0;
        core.marks.on_checkpointed(height, core.now_ms);
        core.keep_until_stable(own);
        if core.awaiting_change.is_some_and(|awaiting_change| awaiting_change <= height) {
            core.awaiting_change = None;
        }
        match next {
            Some(next) if epoch == core.epoch() => Self::end_epoch(engine, next),
            Some(_) | None => core.change_refused(height),
        }
        let core = engine.core_mut();
        core.compare_with_ledger();
        core.look_for_dispute(height);
        core.due.sign_checkpoints = true;
        core.on_executed(height);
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
    pub(crate) fn sign_checkpoints(engine: &mut E) {
        if !engine.core().can_sign() || engine.core().checkpoints.diverged {
            return;
        }
        // Each may become stable at once, which moves the window and may end the epoch.
        while let Some(checkpoint) = engine.core().next_to_sign() {
            let (core, height) = (engine.core_mut(), checkpoint.height);
            let vote = core.sign(CheckpointVote { checkpoint, replica: core.id });
            core.send(To::Others, SharedMessage::Checkpoint(vote.clone()));
            core.checkpoints.keep(core.id, vote);
            Self::count_checkpoints(engine, height);
        }
    }

    /// The lowest own checkpoint of this window and epoch that this replica has not signed.
    fn next_to_sign(&self) -> Option<Checkpoint> {
        let id = self.id;
        let mut own = self.checkpoints.own.range(self.low.next()..=self.high());
        let fresh = own.find(|(height, own)| {
            let votes = self.checkpoints.votes.get(*height);
            own.epoch == self.epoch() && !votes.is_some_and(|votes| votes.contains_key(&id))
        });
        fresh.map(|(_, own)| own.clone())
    }

    pub(super) fn on_checkpoint(engine: &mut E, from: ReplicaId, vote: Signed<CheckpointVote>) {
        let Checkpoint { epoch, height, .. } = vote.value.checkpoint;
        let core = engine.core_mut();
        if epoch != core.epoch() {
            return core.reject(from, Reject::EpochPast(epoch));
        }
        if !core.in_window(height) {
            return core.reject(from, Reject::Window);
        }
        if let Some(known) = core.checkpoints.votes.get(&height).and_then(|it| it.get(&from)) {
            if known.value == vote.value {
                return core.reject(from, Reject::Known);
            }
            reached!("two CHECKPOINTs for one height");
            let evidence = two_values(from, known, &vote);
            core.accuse(evidence);
            // The second one counts all the same: its sender may have rebuilt a wrong ledger. A liar gains nothing, since
            // it could have sent that one first.
            core.reject(from, Reject::Protocol("two CHECKPOINTs for one height"));
        }
        core.checkpoints.keep(from, vote);
        Self::count_checkpoints(engine, height);
        engine.core_mut().look_for_dispute(height);
    }

    /// OSDI'99 §4.3: a quorum of equal CHECKPOINTs is the proof of a stable checkpoint.
    pub(super) fn count_checkpoints(engine: &mut E, height: Sequence) {
        let quorum = checkpoints_needed(&engine.core().membership);
        let Some(votes) = engine.core().checkpoints.votes.get(&height) else { return };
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
        Self::adopt_stable(engine, Arc::new(CheckpointCertificate { checkpoint, signatures }));
    }

    pub(super) fn on_stable(
        engine: &mut E,
        from: ReplicaId,
        certificate: Arc<CheckpointCertificate>,
    ) {
        if !engine.core().raises_low(&certificate) {
            return engine.core_mut().reject(from, Reject::Known);
        }
        reached!("a stable checkpoint is taken from a peer");
        Self::adopt_stable(engine, certificate);
    }

    fn raises_low(&self, certificate: &CheckpointCertificate) -> bool {
        certificate.checkpoint.epoch == self.epoch() && certificate.checkpoint.height > self.low
    }

    /// h moves to a proven stable checkpoint of this epoch; what lies at or below it is dropped.
    pub(crate) fn adopt_stable(engine: &mut E, certificate: Arc<CheckpointCertificate>) {
        let core = engine.core_mut();
        if !core.raises_low(&certificate) {
            return;
        }
        if let Some(reason) = core.rollback_in_checkpoint(&certificate) {
            reached!("a stable checkpoint proves a rollback");
            core.roll_back(reason);
        }
        // Not lazy: an idle replica may write nothing else, and if its ledger is lost next, the journal has to know h.
        core.persist(record::STABLE, wire::encode(certificate.as_ref()));
        core.checkpoints.stable = Some(Arc::clone(&certificate));
        Self::raise_low(engine, certificate.checkpoint.height);
        engine.core_mut().checkpoints.await_own(certificate);
        // The next epoch's start is journaled before the ledger hears that this one's end is stable.
        Self::finish_epoch(engine);
        let core = engine.core_mut();
        core.compare_with_ledger();
        core.consider_install();
        core.due.sign_checkpoints = true;
        core.due.deliver = true;
        core.due.propose = true;
    }

    /// Moves the window.
    pub(super) fn raise_low(engine: &mut E, height: Sequence) {
        assert!(height >= engine.core().low, "h falls to {height}: {engine}");
        let core = engine.core_mut();
        core.low = height;
        core.checkpoints.votes = core.checkpoints.votes.split_off(&height.next());
        engine.on_low_raised();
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
                self.diverge(certificate);
            }
        }
    }

    /// Reports that the ledger differs from this certificate, and hands it no further batch.
    pub(super) fn diverge(&mut self, certificate: CheckpointCertificate) {
        self.checkpoints.diverged = true;
        self.out.push(Effect::Diverged(certificate));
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
    pub(crate) fn on_unserved(&mut self) {
        if !self.checkpoints.diverged && self.checkpoints.installation.unserved(self.now_ms) {
            reached!("nobody serves the state, and blocks are fetched in its place");
            self.due.deliver = true;
        }
    }

    /// Continues from a certified state that state transfer installed.
    pub(crate) fn on_installed(engine: &mut E, certificate: CheckpointCertificate, next: Epoch) {
        let (core, height) = (engine.core_mut(), certificate.checkpoint.height);
        reached!("certified state was installed");
        if core.checkpoints.diverged {
            // If the ledger differed, the end of the epoch that it reported is as void as its blocks.
            core.epochs.ending = None;
        }
        core.epochs.installed = Some((height, next));
        if next > core.epoch() {
            reached!("the installed state ends the epoch or is beyond it");
            core.backlog.void_above(height);
        }
        core.checkpoints.installation.installed();
        core.checkpoints.diverged = false;
        core.checkpoints.disputed = Sequence(0);
        core.queue.forget_pending();
        // Exactly this height, even if the ledger was higher: one that had differed is handed the blocks above once
        // more.
        core.executed = height;
        core.delivered = height;
        core.awaiting_change = None;
        core.checkpoints.last = height;
        core.marks.on_checkpointed(height, core.now_ms);
        let certificate = Arc::new(certificate);
        core.checkpoints.install(Arc::clone(&certificate));
        Self::adopt_stable(engine, certificate);
        engine.core_mut().compare_with_ledger();
        engine.on_installed();
        engine.core_mut().due.deliver = true;
    }

    /// The newest CHECKPOINTs of this replica above h, for a peer that may need them to reach a quorum.
    pub(super) fn own_checkpoints(&self) -> Vec<SharedMessage> {
        let id = self.id;
        let newest = self.checkpoints.votes.values().rev();
        newest
            .filter_map(|votes| votes.get(&id))
            .take(4)
            .cloned()
            .map(SharedMessage::Checkpoint)
            .collect()
    }

    /// The lowest checkpoint above the delivered batches that a correct peer has signed, and that is not stable.
    pub(super) fn unstable_checkpoint_ahead(&self) -> Option<Sequence> {
        let mut ahead = self.checkpoints.votes.range(self.low.max(self.delivered).next()..);
        ahead.find(|(_, votes)| votes.len() > self.sizes().f()).map(|(height, _)| *height)
    }

    /// The newest CHECKPOINT of this member.
    pub(crate) fn newest_checkpoint_of(&self, member: ReplicaId) -> Option<Signed<CheckpointVote>> {
        self.checkpoints.newest.get(&member).cloned()
    }

    /// Whether an idle cluster needs an empty batch that asks for a checkpoint, so that a checkpoint covers the last
    /// blocks too. A replica whose ledger is behind does not know which blocks are checkpoints, and may wait for the
    /// state of one that no replica serves any more: it asks for checkpoints until one is stable.
    pub(crate) fn idle_mark_due(&self, decided_through: Sequence) -> bool {
        let (unmarked, in_vain) = if self.executed == decided_through {
            (self.checkpoints.last < self.executed, self.checkpoints.marks_in_vain)
        } else {
            (self.low < decided_through, 0)
        };
        let since = self.delivered_ms.max(self.checkpoints.marked_ms);
        unmarked && self.now_ms.saturating_sub(since) >= idle_mark_pause_ms(in_vain)
    }

    /// Notes that an idle cluster is asked for a checkpoint.
    pub(crate) fn marked(&mut self, decided_through: Sequence) {
        self.checkpoints.marked_ms = self.now_ms;
        if self.executed == decided_through {
            self.checkpoints.marks_in_vain += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::digest::Digest;

    fn certificate(height: u64) -> Arc<CheckpointCertificate> {
        let (height, header, state_root) = (Sequence(height), Digest::ZERO, Digest::ZERO);
        let checkpoint = Checkpoint { epoch: Epoch(0), height, header, state_root };
        Arc::new(CheckpointCertificate { checkpoint, signatures: Vec::new() })
    }

    fn far_behind() -> Checkpoints {
        let mut checkpoints = Checkpoints::default();
        (4..=400).step_by(4).for_each(|height| checkpoints.await_own(certificate(height)));
        checkpoints
    }

    fn awaited(checkpoints: &Checkpoints) -> Vec<u64> {
        checkpoints.awaiting.keys().map(|height| height.0).collect()
    }

    #[test]
    fn the_next_checkpoint_certificates_and_the_newest_are_kept_for_a_ledger_far_behind() {
        assert_eq!(awaited(&far_behind()), [4, 8, 12, 16, 20, 24, 28, 400]);
    }

    #[test]
    fn certificates_below_an_installed_state_do_not_crowd_out_its_own() {
        let mut checkpoints = far_behind();
        checkpoints.install(certificate(200));
        assert_eq!(awaited(&checkpoints), [200, 400]);
    }
}
