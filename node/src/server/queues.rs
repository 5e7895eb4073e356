//! The queues between the threads of one run, and the share of each sender in them.

use crate::runtime::browse::BrowseQueue;
use crate::runtime::executor_thread::Task;
use crate::runtime::feeds::FeedQueue;
use crate::runtime::home_queue::HomeHandle;
use crate::runtime::inbox::{Inbox, Quota, TURN_ITEMS};
use crate::runtime::past::PastQueue;
use crate::runtime::scans::ScanQueue;
use crate::transport::ConnectionId;
use conclave_consensus::host::{BackgroundTask, ReplicaEvent};
use conclave_consensus::server::reads::Reads;
use conclave_protocol::request::REQUEST_WINDOW;
use std::sync::Arc;

/// The share of each peer and each client in the verify pool's queue. One client can fill a quarter of what all clients
/// have.
pub(super) const VERIFY_QUOTA: Quota = Quota {
    items: 8192,
    bytes: 32 << 20,
    clients_items: 4 * 8192,
    clients_bytes: 4 * (32 << 20),
    turn_items: TURN_ITEMS,
};

/// The share of each peer and each client in the replica thread's queue.
const REPLICA_QUOTA: Quota = VERIFY_QUOTA;

/// The share of each client in the executor's queue, for look-ups of requests that were sent again. It holds a whole
/// window of requests, as a client sends them again after a view change; the bytes of all clients together are limited,
/// too.
const LOOKUP_QUOTA: Quota = Quota {
    items: REQUEST_WINDOW as usize,
    bytes: 32 << 20,
    clients_items: usize::MAX,
    clients_bytes: 64 << 20,
    // One look-up may read a whole block.
    turn_items: 1,
};

/// The share of each peer in the background thread's queue: two tasks, of which each counts as one byte.
const BACKGROUND_QUOTA: Quota =
    Quota { items: 2, bytes: 2, clients_items: 0, clients_bytes: 0, turn_items: 1 };

/// The queues between the threads of one run.
pub(super) struct Queues<M> {
    pub(super) replica: Arc<Inbox<ReplicaEvent<M>>>,
    pub(super) executor: Arc<Inbox<Task>>,
    pub(super) background: Arc<Inbox<BackgroundTask>>,
    pub(super) reads: Arc<Reads<ConnectionId>>,
    pub(super) browse: Arc<BrowseQueue>,
    pub(super) past: Arc<PastQueue>,
    pub(super) scans: Arc<ScanQueue>,
    pub(super) feeds: Arc<FeedQueue>,
    pub(super) home: HomeHandle,
}

impl<M> Queues<M> {
    pub(super) fn new(home: HomeHandle) -> Self {
        Self {
            replica: Arc::new(Inbox::new(REPLICA_QUOTA)),
            executor: Arc::new(Inbox::new(LOOKUP_QUOTA)),
            background: Arc::new(Inbox::new(BACKGROUND_QUOTA)),
            reads: Arc::new(Reads::new(rand::random())),
            browse: Arc::new(BrowseQueue::new()),
            past: Arc::new(PastQueue::new()),
            scans: Arc::new(ScanQueue::new()),
            feeds: Arc::new(FeedQueue::new()),
            home,
        }
    }
}
