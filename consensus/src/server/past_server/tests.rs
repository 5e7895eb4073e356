//! Compares the server's pages with the states that the executor has held. Pages are small in these tests.

use super::PastServer;
use conclave_crypto::Digest;
use conclave_ledger::fixture::counted;
use conclave_ledger::fixture::counting::CountingStorage;
use conclave_ledger::fixture::leasing::{Leasing, attaching};
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::past::{IndexStep, Latest, changes_in};
use conclave_ledger::storage::{Entry, Storage, TableReader as _};
use conclave_protocol::fixture::ADMIN;
use conclave_protocol::frames::browse_wire::Unavailable;
use conclave_protocol::frames::past_wire::{NoSignature, Query, Reply, SignedQuery};
use conclave_protocol::governance::EventPrefixes;
use conclave_protocol::kv::call::{
    Call, Delete, KeyRange, LeaseCall, LeaseId, Op, Put, PutLease, Range,
};
use conclave_protocol::kv::limits::BLOCK_ANSWER_BYTES_MAX;
use conclave_protocol::kv::{Row, Transaction};
use conclave_protocol::message::BlockHeader;
use conclave_protocol::past::{
    Change, ChangeCause, ChangePlace, Cursor, Edge, Page, Scope, Selection,
};
use conclave_protocol::table::Table;
use conclave_protocol::types::{Sequence, Timestamp};
use conclave_protocol::wire;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

type Server<S = MemoryStorage> = PastServer<S, MemoryStorage>;

/// The version and the value of each key.
type State = BTreeMap<Vec<u8>, (u64, Vec<u8>)>;

/// The rows of the store after each block.
struct Recorded {
    cluster: Leasing,
    stores: BTreeMap<Sequence, Vec<Entry>>,
}

impl Recorded {
    fn new() -> Self {
        Self { cluster: Leasing::new(), stores: BTreeMap::new() }
    }

    /// Executes a block of requests, each with the seed of its signer.
    fn block(&mut self, requests: Vec<(u8, Vec<u8>)>) {
        let requests = requests.into_iter().map(|(seed, it)| self.cluster.request(seed, it));
        let requests = requests.collect();
        self.cluster.time.0 += 10;
        self.cluster.block(None, requests);
        let store = self.cluster.storage.scan(Table::Store, b"", None, usize::MAX).unwrap();
        self.stores.insert(self.cluster.ledger.height(), store);
    }

    fn state(&self, height: Sequence, keys: &KeyRange) -> State {
        let rows = self.stores[&height].iter().filter(|(key, _)| keys.contains(key));
        let rows = rows.map(|(key, row)| (key.clone(), Row::parse(row).unwrap()));
        rows.map(|(key, row)| (key, (row.version, row.value.to_vec()))).collect()
    }

    fn server(&self) -> Server {
        let storage = Arc::clone(&self.cluster.storage);
        indexed(PastServer::open(self.cluster.ledger.reader(), storage).unwrap())
    }

    /// The state after `at`, as a reader without an index gets it from the state after `base`.
    fn merged(&self, base: Sequence, at: Sequence, keys: &KeyRange) -> State {
        let (mut latest, mut state) = (Latest::default(), State::new());
        for height in base.0 + 1..=at.0 {
            let block = self.cluster.ledger.reader().block(Sequence(height)).unwrap().unwrap();
            changes_in(&block, keys, |_| true).for_each(|changed| latest.push(changed));
        }
        for (key, row) in self.stores[&base].iter().filter(|(key, _)| keys.contains(key)) {
            latest.merge(key, &Row::parse(row).unwrap(), &mut |it| append(&mut state, it));
        }
        latest.finish(&mut |it| append(&mut state, it));
        state
    }
}

fn indexed<S: Storage>(mut server: Server<S>) -> Server<S> {
    while server.index().step().unwrap() != IndexStep::None {
        server.index().write().unwrap();
    }
    server
}

fn ask<S: Storage>(server: &mut Server<S>, selection: Selection, limit: u32) -> Reply {
    let (reply, _) = server.serve(&Query::Page { selection, limit }, true).unwrap();
    server.index().write().unwrap();
    reply
}

/// All pages as one.
fn read(server: &mut Server, selection: Selection, limit: u32) -> Page {
    let (mut all, mut rest) = (Page::default(), Some(selection));
    while let Some(selection) = rest {
        let reply = ask(server, selection.clone(), limit);
        let Reply::Page(page) = reply else { panic!("{reply:?}") };
        assert!(page.is_within_its_end() && page.changes.len() <= limit as usize);
        rest = page.next.map(|next| selection.rest(&next).expect("a page advances"));
        all.changes.extend(page.changes);
        all.full_votes.extend(page.full_votes);
    }
    all
}

fn append(state: &mut State, change: Change) {
    assert!(state.last_key_value().is_none_or(|(last, _)| *last < change.key), "rows ascend");
    apply(state, change);
}

fn apply(state: &mut State, Change { key, put, .. }: Change) {
    match put {
        Some((version, value)) => drop(state.insert(key, (version, value.into_vec()))),
        None => assert!(state.remove(&key).is_some(), "only a key that exists is deleted"),
    }
}

fn rows(server: &mut Server, keys: &KeyRange, at: Sequence, limit: u32) -> State {
    let mut state = State::new();
    let page = read(server, Selection::Rows { keys: keys.clone(), at }, limit);
    page.changes.into_iter().for_each(|it| append(&mut state, it));
    state
}

fn period(keys: &KeyRange, after: Sequence, through: Sequence) -> Selection {
    Selection::Period { keys: keys.clone(), from: ChangePlace::start_of(after.next()), through }
}

fn call(op: Op) -> (u8, Vec<u8>) {
    (ADMIN, Call::Op(op).encode())
}

fn grant(lease: LeaseId) -> (u8, Vec<u8>) {
    (ADMIN, Call::Lease(LeaseCall::Grant { lease: Some(lease), ttl_s: 9 }).encode())
}

/// Sixty blocks of drawn requests.
fn drawn(seed: u64) -> Recorded {
    const KEYS: [&str; 7] = ["a", "a\0", "a\0\0b", "a/1", "a/2", "a0", "b"];
    let (mut ledger, mut random) = (Recorded::new(), seed);
    let mut below = |bound: u64| {
        random =
            random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) % bound
    };
    for _ in 0..60 {
        let mut requests = Vec::new();
        for _ in 0..below(5) {
            let (key, lease) = (KEYS[below(7) as usize], LeaseId(1 + below(2)));
            let value = below(1000).to_string();
            match below(10) {
                0 | 1 => requests.push((ADMIN, wire::encode(&Transaction::put(key, value)))),
                2 => requests.push(call(Op::Put(Put { value: None, ..Put::new(key, "") }))),
                3 => requests
                    .push(call(Op::Put(Put { lease: PutLease::Keep, ..Put::new(key, value) }))),
                4 | 5 => requests.extend([grant(lease), call(Op::Put(attaching(key, lease)))]),
                6 => requests.push(call(Op::Delete(Delete::new(KeyRange::prefix(key))))),
                7 => requests.push((ADMIN, Call::Lease(LeaseCall::Revoke(lease)).encode())),
                _ if ledger.cluster.record(lease).is_none() => {}
                _ => {
                    requests.extend([0, 1].map(|it| (it, ledger.cluster.ballot(&[lease]).encode())))
                }
            }
        }
        ledger.block(requests);
    }
    ledger
}

#[test]
fn the_rows_at_each_height_and_the_changes_between_two_are_those_of_the_state() {
    let mut causes = Vec::new();
    for seed in 0..12 {
        let ledger = drawn(seed);
        let (mut server, limit) = (ledger.server(), [1, 3, 100][seed as usize % 3]);
        let keys = [
            KeyRange::prefix([]),
            KeyRange::prefix("a/"),
            KeyRange::key("a\0"),
            KeyRange::prefix("a"),
        ];
        let keys = &keys[seed as usize % 4];
        for &at in ledger.stores.keys() {
            let (expected, base) = (ledger.state(at, keys), Sequence(3.max(at.0 / 2)));
            assert_eq!(rows(&mut server, keys, at, limit), expected, "seed {seed} at {at}");
            assert_eq!(ledger.merged(base, at, keys), expected, "seed {seed} at {at}");
            let mut state = ledger.state(base, keys);
            for change in read(&mut server, period(keys, base, at), limit).changes {
                let origin = change.origin.clone().unwrap();
                assert_eq!(origin.organization.is_some(), origin.cause == ChangeCause::Write);
                causes.push(origin.cause);
                apply(&mut state, change);
            }
            assert_eq!(state, expected, "seed {seed} at {at}");
        }
    }
    assert!(causes.contains(&ChangeCause::Expiry));
}

/// Each block has keys from all over the range, and more bytes than one page may read.
fn scattered() -> Recorded {
    let mut ledger = Recorded::new();
    for block in 0..8 {
        let put = |row| Transaction::put(format!("{row:02}/{block}"), vec![block; 1000]);
        ledger.block((0..24).map(|row| (ADMIN, wire::encode(&put(row)))).collect());
    }
    ledger
}

/// Lists the rows at these heights in turns, each reader some pages behind the one before, and checks them. Returns the bytes that were
/// read from the ledger.
fn read_in_turns(ledger: &Recorded, heights: &[Sequence]) -> usize {
    let (storage, reader): (Arc<CountingStorage>, _) = counted(&ledger.cluster.storage);
    let mut server = indexed(PastServer::open(reader, Arc::default()).unwrap());
    storage.copied_bytes.store(0, Relaxed);
    let keys = KeyRange::prefix([]);
    let begin = |&at| (Some(Selection::Rows { keys: keys.clone(), at }), State::new());
    let mut readers = Vec::from_iter(heights.iter().map(begin));
    // This one stalls after its first page.
    ask(&mut server, begin(&heights[0]).0.unwrap(), 1);
    for round in 1.. {
        for (rest, state) in readers.iter_mut().take(1 + round / 3) {
            let Some(selection) = rest.take() else { continue };
            let Reply::Page(page) = ask(&mut server, selection.clone(), 9) else {
                panic!("no page")
            };
            *rest = page.next.and_then(|next| selection.rest(&next));
            page.changes.into_iter().for_each(|it| append(state, it));
        }
        if readers.iter().all(|(rest, _)| rest.is_none()) {
            break;
        }
    }
    for (&at, (_, state)) in heights.iter().zip(readers) {
        assert_eq!(state, ledger.state(at, &keys), "{at}");
    }
    storage.copied_bytes.load(Relaxed)
}

#[test]
fn listings_of_scattered_keys_read_each_block_at_most_once_however_many_run_at_once() {
    let ledger = scattered();
    let tip = ledger.cluster.ledger.height();
    let blocks = ledger.cluster.storage.scan(Table::Bodies, b"", None, usize::MAX).unwrap();
    // Results, headers and the checks of each page take the other half.
    let once = 2 * blocks.iter().map(|(_, body)| body.len()).sum::<usize>();
    let many = Vec::from_iter((0..40).map(|it| tip.minus(it % 4)));
    for heights in [&[tip][..], &[tip; 2], &many[..3], &many] {
        let read = read_in_turns(&ledger, heights);
        assert!(read <= heights.len() * once, "{} readers read {read} bytes", heights.len());
    }
}

#[test]
fn only_an_unfinished_listing_leaves_puts_behind_and_it_goes_on_without_them() {
    let (ledger, keys) = (scattered(), KeyRange::prefix([]));
    let (mut server, at) = (ledger.server(), ledger.cluster.ledger.height());
    let storage = &ledger.cluster.storage;
    let kept = || storage.scan(Table::Meta, b"past/p/", Some(b"past/p0"), 99).unwrap().len();
    assert_eq!((rows(&mut server, &KeyRange::key("00/0"), at, 9).len(), kept()), (1, 0));
    ask(&mut server, Selection::Rows { keys: keys.clone(), at }, 1);
    assert_eq!(kept(), 23);
    server.index().drop_read_ahead().unwrap();
    assert_eq!(kept(), 0);
    assert_eq!(rows(&mut server, &keys, at, 9), ledger.state(at, &keys));
}

#[test]
fn a_key_ends_with_its_lease_although_a_full_block_does_not_list_it() {
    let (mut ledger, lease, keys) = (Recorded::new(), LeaseId(1), KeyRange::prefix("k"));
    let keep = |key| call(Op::Put(Put { lease: PutLease::Keep, ..Put::new(key, "kept") }));
    let attach = |key| call(Op::Put(attaching(key, lease)));
    let sizes = (0..20).map(|power| 1_usize << power);
    let pad = |size| call(Op::Put(Put::new(format!("pad{size}"), vec![0; size])));
    ledger.block(sizes.clone().map(pad).collect());
    ledger.block(vec![grant(lease), attach("k1"), attach("k2"), attach("k3"), attach("k4")]);
    let base = ledger.cluster.ledger.height();
    ledger.block(vec![keep("k1"), call(Op::Put(Put::new("k2", "free"))), attach("k5"), keep("k5")]);
    let get = |size| call(Op::Range(Range::new(KeyRange::key(format!("pad{size}")))));
    let mut requests = vec![get(1 << 19); BLOCK_ANSWER_BYTES_MAX >> 19];
    requests.extend(sizes.rev().flat_map(|size| [get(size), get(size)]));
    requests.extend([0, 1].map(|it| (it, ledger.cluster.ballot(&[lease]).encode())));
    ledger.block(requests);
    let full = ledger.cluster.ledger.height();
    ledger.block(vec![grant(lease), attach("k4")]);

    let mut server = ledger.server();
    let listed = read(&mut server, period(&keys, full.minus(1), full), 9);
    assert_eq!((listed.changes.len(), listed.full_votes.len()), (0, 1));
    assert_eq!(Vec::from_iter(ledger.state(full, &keys).into_keys()), [b"k2"]);
    for at in [full.minus(1), full, full.next()] {
        assert_eq!(rows(&mut server, &keys, at, 9), ledger.state(at, &keys), "{at}");
        assert_eq!(ledger.merged(base, at, &keys), ledger.state(at, &keys), "{at}");
    }
}

#[test]
fn a_replica_that_lacks_a_block_or_its_index_says_so() {
    let (ledger, keys) = (drawn(1), KeyRange::prefix([]));
    let (reader, tip) = (ledger.cluster.ledger.reader(), ledger.cluster.ledger.height());
    let at = |at| Selection::Rows { keys: keys.clone(), at };
    let mut server = PastServer::open(reader.clone(), Arc::clone(&ledger.cluster.storage)).unwrap();
    assert_eq!(
        ask(&mut server, at(tip), 9),
        Reply::Indexing { through: Sequence(0), is_paused: false }
    );
    let mut server = indexed(server);
    assert_eq!(ask(&mut server, at(tip.next()), 9), Reply::Unavailable(Unavailable::Behind(tip)));

    reader.prune(Sequence(10)).unwrap();
    let pruned = Reply::Unavailable(Unavailable::Pruned(Sequence(10)));
    assert_eq!(ask(&mut server, at(tip), 9), pruned);
    assert_eq!(ask(&mut server, period(&keys, Sequence(8), tip), 9), pruned);
    assert!(!read(&mut server, period(&keys, Sequence(9), tip), 9).changes.is_empty());
    indexed(server);
    assert_eq!(ledger.cluster.storage.scan(Table::Meta, b"past", Some(b"pasu"), 1).unwrap(), []);
}

#[test]
fn the_index_of_another_chain_is_not_used_and_begins_again() {
    let (old, new, keys) = (drawn(1), drawn(2), KeyRange::prefix([]));
    rows(&mut old.server(), &keys, Sequence(40), 1);
    let mut server =
        PastServer::open(new.cluster.ledger.reader(), Arc::clone(&old.cluster.storage)).unwrap();
    let at = Sequence(40);
    let reply = ask(&mut server, Selection::Rows { keys: keys.clone(), at }, 9);
    assert_eq!(reply, Reply::Indexing { through: Sequence(0), is_paused: false });
    assert_eq!(rows(&mut indexed(server), &keys, at, 9), new.state(at, &keys));
}

#[test]
fn a_time_lies_after_the_last_block_that_is_earlier() {
    let ledger = drawn(1);
    let (mut server, later) = (ledger.server(), ledger.cluster.ledger.height());
    let mut before =
        |time| server.serve(&Query::Before { time: Timestamp(time), later }, true).unwrap().0;
    // Blocks 1 and 2 have the time 1, block 3 has 11, and block 4 has 21.
    for (time, height) in [(0, 0), (1, 0), (2, 2), (11, 2), (12, 3), (21, 3), (22, 4)] {
        assert_eq!(before(time), Reply::Before(Sequence(height)), "{time}");
    }
    ledger.cluster.ledger.reader().prune(Sequence(4)).unwrap();
    assert_eq!(before(21), Reply::Unavailable(Unavailable::Pruned(Sequence(4))));
    assert_eq!(before(22), Reply::Before(Sequence(4)));
}

#[test]
fn only_an_application_writes_events() {
    let mut ledger = Recorded::new();
    ledger.block(vec![call(Op::Put(Put::new("app.events/1", "imitation")))]);
    let all = period(&KeyRange::prefix([]), Sequence(0), Sequence(3));
    let mut change = read(&mut ledger.server(), all, 9).changes.remove(0);
    let events = EventPrefixes([("app".to_owned(), "app.events/".to_owned())].into());
    for (cause, key, is_event) in [
        (ChangeCause::Write, "app.events/1", false),
        (ChangeCause::Call("app".to_owned()), "app/x.events/1", false),
        (ChangeCause::Call("app".to_owned()), "app.events/1", true),
    ] {
        (change.origin.as_mut().unwrap().cause, change.key) = (cause, key.into());
        change.attribute(&events, |_| Ok::<_, Infallible>(None)).unwrap();
        assert_eq!(change.origin.as_ref().unwrap().is_event, is_event, "{key}");
    }
}

#[test]
fn a_voter_signs_only_its_own_blocks_for_the_present_voters_and_up_to_the_end_that_is_asked() {
    let ledger = drawn(1);
    let (mut server, reader) = (ledger.server(), ledger.cluster.ledger.reader());
    let header = |height| reader.header(Sequence(height)).unwrap().unwrap();
    let end = Edge { before: Some(header(40)), date: None };
    let scope = Scope {
        key: Vec::new(),
        is_prefix: true,
        omits_bookkeeping: false,
        start: Some(Edge::default()),
        end,
    };
    let query =
        SignedQuery { voters: header(40).membership, scope, start: None, end: None, limit: 9 };
    let mut ask = |votes, change: &dyn Fn(&mut SignedQuery)| {
        let mut query = Box::new(query.clone());
        change(&mut query);
        server.serve(&Query::Signed(query), votes).unwrap().0
    };
    let Reply::Signed(whole, _) = ask(true, &|_| ()) else { panic!("it signs") };
    let end = Some(Cursor::Place(whole.changes[1].place));
    let Reply::Signed(cut, _) = ask(true, &|it| it.end.clone_from(&end)) else {
        panic!("it signs")
    };
    assert_eq!((&cut.changes[..], &cut.next), (&whole.changes[..1], &end));

    let backdated = BlockHeader { timestamp: Timestamp(5), ..header(40) };
    for (reply, why) in [
        (ask(false, &|_| ()), NoSignature::NoVote),
        (ask(true, &|it| it.voters = Digest::ZERO), NoSignature::OtherVoters),
        (
            ask(true, &|it| it.scope.end.before = Some(backdated.clone())),
            NoSignature::OtherBlock(Sequence(40)),
        ),
        (
            ask(true, &|it| it.scope.end.date = Some((Timestamp(5), header(41)))),
            NoSignature::Malformed,
        ),
        (ask(true, &|it| (it.start, it.end) = (end.clone(), end.clone())), NoSignature::Malformed),
    ] {
        assert_eq!(reply, Reply::Unsigned(why));
    }
}
