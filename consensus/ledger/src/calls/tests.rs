use crate::budget::BlockBudget;
use crate::fixture::switched::Store;
use conclave_protocol::fixture::{ADMIN, READER, WRITER, key};
use conclave_protocol::key_changes::{KeyChange, changes};
use conclave_protocol::kv::call::{
    Bounds, Call, CallError, Compare, Delete, Entry, KeyRange, NESTING_MAX, Op, OpResult, Put,
    PutLease, Range, RangeResult, Reply, Response, Revision, SortBy, Target, Txn,
};
use conclave_protocol::kv::limits::OPERATIONS_MAX;
use conclave_protocol::kv::{Answer, OperationResult, Relation, Transaction};
use conclave_protocol::outcome::{Outcome, ReadOutcome, Refusal};
use conclave_protocol::wire;

fn put(key: &str, value: &str) -> Op {
    Put::new(key, value).into()
}

fn delete(keys: KeyRange) -> Op {
    Delete::new(keys).into()
}

fn txn(then: Vec<Op>) -> Txn {
    Txn { then, ..Txn::default() }
}

fn result(store: &mut Store, op: impl Into<Op>) -> OpResult {
    let response = store.call(ADMIN, &Call::Op(op.into())).unwrap().response;
    let Response::Op(result) = response else { panic!("{response:?}") };
    result
}

fn read(store: &mut Store, range: Range) -> RangeResult {
    let result = result(store, range);
    let OpResult::Range(result) = result else { panic!("{result:?}") };
    result
}

fn get(store: &mut Store, key: &str) -> Option<Entry> {
    read(store, Range::new(KeyRange::key(key))).entries.pop()
}

/// The create revision, the mod revision and the version of a key.
fn numbers(store: &mut Store, key: &str) -> Option<(u64, u64, u64)> {
    get(store, key).map(|it| (it.create_revision.0, it.mod_revision.0, it.version))
}

/// Keys of one letter, with `a`: revisions 2 and 6, `b`: 3, `c`: 4 and 5.
fn filled() -> Store {
    let mut store = Store::switched();
    for (key, value) in [("a", "x"), ("b", "1"), ("c", "x"), ("c", "2"), ("a", "3")] {
        store.put(key, value);
    }
    store
}

#[test]
fn only_a_request_that_changes_a_key_takes_a_revision() {
    let mut store = Store::switched();
    let requests = [
        (Call::Barrier.encode(), 1),
        (Call::Op(put("a", "1")).encode(), 2),
        (Transaction::put("b", "1").encode(), 3),
        (Call::from(txn(vec![put("a", "2"), put("c", "1")])).encode(), 4),
        (Call::Op(delete(KeyRange::key("absent"))).encode(), 4),
        (Transaction::delete("absent").encode(), 4),
        (Transaction::get("a").encode(), 4),
        (Call::Op(put("", "refused")).encode(), 4),
        (Transaction::delete("b").encode(), 5),
    ];
    for (operations, revision) in requests {
        store.block(ADMIN, vec![operations]);
        assert_eq!(store.revision(), Revision(revision));
    }
    assert_eq!(numbers(&mut store, "a"), Some((2, 4, 2)));
    assert_eq!(numbers(&mut store, "c"), Some((4, 4, 1)));
}

#[test]
fn rows_from_before_the_switch_have_their_heights_as_revisions() {
    let mut store = Store::unswitched();
    store.block(ADMIN, vec![Transaction::put("old", "1").encode()]);
    assert_eq!(store.call(ADMIN, &Call::Barrier), Err(CallError::NotSwitched));
    store.switch();
    let first = Revision(store.ledger.height().0 + 1);
    let barrier = Reply { revision: first, response: Response::Barrier { compacted: first } };
    assert_eq!(store.call(READER, &Call::Barrier), Ok(barrier));
    assert_eq!(numbers(&mut store, "old"), Some((2, 2, 1)));
    store.put("old", "2");
    let written = store.ledger.height();
    assert_eq!(numbers(&mut store, "old"), Some((2, first.0 + 1, 2)));
    let answer = store.answers(ADMIN, vec![Transaction::get("old").encode()]).remove(0);
    let Ok(Answer::Done { results, .. }) = Answer::decode(&answer) else { panic!("no answer") };
    let [OperationResult::Get(Some(found))] = results.as_slice() else { panic!("{results:?}") };
    assert_eq!((found.create_revision.0, found.mod_revision), (2, written), "heights stay heights");
    assert_eq!(found.value, b"2");
}

#[test]
fn a_range_filters_then_sorts_then_cuts_and_counts_all_its_keys() {
    let mut store = filled();
    let all = || Range::new(KeyRange::ALL);
    let from = |min| Bounds { min: Some(Revision(min)), max: None };
    let to = |max| Bounds { min: None, max: Some(Revision(max)) };
    for (range, keys, more) in [
        (all(), "abc", false),
        (Range { limit: 2, ..all() }, "ab", true),
        (Range { limit: 3, ..all() }, "abc", false),
        (Range { limit: 1, descending: true, ..all() }, "c", true),
        (Range { sort_by: SortBy::ModRevision, limit: 2, ..all() }, "bc", true),
        (Range { sort_by: SortBy::CreateRevision, descending: true, ..all() }, "cba", false),
        (Range { sort_by: SortBy::Version, descending: true, ..all() }, "acb", false),
        (Range { sort_by: SortBy::Value, keys_only: true, ..all() }, "bca", false),
        (Range { created: from(3), limit: 1, ..all() }, "b", true),
        (Range { created: to(3), modified: from(4), limit: 1, ..all() }, "a", false),
        (Range { count_only: true, limit: 1, ..all() }, "", false),
    ] {
        let result = read(&mut store, range.clone());
        let found: Vec<u8> = result.entries.iter().flat_map(|it| it.key.clone()).collect();
        assert_eq!(
            (&found[..], result.more, result.count),
            (keys.as_bytes(), more, 3),
            "{range:?}"
        );
        assert!(result.entries.iter().all(|it| it.value.is_empty() == range.keys_only));
    }
    let backwards = KeyRange { from: b"c".to_vec(), to: Some(b"a".to_vec()) };
    assert_eq!(read(&mut store, Range::new(backwards)), RangeResult::default());
}

#[test]
fn a_compare_must_hold_for_every_key_of_its_range() {
    use Relation::{Equal, Greater, Less, NotEqual};
    let mut store = filled();
    let (absent, all, a) = (KeyRange::prefix("z"), KeyRange::ALL, KeyRange::key("a"));
    for (keys, relation, target, holds) in [
        (&a, Equal, Target::Value(b"3".to_vec()), true),
        (&a, Equal, Target::CreateRevision(2), true),
        (&a, Equal, Target::ModRevision(6), true),
        (&a, Less, Target::Version(2), false),
        (&a, Equal, Target::Lease(0), true),
        (&all, Greater, Target::ModRevision(2), true),
        (&all, Greater, Target::ModRevision(3), false),
        (&absent, Equal, Target::CreateRevision(0), true),
        (&absent, Greater, Target::Version(-1), true),
        (&absent, NotEqual, Target::Value(b"3".to_vec()), false),
        (&absent, Equal, Target::Value(Vec::new()), false),
    ] {
        let compare = Compare { keys: keys.clone(), relation, target };
        let ran = result(&mut store, Txn { compares: vec![compare.clone()], ..Txn::default() });
        assert!(matches!(ran, OpResult::Txn(it) if it.succeeded == holds), "{compare:?}");
    }
}

#[test]
fn nested_compares_see_the_state_before_the_call_and_reads_see_its_writes() {
    let mut store = Store::switched();
    let keys = KeyRange::key("a");
    let is_absent =
        Compare { keys: keys.clone(), relation: Relation::Equal, target: Target::Version(0) };
    let inner = Txn {
        compares: vec![is_absent],
        then: vec![Range::new(keys).into()],
        otherwise: Vec::new(),
    };
    let op = Op::Txn(txn(vec![put("a", "1"), inner.into()]));
    let result = result(&mut store, op.clone());
    let Some((_, OpResult::Range(read))) = op.ran(&result).pop() else { panic!("{result:?}") };
    assert_eq!(read.entries[0].mod_revision, Revision(2));
}

#[test]
fn a_branch_cannot_write_a_key_twice_unless_it_only_deletes_it() {
    let mut store = Store::switched();
    let either = |then, otherwise| Op::Txn(Txn { compares: Vec::new(), then, otherwise });
    let (k, all) = (|| put("k", "v"), || delete(KeyRange::ALL));
    for (ops, is_allowed) in [
        (vec![k(), k()], false),
        (vec![k(), all()], false),
        (vec![delete(KeyRange::key("k")), k()], false),
        (vec![k(), either(Vec::new(), vec![k()])], false),
        (vec![either(vec![k()], Vec::new()), either(Vec::new(), vec![all()])], false),
        (vec![either(vec![put("a", "v"), put("b", "v")], vec![all()]), k()], false),
        (vec![either(Vec::new(), vec![k(), k()])], false),
        (vec![all(), all()], true),
        (vec![k(), delete(KeyRange::prefix("k/")), delete(KeyRange::prefix("j"))], true),
        (vec![either(vec![k()], vec![k()])], true),
        (vec![either(vec![k()], vec![all()])], true),
    ] {
        let call = Call::from(txn(ops));
        let expected = (!is_allowed).then_some(CallError::DuplicateKey);
        assert_eq!(store.call(ADMIN, &call).err(), expected, "{call:?}");
    }
}

#[test]
fn a_put_keeps_only_what_exists_and_a_refused_call_leaves_nothing() {
    let mut store = filled();
    let keeping = |key: &str| Put { value: None, previous: true, ..Put::new(key, "") };
    let before = get(&mut store, "a");
    let kept = result(&mut store, keeping("a"));
    assert!(matches!(kept, OpResult::Put(it) if it.previous == before && it.version == 3));
    assert_eq!(get(&mut store, "a").unwrap().value, b"3");
    for absent in [keeping("z"), Put { lease: PutLease::Keep, ..Put::new("z", "v") }] {
        let call = txn(vec![put("new", "v"), delete(KeyRange::key("b")), absent.into()]).into();
        assert_eq!(store.call(ADMIN, &call), Err(CallError::KeyNotFound));
    }
    assert_eq!((store.revision(), numbers(&mut store, "new")), (Revision(7), None));
    assert!(get(&mut store, "b").is_some());
}

#[test]
fn writes_and_compactions_stay_within_the_role_and_the_prefix() {
    let mut store = filled();
    let range = |from: &str, to: Option<&str>| {
        Call::Op(delete(KeyRange { from: from.into(), to: to.map(Vec::from) }))
    };
    let reader = Some(Refusal::Role { role: "reader".to_owned() });
    let hidden = Txn { otherwise: vec![put("a", "v")], ..Txn::default() };
    for (client, call, refusal) in [
        (WRITER, range("w/", Some("w0")), None),
        (WRITER, Call::Op(delete(KeyRange::key("w/k"))), None),
        (WRITER, range("w/", Some("w1")), Some(Refusal::Prefix)),
        (WRITER, range("w/", None), Some(Refusal::Prefix)),
        (WRITER, range("a", Some("w/z")), Some(Refusal::Prefix)),
        (WRITER, hidden.into(), Some(Refusal::Prefix)),
        (WRITER, Call::Compact(Revision(2)), Some(Refusal::Prefix)),
        (READER, Call::Compact(Revision(2)), reader.clone()),
        (READER, range("a", None), reader),
        (READER, Range::new(KeyRange::ALL).into(), None),
    ] {
        assert_eq!(store.call(client, &call).err(), refusal.map(CallError::from), "{call:?}");
    }
}

#[test]
fn an_ordered_call_reads_no_other_revision_and_compacts_only_forwards() {
    let mut store = filled();
    let compact = |revision| Call::Compact(Revision(revision));
    let at = |revision| Range { revision: Some(Revision(revision)), ..Range::new(KeyRange::ALL) };
    let compacted = Some(CallError::Compacted { oldest: Revision(4) });
    let future = Some(CallError::FutureRevision { current: Revision(6) });
    for (call, error) in [
        (compact(4), None),
        (compact(4), compacted.clone()),
        (compact(7), future.clone()),
        (at(3).into(), compacted),
        (at(4).into(), Some(CallError::PastRevision)),
        (at(6).into(), None),
        (at(7).into(), future),
        (txn(vec![put("a", "v"), at(6).into()]).into(), Some(CallError::PastRevision)),
    ] {
        assert_eq!(store.call(ADMIN, &call).err(), error, "{call:?}");
    }
}

#[test]
fn scans_use_up_the_budget_of_their_block_but_small_calls_still_run() {
    let mut store = Store::switched();
    let puts = (0..256).map(|number| put(&format!("k{number}"), "")).collect();
    result(&mut store, txn(puts));
    let count = Op::Range(Range { count_only: true, ..Range::new(KeyRange::ALL) });
    let scans = |number| Call::from(txn(vec![count.clone(); number]));
    let mut calls = vec![scans(257), scans(256), scans(256), scans(256), scans(2)];
    calls.extend([Call::Op(put("small", "v")), scans(1)]);
    let answers = store.answers(ADMIN, calls.iter().map(Call::encode).collect());
    let errors: Vec<_> = answers.iter().map(|it| Reply::decode(it).unwrap().err()).collect();
    let (too_much, full) = (Some(CallError::TooMuchWork), Some(CallError::BlockFull));
    assert_eq!(errors, [too_much, None, None, None, full.clone(), None, full]);
    let unordered = |call: Call| store.ledger.read(&key(ADMIN).public(), &call.encode()).unwrap();
    assert!(matches!(unordered(scans(1)), ReadOutcome::State(_)));
    assert_eq!(unordered(scans(5)), ReadOutcome::NotReadOnly);
    assert_eq!(unordered(Call::Compact(Revision(2))), ReadOutcome::NotReadOnly);
}

#[test]
fn bytes_count_against_the_budgets_as_rows_do() {
    let mut budget = BlockBudget::default().begin(100);
    assert_eq!(budget.examine(64 << 20), Ok(()));
    assert_eq!(budget.examine(1), Err(CallError::TooMuchWork));
    assert_eq!((budget.answer(100), budget.answer(1)), (Ok(()), Err(CallError::BlockFull)));
    assert!(matches!(budget.answer(4 << 20), Err(CallError::Refused(Refusal::TooLarge { .. }))));
}

#[test]
fn the_depth_and_the_size_of_a_call_are_bounded() {
    let nested = |levels| (0..levels).fold(put("k", "v"), |op, _| txn(vec![op]).into());
    let long = |length| Op::Txn(txn(vec![put("k", "v"); length]));
    for (op, is_valid) in [
        (nested(NESTING_MAX), true),
        (nested(NESTING_MAX + 1), false),
        (long(OPERATIONS_MAX), true),
        (long(OPERATIONS_MAX + 1), false),
    ] {
        let call = Call::Op(op);
        assert!(Call::decode(&call.encode()).ok() == is_valid.then_some(call));
    }
    let mut store = Store::switched();
    assert!(store.call(ADMIN, &Call::Op(nested(NESTING_MAX))).is_ok(), "its reply decodes too");
}

#[test]
fn a_request_and_its_result_tell_every_change_of_a_call() {
    let mut store = filled();
    let keeping = Put { value: None, ..Put::new("a", "") };
    let removing = delete(KeyRange { from: b"b".to_vec(), to: Some(b"d".to_vec()) });
    let call = Call::from(txn(vec![removing, keeping.into(), put("d", "4")]));
    let executed = store.block(ADMIN, vec![call.encode()]);
    let written = |version, value: &str| KeyChange::Put { version, value: value.into() };
    let expected = [
        ("a", written(3, "3")),
        ("d", written(1, "4")),
        ("b", KeyChange::Delete),
        ("c", KeyChange::Delete),
    ];
    let found = changes(&executed.batch.requests[0], &executed.results[0].outcome);
    assert_eq!(found, expected.map(|(key, change)| (Vec::from(key), change)));
}

#[test]
fn a_transaction_does_not_report_a_height_that_a_call_of_its_block_makes_ambiguous() {
    let mut store = Store::switched();
    let call = |value| Call::Op(put("k", value)).encode();
    let executed = store.block(ADMIN, vec![call("1"), Transaction::get("k").encode(), call("2")]);
    let outcome = wire::decode(&executed.results[1].outcome, usize::MAX);
    let Ok(Outcome::Executed(answer)) = outcome else { panic!("{outcome:?}") };
    let Ok(Answer::Done { results, .. }) = Answer::decode(&answer) else { panic!("no answer") };
    let [OperationResult::Get(Some(found))] = results.as_slice() else { panic!("{results:?}") };
    assert_eq!(found.mod_revision, executed.header.height.minus(1));
}
