//! The estimate behind every adaptive timeout: how long replies have lately taken at most.
//!
//! A reply that is still on a slow link is not lost, and a second copy would only delay what comes behind it. So a
//! sender waits twice as long as the slowest recent reply took. A slow reply counts at once. The estimate falls only by
//! eighths, because many replies are small and say little about the link.
//!
//! Each sender chooses its own bounds, and which waits it measures.

use conclave_crypto::mistake;

/// The view-change timeout between hosts at this distance. A write takes two and a half round trips, so a timeout that is set for
/// near hosts would take each one for a failure or an overload.
pub fn timeout_at_distance_ms(timeout_ms: u64, round_trip_ms: u64) -> u64 {
    if mistake!("timeout-ignores-distance") {
        return timeout_ms;
    }
    timeout_ms.max(round_trip_ms.saturating_mul(4))
}

/// The time that replies have lately taken at most; zero before the first one.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResponseTime {
    slowest_ms: u64,
}

impl ResponseTime {
    /// The estimate, milliseconds.
    pub fn slowest_ms(self) -> u64 {
        self.slowest_ms
    }

    /// The time to wait for a reply: twice the estimate, but at least `least_ms`. That time is doubled `doublings`
    /// times, up to `most_ms`.
    pub fn timeout_ms(self, least_ms: u64, doublings: u32, most_ms: u64) -> u64 {
        let once_ms = self.slowest_ms.saturating_mul(2).max(least_ms);
        once_ms.saturating_mul(2_u64.saturating_pow(doublings)).min(most_ms)
    }

    /// Records a reply that took this long.
    pub fn record(&mut self, took_ms: u64) {
        self.decay();
        self.raise(took_ms);
    }

    /// Raises the estimate to the time that a reply took, if that is longer.
    pub fn raise(&mut self, took_ms: u64) {
        self.slowest_ms = self.slowest_ms.max(took_ms);
    }

    /// Lowers the estimate by an eighth.
    pub fn decay(&mut self) {
        self.slowest_ms -= self.slowest_ms / 8;
    }

    /// Moves the estimate an eighth of the way to this time, as TCP smooths its round-trip time (RFC 6298 §2).
    pub fn smooth(&mut self, took_ms: u64) {
        self.slowest_ms = self.slowest_ms.saturating_mul(7).saturating_add(took_ms) / 8;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_reply_counts_at_once_and_a_quick_one_by_an_eighth() {
        let mut time = ResponseTime::default();
        for (took_ms, slowest_ms) in [(800, 800), (10, 700), (650, 650), (6_400, 6_400)] {
            time.record(took_ms);
            assert_eq!(time.slowest_ms(), slowest_ms);
        }
        time.smooth(14_400);
        assert_eq!(time.slowest_ms(), 7_400);
    }

    #[test]
    fn a_timeout_is_twice_the_estimate_and_doubles_within_its_bounds() {
        for (slowest_ms, doublings, timeout_ms) in [
            (0, 0, 100),
            (80, 0, 160),
            (0, 2, 400),
            (80, 2, 640),
            (80, 3, 1_000),
            (u64::MAX, u32::MAX, 1_000),
        ] {
            assert_eq!(ResponseTime { slowest_ms }.timeout_ms(100, doublings, 1_000), timeout_ms);
        }
    }
}
