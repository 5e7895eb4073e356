//! The time that a leader gets for a batch. It grows until the largest request fits, but liars alone cannot raise it.
//!
//! OSDI'99 §4.5.2 doubles the timeout with each view change, without a limit, and its argument for liveness needs that. But then
//! ten crashed primaries in a row would cost 17 minutes, and f liars could make every later failure expensive. So a replica
//! lists the leaders that have let its timer expire. Among f+1 of them one is correct, so the timeout was too short: it
//! doubles.
//!
//! Quick decisions do not lower the timeout, because small requests would then reset it before each new attempt at a large one.
//! It halves only after a long time in which no further leader has failed. No timer pauses while bytes arrive, because a liar can
//! send them arbitrarily slowly.

use crate::common::types::ReplicaId;
use conclave_crypto::{mistake, reached};
use std::collections::BTreeSet;

/// The timeout halves when no further leader has failed for this many timeouts.
const CALM_TIMEOUTS: u64 = 32;

/// The learned timeout of one replica. Its methods take the timeout of the cluster's limits as `base_ms`.
#[derive(Debug, Default)]
pub(super) struct LearnedTimeout {
    /// The timeout, while it is above the base.
    learned_ms: Option<u64>,
    /// The leaders that have failed since the timeout last changed: at most f.
    failed: BTreeSet<ReplicaId>,
    /// When the last of them failed, or the timeout was last halved.
    calm_since_ms: u64,
    /// The voters to which there is no connection.
    pub(super) disconnected: BTreeSet<ReplicaId>,
}

impl LearnedTimeout {
    /// The timeout, which is at least the base.
    pub(super) fn get(&self, base_ms: u64) -> u64 {
        self.learned_ms.map_or(base_ms, |learned_ms| learned_ms.max(base_ms))
    }

    /// The timeout of this leader. A disconnected leader cannot be in the middle of a slow transfer, so it gets the base timeout.
    /// Otherwise a crash after a period of slow links would cost minutes.
    pub(super) fn of_leader(&self, leader: ReplicaId, base_ms: u64) -> u64 {
        if self.is_disconnected(leader) { base_ms } else { self.get(base_ms) }
    }

    /// Notes that this leader has let the timeout expire, and that its view or round is given up.
    pub(super) fn on_failed(&mut self, leader: ReplicaId, f: usize, base_ms: u64, now_ms: u64) {
        if self.is_disconnected(leader) || !self.failed.insert(leader) {
            return;
        }
        self.calm_since_ms = now_ms;
        let has_correct_leader = self.failed.len() > f || mistake!("one-leader-raises-timeout");
        if has_correct_leader && !mistake!("timeout-never-learned") {
            reached!("the learned timeout doubles");
            self.learned_ms = Some(self.get(base_ms).saturating_mul(2));
            self.failed.clear();
        }
    }

    /// Notes that a request was decided after this time.
    pub(super) fn on_decided(&mut self, waited_ms: u64, base_ms: u64) {
        if mistake!("quick-decision-lowers-timeout") && waited_ms <= self.get(base_ms) {
            *self = Self::default();
        }
    }

    /// Forgets old failures, and halves the timeout if it has not been needed for long.
    pub(super) fn tick(&mut self, base_ms: u64, now_ms: u64) {
        if now_ms - self.calm_since_ms >= self.get(base_ms).saturating_mul(CALM_TIMEOUTS) {
            self.learned_ms = self.learned_ms.map(|it| it / 2).filter(|it| *it > base_ms);
            self.failed.clear();
            self.calm_since_ms = now_ms;
        }
    }

    fn is_disconnected(&self, leader: ReplicaId) -> bool {
        self.disconnected.contains(&leader) && !mistake!("crashed-leader-gets-learned-timeout")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE_MS: u64 = 1_000;

    /// The timeout with f = 2, after these leaders have failed at once.
    fn after(leaders: impl IntoIterator<Item = u16>) -> LearnedTimeout {
        let mut timeout =
            LearnedTimeout { disconnected: [ReplicaId(9)].into(), ..LearnedTimeout::default() };
        leaders.into_iter().for_each(|id| timeout.on_failed(ReplicaId(id), 2, BASE_MS, 0));
        timeout
    }

    #[test]
    fn the_timeout_doubles_without_a_limit_for_every_f_plus_one_leaders() {
        assert_eq!(after([0, 1, 0, 1, 0, 1]).get(BASE_MS), BASE_MS, "f liars");
        assert_eq!(after([0, 1, 2]).get(BASE_MS), 2 * BASE_MS);
        assert_eq!(after((0..7).cycle().take(30)).get(BASE_MS), 1_024 * BASE_MS);
    }

    #[test]
    fn a_disconnected_leader_gets_the_base_and_does_not_count() {
        assert_eq!(after([0, 1, 9]).get(BASE_MS), BASE_MS);
        let timeout = after([0, 1, 2]);
        assert_eq!(
            [3, 9].map(|id| timeout.of_leader(ReplicaId(id), BASE_MS)),
            [2 * BASE_MS, BASE_MS]
        );
    }

    #[test]
    fn the_timeout_halves_after_32_calm_timeouts_although_a_liar_keeps_failing() {
        let mut timeout = after(0..6);
        let mut changes = Vec::new();
        for now_ms in (0..600_000).step_by(1_000) {
            let before_ms = timeout.get(BASE_MS);
            timeout.tick(BASE_MS, now_ms);
            timeout.on_failed(ReplicaId(0), 2, BASE_MS, now_ms);
            if timeout.get(BASE_MS) != before_ms {
                changes.push((now_ms, timeout.get(BASE_MS)));
            }
        }
        assert_eq!(changes, [(128_000, 2_000), (192_000, 1_000)]);
    }
}
