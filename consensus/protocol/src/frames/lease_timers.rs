//! Asks replicas how long a lease has left.
//!
//! Each replica has its own timer, so no two replies are equal. The client takes the median of a quorum's, which lies
//! between those of two correct replicas. The question is a stale read:
//!
//! | bytes | operations of the question  | state in the reply                                   |
//! |-------|-----------------------------|------------------------------------------------------|
//! | 9, 8  | the tag of leases, the id   |                                                      |
//! | 1, 8  |                             | whether the lease exists; if so, the milliseconds left |

use crate::kv::call::{LeaseId, Revision};
use crate::outcome::State;
use crate::types::{ReplicaId, Sequence};
use crate::{tagged, wire};
use std::collections::BTreeMap;
use std::time::Duration;

/// The state of a lease that exists, as a client finds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeToLive {
    /// The time to live that was granted.
    pub granted: Duration,
    /// The median of a quorum's timers. It is an estimate; a holder counts from its own last renewal.
    pub remaining: Duration,
    /// Its keys in order, if they were asked for.
    pub keys: Vec<Vec<u8>>,
    /// The revision of the store at the read.
    pub revision: Revision,
}

/// The replies to one question about a lease's timer.
#[derive(Debug)]
pub struct TimerQuery {
    lease: LeaseId,
    height: Sequence,
    /// When the lease ends by each replica's timer, on the caller's clock; `None` if it has ended there.
    ends_ms: BTreeMap<ReplicaId, Option<u64>>,
}

/// The median of a quorum's timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Median {
    /// The lease has so many milliseconds left. At 0 it still exists, until enough replicas have voted to end it.
    Remaining(u64),
    /// The lease has ended.
    Ended,
}

impl TimerQuery {
    /// A query about a lease that a linearizable read has found at this height.
    #[must_use]
    pub fn new(lease: LeaseId, height: Sequence) -> Self {
        Self { lease, height, ends_ms: BTreeMap::new() }
    }

    /// The operations of the question.
    #[must_use]
    pub fn operations(&self) -> Vec<u8> {
        tagged::join(tagged::LEASES, &wire::encode(&self.lease))
    }

    /// The lease that a question asks about, if it asks about a timer.
    #[must_use]
    pub fn lease_in(operations: &[u8]) -> Option<LeaseId> {
        wire::decode(tagged::body(tagged::LEASES, operations)?, wire::FRAME_BYTES_MAX).ok()
    }

    /// Takes a voter's reply. One from below the query's height is ignored, because it may miss a renewal.
    pub fn on_reply(&mut self, replica: ReplicaId, state: &State, now_ms: u64) {
        let remaining_ms = wire::decode::<Option<u64>>(&state.answer, wire::FRAME_BYTES_MAX);
        if let Ok(remaining_ms) = remaining_ms
            && state.height >= self.height
        {
            self.ends_ms.insert(replica, remaining_ms.map(|ms| now_ms.saturating_add(ms)));
        }
    }

    /// The number of replicas whose replies count.
    #[must_use]
    pub fn replies(&self) -> usize {
        self.ends_ms.len()
    }

    /// The result, once a quorum has replied.
    #[must_use]
    pub fn median(&self, quorum: usize, now_ms: u64) -> Option<Median> {
        let mut ends_ms: Vec<_> = self.ends_ms.values().copied().collect();
        ends_ms.sort_unstable();
        let median = ends_ms.get(ends_ms.len() / 2).filter(|_| ends_ms.len() >= quorum)?;
        Some(median.map_or(Median::Ended, |ms| Median::Remaining(ms.saturating_sub(now_ms))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Timestamp;

    fn median(replies: &[(u16, u64, Option<u64>)]) -> Option<Median> {
        let mut query = TimerQuery::new(LeaseId(7), Sequence(5));
        assert_eq!(TimerQuery::lease_in(&query.operations()), Some(LeaseId(7)));
        for (replica, height, remaining_ms) in replies {
            let (height, answer) = (Sequence(*height), wire::encode(remaining_ms));
            let state = State { height, timestamp: Timestamp(0), answer };
            query.on_reply(ReplicaId(*replica), &state, 100);
        }
        query.median(3, 150)
    }

    #[test]
    fn one_liar_cannot_move_the_time_beyond_the_timers_of_correct_replicas() {
        let with = |lie| median(&[(0, 5, Some(4_000)), (1, 6, Some(4_100)), (2, 5, lie)]);
        assert_eq!(with(Some(u64::MAX)), Some(Median::Remaining(4_050)));
        assert_eq!(with(Some(0)), Some(Median::Remaining(3_950)));
        assert_eq!(with(None), Some(Median::Remaining(3_950)));
        assert_eq!(median(&[(0, 6, None), (1, 6, None), (2, 5, Some(9))]), Some(Median::Ended));
    }

    #[test]
    fn neither_a_second_reply_nor_one_that_may_miss_a_renewal_makes_a_quorum() {
        assert_eq!(median(&[(0, 5, Some(1)), (1, 5, Some(1)), (1, 5, Some(1))]), None);
        assert_eq!(median(&[(0, 5, Some(1)), (1, 5, Some(1)), (2, 4, Some(1))]), None);
    }
}
