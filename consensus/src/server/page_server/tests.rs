//! Pages of a real ledger.

use super::*;
use crate::host::{LedgerHost, LedgerTask, Offence, PagesServed, ReadOutput, ReadPermission};
use crate::server::reads::{QueuedRead, Reads};
use conclave_ledger::fixture::switched::Store;
use conclave_ledger::storage::{Durability, Storage as _, WriteBatch};
use conclave_protocol::fixture::{ADMIN, key};
use conclave_protocol::frames::page_wire::{PageBatch, PageReply};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::Transaction;
use conclave_protocol::kv::call::{
    Bounds, Call, Delete, KeyRange, Op, OpResult, Put, Range, Reply, Response,
};
use conclave_protocol::outcome::ReadOutcome;
use conclave_protocol::types::Sequence;
use std::sync::Arc;

/// Pages so small that a dozen keys take several.
const TINY: Size = Size { rows: 3, bytes: 40 };

fn query(keys: KeyRange, revision: Option<Revision>) -> PageQuery {
    PageQuery::first(&Range { revision, ..Range::new(keys) })
}

fn tiny_pages(store: &Store, range: &Range, revision: Revision) -> Vec<Page> {
    let (mut pages, mut next) = (Vec::new(), Some(PageQuery::first(range)));
    while let Some(query) = next {
        let (state, current) = (&*store.storage, store.revision());
        let reading = PageScan { state, query: &query, revision, current, covered_max: TINY };
        let Ok((_, page)) = read(reading, &mut ReadWork::up_to(usize::MAX)) else {
            panic!("no page")
        };
        next = query.after(&page, revision);
        pages.push(page);
    }
    pages
}

fn served(store: &Store, query: &PageQuery) -> PageResult {
    let revisions = store.ledger.revisions().unwrap();
    let (revision, compacted) = (revisions.current, revisions.compacted);
    let tip = Tip { height: store.ledger.height(), revision, compacted };
    serve((&*store.storage, tip), query, false, &mut ReadWork::up_to(usize::MAX)).unwrap().unwrap()
}

fn page_in(result: &PageResult) -> Page {
    let PageResult::Page { content: ReadResult::Whole(page), .. } = result else {
        panic!("{result:?}")
    };
    wire::decode(page, usize::MAX).unwrap()
}

/// A fixed sequence of puts, deletes and deletes of ranges over twelve keys, by calls and by transactions.
fn change(step: usize) -> Vec<u8> {
    let key = |number: usize| format!("k{number:02}").into_bytes();
    let number = (step * 5 + step / 7) % 12;
    let (from, value) = (key(number), vec![b'v'; step * 5 % 23]);
    match step % 9 {
        4 => Transaction::delete(from).encode(),
        8 => Call::from(Delete::new(KeyRange { from, to: Some(key(11.min(number + 3))) })).encode(),
        2 | 6 => Transaction::put(from, value).encode(),
        _ => Call::from(Put::new(from, value)).encode(),
    }
}

#[test]
fn pages_of_a_past_revision_are_those_that_it_had_as_the_current_one_and_match_an_ordered_read() {
    let all = Range::new(KeyRange::ALL);
    let ranges = [
        Range { limit: 2, keys_only: true, ..all.clone() },
        Range { count_only: true, ..all.clone() },
        Range { modified: Bounds { min: Some(Revision(20)), max: None }, ..all.clone() },
        Range::new(KeyRange { from: b"k03".to_vec(), to: Some(b"k09".to_vec()) }),
        Range::new(KeyRange::key("k07")),
        all,
    ];
    // One ledger has a block for each request, the other ends with several revisions in each block.
    let (mut store, mut ahead) = (Store::unswitched(), Store::unswitched());
    for store in [&mut store, &mut ahead] {
        store.block(ADMIN, vec![Transaction::put("k07", "from before the switch").encode()]);
        store.switch();
    }
    for steps in Vec::from_iter(0..60).chunks(4) {
        ahead.block(ADMIN, steps.iter().copied().map(change).collect());
    }
    let (mut history, mut longest) = (Vec::new(), 0);
    for step in 0..60 {
        for range in &ranges {
            let pages = tiny_pages(&store, range, store.revision());
            let entries = pages.iter().flat_map(|page| &page.entries).map(|it| it.entry.clone());
            let result = range.finish(entries.collect(), pages.iter().map(|it| it.count).sum());
            let ordered = Call::Op(Op::Range(range.clone())).encode();
            let ReadOutcome::State(state) =
                store.ledger.read(&key(ADMIN).public(), &ordered).unwrap()
            else {
                panic!("the read is refused")
            };
            let reply = Reply::decode(&state.answer).unwrap().unwrap();
            assert_eq!(reply.response, Response::Op(OpResult::Range(result)));
            longest = longest.max(pages.len());
            history.push((range, store.revision(), pages));
        }
        store.block(ADMIN, vec![change(step)]);
    }
    assert!(longest >= 3, "{longest} pages");
    assert_eq!(store.revision(), ahead.revision());
    let without_heights = |pages: Vec<Page>| {
        let keep = |page: Page| {
            (page.count, page.next, Vec::from_iter(page.entries.into_iter().map(|it| it.entry)))
        };
        Vec::from_iter(pages.into_iter().map(keep))
    };
    for (range, revision, pages) in history {
        assert_eq!(tiny_pages(&store, range, revision), pages, "{range:?} at {revision}");
        assert_eq!(without_heights(tiny_pages(&ahead, range, revision)), without_heights(pages));
    }
}

#[test]
fn only_an_existing_key_vouches_for_earlier_revisions() {
    let mut store = Store::switched();
    ["a", "b", "b"].into_iter().for_each(|key| store.put(key, "v"));
    let since = |keys| {
        let PageResult::Page { since, .. } = served(&store, &query(keys, None)) else { panic!() };
        since.0
    };
    assert_eq!(
        [KeyRange::key("a"), KeyRange::key("c"), KeyRange::prefix("a")].map(since),
        [2, 4, 4]
    );
}

#[test]
fn a_replica_refuses_a_revision_that_it_has_not_reached_or_cannot_go_back_to() {
    let mut store = Store::switched();
    store.put("old", "v");
    store.limit_changelog(2, u64::MAX);
    (0..200).for_each(|_| store.put("busy", "v"));
    let at =
        |store: &Store, key, revision| served(store, &query(KeyRange::key(key), Some(revision)));
    let current = store.revision();
    assert_eq!(at(&store, "busy", current.next()), PageResult::Behind);
    assert_eq!(at(&store, "busy", Revision(3)), PageResult::Dropped);
    assert_eq!(page_in(&at(&store, "old", Revision(3))).count, 1, "it needs no changes undone");
    store.call(ADMIN, &Call::Compact(current)).unwrap();
    assert_eq!(at(&store, "old", current.previous()), PageResult::Dropped);
    assert_eq!(page_in(&at(&store, "busy", current)).count, 1);
}

#[test]
fn a_query_that_meets_an_omitted_row_is_charged_for_the_rows_that_were_read() {
    let mut store = Store::switched();
    // A block keeps 64 MiB of the rows that it replaces.
    (10..75).for_each(|key: u8| store.put(&key.to_string(), vec![7; (1 << 20) - 48]));
    let revision = store.revision();
    let deletes =
        [KeyRange::prefix("1"), KeyRange::ALL].map(|it| Call::from(Delete::new(it)).encode());
    store.block(ADMIN, deletes.into());
    let tip = Tip { revision: store.revision(), ..Tip::default() };
    let (query, mut work) = (query(KeyRange::ALL, Some(revision)), ReadWork::up_to(usize::MAX));
    let result = serve((&*store.storage, tip), &query, false, &mut work).unwrap();
    assert_eq!(result, Some(PageResult::Dropped));
    assert!(work.bytes > 1 << 20, "{}", work.bytes);
}

#[test]
fn long_queries_are_handed_away_with_their_state_and_charged_for_what_they_pass() {
    const VALUE_BYTES: usize = 600 << 10;
    let mut store = Store::switched();
    ["b/1", "b/2", "b/3"].into_iter().for_each(|key| store.put(key, vec![7; VALUE_BYTES]));
    store.put("small", "v");
    let (storage, reads) = (Arc::clone(&store.storage), Arc::new(Reads::new(0)));
    let mut ledger = LedgerHost::new(store.ledger, Arc::clone(&reads));
    let large = Range::new(KeyRange::prefix("b/"));
    let count = Range { count_only: true, ..large.clone() };
    let ranges = [Range::new(KeyRange::key("small")), large, count];
    let queries = (0..).zip(ranges.iter().map(PageQuery::first)).collect();
    let question = PageBatch { digests: false, queries }.question(64, Consistency::Stale);
    let token =
        reads.ask(QueuedRead { connection: 1, client: key(ADMIN).public(), question }).unwrap();
    ledger.handle(LedgerTask::ReadFrom(token, Some(Sequence(0)))).unwrap();
    let permission = || ReadPermission { rejoining: false, holds_lease: false };
    let Some(ReadOutput::Pages((short, mut scan))) = ledger.read(permission).unwrap() else {
        panic!("no pages")
    };
    let mut later = WriteBatch::default();
    later.delete(Table::Store, "b/2");
    storage.write(later, Durability::Buffered).unwrap();

    let mut parts = Vec::from_iter(short);
    while let Some(rest) = scan {
        let served;
        (served, scan) = rest.step().unwrap();
        parts.extend(served);
    }
    let summary = |PagesServed { read, found, charge, .. }: PagesServed<u8>| {
        let (ReadOutcome::State(state), Offence::Read { result: work, .. }) = (found, charge)
        else {
            panic!("no reply")
        };
        let [(number, result)] = &PageReply::decode(&state.answer).unwrap().results[..] else {
            panic!("not one result")
        };
        let page = page_in(result);
        assert!(*number == 0 || work > VALUE_BYTES / 4);
        (read.question.token, *number, page.entries.len(), page.count, page.next.is_some())
    };
    let parts: Vec<_> = parts.into_iter().map(summary).collect();
    assert_eq!(parts, [(64, 0, 1, 1, false), (65, 2, 0, 3, false), (66, 1, 2, 2, true)]);
}
