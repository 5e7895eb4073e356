//! Latencies of one measurement.
//!
//! An HDR histogram from 1 µs to 10 minutes at three significant digits: about 200 KiB, whatever
//! the number of operations.

use hdrhistogram::Histogram;
use std::time::Duration;

/// The longest latency that is recorded as such; longer ones count as this one. Microseconds.
const LONGEST: u64 = 600_000_000;

/// Latencies, in microseconds.
#[derive(Debug, Clone)]
pub(super) struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Self(Histogram::new_with_bounds(1, LONGEST, 3).expect("the bounds are constants"))
    }
}

impl Latencies {
    pub(super) fn record(&mut self, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.0.saturating_record(micros.max(1));
    }

    /// The latency that `percent` of the operations did not exceed; milliseconds, 0 when empty.
    pub(super) fn percentile_ms(&self, percent: f64) -> f64 {
        self.0.value_at_percentile(percent) as f64 / 1000.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_have_three_digits_and_a_huge_latency_is_kept_as_the_longest() {
        let mut latencies = Latencies::default();
        assert_eq!(latencies.percentile_ms(100.0), 0.0);
        (1..=10_000).for_each(|micros| latencies.record(Duration::from_micros(micros)));
        for (percent, expected) in [(50.0, 5.0), (95.0, 9.5), (99.0, 9.9), (100.0, 10.0)] {
            let found = latencies.percentile_ms(percent);
            assert!((found - expected).abs() <= expected * 0.002, "p{percent}: {found}");
        }
        latencies.record(Duration::from_secs(86_400));
        assert!(latencies.percentile_ms(100.0) >= 600_000.0);
    }
}
