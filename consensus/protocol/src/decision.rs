//! What an engine and a ledger hand each other: decided batches one way, and its tip and checkpoints the other.

use super::message::{Batch, NextEpoch};
use super::types::{Epoch, Sequence};
use crate::epoch_ends::EpochEnds;
use crate::membership::Membership;
use crate::message::{Checkpoint, CheckpointCertificate};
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

/// The state of the ledger from which an engine starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedgerTip {
    /// The last executed height.
    pub height: Sequence,
    /// Its header's hash; the cluster id at height 0.
    pub header: Digest,
    /// The engine's proof that this height was decided. Empty at height 0, and where the state was transferred and
    /// signatures certify it.
    pub proof: Vec<u8>,
    /// Members, epoch and first primary in force after it.
    pub membership: Membership,
    /// The epoch's base: 0, or the last block of the epoch before.
    pub base: Sequence,
    /// The newest stable checkpoint at or below the tip.
    pub stable: Option<CheckpointCertificate>,
    /// The newest checkpoint that this ledger executed and synced. This replica's own CHECKPOINT is for it.
    pub checkpoint: Option<Checkpoint>,
    /// The change that took effect at the tip, when the tip ends an epoch whose end is not yet stable.
    pub pending_epoch: Option<NextEpoch>,
    /// The ends of earlier epochs.
    pub epoch_ends: EpochEnds,
}
