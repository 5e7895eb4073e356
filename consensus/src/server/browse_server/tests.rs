//! The links that the executor writes and those that the indexer derives must lead to the same changes.

use super::BrowseServer;
use conclave_ledger::blocks::META_DIVERGED;
use conclave_ledger::fixture::{self, Ledger};
use conclave_ledger::history::links::links_key;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::storage::{Durability, Storage, TableReader as _, WriteBatch};
use conclave_protocol::fixture::ADMIN;
use conclave_protocol::frames::browse_wire::{PageEnd, Query, Reply, Unavailable};
use conclave_protocol::key_changes::{changes, changes_of};
use conclave_protocol::kv::{Operation, Transaction};
use conclave_protocol::message::RequestBody;
use conclave_protocol::table::Table;
use conclave_protocol::types::{RequestNumber, RequestPosition, Sequence, SessionId};
use serde_bytes::ByteBuf;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Blocks from height 2 on. `;` separates transactions, `+k` puts, `-k` deletes and `?k` reads.
const BLOCKS: [&str; 9] = [
    "+a +d/1",
    "+a; +b; +a",
    "?a; -none",
    "-a +b",
    "+a +a -a +a",
    "+b ?b; -d/1",
    "+a; +x\0 -x\0",
    "+d/2; -d/2; +d/2",
    "+a -d/2",
];
const TIP: u64 = BLOCKS.len() as u64 + 1;

/// Heights and versions of `a`, the newest first; 0 is a delete.
const A: [(u64, u64); 10] =
    [(10, 3), (8, 2), (6, 1), (6, 0), (6, 2), (6, 1), (5, 0), (3, 3), (3, 2), (2, 1)];

fn ledger() -> (Arc<MemoryStorage>, Ledger) {
    let storage = Arc::new(MemoryStorage::new());
    let mut executor = fixture::open(&storage);
    fixture::run(&mut executor, fixture::block(1, 1, vec![fixture::open_session(ADMIN, 0, None)]));
    let mut number = 0;
    for (height, block) in (2..).zip(BLOCKS) {
        let requests = block.split("; ").map(|transaction| {
            let then = transaction.split(' ').map(|word| match word.split_at(1) {
                ("+", key) => Operation::Put { key: key.into(), value: vec![7] },
                ("-", key) => Operation::Delete { key: key.into() },
                (_, key) => Operation::Get { key: key.into() },
            });
            number += 1;
            let transaction = Transaction { then: then.collect(), ..Transaction::default() };
            fixture::submit(ADMIN, (1, number, 0), &transaction)
        });
        fixture::run(&mut executor, fixture::block(height, height, requests.collect()));
    }
    (storage, executor)
}

/// Removes what an earlier release would not have written for these blocks.
fn unlink(storage: &MemoryStorage, heights: RangeInclusive<u64>) {
    let mut write = WriteBatch::default();
    let deletes = storage.scan(Table::Meta, b"deleted/", Some(b"deleted0"), 99).unwrap();
    for height in heights {
        write.delete(Table::Commits, links_key(Sequence(height)));
        for (row, _) in deletes.iter().filter(|(row, _)| row.ends_with(&height.to_be_bytes())) {
            write.delete(Table::Meta, row.clone());
        }
    }
    storage.write(write, Durability::Buffered).unwrap();
}

fn ask(server: &mut BrowseServer<MemoryStorage>, query: &Query) -> Reply {
    server.serve(None, query, false).unwrap().reply
}

/// All changes of a key that the server finds in pages of `limit`, and why it finds no more.
fn walk(
    server: &mut BrowseServer<MemoryStorage>,
    key: &str,
    limit: u32,
    earlier_lives: bool,
) -> (Vec<(u64, u64)>, PageEnd) {
    let mut before = RequestPosition { height: Sequence(TIP), index: u32::MAX };
    let mut found = Vec::new();
    loop {
        let query = Query::Changes { key: ByteBuf::from(key), before, limit, earlier_lives };
        let (entries, end) = match ask(server, &query) {
            Reply::Changes { entries, end } => (entries, end),
            Reply::Unavailable(why) => (Vec::new(), PageEnd::Unavailable(why)),
            other @ (Reply::Attest(_)
            | Reply::Block { .. }
            | Reply::Deleted { .. }
            | Reply::Organizations(_)
            | Reply::EpochEnds(_)
            | Reply::Prove(_)
            | Reply::Headers(_)
            | Reply::Evidence { .. }) => panic!("{other:?}"),
        };
        for entry in entries {
            before = entry.position();
            let changes = changes_of(key.as_bytes(), &entry.request, &entry.result);
            let versions = changes.iter().rev().map(|change| change.version().unwrap_or(0));
            found.extend(versions.map(|version| (entry.height.0, version)));
        }
        if end != PageEnd::More {
            return (found, end);
        }
    }
}

fn deleted(server: &mut BrowseServer<MemoryStorage>, prefix: &str) -> Vec<ByteBuf> {
    let query = Query::Deleted { prefix: ByteBuf::from(prefix), from: ByteBuf::new(), limit: 9 };
    let Reply::Deleted { children, more: false } = ask(server, &query) else { panic!() };
    children
}

#[test]
fn links_lead_through_every_life_of_a_key_in_pages_of_any_size() {
    let (_, executor) = ledger();
    let mut server = BrowseServer::open(executor.reader()).unwrap();
    for limit in [1, 2, 99] {
        assert_eq!(walk(&mut server, "a", limit, true), (A.to_vec(), PageEnd::Complete));
        assert_eq!(walk(&mut server, "a", limit, false), (A[..6].to_vec(), PageEnd::Complete));
        assert_eq!(walk(&mut server, "d/1", limit, true).0, [(7, 0), (2, 1)]);
        assert_eq!(walk(&mut server, "x", limit, true).0, []);
    }
    assert_eq!(deleted(&mut server, ""), ["a", "d/", "x\0"].map(ByteBuf::from));
    assert_eq!(deleted(&mut server, "d/"), ["d/1", "d/2"].map(ByteBuf::from));
}

#[test]
fn the_indexer_derives_the_links_of_any_range_of_blocks_and_survives_restarts() {
    for (first, last) in (1..=TIP).flat_map(|first| (first..=TIP).map(move |last| (first, last))) {
        let (storage, executor) = ledger();
        unlink(&storage, first..=last);
        let mut server = BrowseServer::open(executor.reader()).unwrap();
        let not_indexed = PageEnd::Unavailable(Unavailable::NotIndexed);
        assert_eq!(walk(&mut server, "a", 9, true), (Vec::new(), not_indexed));
        let mut steps = 0;
        while server.indexer().step().unwrap() {
            server.indexer().write().unwrap();
            steps += 1;
            if steps == 4 {
                server = BrowseServer::open(executor.reader()).unwrap();
            }
        }
        assert_eq!(walk(&mut server, "a", 9, true).0, A, "blocks {first} to {last}");
        assert_eq!(walk(&mut server, "d/2", 9, true).0, [(10, 0), (9, 1), (9, 0), (9, 1)]);
        assert_eq!(deleted(&mut server, ""), ["a", "d/", "x\0"].map(ByteBuf::from));
    }
}

#[test]
fn a_rejoining_or_diverged_replica_attests_nothing() {
    let (storage, executor) = ledger();
    let mut server = BrowseServer::open(executor.reader()).unwrap();
    let query = Query::Attest(vec![Sequence(0), Sequence(2)]);
    assert!(matches!(ask(&mut server, &query), Reply::Attest(headers) if headers.len() == 1));
    let recovering = Reply::Unavailable(Unavailable::Recovering);
    assert_eq!(server.serve(None, &query, true).unwrap().reply, recovering);
    let mut write = WriteBatch::default();
    write.put(Table::Meta, META_DIVERGED, []);
    storage.write(write, Durability::Buffered).unwrap();
    assert_eq!(ask(&mut server, &query), recovering);
}

#[test]
fn extreme_queries_get_bounded_replies_and_are_charged_by_their_work() {
    let (_, executor) = ledger();
    let mut server = BrowseServer::open(executor.reader()).unwrap();
    let behind = Reply::Unavailable(Unavailable::Behind(Sequence(TIP)));
    assert_eq!(ask(&mut server, &Query::Attest(vec![Sequence(u64::MAX)])), behind);
    let from = RequestPosition { height: Sequence(3), index: u32::MAX };
    let page = ask(&mut server, &Query::Block { from, limit: u32::MAX });
    assert!(matches!(page, Reply::Block { entries, .. } if entries.is_empty()));
    let one = server.serve(None, &Query::Attest(vec![Sequence(1)]), false).unwrap();
    let many = server.serve(None, &Query::Attest(vec![Sequence(1); 9999]), false).unwrap();
    assert!(matches!(many.reply, Reply::Attest(headers) if headers.len() == 256));
    assert!(many.work_bytes > 100 * one.work_bytes);
}

#[test]
fn operations_that_are_not_a_transaction_change_no_key() {
    let (_, executor) = ledger();
    let put = executor.reader().block(Sequence(2)).unwrap().unwrap();
    assert_eq!(changes(&put.batch.requests[0], &put.results[0].outcome).len(), 2);
    let (session, number, acknowledged) = (SessionId(1), RequestNumber(1), RequestNumber(0));
    let body = RequestBody::Submit { session, number, acknowledged, operations: vec![255; 40] };
    assert_eq!(changes(&fixture::sign(ADMIN, body), &put.results[0].outcome), []);
}

#[test]
fn a_history_ends_at_the_floor_and_the_index_forgets_the_pruned_blocks() {
    for unlinked in [None, Some(1..=TIP)] {
        let (storage, executor) = ledger();
        unlinked.into_iter().for_each(|heights| unlink(&storage, heights));
        let mut server = BrowseServer::open(executor.reader()).unwrap();
        // The floor moves past a pass that has begun.
        for _ in 0..2 {
            server.indexer().step().unwrap();
            server.indexer().write().unwrap();
        }
        executor.reader().prune(Sequence(8)).unwrap();
        while server
            .indexer()
            .step()
            .and_then(|more| server.indexer().write().map(|()| more))
            .unwrap()
        {}
        let pruned = Unavailable::Pruned(Sequence(8));
        assert_eq!(
            walk(&mut server, "a", 9, false),
            (A[..2].to_vec(), PageEnd::Unavailable(pruned))
        );
        let all = vec![(10, 0), (9, 1), (9, 0), (9, 1)];
        assert_eq!(walk(&mut server, "d/2", 9, true), (all, PageEnd::Unavailable(pruned)));
        assert_eq!(deleted(&mut server, ""), ["d/", "x\0"].map(ByteBuf::from));
        assert_eq!(storage.scan(Table::Meta, b"unlinked/", Some(b"unlinked0"), 1).unwrap(), []);
        assert_eq!(ask(&mut server, &Query::Attest(vec![Sequence(7)])), Reply::Unavailable(pruned));
    }
}
