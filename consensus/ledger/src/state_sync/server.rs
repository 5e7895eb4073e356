//! Answering peers that lack state or blocks.

use super::message::{EPOCH_ENDS_MAX, TRANSFER_BYTES_MAX, TransferMessage};
use super::pins::Pins;
use super::serve_bulk::{serve_rows, serve_subtrees};
use super::serve_parts::{serve, serve_blocks};
use crate::blocks::{LedgerHandle, StateAt};
use crate::storage::Storage;
use conclave_crypto::simulation;
use conclave_protocol::allowance::ByteRate;
use conclave_protocol::quorum::Quorums;
use conclave_protocol::table::StorageError;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::wire;
use std::collections::BTreeMap;

/// Bytes of state and blocks served to all peers together in a second. Each peer has an equal share, so that catching
/// up does not starve agreement, and a peer that asks again and again does not starve the others. The simulator's is lower,
/// so that its small ledgers reach it too.
const SERVED_PER_SECOND_MAX: usize = if simulation::ENABLED { 1 << 20 } else { 64 << 20 };

/// Subtrees and rows that are read in sequence cost a server far less, so it serves this many times as much of them.
const SEQUENTIAL_FACTOR: usize = 2;

/// Serves state and blocks to peers, each at a limited rate.
pub struct Serving<S> {
    pins: Pins<StateAt>,
    ledger: LedgerHandle<S>,
    /// Bytes served to each peer per second.
    peer_bytes_per_second: usize,
    rates: BTreeMap<ReplicaId, ByteRate>,
}

impl<S: Storage> Serving<S> {
    /// Serves this ledger to the other replicas of a cluster with these quorum sizes.
    #[must_use]
    pub fn new(ledger: LedgerHandle<S>, members: Quorums) -> Self {
        let peer_bytes_per_second = share_of(members);
        let pins = Pins::new(members);
        Self { pins, ledger, peer_bytes_per_second, rates: BTreeMap::new() }
    }

    /// Shares the bandwidth and the pinned states among the replicas of a cluster with these quorum sizes from now on.
    pub fn set_members(&mut self, members: Quorums) {
        self.peer_bytes_per_second = share_of(members);
        self.pins.set_members(members);
    }

    /// Offers the state at a checkpoint that became stable.
    pub fn offer(&mut self, target: TransferTarget, state: StateAt) {
        self.pins.offer(target, state);
    }

    /// The newest state that is served, and the height of the oldest.
    pub fn states(&self) -> Option<(&(TransferTarget, StateAt), Sequence)> {
        self.pins.newest().zip(self.pins.oldest())
    }

    /// Records about how large the state is, which decides how long it may be pinned.
    pub fn set_state_bytes(&mut self, bytes: u64) {
        self.pins.set_state_bytes(bytes);
    }

    /// Drops the snapshots that were kept for too long.
    pub fn expire(&mut self, now_ms: u64) {
        self.pins.expire(now_ms);
    }

    /// Returns the answer to a request, and its encoding; `None` if the message is no request. If the peer has used up
    /// its rate, the answer is [`TransferMessage::Busy`], so that it asks another peer at once and does not wait.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn answer(
        &mut self,
        from: ReplicaId,
        question: &TransferMessage,
        now_ms: u64,
    ) -> Result<Option<(TransferMessage, Vec<u8>)>, StorageError> {
        let rate = self.rates.entry(from).or_default();
        let (answer, read) = match question {
            TransferMessage::AskTarget => {
                (TransferMessage::Target(self.pins.ask(from, now_ms).map(Box::new)), 0)
            }
            TransferMessage::Request(request) if rate.is_open(now_ms) => {
                match self.pins.get(from, request.height, now_ms) {
                    Some(state) => serve(&*state.trie, &*state.tables, request)?,
                    None => (TransferMessage::Unavailable { id: request.id }, 0),
                }
            }
            TransferMessage::AskBlocks { id, at, offset } if rate.is_open(now_ms) => {
                serve_blocks(&self.ledger, *id, *at, *offset)?
            }
            TransferMessage::AskSubtrees { id, height, positions } if rate.is_open(now_ms) => {
                match self.pins.get(from, *height, now_ms) {
                    Some(state) => serve_subtrees(&*state.trie, *id, positions)?,
                    None => (TransferMessage::Unavailable { id: *id }, 0),
                }
            }
            TransferMessage::AskRows { id, height, table, rows } if rate.is_open(now_ms) => {
                match self.pins.get(from, *height, now_ms) {
                    Some(state) => serve_rows(&*state.tables, *id, *table, rows)?,
                    None => (TransferMessage::Unavailable { id: *id }, 0),
                }
            }
            TransferMessage::AskEpochEnds(first) if rate.is_open(now_ms) => {
                let mut ends = self.ledger.epoch_ends(first.0, EPOCH_ENDS_MAX)?;
                let (mut kept, mut read) = (0, 0);
                for end in &ends {
                    kept += usize::from(read < TRANSFER_BYTES_MAX);
                    read += wire::encode(end).len();
                }
                if kept == 0 {
                    return Ok(None);
                }
                ends.truncate(kept);
                (TransferMessage::EpochEnds(ends), read)
            }
            TransferMessage::Request(request) => (TransferMessage::Busy { id: request.id }, 0),
            TransferMessage::AskBlocks { id, .. }
            | TransferMessage::AskSubtrees { id, .. }
            | TransferMessage::AskRows { id, .. } => (TransferMessage::Busy { id: *id }, 0),
            // The asker of ends repeats its question with its next round of asking for a target.
            TransferMessage::AskEpochEnds(_)
            | TransferMessage::EpochEnds(_)
            | TransferMessage::Target(_)
            | TransferMessage::Chunk { .. }
            | TransferMessage::Unavailable { .. }
            | TransferMessage::Busy { .. }
            | TransferMessage::Blocks { .. }
            | TransferMessage::Part { .. }
            | TransferMessage::Subtrees { .. }
            | TransferMessage::Rows { .. } => return Ok(None),
        };
        let frame = answer.encode();
        let is_sequential =
            matches!(answer, TransferMessage::Subtrees { .. } | TransferMessage::Rows { .. });
        let cost = frame.len().max(read) / if is_sequential { SEQUENTIAL_FACTOR } else { 1 };
        rate.spend(cost, self.peer_bytes_per_second, now_ms);
        Ok(Some((answer, frame)))
    }
}

/// The bytes that one peer is served in a second.
fn share_of(members: Quorums) -> usize {
    SERVED_PER_SECOND_MAX / members.n().saturating_sub(1).max(1)
}

#[cfg(test)]
#[path = "server_tests.rs"]
mod tests;
