//! Slow work, which runs on neither the replica's nor the ledger's thread: checkpoints, and supplying peers that are
//! behind.

use super::LedgerTask;
use conclave_engines::engine::Engine;
use conclave_ledger::blocks::{BatchSupplier, CheckpointJob, LedgerHandle};
use conclave_ledger::storage::Storage;
use conclave_protocol::evidence::Evidence;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use std::sync::Arc;

/// One piece of slow work.
#[derive(Debug)]
pub enum BackgroundTask {
    /// Bring the state trie to a checkpoint and sync the ledger.
    Checkpoint(Box<CheckpointJob>),
    /// Send decided batches to a replica that is behind.
    Supply {
        /// The replica that asked.
        to: ReplicaId,
        /// The last height that it has.
        after: Sequence,
    },
    /// Tell a replica that is still in this epoch how it ended.
    SupplyEpochEnd {
        /// The replica to tell.
        to: ReplicaId,
        /// Its epoch.
        epoch: Epoch,
    },
    /// Keep a proof of misbehaviour, with the [`EvidenceKeeper`](super::EvidenceKeeper).
    Evidence(Box<Evidence>),
}

impl BackgroundTask {
    /// The peer that this is done for.
    #[must_use]
    pub fn peer(&self) -> Option<ReplicaId> {
        match self {
            Self::Supply { to, .. } | Self::SupplyEpochEnd { to, .. } => Some(*to),
            Self::Checkpoint(_) | Self::Evidence(_) => None,
        }
    }
}

/// Runs checkpoint jobs, and reads decided batches for peers, each at a limited rate.
pub struct BackgroundHost<S> {
    storage: Arc<S>,
    supplies: BatchSupplier<S>,
}

impl<S: Storage> BackgroundHost<S> {
    /// Works on this ledger.
    #[must_use]
    pub fn new(storage: Arc<S>, reader: LedgerHandle<S>) -> Self {
        Self { storage, supplies: BatchSupplier::new(reader) }
    }

    /// Makes a checkpoint durable, and returns the task that tells the ledger's owner of it. `None` if the checkpoint
    /// has become void.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn checkpoint(&self, job: &CheckpointJob) -> Result<Option<LedgerTask>, StorageError> {
        let Some(done) = job.run(&*self.storage)? else { return Ok(None) };
        let state = job.state(&*self.storage)?;
        Ok(Some(LedgerTask::Checkpointed(Box::new(done), state)))
    }

    /// The decided batches above `after`, as messages: a bounded run of them, or the engine's word that the ledger lacks
    /// the first.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn supply<E: Engine>(
        &mut self,
        to: ReplicaId,
        after: Sequence,
        now_ms: u64,
    ) -> Result<impl Iterator<Item = E::Message> + use<E, S>, StorageError> {
        let decided = self.supplies.supply(to, after, now_ms)?;
        let no_blocks = match E::no_blocks(after) {
            Some(message) if decided.is_empty() && self.supplies.lacks_next(after)? => {
                Some(message)
            }
            Some(_) | None => None,
        };
        Ok(decided.into_iter().map(E::decided).chain(no_blocks))
    }

    /// The end of an epoch as a message, if the ledger knows it.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn epoch_end<E: Engine>(
        &mut self,
        to: ReplicaId,
        epoch: Epoch,
        now_ms: u64,
    ) -> Result<Option<E::Message>, StorageError> {
        Ok(self.supplies.epoch_end(to, epoch, now_ms)?.and_then(E::epoch_ended))
    }
}
