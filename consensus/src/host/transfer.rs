//! State transfer in a process: fetching certified states and the blocks below them from peers, and serving them to
//! peers.
//!
//! While a state is fetched the ledger executes nothing. The fetch ends with a [`LedgerTask::Install`], which comes
//! after a [`LedgerTask::EpochEnds`] for each epoch up to the state that the ledger lacked. The blocks
//! below the state follow in the background, from the certified one down to the floor.
//!
//! This host knows which states peers still read, so it also drives the pruning of blocks.

use super::LedgerTask;
use super::filling::{CertificateCheck, Filled, GapFiller};
use super::pruning::{Pruner, Pruning, ServedStates, SnapshotOutcome, state_bytes};
use conclave_crypto::digest::Digest;
use conclave_crypto::reached;
use conclave_ledger::blocks::{LedgerHandle, StateAt};
use conclave_ledger::prune_gate::PruneGate;
use conclave_ledger::staging::FetchNumber;
use conclave_ledger::state_sync::proven_epochs::ProvenEpochs;
use conclave_ledger::state_sync::{
    Blame, FetchAction, Fetched, Serving, StateFetch, SyncProgress, TransferMessage,
};
use conclave_ledger::storage::{Durability, Storage};
use conclave_protocol::epoch_chain::{ChainError, MemberKeys};
use conclave_protocol::membership::Membership;
use conclave_protocol::message::EpochEnd;
use conclave_protocol::retention::Retention;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The time between two ticks while no block is missing. Milliseconds.
const IDLE_MS: u64 = 100;

/// The time between two ticks while blocks are filled in. Milliseconds.
const FILLING_MS: u64 = 25;

/// A task that the ledger's owner gives to the transfer.
#[derive(Debug)]
pub enum TransferTask {
    /// Fetch a certified state of this height or above it. The ledger executes nothing until it is there.
    Fetch(Sequence, FetchNumber),
    /// Stop fetching. The staged parts are kept for the next fetch.
    EndFetch,
    /// Serve this state to others from now on.
    Serve(Box<(TransferTarget, StateAt)>),
    /// The set of missing blocks may have changed.
    Missing {
        /// The highest missing block; `None` if no block is missing.
        highest: Option<Sequence>,
        /// Whether the parent hash of the block above proves the blocks that were to be stored last.
        proven: bool,
    },
}

/// An action that the caller of [`TransferHost`] carries out.
#[derive(Debug)]
pub enum TransferOutput {
    /// Send a message. Best effort: if it is lost, the transfer asks again.
    Send {
        /// The destination.
        to: ReplicaId,
        /// The message.
        message: TransferMessage,
        /// Its encoding.
        frame: Vec<u8>,
    },
    /// Give this task to the ledger's owner.
    Ledger(LedgerTask),
    /// Log this event. It needs no other action.
    Note(TransferNote),
}

/// An event of a transfer, for the log.
#[derive(Debug)]
pub enum TransferNote {
    /// A certified state of this height or above it is looked for.
    Searching(Sequence),
    /// A peer named a certified state of this height, which is fetched from now on.
    Chosen {
        /// The peer.
        from: ReplicaId,
        /// The state's height.
        height: Sequence,
    },
    /// A peer named a state that is not certified.
    TargetRefused {
        /// The peer.
        peer: ReplicaId,
        /// The error in the state's certificate or header.
        error: ChainError,
    },
    /// A peer sent a part that does not belong to the certified state, and is not asked again.
    PartRefused {
        /// The peer.
        peer: ReplicaId,
        /// The fault in the peer's answer.
        what: Blame,
    },
    /// A part of the state is staged.
    Staged,
    /// The whole state is staged.
    Fetched {
        /// Its height.
        height: Sequence,
        /// The rows and bytes that were transferred.
        progress: SyncProgress,
        /// The smallest row of the fetched state that this replica's state lacked or had with another value.
        difference: Option<(Table, Vec<u8>)>,
    },
    /// The blocks from this height down are missing, and are asked for.
    Filling(Sequence),
    /// No block above the floor is missing any more.
    Whole,
    /// No peer has the blocks from this height down. They are still asked for now and then.
    Unfilled(Sequence),
    /// An attempt to save this replica's own snapshot has ended.
    Snapshot(SnapshotOutcome),
    /// A peer sent older blocks that are not proven, and is not asked for blocks again.
    BlocksRefused {
        /// The peer.
        peer: ReplicaId,
        /// The reason why the blocks are not proven.
        reason: String,
    },
}

/// Drives the transfers of one replica.
///
/// After each call of another method, the caller carries out what [`Self::poll`] returns, until that is `None`.
pub struct TransferHost<S> {
    storage: Arc<S>,
    ledger: LedgerHandle<S>,
    epochs: ProvenEpochs,
    /// The peers that can be asked.
    peers: BTreeSet<ReplicaId>,
    serving: Serving<S>,
    fetch: StateFetch,
    filling: GapFiller<S>,
    /// The last block that was found to be with no peer, while it is missing.
    unfilled: Option<Sequence>,
    pruner: Pruner<S>,
    /// Actions of the fetch that are not carried out yet, in order.
    actions: VecDeque<FetchAction>,
    /// Outputs for the caller, which come before the next of these actions.
    outputs: VecDeque<TransferOutput>,
}

impl<S: Storage> TransferHost<S> {
    /// Fetches into this storage, and serves what its ledger holds. `members` and `keys` are the members of the first
    /// epoch and their keys, and `check` is the engine's check of a commit certificate.
    #[must_use]
    pub fn new(
        storage: Arc<S>,
        reader: LedgerHandle<S>,
        (members, keys): (Membership, Arc<MemberKeys>),
        cluster: Digest,
        check: CertificateCheck,
    ) -> Self {
        Self {
            ledger: reader.clone(),
            epochs: ProvenEpochs::new(cluster, members.clone(), Arc::clone(&keys)),
            peers: BTreeSet::new(),
            serving: Serving::new(reader.clone(), keys.sizes()),
            fetch: StateFetch::new(keys, cluster, Some(storage.clone())),
            pruner: Pruner::new(storage.clone(), reader.clone()),
            unfilled: None,
            storage,
            filling: GapFiller::new(reader, members, check),
            actions: VecDeque::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Lets this replica prune the blocks that `retention` does not keep. Without one it keeps all.
    #[must_use]
    pub fn with_retention(mut self, retention: Option<Retention>) -> Self {
        self.pruner.retention = retention;
        self
    }

    /// Lets this replica prune only what its archive has cleared, if it has one.
    #[must_use]
    pub fn with_prune_gate(mut self, prune_gate: Option<Arc<PruneGate>>) -> Self {
        self.pruner.prune_gate = prune_gate;
        self
    }

    /// The height of the oldest state that peers can fetch from this replica.
    #[must_use]
    pub fn oldest_served(&self) -> Option<Sequence> {
        self.serving.states().map(|(_, oldest)| oldest)
    }

    /// Makes these the peers that can be asked, as [`Self::add_peer`] and [`Self::remove_peer`] do for each difference.
    pub fn set_peers(&mut self, peers: impl IntoIterator<Item = ReplicaId>) {
        let (before, peers) = (self.peers.clone(), peers.into_iter().collect());
        before.difference(&peers).for_each(|peer| self.remove_peer(*peer));
        peers.difference(&before).for_each(|peer| self.add_peer(*peer));
    }

    /// Adds a peer that can be asked, at any time. It need not be a member that this replica knows.
    pub fn add_peer(&mut self, peer: ReplicaId) {
        self.peers.insert(peer);
        self.filling.add_peer(peer);
        self.fetch.add_peer(peer);
    }

    /// Removes a peer that cannot be asked any more.
    pub fn remove_peer(&mut self, peer: ReplicaId) {
        self.peers.remove(&peer);
        self.epochs.forget(peer);
        self.filling.remove_peer(peer);
        self.fetch.remove_peer(peer);
    }

    /// Whether a peer named the state that is fetched.
    #[must_use]
    pub fn has_target(&self) -> bool {
        self.fetch.has_target()
    }

    /// Milliseconds until [`Self::tick`] is due; 0 if there is more to do without an answer.
    #[must_use]
    pub fn next_tick_ms(&self) -> u64 {
        match (self.fetch.is_busy(), self.filling.missing()) {
            (true, _) => 0,
            (false, Some(_)) => self.pruner.next_step_ms().unwrap_or(FILLING_MS),
            (false, None) => self.pruner.next_step_ms().unwrap_or(IDLE_MS),
        }
    }

    /// Handles a task of the ledger's owner.
    pub fn handle(&mut self, task: TransferTask, now_ms: u64) {
        match task {
            TransferTask::Fetch(least, number) => {
                if let Some(actions) = self.fetch.begin(least, number, now_ms) {
                    self.note(TransferNote::Searching(least));
                    self.filling.suspend();
                    self.actions.extend(actions);
                }
            }
            TransferTask::EndFetch => self.fetch.cancel(),
            TransferTask::Serve(offer) => {
                self.serving.set_state_bytes(state_bytes(&*self.storage));
                self.serving.offer(offer.0, offer.1);
            }
            TransferTask::Missing { highest, proven } => {
                if self.fetch.is_idle() {
                    self.missing(highest, proven, now_ms);
                }
            }
        }
    }

    fn missing(&mut self, highest: Option<Sequence>, proven: bool, now_ms: u64) {
        match (self.filling.missing(), highest) {
            (None, Some(height)) => self.note(TransferNote::Filling(height)),
            (Some(_), None) => self.note(TransferNote::Whole),
            (None, None) | (Some(_), Some(_)) => {}
        }
        if let Some(peer) = self.filling.stored(highest, proven, now_ms) {
            let reason = "the hashes do not lead to them".to_owned();
            self.note(TransferNote::BlocksRefused { peer, reason });
        }
    }

    /// Handles a peer's request or answer.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn on_message(
        &mut self,
        from: ReplicaId,
        message: TransferMessage,
        now_ms: u64,
    ) -> Result<(), StorageError> {
        if matches!(message, TransferMessage::AskTarget | TransferMessage::Target(Some(_))) {
            self.epochs.load(&self.ledger)?;
            self.serving.set_members(self.epochs.sizes());
            self.fetch.set_tip(self.ledger.height()?);
        }
        if let Some((message, frame)) = self.serving.answer(from, &message, now_ms)? {
            self.outputs.push_back(TransferOutput::Send { to: from, message, frame });
        } else if self.fetch.is_idle() {
            match self.filling.on_message(from, message, now_ms)? {
                Filled::Nothing => {}
                Filled::Blocks(blocks) => {
                    self.outputs.push_back(TransferOutput::Ledger(LedgerTask::Fill(blocks)));
                }
                Filled::Refused(reason) => {
                    self.note(TransferNote::BlocksRefused { peer: from, reason });
                }
            }
        } else if let TransferMessage::Target(Some(target)) = message {
            self.epochs.offer(from, target);
            self.follow_targets(from, now_ms)?;
        } else if let TransferMessage::EpochEnds(ends) = message {
            self.on_epoch_ends(from, ends, now_ms)?;
        } else {
            self.pass_to_fetch(from, message, now_ms)?;
        }
        Ok(())
    }

    fn on_epoch_ends(
        &mut self,
        from: ReplicaId,
        ends: Vec<EpochEnd>,
        now_ms: u64,
    ) -> Result<(), StorageError> {
        if !self.epochs.takes_ends_from(from) {
            return Ok(());
        }
        let (proven, error) = self.epochs.extend(ends);
        if let Some(error) = error {
            self.epochs.forget(from);
            self.note(TransferNote::TargetRefused { peer: from, error });
        }
        if proven.is_empty() {
            return Ok(());
        }
        reached!("ends of epochs are fetched before a state");
        self.outputs.push_back(TransferOutput::Ledger(LedgerTask::EpochEnds(proven)));
        self.follow_targets(from, now_ms)
    }

    /// Hands the fetch the targets whose epochs are proven. If that of this peer is not, asks it for the next ends.
    fn follow_targets(&mut self, peer: ReplicaId, now_ms: u64) -> Result<(), StorageError> {
        while let Some((from, target)) = self.epochs.pop_ready() {
            match self.epochs.check_height(&target) {
                Ok(()) => {
                    self.fetch.follow_epochs(self.epochs.chain());
                    self.pass_to_fetch(from, TransferMessage::Target(Some(target)), now_ms)?;
                }
                Err(error) => self.note(TransferNote::TargetRefused { peer: from, error }),
            }
        }
        if !self.fetch.is_asking() {
            self.epochs.forget(peer);
        } else if self.epochs.takes_ends_from(peer) {
            self.send(peer, TransferMessage::AskEpochEnds(self.epochs.newest()));
        }
        Ok(())
    }

    fn pass_to_fetch(
        &mut self,
        from: ReplicaId,
        message: TransferMessage,
        now_ms: u64,
    ) -> Result<(), StorageError> {
        let reader = || self.storage.snapshot();
        self.actions.extend(self.fetch.on_message(from, message, now_ms, reader)?);
        Ok(())
    }

    /// Does what is due at this time.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn tick(&mut self, now_ms: u64) -> Result<(), StorageError> {
        self.serving.expire(now_ms);
        if !self.fetch.is_idle() {
            self.actions.extend(self.fetch.poll(now_ms)?);
        } else if let Some((to, question)) = self.filling.poll(now_ms) {
            self.send(to, question);
        }
        self.note_unfilled();
        self.prune(now_ms)
    }

    fn note_unfilled(&mut self) {
        self.unfilled.take_if(|height| self.filling.missing() != Some(*height));
        if let Some(height) = self.filling.unavailable()
            && !self.peers.is_empty()
            && self.unfilled.replace(height).is_none()
        {
            self.note(TransferNote::Unfilled(height));
        }
    }

    fn prune(&mut self, now_ms: u64) -> Result<(), StorageError> {
        let Some((newest, oldest)) = self.serving.states() else { return Ok(()) };
        let served = ServedStates { newest, oldest, is_unfilled: self.unfilled.is_some() };
        match self.pruner.tick(served, now_ms)? {
            Some(Pruning::Floor(floor)) => {
                self.outputs.push_back(TransferOutput::Ledger(LedgerTask::Prune(floor)));
            }
            Some(Pruning::Snapshot(outcome)) => self.note(TransferNote::Snapshot(outcome)),
            None => {}
        }
        Ok(())
    }

    /// Returns the next action. Parts of a state are staged here, one at a time.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn poll(&mut self) -> Result<Option<TransferOutput>, StorageError> {
        if self.outputs.is_empty()
            && let Some(action) = self.actions.pop_front()
        {
            self.carry_out(action)?;
        }
        Ok(self.outputs.pop_front())
    }

    /// Carries out an action of the fetch. Adds at least one output, so that [`Self::poll`] returns `None` only when
    /// nothing is left.
    fn carry_out(&mut self, action: FetchAction) -> Result<(), StorageError> {
        match action {
            FetchAction::Send { to, message } => self.send(to, message),
            FetchAction::Chosen { from, height } => {
                self.note(TransferNote::Chosen { from, height });
            }
            FetchAction::Refused { peer, error } => {
                self.note(TransferNote::TargetRefused { peer, error });
            }
            FetchAction::Blame { peer, what } => {
                self.note(TransferNote::PartRefused { peer, what });
            }
            FetchAction::Stage(batch) => {
                // Staged parts are not used before the whole state is synced.
                self.storage.write(batch, Durability::Buffered)?;
                self.note(TransferNote::Staged);
            }
            FetchAction::Unserved(number) => {
                self.outputs.push_back(TransferOutput::Ledger(LedgerTask::Unserved(number)));
            }
            FetchAction::Complete(fetched) => {
                self.storage.sync()?;
                let Fetched { target, number, progress, difference } = *fetched;
                let height = target.height();
                self.note(TransferNote::Fetched { height, progress, difference });
                let install = LedgerTask::Install(Box::new(target), number);
                self.outputs.push_back(TransferOutput::Ledger(install));
            }
        }
        Ok(())
    }

    fn send(&mut self, to: ReplicaId, message: TransferMessage) {
        let frame = message.encode();
        self.outputs.push_back(TransferOutput::Send { to, message, frame });
    }

    fn note(&mut self, note: TransferNote) {
        self.outputs.push_back(TransferOutput::Note(note));
    }
}

#[cfg(test)]
#[path = "transfer_tests.rs"]
mod tests;
