//! Liveness after healing: once messages arrive again and correct replicas run, every request of a correct client is
//! answered, though traitors go on (OSDI'99 §3 and §4.5: liveness under weak synchrony).
//!
//! The bound is f primaries in a row that have to be replaced, each after the largest timeout, and two seconds.

/// Time that is allowed beside the timeouts, milliseconds.
pub const GRACE_MS: u64 = 2_000;

/// The largest factor by which timeouts grow.
pub const TIMEOUT_GROWTH_MAX: u64 = 8;

/// The requests that backups have to see proposed before they can find a primary slow.
const SLOWNESS_SAMPLES: u64 = 64;

/// How long an answer may take, milliseconds.
#[must_use]
pub fn bound_ms(f: usize, timeout_ms: u64) -> u64 {
    f as u64 * TIMEOUT_GROWTH_MAX * timeout_ms + GRACE_MS
}

/// The same beside primaries that take up to a timeout for each batch. It is longer only for batches of fewer than eight
/// requests, with which the backups need more than the largest timeout to gather their samples.
pub(crate) fn slow_primary_bound_ms(f: usize, timeout_ms: u64, batch_requests: u64) -> u64 {
    let timeouts = SLOWNESS_SAMPLES.div_ceil(batch_requests).max(TIMEOUT_GROWTH_MAX);
    f as u64 * timeouts * timeout_ms + GRACE_MS
}

/// Whether a request that waits since `since` is overdue. Microseconds; `healed` is when the faults ended.
#[must_use]
pub fn overdue(since: u64, healed: u64, now: u64, bound_ms: u64) -> bool {
    now > since.max(healed) + bound_ms * 1000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_primary_gets_more_time_only_with_small_batches() {
        let bounds = [1, 2, 8, 64].map(|batch| slow_primary_bound_ms(1, 1_000, batch));
        assert_eq!(bounds, [66_000, 34_000, 10_000, 10_000]);
    }

    #[test]
    fn a_request_is_overdue_a_bound_after_it_was_made_or_after_the_faults_ended() {
        let bound = bound_ms(1, 1_000);
        assert_eq!(bound, 10_000);
        assert!(!overdue(0, 5_000_000, 15_000_000, bound));
        assert!(overdue(0, 5_000_000, 15_000_001, bound));
        assert!(!overdue(6_000_000, 5_000_000, 15_000_001, bound));
    }
}
