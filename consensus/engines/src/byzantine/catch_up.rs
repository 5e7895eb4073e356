//! STATUS, and the messages that help a lagging replica to catch up. This takes the place of OSDI'99 §4.6.
//!
//! Every replica reports each second how far it has come. Replicas that are ahead send it what it lacks: the end of an
//! epoch, a stable checkpoint, and whatever their engines add. It has to request large messages itself, see `fetching`. A
//! replica that is far behind a stable checkpoint fetches the state instead, see `state_sync`.

use super::message::{ProgressReport, SharedMessage};
use super::{Core, Hooks};
use crate::engine::{Effect, To};
use conclave_crypto::{mistake, reached};
use conclave_protocol::allowance::ByteRate;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};
use std::collections::BTreeMap;

/// STATUS goes out this often while the replica is not stalled. Milliseconds.
const STATUS_MS: u64 = 1_000;
/// Bytes served to one peer per second.
const SERVED_PER_SECOND: usize = 32 << 20;

/// A peer of this epoch that has just sent a STATUS, and may lack something.
pub(crate) struct Laggard<'a> {
    pub(crate) id: ReplicaId,
    pub(crate) report: &'a ProgressReport,
    /// Whether it has just arrived, or has come no further since its last STATUS.
    pub(crate) stuck: bool,
    /// Whether it has just entered the epoch. It has refused whatever this replica sent it before, and writes would pause
    /// until a timer repeats that.
    pub(crate) arrives: bool,
}

#[derive(Default)]
pub(super) struct Peer {
    pub(super) report: Option<ProgressReport>,
    reported_ms: Option<u64>,
    served: ByteRate,
    /// The peer asked for decided batches above this one.
    pub(super) owed: Option<Sequence>,
    pub(super) supplied_ms: Option<u64>,
    /// The last epoch whose end the peer was sent, and when.
    sent_end: Option<(Epoch, u64)>,
    sent_report_ms: Option<u64>,
    /// The last epoch in which both this replica and the peer were known to be.
    met_in: Epoch,
}

#[derive(Default)]
pub(super) struct CatchUp {
    pub(super) peers: BTreeMap<ReplicaId, Peer>,
    /// Since when this replica lacks batches below the stable checkpoint.
    pub(super) behind_ms: Option<u64>,
    reported_ms: Option<u64>,
}

impl CatchUp {
    /// The last STATUS of each peer, however old it is.
    pub(super) fn reports(&self) -> impl Iterator<Item = (ReplicaId, &ProgressReport)> {
        self.peers.iter().filter_map(|(id, peer)| Some((*id, peer.report.as_ref()?)))
    }
}

impl<E: Hooks> Core<E> {
    /// The last part of a Tick. `waits` says whether agreement waits for messages of the peers.
    pub(crate) fn tick_catch_up(engine: &mut E, waits: bool) {
        // A full window waits for CHECKPOINTs, which peers repeat only in reply to a STATUS.
        let core = engine.core();
        let waits = waits || core.delivered >= core.high();
        Self::tick_recovery(engine, waits);
        let core = engine.core();
        let stalled = (waits || core.probing()) && core.is_stalled();
        let pause = if stalled { core.stalled_ms() } else { STATUS_MS };
        if core.catch_up.reported_ms.is_none_or(|last| core.now_ms >= last + pause) {
            Self::report(engine);
        }
        engine.core_mut().supply();
        engine.fetch_batches();
        Self::fetch_decided(engine);
        engine.core_mut().consider_install();
        Self::tick_left_behind(engine);
    }

    /// Whether no batch was delivered lately.
    pub(super) fn is_stalled(&self) -> bool {
        self.now_ms.saturating_sub(self.delivered_ms) >= self.stalled_ms()
    }

    /// Whether this replica and the voters that have lately reported at most these decided batches are a quorum.
    pub(crate) fn is_level_with_quorum(&self, decided: Sequence) -> bool {
        let is_level = |id: &ReplicaId| {
            *id == self.id || self.recent_report(*id).is_some_and(|it| it.decided <= decided)
        };
        self.membership.ids().filter(is_level).count() >= self.sizes().quorum()
    }

    /// The time without progress after which a replica is stalled, and the pause between its reports from then on. Help must come
    /// within the view-change timeout. Otherwise a liar could keep the next leader behind until the others suspect that leader.
    fn stalled_ms(&self) -> u64 {
        if mistake!("status-later-than-timeout") {
            return STATUS_MS / 4;
        }
        STATUS_MS.min(self.base_timeout_ms()) / 4
    }

    /// Sends STATUS to all peers now.
    pub(crate) fn report(engine: &mut E) {
        let core = engine.core_mut();
        core.catch_up.reported_ms = Some(core.now_ms);
        Self::report_to(engine, To::Others);
    }

    fn report_to(engine: &mut E, to: To) {
        let core = engine.core();
        let mut report = ProgressReport {
            epoch: core.epoch(),
            view: View(0),
            active: true,
            stable: core.low,
            decided: Self::decided_here(engine),
            executed: core.executed,
            changes: Vec::new(),
        };
        engine.describe_view(&mut report);
        engine.core_mut().send_after(to, SharedMessage::Status(report), 0);
    }

    /// Tells a peer that has just connected what it may have missed.
    pub(crate) fn on_connected(engine: &mut E, peer: ReplicaId) {
        engine.core_mut().fetcher.release(peer);
        if let Some(peer) = engine.core_mut().catch_up.peers.get_mut(&peer) {
            peer.report = None;
            peer.reported_ms = None;
        }
        Self::report_to(engine, To::One(peer));
        let core = engine.core_mut();
        core.ask_own_votes(peer);
        core.relay_consents(To::One(peer));
    }

    pub(super) fn on_status(engine: &mut E, from: ReplicaId, report: &ProgressReport) {
        let core = engine.core_mut();
        let (epoch, now, pause_ms) = (core.epoch(), core.now_ms, core.stalled_ms() * 4 / 5);
        let peer = core.catch_up.peers.entry(from).or_default();
        let before = peer.report.replace(report.clone());
        // A peer that repeats its STATUS too early gets no more help for it.
        let lately = peer.reported_ms.is_some_and(|last| now < last + pause_ms);
        if !lately {
            peer.reported_ms = Some(now);
        }
        if report.epoch < epoch {
            return core.send_epoch_end(from, report.epoch);
        }
        if report.epoch > epoch {
            if peer.sent_report_ms.is_none_or(|last| now >= last + STATUS_MS / 4) {
                peer.sent_report_ms = Some(now);
                Self::report_to(engine, To::One(from));
            }
            return;
        }
        let arrives = std::mem::replace(&mut peer.met_in, epoch) < epoch
            && !mistake!("late-entrant-not-helped");
        let stuck = arrives
            || before.as_ref().is_none_or(|before| {
                before.decided == report.decided && before.stable == report.stable
            });
        let laggard = Laggard { id: from, report, stuck, arrives };
        engine.on_report(&laggard, before.as_ref());
        if (arrives || !lately) && !mistake!("laggards-not-helped") {
            engine.core_mut().help_with_checkpoints(&laggard);
            engine.help(&laggard);
        }
        Self::fetch_decided(engine);
    }

    fn help_with_checkpoints(&mut self, peer: &Laggard<'_>) {
        if peer.report.stable < self.low
            && let Some(stable) = self.checkpoints.stable.clone()
        {
            self.send(To::One(peer.id), SharedMessage::Stable(stable));
        }
        if peer.stuck && self.repeats_votes() {
            for message in self.own_checkpoints() {
                self.send(To::One(peer.id), message);
            }
        }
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
            self.send(To::One(to), SharedMessage::EpochEnd(end));
        } else {
            reached!("the end of an epoch long past is taken from the ledger");
            self.out.push(Effect::SupplyEpochEnd { to, epoch });
        }
    }

    /// Whether this peer may be served now. If so, counts the bytes against its rate.
    pub(crate) fn may_serve(&mut self, peer: ReplicaId, bytes: usize) -> bool {
        let served = &mut self.catch_up.peers.entry(peer).or_default().served;
        if !served.is_open(self.now_ms) {
            reached!("a peer is served no faster than it may be");
            return false;
        }
        served.spend(bytes, SERVED_PER_SECOND, self.now_ms);
        true
    }

    /// Whether this peer sent a STATUS lately: at least one of the last three that were due.
    pub(crate) fn hears(&self, peer: ReplicaId) -> bool {
        let reported = self.catch_up.peers.get(&peer).and_then(|peer| peer.reported_ms);
        reported.is_some_and(|last| self.now_ms < last + 3 * STATUS_MS)
    }

    /// The height of this peer's ledger in its last STATUS, however old that is.
    pub(crate) fn executed_by(&self, peer: ReplicaId) -> Option<Sequence> {
        Some(self.catch_up.peers.get(&peer)?.report.as_ref()?.executed)
    }

    /// The last STATUS of this peer, if it sent one lately.
    pub(crate) fn recent_report(&self, peer: ReplicaId) -> Option<&ProgressReport> {
        self.catch_up.peers.get(&peer)?.report.as_ref().filter(|_| self.hears(peer))
    }

    /// The height that f+1 voters have lately reported.
    pub(crate) fn reported_height(&self) -> Sequence {
        let reports = self.membership.ids().filter_map(|id| self.recent_report(id));
        let mut heights = Vec::from_iter(reports.map(|report| report.decided));
        heights.sort_unstable();
        heights.into_iter().nth_back(self.sizes().f()).unwrap_or_default()
    }
}
