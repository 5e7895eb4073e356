//! How an epoch ends and the next begins, and Rejoin, the change that keeps members and limits as they are.
//!
//! A block whose change took effect ends its epoch. From there on nothing is proposed or voted above it until a quorum
//! of that epoch's CHECKPOINTs makes it stable; then the next epoch starts at the following sequence, in view 0, with
//! an empty log. Votes and certificates of the old epoch above its end are void.
//!
//! A replica that lost its journal does not know what it signed. It holds a nonce, signs nothing but Rejoins with this
//! nonce, and votes again in the epoch that one of them begins: in that epoch it has signed nothing before.
//!
//! # The first primary after a Rejoin
//! It is the member after the one whose Rejoin began the epoch, see `Change::next`. The ledger stores this choice and
//! the state root covers it, so replicas of all versions must compute it alike. The rule therefore holds even if that
//! member lost its journal too. Two measures make up for this. Of several Rejoins the primary first proposes one after
//! which a member leads that can vote. And a replica that knows that a primary cannot vote suspects it at once, see
//! [`Pbft::cannot_lead`].

use super::message::Message;
use super::progress::PastEpoch;
use super::record::{self, Marker};
use super::{Pbft, RESERVE_AHEAD, rules};
use crate::agreement::engine::{Committed, Effect, NextEpoch, Reject, To};
use crate::common::message::{Change, EpochEnd, Rejoin};
use crate::common::types::{Epoch, ReplicaId, Sequence, Timestamp, View};
use crate::common::wire;
use conclave_crypto::signature::Signed;
use conclave_crypto::{mistake, reached};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A Rejoin is sent this often until its epoch begins, milliseconds.
const REJOIN_MS: u64 = 500;
/// A Rejoin that execution refused is not proposed again for so long, milliseconds.
const REFUSED_MS: u64 = 10_000;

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
    /// The Rejoin that was handed to the ledger and is not executed: its sequence, and the replica that rejoins.
    delivered: Option<(Sequence, ReplicaId)>,
    /// Set when this replica lost its journal.
    pub(super) marker: Option<Marker>,
    asked_ms: Option<u64>,
}

impl Epochs {
    /// Forgets the epochs that ended at or below this height: this replica has all their batches.
    pub(super) fn forget_through(&mut self, height: Sequence) {
        if self.past_epochs.first().is_some_and(|past| past.end <= height) {
            Arc::make_mut(&mut self.past_epochs).retain(|past| past.end > height);
        }
    }
}

impl Pbft {
    /// The last sequence of this epoch, once it is known. If the ledger's state is of a later epoch already, the height
    /// of that state: no batch that this epoch decided above it is handed over.
    pub(super) fn epoch_last(&self) -> Option<Sequence> {
        let executed = self.epochs.ending.as_ref().map(|next| next.header.height);
        let installed = self.epochs.installed.filter(|(_, next)| *next > self.epoch());
        executed.or(installed.map(|(height, _)| height))
    }

    /// Whether this replica waits for an epoch that a Rejoin with its nonce begins.
    pub(super) fn rejoining(&self) -> bool {
        match self.epochs.marker {
            Some(Marker { since, .. }) => since.is_none_or(|since| since > self.epoch()),
            None => false,
        }
    }

    /// Takes the end of the epoch: execution says that the change at this block took effect.
    pub(super) fn end_epoch(&mut self, next: NextEpoch) {
        let end = next.header.height;
        self.epochs.delivered = None;
        reached!("a change ends the epoch");
        self.epochs.ending = Some(next);
        self.catch_up.void_above(end);
        self.finish_epoch();
    }

    /// Starts the next epoch once a quorum of CHECKPOINTs certifies the last block, with the header that this replica
    /// computed.
    pub(super) fn finish_epoch(&mut self) {
        if self.is_epoch_over()
            && let Some(next) = &self.epochs.ending
            && let Some(stable) = &self.checkpoints.stable
        {
            let NextEpoch { header, membership, batch } = next.clone();
            let certificate = stable.as_ref().clone();
            let end = EpochEnd { header, certificate, next: membership, batch };
            self.start_epoch(Arc::new(end));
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

    pub(super) fn on_epoch_end(&mut self, from: ReplicaId, end: Arc<EpochEnd>) {
        if end.header.epoch == self.epoch() {
            self.start_epoch(end);
            reached!("the end of an epoch is taken from a peer");
        } else {
            self.reject(from, Reject::Known);
        }
    }

    fn start_epoch(&mut self, end: Arc<EpochEnd>) {
        let last = end.header.height;
        if self.halts_at(&end) {
            return;
        }
        if let Err(error) = self.follow(&end) {
            // Execution refuses weak keys, and a quorum executed this.
            return self.halt(format!("the next epoch cannot start: {error}"));
        }
        let bytes = wire::encode(end.as_ref());
        self.journal_epoch_start(record::epoch_end(end.header.epoch), bytes.clone());
        self.journal_epoch_start(record::EPOCH, bytes);
        self.claim_nonce(&end);
        if let Some(Change::Rejoin(rejoin)) = &end.batch.change {
            self.epochs.unable.remove(&rejoin.value.replica);
        }
        self.out.push(Effect::EpochEnded(Arc::clone(&end)));
        self.raise_low(last.max(self.low));
        self.epoch_ends.push(end);
        reached!("an epoch begins with a reservation of its own");
        self.reset_epoch(last);
        // A replica whose key has rotated starts again with its new key, and would have to abstain under a reservation.
        let through = if self.is_voter() { last.plus(RESERVE_AHEAD) } else { last };
        let reserved = record::Reserved { epoch: self.epoch(), view: View(0), through };
        self.journal_epoch_start(record::RESERVED, wire::encode(&reserved));
        self.reserved.push_back((through, self.persists));
        self.compare_with_ledger();
        self.consider_install();
        self.restart_requests();
        self.due.deliver = true;
        self.report();
        self.due.replay = true;
        self.epochs.asked_ms = None;
        self.tick_rejoin();
        self.probe_new_members();
        self.suspect();
        self.due.propose = true;
    }

    /// Resets the log and the view. Nothing of the old epoch counts any more.
    fn reset_epoch(&mut self, last: Sequence) {
        self.base = last;
        self.low = last;
        self.view = View(0);
        self.active = true;
        self.log.clear();
        self.reserved.clear();
        self.decided_through = last;
        self.next = last.next();
        self.signer.start_epoch();
        self.checkpoints.start_epoch();
        let count = self.changes.count;
        self.changes = super::view_change::ViewChanges { count, ..Default::default() };
        self.changes.last_proposal = last;
        self.suspicion.start_epoch(self.membership.members.len());
        self.catch_up.start_epoch(last);
        self.epochs.ending = None;
        self.epochs.rejoins.clear();
        self.epochs.unable.retain(|member| self.membership.contains(*member));
        self.epochs.delivered = None;
        self.accused.clear();
    }

    /// Lets this replica vote from here on if the epoch began by its own Rejoin, with its nonce.
    fn claim_nonce(&mut self, end: &EpochEnd) {
        let Some(marker) = &mut self.epochs.marker else { return };
        let Some(Change::Rejoin(rejoin)) = &end.batch.change else { return };
        if marker.since.is_none()
            && rejoin.value.replica == self.signer.id
            && rules::is_own_nonce(rejoin.value.nonce, marker.nonce)
        {
            reached!("an epoch begins by the own nonce");
            marker.since = Some(end.next.epoch);
            let bytes = wire::encode(marker);
            self.persist(record::REJOIN, bytes);
        }
    }

    /// Whether this replica's own Rejoin began the epoch in force.
    pub(super) fn began_this_epoch(&self) -> bool {
        self.epochs.marker.as_ref().is_some_and(|marker| marker.since == Some(self.epoch()))
    }

    pub(super) fn on_rejoin(&mut self, from: ReplicaId, rejoin: Signed<Rejoin>) {
        let Rejoin { epoch, replica, .. } = rejoin.value;
        if self.is_of_another_epoch(&rejoin.value) {
            return self.reject(from, Reject::EpochPast(epoch));
        }
        if self.epochs.unable.insert(replica) {
            self.suspect();
        }
        let refused = self.epochs.refused.get(&replica);
        if refused.is_some_and(|until| self.now_ms < *until) {
            return self.reject(from, Reject::Known);
        }
        let clock = self.request_clock();
        let known = self.epochs.rejoins.get(&replica);
        let since_ms = known.map_or(clock, |pending| pending.since_ms);
        self.epochs.rejoins.insert(replica, PendingRejoin { rejoin, since_ms });
        self.due.propose = true;
    }

    /// When the ledger accepts a Rejoin of this replica again, milliseconds of ledger time.
    fn accepts_rejoin_from(&self, replica: ReplicaId) -> u64 {
        if mistake!("rejoin-interval-ignored") {
            return 0;
        }
        let last = self.epoch_ends.rejoined(replica);
        last.map_or(0, |last| last.plus(self.limits.rejoin_interval_ms).0)
    }

    /// Whether this member is known to vote in no view of this epoch. Only its own signature says so, and a member that
    /// lies about it loses its own turn, like a primary that sends SUSPECT against itself.
    ///
    /// A member that has started and asks its peers for its own votes is not among them: it has its answers sooner than
    /// a view can change, and where too few replicas answer there is no quorum to change it.
    pub(super) fn cannot_lead(&self, member: ReplicaId) -> bool {
        self.epochs.unable.contains(&member)
    }

    /// Notes that this member votes in this epoch after all: its journal was found again.
    pub(super) fn forget_unable(&mut self, member: ReplicaId) {
        self.epochs.unable.remove(&member);
    }

    /// The Rejoin that the primary proposes next: that of the replica whose last one is longest ago, so that a
    /// replica that asks in every epoch holds up no other. The member after it leads the next epoch; if that member
    /// asks to rejoin as well, its Rejoin goes first.
    pub(super) fn pending_rejoin(&self) -> Option<Change> {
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
        Some(Change::Rejoin(pending.rejoin.clone()))
    }

    fn member_after(&self, member: ReplicaId) -> Option<ReplicaId> {
        let mut ring = self.membership.ids().chain(self.membership.ids());
        ring.by_ref().find(|id| *id == member);
        ring.next()
    }

    /// A pending Rejoin has a request timer like any request.
    pub(super) fn rejoin_overdue(&self, clock_ms: u64, from_ms: u64, timeout_ms: u64) -> bool {
        let latest = self.wall.0.saturating_sub(self.limits.clock_window_ms);
        let latest = latest.max(self.epochs.ledger_time.0);
        let overdue = self.epochs.rejoins.iter().any(|(replica, pending)| {
            latest >= self.accepts_rejoin_from(*replica)
                && clock_ms.saturating_sub(pending.since_ms.max(from_ms)) >= timeout_ms
        });
        if overdue {
            reached!("a Rejoin is overdue");
        }
        overdue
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
        if let Some(Change::Rejoin(rejoin)) = &committed.batch.change {
            self.epochs.delivered = Some((committed.sequence, rejoin.value.replica));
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
            let rejoin = Rejoin { epoch: self.epoch(), replica: self.id(), nonce };
            let message = Message::Rejoin(self.signer.sign(rejoin));
            self.send_after(To::Others, message, 0);
        }
    }
}
