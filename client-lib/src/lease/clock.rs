//! The time of a lease's holder, which has to go on while the machine is suspended, as the replicas' timers do.
//!
//! [`Instant`] and tokio's timers stop during a suspension; [`since_boot`] does not. Since a lease states its end as
//! an `Instant`, this module notes when the two clocks drift apart, and so tells how much time an `Instant` has missed.

pub use conclave_system::clock::since_boot;
use parking_lot::Mutex;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// The longest sleep, and so the longest time after a suspension in which a holder does not notice its loss.
const SLEEP_MAX: Duration = Duration::from_millis(250);

/// A smaller drift may come from reading one clock after the other.
const SUSPENSION_MIN: Duration = Duration::from_millis(10);

/// The suspensions that are kept apart. Older ones are merged with their successors, which only shortens old leases.
const SUSPENSIONS_MAX: usize = 64;

static SUSPENSIONS: LazyLock<Mutex<Suspensions>> =
    LazyLock::new(|| Mutex::new(Suspensions::new(since_boot(), Instant::now())));

/// Sleeps until no time is `remaining`, even if the machine is suspended meanwhile.
pub async fn sleep_while(remaining: impl Fn() -> Duration) {
    while !remaining().is_zero() {
        tokio::time::sleep(remaining().min(SLEEP_MAX)).await;
    }
}

/// The present, as an instant for which [`suspended_since`] counts no earlier suspension.
pub(super) fn now() -> Instant {
    SUSPENSIONS.lock().observe(since_boot(), Instant::now());
    Instant::now()
}

/// The time for which the machine has been suspended since then.
pub(super) fn suspended_since(then: Instant) -> Duration {
    let mut suspensions = SUSPENSIONS.lock();
    suspensions.observe(since_boot(), Instant::now());
    let suspended = suspensions.since(then);
    #[cfg(test)]
    let suspended = suspended + tests::PRETENDED.get();
    suspended
}

struct Suspensions {
    /// A reading of both clocks, whose first part has grown by all suspensions that were noticed.
    origin: (Duration, Instant),
    /// When each suspension was noticed, and its length; the oldest first.
    noticed: Vec<(Instant, Duration)>,
}

impl Suspensions {
    fn new(since_boot: Duration, now: Instant) -> Self {
        Self { origin: (since_boot, now), noticed: Vec::new() }
    }

    /// `since_boot` has to be read first, so that a delay between the two readings does not look like a suspension.
    fn observe(&mut self, since_boot: Duration, now: Instant) {
        let drift = since_boot.saturating_sub(self.origin.0 + (now - self.origin.1));
        if drift < SUSPENSION_MIN {
            return;
        }
        self.origin.0 += drift;
        self.noticed.push((now, drift));
        if self.noticed.len() > SUSPENSIONS_MAX {
            let (_, oldest) = self.noticed.remove(0);
            self.noticed[0].1 += oldest;
        }
    }

    fn since(&self, then: Instant) -> Duration {
        self.noticed.iter().filter(|(at, _)| *at > then).map(|(_, length)| length).sum()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use std::cell::Cell;

    thread_local! {
        /// A suspension that only this thread sees, since no test can suspend its machine.
        pub(crate) static PRETENDED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    }

    #[test]
    fn only_the_suspensions_after_an_instant_count_and_none_is_forgotten() {
        let (start, seconds) = (Instant::now(), Duration::from_secs);
        let mut suspensions = Suspensions::new(seconds(500), start);
        // Each second of running is followed by a minute of suspension.
        for round in 1..=100 {
            suspensions.observe(seconds(500 + 61 * round), start + seconds(round));
        }
        suspensions.observe(seconds(6_601), start + seconds(101));
        let since = [0, 98, 100].map(|at| suspensions.since(start + seconds(at)).as_secs());
        assert_eq!((since, suspensions.noticed.len()), ([6_000, 120, 0], SUSPENSIONS_MAX));
    }
}
