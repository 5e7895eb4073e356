//! STATUS, and what replicas that are behind are sent. Takes the place of OSDI'99 §4.6.
//!
//! Every replica reports each second how far it has come. Replicas that are ahead send it what it lacks: the end of an
//! epoch, a stable checkpoint, the NEW-VIEW, their own votes. Large messages it has to ask for, see `fetching`. A
//! replica that is far behind a stable checkpoint fetches the state instead, see [`crate::state_sync`].

use super::certificate::{CommitCertificate, Statement};
use super::message::{Message, PrePrepare, Report};
use super::{BODIES_AHEAD, Pbft, rules};
use crate::agreement::engine::{Committed, Effect, RUN_BLOCKS, RUN_BYTES, Reject, To};
use crate::common::allowance::ByteRate;
use crate::common::message::Batch;
use crate::common::types::{Epoch, ReplicaId, Sequence};
use crate::common::wire;
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// STATUS goes out this often, and four times as often while nothing moves. Milliseconds.
const STATUS_MS: u64 = 1_000;
/// A replica without progress for this time counts as stalled. Milliseconds.
pub(super) const STALLED_MS: u64 = 250;
/// Decided batches that are kept above the last one handed to the ledger.
const BACKLOG_MAX: u64 = 128;
/// The most bytes of these batches.
const BACKLOG_BYTES_MAX: usize = 16 << 20;
/// Votes that came early and are kept per peer, and their bytes.
const FUTURE_MAX: usize = 256;
const FUTURE_BYTES_MAX: usize = 8 << 20;
/// The bytes that a buffered vote counts for.
const VOTE_BYTES: usize = 128;
/// Bytes served to one peer per second.
const SERVED_PER_SECOND: usize = 32 << 20;

#[derive(Default)]
pub(super) struct Peer {
    pub(super) report: Option<Report>,
    reported_ms: Option<u64>,
    /// Since when a fetch of one batch from this peer is under way.
    pub(super) busy_since_ms: Option<u64>,
    /// Votes that came early.
    future: VecDeque<Message>,
    future_bytes: usize,
    served: ByteRate,
    /// The peer asked for decided batches above this one.
    pub(super) owed: Option<Sequence>,
    pub(super) supplied_ms: Option<u64>,
    /// How many decided batches a second the peer sent in its last run, and when that ended.
    pub(super) pace: Option<(u64, u64)>,
    /// The runs in a row that the peer was asked for and of which it sent nothing.
    pub(super) runs_missed: u32,
    /// The last epoch whose end the peer was sent, and when.
    sent_end: Option<(Epoch, u64)>,
    sent_report_ms: Option<u64>,
    /// The last epoch in which both this replica and the peer were known to be.
    met_in: Epoch,
}

/// A run of decided batches that one peer was asked for.
pub(super) struct DecidedFetch {
    pub(super) from: ReplicaId,
    pub(super) after: Sequence,
    pub(super) asked_ms: u64,
    /// When the last part of the answer came.
    pub(super) heard_ms: u64,
    /// The last batch that came from this peer in order, and the number and bytes of those.
    pub(super) last: Sequence,
    pub(super) batches: u64,
    pub(super) bytes: usize,
}

#[derive(Default)]
pub(super) struct CatchUp {
    pub(super) peers: BTreeMap<ReplicaId, Peer>,
    /// Slots whose `wanted` batch is missing, with how often it was asked for.
    pub(super) wants: BTreeMap<Sequence, usize>,
    /// Decided batches that wait for the ledger and are not in the log.
    pub(super) backlog: BTreeMap<Sequence, Committed>,
    pub(super) backlog_bytes: usize,
    pub(super) decided: Option<DecidedFetch>,
    pub(super) turn: usize,
    /// Since when this replica lacks batches below the stable checkpoint.
    pub(super) behind_ms: Option<u64>,
    reported_ms: Option<u64>,
}

impl CatchUp {
    /// Whether this peer may be served now. If so, counts the bytes against its rate.
    pub(super) fn may_serve(&mut self, peer: ReplicaId, bytes: usize, now_ms: u64) -> bool {
        let served = &mut self.peers.entry(peer).or_default().served;
        if !served.is_open(now_ms) {
            reached!("a peer is served no faster than it may be");
            return false;
        }
        served.spend(bytes, SERVED_PER_SECOND, now_ms);
        true
    }

    /// Whether this peer sent a STATUS lately: at least one of the last three that were due.
    pub(super) fn hears(&self, peer: ReplicaId, now_ms: u64) -> bool {
        let reported = self.peers.get(&peer).and_then(|peer| peer.reported_ms);
        reported.is_some_and(|last| now_ms < last + 3 * STATUS_MS)
    }

    /// The last STATUS of this peer, if it sent one lately.
    pub(super) fn recent_report(&self, peer: ReplicaId, now_ms: u64) -> Option<&Report> {
        self.peers.get(&peer)?.report.as_ref().filter(|_| self.hears(peer, now_ms))
    }

    /// Keeps a decided batch until it can be handed to the ledger, if it is near enough.
    pub(super) fn keep_decided(
        &mut self,
        delivered: Sequence,
        sequence: Sequence,
        certificate: &CommitCertificate,
        batch: &Arc<Batch>,
    ) -> bool {
        assert_eq!(certificate.statement.digest, batch.digest(), "a certificate of another batch");
        let size = batch.bytes().len();
        let next = sequence == delivered.next();
        if sequence > delivered.plus(BACKLOG_MAX)
            || (self.backlog_bytes + size > BACKLOG_BYTES_MAX && !next)
            || self.backlog.contains_key(&sequence)
        {
            return false;
        }
        self.backlog_bytes += size;
        let committed = Committed {
            sequence,
            epoch: certificate.statement.epoch,
            batch: Arc::clone(batch),
            proof: wire::encode(certificate),
        };
        self.backlog.insert(sequence, committed);
        true
    }

    /// Whether a further run of decided batches could be kept. `here` is the last one that is here without a gap, and
    /// `delivered` the last one that the ledger was handed.
    pub(super) fn has_room(&self, here: Sequence, delivered: Sequence) -> bool {
        let fits = self.backlog_bytes + RUN_BYTES <= BACKLOG_BYTES_MAX
            && here.plus(RUN_BLOCKS as u64) <= delivered.plus(BACKLOG_MAX);
        fits || here <= delivered
    }

    /// Drops the batches that were handed to the ledger, from whichever source.
    pub(super) fn forget_delivered(&mut self, delivered: Sequence) {
        while let Some(entry) = self.backlog.first_entry()
            && *entry.key() <= delivered
        {
            self.backlog_bytes -= entry.remove().batch.bytes().len();
        }
    }

    /// Drops the batches that an epoch decided above its end: they are void.
    pub(super) fn void_above(&mut self, end: Sequence) {
        for (_, committed) in self.backlog.split_off(&end.next()) {
            reached!("what was decided above the end of an epoch is void");
            self.backlog_bytes -= committed.batch.bytes().len();
        }
    }

    pub(super) fn start_epoch(&mut self, base: Sequence) {
        self.void_above(base);
        self.wants.clear();
        for peer in self.peers.values_mut() {
            peer.future.clear();
            peer.future_bytes = 0;
            peer.busy_since_ms = None;
        }
    }
}

impl Pbft {
    // ---- votes that come early --------------------------------------------------------------

    /// Whether this vote belongs to a view that this replica has not entered, or lies just above its window: its sender
    /// may know of a stable checkpoint that this replica will hear of next.
    pub(super) fn comes_early(&self, statement: &Statement) -> bool {
        let Statement { epoch, view, sequence, .. } = *statement;
        let above = sequence > self.high() && sequence <= self.high().plus(BODIES_AHEAD);
        epoch == self.epoch() && (view > self.view || view == self.view && (!self.active || above))
    }

    /// Keeps a vote that came early; one bounded buffer per peer, and no peer fills another's.
    pub(super) fn buffer(&mut self, from: ReplicaId, message: Message) {
        let bytes = message.body_bytes() + VOTE_BYTES;
        let peer = self.catch_up.peers.entry(from).or_default();
        if peer.future.len() >= FUTURE_MAX || peer.future_bytes + bytes > FUTURE_BYTES_MAX {
            reached!("the buffer of later views is full");
            return self.reject(from, Reject::Cap("votes that came early"));
        }
        peer.future_bytes += bytes;
        peer.future.push_back(message);
    }

    /// Handles the votes that were kept for the view or window that was entered. Those that are still early are kept
    /// again.
    pub(super) fn replay_buffered(&mut self) {
        let senders: Vec<ReplicaId> = self.catch_up.peers.keys().copied().collect();
        for from in senders {
            let Some(peer) = self.catch_up.peers.get_mut(&from) else { continue };
            peer.future_bytes = 0;
            for message in std::mem::take(&mut peer.future) {
                reached!("a message of a later view was kept for it");
                self.on_message(from, message);
            }
        }
    }

    // ---- STATUS ----------------------------------------------------------------------------

    pub(super) fn own_report(&self) -> Report {
        let changes =
            if self.active { Vec::new() } else { self.changes.senders_from(self.view).collect() };
        Report {
            epoch: self.epoch(),
            view: self.view,
            active: self.active,
            stable: self.low,
            decided: self.decided_here(),
            executed: self.executed,
            changes,
        }
    }

    /// The last sequence up to which this replica can hand all batches to the ledger.
    pub(super) fn decided_here(&self) -> Sequence {
        let mut last = self.delivered;
        while self.has_decided(last.next()) {
            last = last.next();
        }
        last
    }

    fn has_decided(&self, sequence: Sequence) -> bool {
        self.catch_up.backlog.contains_key(&sequence)
            || self.log.get(&sequence).is_some_and(|instance| {
                instance.decision().is_some_and(|digest| instance.body(&digest).is_some())
            })
    }

    /// Sends STATUS to all peers now.
    pub(super) fn report(&mut self) {
        self.catch_up.reported_ms = Some(self.now_ms);
        let report = self.own_report();
        self.send_after(To::Others, Message::Status(report), 0);
    }

    pub(super) fn on_connected(&mut self, peer: ReplicaId) {
        if let Some(peer) = self.catch_up.peers.get_mut(&peer) {
            peer.busy_since_ms = None;
            peer.report = None;
            peer.reported_ms = None;
        }
        let report = self.own_report();
        self.send_after(To::One(peer), Message::Status(report), 0);
        self.ask_own_votes(peer);
        self.relay_consents(To::One(peer));
        self.forward_again_to(peer);
    }

    /// Forwards all requests again if this peer is the primary, because it may not have got them.
    fn forward_again_to(&mut self, peer: ReplicaId) {
        if !self.is_primary() && self.active && self.primary() == peer {
            let requests = self.queue.to_forward(self.now_ms);
            self.forward(requests);
        }
    }

    fn stalled(&self) -> bool {
        let waits = !self.active
            || self.probing()
            || self.decided_through != self.delivered
            || self.log.range(self.decided_through.next()..).any(|(_, it)| it.proposal.is_some());
        waits && self.now_ms.saturating_sub(self.checkpoints.delivered_ms) >= STALLED_MS
    }

    pub(super) fn tick_catch_up(&mut self) {
        let pause = if self.stalled() { STATUS_MS / 4 } else { STATUS_MS };
        if self.catch_up.reported_ms.is_none_or(|last| self.now_ms >= last + pause) {
            self.report();
        }
        self.supply();
        self.fetch_bodies();
        self.fetch_decided();
    }

    pub(super) fn on_status(&mut self, from: ReplicaId, report: Report) {
        let (epoch, now) = (self.epoch(), self.now_ms);
        let peer = self.catch_up.peers.entry(from).or_default();
        let before = peer.report.replace(report.clone());
        // A peer that repeats its STATUS too early gets no more help for it.
        let lately = peer.reported_ms.is_some_and(|last| now < last + STATUS_MS / 5);
        if !lately {
            peer.reported_ms = Some(now);
        }
        if report.epoch < epoch {
            return self.send_epoch_end(from, report.epoch);
        }
        if report.epoch > epoch {
            let due = peer.sent_report_ms.is_none_or(|last| self.now_ms >= last + STATUS_MS / 4);
            if due {
                peer.sent_report_ms = Some(self.now_ms);
                let report = self.own_report();
                self.send_after(To::One(from), Message::Status(report), 0);
            }
            return;
        }
        // The peer has refused whatever this replica sent it before it entered the epoch. Writes would pause until a
        // timer repeats that.
        let arrives = std::mem::replace(&mut peer.met_in, epoch) < epoch
            && self.configuration.is_governed()
            && !mistake!("late-entrant-not-helped");
        if arrives {
            self.forward_again_to(from);
        }
        let entered = |before: &Report| !before.active || before.view != report.view;
        if report.active && before.as_ref().is_none_or(entered) {
            // The peer sent its SUSPECT while its change to this view was late, and has entered the view since.
            self.suspicion.forget_peer(from, report.view);
        }
        if !self.helps(lately && !arrives) {
            return self.fetch_decided();
        }
        let to = To::One(from);
        if report.stable < self.low
            && let Some(stable) = self.checkpoints.stable.clone()
        {
            self.send(to, Message::Stable(stable));
        }
        let stuck = arrives
            || before.is_none_or(|before| {
                before.decided == report.decided && before.stable == report.stable
            });
        if stuck && self.can_sign() {
            for message in self.own_checkpoints() {
                self.send(to, message);
            }
        }
        self.help_with_view(from, &report);
        if stuck && self.active && report.active && report.view == self.view {
            let patience_ms = if arrives { 0 } else { self.base_timeout_ms() / 2 };
            self.resend_votes(from, &report, patience_ms);
        }
        self.fetch_decided();
    }

    /// Tells a peer how its epoch ended, so that it enters the next one. A peer that does not is told again after a
    /// second.
    fn send_epoch_end(&mut self, to: ReplicaId, epoch: Epoch) {
        let now = self.now_ms;
        let peer = self.catch_up.peers.entry(to).or_default();
        if peer.sent_end.is_some_and(|(sent, at)| epoch <= sent && now < at + 1_000) {
            return;
        }
        peer.sent_end = Some((epoch, now));
        if let Some(end) = self.epoch_ends.of(epoch).cloned() {
            self.send(To::One(to), Message::EpochEnd(end));
        } else {
            reached!("the end of an epoch long past is taken from the ledger");
            self.out.push(Effect::SupplyEpochEnd { to, epoch });
        }
    }

    /// Helps a peer that has not entered this replica's view: sends it the latest NEW-VIEW or, while this replica
    /// itself changes views, its VIEW-CHANGE.
    fn help_with_view(&mut self, from: ReplicaId, report: &Report) {
        let behind = report.view < self.view || (report.view == self.view && !report.active);
        if !rules::is_helped_out(behind) {
            return;
        }
        if self.active {
            if let Some(new_view) = self.changes.new_view.clone().filter(|_| self.is_voter()) {
                reached!("a laggard is sent the NEW-VIEW");
                self.send(To::One(from), Message::NewView(new_view));
            }
        } else if self.can_sign()
            && !(report.view == self.view && report.changes.contains(&self.id()))
            && let Some(own) = self.own_view_change()
        {
            self.send(To::One(from), Message::ViewChange(own));
        }
    }

    /// Sends a stuck peer this replica's votes of this view again, at the sequences that the peer lacks. A
    /// proposal is sent again only if it is `patience_ms` old.
    fn resend_votes(&mut self, to: ReplicaId, report: &Report, patience_ms: u64) {
        if !self.can_sign() {
            return;
        }
        let (id, primary) = (self.id(), self.is_primary());
        let first = report.decided.max(report.stable).next();
        let last = first.plus(BODIES_AHEAD);
        let mut messages = Vec::new();
        let mut bytes = 0;
        for (sequence, instance) in self.log.range(first..last) {
            let statement = |digest| Statement {
                epoch: self.epoch(),
                view: self.view,
                sequence: *sequence,
                digest,
            };
            let vote = |(digest, signature): &(Digest, _)| super::message::Vote {
                statement: statement(*digest),
                signature: *signature,
            };
            // A large batch may still be on its way: a second copy would delay the next one.
            let fresh = instance.proposed_ms.is_some_and(|at| self.now_ms < at + patience_ms);
            if primary
                && !fresh
                && let Some(proposal) = instance.proposal
                && let Some(batch) = instance.body(&proposal.statement.digest)
            {
                bytes += batch.bytes().len();
                let batch = Arc::clone(batch);
                messages.push(Message::PrePrepare(PrePrepare::new(proposal, batch)));
            }
            messages.extend(instance.prepares.get(&id).map(vote).map(Message::Prepare));
            messages.extend(instance.commits.get(&id).map(vote).map(Message::Commit));
        }
        if self.catch_up.may_serve(to, bytes, self.now_ms) {
            reached!("votes are sent again to one who is stuck");
            for message in messages {
                self.send(To::One(to), message);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::types::View;

    #[test]
    fn batches_that_the_ledger_got_another_way_leave_the_backlog() {
        let mut catch_up = CatchUp::default();
        let batch = Arc::new(Batch::null());
        let keep = |catch_up: &mut CatchUp, delivered, sequence| {
            let (epoch, digest) = (Epoch(0), batch.digest());
            let statement = Statement { epoch, view: View(0), sequence, digest };
            let certificate = CommitCertificate { statement, commits: Vec::new() };
            catch_up.keep_decided(delivered, sequence, &certificate, &batch)
        };
        for sequence in (2..=9).map(Sequence) {
            assert!(keep(&mut catch_up, Sequence(0), sequence));
        }
        catch_up.forget_delivered(Sequence(8));
        assert!(catch_up.backlog.keys().eq([&Sequence(9)]));
        assert_eq!(catch_up.backlog_bytes, batch.bytes().len());
        catch_up.forget_delivered(Sequence(9));
        assert_eq!((catch_up.backlog.len(), catch_up.backlog_bytes), (0, 0));
    }
}
