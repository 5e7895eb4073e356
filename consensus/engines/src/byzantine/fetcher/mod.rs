//! Decides which peer is asked for a missing batch or for a run of decided ones, and when. It sends nothing, and sees no batch.
//!
//! A peer cannot be told to stop, so to ask the next one too early means to get everything twice. The waits therefore grow with the
//! distance and the learned timeout, and they pause while bytes arrive.
//!
//! # Invariants
//! 1. Each peer is asked for one single batch at a time. Unless the cluster waits for this replica, the peer has its time to reply
//!    before the next is asked for the same.
//! 2. One run is in flight at a time, or two of different peers that are rivals (`runs`).
//! 3. While the fetcher is patient, it asks for no single batch if the link is occupied.
//! 4. Arriving bytes delay a fetch for at most [`PATIENCE_MS_MAX`] between two deliveries (`patience`).

mod patience;
mod runs;
#[cfg(test)]
mod tests;

pub(super) use self::patience::FetchStanding;
pub(crate) use self::patience::Need;

use self::patience::{PATIENCE_MS_MAX, Patience};
use self::runs::RequestedRun;
use crate::downlink::Downlink;
use crate::links::Links;
use crate::round_trips::RoundTrips;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;

/// An unanswered fetch is tried with the next peer after this. Milliseconds.
const FETCH_MS: u64 = 400;

/// A missing batch is first asked for after the learned timeout divided by this: votes often overtake their proposal.
const FIRST_ASK_DIVISOR: u64 = 50;
/// The next peer is asked after the learned timeout divided by this.
const NEXT_ASK_DIVISOR: u64 = 10;

/// The search for one missing batch.
#[derive(Default)]
pub(crate) struct Search {
    /// When the next peer may be asked; `None` before the search has begun.
    due_ms: Option<u64>,
    asked: usize,
}

/// The fetches of one replica.
#[derive(Default)]
pub(super) struct Fetcher {
    downlink: Downlink,
    patience: Patience,
    sources: BTreeMap<ReplicaId, FetchSource>,
    runs: Vec<RequestedRun>,
    /// Counts the runs, so that peers are asked in turn.
    turn: usize,
}

/// A peer that was asked for something.
#[derive(Default)]
struct FetchSource {
    /// When it was asked for a single batch that has not come.
    asked_ms: Option<u64>,
    /// How many bytes a second it sent in its last run, and until when that counts.
    pace: Option<(u64, u64)>,
    /// The runs in a row that it was asked for and of which it sent nothing.
    runs_missed: u32,
}

/// The time, and the figures by which waits are scaled.
#[derive(Clone, Copy)]
pub(super) struct Timing<'a> {
    pub(super) now_ms: u64,
    pub(super) base_ms: u64,
    pub(super) learned_ms: u64,
    pub(super) round_trips: &'a RoundTrips,
}

impl Timing<'_> {
    /// Scales a wait by the ratio of the learned timeout to the base timeout, and adds the round trip to this peer.
    fn wait_ms(&self, peer: ReplicaId, wait_ms: u64) -> u64 {
        wait_ms * self.learned_ms / self.base_ms
            + self.round_trips.to_peer_ms(peer).min(self.learned_ms)
    }
}

impl Fetcher {
    /// Looks at the connections to these peers. [`Self::tick`] has to follow.
    pub(super) fn observe(&mut self, links: &dyn Links, peers: impl Iterator<Item = ReplicaId>) {
        self.downlink.observe(links, peers);
    }

    /// Lets this time pass. `batch_bytes_max` is the size of the largest batch.
    pub(super) fn tick(
        &mut self,
        timing: Timing<'_>,
        step_ms: u64,
        standing: &FetchStanding,
        batch_bytes_max: u32,
    ) {
        self.downlink.tick(step_ms);
        let occupied_ms = if self.is_link_occupied(timing) { step_ms } else { 0 };
        self.patience.tick(timing, &self.downlink, occupied_ms, standing);
        if self.patience.holds(timing.now_ms) {
            self.excuse_runs(timing.now_ms, step_ms, batch_bytes_max);
        }
        self.assert_runs();
    }

    /// Whether a transfer has kept the link busy for half of this timeout.
    pub(super) fn is_link_slow_for(&self, timeout_ms: u64) -> bool {
        self.downlink.is_slow_for(timeout_ms)
    }

    /// Whether a batch of this peer is arriving at the pace of a slow link, or more quickly.
    pub(super) fn is_sending(&self, peer: ReplicaId) -> bool {
        self.downlink.is_sending(peer)
    }

    /// Whether further fetches wait, because the link is slow and may well carry the missing batch already.
    pub(super) fn waits_for_link(&self, timing: Timing<'_>) -> bool {
        self.patience.holds(timing.now_ms) && self.is_link_occupied(timing)
    }

    /// Chooses the peer to ask now for a single batch, if any. `peers` take turns.
    pub(super) fn ask_for_batch(
        &mut self,
        timing: Timing<'_>,
        peers: &[ReplicaId],
        search: &mut Search,
    ) -> Option<ReplicaId> {
        let Timing { now_ms, learned_ms, .. } = timing;
        let due_ms = *search.due_ms.get_or_insert(now_ms + learned_ms / FIRST_ASK_DIVISOR);
        if (now_ms < due_ms && !self.patience.is_urgent()) || self.waits_for_link(timing) {
            return None;
        }
        let (earlier, later) = peers.split_at(search.asked.checked_rem(peers.len())?);
        let peer =
            *later.iter().chain(earlier).find(|peer| !self.awaits_batch_of(timing, **peer))?;
        self.sources.entry(peer).or_default().asked_ms = Some(now_ms);
        *search = Search {
            due_ms: Some(now_ms + learned_ms / NEXT_ASK_DIVISOR),
            asked: search.asked + 1,
        };
        Some(peer)
    }

    /// Notes that this peer owes no single batch any more: it has sent one, or its connection is new.
    pub(super) fn release(&mut self, peer: ReplicaId) {
        self.sources.entry(peer).and_modify(|source| source.asked_ms = None);
    }

    /// Notes that no single batch is awaited any more.
    pub(super) fn release_all(&mut self) {
        self.sources.values_mut().for_each(|source| source.asked_ms = None);
    }

    /// Whether the link carries a batch already, or is about to.
    fn is_link_occupied(&self, timing: Timing<'_>) -> bool {
        self.downlink.is_busy()
            || self.has_run()
            || self.sources.keys().any(|peer| self.awaits_batch_of(timing, *peer))
    }

    fn awaits_batch_of(&self, timing: Timing<'_>, peer: ReplicaId) -> bool {
        let asked_ms = self.sources.get(&peer).and_then(|source| source.asked_ms);
        asked_ms.is_some_and(|asked_ms| timing.now_ms < asked_ms + timing.wait_ms(peer, FETCH_MS))
    }
}
