//! Checkpoint jobs: updating the state trie to a checkpoint, beside execution.
//!
//! A block that is a checkpoint stores a pending job in its own write batch. The job applies the rows that changed
//! since the previous checkpoint to the trie. Its last write batch is synced, and also removes those dirty rows and the
//! job. After a crash, [`crate::executor::Executor::pending_checkpoints`] finds the job again, and it runs from its
//! start. Meanwhile execution goes on, and stores its dirty rows under the next interval. Jobs run in order of height,
//! one at a time.

use super::{META_CHECKPOINT, META_TRIE_AHEAD, dirty_key, pending_key};
use crate::rows::read;
use crate::state_trie::{self, DirtyLeaf, NodeCache};
use crate::storage::{Durability, Snapshot, Storage, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, simulation};
use conclave_protocol::decision::Checkpointed;
use conclave_protocol::message::{Checkpoint, NextEpoch};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{Epoch, Sequence};
use conclave_protocol::wire::{self, WireError};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Tests and the simulator have few rows, and still need several runs and writes.
const SMALL: bool = cfg!(test) || simulation::ENABLED;

/// The bytes of dirty rows that are read and sorted together; the last block of such a run may exceed them. They take
/// about twice as much memory.
const BYTES_PER_RUN: usize = if SMALL { 1 << 10 } else { 16 << 20 };

/// The changed rows that one write applies to the trie. The executor's writes wait for it, and in a large state each row
/// changes more than a kilobyte of nodes.
const ROWS_PER_WRITE: usize = if cfg!(test) {
    2
} else if SMALL {
    16
} else {
    4096
};

/// The lock that a checkpoint job or the executor holds while it changes the trie, and the nodes cached between jobs.
pub(crate) type TrieLock = Arc<Mutex<NodeCache>>;

/// A checkpoint to which the trie is not updated yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PendingCheckpoint {
    pub(crate) epoch: Epoch,
    pub(crate) height: Sequence,
    pub(crate) header: Digest,
    /// The first height after the previous checkpoint.
    pub(crate) interval_start: Sequence,
    pub(crate) next: Option<NextEpoch>,
}

/// The work that a checkpoint leaves to be done off the executor's thread.
#[derive(Clone)]
pub struct CheckpointJob {
    pub(crate) pending: PendingCheckpoint,
    pub(crate) lock: TrieLock,
    /// Whether the ledger has set its blocks aside since. It may execute the same blocks again, which make jobs of their own.
    pub(crate) is_set_aside: Arc<AtomicBool>,
    pub(crate) state: Option<Arc<dyn Snapshot>>,
}

/// The trie and the tables at one checkpoint.
#[derive(Clone)]
pub struct StateAt {
    /// A snapshot in which the trie is that of the checkpoint.
    pub trie: Arc<dyn Snapshot>,
    /// A snapshot in which the replicated tables are those of the checkpoint.
    pub tables: Arc<dyn Snapshot>,
}

impl fmt::Debug for StateAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateAt").finish_non_exhaustive()
    }
}

impl fmt::Debug for CheckpointJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CheckpointJob").field(&self.pending).finish_non_exhaustive()
    }
}

impl CheckpointJob {
    /// The checkpoint's height.
    #[must_use]
    pub fn height(&self) -> Sequence {
        self.pending.height
    }

    /// The state at the checkpoint, to serve it to other replicas. Call this after the job has run and before the next
    /// job runs. `None` if an earlier process left the job, because the tables have changed since, or if a transfer has
    /// updated the trie beyond the checkpoint.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn state<S: Storage>(&self, storage: &S) -> Result<Option<StateAt>, StorageError> {
        let Some(tables) = self.state.clone() else { return Ok(None) };
        let trie = storage.snapshot()?;
        let has_moved_on = trie.get(Table::Meta, META_TRIE_AHEAD)?.is_some();
        Ok((!has_moved_on).then_some(StateAt { trie, tables }))
    }

    /// Updates the trie to the checkpoint and syncs the ledger. `None` if the job has become void, because its block
    /// was set aside or the state was replaced. A job that runs again after it is done returns the same result.
    ///
    /// # Errors
    /// When the storage fails.
    ///
    /// # Panics
    /// If an earlier job has not run: the caller must run jobs in order.
    pub fn run<S: Storage>(&self, storage: &S) -> Result<Option<Checkpointed>, StorageError> {
        let mut cache = self.lock.lock();
        let PendingCheckpoint { epoch, height, header, interval_start, next } = &self.pending;
        let done: Option<Checkpoint> = read(storage, Table::Meta, META_CHECKPOINT)?;
        let waiting: Option<PendingCheckpoint> = read(storage, Table::Meta, &pending_key(*height))?;
        let is_set_aside = self.is_set_aside.load(Ordering::Relaxed);
        let state_root = if waiting.as_ref() == Some(&self.pending) && !is_set_aside {
            let expected = done.map_or(Sequence(1), |done| done.height.next());
            assert_eq!(*interval_start, expected, "checkpoint jobs run in order");
            let (state_root, mut batch) = fold(storage, &mut cache, *interval_start)?;
            let checkpoint =
                Checkpoint { epoch: *epoch, height: *height, header: *header, state_root };
            batch.put(Table::Meta, META_CHECKPOINT, wire::encode(&checkpoint));
            batch.delete(Table::Meta, pending_key(*height));
            batch.delete(Table::Meta, META_TRIE_AHEAD);
            let (from, to) = dirty_range(*interval_start);
            batch.delete_range(Table::Dirty, from, to);
            storage.write(batch, checkpoint_durability())?;
            state_root
        } else {
            match done {
                Some(done) if done.height == *height && done.header == *header => done.state_root,
                _ => return Ok(None),
            }
        };
        let (height, header, next) = (*height, *header, next.clone());
        Ok(Some(Checkpointed { height, header, state_root, next }))
    }
}

/// The ledger syncs a checkpoint before it reports it, because the journal drops the batches below a stable one.
fn checkpoint_durability() -> Durability {
    if mistake!("checkpoint-before-ledger-durable") {
        return Durability::Buffered;
    }
    Durability::Synced
}

/// Applies the rows that changed in an interval to the trie, in the order of its blocks. Returns the new root and the
/// last write batch, which the caller completes and writes.
///
/// An import may change millions of rows in one interval. So they are read in runs, which bounds the memory. A run is
/// applied in the order of paths, so that its writes touch different parts of the trie, and each write leaves a whole
/// trie. A crash between two writes leaves one that belongs to no checkpoint, with all rows still dirty: applied again,
/// they lead to the same trie as without the crash.
///
/// # Errors
/// When the storage fails.
pub(crate) fn fold<S: Storage>(
    storage: &S,
    cache: &mut NodeCache,
    interval_start: Sequence,
) -> Result<(Digest, WriteBatch), StorageError> {
    let (mut from, to) = dirty_range(interval_start);
    let mut run = Vec::new().into_iter();
    let mut is_last_run = false;
    loop {
        if run.len() == 0 {
            let (mut changes, next) = dirty_between(storage, &from, &to, BYTES_PER_RUN)?;
            // The sort is stable, so the changes of one row stay in the order of their blocks.
            changes.sort_by_key(|(path, _)| *path);
            run = changes.into_iter();
            is_last_run = next.is_none();
            from = next.unwrap_or_default();
        }
        let changes = run.by_ref().take(ROWS_PER_WRITE);
        let (root, mut batch) = state_trie::update_cached(&*storage.snapshot()?, cache, changes)?;
        if is_last_run && run.len() == 0 {
            return Ok((root, batch));
        }
        batch.put(Table::Meta, META_TRIE_AHEAD, super::height_key(interval_start));
        storage.write(batch, Durability::Buffered)?;
    }
}

/// All rows that changed in the intervals from `interval_start` on, in the order of their blocks.
pub(crate) fn dirty_after<S: Storage>(
    storage: &S,
    interval_start: Sequence,
) -> Result<Vec<(Digest, DirtyLeaf)>, StorageError> {
    let (from, _) = dirty_range(interval_start);
    Ok(dirty_between(storage, &from, &[u8::MAX; 17], usize::MAX)?.0)
}

/// The changed rows in `from..to`. Stops after the block with which they have `bytes_max` bytes; if further blocks follow,
/// also returns the key of the next one.
#[allow(clippy::type_complexity, reason = "each part is named above")]
fn dirty_between<S: Storage>(
    storage: &S,
    from: &[u8],
    to: &[u8],
    bytes_max: usize,
) -> Result<(Vec<(Digest, DirtyLeaf)>, Option<Vec<u8>>), StorageError> {
    let (mut changes, mut next, mut failed) = (Vec::new(), None, None);
    let mut bytes = 0;
    storage.visit(Table::Dirty, from, Some(to), &mut |key, value| {
        if bytes >= bytes_max {
            next = Some(key.to_vec());
            return ControlFlow::Break(());
        }
        bytes += value.len();
        match dirty_leaves(key, value) {
            Ok(leaves) => changes.extend(leaves),
            Err(error) => failed = Some(error),
        }
        if failed.is_none() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    failed.map_or(Ok((changes, next)), Err)
}

/// The rows that one block changed. They are decoded one by one: range deletes and leases remove keys that the batch
/// does not name, so the list may be longer than `wire::STORED_BYTES_MAX`.
fn dirty_leaves(key: &[u8], value: &[u8]) -> Result<Vec<(Digest, DirtyLeaf)>, StorageError> {
    let damaged = |reason: &str| crate::rows::damaged(Table::Dirty, key, reason);
    let malformed = |error: WireError| damaged(&error.to_string());
    let (count, mut rest) = wire::decode_first::<u64>(value, usize::MAX).map_err(malformed)?;
    let mut leaves = Vec::new();
    for _ in 0..count {
        let (leaf, after) = wire::decode_first::<DirtyLeaf>(rest, usize::MAX).map_err(malformed)?;
        leaves.push((leaf.path().ok_or_else(|| damaged("no table"))?, leaf));
        rest = after;
    }
    if rest.is_empty() { Ok(leaves) } else { Err(malformed(WireError::Trailing(rest.len()))) }
}

fn dirty_range(interval_start: Sequence) -> (Vec<u8>, Vec<u8>) {
    let from = dirty_key(interval_start, Sequence(0));
    let to = dirty_key(interval_start.next(), Sequence(0));
    (from.to_vec(), to.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_changed_rows_of_a_block_may_be_longer_than_any_other_stored_value() {
        let leaf = DirtyLeaf::new(Table::Store, &vec![7; 64 << 10], None);
        let count = wire::STORED_BYTES_MAX / leaf.key.len() + 1;
        let row = wire::encode(&vec![&leaf; count]);
        assert_eq!(dirty_leaves(b"", &row).unwrap().len(), count);
        assert!(dirty_leaves(b"", &row[..100]).is_err());
    }
}
