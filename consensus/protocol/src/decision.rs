//! What an engine and a ledger hand each other: decided batches one way, and checkpoints the other.

use super::message::{Batch, NextEpoch};
use super::types::{Epoch, Sequence};
use conclave_crypto::digest::Digest;
use std::sync::Arc;

/// The most decided batches that a replica sends at a time to a peer that is behind.
pub const RUN_BLOCKS: usize = 64;

/// The batch with which a run reaches so many bytes is its last one.
pub const RUN_BYTES: usize = 6 << 20;

/// A checkpoint that the ledger executed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpointed {
    /// The height.
    pub height: Sequence,
    /// The header's hash.
    pub header: Digest,
    /// The root of the state trie.
    pub state_root: Digest,
    /// The epoch that starts after the checkpoint, if its block carries a change that took effect.
    pub next: Option<NextEpoch>,
}

/// A decided batch.
#[derive(Debug, Clone)]
pub struct Committed {
    /// Its slot.
    pub sequence: Sequence,
    /// The epoch that decided it.
    pub epoch: Epoch,
    /// The batch.
    pub batch: Arc<Batch>,
    /// The engine's proof, opaque outside it.
    pub proof: Vec<u8>,
}

/// A marked batch is a checkpoint if the last checkpoint is at least this much older, milliseconds.
pub const HONOURED_AFTER_MS: u64 = 1_000;
