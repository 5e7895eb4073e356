//! Fetches large messages: a batch that votes name, and decided batches.
//!
//! A replica asks for a batch by its digest, first the peers that voted for it, with at most one such fetch per peer
//! in flight. Decided batches come in runs from the ledger of one peer at a time, each with its commit certificate,
//! usable in any view and at any height.
//!
//! A peer cannot be told to stop, so to ask the next one too early means to get everything twice. The waits therefore grow with the
//! distance and the learned timeout, and they pause while the peer's bytes arrive, within the bounds of [`super::patience`]. A slow
//! run does not show which end is slow. So a second peer, its *rival*, is asked to begin at the last quarter, and the first is left if the
//! rival is much quicker.

use super::catch_up::{DecidedFetch, Peer};
use super::message::{Decided, Report, Shared};
use super::{BODIES_AHEAD, Core, Hooks, PATIENCE_MS_MAX};
use crate::agreement::downlink::BYTES_PER_MS_MIN;
use crate::agreement::engine::{Effect, RUN_BLOCKS, RUN_BYTES, Reject, To};
use crate::agreement::statements::certificate::Statement;
use crate::common::message::Batch;
use crate::common::types::{ReplicaId, Sequence};
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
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
/// The time after which a slow peer is asked again, milliseconds. It is longer after a run that took long.
const SLOW_PEER_MS: u64 = 10_000;
/// A peer that asks for decided batches is answered at most this often. Milliseconds.
const SUPPLY_MS: u64 = 20;

impl<E: Hooks> Core<E> {
    /// Scales a wait by the ratio of the learned timeout to the base timeout, and adds the round trip to this peer.
    fn wait_ms(&self, peer: ReplicaId, wait_ms: u64) -> u64 {
        let timeout_ms = self.learned_timeout_ms();
        wait_ms * timeout_ms / self.base_timeout_ms()
            + self.round_trips.to_peer_ms(peer).min(timeout_ms)
    }

    /// Whether the link carries a batch already, or is about to. That may well be the one that is missing.
    pub(super) fn is_link_occupied(&self) -> bool {
        self.downlink.is_busy()
            || !self.catch_up.runs.is_empty()
            || self.catch_up.peers.keys().any(|peer| self.awaits_batch_of(*peer))
    }

    fn waits_for_link(&self) -> bool {
        self.patience.holds && self.is_link_occupied()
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
        if self.waits_for_link() {
            return false;
        }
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
        turns.find(|peer| !self.awaits_batch_of(**peer)).copied()
    }

    fn awaits_batch_of(&self, peer: ReplicaId) -> bool {
        let since_ms = self.catch_up.peers.get(&peer).and_then(|peer| peer.busy_since_ms);
        since_ms.is_some_and(|since_ms| self.now_ms < since_ms + self.wait_ms(peer, FETCH_MS))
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
        if let Some(report) = report.filter(|_| self.catch_up.runs.is_empty()) {
            report.executed = report.executed.max(sequence);
        }
    }

    /// Asks one peer for decided batches while a peer says that it has more.
    pub(super) fn fetch_decided(engine: &mut E) {
        let core = engine.core_mut();
        if core.checkpoints.installing() || core.rolled_back {
            return;
        }
        core.end_overdue_runs();
        core.ask_rival();
        let here = Self::decided_here(engine);
        let core = engine.core_mut();
        core.ask_next(here, core.is_stalled() && !core.waits_for_link());
    }

    /// Pauses the timers of the runs whose bytes are arriving. A run earns that time by the batches that it has brought and by one
    /// more, at a quarter of the quickest peer's pace.
    pub(super) fn excuse_runs(&mut self, step_ms: u64) {
        if !self.patience.holds {
            return;
        }
        let best = self.catch_up.peers.values().filter_map(|peer| self.pace_of(peer)).max();
        let bytes_per_ms = (best.unwrap_or(0) / 1_000 / SLOW_FACTOR).max(BYTES_PER_MS_MIN);
        let next_ms = (u64::from(self.limits.batch_bytes_max) / bytes_per_ms).min(PATIENCE_MS_MAX);
        for run in self.catch_up.runs.iter_mut().filter(|run| self.downlink.is_sending(run.from)) {
            if run.excused_ms < run.bytes as u64 / bytes_per_ms + next_ms {
                reached!("a run is slow, and its bytes are arriving");
                run.excused_ms += step_ms;
                run.heard_ms += step_ms;
            }
        }
    }

    /// Ends the runs that are too slow, or of which nothing more comes.
    fn end_overdue_runs(&mut self) {
        for run in std::mem::take(&mut self.catch_up.runs) {
            // A run ends by its bytes or by its number of batches.
            let has_begun = run.batches > 0;
            let silence_ms = self.wait_ms(run.from, if has_begun { RUN_ENDS_MS } else { FETCH_MS });
            let is_slow =
                self.now_ms >= run.asked_ms + run.excused_ms + self.wait_ms(run.from, RUN_MS);
            if !is_slow && self.now_ms < run.heard_ms + silence_ms {
                self.catch_up.runs.push(run);
                continue;
            }
            self.note_pace(&run);
            // A peer that sent nothing, or too slowly, is not asked again before its next STATUS.
            if (is_slow || !has_begun)
                && let Some(peer) = self.catch_up.peers.get_mut(&run.from)
            {
                peer.report = None;
            }
        }
    }

    /// Notes how quickly a peer sent a run that has ended. A run of a few batches may end at once, and the next one begins with a
    /// tick: so a run counts as at least that long.
    fn note_pace(&mut self, run: &DecidedFetch) {
        let took_ms = self.now_ms.saturating_sub(run.asked_ms).max(RUN_ENDS_MS);
        if let Some(peer) = self.catch_up.peers.get_mut(&run.from) {
            let until_ms = self.now_ms + SLOW_PEER_MS.max(SLOW_FACTOR * took_ms);
            peer.pace = Some((run.bytes as u64 * 1_000 / took_ms, until_ms));
            peer.runs_missed = peer.runs_missed.saturating_add(u32::from(run.batches == 0));
        }
    }

    /// The bytes a second of this peer's last run, if that is recent.
    fn pace_of(&self, peer: &Peer) -> Option<u64> {
        peer.pace.filter(|(_, until_ms)| self.now_ms < *until_ms).map(|(pace, _)| pace)
    }

    /// Asks a second peer to begin at the last quarter of a slow run, unless another's pace is known already, or half of the link
    /// would not bring a batch in time.
    fn ask_rival(&mut self) {
        let [run] = &self.catch_up.runs[..] else { return };
        let others = || self.catch_up.peers.iter().filter(|(id, _)| **id != run.from);
        if run.has_rival
            || !(RUN_MS..run.batches * PATIENCE_MS_MAX / 6).contains(&run.excused_ms)
            || others().any(|(_, peer)| self.pace_of(peer) > Some(0))
            || mistake!("slow-peer-has-no-rival")
        {
            return;
        }
        let offer = |(id, peer): (&ReplicaId, &Peer)| {
            let length = peer.report.as_ref()?.executed.0.saturating_sub(run.after.0).min(RUN_MAX);
            let after = run.after.plus(length - length / 4);
            (length >= 4 && after > run.last).then_some((*id, after))
        };
        let offers = Vec::from_iter(others().filter_map(offer));
        if let Some((rival, after)) = self.next_in_turn(&offers) {
            reached!("a second peer is asked for the end of a slow run");
            self.ask_decided(rival, after);
            self.catch_up.runs.iter_mut().for_each(|run| run.has_rival = true);
        }
    }

    /// Asks the next peer in turn, without those that were much slower than the others lately. Peers that are only a
    /// little ahead are asked only if nothing arrives by itself.
    fn ask_next(&mut self, here: Sequence, idle: bool) {
        // The ledger may execute more slowly than batches come.
        if !self.catch_up.runs.is_empty() || !self.backlog.takes_a_run(here, self.delivered) {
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
        let best = promising.clone().filter_map(|(_, peer)| self.pace_of(peer)).max().unwrap_or(0);
        let peers = promising
            .filter(|(_, peer)| self.pace_of(peer).is_none_or(|pace| pace * SLOW_FACTOR >= best))
            .map(|(id, _)| *id);
        let peers: Vec<ReplicaId> = peers.collect();
        if let Some(from) = self.next_in_turn(&peers) {
            self.ask_decided(from, here);
        }
    }

    fn next_in_turn<T: Copy>(&mut self, choices: &[T]) -> Option<T> {
        let turn = self.catch_up.turn.wrapping_add(1);
        let chosen = choices[turn.checked_rem(choices.len())?];
        self.catch_up.turn = turn;
        Some(chosen)
    }

    fn ask_decided(&mut self, from: ReplicaId, after: Sequence) {
        reached!("decided batches are asked for");
        self.catch_up.runs.push(DecidedFetch {
            from,
            after,
            asked_ms: self.now_ms,
            heard_ms: self.now_ms,
            excused_ms: 0,
            has_rival: false,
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
        if !is_kept && !core.continues_run(from, sequence) {
            return core.reject(from, Reject::Known);
        }
        core.due.deliver = true;
        core.due.propose = true;
        if core.heard_decided(from, sequence, decided.batch.bytes().len()) {
            let here = Self::decided_here(engine);
            engine.core_mut().ask_next(here, true);
        }
    }

    /// Whether this is the next batch of this peer's run. It counts towards the peer's pace even if it is here already, as the
    /// newest ones are if this replica has voted on them.
    fn continues_run(&self, from: ReplicaId, sequence: Sequence) -> bool {
        self.catch_up.runs.iter().any(|run| run.from == from && run.last.next() == sequence)
            && !mistake!("known-batches-slow-a-run")
    }

    /// Notes that a batch of the run arrived. Returns whether it was the last one and the peer has more.
    fn heard_decided(&mut self, from: ReplicaId, sequence: Sequence, bytes: usize) -> bool {
        let now = self.now_ms;
        let Some(place) = self.catch_up.runs.iter().position(|it| it.from == from) else {
            return false;
        };
        let fetch = &mut self.catch_up.runs[place];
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
        let run = self.catch_up.runs.remove(place);
        self.note_pace(&run);
        sequence < promised
    }
}
