//! How long a replica keeps its blocks.

/// The blocks that a replica keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// A block is kept until the ledger's time is this much later than its own.
    pub keep_ms: u64,
    /// A new snapshot is saved only when the blocks since the last one outweigh both that snapshot and this.
    pub snapshot_after_bytes: u64,
}
