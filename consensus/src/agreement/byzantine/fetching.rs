//! Fetches large messages: a batch that votes name, and decided batches.
//!
//! A replica asks for a batch by its digest, first the peers that voted for it, with at most one such fetch per peer
//! in flight. Decided batches come in runs from the ledger of one peer at a time, each with its commit certificate,
//! usable in any view and at any height.
//!
//! The waits for a batch grow with the learned timeout.

use super::catch_up::{DecidedFetch, Peer};
use super::message::{Decided, Report, Shared};
use super::{BODIES_AHEAD, Core, Hooks};
use crate::agreement::engine::{Effect, RUN_BLOCKS, RUN_BYTES, Reject, To};
use crate::agreement::statements::certificate::Statement;
use crate::common::message::Batch;
use crate::common::types::{ReplicaId, Sequence};
use conclave_crypto::digest::Digest;
use conclave_crypto::reached;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An unanswered fetch is tried with the next peer after this. Milliseconds.
const FETCH_MS: u64 = 400;
/// A run of decided batches that had begun has ended when no further one came for this time. Milliseconds.
const RUN_ENDS_MS: u64 = 100;
/// A supplied run holds at most so many batches, after which the next is asked for at once.
const RUN_MAX: u64 = RUN_BLOCKS as u64;
/// A run that takes longer goes on with the next peer. Milliseconds.
const RUN_MS: u64 = 2_000;
/// A peer that sent batches this many times more slowly than the quickest one is not asked for a while. Otherwise a
/// faulty one could take most of the time of a replica that catches up, and the cluster may need that replica.
const SLOW_FACTOR: u64 = 4;
/// The time after which a slow peer is asked again. Milliseconds.
const SLOW_PEER_MS: u64 = 10_000;
/// A peer that asks for decided batches is answered at most this often. Milliseconds.
const SUPPLY_MS: u64 = 20;

impl<E: Hooks> Core<E> {
    /// Scales a wait by the ratio of the learned timeout to the base timeout.
    fn scaled_ms(&self, wait_ms: u64) -> u64 {
        wait_ms * self.learned_timeout_ms() / self.base_timeout_ms()
    }

    // ---- one missing batch -----------------------------------------------------------------

    /// Asks the next peer for a batch that `asked` peers were asked for already. Returns whether any peer was free.
    pub(crate) fn fetch_batch(
        &mut self,
        sequence: Sequence,
        digest: Digest,
        voters: &BTreeSet<ReplicaId>,
        asked: usize,
    ) -> bool {
        let Some(peer) = self.free_peer(voters, asked) else { return false };
        self.catch_up.peers.entry(peer).or_default().busy_since_ms = Some(self.now_ms);
        self.send_after(To::One(peer), Shared::FetchBatch { sequence, digest }, 0);
        true
    }

    fn free_peer(&self, voters: &BTreeSet<ReplicaId>, asked: usize) -> Option<ReplicaId> {
        let others = self.membership.ids().filter(|peer| !voters.contains(peer));
        let order: Vec<ReplicaId> =
            voters.iter().copied().chain(others).filter(|peer| *peer != self.id).collect();
        let start = asked % order.len().max(1);
        let mut turns = order[start..].iter().chain(&order[..start]);
        turns
            .find(|peer| {
                let busy = self.catch_up.peers.get(*peer).and_then(|peer| peer.busy_since_ms);
                busy.is_none_or(|since| self.now_ms >= since + self.scaled_ms(FETCH_MS))
            })
            .copied()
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
                core.send_after(To::One(from), Shared::Body { sequence, batch }, 0);
            }
        } else if sequence.0 > 0 {
            core.on_fetch_decided(from, sequence.minus(1));
        }
    }

    pub(super) fn on_body(engine: &mut E, from: ReplicaId, sequence: Sequence, batch: Arc<Batch>) {
        engine.core_mut().catch_up.peers.entry(from).or_default().busy_since_ms = None;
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
        if let Some(report) = report.filter(|_| self.catch_up.decided.is_none()) {
            report.executed = report.executed.max(sequence);
        }
    }

    /// Asks one peer for decided batches while a peer says that it has more.
    pub(super) fn fetch_decided(engine: &mut E) {
        let core = engine.core_mut();
        if core.checkpoints.installing() || core.rolled_back || core.awaits_run() {
            return;
        }
        let here = Self::decided_here(engine);
        let core = engine.core_mut();
        core.ask_next(here, core.is_stalled());
    }

    /// Whether more of a run may come. Ends a run that is too slow, or of which nothing more comes.
    fn awaits_run(&mut self) -> bool {
        let Some(fetch) = &self.catch_up.decided else { return false };
        // A run ends by its bytes or by its number of batches.
        let begun = fetch.heard_ms > fetch.asked_ms;
        let silence_ms = self.scaled_ms(if begun { RUN_ENDS_MS } else { FETCH_MS });
        let slow = self.now_ms >= fetch.asked_ms + self.scaled_ms(RUN_MS);
        if !slow && self.now_ms < fetch.heard_ms + silence_ms {
            return true;
        }
        let from = fetch.from;
        self.end_run();
        // A peer that sent nothing, or too slowly, is not asked again before its next STATUS.
        if (slow || !begun)
            && let Some(peer) = self.catch_up.peers.get_mut(&from)
        {
            peer.report = None;
        }
        false
    }

    /// Ends the run that is in flight, and notes how quickly its peer sent it. A run of a few batches may end at once, and
    /// the next one begins with a tick: so a run counts as at least that long.
    fn end_run(&mut self) {
        let Some(fetch) = self.catch_up.decided.take() else { return };
        let took_ms = self.now_ms.saturating_sub(fetch.asked_ms).max(RUN_ENDS_MS);
        if let Some(peer) = self.catch_up.peers.get_mut(&fetch.from) {
            peer.pace = Some((fetch.batches * 1_000 / took_ms, self.now_ms));
            peer.runs_missed = peer.runs_missed.saturating_add(u32::from(fetch.batches == 0));
        }
    }

    /// Asks the next peer in turn, without those that were much slower than the others lately. Peers that are only a
    /// little ahead are asked only if nothing arrives by itself.
    fn ask_next(&mut self, here: Sequence, idle: bool) {
        if !self.backlog.takes_a_run(here, self.delivered) {
            // The ledger executes more slowly than batches come.
            return;
        }
        // A replica with an empty ledger first enters its peers' epoch, where it may learn of a state to fetch instead.
        let is_empty = self.delivered == Sequence(0);
        // It then waits for the certificate of a peer's checkpoint, which that peer sends in reply to its STATUS.
        let interval = self.limits.checkpoint_interval;
        let lacks_certificate =
            is_empty && self.configuration.is_governed() && self.low.0 <= interval;
        let promises = |report: &Report| {
            (report.epoch == self.epoch() || report.epoch > self.epoch() && !is_empty)
                && !(lacks_certificate && report.stable.0 > interval)
                && report.executed > here
                && (idle || report.executed > here.plus(BODIES_AHEAD))
        };
        let promising = self.catch_up.peers.iter();
        let promising = promising.filter(|(_, peer)| peer.report.as_ref().is_some_and(promises));
        let lately = |peer: &Peer| {
            peer.pace.filter(|(_, at)| self.now_ms < at + SLOW_PEER_MS).map(|(pace, _)| pace)
        };
        let best = promising.clone().filter_map(|(_, peer)| lately(peer)).max().unwrap_or(0);
        let peers = promising
            .filter(|(_, peer)| lately(peer).is_none_or(|pace| pace * SLOW_FACTOR >= best))
            .map(|(id, _)| *id);
        let peers: Vec<ReplicaId> = peers.collect();
        if peers.is_empty() {
            return;
        }
        self.catch_up.turn = self.catch_up.turn.wrapping_add(1);
        let from = peers[self.catch_up.turn % peers.len()];
        self.ask_decided(from, here);
    }

    fn ask_decided(&mut self, from: ReplicaId, after: Sequence) {
        reached!("decided batches are asked for");
        self.catch_up.decided = Some(DecidedFetch {
            from,
            after,
            asked_ms: self.now_ms,
            heard_ms: self.now_ms,
            last: after,
            batches: 0,
            bytes: 0,
        });
        self.send_after(To::One(from), Shared::FetchDecided { after }, 0);
    }

    pub(super) fn on_decided(engine: &mut E, from: ReplicaId, decided: &Decided) {
        let Statement { epoch, sequence, .. } = decided.certificate.statement;
        let core = engine.core_mut();
        core.catch_up.peers.entry(from).or_default().runs_missed = 0;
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
        if !is_kept {
            return core.reject(from, Reject::Known);
        }
        core.due.deliver = true;
        core.due.propose = true;
        if core.heard_decided(from, sequence, decided.batch.bytes().len()) {
            let here = Self::decided_here(engine);
            engine.core_mut().ask_next(here, true);
        }
    }

    /// Notes that a batch of the run arrived. Returns whether it was the last one and the peer has more.
    fn heard_decided(&mut self, from: ReplicaId, sequence: Sequence, bytes: usize) -> bool {
        let now = self.now_ms;
        let Some(fetch) = self.catch_up.decided.as_mut().filter(|it| it.from == from) else {
            return false;
        };
        fetch.heard_ms = now;
        if sequence > fetch.last {
            fetch.last = sequence;
            fetch.batches += 1;
            fetch.bytes += bytes;
        }
        let is_whole = sequence >= fetch.after.plus(RUN_MAX) || fetch.bytes >= RUN_BYTES;
        let promised = self.catch_up.peers.get(&from).and_then(|peer| peer.report.as_ref());
        let promised = promised.map_or(Sequence(0), |report| report.executed);
        if sequence < promised && !is_whole {
            return false;
        }
        self.end_run();
        sequence < promised
    }
}
