//! A fetch from its beginning to its end: the search for a state that a peer serves, its transfer, and another search
//! if no peer serves it any more.
//!
//! If replicas sign checkpoints, the signatures tell an engine all that it has to know of the state's block. If they do
//! not, the engine needs the proof that the ledgers keep of that block, and this proof is fetched last.
//!
//! The caller passes messages and the time to [`StateFetch`] and carries out the [`FetchAction`]s that it returns.
//! Queues, clocks and disks are the caller's.

use super::response_timeout::ResponseTimeout;
use super::{
    Blame, OlderAnswer, OlderBlocks, StateSync, SyncAction, SyncProgress, TargetSearch,
    TransferMessage,
};
use crate::blocks::{height_key, results_key};
use crate::staging::FetchNumber;
use crate::storage::{Snapshot, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_crypto::reached;
use conclave_protocol::epoch_chain::{ChainError, EpochChain, MemberKeys};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::wire;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An action for the caller, which carries out all actions in order.
#[derive(Debug)]
pub enum FetchAction {
    /// Send a message, best effort.
    Send {
        /// The destination.
        to: ReplicaId,
        /// The message.
        message: TransferMessage,
    },
    /// A peer named a certified state of this height, which is fetched from now on. The caller has nothing to do.
    Chosen {
        /// The peer.
        from: ReplicaId,
        /// The state's height.
        height: Sequence,
    },
    /// A peer named a state that is not certified. The caller has nothing to do.
    Refused {
        /// The peer.
        peer: ReplicaId,
        /// The error in the state's certificate or header.
        error: ChainError,
    },
    /// A peer sent a part that is not certified, and is not asked again. The caller has nothing to do.
    Blame {
        /// The peer.
        peer: ReplicaId,
        /// The fault in its answer.
        what: Blame,
    },
    /// Write this batch. Buffered is enough, because staged parts are not used before the swap.
    Stage(WriteBatch),
    /// It is likely that no peer serves a state: a ledger that has not diverged should go on executing blocks.
    Unserved(FetchNumber),
    /// All parts are staged or were here already, and the fetch is over: sync the storage, then run the
    /// [`Swap`](crate::staging::Swap).
    Complete(Box<Fetched>),
}

/// A completed fetch.
#[derive(Debug)]
pub struct Fetched {
    /// The state that is staged.
    pub target: TransferTarget,
    /// The number of the fetch.
    pub number: FetchNumber,
    /// The rows and bytes that were transferred.
    pub progress: SyncProgress,
    /// The smallest row of the fetched state that this replica's state lacked or had with another value.
    pub difference: Option<(Table, Vec<u8>)>,
}

enum FetchPhase {
    Idle,
    /// Asking peers which certified state they serve. The transfer of an earlier target is kept, with what it learned
    /// about the peers.
    Asking(TargetSearch, Option<Box<StateSync>>),
    Running(TargetSearch, Box<StateSync>),
    /// All is staged but the proof of the state's block. If no peer sends that, another state is searched.
    Proving(TargetSearch, Box<Fetched>, OlderBlocks),
}

/// Fetches certified states, one after the other.
pub struct StateFetch {
    /// The members that may certify a target.
    chain: EpochChain,
    peers: Vec<ReplicaId>,
    storage: Option<Arc<dyn Snapshot>>,
    step: FetchPhase,
    /// The height of the ledger, if the caller has told it.
    tip: Option<Sequence>,
    /// The number of the fetch under way, or of the last one.
    number: FetchNumber,
    /// The number of the last completed fetch.
    ended: FetchNumber,
    /// The time that each peer has to answer, as the steps before this one learned it.
    timeouts: BTreeMap<ReplicaId, ResponseTimeout>,
}

impl StateFetch {
    /// Fetches states that these members certify. With a `storage` it fetches rows in key order, which is faster for a
    /// large state. That is not a snapshot but the storage itself, to which the caller has to write each
    /// [`FetchAction::Stage`] before its next call.
    #[must_use]
    pub fn new(
        members: Arc<MemberKeys>,
        cluster: Digest,
        storage: Option<Arc<dyn Snapshot>>,
    ) -> Self {
        Self {
            chain: EpochChain::of_keys(cluster, members),
            peers: Vec::new(),
            storage,
            step: FetchPhase::Idle,
            tip: None,
            number: FetchNumber::default(),
            ended: FetchNumber::default(),
            timeouts: BTreeMap::new(),
        }
    }

    /// Judges the next targets by these proven epochs.
    pub fn follow_epochs(&mut self, chain: &EpochChain) {
        if chain.newest() != self.chain.newest() {
            self.chain.clone_from(chain);
        }
        if let FetchPhase::Asking(search, _) = &mut self.step {
            search.set_members(chain.members().sizes());
        }
    }

    /// Records the height of the ledger. If any state above it will do, the peers' targets are compared.
    pub fn set_tip(&mut self, tip: Sequence) {
        self.tip = Some(tip);
    }

    /// Whether it waits for a peer to name a state.
    pub fn is_asking(&self) -> bool {
        matches!(self.step, FetchPhase::Asking(..))
    }

    /// Whether nothing is fetched.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        matches!(self.step, FetchPhase::Idle)
    }

    /// Whether it knows which state to fetch.
    #[must_use]
    pub fn has_target(&self) -> bool {
        matches!(self.step, FetchPhase::Running(..) | FetchPhase::Proving(..))
    }

    /// Whether [`Self::poll`] has more to do right now, without any answer.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        matches!(&self.step, FetchPhase::Running(_, sync) if sync.is_busy())
    }

    /// Adds a peer that can be asked.
    pub fn add_peer(&mut self, peer: ReplicaId) {
        if !self.peers.contains(&peer) {
            self.peers.push(peer);
        }
        match &mut self.step {
            FetchPhase::Running(_, sync) | FetchPhase::Asking(_, Some(sync)) => sync.add_peer(peer),
            FetchPhase::Proving(_, _, block) => block.add_peer(peer),
            FetchPhase::Idle | FetchPhase::Asking(_, None) => {}
        }
    }

    /// Removes a peer that cannot be asked any more.
    pub fn remove_peer(&mut self, peer: ReplicaId) {
        self.peers.retain(|other| *other != peer);
        self.timeouts.remove(&peer);
        match &mut self.step {
            FetchPhase::Running(_, sync) | FetchPhase::Asking(_, Some(sync)) => {
                sync.remove_peer(peer)
            }
            FetchPhase::Proving(_, _, block) => block.remove_peer(peer),
            FetchPhase::Idle | FetchPhase::Asking(_, None) => {}
        }
    }

    /// Begins to fetch a state of height `least` or above it. Returns `None`, and does nothing, if the fetch under way
    /// will bring such a state, or if fetch `number` is already complete.
    pub fn begin(
        &mut self,
        least: Sequence,
        number: FetchNumber,
        now_ms: u64,
    ) -> Option<Vec<FetchAction>> {
        let enough = match &self.step {
            FetchPhase::Asking(search, _) => search.least() >= least,
            FetchPhase::Running(_, sync) => sync.target().height() >= least,
            FetchPhase::Proving(_, fetched, _) => fetched.target.height() >= least,
            FetchPhase::Idle => false,
        };
        if enough || number == self.ended {
            return None;
        }
        let before = match self.end_step() {
            FetchPhase::Running(_, sync) => Some(sync),
            FetchPhase::Asking(_, sync) => sync,
            FetchPhase::Proving(..) | FetchPhase::Idle => None,
        };
        self.number = number;
        self.step =
            FetchPhase::Asking(TargetSearch::new(least, self.chain.members().sizes()), before);
        let mut actions = Vec::new();
        self.ask(now_ms, &mut actions);
        Some(actions)
    }

    /// Ends the fetch without a state. The staged parts are kept for the next fetch.
    pub fn cancel(&mut self) {
        self.end_step();
    }

    /// Ends the current step, and keeps what it learned about the peers for the next one.
    fn end_step(&mut self) -> FetchPhase {
        match &self.step {
            FetchPhase::Running(_, sync) | FetchPhase::Asking(_, Some(sync)) => {
                self.timeouts.extend(sync.timeouts());
            }
            FetchPhase::Proving(_, _, block) => self.timeouts.extend(block.timeouts()),
            FetchPhase::Idle | FetchPhase::Asking(_, None) => {}
        }
        std::mem::replace(&mut self.step, FetchPhase::Idle)
    }

    /// Does what is due at this time. To be called every few hundred milliseconds, and at once while [`Self::is_busy`].
    ///
    /// # Errors
    /// When the storage fails.
    pub fn poll(&mut self, now_ms: u64) -> Result<Vec<FetchAction>, StorageError> {
        let mut actions = Vec::new();
        match &mut self.step {
            FetchPhase::Idle => {}
            FetchPhase::Asking(search, _) => {
                if search.is_due(now_ms) {
                    self.ask(now_ms, &mut actions);
                }
            }
            FetchPhase::Running(_, sync) => {
                let done = sync.poll(now_ms)?;
                self.follow(done, now_ms, &mut actions);
                self.give_up_if_few_serve(now_ms, &mut actions);
            }
            FetchPhase::Proving(..) => self.ask_for_block(now_ms, &mut actions),
        }
        Ok(actions)
    }

    /// Handles a peer's message about certified state. `reader` shows this replica's tables, the trie updated to them,
    /// and the staged parts. It is called only when the transfer of a target begins.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn on_message(
        &mut self,
        from: ReplicaId,
        message: TransferMessage,
        now_ms: u64,
        reader: impl FnOnce() -> Result<Arc<dyn Snapshot>, StorageError>,
    ) -> Result<Vec<FetchAction>, StorageError> {
        let mut actions = Vec::new();
        match (&mut self.step, message) {
            (FetchPhase::Asking(..), TransferMessage::Target(Some(target))) => {
                self.target(from, *target, &mut actions);
                self.choose(now_ms, reader, &mut actions)?;
            }
            (FetchPhase::Asking(search, _), TransferMessage::Target(None)) => {
                search.denies(from);
                self.give_up_if_hopeless(&mut actions);
                self.choose(now_ms, reader, &mut actions)?;
            }
            (FetchPhase::Asking(search, Some(sync)), message)
                if message.carries_state() && sync.target().height() >= search.least() =>
            {
                let done = sync.on_message(from, message, now_ms)?;
                self.resume_if_served();
                self.follow(done, now_ms, &mut actions);
            }
            (FetchPhase::Running(_, sync), message) => {
                let done = sync.on_message(from, message, now_ms)?;
                self.follow(done, now_ms, &mut actions);
            }
            (FetchPhase::Proving(..), message) => self.prove(from, message, now_ms, &mut actions),
            (FetchPhase::Idle | FetchPhase::Asking(..), _) => {}
        }
        Ok(actions)
    }

    fn ask(&mut self, now_ms: u64, actions: &mut Vec<FetchAction>) {
        if let FetchPhase::Asking(search, sync) = &mut self.step {
            let slow = sync.as_ref().is_some_and(|sync| sync.expects_late_answer(now_ms));
            search.ask(&self.peers, slow, now_ms);
        }
        self.give_up_if_hopeless(actions);
        let ask =
            |to: &ReplicaId| FetchAction::Send { to: *to, message: TransferMessage::AskTarget };
        actions.extend(self.peers.iter().map(ask));
    }

    /// Goes on with the last target if a late answer has shown that a peer serves it after all.
    fn resume_if_served(&mut self) {
        self.step = match std::mem::replace(&mut self.step, FetchPhase::Idle) {
            FetchPhase::Asking(search, Some(sync)) if !sync.is_starved() => {
                reached!("a late answer resumes a transfer");
                FetchPhase::Running(search, sync)
            }
            other @ (FetchPhase::Idle
            | FetchPhase::Asking(..)
            | FetchPhase::Running(..)
            | FetchPhase::Proving(..)) => other,
        };
    }

    fn give_up_if_hopeless(&self, actions: &mut Vec<FetchAction>) {
        if matches!(&self.step, FetchPhase::Asking(search, _) if search.is_hopeless()) {
            actions.push(FetchAction::Unserved(self.number));
        }
    }

    /// A peer names its newest certified state; the certificate is believed, never the peer.
    fn target(&mut self, from: ReplicaId, target: TransferTarget, actions: &mut Vec<FetchAction>) {
        let FetchPhase::Asking(search, _) = &mut self.step else { return };
        if !search.takes(from, target.height()) {
            return self.give_up_if_hopeless(actions);
        }
        match target.prove(&self.chain) {
            Ok(_) => search.offer(from, target),
            Err(error) => actions.push(FetchAction::Refused { peer: from, error }),
        }
    }

    /// Begins the transfer of a target, if the search has settled on one.
    fn choose(
        &mut self,
        now_ms: u64,
        reader: impl FnOnce() -> Result<Arc<dyn Snapshot>, StorageError>,
        actions: &mut Vec<FetchAction>,
    ) -> Result<(), StorageError> {
        let FetchPhase::Asking(search, _) = &mut self.step else { return Ok(()) };
        let takes_any = self.tip.is_some_and(|tip| search.least() == tip.next());
        let compares = takes_any && self.chain.members().faults().replicas_may_lie();
        let Some((from, target)) = search.choose(compares) else { return Ok(()) };
        let height = target.height();
        let reader = reader()?;
        if let FetchPhase::Asking(mut search, before) =
            std::mem::replace(&mut self.step, FetchPhase::Idle)
        {
            search.took(from, now_ms);
            let sync = match before {
                Some(mut sync) => {
                    sync.retarget(target, reader);
                    sync
                }
                // The first request's number is the current time in milliseconds times 2^20, and a transfer sends far
                // fewer than a million requests in a millisecond. So two transfers of one process do not use the same
                // numbers.
                None => {
                    let sync = StateSync::begin(target, reader, self.peers.clone())
                        .with_storage(self.storage.clone());
                    Box::new(sync.numbered_from(now_ms << 20).with_timeouts(&self.timeouts))
                }
            };
            self.step = FetchPhase::Running(search, sync);
            actions.push(FetchAction::Chosen { from, height });
        }
        Ok(())
    }

    fn follow(&mut self, done: Vec<SyncAction>, now_ms: u64, actions: &mut Vec<FetchAction>) {
        for action in done {
            match action {
                SyncAction::Send { to, message } => actions.push(FetchAction::Send { to, message }),
                SyncAction::Blame { peer, what } => {
                    actions.push(FetchAction::Blame { peer, what });
                }
                SyncAction::Stage(batch) => {
                    if let FetchPhase::Running(search, sync) = &mut self.step
                        && std::mem::take(&mut sync.received)
                    {
                        search.progressed();
                    }
                    actions.push(FetchAction::Stage(batch));
                }
                SyncAction::NeedTarget => self.search_again(now_ms, actions),
                SyncAction::Complete => self.staged(now_ms, actions),
            }
        }
    }

    /// Searches another state if all peers that may serve this one may be faulty.
    fn give_up_if_few_serve(&mut self, now_ms: u64, actions: &mut Vec<FetchAction>) {
        if let FetchPhase::Running(search, sync) = &mut self.step
            && search.gives_up(sync.servers(now_ms), now_ms)
        {
            sync.give_up();
            self.search_again(now_ms, actions);
        }
    }

    fn search_again(&mut self, now_ms: u64, actions: &mut Vec<FetchAction>) {
        match std::mem::replace(&mut self.step, FetchPhase::Idle) {
            FetchPhase::Running(mut search, sync) => {
                search.failed();
                self.step = FetchPhase::Asking(search, Some(sync));
                self.ask(now_ms, actions);
            }
            other @ (FetchPhase::Idle | FetchPhase::Asking(..) | FetchPhase::Proving(..)) => {
                self.step = other
            }
        }
    }

    /// Ends a transfer whose whole state is staged: completes the fetch, or asks for the proof of the state's block
    /// first.
    fn staged(&mut self, now_ms: u64, actions: &mut Vec<FetchAction>) {
        let FetchPhase::Running(search, sync) = self.end_step() else { return };
        let fetched = Box::new(Fetched {
            target: sync.target().clone(),
            number: self.number,
            progress: sync.progress(),
            difference: sync.first_difference().cloned(),
        });
        if self.chain.members().sizes().checkpoint_signatures() > 0 {
            return self.complete(fetched, actions);
        }
        let mut block = OlderBlocks::default().numbered_from(now_ms << 20);
        self.peers.iter().for_each(|peer| block.add_peer(*peer));
        let block = block.with_timeouts(&self.timeouts);
        self.step = FetchPhase::Proving(search, fetched, block);
        self.ask_for_block(now_ms, actions);
    }

    fn complete(&mut self, fetched: Box<Fetched>, actions: &mut Vec<FetchAction>) {
        self.ended = self.number;
        actions.push(FetchAction::Complete(fetched));
    }

    fn ask_for_block(&mut self, now_ms: u64, actions: &mut Vec<FetchAction>) {
        let FetchPhase::Proving(_, fetched, block) = &mut self.step else { return };
        if let Some((to, message)) = block.poll(fetched.target.height(), now_ms) {
            actions.push(FetchAction::Send { to, message });
        } else if block.is_exhausted()
            && let FetchPhase::Proving(search, ..) = self.end_step()
        {
            reached!("no peer proves the block of a fetched state");
            self.step = FetchPhase::Asking(search, None);
            self.ask(now_ms, actions);
        }
    }

    /// Handles an answer to the request for the proof of the state's block. The peers that served the state executed
    /// that block, and so have its proof. The proof is stored where the ledger keeps the proofs of its own blocks, and
    /// is durable before the state is installed: after a crash an engine never finds the state without the proof.
    fn prove(
        &mut self,
        from: ReplicaId,
        message: TransferMessage,
        now_ms: u64,
        actions: &mut Vec<FetchAction>,
    ) {
        let FetchPhase::Proving(_, fetched, block) = &mut self.step else { return };
        let header = &fetched.target.header;
        let found = match block.on_message(from, message, now_ms) {
            OlderAnswer::Nothing => return self.ask_for_block(now_ms, actions),
            OlderAnswer::Blocks(blocks) => blocks.into_iter().find(|it| it.header == *header),
            OlderAnswer::Blame => None,
        };
        let Some(found) = found else {
            block.faulty(from);
            actions.push(FetchAction::Blame { peer: from, what: Blame::Answer });
            return self.ask_for_block(now_ms, actions);
        };
        let mut batch = WriteBatch::default();
        // The whole block, so that this replica can at once pass on the state and its proof: it may soon be the only one
        // that has them.
        let key = height_key(header.height);
        batch.put(Table::Blocks, results_key(header.height), wire::encode(&found.results));
        batch.put(Table::Bodies, key, found.batch.bytes());
        batch.put(Table::Commits, key, found.certificate);
        actions.push(FetchAction::Stage(batch));
        if let FetchPhase::Proving(_, fetched, _) = self.end_step() {
            self.complete(fetched, actions);
        }
    }
}

#[cfg(test)]
#[path = "fetch_lifecycle_tests.rs"]
mod tests;
