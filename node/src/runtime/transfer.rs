//! State transfer: the thread that serves certified state to others and fetches it for this replica,
//! and afterwards the blocks below it. It also saves the replica's own snapshots.
//!
//! [`TransferHost`] decides what is asked, answered and staged. This module has its clock and its lines in
//! the log.

use super::Failure;
use super::executor_thread::Task;
use super::inbox::{Inbox, InboxSource, Quota, TURN_ITEMS};
use super::transfer_queue::{Event, TransferHandle};
use crate::metrics::Metrics;
use crate::storage::RocksStorage;
use crate::transport::{AbuseBudget, Class, Offence, PeerMeshHandle};
use bytes::Bytes;
use conclave_consensus::host::{SnapshotOutcome, TransferHost, TransferNote, TransferOutput};
use conclave_engines::engine::Reject;
use conclave_ledger::state_sync::TransferMessage;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::wire::WireError;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The share of each peer in the thread's queue.
const QUOTA: Quota = Quota {
    items: 64,
    bytes: 16 << 20,
    clients_items: 0,
    clients_bytes: 0,
    turn_items: TURN_ITEMS,
};

/// The parts with which the thread is started.
pub(crate) struct TransferConfig {
    pub host: TransferHost<RocksStorage>,
    pub executor: Arc<Inbox<Task>>,
    pub failure: Arc<Failure>,
    /// The budgets that limit how much useless work each peer can cause.
    pub abuse_budget: Arc<AbuseBudget>,
    pub metrics: Arc<Metrics>,
}

/// The running thread.
pub(crate) struct Transfer {
    handle: TransferHandle,
    mesh: Arc<OnceLock<PeerMeshHandle>>,
    thread: std::thread::JoinHandle<()>,
}

impl Transfer {
    /// Starts the thread; it sends nothing before [`Self::attach`].
    pub(crate) fn start(config: TransferConfig) -> Result<Self, std::io::Error> {
        let TransferConfig { host, executor, failure, abuse_budget, metrics } = config;
        let inbox = Arc::new(Inbox::new(QUOTA));
        let mesh: Arc<OnceLock<PeerMeshHandle>> = Arc::default();
        let worker = Worker {
            inbox: inbox.clone(),
            mesh: mesh.clone(),
            executor,
            abuse_budget,
            metrics,
            host,
            started: Instant::now(),
            rows_of: None,
        };
        let thread = std::thread::Builder::new().name("transfer".into()).spawn(move || {
            let _watch = failure.watch("transfer");
            if let Err(error) = worker.run() {
                failure.storage(&error);
            }
        })?;
        Ok(Self { handle: TransferHandle { inbox }, mesh, thread })
    }

    /// Sets the mesh through which the thread sends.
    pub(crate) fn attach(&self, mesh: PeerMeshHandle) {
        let _ = self.mesh.set(mesh);
    }

    pub(crate) fn handle(&self) -> TransferHandle {
        self.handle.clone()
    }

    /// Ends the thread. A transfer under way goes on at the next start from what is staged.
    pub(crate) fn stop(self) -> std::thread::Result<()> {
        self.handle.inbox.close();
        self.thread.join()
    }
}

struct Worker {
    inbox: Arc<Inbox<Event>>,
    mesh: Arc<OnceLock<PeerMeshHandle>>,
    executor: Arc<Inbox<Task>>,
    abuse_budget: Arc<AbuseBudget>,
    metrics: Arc<Metrics>,
    host: TransferHost<RocksStorage>,
    started: Instant,
    /// The height of the last state whose rows were asked for by key.
    rows_of: Option<Sequence>,
}

impl Worker {
    fn run(mut self) -> Result<(), StorageError> {
        let mut taken = Vec::new();
        loop {
            let patience = Duration::from_millis(self.host.next_tick_ms());
            if !self.inbox.drain(patience, 16, &mut taken) {
                return Ok(());
            }
            for event in taken.drain(..) {
                self.take(event)?;
            }
            self.host.tick(self.now_ms())?;
            self.carry_out()?;
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn take(&mut self, event: Event) -> Result<(), StorageError> {
        match event {
            Event::Up(peer) => self.host.add_peer(peer),
            Event::Down(peer) => self.host.remove_peer(peer),
            Event::Task(task) => {
                self.host.handle(task, self.now_ms());
                self.carry_out()?;
            }
            Event::Frames(from, delivery) => {
                for frame in &delivery.frames {
                    match TransferMessage::decode(frame) {
                        Ok(message) => {
                            self.host.on_message(from, message, self.now_ms())?;
                            self.carry_out()?;
                        }
                        Err(error) => self.refuse(from, &error),
                    }
                }
            }
        }
        Ok(())
    }

    /// Counts a frame that is no message against the peer that sent it. If the peer goes on like that, its connection
    /// is not read for a while.
    fn refuse(&self, from: ReplicaId, error: &WireError) {
        tracing::debug!(%from, %error, "refused a frame of state transfer");
        self.metrics.peer_rejected(from, &Reject::Malformed("a frame of state transfer"));
        self.abuse_budget.spend_peer(from, Offence::Broken);
    }

    fn carry_out(&mut self) -> Result<(), StorageError> {
        while let Some(output) = self.host.poll()? {
            match output {
                TransferOutput::Send { to, message, frame } => {
                    if let TransferMessage::AskRows { height, .. } = message
                        && self.rows_of.replace(height) != Some(height)
                    {
                        tracing::info!(height = height.0, "fetching the rows in key order");
                    }
                    if let Some(mesh) = self.mesh.get() {
                        // A frame that is dropped is asked for again.
                        mesh.send(to, Class::Bulk, Bytes::from(frame));
                    }
                }
                // The queue refuses this only when the process is stopping.
                TransferOutput::Ledger(task) => {
                    let _ = self.executor.push(InboxSource::Internal, 0, task.into());
                }
                TransferOutput::Note(note) => {
                    if let TransferNote::Snapshot(outcome) = &note {
                        self.metrics.pruning.show_outcome(outcome);
                    }
                    log(note);
                }
            }
        }
        Ok(())
    }
}

fn log(note: TransferNote) {
    match note {
        TransferNote::Staged => {}
        TransferNote::Searching(least) => {
            tracing::info!(height = least.0, "fetching certified state");
        }
        TransferNote::Chosen { from, height } => {
            tracing::info!(%from, height = height.0, "fetching this certified state");
        }
        TransferNote::TargetRefused { peer, error } => {
            tracing::warn!(%peer, %error, "refused the target of a state transfer");
        }
        TransferNote::PartRefused { peer, what } => {
            tracing::warn!(%peer, reason = %what, "a peer sent state that is not certified");
        }
        TransferNote::Fetched { height, progress, difference } => {
            tracing::info!(
                height = height.0,
                rows = progress.rows,
                fetched = progress.fetched,
                bytes = progress.bytes,
                "fetched certified state"
            );
            if let Some((table, key)) = difference {
                let key = String::from_utf8_lossy(&key);
                tracing::info!(table = table.name(), %key, "the first row that the transfer replaced");
            }
        }
        TransferNote::Filling(height) => {
            tracing::info!(height = height.0, "filling in the blocks from here down");
        }
        TransferNote::Whole => tracing::info!(
            "the ledger is complete from the first block on, except for those that this replica pruned"
        ),
        TransferNote::Unfilled(height) => {
            tracing::warn!(
                height = height.0,
                "no peer sends the blocks from here down; they may be pruned"
            );
        }
        TransferNote::Snapshot(SnapshotOutcome::Saved { height, bytes }) => {
            tracing::info!(
                height = height.0,
                bytes,
                "saved a snapshot in place of the older blocks"
            );
        }
        TransferNote::Snapshot(SnapshotOutcome::NoSpace { free_bytes, needed_bytes }) => {
            tracing::error!(
                free_bytes,
                needed_bytes,
                "the disk is too full for a snapshot, so pruning waits; free some space"
            );
        }
        TransferNote::Snapshot(SnapshotOutcome::Damaged) => {
            tracing::error!(
                "the state on this disk is not the certified one, so pruning waits; run `conclave-node ledger verify`"
            );
        }
        TransferNote::BlocksRefused { peer, reason } => {
            tracing::warn!(%peer, reason, "a peer sent older blocks that are not proven");
        }
    }
}
