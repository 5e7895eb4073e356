//! Keeps the [dispute](conclave_protocol::dispute) about this ledger, and ends it.

use super::Executor;
use crate::blocks::META_DISPUTED;
use crate::state_machine::StateMachine;
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_crypto::{mistake, reached};
use conclave_protocol::dispute::Dispute;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::wire;

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// The dispute about this ledger, until a stable checkpoint ends it.
    #[must_use]
    pub fn dispute(&self) -> Option<Dispute> {
        self.reader.dispute.lock().clone()
    }

    /// Whether this ledger has a [dispute](Self::dispute).
    #[must_use]
    pub fn is_disputed(&self) -> bool {
        self.reader.is_disputed()
    }

    /// Stores a dispute in place of a lower one; durable when this returns, or a restart would resume attesting.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn store_dispute(&mut self, dispute: Dispute) -> Result<(), StorageError> {
        let height = dispute.checkpoint.height;
        if self.dispute().is_some_and(|known| known.checkpoint.height >= height) {
            return Ok(());
        }
        let mut write = WriteBatch::default();
        write.put(Table::Meta, META_DISPUTED, wire::encode(&dispute));
        *self.reader.dispute.lock() = Some(dispute);
        if mistake!("dispute-not-synced") {
            return self.storage.write(write, Durability::Buffered);
        }
        self.storage.write(write, Durability::Synced)
    }

    /// Makes a synced write that stores the proof of a state. If that settles the dispute, the same write ends it.
    pub(super) fn write_proof(
        &self,
        mut write: WriteBatch,
        settles: impl FnOnce(&Dispute) -> bool,
    ) -> Result<(), StorageError> {
        let ends = self.dispute().is_some_and(|it| settles(&it)) && !mistake!("dispute-never-ends");
        if ends {
            write.delete(Table::Meta, META_DISPUTED);
        }
        self.storage.write(write, Durability::Synced)?;
        if ends {
            reached!("a dispute ends");
            *self.reader.dispute.lock() = None;
        }
        Ok(())
    }
}
