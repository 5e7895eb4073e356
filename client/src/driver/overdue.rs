//! Holds new requests back while earlier ones are overdue.
//!
//! A session resends each request until it is answered, also after its caller has given up. During an outage every
//! retry would add one more, until the resends exhaust the abuse budget that all processes of the home share.

use conclave_consensus::common::bundle::BUNDLE_PATH_BYTES_MAX;
use conclave_consensus::execution::kv::call::Call;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// The time after which a request is overdue, even if its caller waits longer.
const OVERDUE_AFTER: Duration = Duration::from_secs(4);

/// The overdue requests after which all others wait. It lets all 256 sessions of a key retry one request after another
/// within the key's budget, which is about a thousand requests.
const OVERDUE_MAX: usize = 4;

/// The requests that a session has taken since its last answer; at most a window of them.
#[derive(Default)]
pub(super) struct Unanswered(Vec<Sent>);

struct Sent {
    overdue_at: Instant,
    bytes: usize,
}

/// The new requests that wait for the session's next answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hold {
    Nothing,
    /// These wait first, because a watch takes one after another, and would leave no room for a renewal.
    Barriers,
    Everything,
}

impl Unanswered {
    pub(super) fn add(&mut self, request_bytes: usize, now: Instant, deadline: Instant) {
        let overdue_at = deadline.min(now + OVERDUE_AFTER);
        self.0.push(Sent { overdue_at, bytes: request_bytes + BUNDLE_PATH_BYTES_MAX });
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// A request above the limit does not count: the limit has fallen since it was sent, so it may never be answered.
    pub(super) fn hold(&self, now: Instant, request_bytes_max: usize) -> Hold {
        let counts = |sent: &&Sent| sent.overdue_at <= now && sent.bytes <= request_bytes_max;
        match self.0.iter().filter(counts).count() {
            0 => Hold::Nothing,
            1..OVERDUE_MAX => Hold::Barriers,
            _ => Hold::Everything,
        }
    }
}

impl Hold {
    pub(super) fn covers(self, operations: &[u8]) -> bool {
        static BARRIER: LazyLock<Vec<u8>> = LazyLock::new(|| Call::Barrier.encode());
        match self {
            Self::Nothing => false,
            Self::Barriers => operations == *BARRIER,
            Self::Everything => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hold at this second, after requests of 2,000 bytes with these timeouts.
    fn hold(timeouts_s: &[u64], second: u64, request_bytes_max: usize) -> Hold {
        let (start, mut unanswered) = (Instant::now(), Unanswered::default());
        let at = |second| start + Duration::from_secs(second);
        timeouts_s.iter().for_each(|timeout| unanswered.add(2_000, start, at(*timeout)));
        unanswered.hold(at(second), request_bytes_max)
    }

    #[test]
    fn barriers_wait_for_one_overdue_request_and_all_requests_for_four() {
        let holds = [0, 1, 3, 4].map(|second| hold(&[1, 2, 3, 3_600], second, 4_096));
        assert_eq!(holds, [Hold::Nothing, Hold::Barriers, Hold::Barriers, Hold::Everything]);
    }

    #[test]
    fn nothing_waits_for_requests_that_exceed_a_lowered_limit_with_their_bundle_path() {
        assert_eq!(hold(&[1; 8], 60, 2_048), Hold::Nothing);
    }
}
