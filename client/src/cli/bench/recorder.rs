//! Records the operations that count in a measurement.
//!
//! An operation counts when it was meant to start inside the window, however late it ended: leaving
//! out those that were under way at the end would leave out the slowest. In an open loop "meant to
//! start" is its place in the schedule, so that waiting behind a stalled cluster is latency too.

use conclave_config::ExitCode;
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

use super::histogram::Latencies;
use crate::cli::output::Failure;

/// The time after the end of the measurement within which a scheduled transaction may still start.
const GRACE: Duration = Duration::from_secs(1);

/// The time that is measured: an operation counts if its intended start lies in it.
#[derive(Debug, Clone, Copy)]
pub struct Window {
    /// The warm-up's end.
    pub start: Instant,
    /// The measurement's end.
    pub end: Instant,
}

impl Window {
    /// A window that opens after `warm_up` and stays open for `duration`.
    #[must_use]
    pub fn new(now: Instant, warm_up: Duration, duration: Duration) -> Self {
        Self { start: now + warm_up, end: now + warm_up + duration }
    }

    /// Whether it is too late to start a transaction that was due before the end.
    pub(super) fn is_over(&self) -> bool {
        Instant::now() > self.end + GRACE
    }

    fn counts(&self, intended: Instant) -> bool {
        self.start <= intended && intended < self.end
    }
}

/// Counts and latencies of one measurement.
#[derive(Debug, Clone)]
pub struct Recorder {
    window: Window,
    latencies: Latencies,
    operations: u64,
    committed: u64,
    errors: u64,
    /// Scheduled transactions that never started.
    pub(super) unsent: u64,
    /// The reason of the first failure, which may have been in the warm-up.
    pub(super) first_failure: Option<String>,
    last: Instant,
}

/// The figures of one measurement, by their names in JSON.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    /// Operations that got their reply.
    pub operations: u64,
    /// Transactions that failed.
    pub errors: u64,
    /// From the window's start to its end, or to the last reply if that came later.
    pub duration_s: f64,
    /// The operations in each of those seconds.
    pub ops_per_second: f64,
    /// The median latency of a transaction.
    pub p50_ms: f64,
    /// The 95th percentile.
    pub p95_ms: f64,
    /// The 99th.
    pub p99_ms: f64,
    /// The 99.9th.
    pub p999_ms: f64,
    /// The longest latency.
    pub max_ms: f64,
}

impl Recorder {
    /// An empty measurement.
    #[must_use]
    pub fn new(window: Window) -> Self {
        let (latencies, first_failure, last) = (Latencies::default(), None, window.end);
        Self {
            window,
            latencies,
            operations: 0,
            committed: 0,
            errors: 0,
            unsent: 0,
            first_failure,
            last,
        }
    }

    /// Records a transaction of `operations` operations that is final.
    pub fn record(&mut self, intended: Instant, now: Instant, operations: u64) {
        if self.window.counts(intended) {
            self.operations += operations;
            self.committed += 1;
            self.latencies.record(now.saturating_duration_since(intended));
            self.last = self.last.max(now);
        }
    }

    /// Records a transaction that was refused, or got no reply in time.
    pub(super) fn failed(&mut self, intended: Instant, failure: &Failure) {
        self.first_failure.get_or_insert_with(|| failure.message.clone());
        self.errors += u64::from(self.window.counts(intended));
    }

    /// Records a scheduled transaction that never started, because those before it took too long. The time that it has
    /// waited until `now` counts as its latency: leaving it out would hide the stall.
    pub(super) fn unsent(&mut self, intended: Instant, now: Instant) {
        if self.window.counts(intended) {
            self.unsent += 1;
            self.latencies.record(now.saturating_duration_since(intended));
        }
    }

    /// Fails if there was no reply at all, or if most transactions failed: the figures would describe only the exceptions.
    pub fn verdict(&self) -> Result<(), Failure> {
        let Self { committed, errors, .. } = *self;
        let message = match &self.first_failure {
            None if committed == 0 => {
                return Err(Failure::invalid(
                    "no transaction got a reply within the measurement; give it a longer --duration",
                ));
            }
            Some(why) if committed == 0 => format!("no transaction got a reply: {why}"),
            Some(why) if errors > committed => {
                format!(
                    "{errors} of {} transactions failed, the first with: {why}",
                    errors + committed
                )
            }
            Some(_) | None => return Ok(()),
        };
        Err(Failure::new(ExitCode::Unreachable, message))
    }

    /// The figures so far.
    #[must_use]
    pub fn summary(&self) -> Summary {
        let Self { operations, errors, .. } = *self;
        let duration_s = (self.last - self.window.start).as_secs_f64();
        let [p50_ms, p95_ms, p99_ms, p999_ms, max_ms] =
            [50.0, 95.0, 99.0, 99.9, 100.0].map(|percent| self.latencies.percentile_ms(percent));
        let (duration_s, ops_per_second) =
            (rounded(duration_s), rounded(operations as f64 / duration_s));
        Summary {
            operations,
            errors,
            duration_s,
            ops_per_second,
            p50_ms,
            p95_ms,
            p99_ms,
            p999_ms,
            max_ms,
        }
    }
}

/// A figure with three decimals, as JSON has it.
pub(super) fn rounded(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn only_operations_that_are_due_inside_the_window_count() {
        let now = Instant::now();
        let mut recorder = Recorder::new(Window::new(now, MS * 100, MS * 1000));
        for (intended, completed) in [(50, 150), (100, 200), (1099, 1600), (1100, 1101)] {
            recorder.record(now + MS * intended, now + MS * completed, 3);
        }
        // The last reply came 500 ms after the end, and the rate includes that time.
        let Summary { operations, duration_s, ops_per_second, p50_ms, .. } = recorder.summary();
        assert_eq!((operations, duration_s, ops_per_second, p50_ms.round()), (6, 1.5, 4.0, 100.0));
    }

    #[test]
    fn scheduled_operations_that_never_started_count_with_the_time_they_waited() {
        let now = Instant::now();
        let mut recorder = Recorder::new(Window::new(now, Duration::ZERO, MS * 1000));
        recorder.unsent(now + MS * 100, now + MS * 1000);
        recorder.unsent(now + MS * 2000, now + MS * 3000);
        let summary = recorder.summary();
        assert_eq!((recorder.unsent, summary.operations, summary.max_ms.round()), (1, 0, 900.0));
    }

    #[test]
    fn a_measurement_fails_by_its_transactions_however_many_operations_they_have() {
        let now = Instant::now();
        let mut recorder = Recorder::new(Window::new(now, Duration::ZERO, MS * 1000));
        recorder.failed(now, &Failure::invalid("no reply"));
        assert_eq!((recorder.summary().errors, recorder.summary().max_ms), (1, 0.0));
        recorder.record(now, now, 100);
        assert!(recorder.verdict().is_ok());
        recorder.failed(now, &Failure::invalid("refused"));
        let failure = recorder.verdict().unwrap_err();
        assert_eq!(failure.message, "2 of 3 transactions failed, the first with: no reply");
    }
}
