//! Records the operations that count in a measurement.
//!
//! An operation counts when it was meant to start inside the window, however late it ended: leaving
//! out those that were under way at the end would leave out the slowest. In an open loop "meant to
//! start" is its place in the schedule, so that waiting behind a stalled cluster is latency too.

use conclave_config::ExitCode;
use std::time::{Duration, Instant};

use super::histogram::Latencies;
use crate::cli::output::Failure;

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

    fn counts(&self, intended: Instant) -> bool {
        self.start <= intended && intended < self.end
    }
}

/// The outcome of one transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TxnOutcome {
    /// Final and proven.
    Committed,
    /// Refused, or not answered in time.
    Failed,
}

/// Counts and latencies of one measurement.
#[derive(Debug, Clone)]
pub struct Recorder {
    window: Window,
    latencies: Latencies,
    operations: u64,
    committed: u64,
    errors: u64,
    unsent: u64,
    last: Instant,
}

impl Recorder {
    /// An empty measurement.
    #[must_use]
    pub fn new(window: Window) -> Self {
        let latencies = Latencies::default();
        Self {
            window,
            latencies,
            operations: 0,
            committed: 0,
            errors: 0,
            unsent: 0,
            last: window.start,
        }
    }

    /// Records the end of a transaction of `operations` operations.
    pub fn record(&mut self, intended: Instant, now: Instant, operations: u64, ended: TxnOutcome) {
        if !self.window.counts(intended) {
            return;
        }
        match ended {
            TxnOutcome::Committed => {
                self.operations += operations;
                self.committed += 1;
                self.latencies.record(now.saturating_duration_since(intended));
                self.last = self.last.max(now);
            }
            TxnOutcome::Failed => self.errors += 1,
        }
    }

    /// Records a scheduled transaction that never started, because those before it took too long. The time that it has
    /// waited until `now` counts as its latency: leaving it out would hide the stall.
    pub fn unsent(&mut self, intended: Instant, now: Instant) {
        if self.window.counts(intended) {
            self.unsent += 1;
            self.latencies.record(now.saturating_duration_since(intended));
        }
    }

    /// Operations that were answered.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.operations
    }

    /// Transactions that failed.
    #[must_use]
    pub fn errors(&self) -> u64 {
        self.errors
    }

    /// Fails if there was no reply at all, or if most transactions failed: the figures would describe only the exceptions.
    pub(super) fn verdict(&self, first_failure: Option<&str>) -> Result<(), Failure> {
        let Self { committed, errors, .. } = *self;
        let message = match first_failure {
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

    /// Scheduled transactions that never started.
    #[must_use]
    pub(crate) fn unsent_count(&self) -> u64 {
        self.unsent
    }

    /// From the window's start to its end, or to the last answer when that came later.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.last.max(self.window.end).saturating_duration_since(self.window.start)
    }

    /// Answered operations per second of [`Self::elapsed`].
    #[must_use]
    pub fn operations_per_second(&self) -> f64 {
        let seconds = self.elapsed().as_secs_f64();
        if seconds > 0.0 { self.operations as f64 / seconds } else { 0.0 }
    }

    /// The latencies of transactions.
    #[must_use]
    pub fn latencies(&self) -> &Latencies {
        &self.latencies
    }
}

#[cfg(test)]
mod tests {
    use super::super::schedule::Schedule;
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn only_operations_that_are_due_inside_the_window_count() {
        let now = Instant::now();
        let mut recorder = Recorder::new(Window::new(now, MS * 100, MS * 1000));
        for (intended, completed) in [(50, 150), (100, 200), (1099, 1500), (1100, 1101)] {
            recorder.record(now + MS * intended, now + MS * completed, 3, TxnOutcome::Committed);
        }
        assert_eq!((recorder.operations(), recorder.latencies().count()), (6, 2));
        // The last answer came 400 ms after the end, and the rate includes that time.
        assert_eq!(recorder.elapsed(), MS * 1400);
        assert!((recorder.operations_per_second() - 6.0 / 1.4).abs() < 1e-9);
    }

    #[test]
    fn failures_are_counted_and_have_no_latency() {
        let now = Instant::now();
        let mut recorder = Recorder::new(Window::new(now, Duration::ZERO, MS * 1000));
        recorder.record(now, now + MS, 1, TxnOutcome::Failed);
        assert_eq!((recorder.errors(), recorder.latencies().count()), (1, 0));
        assert_eq!(recorder.elapsed(), MS * 1000);
    }

    /// A server that answers in 1 ms and stands still from 200 ms to 700 ms, on a fake clock.
    fn answered_at(started: Duration) -> Duration {
        if (MS * 200..MS * 700).contains(&started) { MS * 701 } else { started + MS }
    }

    #[test]
    fn an_open_loop_charges_a_stall_to_every_operation_it_delayed() {
        let now = Instant::now();
        let schedule = Schedule::new(now, 100.0);
        let mut recorder = Recorder::new(Window::new(now, Duration::ZERO, MS * 1000));
        // One operation at a time, as a closed loop would send them, but started by the schedule.
        let mut free = Duration::ZERO;
        for index in 0..100 {
            let intended = schedule.start_of(index);
            free = answered_at(free.max(intended - now));
            recorder.record(intended, now + free, 1, TxnOutcome::Committed);
        }
        // Half of the operations are due during the stall, and wait a quarter of a second on average.
        assert_eq!(recorder.operations(), 100);
        assert!(recorder.latencies().percentile_ms(75.0) > 200.0);
        assert!(recorder.latencies().max_ms() >= 500.0);
    }

    #[test]
    fn scheduled_operations_that_never_started_count_with_the_time_they_waited() {
        let now = Instant::now();
        let mut recorder = Recorder::new(Window::new(now, Duration::ZERO, MS * 1000));
        recorder.unsent(now + MS * 100, now + MS * 1000);
        recorder.unsent(now + MS * 2000, now + MS * 3000);
        assert_eq!((recorder.unsent_count(), recorder.operations()), (1, 0));
        assert!(recorder.latencies().max_ms() >= 899.0);
    }

    #[test]
    fn a_measurement_fails_by_its_transactions_however_many_operations_they_have() {
        let now = Instant::now();
        let mut recorder = Recorder::new(Window::new(now, Duration::ZERO, Duration::from_secs(1)));
        recorder.record(now, now, 100, TxnOutcome::Committed);
        recorder.record(now, now, 100, TxnOutcome::Failed);
        assert!(recorder.verdict(None).is_ok());
        recorder.record(now, now, 100, TxnOutcome::Failed);
        let failure = recorder.verdict(Some("no reply")).unwrap_err();
        assert_eq!(failure.message, "2 of 3 transactions failed, the first with: no reply");
    }
}
