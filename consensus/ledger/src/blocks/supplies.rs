//! Decided batches for replicas that are behind, each supplied at a limited rate.

use super::LedgerHandle;
use crate::storage::Storage;
use conclave_protocol::allowance::ByteRate;
use conclave_protocol::decision::{Committed, RUN_BLOCKS, RUN_BYTES};
use conclave_protocol::message::EpochEnd;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use conclave_protocol::wire;
use std::collections::BTreeMap;

/// Bytes supplied to one replica in a second, so that a replica that asks again and again does not starve agreement.
const BYTES_PER_SECOND_MAX: usize = 32 << 20;

/// Reads decided batches for other replicas, and limits the rate of each.
pub struct BatchSupplier<S> {
    reader: LedgerHandle<S>,
    rates: BTreeMap<ReplicaId, ByteRate>,
}

impl<S: Storage> BatchSupplier<S> {
    /// Reads this ledger.
    #[must_use]
    pub fn new(reader: LedgerHandle<S>) -> Self {
        Self { reader, rates: BTreeMap::new() }
    }

    /// The decided batches above `after`. Empty if the replica has used up its rate; it then asks another replica.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn supply(
        &mut self,
        to: ReplicaId,
        after: Sequence,
        now_ms: u64,
    ) -> Result<Vec<Committed>, StorageError> {
        let rate = self.rates.entry(to).or_default();
        if !rate.is_open(now_ms) {
            return Ok(Vec::new());
        }
        let decided = self.reader.decided(after, RUN_BLOCKS, RUN_BYTES)?;
        let bytes = decided.iter().map(|committed| committed.batch.bytes().len()).sum();
        rate.spend(bytes, BYTES_PER_SECOND_MAX, now_ms);
        Ok(decided)
    }

    /// Whether the block after this one was executed and is not in the ledger.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn lacks_next(&self, after: Sequence) -> Result<bool, StorageError> {
        Ok(after < self.reader.height()? && self.reader.decided(after, 1, RUN_BYTES)?.is_empty())
    }

    /// The end of this epoch. `None` if the ledger does not have it, or if the replica has used up its rate.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn epoch_end(
        &mut self,
        to: ReplicaId,
        epoch: Epoch,
        now_ms: u64,
    ) -> Result<Option<EpochEnd>, StorageError> {
        let rate = self.rates.entry(to).or_default();
        if !rate.is_open(now_ms) {
            return Ok(None);
        }
        let end = self.reader.epoch_ends(epoch.0, 1)?.pop();
        let end = end.filter(|end| end.header.epoch == epoch);
        let bytes = end.as_ref().map_or(0, |end| wire::encode(end).len());
        rate.spend(bytes, BYTES_PER_SECOND_MAX, now_ms);
        Ok(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::ledger_of;

    #[test]
    fn a_pruned_block_is_lacking_and_one_above_the_tip_is_not() {
        let mut ledger = ledger_of(8, 1);
        ledger.prune(Sequence(5)).expect("a ledger");
        let supplies = BatchSupplier::new(ledger.reader());
        let lacks = |after: &u64| supplies.lacks_next(Sequence(*after)).expect("a ledger");
        assert!((0..10).filter(lacks).eq(0..4));
    }

    #[test]
    fn each_peer_is_supplied_with_batches_at_a_limited_rate_of_its_own() {
        let mut supplies = BatchSupplier::new(ledger_of(8, 1 << 20).reader());
        let mut supply = |to, now_ms| {
            let decided = supplies.supply(ReplicaId(to), Sequence(0), now_ms).expect("a ledger");
            decided.iter().map(|committed| committed.batch.bytes().len()).sum::<usize>()
        };
        let mut supplied = 0;
        for _ in 0..100 {
            supplied += supply(1, 1_500);
        }
        let most = BYTES_PER_SECOND_MAX..BYTES_PER_SECOND_MAX + 2 * RUN_BYTES;
        assert!(most.contains(&supplied), "{supplied}");
        assert!(supply(2, 1_500) > 0, "another peer has a rate of its own");
        assert!(supply(1, 2_000) > 0, "the peer is supplied again in the next second");
    }
}
