//! Executing a ledger's batches again on a separate state, to check the headers and the state that the ledger holds.

use super::{Executor, OpenError};
use crate::blocks::{LedgerHandle, StateAt, StoredBlock};
use crate::registry::Registry;
use crate::state_machine::StateMachine;
use crate::state_trie::{self, DirtyLeaf};
use crate::storage::{
    Durability, Entry, Snapshot, Storage, TableReader, Visitor, Write, WriteBatch, first_difference,
};
use conclave_application::Applications;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::applications::Version;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{CheckpointCertificate, EpochEnd};
use conclave_protocol::state_trie::path;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::ops::ControlFlow;
use std::sync::Arc;

/// The rows of a state that are copied by one write. Bytes.
pub(super) const COPIED_BYTES: usize = 16 << 20;

/// A state that begins with the genesis or a snapshot, and changes only by executing batches.
pub struct Replay<S, M> {
    pub(super) executor: Executor<Unsynced<S>, M>,
    pub(super) state: Arc<Unsynced<S>>,
    root: Digest,
}

impl<S: Storage, M: StateMachine> Replay<S, M> {
    /// Begins in an empty storage, which will hold the state but no blocks.
    ///
    /// # Errors
    /// When the storage fails, or holds a ledger of another cluster or of a newer format.
    pub fn new(empty: S, machine: M, genesis: &Genesis) -> Result<Self, OpenError> {
        Self::over(Unsynced { storage: Arc::new(empty), keeps_blocks: false }, machine, genesis)
    }

    /// Begins in an empty storage, which will hold the blocks too, for [`Self::rebuild`].
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn keeping_blocks(empty: Arc<S>, machine: M, genesis: &Genesis) -> Result<Self, OpenError> {
        Self::over(Unsynced { storage: empty, keeps_blocks: true }, machine, genesis)
    }

    fn over(state: Unsynced<S>, machine: M, genesis: &Genesis) -> Result<Self, OpenError> {
        let state = Arc::new(state);
        // This executor signs nothing, so any key will do.
        let key = Arc::new(SecretKey::from_seed([0; 32]));
        let executor = Executor::open(state.clone(), machine, genesis, ReplicaId(0), key)?;
        Ok(Self { executor, state, root: Digest::ZERO })
    }

    /// The same replay with the code of these applications. It also runs other builds than the ledger names, such as an
    /// emergency fix, for as long as they give the same blocks.
    #[must_use]
    pub fn with_applications(self, applications: Applications) -> Self {
        Self { executor: self.executor.with_applications(applications).accepting_builds(), ..self }
    }

    /// The version of an application that the last block needs and this program lacks. The block itself may be valid.
    #[must_use]
    pub fn lacking(&self) -> Option<&Version> {
        self.executor.lacking()
    }

    /// Says why this program cannot execute the block at this height, if it is [lacking](Self::lacking) a version.
    #[must_use]
    pub fn why_lacking(&self, height: Sequence) -> Option<String> {
        self.lacking().map(|version| self.executor.why_lacking(version, height))
    }

    /// Moves a replay that has executed nothing to a certified state, whose rows `tables` shows. The caller must have
    /// checked the certificate. Returns false, and the replay is of no use, if the rows do not have the certified root.
    ///
    /// # Errors
    /// When one of the storages fails.
    pub fn begin_at(
        &mut self,
        target: &TransferTarget,
        tables: &dyn Snapshot,
    ) -> Result<bool, StorageError> {
        let mut write = WriteBatch::default();
        for (key, _) in self.state.scan(Table::Registry, b"", None, usize::MAX)? {
            write.delete(Table::Registry, key);
        }
        self.state.write(write, Durability::Buffered)?;
        for table in Table::REPLICATED {
            let mut from = Some(Vec::new());
            while let Some(key) = from {
                from = self.copy_rows(tables, table, &key)?;
            }
        }
        self.root = state_trie::root(&*self.state)?;
        let TransferTarget { header, certificate } = target;
        Ok(self.root == target.state_root()
            && self.executor.install(header, certificate, WriteBatch::default())?)
    }

    /// Copies about [`COPIED_BYTES`] of rows and enters them into the trie. Returns the next key, if there is one.
    fn copy_rows(
        &self,
        source: &dyn Snapshot,
        table: Table,
        from: &[u8],
    ) -> Result<Option<Vec<u8>>, StorageError> {
        let (mut rows, mut leaves) = (WriteBatch::default(), Vec::new());
        let (mut bytes, mut next) = (0, None);
        source.visit(table, from, None, &mut |key, value| {
            if bytes >= COPIED_BYTES {
                next = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            bytes += key.len() + value.len();
            leaves.push((path(table, key), DirtyLeaf::new(table, key, Some(value))));
            rows.put(table, key, value);
            ControlFlow::Continue(())
        })?;
        let (_, nodes) = state_trie::update(&*self.state.snapshot()?, leaves)?;
        rows.writes.extend(nodes.writes);
        self.state.write(rows, Durability::Buffered)?;
        Ok(next)
    }

    /// The height of the last block that was executed, or of the state at which the replay began.
    #[must_use]
    pub fn height(&self) -> Sequence {
        self.executor.height()
    }

    /// The replicas, clients and state of governance after the last block.
    #[must_use]
    pub fn registry(&self) -> &Registry {
        self.executor.registry()
    }

    /// The storage with the state after the last block.
    #[must_use]
    pub fn storage(&self) -> &S {
        &self.state.storage
    }

    /// The root of the state at the last checkpoint; zeros before the first.
    #[must_use]
    pub fn state_root(&self) -> Digest {
        self.root
    }

    /// Executes the next block's batch, and compares the resulting header and state with the block's header and the
    /// certificate. Returns a description of what differs; the caller must not execute further blocks after that.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn execute(
        &mut self,
        block: &StoredBlock,
        certificate: Option<&CheckpointCertificate>,
    ) -> Result<Option<String>, StorageError> {
        let difference = self.compare(block, certificate)?;
        if difference.is_some() {
            // Other results of another build say nothing against the ledger.
            self.executor.note_lacking(self.executor.other_build().cloned());
        }
        Ok(self.why_lacking(block.header.height).or(difference))
    }

    fn compare(
        &mut self,
        block: &StoredBlock,
        certificate: Option<&CheckpointCertificate>,
    ) -> Result<Option<String>, StorageError> {
        let epoch = self.executor.registry().membership().epoch;
        let next = self.executor.height().next();
        if (block.header.height, block.header.epoch) != (next, epoch) {
            return Ok(Some(format!("block {next} of epoch {epoch} has to come here")));
        }
        let Some(executed) = self.executor.execute(block.committed())? else {
            return Ok(Some("the block was executed before".to_owned()));
        };
        if executed.header != block.header {
            return Ok(Some("executing the batch leads to another header".to_owned()));
        }
        let done = executed.checkpoint.map_or(Ok(None), |job| job.run(&*self.state))?;
        if let Some(done) = &done {
            self.root = done.state_root;
        }
        // With crash faults an epoch's end is stored before its state root is known, and names none.
        let is_unsigned_end = !self.executor.reader.faults().replicas_may_lie()
            && block.header.next_epoch != block.header.epoch;
        let names_a_root = |it: &&CheckpointCertificate| {
            !is_unsigned_end || it.checkpoint.state_root != Digest::ZERO
        };
        let Some(certificate) = certificate.filter(names_a_root) else { return Ok(None) };
        let root = match done {
            Some(done) => done.state_root,
            None if self.executor.reader.faults().replicas_may_lie() => {
                return Ok(Some("the certified block is not a checkpoint".to_owned()));
            }
            // The replica installed a state that a peer served between two checkpoints.
            None => self.executor.write_trie_at_tip()?,
        };
        let differs = certificate.checkpoint.state_root != root;
        Ok(differs
            .then(|| "executing the batches leads to another state than certified".to_owned()))
    }

    /// Keeps the proven end of an epoch, which a snapshot needs.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn keep_end(&mut self, end: EpochEnd) -> Result<(), StorageError> {
        self.executor.store_epoch_ends(&[end])
    }

    /// Its ledger, which has no blocks, and the present state.
    pub(crate) fn present(
        &self,
    ) -> Result<(LedgerHandle<impl Storage + use<S, M>>, StateAt), StorageError> {
        let now = self.state.snapshot()?;
        Ok((self.executor.reader(), StateAt { trie: now.clone(), tables: now }))
    }

    /// The first key of the replicated tables at which a ledger differs from this state.
    ///
    /// # Errors
    /// When one of the storages fails.
    pub fn difference<L: Storage>(
        &self,
        ledger: &L,
    ) -> Result<Option<(Table, Vec<u8>)>, StorageError> {
        for table in Table::REPLICATED {
            if let Some(key) = first_difference(ledger, &*self.state, table, b"", None)? {
                return Ok(Some((table, key)));
            }
        }
        Ok(None)
    }
}

/// A storage that never syncs, since after a crash the replay begins again.
pub(super) struct Unsynced<S> {
    storage: Arc<S>,
    /// A check needs no blocks, since they are in the ledger that is checked.
    keeps_blocks: bool,
}

impl<S: Storage> TableReader for Unsynced<S> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.storage.get(table, key)
    }

    fn inspect(
        &self,
        table: Table,
        key: &[u8],
        look: &mut dyn FnMut(&[u8]),
    ) -> Result<(), StorageError> {
        self.storage.inspect(table, key, look)
    }

    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        self.storage.visit(table, from, to, visitor)
    }
}

impl<S: Storage> Storage for Unsynced<S> {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        self.storage.snapshot()
    }

    fn last(&self, table: Table, below: Option<&[u8]>) -> Result<Option<Entry>, StorageError> {
        self.storage.last(table, below)
    }

    fn write(&self, mut batch: WriteBatch, _: Durability) -> Result<(), StorageError> {
        batch.writes.retain(|write| {
            use Table::{Blocks, Bodies, Changelog, Commits};
            self.keeps_blocks
                || !matches!(write, Write::Put(Blocks | Bodies | Commits | Changelog, ..))
        });
        self.storage.write(batch, Durability::Buffered)
    }

    fn sync(&self) -> Result<(), StorageError> {
        Ok(())
    }
}
