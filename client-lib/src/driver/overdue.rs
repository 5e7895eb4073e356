//! Holds new requests back while earlier ones are overdue.
//!
//! A session resends each request until it is answered, also after its caller has given up. During an outage every
//! retry would add one more, until the resends exhaust the abuse budget that all processes of the home share.

use conclave_consensus::common::bundle::BUNDLE_PATH_BYTES_MAX;
use conclave_consensus::execution::kv::call::{Call, LeaseCall};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// The time after which a request is overdue, even if its caller waits longer.
const OVERDUE_AFTER: Duration = Duration::from_secs(4);

/// The overdue requests after which others wait: about the share of one of 256 sessions in the budget of their key.
const OVERDUE_MAX: usize = 4;

/// The requests that a session has taken since its last answer; at most a window of them.
#[derive(Default)]
pub(super) struct Unanswered(Vec<Sent>);

struct Sent {
    kind: Kind,
    overdue_at: Instant,
    bytes: usize,
}

/// The kinds of requests that are held back at different times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Barrier,
    Renewal,
    Other,
}

/// The new requests that wait for the session's next answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hold {
    Nothing,
    /// These wait first, because a watch takes one after another, and would leave no room for other requests.
    Barriers,
    /// No renewal is overdue yet. One that waited would need a second round after the outage, which can cost its lease.
    AllButRenewals,
    Everything,
}

impl Unanswered {
    pub(super) fn add(
        &mut self,
        kind: Kind,
        request_bytes: usize,
        now: Instant,
        deadline: Instant,
    ) {
        let overdue_at = deadline.min(now + OVERDUE_AFTER);
        self.0.push(Sent { kind, overdue_at, bytes: request_bytes + BUNDLE_PATH_BYTES_MAX });
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// A request above the limit does not count: the limit has fallen since it was sent, so it may never be answered.
    pub(super) fn hold(&self, now: Instant, request_bytes_max: usize) -> Hold {
        let counts = |sent: &&Sent| sent.overdue_at <= now && sent.bytes <= request_bytes_max;
        let mut overdue = self.0.iter().filter(counts);
        match overdue.clone().count() {
            0 => Hold::Nothing,
            1..OVERDUE_MAX => Hold::Barriers,
            _ if overdue.any(|sent| sent.kind == Kind::Renewal) => Hold::Everything,
            _ => Hold::AllButRenewals,
        }
    }
}

impl Kind {
    /// Looks only at the first bytes, since decoding each request would cost a copy of its values.
    pub(super) fn of(operations: &[u8]) -> Self {
        static BARRIER: LazyLock<Vec<u8>> = LazyLock::new(|| Call::Barrier.encode());
        static RENEWAL: LazyLock<Vec<u8>> =
            LazyLock::new(|| Call::Lease(LeaseCall::Renew(Vec::new())).encode());
        let before_count = &RENEWAL[..RENEWAL.len() - size_of::<u64>()];
        if operations == *BARRIER {
            Self::Barrier
        } else if operations.starts_with(before_count) {
            Self::Renewal
        } else {
            Self::Other
        }
    }
}

impl Hold {
    pub(super) fn covers(self, operations: &[u8]) -> bool {
        match self {
            Self::Nothing => false,
            Self::Barriers => Kind::of(operations) == Kind::Barrier,
            Self::AllButRenewals => Kind::of(operations) != Kind::Renewal,
            Self::Everything => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_consensus::execution::kv::call::LeaseId;

    /// The hold at this second, after requests of 2,000 bytes with these timeouts.
    fn hold(timeouts_s: &[u64], second: u64, request_bytes_max: usize) -> Hold {
        let (start, mut unanswered) = (Instant::now(), Unanswered::default());
        let at = |second| start + Duration::from_secs(second);
        timeouts_s
            .iter()
            .for_each(|timeout| unanswered.add(Kind::Other, 2_000, start, at(*timeout)));
        unanswered.hold(at(second), request_bytes_max)
    }

    #[test]
    fn barriers_wait_for_one_overdue_request_and_other_requests_for_four() {
        let holds = [0, 1, 3, 4].map(|second| hold(&[1, 2, 3, 3_600], second, 4_096));
        assert_eq!(holds, [Hold::Nothing, Hold::Barriers, Hold::Barriers, Hold::AllButRenewals]);
    }

    #[test]
    fn a_renewal_waits_only_if_another_is_overdue() {
        let [renewal, revocation] =
            [LeaseCall::Renew(vec![LeaseId(7); 300]), LeaseCall::Revoke(LeaseId(7))]
                .map(|call| Call::Lease(call).encode());
        let (now, mut unanswered) = (Instant::now(), Unanswered::default());
        (0..4).for_each(|_| unanswered.add(Kind::of(&revocation), 100, now, now));
        let hold = unanswered.hold(now, 4_096);
        assert!(hold.covers(&revocation) && !hold.covers(&renewal));
        unanswered.add(Kind::of(&renewal), 100, now, now);
        assert!(unanswered.hold(now, 4_096).covers(&renewal));
    }

    #[test]
    fn nothing_waits_for_requests_that_exceed_a_lowered_limit_with_their_bundle_path() {
        assert_eq!(hold(&[1; 8], 60, 2_048), Hold::Nothing);
    }
}
