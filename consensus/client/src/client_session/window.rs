//! The requests of one size that have no reply yet: how many may be in flight, and when they are sent again.
//!
//! A request that is numbered cannot be taken back, so under overload, calls have to wait before they get a number. A window
//! admits as many bytes as it has completed in the last view-change timeout. That amount doubles with each round trip on a fast
//! link, and keeps the queue in front of a slow one at about one timeout.
//!
//! A window has one timer, for its oldest request. When that expires the window is *overdue*: it admits nothing new and
//! repeats only this request, so an outage costs the same however many callers wait.

use conclave_crypto::mistake;
use conclave_protocol::response_time::{ResponseTime, timeout_at_distance_ms};
use conclave_protocol::size::{LARGE_BYTES, Size, slow_link_ms};
use std::collections::{BTreeMap, VecDeque};

/// The wait between two resends of a small request grows to this, or to four view-change timeouts if that is longer.
/// At this pace the 256 sessions of a key stay far within its abuse budget.
const RESEND_WAIT_MAX_MS: u64 = 4_000;

/// A large request may wait this many times as long: 1 MiB takes half a minute from a leader with 1 Mbit/s.
const LARGE_WAIT_FACTOR: u64 = 16;

/// The longest wait between two resends of a request of this size, in a cluster with this view-change timeout.
#[must_use]
pub fn resend_wait_max_ms(size: Size, timeout_ms: u64) -> u64 {
    let small_ms = timeout_ms.saturating_mul(4).max(RESEND_WAIT_MAX_MS);
    match size {
        Size::Small => small_ms,
        Size::Large => small_ms.saturating_mul(LARGE_WAIT_FACTOR),
    }
}

/// Memory: an entry for each request in flight, and one for each millisecond of the last timeout.
pub(super) struct Window {
    size: Size,
    timeout_ms: u64,
    /// The round-trip time to a quorum.
    pub(super) round_trip_ms: u64,
    /// The bytes of each request, by its number.
    requests: BTreeMap<u64, usize>,
    /// The bytes of these, and of those that are admitted and not sent yet.
    bytes: usize,
    /// The bytes that were completed at each time of the last timeout, and their sum.
    completed: VecDeque<(u64, usize)>,
    completed_bytes: usize,
    timer: Option<Timer>,
    response_time: ResponseTime,
    /// The largest request whose time `response_time` knows.
    measured_bytes: usize,
    latency_ms: u64,
    /// Since when only requests that needed a resend have had their replies.
    resent_since_ms: Option<u64>,
}

/// The timer of the oldest request.
#[derive(Clone, Copy)]
struct Timer {
    /// When the request became the oldest.
    since_ms: u64,
    due_ms: u64,
    resends: u32,
    /// Whether a renewal was admitted since the first resend.
    has_renewal: bool,
}

impl Window {
    pub(super) fn new(size: Size, timeout_ms: u64) -> Self {
        Self {
            size,
            timeout_ms,
            round_trip_ms: 0,
            requests: BTreeMap::new(),
            bytes: 0,
            completed: VecDeque::new(),
            completed_bytes: 0,
            timer: None,
            response_time: ResponseTime::default(),
            measured_bytes: 0,
            latency_ms: 0,
            resent_since_ms: None,
        }
    }

    pub(super) fn set_timeout(&mut self, timeout_ms: u64) {
        self.timeout_ms = timeout_ms;
    }

    fn timeout_ms(&self) -> u64 {
        timeout_at_distance_ms(self.timeout_ms, self.round_trip_ms)
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> + '_ {
        self.requests.keys().copied()
    }

    pub(super) fn oldest(&self) -> Option<u64> {
        self.numbers().next()
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.timer.map(|timer| timer.due_ms)
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.timer.is_some_and(|timer| timer.resends > 0)
    }

    /// The time that requests have lately taken, without those that an outage has delayed.
    pub(super) fn latency_ms(&self) -> u64 {
        self.latency_ms
    }

    /// Whether a request of this many bytes may enter now.
    pub(super) fn admits(&mut self, bytes: usize, now_ms: u64) -> bool {
        self.expire(now_ms);
        let fits = self.bytes == 0 || self.bytes + bytes <= self.completed_bytes.max(LARGE_BYTES);
        (fits || mistake!("window-admits-everything")) && !self.is_overdue()
    }

    /// Whether a renewal may enter now. A delayed renewal could cost its lease, so it is held back only during an outage, and
    /// only if another renewal was already admitted.
    pub(super) fn admit_renewal(&mut self) -> bool {
        let overdue = self.timer.as_mut().filter(|timer| timer.resends > 0);
        overdue.is_none_or(|timer| !std::mem::replace(&mut timer.has_renewal, true))
    }

    /// Counts a request that is not signed yet, until [`Self::release`].
    pub(super) fn reserve(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    pub(super) fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
    }

    /// Adds a request that is sent to a cluster of so many `replicas`.
    pub(super) fn insert(&mut self, number: u64, bytes: usize, replicas: usize, now_ms: u64) {
        if self.requests.insert(number, bytes).is_none() {
            self.bytes += bytes;
            if self.oldest() == Some(number) {
                self.restart_timer(replicas, now_ms);
            }
        }
    }

    /// Removes a request. Returns whether the window was overdue because of this request.
    pub(super) fn remove(&mut self, number: u64, replicas: usize, now_ms: u64) -> bool {
        let was_oldest = self.oldest() == Some(number);
        self.bytes -= self.requests.remove(&number).unwrap_or(0);
        was_oldest && self.restart_timer(replicas, now_ms)
    }

    /// Starts the timer of the oldest request from the beginning. Returns whether the window was overdue.
    pub(super) fn restart_timer(&mut self, replicas: usize, now_ms: u64) -> bool {
        let was_overdue = self.is_overdue();
        self.timer = self.oldest().map(|_| Timer {
            since_ms: now_ms,
            due_ms: now_ms.saturating_add(self.wait_ms(0, replicas)),
            resends: 0,
            has_renewal: false,
        });
        was_overdue
    }

    /// Handles the expiry of the timer, and returns whether to resend the oldest request now.
    ///
    /// `transfer_ms` is when a connection that the request went over last carried a long transfer. The request may still
    /// be in the client's own queue then, or its reply in a replica's. A faulty primary can pretend to be on a slow link,
    /// so that delays the resend only for a limited time.
    pub(super) fn on_timeout(
        &mut self,
        transfer_ms: Option<u64>,
        replicas: usize,
        now_ms: u64,
    ) -> bool {
        let Some(mut timer) = self.timer else { return false };
        let least_ms = self.timeout_ms().saturating_mul(4) + self.unmeasured_ms(replicas);
        let latest_ms = timer.since_ms + self.response_time.timeout_ms(least_ms, 0, u64::MAX / 2);
        let deferred_ms = transfer_ms
            .map(|at_ms| latest_ms.min(at_ms + self.wait_ms(timer.resends, replicas)))
            .filter(|later_ms| *later_ms > now_ms);
        timer.resends = timer.resends.saturating_add(deferred_ms.is_none().into());
        timer.due_ms = deferred_ms.unwrap_or(now_ms + self.wait_ms(timer.resends, replicas));
        self.timer = Some(timer);
        deferred_ms.is_none()
    }

    /// Learns from a request that has its reply. After a resend it is not known what took long, perhaps a replica that
    /// failed, so that time counts little (Karn's rule).
    pub(super) fn measure(&mut self, bytes: usize, took_ms: u64, was_resent: bool, now_ms: u64) {
        self.expire(now_ms);
        self.completed_bytes += bytes;
        match self.completed.back_mut() {
            Some((at_ms, sum)) if *at_ms == now_ms => *sum += bytes,
            Some(_) | None => self.completed.push_back((now_ms, bytes)),
        }
        self.response_time.smooth(took_ms.min(self.timeout_ms().saturating_mul(8)));
        if !was_resent {
            self.response_time.raise(took_ms);
            self.measured_bytes = self.measured_bytes.max(bytes);
        }
        // An outage delays only the requests that are in flight. If later ones need resends too, the link is slow.
        self.resent_since_ms = was_resent.then(|| self.resent_since_ms.unwrap_or(now_ms));
        if self.resent_since_ms.is_none_or(|since_ms| since_ms + took_ms <= now_ms) {
            self.latency_ms = self.latency_ms.midpoint(took_ms);
        }
    }

    /// The wait before the next resend: half the view-change timeout, or twice the time that replies take if that is
    /// longer, doubled with each resend.
    pub(super) fn wait_ms(&self, resends: u32, replicas: usize) -> u64 {
        let most_ms = resend_wait_max_ms(self.size, self.timeout_ms());
        let least_ms = (self.timeout_ms() / 2).max(1) + self.unmeasured_ms(replicas);
        self.response_time.timeout_ms(least_ms, resends, most_ms)
    }

    /// The extra time that a slow link needs if the oldest request is larger than any request that was measured so far.
    fn unmeasured_ms(&self, replicas: usize) -> u64 {
        let bytes = self.requests.values().next().filter(|_| self.size == Size::Large);
        slow_link_ms(replicas * bytes.map_or(0, |it| it.saturating_sub(self.measured_bytes)))
    }

    fn expire(&mut self, now_ms: u64) {
        while let Some(&(at_ms, bytes)) = self.completed.front()
            && at_ms + self.timeout_ms() < now_ms
        {
            self.completed.pop_front();
            self.completed_bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latency_ignores_one_outage_and_learns_a_link_on_which_every_request_is_resent() {
        let mut window = Window::new(Size::Large, 1_000);
        for now_ms in [20_000, 20_010] {
            window.measure(1 << 20, 20_000, true, now_ms);
        }
        assert_eq!(window.latency_ms(), 0);
        window.measure(1 << 20, 20_000, true, 40_010);
        assert_eq!(window.latency_ms(), 10_000);
    }
}
