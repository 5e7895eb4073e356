//! How an epoch ends and the next begins, and Rejoin, the change that keeps members and limits as they are.
//!
//! A block whose change took effect ends its epoch. From there on nothing is proposed or voted above it until a quorum
//! of that epoch's CHECKPOINTs makes it stable; then the next epoch starts at the following sequence, in view 0, with
//! an empty log. Votes and certificates of the old epoch above its end are void.
//!
//! A replica that lost its journal does not know what it signed. It holds a nonce, signs nothing but Rejoins with this
//! nonce, and votes again in the epoch that one of them begins: in that epoch it has signed nothing before.
//! If no quorum is left to order its Rejoin, see `echo`.
//!
//! So each epoch has one journal of a replica that may vote: the one whose nonce is in the replica's latest Rejoin. Any other
//! journal gives up at that Rejoin, however intact it is.
//!
//! # The first primary after a Rejoin
//! It is the member after the one whose Rejoin began the epoch, see `BatchChange::next`. The ledger stores this choice and
//! the state root covers it, so replicas of all versions must compute it alike. The rule therefore holds even if that
//! member lost its journal too. Two measures make up for this. Of several Rejoins the primary first proposes one after
//! which a member leads that can vote. And a replica that knows that a primary cannot vote suspects it at once, see
//! [`Core::cannot_lead`].

use super::message::SharedMessage;
use super::progress::PastEpoch;
use super::record::{self, Marker};
use super::{Core, Hooks};
use crate::engine::{Effect, JournalKey, Reject, To};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::VerifyingKey;
use conclave_crypto::signature::Signed;
use conclave_crypto::{mistake, reached};
use conclave_protocol::decision::Committed;
use conclave_protocol::message::{BatchChange, EpochEnd, NextEpoch, Rejoin};
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, Timestamp};
use conclave_protocol::wire;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A Rejoin is sent this often until its epoch begins, milliseconds.
pub(super) const REJOIN_MS: u64 = 500;
/// A member no longer counts as asking to rejoin if it has sent no Rejoin for this many milliseconds.
const ASKING_MS: u64 = 6 * REJOIN_MS;
/// A Rejoin that execution refused is not proposed again for so long, milliseconds.
const REFUSED_MS: u64 = 10_000;

/// How an epoch differs from the one before.
#[derive(Clone, Copy)]
pub(crate) struct EpochStart {
    pub(crate) new_members: bool,
    pub(crate) new_limits: bool,
}

struct PendingRejoin {
    rejoin: Signed<Rejoin>,
    /// The time at which the Rejoin first came, on the request clock.
    since_ms: u64,
}

#[derive(Default)]
pub(super) struct Epochs {
    /// The latest time of a delivered batch.
    pub(super) ledger_time: Timestamp,
    /// The end of this epoch: its last block is executed, and waits for a quorum of CHECKPOINTs.
    pub(super) ending: Option<NextEpoch>,
    /// The height at which the ledger started or its state was installed, and the epoch that decides the block above
    /// it.
    pub(super) installed: Option<(Sequence, Epoch)>,
    /// Earlier epochs whose batches may be missing here.
    pub(super) past_epochs: Arc<Vec<PastEpoch>>,
    /// The Rejoins that peers ask for, one of each peer. They are void when the epoch ends.
    rejoins: BTreeMap<ReplicaId, PendingRejoin>,
    refused: BTreeMap<ReplicaId, u64>,
    /// Members whose signed Rejoins say that they lost their journals, and that have not rejoined since: they vote in
    /// no view of this epoch.
    unable: BTreeSet<ReplicaId>,
    /// The time of each member's last request to rejoin. A vote does not take that back, since it may be an echo.
    asking: BTreeMap<ReplicaId, u64>,
    /// The Rejoin that was handed to the ledger and is not executed: its sequence, and the replica that rejoins.
    delivered: Option<(Sequence, ReplicaId)>,
    /// Set when this replica lost its journal.
    pub(super) marker: Option<Marker>,
    /// The nonce of a newer journal that never voted, and whose place this one took.
    pub(super) unused_nonce: Option<Digest>,
    asked_ms: Option<u64>,
    rejoined_at: Option<Sequence>,
}

impl Epochs {
    /// Forgets the epochs that ended at or below this height: this replica has all their batches.
    pub(super) fn forget_through(&mut self, height: Sequence) {
        if self.past_epochs.first().is_some_and(|past| past.end <= height) {
            Arc::make_mut(&mut self.past_epochs).retain(|past| past.end > height);
        }
    }
}

impl<E: Hooks> Core<E> {
    /// The last sequence of this epoch, once it is known. If the ledger's state is of a later epoch already, the height
    /// of that state: no batch that this epoch decided above it is handed over.
    pub(crate) fn epoch_last(&self) -> Option<Sequence> {
        let executed = self.epochs.ending.as_ref().map(|next| next.header.height);
        let installed = self.epochs.installed.filter(|(_, next)| *next > self.epoch());
        executed.or(installed.map(|(height, _)| height))
    }

    /// Whether votes of this epoch count at this sequence, as far as its end is known.
    pub(crate) fn in_epoch(&self, sequence: Sequence) -> bool {
        self.epoch_last().is_none_or(|last| sequence <= last) || mistake!("epoch-end-ignored")
    }

    /// The epoch that decided this height.
    pub(crate) fn epoch_of(&self, height: Sequence) -> Epoch {
        self.epoch_ends.deciding(height).unwrap_or(self.epoch())
    }

    /// Whether this replica waits for an epoch that a Rejoin with its nonce begins.
    pub(crate) fn rejoining(&self) -> bool {
        match self.epochs.marker {
            Some(Marker { since, .. }) => since.is_none_or(|since| since > self.epoch()),
            None => false,
        }
    }

    /// Takes the end of the epoch: execution says that the change at this block took effect.
    pub(super) fn end_epoch(engine: &mut E, next: NextEpoch) {
        let (core, end) = (engine.core_mut(), next.header.height);
        core.epochs.delivered = None;
        reached!("a change ends the epoch");
        core.epochs.ending = Some(next);
        core.backlog.void_above(end);
        Self::finish_epoch(engine);
    }

    /// Starts the next epoch once a quorum of CHECKPOINTs certifies the last block, with the header that this replica
    /// computed.
    pub(super) fn finish_epoch(engine: &mut E) {
        let core = engine.core();
        if core.is_epoch_over()
            && let Some(next) = &core.epochs.ending
            && let Some(stable) = &core.checkpoints.stable
        {
            let NextEpoch { header, membership, batch } = next.clone();
            let certificate = stable.as_ref().clone();
            let end = EpochEnd { header, certificate, next: membership, batch };
            Self::start_epoch(engine, Arc::new(end));
        }
    }

    /// Whether the checkpoint at the epoch's last block is stable.
    pub(super) fn is_epoch_over(&self) -> bool {
        let last = self.epochs.ending.as_ref().map(|next| &next.header);
        let stable = self.checkpoints.stable.as_ref().map(|stable| &stable.checkpoint);
        stable.zip(last).is_some_and(|(stable, last)| {
            stable.height == last.height && stable.header == last.hash()
        })
    }

    pub(super) fn on_epoch_end(engine: &mut E, from: ReplicaId, end: Arc<EpochEnd>) {
        if end.header.epoch == engine.core().epoch() {
            Self::start_epoch(engine, end);
            reached!("the end of an epoch is taken from a peer");
        } else {
            engine.core_mut().reject(from, Reject::Known);
        }
    }

    fn start_epoch(engine: &mut E, end: Arc<EpochEnd>) {
        let (core, last) = (engine.core_mut(), end.header.height);
        if core.halts_at(&end) {
            return;
        }
        // The journal must not get this end, or it would vote in the next epoch after a restart.
        if core.is_superseded_at(&end) {
            reached!("another journal of this replica has rejoined");
            return core.report_rollback(format!(
                "another journal of this replica rejoined at block {last}"
            ));
        }
        let start = match core.follow(&end) {
            Ok(start) => start,
            // Execution refuses weak keys, and a quorum executed this.
            Err(error) => return core.halt(&format!("the next epoch cannot start: {error}")),
        };
        core.keep_end(end);
        let low = last.max(core.low);
        Self::raise_low(engine, low);
        engine.core_mut().reset_epoch(last);
        engine.on_epoch_began(start);
        let core = engine.core_mut();
        core.compare_with_ledger();
        core.consider_install();
        core.due.deliver = true;
        core.due.propose = true;
        engine.restart_requests();
        Self::report(engine);
        let core = engine.core_mut();
        core.tick_rejoin();
        core.probe_new_members();
        engine.check_leader();
    }

    /// Whether another journal of this replica began the next epoch, and so may have voted since.
    fn is_superseded_at(&self, end: &EpochEnd) -> bool {
        let Some(BatchChange::Rejoin(rejoin)) = &end.batch.change else { return false };
        let Rejoin { replica, nonce, .. } = rejoin.value;
        let known = [self.epochs.marker.map(|it| it.nonce), self.epochs.unused_nonce];
        // An old disk may return after a rotation. The epoch's own key proves nothing, since a quorum could have invented it.
        let listed = self.roster.configuration.members.iter().find(|it| it.id == self.id);
        let earlier_key = listed.into_iter().filter_map(|it| VerifyingKey::try_from(&it.key).ok());
        replica == self.id
            && !self.rejoining()
            && !known.contains(&Some(nonce))
            && earlier_key
                .chain([self.key.verifying()])
                .any(|key| rejoin.verify(&key, &self.cluster).is_ok())
            && !mistake!("old-journal-outlives-rejoin")
    }

    /// Drops the Rejoin of a member that has started with a journal after all, since ordering it would cost that journal.
    pub(super) fn withdraw_rejoin(&mut self, member: ReplicaId) {
        self.epochs.rejoins.remove(&member);
    }

    /// Hands the end of an epoch to journal and ledger, and notes who has rejoined by it.
    fn keep_end(&mut self, end: Arc<EpochEnd>) {
        let bytes = wire::encode(end.as_ref());
        self.journal_epoch_start(record::epoch_end(end.header.epoch), bytes.clone());
        self.journal_epoch_start(record::EPOCH, bytes);
        self.claim_nonce(&end);
        if let Some(BatchChange::Rejoin(rejoin)) = &end.batch.change {
            self.epochs.unable.remove(&rejoin.value.replica);
            self.epochs.asking.remove(&rejoin.value.replica);
        }
        self.out.push(Effect::EpochEnded(Arc::clone(&end)));
        self.epoch_ends.push(end);
    }

    /// Journals a record with which an epoch begins. Every vote in the epoch waits until the record is durable.
    pub(crate) fn journal_epoch_start(&mut self, key: JournalKey, bytes: Vec<u8>) {
        if !mistake!("epoch-start-not-durable") {
            self.persist(key, bytes);
        }
    }

    /// Nothing of the old epoch counts any more.
    fn reset_epoch(&mut self, last: Sequence) {
        self.base = last;
        self.low = last;
        self.checkpoints.start_epoch();
        self.backlog.void_above(last);
        self.early.clear();
        self.fetcher.release_all();
        self.epochs.ending = None;
        self.epochs.rejoins.clear();
        self.epochs.unable.retain(|member| self.membership.contains(*member));
        self.epochs.asking.retain(|member, _| self.membership.contains(*member));
        self.epochs.delivered = None;
        self.epochs.asked_ms = None;
        self.accused.clear();
    }

    /// Lets this replica vote from here on if the epoch began by its own Rejoin, with its nonce.
    fn claim_nonce(&mut self, end: &EpochEnd) {
        let Some(marker) = &mut self.epochs.marker else { return };
        let Some(BatchChange::Rejoin(rejoin)) = &end.batch.change else { return };
        if marker.since.is_none()
            && rejoin.value.replica == self.id
            && is_own_nonce(rejoin.value.nonce, marker.nonce)
        {
            reached!("an epoch begins by the own nonce");
            marker.since = Some(end.next.epoch);
            let bytes = wire::encode(marker);
            self.epochs.rejoined_at = Some(end.header.height);
            self.persist(record::REJOIN, bytes);
        }
    }

    /// Whether this replica's own Rejoin began the epoch in force.
    pub(super) fn began_this_epoch(&self) -> bool {
        self.epochs.marker.as_ref().is_some_and(|marker| marker.since == Some(self.epoch()))
    }

    /// The block of this replica's own Rejoin, if this process has seen it take effect.
    pub(super) fn rejoined_at(&self) -> Option<Sequence> {
        self.epochs.rejoined_at
    }

    pub(super) fn on_rejoin(engine: &mut E, from: ReplicaId, rejoin: Signed<Rejoin>) {
        let Rejoin { epoch, replica, .. } = rejoin.value;
        let core = engine.core_mut();
        if epoch != core.epoch() && !mistake!("rejoin-of-another-epoch-accepted") {
            return core.reject(from, Reject::EpochPast(epoch));
        }
        core.note_lost(replica);
        core.epochs.asking.insert(replica, core.now_ms);
        if core.epochs.unable.insert(replica) {
            engine.check_leader();
        }
        let clock = engine.request_clock();
        let core = engine.core_mut();
        let refused = core.epochs.refused.get(&replica);
        if refused.is_some_and(|until| core.now_ms < *until) {
            return core.reject(from, Reject::Known);
        }
        let known = core.epochs.rejoins.get(&replica);
        let since_ms = known.map_or(clock, |pending| pending.since_ms);
        core.epochs.rejoins.insert(replica, PendingRejoin { rejoin, since_ms });
        core.due.propose = true;
    }

    /// When the ledger accepts a Rejoin of this replica again, milliseconds of ledger time.
    pub(super) fn accepts_rejoin_from(&self, replica: ReplicaId) -> u64 {
        if mistake!("rejoin-interval-ignored") {
            return 0;
        }
        let last = self.epoch_ends.rejoined(replica);
        last.map_or(0, |last| last.plus(self.limits.rejoin_interval_ms).0)
    }

    /// The member whose Rejoin began the epoch in force.
    pub(crate) fn rejoiner(&self) -> Option<ReplicaId> {
        let change = self.epoch_ends.iter().last()?.batch.change.as_ref()?;
        if let BatchChange::Rejoin(rejoin) = change { Some(rejoin.value.replica) } else { None }
    }

    /// The time of this replica's last Rejoin.
    pub(crate) fn last_rejoin(&self, replica: ReplicaId) -> Option<Timestamp> {
        self.epoch_ends.rejoined(replica)
    }

    /// Whether this replica, as the leader, would order another change before this member's Rejoin.
    pub(crate) fn change_precedes_rejoin(&self, member: ReplicaId) -> bool {
        self.pending_change().is_some_and(
            |change| !matches!(change, BatchChange::Rejoin(it) if it.value.replica == member),
        )
    }

    /// Whether this member is known to vote in no view of this epoch. Only its own signature says so, and a member that
    /// lies about it loses its own turn, like a primary that sends SUSPECT against itself.
    ///
    /// A member that has started and asks its peers for its own votes is not among them: it has its answers sooner than
    /// a view can change, and where too few replicas answer there is no quorum to change it.
    pub(crate) fn cannot_lead(&self, member: ReplicaId) -> bool {
        self.epochs.unable.contains(&member)
    }

    /// The members that keep asking to rejoin. A member whose journal was found again stops asking, although it may not vote for
    /// a while.
    pub(crate) fn asking_to_rejoin(&self) -> BTreeSet<ReplicaId> {
        let asking = self.epochs.asking.iter().filter(|(_, last)| self.now_ms < *last + ASKING_MS);
        asking.map(|(member, _)| *member).collect()
    }

    /// Notes that this member votes in this epoch after all: its journal was found again.
    pub(crate) fn forget_unable(&mut self, member: ReplicaId) {
        self.epochs.unable.remove(&member);
    }

    /// The Rejoin that the primary proposes next: that of the replica whose last one is longest ago, so that a
    /// replica that asks in every epoch holds up no other. The member after it leads the next epoch; if that member
    /// asks to rejoin as well, its Rejoin goes first.
    pub(super) fn pending_rejoin(&self) -> Option<BatchChange> {
        let asking = self.epochs.rejoins.keys().map(|it| (self.accepts_rejoin_from(*it), *it));
        // The ledger's time never goes back, and may be ahead of the clocks.
        let now = self.wall.max(self.epochs.ledger_time);
        let due = asking.filter(|(from, _)| now.0 >= *from);
        let due: BTreeSet<(u64, ReplicaId)> = due.collect();
        let mut replica = due.first()?.1;
        for _ in 0..due.len() {
            let Some(next) = self.member_after(replica) else { break };
            if !due.iter().any(|(_, asking)| *asking == next) {
                break;
            }
            reached!("who would lead the next epoch rejoins first");
            replica = next;
        }
        let pending = self.epochs.rejoins.get(&replica)?;
        Some(BatchChange::Rejoin(pending.rejoin.clone()))
    }

    fn member_after(&self, member: ReplicaId) -> Option<ReplicaId> {
        let mut ring = self.membership.ids().chain(self.membership.ids());
        ring.by_ref().find(|id| *id == member);
        ring.next()
    }

    /// The times on the request clock since which Rejoins wait. A Rejoin counts once it is due on every correct clock.
    pub(crate) fn rejoins_wait_since(&self) -> impl Iterator<Item = u64> {
        let latest = self.wall.0.saturating_sub(self.limits.clock_window_ms);
        let latest = latest.max(self.epochs.ledger_time.0);
        let rejoins = self.epochs.rejoins.iter();
        let due = rejoins.filter(move |(replica, _)| latest >= self.accepts_rejoin_from(**replica));
        due.map(|(_, pending)| pending.since_ms)
    }

    /// Notes a change that is handed to the ledger. Later batches wait until execution says whether it took effect.
    pub(super) fn change_delivered(&mut self, committed: &Committed) {
        if committed.sequence <= self.checkpoints.last {
            // The batch is handed over once more, after a state transfer. Execution reports the outcome of its change
            // only once, and has done so.
            reached!("a change that was executed is handed over again");
            return;
        }
        if committed.batch.change.is_some() {
            self.await_change(committed.sequence);
        }
        // A ledger that lags may still get the Rejoin that began this epoch. That block ends no epoch any more, and
        // would look like a refusal.
        if let Some(BatchChange::Rejoin(rejoin)) = &committed.batch.change {
            if committed.epoch == self.epoch() {
                self.epochs.delivered = Some((committed.sequence, rejoin.value.replica));
            } else {
                reached!("a Rejoin is delivered after its epoch has ended");
            }
        }
    }

    /// Holds later batches back until the ledger has executed the change at this sequence, which may end the epoch.
    fn await_change(&mut self, sequence: Sequence) {
        if !mistake!("commits-pass-a-change") {
            reached!("execution's word on a change is waited for");
            self.awaiting_change = Some(sequence);
        }
    }

    /// Drops the Rejoin that was handed over at or below this height, if there is one: execution refused it.
    pub(super) fn change_refused(&mut self, height: Sequence) {
        if let Some((sequence, replica)) = self.epochs.delivered
            && sequence <= height
        {
            self.epochs.delivered = None;
            self.epochs.rejoins.remove(&replica);
            reached!("execution refuses a Rejoin");
            self.epochs.refused.insert(replica, self.now_ms + REFUSED_MS);
        }
    }

    /// Sends Rejoins while this replica waits for an epoch that one of them begins.
    pub(super) fn tick_rejoin(&mut self) {
        if !self.rejoining() || !self.is_voter() {
            return;
        }
        let Some(Marker { nonce, .. }) = self.epochs.marker else { return };
        let due = self.epochs.asked_ms.is_none_or(|last| self.now_ms >= last + REJOIN_MS);
        if due {
            self.epochs.asked_ms = Some(self.now_ms);
            let rejoin = Rejoin { epoch: self.epoch(), replica: self.id, nonce };
            let message = SharedMessage::Rejoin(self.sign(rejoin));
            self.send_after(To::Others, message, 0);
        }
    }
}

/// Whether the Rejoin that began an epoch has this replica's nonce, and was not signed before its journal was last
/// lost.
fn is_own_nonce(nonce: Digest, own: Digest) -> bool {
    nonce == own || mistake!("rejoin-nonce-ignored")
}
