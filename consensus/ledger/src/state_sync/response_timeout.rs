//! How long a peer has to answer, and how many requests it gets at once.
//!
//! An answer may hold megabytes, and takes long on a slow link, where it also waits behind the answers that were asked
//! for before it. So late answers are accepted and measured, and the peer then has twice as long as its slowest answer
//! took. A peer that is silent has twice as long each time, until it answers again.

use conclave_protocol::response_time::ResponseTime;

/// Every peer has at least this long to answer.
const ANSWER_MS: u64 = 1_000;

/// A silent peer has at most sixteen times as long.
const DOUBLINGS_MAX: u32 = 4;

/// A slow peer has at most this long, so that one that stalls on purpose does not hold its requests for ever.
const SLOW_MS_MAX: u64 = 30_000;

/// The unanswered requests that a peer may have at first, and how many it can earn.
const FLIGHTS: usize = 2;
const MORE_FLIGHTS_MAX: usize = 6;

/// A smaller answer says nothing of a link's bandwidth.
const LARGE_BYTES: usize = 128 << 10;

/// The time that one peer has to answer, from what its earlier answers took.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ResponseTimeout {
    response_time: ResponseTime,
    /// The number of requests in a row that were not answered in time.
    missed: u32,
    more_flights: usize,
}

impl ResponseTimeout {
    /// The peer has this long to answer the next request. Milliseconds.
    pub(super) fn wait_ms(&self) -> u64 {
        let silent_ms = ANSWER_MS << self.missed.min(DOUBLINGS_MAX);
        self.response_time.timeout_ms(silent_ms, 0, SLOW_MS_MAX)
    }

    /// The most unanswered requests to this peer. With a slow one, a second request would only wait behind the first.
    pub(super) fn flights_max(&self) -> usize {
        if self.response_time.slowest_ms() >= ANSWER_MS { 1 } else { FLIGHTS + self.more_flights }
    }

    /// Allows one more request after a large answer that came quickly, so that a distant peer's link stays full.
    pub(super) fn measured(&mut self, bytes: usize, took_ms: u64) {
        if took_ms > ANSWER_MS / 2 {
            self.more_flights = self.more_flights.saturating_sub(1);
        } else if bytes >= LARGE_BYTES {
            self.more_flights = MORE_FLIGHTS_MAX.min(self.more_flights + 1);
        }
    }

    /// Whether the peer did not answer the last request in time.
    pub(super) fn is_missing(&self) -> bool {
        self.missed > 0
    }

    /// Records an answer that took this long, in time or late.
    pub(super) fn answered(&mut self, took_ms: u64) {
        self.response_time.record(took_ms);
        self.missed = 0;
    }

    /// Records that the peer did not answer in time.
    pub(super) fn missed(&mut self) {
        self.missed = self.missed.saturating_add(1);
    }

    /// Records that the peer has connected again.
    pub(super) fn connected(&mut self) {
        self.missed = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_quick_answers_earn_more_requests() {
        let mut timeout = ResponseTimeout::default();
        for (bytes, took_ms, expected) in [(100, 150, 2), (1 << 20, 200, 8), (1 << 20, 800, 2)] {
            (0..10).for_each(|_| timeout.measured(bytes, took_ms));
            assert_eq!(timeout.flights_max(), expected);
        }
    }

    #[test]
    fn a_silent_peer_has_longer_each_time_until_it_answers() {
        let mut timeout = ResponseTimeout::default();
        for wait_ms in [1_000, 2_000, 4_000, 8_000, 16_000, 16_000] {
            assert_eq!(timeout.wait_ms(), wait_ms);
            timeout.missed();
        }
        timeout.answered(10);
        assert_eq!(timeout.wait_ms(), 1_000);
    }

    #[test]
    fn a_slow_peer_keeps_its_time_over_a_few_quick_answers_and_loses_it_over_many() {
        let mut timeout = ResponseTimeout::default();
        timeout.missed();
        timeout.answered(6_000);
        assert_eq!(timeout.wait_ms(), 12_000);
        (0..3).for_each(|_| timeout.answered(20));
        assert!(timeout.wait_ms() > 6_000, "{timeout:?}");
        (0..30).for_each(|_| timeout.answered(20));
        assert_eq!(timeout.wait_ms(), 1_000);
        timeout.answered(1_000_000);
        assert_eq!(timeout.wait_ms(), SLOW_MS_MAX);
    }
}
