//! The executor executes nothing while a certified state is fetched, and keeps the blocks that arrive meanwhile. It
//! also keeps its own states at checkpoints, to serve them to other replicas.

use super::Executor;
use crate::blocks::{META_CHECKPOINT, META_TRIE_AHEAD, StateAt};
use crate::rows::read;
use crate::staging::FetchNumber;
use crate::state_machine::StateMachine;
use crate::storage::{Snapshot, Storage};
use conclave_protocol::decision::Committed;
use conclave_protocol::message::{Checkpoint, CheckpointCertificate};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::Sequence;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The state at a checkpoint is dropped when a newer checkpoint is this many blocks above it, stable or not.
const STATES_KEPT_BELOW: u64 = 512;

/// The fetch under way, and this replica's own states at checkpoints.
#[derive(Default)]
pub(super) struct ExecutorFetch {
    under_way: bool,
    /// The number of the fetch that began last.
    number: FetchNumber,
    /// Blocks that arrived during the fetch; the engine's window bounds their number.
    held: Vec<Committed>,
    /// States at checkpoints that are not stable yet.
    states: BTreeMap<Sequence, StateAt>,
}

impl ExecutorFetch {
    /// Keeps a decided batch for later while a state is fetched, and gives it back otherwise.
    pub(super) fn hold(&mut self, committed: Committed) -> Option<Committed> {
        if !self.under_way {
            return Some(committed);
        }
        self.held.push(committed);
        None
    }

    fn end(&mut self) -> Vec<Committed> {
        self.under_way = false;
        std::mem::take(&mut self.held)
    }
}

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// Whether a certified state is being fetched. Meanwhile nothing is executed.
    #[must_use]
    pub fn is_fetching(&self) -> bool {
        self.fetching.under_way
    }

    /// Begins a fetch: nothing is executed until its state is installed or the fetch is given up. If a fetch is under
    /// way already, returns the number of that one.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn begin_fetch(&mut self) -> Result<FetchNumber, StorageError> {
        if !self.fetching.under_way {
            self.fetching.under_way = true;
            self.fetching.number.0 += 1;
            self.update_trie_to_tip()?;
        }
        Ok(self.fetching.number)
    }

    /// Whether this fetch is the one under way. The result of an earlier fetch is void: blocks were executed since, and
    /// its state may lack them.
    fn is_under_way(&self, number: FetchNumber) -> bool {
        self.fetching.under_way && self.fetching.number == number
    }

    /// Ends a fetch because no peer serves a state, and returns the kept blocks, which the caller has to execute.
    /// `None` if this fetch is not under way any more, or if the ledger has diverged: it then executes nothing until a
    /// certified state replaces its own.
    pub fn give_up_fetch(&mut self, number: FetchNumber) -> Option<Vec<Committed>> {
        (self.is_under_way(number) && self.diverged.is_none()).then(|| self.fetching.end())
    }

    /// Installs the state that was fetched and staged, and returns the kept blocks, which the caller has to execute.
    /// `None` if this fetch was given up just before it was complete.
    ///
    /// # Errors
    /// As [`Self::install_staged`].
    pub fn install_fetched(
        &mut self,
        target: &TransferTarget,
        number: FetchNumber,
    ) -> Result<Option<Vec<Committed>>, StorageError> {
        if !self.is_under_way(number) {
            return Ok(None);
        }
        self.install_staged(target)?;
        // These states belong to the ledger that was replaced.
        self.fetching.states.clear();
        Ok(Some(self.fetching.end()))
    }

    /// Keeps the state at a checkpoint until the checkpoint is stable.
    pub fn keep_state(&mut self, height: Sequence, state: StateAt) {
        self.fetching.states.retain(|kept, _| kept.0 + STATES_KEPT_BELOW > height.0);
        self.fetching.states.insert(height, state);
    }

    /// The state that this certificate proves, to be served to other replicas, if it was kept or the ledger ends there.
    /// Older states are dropped.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn state_to_serve(
        &mut self,
        certificate: CheckpointCertificate,
    ) -> Result<Option<(TransferTarget, StateAt)>, StorageError> {
        let height = certificate.checkpoint.height;
        let state = self.fetching.states.remove(&height);
        self.fetching.states.retain(|kept, _| *kept > height);
        let state = if state.is_some() { state } else { self.state_at_tip(&certificate)? };
        let Some(state) = state else { return Ok(None) };
        let header = self.reader.header(height)?;
        let header = header.filter(|header| header.hash() == certificate.checkpoint.header);
        Ok(header.map(|header| (TransferTarget { header, certificate }, state)))
    }

    /// The present state, to be served although the tip may be no checkpoint. `None` where replicas may lie, because a
    /// peer then accepts only a state that a quorum has signed.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn unsigned_state_to_serve(
        &mut self,
    ) -> Result<Option<(TransferTarget, StateAt)>, StorageError> {
        if self.reader.faults().replicas_may_lie() || self.diverged.is_some() {
            return Ok(None);
        }
        let Some(header) = self.reader.header(self.tip.height)? else { return Ok(None) };
        let checkpoint = Checkpoint {
            epoch: header.epoch,
            height: header.height,
            header: self.tip.header,
            state_root: self.write_trie_at_tip()?,
        };
        let certificate = CheckpointCertificate { checkpoint, signatures: Vec::new() };
        let now = self.storage.snapshot()?;
        let state = StateAt { trie: now.clone(), tables: now };
        Ok(Some((TransferTarget { header, certificate }, state)))
    }

    /// The state after the last block, if a snapshot can be made of it.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn state_to_save(&mut self) -> Result<Option<(TransferTarget, StateAt)>, StorageError> {
        let stable = self.reader.stable(self.tip.height)?;
        match stable.map_or(Ok(None), |it| self.state_to_serve(it))? {
            Some(state) => Ok(Some(state)),
            None => self.unsigned_state_to_serve(),
        }
    }

    /// The present state, if it is the one at this checkpoint. Kept states are lost at a restart, and an idle cluster
    /// makes no further checkpoint.
    fn state_at_tip(
        &self,
        certificate: &CheckpointCertificate,
    ) -> Result<Option<StateAt>, StorageError> {
        let checkpoint = &certificate.checkpoint;
        if self.tip.height != checkpoint.height || self.diverged.is_some() {
            return Ok(None);
        }
        let now: Arc<dyn Snapshot> = self.storage.snapshot()?;
        let trie_at: Option<Checkpoint> = read(&*self.storage, Table::Meta, META_CHECKPOINT)?;
        let has_moved_on = now.get(Table::Meta, META_TRIE_AHEAD)?.is_some();
        let is_there = trie_at.as_ref() == Some(checkpoint) && !has_moved_on;
        Ok(is_there.then(|| StateAt { trie: now.clone(), tables: now }))
    }
}
