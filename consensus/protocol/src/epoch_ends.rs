//! The proofs of how epochs ended ([`EpochEnd`]), as far as an engine keeps them in memory.
//!
//! A replica that was away moves from epoch to epoch by the proof of how each one ended, so the ledger keeps all of
//! these proofs for ever. Memory holds the newest few, which peers need often, and those of epochs whose batches this
//! replica's ledger still lacks.

use crate::configuration::Configuration;
use crate::membership::{Genesis, Membership};
use crate::message::{Batch, BatchChange, EpochEnd};
use crate::types::{Epoch, ReplicaId, Sequence, Timestamp};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Ends that stay in memory although the ledger holds all batches of their epochs. Peers that are no more epochs behind
/// than this are answered from memory.
const NEWEST_KEPT: usize = 4;

/// The newest ends of epochs, in order and without gaps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EpochEnds {
    /// The members of the first epoch in `newest`; `None` if that is the epoch of genesis.
    before: Option<Membership>,
    newest: VecDeque<Arc<EpochEnd>>,
    /// When each replica last rejoined, by ledger time.
    rejoined: BTreeMap<ReplicaId, Timestamp>,
    /// The last batch of each epoch that ended with another configuration. Only a quorum can add one.
    reconfigured: Vec<(Epoch, Arc<Batch>)>,
}

impl EpochEnds {
    /// Adds the end of the newest epoch.
    pub fn push(&mut self, end: Arc<EpochEnd>) {
        if let Some(BatchChange::Rejoin(rejoin)) = &end.batch.change {
            self.rejoined.insert(rejoin.value.replica, end.header.timestamp);
        } else {
            self.reconfigured.push((end.header.epoch, Arc::clone(&end.batch)));
        }
        self.newest.push_back(end);
    }

    /// Drops the ends of epochs that ended at or below this height, except the newest few. The ledger holds all batches
    /// up to this height.
    pub fn forget_through(&mut self, height: Sequence) {
        while self.newest.len() > NEWEST_KEPT && self.newest[0].header.height <= height {
            self.before = self.newest.pop_front().map(|end| end.next.clone());
        }
    }

    /// The members of the first epoch whose end is in memory; `None` if that is the epoch of genesis.
    #[must_use]
    pub fn before(&self) -> Option<&Membership> {
        self.before.as_ref()
    }

    /// The ends in memory, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<EpochEnd>> {
        self.newest.iter()
    }

    /// The end of this epoch, if it is in memory.
    #[must_use]
    pub fn of(&self, epoch: Epoch) -> Option<&Arc<EpochEnd>> {
        self.newest.iter().find(|end| end.header.epoch == epoch)
    }

    /// The epoch that decided this height, if that epoch has ended. The height must lie above the ends that were
    /// dropped.
    #[must_use]
    pub fn deciding(&self, height: Sequence) -> Option<Epoch> {
        let end = self.newest.iter().find(|end| height <= end.header.height)?;
        Some(end.header.epoch)
    }

    /// The configuration of an epoch. The ends of all epochs before it must have been added.
    #[must_use]
    pub fn configuration(&self, genesis: &Genesis, epoch: Epoch) -> Configuration {
        let earlier = self.reconfigured.iter().take_while(|(ended, _)| *ended < epoch);
        let changes = earlier.filter_map(|(_, batch)| batch.change.as_ref());
        changes.fold(Configuration::of_genesis(genesis), |before, change| before.after(change))
    }

    /// When this replica last rejoined, by ledger time.
    #[must_use]
    pub fn rejoined(&self, replica: ReplicaId) -> Option<Timestamp> {
        self.rejoined.get(&replica).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::{BlockHeader, Checkpoint, CheckpointCertificate, Rejoin};
    use conclave_crypto::digest::Digest;
    use conclave_crypto::signature::{Signature, Signed};

    /// The end of this epoch at ten times its number, by a Rejoin of replica 1.
    fn end(epoch: u64) -> Arc<EpochEnd> {
        let (height, zero) = (Sequence(epoch * 10), Digest::ZERO);
        let (epoch, next_epoch) = (Epoch(epoch), Epoch(epoch + 1));
        let rejoin = Rejoin { epoch, replica: ReplicaId(1), nonce: zero };
        let rejoin = Signed { value: rejoin, signature: Signature::from([0; 64]) };
        let checkpoint = Checkpoint { epoch, height, header: zero, state_root: zero };
        Arc::new(EpochEnd {
            header: BlockHeader {
                cluster: zero,
                epoch,
                height,
                parent: zero,
                timestamp: Timestamp(height.0),
                batch: zero,
                results_root: zero,
                membership: zero,
                next_epoch,
            },
            certificate: CheckpointCertificate { checkpoint, signatures: Vec::new() },
            next: Membership { epoch: next_epoch, first: 2, members: Vec::new() },
            batch: Arc::new(Batch::new(
                Timestamp(0),
                false,
                Some(BatchChange::Rejoin(rejoin)),
                vec![],
            )),
        })
    }

    #[test]
    fn memory_holds_only_the_newest_epoch_ends_and_those_that_the_ledger_lacks() {
        let mut ends = EpochEnds::default();
        for epoch in 0..1_000 {
            ends.push(end(epoch));
            ends.forget_through(Sequence(epoch * 10));
            assert!(ends.iter().count() <= NEWEST_KEPT);
        }
        assert_eq!(ends.before().map(|members| members.epoch), Some(Epoch(996)));
        assert!(ends.of(Epoch(995)).is_none() && ends.of(Epoch(996)).is_some());
        assert_eq!(ends.rejoined(ReplicaId(1)), Some(Timestamp(9_990)));

        (1_000..1_020).for_each(|epoch| ends.push(end(epoch)));
        ends.forget_through(Sequence(10_055));
        assert_eq!(ends.iter().next().map(|end| end.header.epoch), Some(Epoch(1_006)));
        assert_eq!(ends.deciding(Sequence(10_056)), Some(Epoch(1_006)));
        assert_eq!(ends.deciding(Sequence(10_191)), None);
    }
}
