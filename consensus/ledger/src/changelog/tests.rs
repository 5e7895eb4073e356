use super::{BlockChanges, ReadError, next, oldest};
use crate::fixture::switched::Store;
use crate::fixture::{certify, checkpoint, install};
use crate::storage::TableReader;
use conclave_protocol::fixture::ADMIN;
use conclave_protocol::kv::call::{
    Call, Compare, Delete, Event, EventKind, KeyRange, Put, Revision, Target, Txn,
};
use conclave_protocol::kv::{Operation, Relation, Transaction};
use conclave_protocol::table::Table;
use conclave_protocol::types::Sequence;

fn events(store: &Store, block: &BlockChanges) -> Vec<Event> {
    let event = |change| block.event(&*store.storage, change, true).unwrap();
    block.changes().iter().map(event).collect()
}

/// The stored events after a revision, each as `revision.index key: previous value > value`.
fn stored(store: &Store, mut after: u64) -> Vec<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut lines = Vec::new();
    while let Some(block) = next(&*store.storage, Revision(after)).unwrap() {
        lines.extend(events(store, &block).into_iter().map(|event| {
            let Event { index, kind, entry, previous } = event;
            let previous = previous.map_or("-".to_owned(), |it| text(&it.value));
            let value = if kind == EventKind::Put { text(&entry.value) } else { "-".to_owned() };
            format!("{}.{index} {}: {previous} > {value}", entry.mod_revision, text(&entry.key))
        }));
        after = block.last().0;
    }
    lines
}

/// Checks that the changelog has exactly the changes after this revision.
#[track_caller]
fn assert_oldest(store: &Store, revision: u64) {
    assert_eq!(oldest(&*store.storage).unwrap(), Revision(revision));
    assert_eq!(stored(store, revision).len() as u64, store.revision().0 - revision);
    assert!(matches!(next(&*store.storage, Revision(revision - 1)), Err(ReadError::Dropped)));
}

fn transaction(then: Vec<Operation>) -> Vec<u8> {
    Transaction { then, ..Transaction::default() }.encode()
}

fn put(key: &str, value: &str) -> Operation {
    Operation::Put { key: key.into(), value: value.into() }
}

fn delete(key: &str) -> Operation {
    Operation::Delete { key: key.into() }
}

#[test]
fn calls_and_transactions_leave_the_same_events_in_memory_and_in_the_storage() {
    let mut store = Store::switched();
    let never =
        Compare { keys: KeyRange::key("z"), relation: Relation::Less, target: Target::Version(0) };
    let nested = Txn {
        compares: vec![never],
        then: vec![Put::new("x", "skipped").into()],
        otherwise: vec![Put::new("b", "two").into()],
    };
    let kept = Put { value: None, ..Put::new("a", "") };
    let then = vec![nested.into(), kept.into(), Put::new("c", "three").into()];
    let executed = store.block(
        ADMIN,
        vec![
            transaction(vec![put("a", "one"), Operation::Get { key: b"a".to_vec() }]),
            Call::from(Txn { then, ..Txn::default() }).encode(),
            Call::from(Delete::new(KeyRange { from: b"b".to_vec(), to: None })).encode(),
        ],
    );
    let expected = [
        "2.0 a: - > one",
        "3.0 b: - > two",
        "3.1 a: one > one",
        "3.2 c: - > three",
        "4.0 b: two > -",
        "4.1 c: three > -",
    ];
    assert_eq!(stored(&store, 0), expected);
    let from_storage = next(&*store.storage, Revision(3)).unwrap().unwrap();
    assert_eq!(events(&store, &executed.changes.unwrap()), events(&store, &from_storage));
    assert!(store.block(ADMIN, vec![Transaction::get("a").encode()]).changes.is_none());
}

#[test]
fn a_transaction_that_writes_a_key_again_makes_one_change_or_none() {
    let mut store = Store::switched();
    store.block(
        ADMIN,
        vec![
            transaction(vec![put("a", "1"), put("b", "1"), put("a", "2")]),
            transaction(vec![put("c", "1"), delete("c")]),
            transaction(vec![put("c", "1"), delete("a"), delete("c"), put("a", "3")]),
            transaction(vec![put("b", "2"), delete("b")]),
        ],
    );
    assert_eq!(stored(&store, 1), ["2.0 a: - > 2", "2.1 b: - > 1", "3.0 a: 2 > 3", "4.0 b: 1 > -"]);
}

#[test]
fn the_changelog_has_no_copy_of_a_value_that_the_batch_has() {
    let mut store = Store::switched();
    store.put("a", vec![7; 10_000]);
    store.block(ADMIN, vec![Transaction::put("b", vec![7; 10_000]).encode()]);
    let rows = store.storage.scan(Table::Changelog, b"", None, usize::MAX).unwrap();
    assert!(rows.iter().map(|(_, row)| row.len()).sum::<usize>() < 400);
}

#[test]
fn large_replaced_rows_are_omitted_before_small_ones() {
    let mut store = Store::switched();
    let keys = ["0", "1", "2", "3", "4", "5", "6", "7", "8", "small"];
    for key in keys {
        store.put(key, vec![7; if key == "small" { 100 } else { (1 << 20) - 48 }]);
    }
    let executed = store.block(ADMIN, vec![transaction(keys.map(delete).into())]);
    let block = executed.changes.unwrap();
    let is_omitted =
        |change: &&_| matches!(block.previous(&*store.storage, change), Err(ReadError::Dropped));
    let omitted: Vec<_> = block.changes().iter().filter(is_omitted).collect();
    assert_eq!(Vec::from_iter(omitted.iter().map(|change| change.key.as_slice())), [b"8"]);
    assert!(block.event(&*store.storage, omitted[0], false).is_ok());
}

#[test]
fn a_compaction_drops_the_blocks_below_its_revision_and_keeps_that_one() {
    let mut store = Store::switched();
    (0..20).for_each(|_| store.put("k", "v"));
    for revision in [2, 3, 12, 21] {
        store.call(ADMIN, &Call::Compact(Revision(revision))).unwrap();
        assert_oldest(&store, revision - 1);
    }
}

#[test]
fn a_full_changelog_drops_its_oldest_blocks_also_after_a_restart() {
    let mut store = Store::switched();
    (0..16).for_each(|_| store.put("k", "v"));
    store.restart();
    store.limit_changelog(16, u64::MAX);
    store.put("k", "v");
    assert_oldest(&store, 3);
    store.put("k", "v");
    assert_oldest(&store, 3);
    store.limit_changelog(16, 1);
    store.put("k", "v");
    assert_oldest(&store, 19);
}

#[test]
fn pruning_drops_the_changes_of_the_pruned_blocks() {
    let mut store = Store::switched();
    (0..6).for_each(|_| store.put("k", "v"));
    let early = next(&*store.storage, Revision(1)).unwrap().unwrap();
    // Revision n was written at height n + 1.
    store.ledger.prune(Sequence(6)).unwrap();
    assert_oldest(&store, 4);
    let event = early.event(&*store.storage, &early.changes()[0], false);
    assert!(matches!(event, Err(ReadError::Dropped)));
}

#[test]
fn an_installed_state_brings_its_revision_and_begins_a_new_changelog() {
    let (mut ahead, mut behind) = (Store::switched(), Store::switched());
    behind.put("k", "v");
    (0..6).for_each(|_| ahead.put("k", "v"));
    let jobs = ahead.ledger.pending_checkpoints().unwrap();
    let mut done: Vec<_> =
        jobs.iter().filter_map(|job| job.run(&*ahead.storage).unwrap()).collect();
    let done = done.pop().unwrap();
    assert!(install(&mut behind.ledger, &ahead.storage, &certify(&checkpoint(1, &done))));
    assert_eq!(behind.revision(), Revision(7));
    assert_oldest(&behind, 7);
    let later = ahead.block(ADMIN, vec![Transaction::put("k", "w").encode()]);
    let block = ahead.ledger.reader().block(later.header.height).unwrap().unwrap();
    assert_eq!(behind.ledger.execute(block.committed()).unwrap().unwrap().header, later.header);
    assert_eq!(stored(&behind, 7), ["8.0 k: v > w"]);
}
