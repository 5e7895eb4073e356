//! The replica's IO: takes what has arrived, steps the host, and carries out its outputs. Any thread that holds the
//! replica's cell may run this code.
//!
//! It never waits for a socket, and waits for the disk only when the journal is far behind. [`ReplicaHost`] decides
//! what is sent, and when.

use super::block_times::BlockTimes;
use super::clocks::Clocks;
use super::delays::Delays;
use super::echo_orders::EchoOrders;
use super::executor_thread::Task;
use super::inbox::{Inbox, InboxSource};
use super::keeping_up::{DueHeights, KeepingUp};
use super::leadership::Leadership;
use super::lease::Lease;
use super::members::Members;
use super::own_proposals::OwnProposals;
use super::peer_directory::PeerDirectory;
use super::slots::Slots;
use super::verify_queue::VerifyQueue;
use super::view_changes::ViewChanges;
use super::watchdog::Watchdog;
use super::{Failure, StopReason};
use crate::journal::JournalThread;
use crate::metrics::{Metrics, gauge, set_total};
use crate::storage::RocksStorage;
use crate::transport::{Class, ConnectionId, PeerMeshHandle};
use conclave_consensus::host::{
    BackgroundTask, IngressHost, LedgerTask, ReplicaEvent, ReplicaHost, ReplicaOutput,
};
use conclave_crypto::cpu_time::Purpose;
use conclave_engines::engine::{Engine, Input, To};
use conclave_ledger::blocks::LedgerHandle;
use conclave_protocol::engine_status::{EngineStatus, ReplicaRole, Suspicion};
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The interval between two ticks of the engine, and the longest one in a large cluster that has been idle for a while.
const TICK: Duration = Duration::from_millis(10);
const IDLE_TICK: Duration = Duration::from_millis(100);
const IDLE_AFTER: Duration = Duration::from_secs(3);

/// Events taken in one step at most, so that one write does not grow without bound.
const DRAIN_MAX: usize = 512;

/// The most events that another thread takes at once while the replica's own thread sleeps.
const HELP_MAX: usize = 64;

/// Connects a [`ReplicaHost`] to the node's journal, network, queues, clocks and metrics.
pub(crate) struct ReplicaThread<E: Engine> {
    pub host: ReplicaHost<E>,
    pub inbox: Arc<Inbox<ReplicaEvent<E::Message>>>,
    pub verify: Arc<VerifyQueue<E>>,
    pub mesh: PeerMeshHandle,
    pub ingress: Arc<IngressHost<ConnectionId>>,
    pub directory: Arc<PeerDirectory>,
    pub members: Arc<Members>,
    pub journal: JournalThread,
    pub ledger: LedgerHandle<RocksStorage>,
    pub executor: Arc<Inbox<Task>>,
    pub background: Arc<Inbox<BackgroundTask>>,
    pub metrics: Arc<Metrics>,
    pub status: Arc<Mutex<EngineStatus>>,
    pub failure: Arc<Failure>,
    pub lease: Arc<Lease>,
    pub slots: Arc<Slots>,
    pub watchdog: Arc<Watchdog>,
    pub delays: Arc<parking_lot::Mutex<Delays>>,
    pub view_changes: Arc<ViewChanges>,
    /// How long blocks take.
    pub(crate) times: BlockTimes,
    pub(crate) own_proposals: OwnProposals,
    pub(crate) keeping_up: KeepingUp,
    pub clocks: Arc<Clocks>,
    pub echo_orders: Arc<EchoOrders>,
    pub leadership: Option<Leadership>,
    pub lost_entries: Arc<Mutex<BTreeSet<ReplicaId>>>,
    /// Whether a ledger that differs halts this replica, and is not replaced.
    pub is_independent: bool,
    /// Whether the present step runs on a thread that delivered an event. That thread wakes the executor's and the
    /// journal's threads afterwards.
    pub helped: bool,
    /// When a request last waited, or a message took a step for a slot.
    pub busy_at: Instant,
    /// Empty between turns; kept for its memory.
    pub taken: Vec<ReplicaEvent<E::Message>>,
}

impl<E: Engine + 'static> ReplicaThread<E> {
    /// Carries out what the host wants done before its first event.
    pub(crate) fn begin(&mut self) {
        self.carry_out();
    }

    /// One step of the replica's own thread, which takes all that waits. False once the replica has stopped.
    pub(crate) fn step(&mut self, tick: bool) -> bool {
        self.turn(DRAIN_MAX, tick);
        self.host.stop().is_none()
    }

    /// The time until the next tick, which is the longest that the replica's thread sleeps.
    pub(crate) fn tick_interval(&mut self, now: Instant) -> Duration {
        let status = self.status.lock().unwrap_or_else(PoisonError::into_inner);
        if status.pending > 0 || !status.normal {
            self.busy_at = now;
        }
        // A tick costs more with each peer, and a late timer matters less where blocks take long. Raft needs every tick
        // for its heartbeats and leases.
        if !self.members.is_large_and_byzantine() {
            return TICK;
        }
        let timeout_ms = self.members.roster().configuration.limits.view_change_timeout_ms;
        tick_after(now.saturating_duration_since(self.busy_at), Duration::from_millis(timeout_ms))
    }

    /// Makes the last write of a clean stop, and returns the journal's thread.
    pub(crate) fn end(mut self) -> JournalThread {
        if let Some(clean) = self.host.stop() {
            if clean && let Some(write) = self.host.last_write() {
                self.journal.write(write);
            }
            self.show();
        }
        self.journal
    }

    /// Runs one step on a thread that delivered an event while the replica's own thread slept.
    pub(crate) fn help(&mut self) {
        if self.host.stop().is_none() && self.journal.has_room() {
            self.helped = true;
            self.turn(HELP_MAX, false);
            self.helped = false;
        }
    }

    /// Takes what waits, steps the engine, carries out what it wants done.
    fn turn(&mut self, most: usize, tick: bool) {
        let _time = Purpose::Ordering.begin();
        let mut taken = std::mem::take(&mut self.taken);
        let _ = self.inbox.drain(Duration::ZERO, most, &mut taken);
        for event in taken.drain(..) {
            if let ReplicaEvent::Input(input) = &event {
                self.note_input(input);
            }
            self.host.handle(event);
            self.carry_out();
        }
        self.taken = taken;
        if tick {
            self.show();
            self.host.observe_links(&self.mesh);
            self.host.compare_headers(&self.ledger);
            self.echo_orders.serve(|order| self.host.order_echo(order));
            self.leadership.iter().for_each(|it| it.serve(&mut self.host));
        }
        let clock = self.lease.clock;
        self.host.step(tick.then_some(|| (clock.now_ms(), self.clocks.for_blocks())));
        if tick {
            self.host.abandon_sessions(self.ingress.take_abandoned());
        }
        self.lease.set(self.host.engine().lease_until_ms());
        self.verify.publish(self.host.engine().decode_context());
        if tick {
            self.show_members();
            let candidacy = self.host.engine().candidacy();
            self.leadership.iter().for_each(|it| it.explain(candidacy));
            self.mesh.show_candidacy(candidacy);
        }
        self.carry_out();
    }

    /// Updates the history of slots and the times of blocks from an input of the engine.
    fn note_input(&mut self, input: &Input<E::Message>) {
        if let Input::Message { from, message } = input {
            self.note_step(Some(*from), message);
        } else if let Input::Executed(height) = input {
            self.slots.executed(*height);
            self.times.executed(*height, &self.metrics);
        }
    }

    /// Notes the step that a message takes for a slot or a view; `from` is `None` for messages of this replica.
    fn note_step(&mut self, from: Option<ReplicaId>, message: &E::Message) {
        let step = E::slot_step(message);
        if step.is_some() {
            self.busy_at = Instant::now();
        }
        self.times.step(step.as_ref());
        self.own_proposals.step(step.as_ref(), from.is_none());
        self.slots.step(from, || step);
        if let Some(step) = E::view_step(message) {
            self.view_changes.step(from, step);
        }
    }

    /// Publishes metrics and the engine's status.
    fn show(&self) {
        self.slots.tick();
        self.watchdog.tick(Instant::now());
        self.show_lost_entries();
        let status = self.host.engine().status();
        self.view_changes.tick(status.epoch, status.view, status.normal);
        self.view_changes.count(status.view_changes);
        self.show_delays(status.pending > 0);
        self.metrics.view.set(gauge(status.view));
        self.metrics.stable.set(gauge(status.stable.0));
        self.metrics.pending.set(gauge(status.pending as u64));
        set_total(&self.metrics.view_changes, status.view_changes);
        let mut shown = self.status.lock().unwrap_or_else(PoisonError::into_inner);
        if status.takes_turns() {
            // Rounds begin with every block, so the log has only those that a replica gives up.
            if shown.epoch != status.epoch {
                tracing::info!(epoch = status.epoch.0, "entered an epoch");
            }
        } else if shown.view != status.view || shown.epoch != status.epoch {
            tracing::info!(view = status.view, epoch = status.epoch.0, primary = ?status.primary, "entered a view");
        }
        *shown = status;
    }

    fn show_delays(&self, has_pending: bool) {
        let timeout_ms = self.members.roster().configuration.limits.view_change_timeout_ms;
        let (now, mut delays) = (Instant::now(), self.delays.lock());
        delays.tick(
            has_pending,
            self.metrics.requests.get(),
            Duration::from_millis(timeout_ms),
            now,
        );
        delays.learned_timeout_ms = self.host.engine().learned_timeout_ms();
        delays.slow_transfers = self.mesh.slow_transfers(timeout_ms, now);
        delays.saturated_links = self.mesh.saturated_links(now);
        delays.shortest_round_trip_ms = self.mesh.shortest_round_trips_ms();
        self.metrics.stalled.set(gauge(delays.stalled.unwrap_or_default().as_secs()));
        self.metrics
            .timeout_factor
            .set(gauge(delays.learned_timeout_ms.map_or(1, |it| it / timeout_ms)));
    }

    /// Publishes the engine's peers and consents, and ends the run of a replica that has left the cluster.
    fn show_members(&mut self) {
        self.directory.set_engine(self.host.engine().peers());
        *self.members.consents.lock() = self.host.engine().consents();
        let mut voters = Vec::from_iter(self.mesh.peers_up());
        voters.retain(|id| self.members.is_voter(*id));
        let (status, rejoining) =
            (self.host.engine().status(), self.host.engine().rejoining_peers());
        self.metrics.peers_up.set(gauge(voters.len() as u64));
        voters.retain(|id| !rejoining.contains(id));
        let own = self.members.has_vote() && !status.is_rejoining();
        self.metrics.voters_with_journals.set(gauge(voters.len() as u64 + u64::from(own)));
        let executed = Sequence(self.metrics.height.get().unsigned_abs());
        let due =
            self.keeping_up.tick(DueHeights { executed, decided: status.proven }, Instant::now());
        voters.retain(|id| self.host.engine().height_of(*id).is_none_or(|it| it >= due.executed));
        self.metrics
            .voters_available
            .set(gauge(voters.len() as u64 + u64::from(own && executed >= due.decided)));
        if status.has_role(ReplicaRole::Removed) {
            self.failure.end(StopReason::Removed);
        }
    }

    /// Publishes and logs the peers that the engine has found to hold less than they acknowledged.
    fn show_lost_entries(&self) {
        for peer in self.host.engine().peers_that_lost_entries() {
            if self.lost_entries.lock().unwrap_or_else(PoisonError::into_inner).insert(peer) {
                tracing::error!(
                    %peer,
                    "a follower lost entries that it had acknowledged, and is sent them again; find out whether its \
                     data was restored from a copy or its disk ignores fsync"
                );
            }
        }
    }

    fn carry_out(&mut self) {
        while let Some(output) = self.host.poll() {
            match output {
                ReplicaOutput::Write(write) if self.helped => self.journal.write_silently(write),
                ReplicaOutput::Write(write) => self.journal.write(write),
                ReplicaOutput::TruncateJournal(height) => self.journal.truncate(height),
                ReplicaOutput::Send { to, message } => self.send(to, &message),
                ReplicaOutput::Ledger(task) => self.execute(task),
                ReplicaOutput::Background(task) => {
                    // If a peer's share of the queue is full its task is dropped, and the peer asks again.
                    let _ = self.background.push(source(&task), 1, task);
                }
                ReplicaOutput::Check(batch) => self.verify.check(batch),
                ReplicaOutput::Rejected { from, reason } => {
                    self.metrics.peer_rejected(from, &reason);
                    tracing::debug!(%from, %reason, "refused a peer's message");
                }
                ReplicaOutput::Suspected(suspicion) => self.report(suspicion),
                ReplicaOutput::RolledBack { reason } => self.failure.rolled_back(reason),
                ReplicaOutput::Halted { reason } => self.failure.halt(reason),
            }
        }
    }

    fn report(&self, Suspicion { reason, epoch, view, .. }: Suspicion) {
        self.metrics.suspected(reason);
        if self.host.engine().status().takes_turns() {
            let reason = reason.name();
            tracing::warn!(round = view, epoch = epoch.0, reason, "this replica gave up a round");
        } else {
            tracing::warn!(view, epoch = epoch.0, %reason, "this replica wants to leave its view");
        }
    }

    fn send(&mut self, to: To, message: &E::Message) {
        let class = if E::bulky(message) { Class::Body } else { Class::Vote };
        self.metrics.messages_sent.inc();
        self.note_step(None, message);
        // A frame that is dropped is counted by the mesh; the engine sends again what matters.
        let receivers = self.mesh.send_message::<E>(to, class, message);
        self.metrics.steps.sent(E::slot_step(message).map(|step| step.kind), receivers);
    }

    fn execute(&mut self, task: LedgerTask) {
        if let LedgerTask::Commit(committed) = &task {
            self.slots.decided(committed.sequence, committed.batch.requests.len());
            self.times.decided(committed.sequence, &self.metrics);
            if self.own_proposals.decided(committed.sequence) {
                self.metrics.steps.blocks_proposed.inc();
            }
        } else if let LedgerTask::EpochEnds(ends) = &task {
            ends.iter().for_each(|end| self.clocks.epoch_ended(end));
        } else if let LedgerTask::Diverged(certificate) = &task
            && !self.is_independent
        {
            let height = certificate.checkpoint.height;
            tracing::error!(
                height = height.0,
                "this ledger differs from the certified state; it is set aside and replaced"
            );
            self.failure.diverged(height);
        }
        // The queue refuses this only when the process is stopping.
        if self.helped {
            let _ = self.executor.push_silently(InboxSource::Internal, 0, Task::Ledger(task));
        } else {
            let _ = self.executor.push(InboxSource::Internal, 0, Task::Ledger(task));
        }
    }
}

/// The source whose share of the background thread's queue a task takes.
fn source(task: &BackgroundTask) -> InboxSource {
    task.peer().map_or(InboxSource::Internal, |peer| InboxSource::Peer(peer.0))
}

/// The interval between ticks in a large cluster with this view-change timeout that has been idle for so long.
fn tick_after(idle: Duration, timeout: Duration) -> Duration {
    if idle < IDLE_AFTER { TICK } else { (timeout / 10).clamp(TICK, IDLE_TICK) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_replica_ticks_less_often_but_ten_times_in_a_timeout() {
        let cases = [[0, 5_000, 10], [3_000, 5_000, 100], [3_000, 300, 30], [3_000, 50, 10]];
        for [idle, timeout, tick] in cases.map(|case| case.map(Duration::from_millis)) {
            assert_eq!(tick_after(idle, timeout), tick);
        }
    }
}
