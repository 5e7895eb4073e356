use super::*;
use conclave_ledger::fixture::counted;
use conclave_ledger::fixture::switched::Store;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_protocol::fixture::{ADMIN, key};
use conclave_protocol::frames::feed_wire::{FEEDS_MAX, HEARTBEAT_MS};
use conclave_protocol::kv::Transaction;
use conclave_protocol::kv::call::{Call, Delete, KeyRange, Op, Put, Txn};
use std::sync::atomic::Ordering::Relaxed;

/// A ledger and its feeds. Each connection has one feed, and is its name.
struct Replica {
    store: Store,
    recent: Arc<RecentChanges>,
    host: FeedHost<MemoryStorage, u8>,
    links: Links,
    now_ms: u64,
}

struct Links {
    capacity: Option<bool>,
    sent: Vec<(u8, FeedReport)>,
}

const FEED: FeedId = FeedId { channel: 0, serial: 7 };

impl FeedLinks<u8> for Links {
    fn has_capacity(&self, _: u8) -> Option<bool> {
        self.capacity
    }

    fn send(&mut self, connection: u8, report: FeedReport) {
        self.sent.push((connection, FeedReport::decode(&report.encode()).unwrap()));
    }

    fn unreadable(&mut self, error: StorageError) {
        panic!("{error}");
    }
}

impl Replica {
    fn new(store: Store) -> Self {
        let recent = Arc::new(RecentChanges::default());
        let host = FeedHost::new(store.ledger.reader(), Arc::clone(&recent), HEARTBEAT_MS);
        let links = Links { capacity: Some(true), sent: Vec::new() };
        Self { store, recent, host, links, now_ms: 0 }
    }

    fn block(&mut self, calls: impl IntoIterator<Item = Call>) {
        let executed = self.store.block(ADMIN, calls.into_iter().map(|it| it.encode()).collect());
        executed.changes.iter().for_each(|changes| _ = self.recent.push(changes));
    }

    fn ask(&mut self, connection: u8, demand: FeedDemand) {
        self.host.request(connection, key(ADMIN).public(), Request { feed: FEED, demand });
    }

    fn open(&mut self, connection: u8, prefix: &str, from: u64) {
        let filter = Filter::covering([&KeyRange::prefix(prefix)], true);
        self.ask(connection, FeedDemand::Open { filter, from: start_of(Revision(from)) });
    }

    /// The reports until the feeds wait for something.
    fn reports(&mut self) -> Vec<FeedReport> {
        while self.host.serve(self.now_ms, &mut self.links) == Some(self.now_ms) {}
        self.links.sent.drain(..).map(|(_, report)| report).collect()
    }

    /// Those reports, each as `keys<until`.
    fn said(&mut self) -> String {
        let text = |FeedReport { changes, until, lacks, .. }: FeedReport| {
            let keys = changes.iter().map(|it| it.event.entry.key.escape_ascii().to_string());
            let (keys, end) =
                (keys.collect::<Vec<_>>().join(","), if lacks { " lacks" } else { "" });
            format!("{keys}<{}{end}", until.revision)
        };
        self.reports().into_iter().map(text).collect::<Vec<_>>().join(" ")
    }
}

fn put(key: &str) -> Call {
    Put::new(key, "v").into()
}

fn changes_of(reports: Vec<FeedReport>) -> Vec<FeedChange> {
    reports.into_iter().flat_map(|report| report.changes).collect()
}

#[test]
fn a_feed_reports_matches_at_once_and_silence_at_heartbeats_probes_and_after_many_revisions() {
    let mut replica = Replica::new(Store::switched());
    replica.open(0, "a", 0);
    assert_eq!(replica.said(), "<2");
    replica.block([put("a1"), put("b"), put("a2")]);
    assert_eq!(replica.said(), "a1,a2<5");
    replica.block([put("b")]);
    assert_eq!(replica.said(), "");
    replica.now_ms += HEARTBEAT_MS;
    assert_eq!(replica.said(), "<6");

    replica.ask(0, FeedDemand::Probe(Revision(7)));
    for expected in ["", "<8", ""] {
        replica.block([put("b")]);
        assert_eq!(replica.said(), expected);
    }
    (0..4).for_each(|_| replica.block(vec![put("b"); 64]));
    assert_eq!(replica.said(), "<265");
}

#[test]
fn a_late_feed_gets_from_the_changelog_what_a_live_one_got_from_memory() {
    let mut store = Store::unswitched();
    store.block(ADMIN, vec![Transaction::put("old", "v").encode()]);
    store.switch();
    let (first, mut replica) = (store.revision().0, Replica::new(store));
    replica.open(0, "", first);
    replica.reports();
    replica.block([put("old"), put("new")]);
    replica.block([Delete::new(KeyRange::ALL).into()]);
    let live = changes_of(replica.reports());
    assert_eq!(live.iter().filter(|change| change.event.previous.is_some()).count(), 3);

    replica.recent.clear();
    replica.open(1, "", first);
    assert_eq!(changes_of(replica.reports()), live);
}

#[test]
fn a_feed_stops_without_credit_or_capacity_even_inside_a_revision_and_goes_on_there() {
    let mut replica = Replica::new(Store::switched());
    replica.open(0, "", 2);
    let large = |number| Op::from(Put::new(format!("k{number}"), vec![0; 300 << 10]));
    replica.block([Txn { then: (0..6).map(large).collect(), ..Txn::default() }.into()]);
    assert_eq!(replica.said(), "k0<2 k1<2 k2<2 k3<2");
    replica.ask(0, FeedDemand::Acknowledge(u64::MAX));
    replica.links.capacity = Some(false);
    assert_eq!(replica.said(), "");
    replica.links.capacity = Some(true);
    assert_eq!(replica.said(), "k4<2 k5<3");

    replica.links.capacity = None;
    replica.now_ms += HEARTBEAT_MS;
    assert_eq!((replica.said().as_str(), replica.host.count()), ("", 0));
}

#[test]
fn late_feeds_read_their_blocks_once_although_they_take_turns_and_one_stalls() {
    const FEEDS: u8 = 12;
    const VALUE_BYTES: usize = 300 << 10;
    let mut replica = Replica::new(Store::switched());
    for feed in 0..FEEDS {
        let large = |number| Op::from(Put::new(format!("{feed}/{number}"), vec![0; VALUE_BYTES]));
        replica.block([Txn { then: (0..6).map(large).collect(), ..Txn::default() }.into()]);
    }
    let (storage, reader) = counted(&replica.store.storage);
    let mut host = FeedHost::new(reader, Arc::default(), HEARTBEAT_MS);
    let ask = |host: &mut FeedHost<_, _>, feed, demand| {
        host.request(feed, key(feed).public(), Request { feed: FEED, demand });
    };
    for feed in 0..FEEDS {
        let filter = Filter::covering([&KeyRange::prefix(format!("{feed}/"))], false);
        let from = start_of(Revision(2 + u64::from(feed)));
        ask(&mut host, feed, FeedDemand::Open { filter, from });
    }
    for round in 0..20 {
        host.serve(round * 100, &mut replica.links);
        (1..FEEDS).for_each(|feed| ask(&mut host, feed, FeedDemand::Acknowledge(u64::MAX)));
    }
    let changes: usize = replica.links.sent.iter().map(|(_, report)| report.changes.len()).sum();
    assert_eq!(changes, 4 + 6 * usize::from(FEEDS - 1));
    assert_eq!(storage.copied_bytes.load(Relaxed) / (6 * VALUE_BYTES), usize::from(FEEDS));
}

#[test]
fn a_feed_ends_where_the_changelog_has_a_gap_and_waits_for_a_future_revision() {
    let mut replica = Replica::new(Store::switched());
    (0..4).for_each(|_| replica.block([put("a")]));
    replica.block([Call::Compact(Revision(5))]);
    for (from, expected) in [(4, "<4 lacks"), (5, "a<6"), (u64::MAX, "<18446744073709551615")] {
        replica.open(0, "", from);
        assert_eq!(replica.said(), expected);
    }
}

#[test]
fn a_replaced_row_that_was_not_kept_is_marked_and_does_not_end_the_feed() {
    let mut replica = Replica::new(Store::switched());
    // A block keeps 64 MiB of the rows that it replaces.
    (10..80).for_each(|number| replica.store.put(&format!("k{number}"), vec![0; 1_000_000]));
    replica.open(0, "k79", replica.store.revision().next().0);
    let delete = |keys| Call::from(Delete::new(keys));
    replica.block([delete(KeyRange::prefix("k1")), delete(KeyRange::ALL), put("k79")]);
    let changes = changes_of(replica.reports());
    assert_eq!(changes.iter().map(|it| it.previous_omitted).collect::<Vec<_>>(), [true, false]);
}

#[test]
fn a_request_beyond_the_feeds_of_a_connection_is_an_offence() {
    let close = |channel| Request { feed: FeedId { channel, ..FEED }, demand: FeedDemand::Close };
    assert_eq!(feed_request(&close(0).encode()).0, Some(close(0)));
    assert_eq!(feed_request(&close(FEEDS_MAX).encode()), (None, Offence::Forged));
    assert_eq!(feed_request(b"W"), (None, Offence::Forged));
}
