//! Installing a fetched state: with a kill at every write, and over a ledger that has diverged.

use crate::fixture::transfer::{fetch, requests, run_to, source, staged};
use crate::fixture::{open, state};
use crate::memory_storage::MemoryStorage;
use crate::storage::{Durability, WriteBatch};
use crate::storage::{Storage as _, TableReader as _};
use conclave_protocol::table::Table;
use conclave_protocol::types::Sequence;
use std::sync::Arc;

#[test]
fn an_installed_state_equals_that_of_its_source_and_execution_continues() {
    let (from, target) = source();
    let storage = Arc::new(staged(&from, &target));
    let mut executor = open(&storage);
    assert!(executor.install_staged(&target).unwrap());
    assert_eq!(executor.height(), Sequence(12));
    assert_eq!(state(&storage), state(&from));
    let from = Arc::new(from);
    run_to(&mut open(&from), &from, 16);
    run_to(&mut executor, &storage, 16);
    assert_eq!(state(&storage), state(&from));
    assert!(!executor.install_staged(&target).unwrap(), "the ledger is past this height");
}

#[test]
fn a_restarted_replica_serves_the_state_of_a_checkpoint_at_its_tip() {
    let (from, target) = source();
    let storage = Arc::new(from);
    let mut executor = open(&storage);
    let served = executor.state_to_serve(target.certificate.clone()).unwrap();
    assert_eq!(served.expect("the ledger ends there").0, target);
    run_to(&mut executor, &storage, 13);
    let served = executor.state_to_serve(target.certificate).unwrap();
    assert!(served.is_none(), "the tables are those of block 13");
}

#[test]
fn a_kill_at_any_write_of_an_install_leaves_the_old_state_or_leads_to_the_new_one() {
    let (from, target) = source();
    let before = staged(&from, &target);
    let untouched = state(&before);
    let mut resumed = 0;
    for (write, lost) in (0..1000).flat_map(|write| [(write, false), (write, true)]) {
        let storage = Arc::new(before.copy());
        let mut executor = open(&storage);
        storage.fail_at(storage.writes() + write);
        let done = executor.install_staged(&target).is_ok();
        if done {
            break;
        }
        // The process dies; if the power fails too, it also loses unsynced writes.
        storage.crash(if lost { 1 } else { usize::MAX });
        let executor = open(&storage);
        if executor.height() == Sequence(12) {
            assert_eq!(state(&storage), state(&from), "write {write}");
            assert!(storage.scan(Table::Staging, &[], None, 1).unwrap().is_empty());
            resumed += 1;
        } else {
            assert_eq!((executor.height(), state(&storage)), (Sequence(6), untouched.clone()));
        }
    }
    assert!(resumed > 6, "the install takes many writes: {resumed}");
}

#[test]
fn installing_a_state_repairs_a_row_that_was_corrupted_unnoticed() {
    let (from, target) = source();
    let storage = Arc::new(MemoryStorage::new());
    let mut executor = open(&storage);
    run_to(&mut executor, &storage, 12);
    let row = storage.scan(Table::Store, &[], None, 1).unwrap().remove(0);
    let mut batch = WriteBatch::default();
    batch.put(Table::Store, row.0, vec![1, 2, 3]);
    storage.write(batch, Durability::Synced).unwrap();
    executor.set_aside(&target.certificate).unwrap();
    fetch(&mut executor, &storage, &from, &target);
    assert!(executor.install_staged(&target).unwrap());
    assert_eq!(state(&storage), state(&from));
    for restarted in [false, true] {
        if restarted {
            executor = open(&storage);
        }
        assert_eq!(executor.diverged(), None, "restarted: {restarted}");
        let next = executor.height().0 + 1;
        run_to(&mut executor, &storage, next);
        assert_eq!(executor.height(), Sequence(next), "it executes again");
    }
}

#[test]
fn a_request_below_a_gap_is_not_answered_again_until_its_block_is_linked() {
    let (from, target) = source();
    let storage = Arc::new(MemoryStorage::new());
    let mut executor = open(&storage);
    run_to(&mut executor, &storage, 5);
    fetch(&mut executor, &storage, &from, &target);
    assert!(executor.install_staged(&target).unwrap());
    let (mine, theirs) = (executor.reader(), open(&Arc::new(from)).reader());
    let is_answered = || mine.lookup(&requests(1)[0]).unwrap().is_some();
    while let Some(height) = mine.missing().unwrap() {
        assert!(!is_answered());
        mine.fill(&theirs.block(height).unwrap().unwrap()).unwrap();
    }
    assert!(is_answered());
}
