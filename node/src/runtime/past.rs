//! Serves clients' queries about the past, and builds the index for them, on a thread of its own. One client may read all blocks, so
//! this thread gives way to a busy ledger, and receipts must not wait for it.

use super::NodeState;
use super::queries::{ClientQuery, QueryQueue, WaitingQuery};
use crate::storage::RocksStorage;
use crate::transport::ClientEndpointHandle;
use bytes::Bytes;
use conclave_consensus::host::Offence;
use conclave_consensus::server::past_server::PastServer;
use conclave_ledger::past::IndexStep;
use conclave_protocol::frames::browse_wire::{Frame, Unavailable};
use conclave_protocol::frames::past_wire::{self, Query, Reply};
use conclave_protocol::past::Selection;
use conclave_protocol::table::StorageError;
use conclave_protocol::wire::{CONTROL_BYTES_MAX, WireError};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The ledger counts as busy from this many requests a second on, as measured over at least this time.
const BUSY: (f64, Duration) = (500.0, Duration::from_millis(100));

/// So many bytes of batches count as one more request. A few large transactions a second keep a ledger just as busy.
const BYTES_PER_REQUEST: u64 = 4_096;

/// The index works for this long at a time by itself, and for this long when a query needs it.
const SLICE: Duration = Duration::from_millis(10);
const WANTED_SLICE: Duration = Duration::from_millis(100);

/// After a slice, the index pauses this many times as long; the second factor holds while the ledger is busy.
const INDEX_PAUSE: (u32, u32) = (4, 100);

/// While the ledger is busy, the thread pauses this many times as long as a query took, but not longer than this.
const QUERY_PAUSE: (u32, Duration) = (9, Duration::from_secs(1));

/// The index's pause when it has nothing to do, and after it could not read a block.
const IDLE: Duration = Duration::from_secs(1);
const AFTER_ERROR: Duration = Duration::from_secs(3600);

/// The puts that listings have read ahead leave the disk when no page of rows has been asked for in this time.
const READ_AHEAD_IDLE_MAX: Duration = Duration::from_secs(600);

/// The queries that wait.
pub(crate) type PastQueue = QueryQueue<Query>;

impl ClientQuery for Query {
    fn decode(frame: &[u8]) -> Result<Frame<Self>, WireError> {
        past_wire::decode(frame, CONTROL_BYTES_MAX)
    }

    fn busy(token: u64) -> Vec<u8> {
        past_wire::encode(&Frame { token, body: Reply::Unavailable(Unavailable::Busy) })
    }
}

/// The thread that serves the queries.
pub(crate) struct PastThread {
    queue: Arc<PastQueue>,
    server: PastServer<RocksStorage>,
    storage: Arc<RocksStorage>,
    shared: Arc<NodeState>,
    clients: ClientEndpointHandle,
    /// When the executed requests were last counted, their number, and whether the ledger was busy until then.
    load: (Instant, u64, bool),
    /// When rows were last listed, or the process began; `None` if nothing has been read ahead since the last drop.
    listed: Option<Instant>,
}

/// The reason why a slice of indexing has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Slice {
    Spent,
    Done,
    DiskFull,
    Unreadable,
}

impl PastThread {
    pub(crate) fn new(
        queue: Arc<PastQueue>,
        (server, storage): (PastServer<RocksStorage>, Arc<RocksStorage>),
        shared: Arc<NodeState>,
        clients: ClientEndpointHandle,
    ) -> Self {
        let load = (Instant::now(), executed(&shared), false);
        Self { queue, server, storage, shared, clients, load, listed: Some(Instant::now()) }
    }

    pub(crate) fn run(mut self) {
        if let Err(error) = self.work() {
            self.shared.failure.storage(&error);
        }
    }

    /// Only a failed write is an error.
    fn work(&mut self) -> Result<(), StorageError> {
        let mut due = Instant::now();
        while let ControlFlow::Continue(taken) = self.queue.take(due) {
            if let Some(waiting) = taken {
                let start = Instant::now();
                self.serve(waiting)?;
                if self.is_busy() {
                    std::thread::sleep(QUERY_PAUSE.1.min(start.elapsed() * QUERY_PAUSE.0));
                }
            }
            let start = Instant::now();
            if start >= due {
                self.expire_read_ahead()?;
                let (slice, is_busy) = (self.index(SLICE)?, self.is_busy());
                due = Instant::now()
                    + match slice {
                        Slice::Spent if is_busy => start.elapsed() * INDEX_PAUSE.1,
                        Slice::Spent => start.elapsed() * INDEX_PAUSE.0,
                        Slice::Done | Slice::DiskFull => IDLE,
                        Slice::Unreadable => AFTER_ERROR,
                    };
            }
        }
        Ok(())
    }

    fn expire_read_ahead(&mut self) -> Result<(), StorageError> {
        let is_over =
            |at: &mut Instant| at.elapsed() >= READ_AHEAD_IDLE_MAX || self.storage.is_nearly_full();
        match self.listed.take_if(is_over) {
            Some(_) => self.server.index().drop_read_ahead(),
            None => Ok(()),
        }
    }

    fn is_busy(&mut self) -> bool {
        let (since, before, _) = self.load;
        if since.elapsed() >= BUSY.1 {
            let requests = executed(&self.shared);
            let rate = (requests - before) as f64 / since.elapsed().as_secs_f64();
            self.load = (Instant::now(), requests, rate >= BUSY.0);
        }
        self.load.2
    }

    fn serve(&mut self, waiting: WaitingQuery<Query>) -> Result<(), StorageError> {
        let WaitingQuery { connection, client, frame: Frame { token, body: query } } = waiting;
        if self.clients.client(connection).is_none() {
            return Ok(());
        }
        let votes = self.shared.members.has_vote() && !self.shared.rejoining();
        let mut served = self.server.serve(&query, votes);
        if matches!(served, Ok((Reply::Indexing { .. }, _))) {
            let slice = self.index(WANTED_SLICE)?;
            served = self.server.serve(&query, votes);
            if let Ok((reply @ Reply::Indexing { .. }, _)) = &mut served {
                let (through, is_paused) =
                    (self.server.index().through(), slice == Slice::DiskFull);
                *reply = if slice == Slice::Unreadable {
                    Reply::Unavailable(Unavailable::Unreadable)
                } else {
                    Reply::Indexing { through, is_paused }
                };
            }
        }
        // A client that asks for a damaged old block must not be able to stop the replica.
        let (body, work_bytes) = served.unwrap_or_else(|error| {
            tracing::error!(%error, "could not read what a client asked for; run `conclave-node ledger verify`");
            self.shared.abuse_budget.spend(&client, Offence::Forged);
            (Reply::Unavailable(Unavailable::Unreadable), 0)
        });
        self.shared
            .abuse_budget
            .spend(&client, Offence::Read { operations: 0, result: work_bytes });
        self.clients.reply(connection, Bytes::from(past_wire::encode(&Frame { token, body })));
        let is_listing = matches!(query, Query::Page { selection: Selection::Rows { .. }, .. })
            || matches!(&query, Query::Signed(it) if it.scope.start.is_none());
        if is_listing && !self.storage.is_nearly_full() {
            self.listed = Some(Instant::now());
            self.server.index().write()?;
        }
        Ok(())
    }

    fn index(&mut self, slice: Duration) -> Result<Slice, StorageError> {
        let (index, start) = (self.server.index(), Instant::now());
        let has_room = !self.storage.is_nearly_full();
        let end = loop {
            match index.step() {
                Ok(IndexStep::Add) if !has_room => break Slice::DiskFull,
                Ok(IndexStep::Add | IndexStep::Clear) => index.write()?,
                Ok(IndexStep::None) => break Slice::Done,
                Err(error) => {
                    tracing::error!(%error, "could not index a block; run `conclave-node ledger verify`");
                    break Slice::Unreadable;
                }
            }
            if start.elapsed() >= slice {
                break Slice::Spent;
            }
        };
        self.shared.metrics.indexed.set(index.through().0.cast_signed());
        Ok(end)
    }
}

/// The ledger's work so far, in requests.
fn executed(NodeState { metrics, .. }: &NodeState) -> u64 {
    metrics.requests.get() + metrics.executed_bytes.get() / BYTES_PER_REQUEST
}
