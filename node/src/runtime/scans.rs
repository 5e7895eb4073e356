//! Reads long pages on a thread of its own, from snapshots that the executor's thread has taken.

use super::NodeState;
use super::inbox::{Inbox, InboxSource, Quota};
use crate::transport::{ClientEndpointHandle, ConnectionId};
use bytes::Bytes;
use conclave_consensus::host::{PagesServed, Scan};
use conclave_protocol::frames::read_wire::{self, ReadAnswer};
use conclave_protocol::outcome::ReadOutcome;
use conclave_protocol::table::StorageError;
use std::sync::Arc;
use std::time::Duration;

/// The share of each client in the queue. Clients take turns after each page.
const QUOTA: Quota = Quota {
    items: 256,
    bytes: 16 << 20,
    clients_items: 2048,
    clients_bytes: 64 << 20,
    turn_items: 1,
};

/// The thread's longest sleep.
const IDLE: Duration = Duration::from_secs(60);

/// The scans that wait; shared by reference.
pub(crate) struct ScanQueue(Inbox<Scan<ConnectionId>>);

impl ScanQueue {
    pub(crate) fn new() -> Self {
        Self(Inbox::new(QUOTA))
    }

    /// Queues a scan without waiting. If too many wait, its client is told to ask again.
    pub(crate) fn push(&self, endpoint: &ClientEndpointHandle, scan: Scan<ConnectionId>) {
        let source = InboxSource::Client(scan.read().client);
        if let Err(scan) = self.0.push(source, scan.bytes(), scan) {
            let read = scan.read();
            reply(
                endpoint,
                read.connection,
                read.question.token,
                ReadOutcome::Elsewhere { leader: None },
            );
        }
    }

    /// Ends the thread that runs the scans.
    pub(crate) fn close(&self) {
        self.0.close();
    }
}

/// The thread that runs the scans.
pub(crate) struct ScanThread {
    pub queue: Arc<ScanQueue>,
    pub shared: Arc<NodeState>,
    pub clients: ClientEndpointHandle,
}

impl ScanThread {
    pub(crate) fn run(self) {
        let mut taken = Vec::new();
        while self.queue.0.drain(IDLE, 1, &mut taken) {
            if let Some(Err(error)) = taken.pop().map(|scan| self.step(scan)) {
                return self.shared.failure.storage(&error);
            }
        }
    }

    fn step(&self, scan: Scan<ConnectionId>) -> Result<(), StorageError> {
        if self.clients.client(scan.read().connection).is_none() {
            return Ok(());
        }
        let (served, rest) = scan.step()?;
        if let Some(PagesServed { read, found, queries, charge }) = served {
            self.shared.abuse_budget.spend(&read.client, charge);
            self.shared.metrics.count_reads(read.question.consistency, queries as u64);
            reply(&self.clients, read.connection, read.question.token, found);
        }
        if let Some(rest) = rest {
            self.queue.push(&self.clients, rest);
        }
        Ok(())
    }
}

/// If the connection is full the reply is dropped, and its client asks again.
fn reply(endpoint: &ClientEndpointHandle, to: ConnectionId, token: u64, found: ReadOutcome) {
    endpoint.reply(to, Bytes::from(read_wire::encode(&ReadAnswer { token, found })));
}
