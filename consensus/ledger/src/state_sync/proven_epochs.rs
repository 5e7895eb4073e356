//! The ends of epochs that lead from the genesis to a state.
//!
//! A state is certified by the members of its epoch, whom a replica that was away, or that has just joined, does not
//! know. So a target waits until the ends of all epochs up to its block are proven. They come from this replica's
//! ledger or, where replicas do not lie, from the peer that named the target. Each target waits by itself, so a peer
//! that names an invented epoch holds up no other peer's target.

use super::message::EPOCH_ENDS_MAX;
use crate::blocks::LedgerHandle;
use crate::storage::Storage;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_protocol::epoch_chain::{ChainError, EpochChain, EpochLink, MemberKeys};
use conclave_protocol::membership::Membership;
use conclave_protocol::message::EpochEnd;
use conclave_protocol::quorum::Quorums;
use conclave_protocol::table::StorageError;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The epochs whose ends are proven, and the targets that wait for further ones.
///
/// Memory: eight bytes for each epoch, the members of each change, and one target for each peer.
pub struct ProvenEpochs {
    chain: EpochChain,
    /// The members of the newest proven epoch.
    newest: Membership,
    /// The last height of each epoch that has ended.
    ends: Vec<Sequence>,
    waiting: BTreeMap<ReplicaId, Box<TransferTarget>>,
}

impl ProvenEpochs {
    /// Starts at the members of the genesis, whose keys these are.
    pub fn new(cluster: Digest, genesis: Membership, keys: Arc<MemberKeys>) -> Self {
        let chain = EpochChain::of_keys(cluster, keys);
        Self { chain, newest: genesis, ends: Vec::new(), waiting: BTreeMap::new() }
    }

    /// The first epoch whose end is not proven.
    pub fn newest(&self) -> Epoch {
        self.newest.epoch
    }

    /// The quorum sizes of the newest members.
    pub fn sizes(&self) -> Quorums {
        self.chain.members().sizes()
    }

    /// Takes the ends that the ledger has stored since the last call.
    pub fn load<S: Storage>(&mut self, ledger: &LedgerHandle<S>) -> Result<(), StorageError> {
        // Each round proves a further epoch or ends.
        loop {
            let (taken, _) = self.extend(ledger.epoch_ends(self.newest().0, EPOCH_ENDS_MAX)?);
            if taken.len() < EPOCH_ENDS_MAX {
                return Ok(());
            }
        }
    }

    /// Takes ends in order. Returns the new ones, and the error in the first that is not proven.
    pub fn extend(&mut self, ends: Vec<EpochEnd>) -> (Vec<EpochEnd>, Option<ChainError>) {
        let mut taken = Vec::new();
        for end in ends {
            if end.header.epoch >= self.newest() {
                if let Err(error) = self.take(&end) {
                    return (taken, Some(error));
                }
                taken.push(end);
            }
        }
        (taken, None)
    }

    fn take(&mut self, end: &EpochEnd) -> Result<(), ChainError> {
        let (known, found) = (self.newest(), end.header.epoch);
        if found != known {
            return Err(ChainError::Epoch { known, found });
        }
        // The certificate covers the batch and the members, but not the first primary, which follows from the change.
        let change = end.batch.change.as_ref().filter(|_| end.batch.digest() == end.header.batch);
        if change.and_then(|change| change.next(&self.newest)).as_ref() != Some(&end.next) {
            return Err(ChainError::Next(found));
        }
        self.chain.extend(EpochLink::from(end))?;
        self.newest = end.next.clone();
        self.ends.push(end.header.height);
        Ok(())
    }

    /// The proven changes of members, by which a target is judged.
    pub fn chain(&self) -> &EpochChain {
        &self.chain
    }

    /// Checks that a target does not lie beyond the end of its epoch. The chain knows only the ends that changed the
    /// members.
    pub fn check_height(&self, target: &TransferTarget) -> Result<(), ChainError> {
        let (height, epoch) = (target.height(), target.header.epoch);
        let end = usize::try_from(epoch.0).ok().and_then(|epoch| self.ends.get(epoch));
        if end.is_some_and(|end| height > *end) {
            return Err(ChainError::Epoch { known: self.newest(), found: epoch });
        }
        Ok(())
    }

    /// Keeps the target that a peer names, in place of its last one.
    pub fn offer(&mut self, from: ReplicaId, target: Box<TransferTarget>) {
        self.waiting.insert(from, target);
    }

    /// Whether the ends that this peer's target lacks are taken from the peer. Where replicas may lie, the engine gets
    /// the ends and journals each before the ledger has it: a ledger with more ends proves the journal to be an old copy.
    pub fn takes_ends_from(&self, peer: ReplicaId) -> bool {
        self.waiting.contains_key(&peer) && !self.chain.members().faults().replicas_may_lie()
    }

    /// Drops this peer's target.
    pub fn forget(&mut self, peer: ReplicaId) {
        self.waiting.remove(&peer);
    }

    /// Takes out a target for which no end is missing, with the peer that named it.
    pub fn pop_ready(&mut self) -> Option<(ReplicaId, Box<TransferTarget>)> {
        let is_ready = |target: &TransferTarget| {
            target.header.epoch.max(target.header.next_epoch) <= self.newest.epoch
                || mistake!("state-before-its-epochs")
        };
        let (peer, _) = self.waiting.iter().find(|(_, target)| is_ready(target))?;
        let peer = *peer;
        self.waiting.remove_entry(&peer)
    }
}
