//! The executor's part in state transfer: updating the trie before a fetch, and swapping in the fetched state after it.

use super::Executor;
use crate::blocks::{self, META_TRIE_AHEAD};
use crate::own_snapshot::COPIES;
use crate::staging::{Swap, SwapError, SwapStep};
use crate::state_machine::StateMachine;
use crate::state_trie;
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;

/// The size of a write batch of a swap, bytes. It is small in tests, so that a swap takes many batches.
const SWAP_BYTES: usize = if cfg!(test) { 2000 } else { 4 << 20 };

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// Updates the state trie to the tip, beyond the last checkpoint, so that a transfer can compare this replica's
    /// state with the certified one. This changes nothing that a later checkpoint depends on: the rows stay dirty, and
    /// applying them again yields the same trie.
    ///
    /// If the ledger has diverged, every row is compared with the trie: a row that is wrong may not be marked as dirty,
    /// and the transfer would then take it for equal.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn update_trie_to_tip(&mut self) -> Result<(), StorageError> {
        self.write_trie_at_tip().map(drop)
    }

    /// Updates the trie as [`Self::update_trie_to_tip`] does, and returns its root.
    pub(super) fn write_trie_at_tip(&mut self) -> Result<Digest, StorageError> {
        for job in self.pending_checkpoints()? {
            job.run(&*self.storage)?;
        }
        let mut cache = self.trie.lock();
        let (root, mut batch) = match self.diverged {
            Some(_) => {
                let snapshot = self.storage.snapshot()?;
                state_trie::update(&*snapshot, state_trie::differences(&*snapshot)?)?
            }
            None => blocks::fold(&*self.storage, &mut cache, self.tip.interval_start)?,
        };
        batch.put(Table::Meta, META_TRIE_AHEAD, blocks::height_key(self.tip.height));
        self.storage.write(batch, Durability::Synced)?;
        Ok(root)
    }

    /// Installs a completely staged target; see [`Self::install`]. If the process is killed at any step, the next
    /// [`Self::open`] finishes the swap that had begun.
    ///
    /// # Errors
    /// When the storage fails or the target is not completely staged.
    pub fn install_staged(&mut self, target: &TransferTarget) -> Result<bool, StorageError> {
        if self.diverged.is_none() && self.tip.height >= target.height() {
            return Ok(false);
        }
        let swap = Swap::begin(target.clone(), self.storage.snapshot()?);
        self.swap(swap)
    }

    /// Deletes the parts that a fetch staged and no swap used, because the ledger went on by blocks. Does nothing while a
    /// state is fetched.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn drop_staged(&self) -> Result<(), StorageError> {
        let is_empty = || Ok(self.storage.scan(Table::Staging, &[], Some(COPIES), 1)?.is_empty());
        if self.is_fetching() || self.diverged.is_some() || is_empty()? {
            return Ok(());
        }
        let mut write = WriteBatch::default();
        write.delete_range(Table::Staging, [], COPIES);
        self.storage.write(write, Durability::Buffered)
    }

    /// Runs a swap to its end. [`Self::open`] resumes a swap that a kill interrupted: until it ends, the tables hold no
    /// consistent state.
    pub(super) fn swap(&mut self, mut swap: Swap) -> Result<bool, StorageError> {
        let target = swap.target().clone();
        // Ends, because each step handles a further part of the trie.
        loop {
            let step = swap.next_step(SWAP_BYTES).map_err(|error| match error {
                SwapError::Storage(error) => error,
                SwapError::Incomplete { .. } => StorageError {
                    operation: "swap",
                    location: "the staged state".to_owned(),
                    reason: error.to_string(),
                },
            })?;
            match step {
                SwapStep::More(batch) => self.storage.write(batch, Durability::Buffered)?,
                SwapStep::Last(batch) => {
                    return self.install(&target.header, &target.certificate, batch);
                }
            }
        }
    }
}
