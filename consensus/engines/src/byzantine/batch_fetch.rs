//! Fetches large messages: a batch that votes name, and decided batches.
//!
//! A replica asks for a batch by its digest, first the peers that voted for it. Decided batches come in runs from a peer's ledger, each
//! with its commit certificate, usable in any view and at any height. The [`Fetcher`] decides whom to ask, and when.

use super::fetcher::{FetchStanding, Fetcher, Search, Timing};
use super::message::{Decided, ProgressReport, SharedMessage};
use super::{BODIES_AHEAD, Core, Hooks};
use crate::engine::{Effect, Reject, To};
use conclave_crypto::digest::Digest;
use conclave_crypto::reached;
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A peer that asks for decided batches is answered at most this often. Milliseconds.
const SUPPLY_MS: u64 = 20;

impl<E: Hooks> Core<E> {
    pub(super) fn tick_fetcher(engine: &mut E, step_ms: u64) {
        let core = engine.core();
        let standing = FetchStanding {
            sizes: core.sizes(),
            delivered: core.delivered,
            reported: core.reported_height(),
            unstable: core.unstable_checkpoint_ahead(),
            need: engine.need(),
        };
        let batch_bytes_max = core.limits.batch_bytes_max;
        let (fetcher, timing) = engine.core_mut().timed_fetcher();
        fetcher.tick(timing, step_ms, &standing, batch_bytes_max);
    }

    fn timed_fetcher(&mut self) -> (&mut Fetcher, Timing<'_>) {
        let (now_ms, base_ms, learned_ms) =
            (self.now_ms, self.base_timeout_ms(), self.learned_timeout_ms());
        (&mut self.fetcher, Timing { now_ms, base_ms, learned_ms, round_trips: &self.round_trips })
    }

    // ---- one missing batch -----------------------------------------------------------------

    /// Asks the next peer for a batch if that is due: those that have voted for it first, the leader after all others that are connected.
    pub(crate) fn fetch_batch(
        &mut self,
        (sequence, digest): (Sequence, Digest),
        voters: &BTreeSet<ReplicaId>,
        leader: Option<ReplicaId>,
        search: &mut Search,
    ) {
        let mut peers = Vec::from_iter(self.membership.ids().filter(|peer| *peer != self.id));
        let is_gone = |peer| self.timeout.disconnected.contains(&peer);
        peers.sort_by_key(|peer| (is_gone(*peer), Some(*peer) == leader, !voters.contains(peer)));
        let (fetcher, timing) = self.timed_fetcher();
        if let Some(peer) = fetcher.ask_for_batch(timing, &peers, search) {
            self.send_after(To::One(peer), SharedMessage::FetchBatch { sequence, digest }, 0);
        }
    }

    pub(super) fn on_fetch_batch(
        engine: &mut E,
        from: ReplicaId,
        sequence: Sequence,
        digest: &Digest,
    ) {
        let batch = engine.batch(sequence, digest);
        let core = engine.core_mut();
        if let Some(batch) = batch {
            if core.may_serve(from, batch.bytes().len()) {
                core.send_after(To::One(from), SharedMessage::Body { sequence, batch }, 0);
            }
        } else if sequence.0 > 0 {
            core.on_fetch_decided(from, sequence.minus(1));
        }
    }

    pub(super) fn on_body(engine: &mut E, from: ReplicaId, sequence: Sequence, batch: Arc<Batch>) {
        engine.core_mut().fetcher.release(from);
        engine.on_batch(from, sequence, batch);
    }

    // ---- decided batches -------------------------------------------------------------------

    pub(super) fn on_fetch_decided(&mut self, from: ReplicaId, after: Sequence) {
        if after < self.executed {
            self.catch_up.peers.entry(from).or_default().owed = Some(after);
        }
    }

    pub(super) fn supply(&mut self) {
        let now = self.now_ms;
        for (id, peer) in &mut self.catch_up.peers {
            let due = peer.supplied_ms.is_none_or(|last| now >= last + SUPPLY_MS);
            if due && let Some(after) = peer.owed.take() {
                peer.supplied_ms = Some(now);
                reached!("a laggard is supplied from the ledger");
                self.out.push(Effect::Supply { to: *id, after });
            }
        }
    }

    /// Notes that a peer has come further than its last STATUS says. The end of a run that is in flight stays as it was
    /// when the run was asked for.
    pub(crate) fn note_decided_at(&mut self, peer: ReplicaId, sequence: Sequence) {
        let report = self.catch_up.peers.get_mut(&peer).and_then(|peer| peer.report.as_mut());
        if let Some(report) = report.filter(|_| !self.fetcher.has_run()) {
            report.executed = report.executed.max(sequence);
        }
    }

    /// Asks one peer for decided batches while a peer says that it has more.
    pub(super) fn fetch_decided(engine: &mut E) {
        let leader = engine.leader();
        let core = engine.core_mut();
        if core.checkpoints.installing() || core.rolled_back {
            return;
        }
        let (fetcher, timing) = core.timed_fetcher();
        for failed in fetcher.end_overdue_runs(timing) {
            // It is not asked again before its next STATUS.
            core.catch_up.peers.entry(failed).and_modify(|peer| peer.report = None);
        }
        let others = core.catch_up.reports().filter(|(id, _)| Some(*id) != leader);
        let heights = others.map(|(id, report)| (id, report.executed));
        if let Some((rival, after)) = core.fetcher.ask_rival(core.now_ms, heights) {
            core.ask_decided(rival, after);
        }
        let (fetcher, timing) = core.timed_fetcher();
        let is_urgent =
            !fetcher.waits_for_link(timing) && (core.is_stalled() || engine.hurries_to_catch_up());
        Self::ask_next(engine, is_urgent);
    }

    /// Asks for the next run. Peers that are only a little ahead are asked only if it is urgent: nothing arrives by itself, or the
    /// engine hurries.
    fn ask_next(engine: &mut E, is_urgent: bool) {
        let (here, leader) = (Self::decided_here(engine), engine.leader());
        let core = engine.core_mut();
        // The ledger may execute more slowly than batches come.
        if !core.backlog.takes_a_run(here, core.delivered) {
            return;
        }
        // A replica with an empty ledger first enters its peers' epoch, where it may learn of a state to fetch instead.
        let is_empty = core.delivered == Sequence(0);
        // It then waits for the certificate of a peer's checkpoint, which that peer sends in reply to its STATUS.
        let interval = core.limits.checkpoint_interval;
        let lacks_certificate =
            is_empty && core.configuration.is_governed() && core.low.0 <= interval;
        let promises = |report: &ProgressReport| {
            (report.epoch == core.epoch() || report.epoch > core.epoch() && !is_empty)
                && !(lacks_certificate && report.stable.0 > interval)
                && report.executed > here
                && (is_urgent || report.executed > here.plus(BODIES_AHEAD))
        };
        let promising = core.catch_up.reports().filter(|(_, report)| promises(report));
        let peers = Vec::from_iter(promising.map(|(id, _)| id));
        if let Some(from) = core.fetcher.ask_for_run(core.now_ms, &peers, leader, here) {
            core.ask_decided(from, here);
        }
    }

    fn ask_decided(&mut self, from: ReplicaId, after: Sequence) {
        reached!("decided batches are asked for");
        self.send_after(To::One(from), SharedMessage::FetchDecided { after }, 0);
    }

    pub(super) fn on_decided(engine: &mut E, from: ReplicaId, decided: &Decided) {
        let Statement { epoch, sequence, .. } = decided.certificate.statement;
        let core = engine.core_mut();
        core.fetcher.forget_misses(Some(from));
        if sequence <= core.delivered {
            return core.reject(from, Reject::Known);
        }
        // Batches that an epoch decided above its end are void. This one may have been decoded before the end was
        // known.
        let void = core.epoch_last().is_some_and(|last| sequence > last);
        if epoch != core.epoch_of(sequence) || epoch == core.epoch() && void {
            return core.reject(from, Reject::Window);
        }
        if !core.has_other_key()
            && let Some(reason) = engine.rollback_in_commits(&decided.certificate)
        {
            return engine.core_mut().roll_back(reason);
        }
        let is_kept = engine.on_decided(decided);
        let core = engine.core_mut();
        if core.halted {
            return;
        }
        if !is_kept && !core.fetcher.continues_run(from, sequence) {
            return core.reject(from, Reject::Known);
        }
        core.due.deliver = true;
        core.due.propose = true;
        let peer = (from, core.executed_by(from).unwrap_or_default());
        if core.fetcher.on_decided(core.now_ms, peer, sequence, decided.batch.bytes().len()) {
            Self::ask_next(engine, true);
        }
    }
}
