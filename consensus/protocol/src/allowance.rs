//! The one mechanism behind every rate limit: an allowance that is spent at once and grows back steadily.
//!
//! [`Allowance`] stores only the moment at which everything that was spent has grown back, so that no timer has to run
//! in between (the generic cell rate algorithm of ITU-T I.371). The caller decides how much may be spent at once, and
//! brings the clock: an `Instant` in the node, the time since the start in the core.

use std::ops::{Add, Sub};
use std::time::Duration;

/// The part of an allowance that was spent and has not grown back yet. `T` is a time of the caller's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance<T = Duration> {
    /// When the allowance is whole again; `None` if nothing was ever spent.
    whole_at: Option<T>,
}

impl<T> Default for Allowance<T> {
    fn default() -> Self {
        Self { whole_at: None }
    }
}

impl<T> Allowance<T>
where
    T: Copy + Ord + Add<Duration, Output = T> + Sub<T, Output = Duration>,
{
    /// Returns how long it takes from `now` until everything that was spent has grown back.
    pub fn spent(&self, now: T) -> Duration {
        self.whole_at.filter(|whole| *whole > now).map_or(Duration::ZERO, |whole| whole - now)
    }

    /// Spends an amount that takes `cost` to grow back. After `longest` the allowance is whole again, however much was
    /// spent.
    pub fn spend(&mut self, cost: Duration, longest: Duration, now: T) {
        self.whole_at = Some(now + self.spent(now).saturating_add(cost).min(longest));
    }
}

/// Limits the bytes per second that go out for one peer, so that a peer that catches up does not starve agreement. More
/// may be sent while less than a second's worth of bytes has yet to grow back.
#[derive(Clone, Debug, Default)]
pub struct ByteRate(Allowance);

/// The longest time that a peer waits, however much was sent to it.
const LONGEST: Duration = Duration::from_secs(3600);

impl ByteRate {
    /// Whether more may be sent now. A transfer that begins while the rate is open is sent whole. Time in milliseconds.
    #[must_use]
    pub fn is_open(&self, now_ms: u64) -> bool {
        self.0.spent(Duration::from_millis(now_ms)) < Duration::from_secs(1)
    }

    /// Notes that `bytes` were sent to the peer, or read from storage for it; `per_second` of them grow back in a
    /// second.
    pub fn spend(&mut self, bytes: usize, per_second: usize, now_ms: u64) {
        let cost_us = (bytes as u64).saturating_mul(1_000_000) / (per_second as u64).max(1);
        self.0.spend(Duration::from_micros(cost_us), LONGEST, Duration::from_millis(now_ms));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spent_allowance_grows_back_with_time() {
        let seconds = Duration::from_secs;
        let mut allowance = Allowance::default();
        assert_eq!(allowance.spent(seconds(5)), Duration::ZERO);
        allowance.spend(seconds(2), seconds(10), seconds(5));
        allowance.spend(seconds(2), seconds(10), seconds(6));
        assert_eq!(allowance.spent(seconds(6)), seconds(3));
        assert_eq!(allowance.spent(seconds(9)), Duration::ZERO);
        allowance.spend(Duration::MAX, seconds(10), seconds(9));
        assert_eq!(allowance.spent(seconds(9)), seconds(10), "the longest time limits the wait");
        assert_eq!(allowance.spent(seconds(4)), seconds(15), "also by a clock that went back");
    }

    #[test]
    fn a_transfer_that_begins_within_the_rate_is_sent_whole_and_delays_the_next() {
        let mut rate = ByteRate::default();
        for _ in 0..2 {
            assert!(rate.is_open(5_000));
            rate.spend(99, 100, 5_000);
        }
        assert!(!rate.is_open(5_980), "198 of 100 were spent");
        assert!(rate.is_open(5_981));
        rate.spend(usize::MAX, 1, 6_000);
        rate.spend(1, 0, 6_000);
        assert!(!rate.is_open(3_600_000));
        assert!(rate.is_open(3_606_000), "but nobody waits for ever");
    }
}
