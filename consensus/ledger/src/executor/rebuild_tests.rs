//! Tests of disputes, and of rebuilding the ledger that they are about.

use super::{RebuildError, Rebuilt, Replay};
use crate::blocks::header;
use crate::fixture::*;
use crate::kv::KeyValueStore;
use crate::memory_storage::MemoryStorage;
use crate::storage::{Durability, Entry, Storage, TableReader, WriteBatch};
use conclave_protocol::dispute::Dispute;
use conclave_protocol::fixture::{ADMIN, genesis};
use conclave_protocol::kv::Transaction;
use conclave_protocol::table::Table;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::sync::Arc;

/// A ledger of ten blocks, which is stable at 4. If `is_wrong`, it has lost a key before block 7 reads it.
fn ledger(is_wrong: bool) -> (Arc<MemoryStorage>, Ledger) {
    let (storage, mut executor) = served(6);
    if is_wrong {
        let mut write = WriteBatch::default();
        write.delete(Table::Store, b"k5");
        storage.write(write, Durability::Synced).unwrap();
    }
    let transactions = [
        Transaction::get("k5"),
        Transaction::delete("k5"),
        Transaction::delete("k2"),
        Transaction::put("k", "v"),
    ];
    for (height, transaction) in (7..).zip(transactions) {
        let block = block(height, height, vec![submit(ADMIN, (1, height, 0), &transaction)]);
        run_with_checkpoint(&mut executor, &storage, block);
    }
    (storage, executor)
}

fn dispute_of(executor: &Ledger) -> Dispute {
    let checkpoint = executor.reader().checkpoint().unwrap().unwrap();
    Dispute { checkpoint, others: vec![ReplicaId(2), ReplicaId(3)] }
}

fn rows(storage: &MemoryStorage) -> Vec<Vec<Entry>> {
    Table::ALL.map(|table| storage.scan(table, b"", None, usize::MAX).unwrap()).to_vec()
}

/// Rebuilds a ledger, from the stable state of `snapshot` if there is one. Returns the heights with other results too.
fn rebuild(
    old: &MemoryStorage,
    snapshot: Option<&(Arc<MemoryStorage>, Ledger)>,
) -> Result<(Arc<MemoryStorage>, Rebuilt, Vec<u64>), RebuildError> {
    let (new, mut changed) = (Arc::new(MemoryStorage::new()), Vec::new());
    let mut replay = Replay::keeping_blocks(Arc::clone(&new), KeyValueStore, &genesis()).unwrap();
    if let Some((storage, executor)) = snapshot {
        let certificate = executor.tip().unwrap().stable.unwrap();
        let header = header(&**storage, certificate.checkpoint.height).unwrap().unwrap();
        let target = TransferTarget { header, certificate };
        assert!(replay.begin_at(&target, &*storage.snapshot().unwrap()).unwrap());
    }
    let rebuilt = replay.rebuild(old, &mut |old, new| {
        changed.extend((old.results != new.results).then_some(old.header.height.0));
    })?;
    Ok((new, rebuilt, changed))
}

#[test]
fn a_dispute_survives_a_power_failure_and_ends_only_with_a_stable_checkpoint_at_or_above_it() {
    let (storage, mut executor) = ledger(false);
    let (dispute, lower) = (dispute_of(&executor), executor.tip().unwrap().stable.unwrap());
    executor.store_dispute(dispute.clone()).unwrap();
    storage.crash(0);
    let mut executor = open(&storage);
    executor.store_stable(&lower, false).unwrap();
    assert_eq!(executor.dispute().as_ref(), Some(&dispute));
    storage.pose_as_under_bulk_load();
    executor.store_stable(&certify(&dispute.checkpoint), true).unwrap();
    assert!(!executor.reader().is_disputed());
    storage.crash(0);
    assert_eq!(open(&storage).dispute(), None);
}

#[test]
fn a_rebuilt_ledger_is_the_right_one_row_for_row_and_keeps_its_dispute_and_its_evidence() {
    let ((right, mut sound), (wrong, mut disputed)) = (ledger(false), ledger(true));
    let dispute = dispute_of(&disputed);
    for (storage, executor) in [(&right, &mut sound), (&wrong, &mut disputed)] {
        executor.store_dispute(dispute.clone()).unwrap();
        let mut write = WriteBatch::default();
        write.put(Table::Evidence, b"proof", b"of a lie");
        storage.write(write, Durability::Synced).unwrap();
    }
    for (snapshot, start) in [(None, 0), (Some(served(4)), 4)] {
        let (new, rebuilt, changed) = rebuild(&wrong, snapshot.as_ref()).unwrap();
        assert_eq!((rebuilt.start, rebuilt.height), (Sequence(start), Sequence(10)));
        assert_eq!((rebuilt.first_changed, changed), (Some(Sequence(7)), vec![7, 8]));
        assert_eq!(rows(&new), rows(&right));
    }
}

#[test]
fn a_rebuild_contradicts_no_stable_header_or_state() {
    let (wrong, mut executor) = ledger(true);
    executor.store_stable(&certify(&dispute_of(&executor).checkpoint), false).unwrap();
    let refused = rebuild(&wrong, None).map(drop).unwrap_err();
    assert!(matches!(
        refused,
        RebuildError::Contradicts { stable: Sequence(8), from: Sequence(7) }
    ));

    let (right, mut executor) = ledger(false);
    let mut checkpoint = dispute_of(&executor).checkpoint;
    checkpoint.state_root = checkpoint.header;
    executor.store_stable(&certify(&checkpoint), false).unwrap();
    let refused = rebuild(&right, None).map(drop).unwrap_err();
    assert!(matches!(
        refused,
        RebuildError::Contradicts { stable: Sequence(8), from: Sequence(8) }
    ));
}

#[test]
fn a_ledger_without_its_first_blocks_needs_a_snapshot_of_its_own_chain() {
    let (pruned, mut executor) = ledger(false);
    executor.prune(Sequence(5)).unwrap();
    let refused = rebuild(&pruned, None).map(drop).unwrap_err();
    assert!(matches!(refused, RebuildError::NoStart { lowest: Sequence(4), height: Sequence(10) }));
    assert_eq!(rows(&rebuild(&pruned, Some(&served(4))).unwrap().0), rows(&pruned));
    let other = rebuild(&pruned, Some(&served(8))).map(drop).unwrap_err();
    assert!(matches!(other, RebuildError::OtherStart(Sequence(8))));
    let ahead = rebuild(&pruned, Some(&served(12))).map(drop).unwrap_err();
    assert!(matches!(ahead, RebuildError::NoStart { .. }));
}
