//! Serves clients' feeds on a thread of its own, so that blocks wait neither for many watchers nor for one that reads old
//! changes. The executor wakes it only while a feed is open.

use super::NodeState;
use super::inbox::{Inbox, InboxSource, Quota, TURN_ITEMS};
use crate::metrics::gauge;
use crate::storage::RocksStorage;
use crate::transport::{ClientEndpointHandle, ConnectionId};
use bytes::Bytes;
use conclave_consensus::host::{FeedHost, FeedLinks, Offence, RecentChanges, feed_request};
use conclave_ledger::blocks::LedgerHandle;
use conclave_ledger::executor::Executed;
use conclave_protocol::frames::feed_wire::{FeedReport, HEARTBEAT_MS, Request};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::ClientId;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The share of each client in the queue. A request that does not fit is lost, and its client opens the feed again.
const QUOTA: Quota = Quota {
    items: 4096,
    bytes: 4 << 20,
    clients_items: 16 << 10,
    clients_bytes: 16 << 20,
    turn_items: TURN_ITEMS,
};

/// The requests that are taken between two turns of the feeds.
const REQUESTS_MAX: usize = 256;

/// The longest sleep while there is no feed.
const IDLE_MS: u64 = 60_000;

/// Changes each report before it is sent. Only `conclave-traitor` sets it.
pub(crate) static TAMPER: OnceLock<fn(&mut FeedReport)> = OnceLock::new();

enum FeedTask {
    Request(ConnectionId, ClientId, Request),
    Wake,
}

/// The work that waits for the thread; shared by reference.
pub(crate) struct FeedQueue {
    tasks: Inbox<FeedTask>,
    /// Whether a [`FeedTask::Wake`] waits.
    woken: AtomicBool,
    recent: Arc<RecentChanges>,
}

/// The thread that serves the feeds.
pub(crate) struct FeedThread {
    pub queue: Arc<FeedQueue>,
    pub ledger: LedgerHandle<RocksStorage>,
    pub clients: ClientEndpointHandle,
    pub shared: Arc<NodeState>,
}

impl FeedQueue {
    pub(crate) fn new() -> Self {
        Self { tasks: Inbox::new(QUOTA), woken: AtomicBool::new(false), recent: Arc::default() }
    }

    /// Queues a client's frame without waiting, and returns what to charge the client for.
    pub(crate) fn push(&self, connection: ConnectionId, client: ClientId, frame: &[u8]) -> Offence {
        let (request, charge) = feed_request(frame);
        let Some(request) = request else { return charge };
        let task = FeedTask::Request(connection, client, request);
        let pushed = self.tasks.push(InboxSource::Client(client), frame.len(), task);
        if pushed.is_ok() { charge } else { Offence::Excess }
    }

    /// Passes the changes of a block on to the feeds.
    pub(crate) fn executed(&self, block: &Executed) {
        if block.changes.as_ref().is_some_and(|changes| self.recent.push(changes)) {
            self.wake();
        }
    }

    /// Notes that a state was installed.
    pub(crate) fn installed(&self) {
        self.recent.clear();
    }

    /// Gives the feeds a turn.
    pub(crate) fn wake(&self) {
        if !self.woken.swap(true, Ordering::AcqRel) {
            // The queue refuses this only when the process is stopping.
            let _ = self.tasks.push(InboxSource::Internal, 0, FeedTask::Wake);
        }
    }

    /// Ends the thread.
    pub(crate) fn close(&self) {
        self.tasks.close();
    }
}

impl FeedThread {
    pub(crate) fn run(mut self) {
        let queue = self.queue.clone();
        let mut host = FeedHost::new(self.ledger.clone(), queue.recent.clone(), HEARTBEAT_MS);
        let (start, mut pause_ms, mut tasks) = (Instant::now(), IDLE_MS, Vec::new());
        let now_ms = || u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
        while queue.tasks.drain(Duration::from_millis(pause_ms), REQUESTS_MAX, &mut tasks) {
            for task in tasks.drain(..) {
                match task {
                    FeedTask::Request(connection, client, request) => {
                        host.request(connection, client, request);
                    }
                    FeedTask::Wake => _ = queue.woken.swap(false, Ordering::AcqRel),
                }
            }
            let due_ms = host.serve(now_ms(), &mut self);
            pause_ms = due_ms.map_or(IDLE_MS, |due_ms| due_ms.saturating_sub(now_ms()));
            self.shared.metrics.feeds.set(gauge(host.count() as u64));
        }
    }
}

impl FeedLinks<ConnectionId> for FeedThread {
    fn has_capacity(&self, connection: ConnectionId) -> Option<bool> {
        self.clients.has_room(connection)
    }

    fn send(&mut self, connection: ConnectionId, mut report: FeedReport) {
        if let Some(tamper) = TAMPER.get() {
            tamper(&mut report);
        }
        self.clients.reply(connection, Bytes::from(report.encode()));
    }

    fn unreadable(&mut self, error: StorageError) {
        tracing::error!(%error, "could not read changes for a watch; run `conclave-node ledger verify`");
    }
}
