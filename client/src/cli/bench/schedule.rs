//! The schedule of an open loop, and the pacer that starts its operations on time.
//!
//! The runtime's timers tick in milliseconds, which is as long as an operation takes. The pacer
//! therefore sleeps on a thread of its own, which is accurate to a few dozen microseconds, and
//! sends every start that is due to the workers. Each start carries its scheduled time, so that a
//! late one does not delay the next.

use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// The scheduled starts of operations, at a constant rate.
#[derive(Debug, Clone, Copy)]
pub struct Schedule {
    first: Instant,
    per_second: f64,
}

impl Schedule {
    /// A schedule whose operation 0 starts at `first`. The rate must be positive.
    #[must_use]
    pub fn new(first: Instant, per_second: f64) -> Self {
        assert!(per_second > 0.0, "the argument parser admits positive rates only");
        Self { first, per_second }
    }

    /// The scheduled start of operation `index`. It is computed from the first one, so that no
    /// error adds up.
    #[must_use]
    pub fn start_of(&self, index: u64) -> Instant {
        self.first + Duration::from_secs_f64(index as f64 / self.per_second)
    }
}

/// The longest sleep of the pacer, after which it looks whether the load has stopped.
const SLEEP_MAX: Duration = Duration::from_millis(100);

/// Sends every start before `end` into `due` when its time has come, and then returns, or earlier if the load no longer
/// `goes_on`. If the channel is full, it waits, and sends the next starts late. `left` gets the starts that no worker
/// can take any more.
pub fn pace(
    schedule: Schedule,
    end: Instant,
    due: &mpsc::Sender<Instant>,
    goes_on: impl Fn() -> bool,
    mut left: impl FnMut(Instant),
) {
    for index in 0.. {
        let start = schedule.start_of(index);
        if start >= end {
            return;
        }
        while let Some(wait) = start.checked_duration_since(Instant::now()) {
            if !goes_on() {
                return;
            }
            std::thread::sleep(wait.min(SLEEP_MAX));
        }
        if due.blocking_send(start).is_err() {
            left(start);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starts_are_spaced_evenly_and_do_not_drift() {
        let now = Instant::now();
        let schedule = Schedule::new(now, 3.0);
        assert_eq!(schedule.start_of(0), now);
        assert_eq!(schedule.start_of(3_000_000), now + Duration::from_secs(1_000_000));
    }

    #[test]
    fn a_pacer_ends_with_the_load_and_not_with_its_schedule() {
        let (due, mut taken) = mpsc::channel(4);
        let now = Instant::now();
        // The second operation would start after 1,000 seconds.
        let end = now + Duration::from_secs(3600);
        pace(Schedule::new(now, 0.001), end, &due, || false, |_| ());
        assert!(taken.try_recv().is_ok() && taken.try_recv().is_err());
    }

    #[test]
    fn a_pacer_that_is_held_up_keeps_the_times_of_its_schedule() {
        let now = Instant::now();
        let schedule = Schedule::new(now, 10_000.0);
        let (due, mut taken) = mpsc::channel(4);
        let end = now + Duration::from_millis(20);
        let pacer = std::thread::spawn(move || {
            let mut left = 0;
            pace(schedule, end, &due, || true, |_| left += 1);
            left
        });
        // However slowly this thread takes them, the starts have the times of the schedule.
        for index in 0..150 {
            assert_eq!(taken.blocking_recv(), Some(schedule.start_of(index)));
        }
        drop(taken);
        // Up to 4 starts were in the channel and are lost; `left` got the others.
        assert!((46..=50).contains(&pacer.join().unwrap()));
    }
}
