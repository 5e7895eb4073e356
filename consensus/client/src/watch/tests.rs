use super::*;
use conclave_crypto::digest::Digest;
use conclave_protocol::frames::feed_wire::{
    CREDIT_BYTES, FEEDS_MAX, FeedChange, FeedDemand, FeedId, Filter, HEARTBEAT_MS, start_of,
};
use conclave_protocol::kv::call::{Entry, Event, EventKind, Position};

const STREAM: StreamId = StreamId(0);

/// A client, and replicas that report only when the test says so.
struct World {
    watches: Watches,
    now_ms: u64,
    log: Vec<FeedChange>,
    revision: u64,
    floor: u64,
    /// The open feeds with their cursors, by replica and channel.
    feeds: BTreeMap<(u16, u8), (FeedId, Filter, Position)>,
    /// The first revision that a replica has, if it lacks earlier ones.
    oldest: BTreeMap<u16, u64>,
    opened: usize,
    updates: Vec<(StreamId, Update, u64)>,
    contradicted: BTreeSet<u16>,
}

fn replicas(count: u16, needed: usize, members: u8) -> Replicas {
    let (members, connected) = (Digest::from_bytes([members; 32]), (0..count).map(ReplicaId));
    Replicas { members: Some(members), count: count.into(), needed, connected: connected.collect() }
}

fn change(revision: u64, index: u32, key: &str, value_bytes: usize) -> FeedChange {
    let (key, value) = (key.into(), vec![0; value_bytes]);
    let entry = Entry { key, value, mod_revision: Revision(revision), ..Entry::default() };
    let event = Event { index, kind: EventKind::Put, entry, previous: None };
    FeedChange { event, previous_omitted: false }
}

impl World {
    fn new(count: u16, needed: usize) -> Self {
        let mut watches = Watches::new(HEARTBEAT_MS);
        watches.set_replicas(replicas(count, needed, 0));
        Self {
            watches,
            now_ms: 0,
            log: Vec::new(),
            revision: 1,
            floor: 0,
            feeds: BTreeMap::new(),
            oldest: BTreeMap::new(),
            opened: 0,
            updates: Vec::new(),
            contradicted: BTreeSet::new(),
        }
    }

    fn barrier(&self) -> Barrier {
        Barrier { revision: Revision(self.revision), floor: Revision(self.floor) }
    }

    fn add_to(&mut self, stream: StreamId, watch: u64, options: WatchOptions) {
        self.watches.add(stream, WatchId(watch), options, self.barrier(), self.now_ms);
        self.carry_out();
    }

    fn add(&mut self, watch: u64, options: WatchOptions) {
        self.add_to(STREAM, watch, options);
    }

    fn write(&mut self, keys: &[&str]) {
        self.revision += 1;
        self.log.extend((0..).zip(keys).map(|(index, key)| change(self.revision, index, key, 1)));
    }

    fn carry_out(&mut self) {
        while let Some(action) = self.watches.poll() {
            match action {
                WatchAction::Send(
                    to,
                    Request { feed, demand: FeedDemand::Open { filter, from } },
                ) => {
                    assert!(feed.channel < FEEDS_MAX && filter.is_valid());
                    self.opened += 1;
                    self.feeds.insert((to.0, feed.channel), (feed, filter, from));
                }
                WatchAction::Send(to, Request { feed, demand: FeedDemand::Close }) => {
                    self.feeds.remove(&(to.0, feed.channel));
                }
                WatchAction::Send(..) => {}
                WatchAction::Barrier => self.watches.on_barrier(Some(self.barrier()), self.now_ms),
                WatchAction::Deliver { stream, update, bytes } => {
                    self.updates.push((stream, update, bytes))
                }
                WatchAction::Contradicted(id) => _ = self.contradicted.insert(id.0),
            }
        }
    }

    /// A replica reports on each of its feeds up to a position, after `tamper` has seen the report.
    fn report_until(&mut self, replica: u16, until: Position, tamper: impl Fn(&mut FeedReport)) {
        for channel in 0..FEEDS_MAX {
            let Some((feed, filter, cursor)) = self.feeds.get_mut(&(replica, channel)) else {
                continue;
            };
            let lacks = self.oldest.get(&replica).is_some_and(|it| cursor.revision.0 < *it);
            let (from, until) = (*cursor, if lacks { *cursor } else { until.max(*cursor) });
            *cursor = until;
            let passes = |FeedChange { event, .. }: &&FeedChange| {
                (from..until).contains(&event.position()) && filter.contains(&event.entry.key)
            };
            let changes = self.log.iter().filter(passes).cloned().collect();
            let mut report = FeedReport { feed: *feed, from, changes, until, lacks };
            tamper(&mut report);
            self.watches.on_report(ReplicaId(replica), report, self.now_ms);
            self.carry_out();
        }
    }

    fn lie(&mut self, replica: u16, tamper: impl Fn(&mut FeedReport)) {
        self.report_until(replica, start_of(Revision(self.revision + 1)), tamper);
    }

    fn report(&mut self, replicas: &[u16]) {
        replicas.iter().for_each(|replica| self.lie(*replica, |_| {}));
    }

    /// Lets seconds pass, in each of which `second` runs.
    fn pass(&mut self, seconds: u64, second: impl Fn(&mut Self)) {
        for _ in 0..seconds {
            self.now_ms += 1000;
            self.watches.on_tick(self.now_ms);
            self.carry_out();
            second(self);
        }
    }

    /// The updates since the last call, each as `watch@revision:content`.
    fn seen(&mut self) -> String {
        let text = |(_, update, _): (StreamId, Update, u64)| match update {
            Update::Events { watch, revision, events } => {
                let keys = events.iter().map(|event| event.entry.key.escape_ascii().to_string());
                format!("{}@{revision}:{}", watch.0, keys.collect::<Vec<_>>().join(","))
            }
            Update::Progress { watch, revision } => {
                format!("{}@{revision}:progress", watch.map_or("all".into(), |it| it.0.to_string()))
            }
            Update::Compacted { watch, compact_revision } => {
                format!("{}@{compact_revision}:compacted", watch.0)
            }
        };
        self.updates.drain(..).map(text).collect::<Vec<_>>().join(" ")
    }
}

fn all() -> WatchOptions {
    WatchOptions::prefix("")
}

#[test]
fn a_liar_and_one_correct_replica_confirm_nothing_that_the_liar_omits_invents_or_alters() {
    let lies: [fn(&mut FeedReport); 5] = [
        |report| drop(report.changes.remove(0)),
        |report| report.changes.clear(),
        |report| report.changes.insert(1, change(2, 1, "invented", 1)),
        |report| report.changes[0].event.entry.value.clear(),
        |report| report.changes[0].previous_omitted = true,
    ];
    for lie in lies {
        let mut world = World::new(4, 2);
        world.add(0, all());
        world.write(&["a"]);
        world.write(&["b"]);
        world.lie(0, lie);
        world.report(&[1]);
        assert_eq!(world.seen(), "");
        world.report(&[2]);
        assert_eq!(world.seen(), "0@2:a 0@3:b");
        assert_eq!(world.contradicted, [0].into());
    }
}

#[test]
fn a_revision_is_delivered_only_as_a_whole() {
    let mut world = World::new(4, 2);
    world.add(0, all());
    world.write(&["a", "b", "c"]);
    for replica in [0, 1] {
        world.report_until(replica, Position { revision: Revision(2), index: 2 }, |_| {});
    }
    assert_eq!(world.seen(), "");
    world.report(&[1, 2]);
    assert_eq!(world.seen(), "0@2:a,b,c");
}

#[test]
fn a_lost_report_or_an_exceeded_credit_voids_a_replicas_claims_until_its_feed_is_opened_again() {
    let faults: [fn(&mut FeedReport); 2] = [
        |report| report.from.index = 1,
        |report| report.changes.extend((1..4).map(|it| change(2, it, "x", CREDIT_BYTES as usize))),
    ];
    for fault in faults {
        let mut world = World::new(4, 2);
        world.add(0, all());
        world.write(&["a"]);
        world.lie(0, fault);
        world.report(&[0, 1]);
        assert_eq!(world.seen(), "");
        world.pass(1, |world| world.report(&[0]));
        assert_eq!(world.seen(), "0@2:a");
    }
}

#[test]
fn the_claims_of_former_voters_do_not_count() {
    let mut world = World::new(4, 2);
    world.add(0, all());
    world.write(&["a"]);
    world.lie(0, |report| report.changes.clear());
    world.watches.set_replicas(replicas(4, 2, 1));
    world.carry_out();
    world.lie(1, |report| report.changes.clear());
    world.report(&[2, 3]);
    assert_eq!(world.seen(), "0@2:a");
}

#[test]
fn a_thousand_watches_share_one_feed_and_each_gets_its_own_keys() {
    let mut world = World::new(4, 2);
    (0..1000).for_each(|watch| world.add(watch, WatchOptions::key(format!("k{watch}"))));
    world.write(&["k7", "other", "k999"]);
    world.pass(3, |world| world.report(&[0, 1]));
    let mut seen: Vec<_> = world.seen().split(' ').map(str::to_owned).collect();
    seen.sort();
    assert_eq!(seen, ["7@2:k7", "999@2:k999"]);
    assert_eq!(world.feeds.len(), 4, "one at each replica");
    assert!(world.opened < 50, "{}", world.opened);
    world.watches.close(STREAM);
    world.carry_out();
    assert!(world.feeds.is_empty() && world.watches.next_tick_ms().is_none());
}

#[test]
fn a_new_range_does_not_inherit_the_silence_of_an_older_feed() {
    let mut world = World::new(4, 2);
    world.add(0, WatchOptions::key("a"));
    world.add(1, WatchOptions::key("b"));
    world.write(&["b"]);
    world.write(&["a"]);
    world.report(&[0, 1]);
    assert_eq!(world.seen(), "0@3:a 1@2:b");
    assert_eq!(world.feeds.len(), 4);
}

#[test]
fn late_watches_catch_up_without_holding_up_live_ones_and_their_feeds_merge() {
    let mut world = World::new(4, 2);
    (0..10).for_each(|watch| world.write(&[format!("k{watch}").as_str()]));
    world.revision = 5000;
    world.add(99, WatchOptions::key("live"));
    for watch in 0..10 {
        world.add(watch, WatchOptions::key(format!("k{watch}")).starting_at(Revision(1)));
    }
    assert_eq!(world.feeds.len(), 4 * 5);
    world.write(&["live"]);
    world.report(&[0, 1]);
    assert!(world.seen().starts_with("99@5001:live 0@2:k0"));
    world.pass(12, |world| {
        world.write(&["other"]);
        world.report(&[0, 1]);
    });
    assert_eq!(world.feeds.len(), 4);
    world.seen();
    world.write(&["k9", "live"]);
    world.report(&[2, 3]);
    assert_eq!(world.seen(), "9@5014:k9 99@5014:live");
}

#[test]
fn an_unread_stream_stays_bounded_delays_no_other_and_misses_nothing() {
    let (mut world, slow) = (World::new(4, 2), StreamId(1));
    world.add(0, all());
    world.add_to(slow, 1, all());
    let (mut quick, mut unread) = (0, Vec::new());
    for revision in 2..42 {
        world.revision = revision;
        world.log.push(change(revision, 0, "k", 1 << 18));
        world.report(&[0, 1]);
        for (stream, update, bytes) in std::mem::take(&mut world.updates) {
            if stream == slow {
                unread.push((stream, update, bytes));
            } else {
                quick += 1;
                world.watches.on_read(stream, bytes, 0);
            }
        }
    }
    assert_eq!((quick, unread.len()), (40, 16));
    let mut seen = Vec::new();
    world.updates = unread;
    for until in 18..=42 {
        let bytes = world.updates.iter().map(|(_, _, bytes)| bytes).sum();
        world.watches.on_read(slow, bytes, 0);
        seen.push(world.seen());
        world.carry_out();
        for replica in [0, 1] {
            world.report_until(replica, start_of(Revision(until + 1).min(Revision(42))), |_| {});
        }
    }
    let expected: Vec<_> = (2..42).map(|revision| format!("1@{revision}:k")).collect();
    assert_eq!(seen.join(" "), expected.join(" "));
}

#[test]
fn a_leader_that_is_cut_off_cannot_report_silence_for_ever() {
    let mut world = World::new(3, 1);
    world.watches.set_leader(ReplicaId(0));
    world.add(0, all());
    let silence = |world: &mut World| world.report_until(0, start_of(Revision(2)), |_| {});
    world.pass(12, silence);
    assert_eq!(world.opened, 1, "a quiet store needs no other feed");
    world.write(&["a"]);
    world.pass(5, silence);
    world.report(&[2]);
    assert_eq!(world.seen(), "0@2:a");
    assert!(!world.feeds.contains_key(&(1, 0)), "one replica is enough");
}

#[test]
fn a_watch_is_compacted_at_the_floor_or_after_the_barrier_and_never_by_one_replicas_word() {
    let mut world = World::new(4, 2);
    (0..8).for_each(|_| world.write(&["a"]));
    world.floor = 3;
    world.add(0, all().starting_at(Revision(2)));
    assert_eq!(world.seen(), "0@3:compacted");

    world.oldest = [(0, 10)].into();
    world.add(1, all().starting_at(Revision(9)));
    world.pass(2, |world| world.report(&[0]));
    world.report(&[1, 2]);
    assert_eq!(world.seen(), "1@9:a");
    world.watches.cancel(STREAM, WatchId(1));

    // Replica 1 is down, and 2 alone proves nothing against the silent 3.
    world.add(2, all().starting_at(Revision(5)));
    world.pass(9, |world| world.report(&[0, 2]));
    assert_eq!(world.seen(), "");
    world.pass(1, |_| {});
    assert_eq!(world.seen(), "2@10:compacted");

    world.oldest = [(0, 7), (1, 7), (2, 7)].into();
    world.add(3, all().starting_at(Revision(5)));
    world.report(&[0, 1, 2]);
    assert_eq!(world.seen(), "3@10:compacted");

    world.add(4, all().starting_at(Revision(5)));
    world.floor = 7;
    world.report(&[0, 1]);
    assert_eq!(world.seen(), "4@7:compacted");
}

#[test]
fn an_omitted_previous_entry_ends_only_the_watches_that_need_it() {
    let mut world = World::new(4, 2);
    world.add(0, all().with_prev_kv());
    world.add(1, all());
    world.add(2, WatchOptions::key("b").with_prev_kv());
    world.write(&["a", "b"]);
    world.log[0].previous_omitted = true;
    world.report(&[0, 1]);
    assert_eq!(world.seen(), "0@3:compacted 1@2:a,b 2@2:b");
}

#[test]
fn progress_waits_for_late_watches_and_for_a_future_start() {
    let mut world = World::new(4, 2);
    world.add(0, WatchOptions::key("a").with_progress_notify());
    world.write(&["b"]);
    world.pass(5, |world| world.report(&[0, 1]));
    assert_eq!(world.seen(), "0@2:progress");

    world.add(1, WatchOptions::key("b").starting_at(Revision(1)));
    world.watches.request_progress(STREAM, Revision(2));
    world.carry_out();
    assert_eq!(world.seen(), "");
    world.report(&[0, 1]);
    assert_eq!(world.seen(), "1@2:b all@2:progress");

    world.add(2, WatchOptions::key("b").starting_at(Revision(5)));
    world.watches.request_progress(STREAM, Revision(2));
    for expected in ["1@3:b", "1@4:b all@4:progress", "1@5:b 2@5:b"] {
        world.write(&["b"]);
        world.report(&[0, 1]);
        assert_eq!(world.seen(), expected);
    }
}

#[test]
fn the_progress_of_a_stream_never_falls_below_that_of_one_of_its_watches() {
    let mut world = World::new(4, 2);
    world.add(0, WatchOptions::key("a").with_progress_notify());
    (0..3).for_each(|_| world.write(&["other"]));
    world.pass(5, |world| world.report(&[0, 1]));
    assert_eq!(world.seen(), "0@4:progress");

    world.add(1, WatchOptions::key("b").starting_at(Revision(2)));
    // The barrier of this request was taken before the writes.
    world.watches.request_progress(STREAM, Revision(1));
    world.carry_out();
    assert_eq!(world.seen(), "");
    world.report(&[0, 1]);
    assert_eq!(world.seen(), "all@4:progress");
}

#[test]
fn the_progress_of_a_stream_never_falls_below_its_earlier_progress() {
    let mut world = World::new(4, 2);
    world.add(0, WatchOptions::key("a"));
    (0..3).for_each(|_| world.write(&["other"]));
    world.report(&[0, 1]);
    world.watches.request_progress(STREAM, Revision(1));
    world.add(1, WatchOptions::key("b").starting_at(Revision(2)));
    world.watches.request_progress(STREAM, Revision(1));
    world.carry_out();
    assert_eq!(world.seen(), "all@4:progress");
    world.report(&[0, 1]);
    assert_eq!(world.seen(), "all@4:progress");
}
