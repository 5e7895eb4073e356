//! Decides which watches share a feed.
//!
//! The ranges of a feed never change, or "nothing up to revision 9" would hide a new watch's events. A watch with a new
//! range or an earlier start gets a new feed, and the existing ones go on undisturbed. A feed that reaches another one
//! and covers its watches takes them over.

use super::tally::Tally;
use super::{Feed, Key, Watch, Watches};
use conclave_crypto::mistake;
use conclave_protocol::frames::feed_wire::{FEEDS_MAX, Filter, UNREPORTED_MAX};
use conclave_protocol::kv::call::Revision;
use std::collections::BTreeSet;

/// A feed or watch is live if it lags by at most this many revisions, and late otherwise.
const LAG_MAX: u64 = 4 * UNREPORTED_MAX;

/// The most late feeds. The other channels are kept for the live feed and its successor.
const LATE_FEEDS_MAX: usize = FEEDS_MAX as usize - 2;

impl Watches {
    pub(super) fn wait_for_feed(&mut self, key: Key) {
        self.waiting.insert(key);
        self.rearrange = true;
    }

    /// Takes a watch from its feed or from those that wait. A feed without watches is closed.
    pub(super) fn detach(&mut self, key: Key) {
        self.waiting.remove(&key);
        let Some(watch) = self.watches.get_mut(&key) else { return };
        let Some(channel) = watch.channel.take() else { return };
        let Some(feed) = self.feeds.get_mut(&channel) else { return };
        watch.next = watch.next.max(feed.next);
        feed.watches.remove(&key);
        if feed.watches.is_empty()
            && let Some(feed) = self.feeds.remove(&channel)
        {
            feed.tally.close(&mut self.out);
            self.rearrange = true;
        }
    }

    /// Closes a feed and returns its watches, which have none now.
    pub(super) fn dissolve(&mut self, channel: u8) -> BTreeSet<Key> {
        let keys = self.feeds.get(&channel).map(|feed| feed.watches.clone()).unwrap_or_default();
        keys.iter().for_each(|key| self.detach(*key));
        keys
    }

    /// Gives each waiting watch a feed that serves it already, or else a new one if a channel is free.
    pub(super) fn place_waiting(&mut self) {
        let (mut live, mut late) = (Vec::new(), Vec::new());
        for key in self.waiting.clone() {
            let watch = &self.watches[&key];
            match self.feed_for(watch) {
                Some(channel) => self.attach(key, channel),
                None if self.is_live(watch.next) => live.push(key),
                None => late.push(key),
            }
        }
        if !live.is_empty() {
            let succeeded = self.live_feeds().map(|(_, feed)| feed);
            let others = succeeded.flat_map(|feed| &feed.watches).copied().collect();
            let front = self.live_feeds().map(|(_, feed)| feed.next).max();
            self.open_feed(&live, others, front.unwrap_or(self.newest.next()));
        }
        if self.feeds.len() - self.live_feeds().count() < LATE_FEEDS_MAX && !late.is_empty() {
            self.open_feed(&late, Vec::new(), self.newest.next());
        }
    }

    /// Lets a feed that is about to deliver the revisions below `until` take over the feeds that it meets.
    pub(super) fn absorb_feeds(&mut self, channel: u8, until: Revision) {
        let Some(feed) = self.feeds.get(&channel).filter(|_| self.feeds.len() > 1) else { return };
        if !feed.tally.is_established(self.out.replicas.needed) {
            return;
        }
        let is_absorbed = |other: &Feed| {
            (feed.next..=until).contains(&other.next)
                && other.watches.iter().all(|key| feed.covers(&self.watches[key]))
        };
        let others = self.feeds.iter().filter(|(other, it)| **other != channel && is_absorbed(it));
        for other in others.map(|(other, _)| *other).collect::<Vec<_>>() {
            self.dissolve(other).into_iter().for_each(|key| self.attach(key, channel));
        }
    }

    /// Ends the hindmost of several live feeds that have worked side by side for a heartbeat, because none covers
    /// another. Its watches then get a feed that covers them all.
    pub(super) fn dissolve_spare_feed(&mut self) {
        let has_settled = |feed: &Feed| {
            feed.next > feed.opened.0 && self.now_ms >= feed.opened.1 + self.heartbeat_ms
        };
        if self.live_feeds().count() < 2 || !self.live_feeds().all(|(_, feed)| has_settled(feed)) {
            return;
        }
        let hindmost = self.live_feeds().map(|(channel, feed)| (feed.next, channel)).min();
        if let Some((_, channel)) = hindmost {
            self.dissolve(channel).into_iter().for_each(|key| self.wait_for_feed(key));
        }
    }

    /// The foremost feed that has all events of a watch ahead of it, and not too far.
    fn feed_for(&self, watch: &Watch) -> Option<u8> {
        let start = watch.next.min(self.newest);
        let serves = |feed: &Feed| {
            feed.next <= watch.next
                && start.0.saturating_sub(feed.next.0) <= LAG_MAX
                && (feed.covers(watch) || mistake!("watch-joins-a-feed-without-its-range"))
        };
        let serving = self.feeds.iter().filter(|(_, feed)| serves(feed));
        serving.max_by_key(|(_, feed)| feed.next).map(|(channel, _)| *channel)
    }

    /// Opens a feed for these watches that also covers the `others`, and begins no later than `latest`.
    fn open_feed(&mut self, keys: &[Key], others: Vec<Key>, latest: Revision) {
        let Some(channel) = (0..FEEDS_MAX).find(|it| !self.feeds.contains_key(it)) else { return };
        let next = keys.iter().map(|key| self.watches[key].next).fold(latest, Revision::min);
        let covered = || keys.iter().chain(&others).map(|key| &self.watches[key].options);
        let previous = covered().any(|options| options.prev_kv);
        let filter = Filter::covering(covered().map(|options| &options.range), previous);
        let feed = Feed {
            tally: Tally::open(channel, filter, next, &mut self.out),
            next,
            watches: BTreeSet::new(),
            opened: (next, self.now_ms),
            checked_ms: self.now_ms,
            retries: 0,
        };
        self.feeds.insert(channel, feed);
        keys.iter().for_each(|key| self.attach(*key, channel));
    }

    fn attach(&mut self, key: Key, channel: u8) {
        if let (Some(watch), Some(feed)) =
            (self.watches.get_mut(&key), self.feeds.get_mut(&channel))
        {
            assert!(feed.next <= watch.next, "a watch joins a feed that has passed its events");
            watch.channel = Some(channel);
            feed.watches.insert(key);
            self.waiting.remove(&key);
        }
    }

    fn is_live(&self, next: Revision) -> bool {
        self.newest.0.saturating_sub(next.0) <= LAG_MAX
    }

    fn live_feeds(&self) -> impl Iterator<Item = (u8, &Feed)> {
        let feeds = self.feeds.iter().map(|(channel, feed)| (*channel, feed));
        feeds.filter(|(_, feed)| self.is_live(feed.next))
    }
}

impl Feed {
    fn covers(&self, Watch { options, .. }: &Watch) -> bool {
        let filter = &self.tally.filter;
        filter.covers(&options.range) && (filter.previous || !options.prev_kv)
    }
}
