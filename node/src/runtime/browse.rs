//! Serves clients' queries for blocks, histories and evidence, and indexes blocks that lack links, on a thread of its
//! own: one query may read many blocks, and neither execution nor checkpoints may wait for that.

use super::NodeState;
use super::queries::{ClientQuery, QueryQueue, WaitingQuery};
use crate::storage::RocksStorage;
use crate::transport::ClientEndpointHandle;
use bytes::Bytes;
use conclave_consensus::host::Offence;
use conclave_consensus::server::browse_server::{BrowseServer, ServedReply};
use conclave_protocol::evidence::EVIDENCE_BYTES_MAX;
use conclave_protocol::frames::browse_wire::{Frame, Query, Reply, Unavailable};
use conclave_protocol::table::StorageError;
use conclave_protocol::wire::{CONTROL_BYTES_MAX, WireError};
use std::fs::File;
use std::io::Read as _;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The indexer works for this long, and then pauses [`PAUSE_FACTOR`] times as long as it worked.
const SLICE: Duration = Duration::from_millis(10);
const PAUSE_FACTOR: u32 = 4;

/// The indexer's pause when it has nothing to do, or waits for a block that is not filled in yet.
const IDLE: Duration = Duration::from_secs(2);

/// The indexer's pause after it could not read a block.
const AFTER_ERROR: Duration = Duration::from_secs(3600);

/// The queries that wait.
pub(crate) type BrowseQueue = QueryQueue<Query>;

impl ClientQuery for Query {
    fn decode(frame: &[u8]) -> Result<Frame<Self>, WireError> {
        Frame::decode(frame, CONTROL_BYTES_MAX)
    }

    fn busy(token: u64) -> Vec<u8> {
        Frame { token, body: Reply::Unavailable(Unavailable::Busy) }.encode()
    }
}

/// The thread that serves the queries.
pub(crate) struct BrowseThread {
    pub queue: Arc<BrowseQueue>,
    pub server: BrowseServer<RocksStorage>,
    /// The directory of the evidence files.
    pub evidence: PathBuf,
    pub shared: Arc<NodeState>,
    pub clients: ClientEndpointHandle,
}

impl BrowseThread {
    pub(crate) fn run(mut self) {
        let mut due = Instant::now();
        while let ControlFlow::Continue(taken) = self.queue.take(due) {
            match taken {
                Some(waiting) => self.serve(waiting),
                None => self.server.forget_block(),
            }
            if Instant::now() >= due {
                match self.index() {
                    Ok(pause) => due = Instant::now() + pause,
                    Err(error) => return self.shared.failure.storage(&error),
                }
            }
        }
    }

    fn serve(&mut self, waiting: WaitingQuery<Query>) {
        let WaitingQuery { connection, client, frame: Frame { token, body: query } } = waiting;
        if self.clients.client(connection).is_none() {
            return;
        }
        // A damaged old block harms neither agreement nor execution, so a client that asks for it must not be able to
        // stop the replica.
        let served = self.server.serve(Some(&client), &query, self.shared.rejoining());
        let served = served.unwrap_or_else(|error| {
            tracing::error!(%error, "could not read what a client asked for; run `conclave-node ledger verify`");
            self.shared.abuse_budget.spend(&client, Offence::Forged);
            ServedReply { reply: Reply::Unavailable(Unavailable::Unreadable), work_bytes: 0 }
        });
        let served = self.evidence_from_file(&query, &served.reply).unwrap_or(served);
        let work = Offence::Read { operations: 0, result: served.work_bytes };
        self.shared.abuse_budget.spend(&client, work);
        self.clients.reply(connection, Bytes::from(Frame { token, body: served.reply }.encode()));
    }

    /// Serves evidence that only a file holds, because the ledger was fetched again since the replica learned of it.
    fn evidence_from_file(&self, query: &Query, reply: &Reply) -> Option<ServedReply> {
        let (Query::Evidence { accusation, offset }, Reply::Unavailable(Unavailable::NoEvidence)) =
            (query, reply)
        else {
            return None;
        };
        let held = self.shared.accusations().into_iter().find(|held| held == accusation)?;
        let mut bytes = Vec::new();
        let file = File::open(self.evidence.join(held.file_name())).ok()?;
        let work_bytes = file.take(EVIDENCE_BYTES_MAX as u64).read_to_end(&mut bytes).ok()?;
        Some(ServedReply { reply: Reply::part_of_evidence(&bytes, *offset as usize), work_bytes })
    }

    /// Lets the indexer work for a moment, and returns how long it pauses. Only a failed write is an error.
    fn index(&mut self) -> Result<Duration, StorageError> {
        let (indexer, start) = (self.server.indexer(), Instant::now());
        while start.elapsed() < SLICE {
            let was_passing = indexer.is_passing();
            let more = match indexer.step() {
                Ok(more) => more,
                Err(error) => {
                    tracing::error!(%error, "could not index a block; run `conclave-node ledger verify`");
                    return Ok(AFTER_ERROR);
                }
            };
            indexer.write()?;
            if was_passing && !indexer.is_passing() {
                tracing::info!("indexed the older blocks for the histories of keys");
            }
            if !more {
                return Ok(IDLE);
            }
        }
        Ok(start.elapsed() * PAUSE_FACTOR)
    }
}
