//! Holds new requests back while earlier ones have timed out.
//!
//! A session resends each request until it is answered, also after its caller has given up. During an outage every
//! retry would add one more, until the resends exhaust the abuse budget that all processes of the home share.

use conclave_consensus::execution::kv::call::Call;
use std::sync::LazyLock;

/// The overdue requests after which all others wait. A key has up to 256 sessions, and the budget to resend about a
/// thousand requests.
const OVERDUE_MAX: usize = 4;

/// The size of a request that replicas accept whatever their limits are. A larger one may never be answered, because
/// the limit has fallen, so nothing may wait for it.
const ALWAYS_ACCEPTED_BYTES: usize = 2_048;

/// The number of a session's requests that have timed out since its last answer.
#[derive(Default)]
pub(super) struct Overdue(usize);

impl Overdue {
    pub(super) fn on_timeout(&mut self, request_bytes: usize) {
        self.0 += usize::from(request_bytes <= ALWAYS_ACCEPTED_BYTES);
    }

    /// Whether a request has to wait for the session's next answer. Barriers wait first, because a watch takes one after
    /// another, and would leave no room for a renewal.
    pub(super) fn holds_back(&self, operations: &[u8]) -> bool {
        static BARRIER: LazyLock<Vec<u8>> = LazyLock::new(|| Call::Barrier.encode());
        self.0 >= OVERDUE_MAX || (self.0 > 0 && operations == *BARRIER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_consensus::execution::kv::call::Put;

    /// Whether a barrier and a put wait after so many requests of this size have timed out.
    fn held_after(timeouts: usize, request_bytes: usize) -> [bool; 2] {
        let mut overdue = Overdue::default();
        (0..timeouts).for_each(|_| overdue.on_timeout(request_bytes));
        [Call::Barrier, Put::new("k", "v").into()].map(|call| overdue.holds_back(&call.encode()))
    }

    #[test]
    fn barriers_wait_after_one_timeout_and_all_requests_after_four() {
        let held = [0, 1, 3, 4].map(|timeouts| held_after(timeouts, 2_048));
        assert_eq!(held, [[false, false], [true, false], [true, false], [true, true]]);
    }

    #[test]
    fn nothing_waits_for_requests_that_may_exceed_a_lowered_limit() {
        assert_eq!(held_after(100, 2_049), [false, false]);
    }
}
