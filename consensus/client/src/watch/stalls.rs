//! Tells a quiet store from a feed that is stuck.
//!
//! A replica that is cut off reports for ever that nothing has changed, so only a cursor that moves counts as progress.
//! Without progress the client takes a barrier. If the store is ahead, it opens the feed again at all replicas, and if
//! that does not help either and one of them lacks the history, the watches are compacted.

use super::{Barrier, Feed, WatchAction, Watches};
use conclave_crypto::mistake;
use conclave_protocol::kv::call::Revision;

/// The wait for a proof doubles at most this often. On a slow link a large change may need that long.
const DOUBLINGS_MAX: u32 = 3;

impl Watches {
    /// Handles the end of the barrier that [`WatchAction::Barrier`] asked for; `None` if it failed.
    pub fn on_barrier(&mut self, barrier: Option<Barrier>, now_ms: u64) {
        (self.now_ms, self.barrier_in_flight) = (now_ms, false);
        self.newest = barrier.map_or(self.newest, |barrier| self.newest.max(barrier.revision));
        let quiet_ms = self.quiet_ms();
        for channel in self.feeds.keys().copied().collect::<Vec<_>>() {
            if let Some(barrier) = barrier.filter(|barrier| self.is_lost(channel, *barrier)) {
                self.compact(channel, barrier);
            } else if let Some(feed) = self.feeds.get_mut(&channel) {
                if barrier.is_some_and(|barrier| barrier.revision < feed.next) {
                    (feed.checked_ms, feed.retries) = (now_ms, 0);
                } else if feed.is_overdue(now_ms, quiet_ms) {
                    (feed.checked_ms, feed.retries) = (now_ms, feed.retries.saturating_add(1));
                    feed.tally.reopen(&mut self.out);
                }
            }
        }
    }

    pub(super) fn check_feeds(&mut self) {
        self.feeds.values_mut().for_each(|feed| feed.tally.repair(&mut self.out));
        let is_overdue = |feed: &Feed| feed.is_overdue(self.now_ms, self.quiet_ms());
        if self.feeds.values().any(is_overdue) && !mistake!("watch-trusts-silence") {
            self.take_barrier();
        }
    }

    pub(super) fn take_barrier(&mut self) {
        if !std::mem::replace(&mut self.barrier_in_flight, true) {
            self.out.actions.push_back(WatchAction::Barrier);
        }
    }

    /// Whether the changes that a feed needs next exist, and will never be proven.
    fn is_lost(&self, channel: u8, barrier: Barrier) -> bool {
        let Some(feed) = self.feeds.get(&channel) else { return false };
        let (lacking, replicas) = (feed.tally.lacking(), &self.out.replicas);
        let is_compacted = barrier.floor > feed.next && lacking >= replicas.needed;
        let too_few_have_it = lacking + replicas.needed > replicas.count;
        let retried_in_vain = feed.retries > 0
            && feed.is_overdue(self.now_ms, self.quiet_ms())
            && !mistake!("watch-waits-for-lost-history");
        barrier.revision >= feed.next
            && lacking > 0
            && (is_compacted || too_few_have_it || retried_in_vain)
    }

    /// Ends the watches that need what a feed has lost. Those with a later start get another feed.
    fn compact(&mut self, channel: u8, barrier: Barrier) {
        let Some(lost) = self.feeds.get(&channel).map(|feed| feed.next) else { return };
        for key in self.dissolve(channel) {
            let next = self.watches[&key].next;
            if next < barrier.floor {
                self.end_compacted(key, barrier.floor);
            } else if next <= lost {
                self.end_compacted(key, safe_start(barrier));
            } else {
                self.wait_for_feed(key);
            }
        }
    }
}

impl Feed {
    fn is_overdue(&self, now_ms: u64, quiet_ms: u64) -> bool {
        now_ms >= self.checked_ms + (quiet_ms << self.retries.saturating_sub(1).min(DOUBLINGS_MAX))
    }
}

/// A revision at which a watch can start although replicas lack history above the floor. A replica that has installed
/// the barrier's state lacks the changes of the barrier's own revision.
fn safe_start(barrier: Barrier) -> Revision {
    if mistake!("watch-resumes-at-the-barrier") {
        return barrier.revision;
    }
    barrier.revision.next()
}
