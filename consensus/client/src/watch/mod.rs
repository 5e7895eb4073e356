//! The client's side of watching: complete and ordered changes, which no single replica can invent or hide.
//!
//! A *watch* selects keys and a first revision. Its [`Update`]s go into a *stream*, which it may share with other
//! watches. [`Watches`] serves all watches of a client from a few *feeds* ([`feed_wire`](conclave_protocol::frames::feed_wire)), each of
//! which is open at every replica.
//!
//! | file        | job                                                                        |
//! |-------------|----------------------------------------------------------------------------|
//! | `tally`     | confirms the changes of a feed by f+1 replicas                             |
//! | `placement` | decides which watches share a feed, and merges feeds that meet             |
//! | `delivery`  | hands whole revisions and progress to the streams, and pauses unread ones  |
//! | `stalls`    | tells silence from a feed that is stuck, and finds that history is gone    |
//! | `index`     | finds the watches of a key                                                 |

mod delivery;
mod index;
mod placement;
mod stalls;
mod tally;
#[cfg(test)]
mod tests;
mod types;

use conclave_protocol::frames::feed_wire::{FeedReport, Request};
use conclave_protocol::kv::call::Revision;
use conclave_protocol::own_voters::OwnVoters;
use conclave_protocol::types::ReplicaId;
use index::RangeIndex;
use std::collections::{BTreeMap, BTreeSet};
use tally::{Outbox, Tally};

pub use delivery::UNREAD_BYTES_MAX;
pub use tally::Replicas;
pub use types::{StreamId, Update, WatchId, WatchOptions};

/// The heartbeats after which a feed without progress is checked, and a quiet watch is told its progress.
const QUIET_HEARTBEATS: u64 = 5;

/// The result of a barrier: a proven state that includes everything decided before the barrier began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Barrier {
    /// The revision of the store.
    pub revision: Revision,
    /// The oldest revision that is not compacted.
    pub floor: Revision,
}

/// An action that the caller of [`Watches`] carries out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchAction {
    /// Send this frame.
    Send(ReplicaId, Request),
    /// Take a barrier, and report its end to [`Watches::on_barrier`].
    Barrier,
    /// Append an update to a stream.
    Deliver {
        /// The stream.
        stream: StreamId,
        /// The update.
        update: Update,
        /// The bytes to report to [`Watches::on_read`] once it is read.
        bytes: u64,
    },
    /// This replica has omitted, invented or altered a change.
    Contradicted(ReplicaId),
}

/// All watches of one client. After any call, the caller carries out what [`Self::poll`] returns until that is `None`.
pub struct Watches {
    heartbeat_ms: u64,
    /// The time of the latest call.
    now_ms: u64,
    tick_ms: u64,
    /// The highest revision that is proven to exist.
    newest: Revision,
    streams: BTreeMap<StreamId, Stream>,
    watches: BTreeMap<Key, Watch>,
    index: RangeIndex<Key>,
    /// By channel. Each has at least one watch.
    feeds: BTreeMap<u8, Feed>,
    /// The watches that have no feed, although their stream is read.
    waiting: BTreeSet<Key>,
    /// Whether a waiting watch may find a feed now.
    rearrange: bool,
    barrier_in_flight: bool,
    out: Outbox,
}

type Key = (StreamId, WatchId);

#[derive(Default)]
struct Stream {
    unread_bytes: u64,
    /// Whether its watches have left their feeds until it is read.
    paused: bool,
    /// The highest revision of its events and of its progress.
    latest: Revision,
    /// The revisions that the first and the last unanswered request for progress have to reach.
    requested: Option<(Revision, Revision)>,
}

struct Watch {
    options: WatchOptions,
    /// It needs no event below this revision, nor below the `next` of its feed.
    next: Revision,
    channel: Option<u8>,
    updated_ms: u64,
}

struct Feed {
    tally: Tally,
    /// The events below this revision are delivered.
    next: Revision,
    watches: BTreeSet<Key>,
    /// Its first revision, and when it was opened.
    opened: (Revision, u64),
    /// When it last advanced, was found to be current, or was opened again.
    checked_ms: u64,
    /// How often it was opened again since it last advanced or was found to be current.
    retries: u32,
}

impl Watches {
    /// No watches, and no replicas. All waits are multiples of `heartbeat_ms`, which is
    /// [`HEARTBEAT_MS`](conclave_protocol::frames::feed_wire::HEARTBEAT_MS) outside the simulator.
    #[must_use]
    pub fn new(heartbeat_ms: u64) -> Self {
        Self {
            heartbeat_ms,
            now_ms: 0,
            tick_ms: 0,
            newest: Revision(0),
            streams: BTreeMap::new(),
            watches: BTreeMap::new(),
            index: RangeIndex::new(),
            feeds: BTreeMap::new(),
            waiting: BTreeSet::new(),
            rearrange: false,
            barrier_in_flight: false,
            out: Outbox::default(),
        }
    }

    /// Begins a watch, in place of any with the same name. The caller took `barrier` for it.
    ///
    /// Returns the revision at which it was created. A watch without a start gets the events after that one.
    pub fn add(
        &mut self,
        stream: StreamId,
        watch: WatchId,
        options: WatchOptions,
        barrier: Barrier,
        now_ms: u64,
    ) -> Revision {
        self.cancel(stream, watch);
        self.now_ms = now_ms;
        // The live feed may have passed the barrier. Its revision is as good a present, and needs no history.
        self.newest = self.newest.max(barrier.revision);
        let next = options.start.filter(|start| start.0 > 0).unwrap_or(self.newest.next());
        let key = (stream, watch);
        let paused = self.streams.entry(stream).or_default().paused;
        self.index.insert(options.range.clone(), key);
        self.watches.insert(key, Watch { options, next, channel: None, updated_ms: now_ms });
        if next < barrier.floor {
            self.end_compacted(key, barrier.floor);
        } else if !paused {
            self.wait_for_feed(key);
        }
        self.newest
    }

    /// Ends a watch, if it exists.
    pub fn cancel(&mut self, stream: StreamId, watch: WatchId) {
        let key = (stream, watch);
        self.detach(key);
        if let Some(watch) = self.watches.remove(&key) {
            self.index.remove(&watch.options.range, key);
        }
    }

    /// Ends all watches of a stream, and forgets it.
    pub fn close(&mut self, stream: StreamId) {
        for (_, watch) in self.keys_of(stream) {
            self.cancel(stream, watch);
        }
        self.streams.remove(&stream);
    }

    /// Notes a change of the connections or the voters. A replica that connects again has to be gone in between.
    pub fn set_replicas(&mut self, replicas: Replicas) {
        // The claims of a liar that has left must not add up with those of one that has joined.
        let has_other_voters = replicas.members != self.out.replicas.members;
        self.out.replicas = replicas;
        for feed in self.feeds.values_mut() {
            if has_other_voters {
                feed.tally.reopen(&mut self.out);
            } else {
                feed.tally.complete(&mut self.out);
            }
        }
    }

    /// Sets the client's own voters. One of them has to confirm each change, and each report that nothing has changed.
    pub fn set_own_voters(&mut self, own: OwnVoters) {
        self.out.own = own;
    }

    /// Names the leader. Where one replica is enough, feeds prefer it, because it learns of changes first.
    pub fn set_leader(&mut self, leader: ReplicaId) {
        if self.out.leader.replace(leader) != Some(leader) && self.out.sole_source().is_some() {
            self.feeds.values_mut().for_each(|feed| feed.tally.open_at(leader, &mut self.out));
        }
    }

    /// Handles a replica's report.
    pub fn on_report(&mut self, from: ReplicaId, report: FeedReport, now_ms: u64) {
        self.now_ms = now_ms;
        let channel = report.feed.channel;
        let Some(feed) = self.feeds.get_mut(&channel) else { return };
        let (cursor, lacking) = (feed.tally.cursor(), feed.tally.lacking());
        feed.tally.on_report(from, report, &mut self.out);
        if feed.tally.cursor() > cursor {
            (feed.checked_ms, feed.retries) = (now_ms, 0);
        }
        let (changes, until) = (feed.tally.take_whole_revisions(), feed.tally.cursor().revision);
        self.newest = self.newest.max(until.previous());
        if feed.tally.lacking() > lacking && feed.tally.lacking() >= self.out.replicas.needed {
            self.take_barrier();
        }
        self.absorb_feeds(channel, until);
        self.deliver(channel, changes, until);
    }

    /// The highest revision that is proven to exist.
    #[must_use]
    pub fn newest(&self) -> Revision {
        self.newest
    }

    /// When [`Self::on_tick`] is due.
    #[must_use]
    pub fn next_tick_ms(&self) -> Option<u64> {
        (!self.feeds.is_empty()).then_some(self.tick_ms)
    }

    /// Lets time pass.
    pub fn on_tick(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        if now_ms >= self.tick_ms {
            self.tick_ms = now_ms + self.heartbeat_ms.div_ceil(2);
            self.check_feeds();
            self.dissolve_spare_feed();
            self.notify_quiet_watches();
            self.answer_progress_requests();
            self.rearrange |= !self.waiting.is_empty();
        }
    }

    /// Returns the next action.
    pub fn poll(&mut self) -> Option<WatchAction> {
        if std::mem::take(&mut self.rearrange) {
            self.place_waiting();
            self.answer_progress_requests();
        }
        self.out.actions.pop_front()
    }

    fn quiet_ms(&self) -> u64 {
        QUIET_HEARTBEATS * self.heartbeat_ms
    }

    fn keys_of(&self, stream: StreamId) -> Vec<Key> {
        self.watches.range(keys_in(stream)).map(|(key, _)| *key).collect()
    }
}

fn keys_in(stream: StreamId) -> std::ops::RangeInclusive<Key> {
    (stream, WatchId(0))..=(stream, WatchId(u64::MAX))
}
