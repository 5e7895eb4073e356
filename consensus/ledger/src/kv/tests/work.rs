//! A transaction makes the storage read few rows: as many as it has operations and its answer has entries, however
//! large the rows are.

use super::Machine;
use crate::fixture::counting::CountingStorage;
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_protocol::kv::limits::OPERATIONS_MAX;
use conclave_protocol::kv::{
    Answer, Compare, Operation, OperationResult, Relation, Target, Transaction,
};
use conclave_protocol::table::Table;
use std::sync::atomic::Ordering::Relaxed;

/// Rows `k0000`, `k0001` and so on, whose values have these lengths.
fn holding(lengths: impl IntoIterator<Item = usize>) -> CountingStorage {
    let storage = CountingStorage::default();
    let mut batch = WriteBatch::default();
    for (number, length) in lengths.into_iter().enumerate() {
        batch.put(Table::Store, key(number), vec![1; 24 + length]);
    }
    storage.write(batch, Durability::Synced).unwrap();
    storage
}

fn key(number: usize) -> Vec<u8> {
    format!("k{number:04}").into_bytes()
}

fn range(limit: u32) -> Operation {
    Operation::Range { from: b"k".to_vec(), to: None, limit }
}

/// Runs a transaction that must succeed, and checks that it copies no rows except into its answer. Returns its results,
/// and how many rows it was shown.
fn run(storage: &CountingStorage, transaction: &Transaction) -> (Vec<OperationResult>, usize) {
    let answer = Machine::new(storage).run(transaction);
    assert_eq!(storage.copied.load(Relaxed), 0, "rows copied beside the answer");
    let Answer::Done { succeeded: true, results } = answer else { panic!("{answer:?}") };
    (results, storage.shown.load(Relaxed))
}

#[test]
fn a_range_looks_at_one_row_beyond_those_it_returns() {
    let storage = holding([1].into_iter().chain([1 << 20; 70]));
    for limit in [0, 1, 50] {
        storage.shown.store(0, Relaxed);
        let then = vec![range(limit); 400];
        let (results, shown) = run(&storage, &Transaction { then, ..Transaction::default() });
        let one = |result: &OperationResult| matches!(result, OperationResult::Range { entries, more: true } if entries.len() == 1);
        assert!(results.iter().all(one));
        assert_eq!(shown, 2 * 400, "limit {limit}");
    }
}

#[test]
fn compares_of_one_key_look_at_its_row_once() {
    let storage = holding([1 << 20]);
    let compare =
        Compare { key: key(0), relation: Relation::Greater, target: Target::Value(vec![1; 9]) };
    let compares = vec![compare; OPERATIONS_MAX];
    let (_, shown) = run(&storage, &Transaction { compares, ..Transaction::default() });
    assert_eq!(shown, 1);
}

#[test]
fn writes_look_at_the_row_they_replace_and_copy_none_of_it() {
    let storage = holding([1 << 20, 1 << 20]);
    let then = vec![
        Operation::Put { key: key(0), value: Vec::new() },
        Operation::Delete { key: key(1) },
        Operation::Delete { key: key(1) },
    ];
    let (_, shown) = run(&storage, &Transaction { then, ..Transaction::default() });
    assert_eq!(shown, 2 + 1, "the two rows, and the counter of revisions");
}

#[test]
fn ranges_pass_removed_rows_once_and_not_each_time() {
    const REMOVED: usize = 1000;
    let delete = |number| Operation::Delete { key: key(number) };
    let upwards: Vec<_> = (0..REMOVED).flat_map(|number| [delete(number), range(1)]).collect();
    let downwards = (0..REMOVED).rev().flat_map(|number| [delete(number), range(1)]).collect();
    let first = (0..REMOVED).map(delete).chain(vec![range(1); REMOVED]).collect();
    // The odd rows are removed after the even ones, so that many gaps have to become one.
    let halves = (0..REMOVED).step_by(2).chain((1..REMOVED).step_by(2));
    let halves = halves.flat_map(|number| [delete(number), range(1)]).collect();
    for then in [upwards, downwards, first, halves] {
        let storage = holding([1; REMOVED + 2]);
        let (_, shown) = run(&storage, &Transaction { then, ..Transaction::default() });
        assert!(shown <= 6 * REMOVED, "{shown} rows shown");
    }
}

#[test]
fn a_value_that_does_not_fit_is_refused_without_a_copy() {
    let storage = holding([1 << 20]);
    let mut machine = Machine::new(&storage);
    machine.answer_bytes_max = 100;
    for operation in [Operation::Get { key: key(0) }, range(0)] {
        machine.refused(&Transaction::of(operation));
    }
    assert_eq!((storage.shown.load(Relaxed), storage.copied.load(Relaxed)), (2, 0));
}

#[test]
fn ranges_pass_rows_that_earlier_blocks_removed_once_and_not_each_time() {
    const REMOVED: usize = 1000;
    let between = |from: usize, to: Option<usize>| Operation::Range {
        from: key(from),
        to: to.map(|to| key(to).into()),
        limit: 2,
    };
    let again = vec![between(0, None); REMOVED];
    let upwards = (0..REMOVED).map(|from| between(from, None)).collect();
    let downwards = (0..REMOVED).rev().map(|from| between(from, None)).collect();
    let ends = (0..REMOVED).map(|to| between(0, Some(to))).collect();
    for then in [again, upwards, downwards, ends] {
        // One row remains in the middle, so that ranges find a row with removed rows before and after it.
        let storage = holding([1; REMOVED]);
        let mut batch = WriteBatch::default();
        for number in (0..REMOVED).filter(|number| *number != REMOVED / 2) {
            batch.delete(Table::Store, key(number));
            storage.removed.lock().unwrap().insert((Table::Store, key(number)));
        }
        storage.write(batch, Durability::Synced).unwrap();
        run(&storage, &Transaction { then, ..Transaction::default() });
        let passed = storage.passed.load(Relaxed);
        // A visit passes short spans of removed rows again, up to 20 rows each time.
        assert!((REMOVED - 1..=22 * REMOVED).contains(&passed), "{passed} removed rows passed");
    }
}

#[test]
fn ranges_over_existing_rows_take_one_visit_of_the_storage_each() {
    let storage = holding([1; 100]);
    run(&storage, &Transaction { then: vec![range(0); 50], ..Transaction::default() });
    assert_eq!(storage.visits.load(Relaxed), 50);
}
