//! The progress of a load while it runs.
//!
//! Unlike the `Recorder`, this counts a transaction when it ends, because the line for an interval is printed at once
//! and cannot wait for the transactions in flight.

use std::time::Duration;

use super::recorder::TxnOutcome;

/// The progress of a load so far.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct LoadProgress {
    /// Operations committed since the load began, which includes the warm-up.
    pub(super) total: u64,
    /// Operations committed in this interval.
    pub(super) operations: u64,
    /// The longest wait of a transaction that ended in this interval, even by failing; `None` if none ended.
    pub(super) longest_wait: Option<Duration>,
}

impl LoadProgress {
    /// Records the end of a transaction.
    pub(super) fn record(&mut self, wait: Duration, operations: u64, ended: TxnOutcome) {
        if ended == TxnOutcome::Committed {
            self.total += operations;
            self.operations += operations;
        }
        self.longest_wait = self.longest_wait.max(Some(wait));
    }

    /// Returns the progress so far, and begins a new interval.
    pub(super) fn next_interval(&mut self) -> Self {
        std::mem::replace(self, Self { total: self.total, ..Self::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_total_carries_over_and_a_failure_counts_only_as_a_wait() {
        let second = Duration::from_secs(1);
        let mut progress = LoadProgress::default();
        progress.record(second * 9, 100, TxnOutcome::Failed);
        progress.record(second, 100, TxnOutcome::Committed);
        let first = LoadProgress { total: 100, operations: 100, longest_wait: Some(second * 9) };
        assert_eq!(progress.next_interval(), first);
        assert_eq!(
            progress.next_interval(),
            LoadProgress { total: 100, ..LoadProgress::default() }
        );
    }
}
