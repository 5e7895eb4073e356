//! The queue of the thread for state transfer, which the executor and the transport fill.

use super::inbox::{Inbox, InboxSource};
use crate::transport::Delivery;
use bytes::Bytes;
use conclave_consensus::host::TransferTask;
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;

pub(super) enum Event {
    Frames(ReplicaId, Delivery),
    Up(ReplicaId),
    Down(ReplicaId),
    Task(TransferTask),
}

/// Puts events into the thread's queue; cheap to clone, never waits.
#[derive(Clone)]
pub(crate) struct TransferHandle {
    pub(super) inbox: Arc<Inbox<Event>>,
}

impl TransferHandle {
    /// Queues frames of a peer. They are dropped when the peer's share is full; whatever is lost is asked for again.
    pub(crate) fn frames(&self, from: ReplicaId, delivery: Delivery) {
        let bytes = delivery.frames.iter().map(Bytes::len).sum();
        let _ = self.inbox.push(InboxSource::Peer(from.0), bytes, Event::Frames(from, delivery));
    }

    pub(crate) fn up(&self, peer: ReplicaId) {
        let _ = self.inbox.push(InboxSource::Internal, 0, Event::Up(peer));
    }

    pub(crate) fn down(&self, peer: ReplicaId) {
        let _ = self.inbox.push(InboxSource::Internal, 0, Event::Down(peer));
    }

    /// Queues a task of the executor: something to fetch from peers, or to serve to them.
    pub(crate) fn task(&self, task: TransferTask) {
        let _ = self.inbox.push(InboxSource::Internal, 0, Event::Task(task));
    }
}
