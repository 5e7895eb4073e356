//! The queue of a thread that serves clients' queries one at a time.

use super::inbox::{Inbox, InboxSource, Quota};
use crate::transport::{ClientEndpointHandle, ConnectionId};
use bytes::Bytes;
use conclave_consensus::host::Offence;
use conclave_protocol::frames::browse_wire::Frame;
use conclave_protocol::types::ClientId;
use conclave_protocol::wire::{CONTROL_BYTES_MAX, WireError};
use std::ops::ControlFlow;
use std::time::Instant;

/// The share of each client in the queue. Clients take turns after each query.
const QUOTA: Quota = Quota {
    items: 32,
    bytes: 2 * CONTROL_BYTES_MAX,
    clients_items: 4096,
    clients_bytes: 16 << 20,
    turn_items: 1,
};

/// A family of queries.
pub(crate) trait ClientQuery: Sized {
    fn decode(frame: &[u8]) -> Result<Frame<Self>, WireError>;

    /// The frame that says that the queue is full.
    fn busy(token: u64) -> Vec<u8>;
}

/// A query that waits.
pub(crate) struct WaitingQuery<Q> {
    pub connection: ConnectionId,
    pub client: ClientId,
    pub frame: Frame<Q>,
}

/// The queries that wait; shared by reference.
pub(crate) struct QueryQueue<Q>(Inbox<WaitingQuery<Q>>);

impl<Q: ClientQuery> QueryQueue<Q> {
    pub(crate) fn new() -> Self {
        Self(Inbox::new(QUOTA))
    }

    /// Queues a client's frame without waiting, and returns what to charge the client for at once.
    pub(crate) fn push(
        &self,
        endpoint: &ClientEndpointHandle,
        connection: ConnectionId,
        client: ClientId,
        bytes: &[u8],
    ) -> Offence {
        let Ok(frame) = Q::decode(bytes) else { return Offence::Forged };
        let (token, waiting) = (frame.token, WaitingQuery { connection, client, frame });
        if self.0.push(InboxSource::Client(client), bytes.len(), waiting).is_err() {
            endpoint.reply(connection, Bytes::from(Q::busy(token)));
            return Offence::StatusQuery;
        }
        Offence::Read { operations: bytes.len(), result: 0 }
    }

    /// The next query, if one comes before `until`. Breaks once the queue is closed.
    pub(crate) fn take(&self, until: Instant) -> ControlFlow<(), Option<WaitingQuery<Q>>> {
        let mut taken = Vec::new();
        if self.0.drain(until.saturating_duration_since(Instant::now()), 1, &mut taken) {
            ControlFlow::Continue(taken.pop())
        } else {
            ControlFlow::Break(())
        }
    }

    /// Ends the thread that serves the queries.
    pub(crate) fn close(&self) {
        self.0.close();
    }
}
