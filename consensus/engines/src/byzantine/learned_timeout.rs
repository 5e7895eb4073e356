//! The time that a leader gets for a batch. It doubles until a correct leader succeeds, but liars alone cannot raise it.
//!
//! This is the last resort. A leader that sends a large request [earns](Core::earns_time) the time for it, but a slow disk sends no
//! bytes, and a link may be slower than the minimum rate.
//!
//! OSDI'99 §4.5.2 doubles the timeout with each view change, without a limit, and its argument for liveness needs that. But then
//! ten crashed primaries in a row would cost 17 minutes, and f liars could make every later failure expensive. So a replica
//! lists the leaders that have let its timer expire. Among f+1 of them one is correct, so the timeout was too short: it
//! doubles.
//!
//! An outage doubles it too, and should not slow down the next failover. So once nothing has waited long for a while, the timeout
//! falls to what was needed meanwhile. After a slow transfer it does not, because small requests would then reset it before each new
//! attempt at a large one: it only halves, after a long time in which no further leader has failed.

use super::{Core, Hooks};
use conclave_crypto::{mistake, reached};
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeSet;

/// The timeout halves when no further leader has failed for this many timeouts.
const CALM_TIMEOUTS: u64 = 32;

/// A disturbance is over when nothing has waited long for this many base timeouts.
const RECOVERY_TIMEOUTS: u64 = 10;

/// The learned timeout of one replica. Its methods take [`Core::base_timeout_ms`] as `base_ms`.
#[derive(Debug, Default)]
pub(super) struct LearnedTimeout {
    /// The timeout, while it is above the base.
    learned_ms: Option<u64>,
    /// The leaders that have failed since the timeout last changed: at most f.
    failed: BTreeSet<ReplicaId>,
    /// When the last of them failed, or the timeout was last halved.
    calm_since_ms: u64,
    /// When a transfer was last too slow for the base timeout.
    last_slow_ms: Option<u64>,
    /// Since when every wait would have fitted twice into half of the timeout, and the longest of these waits.
    quick_since_ms: u64,
    longest_wait_ms: u64,
    /// When this replica last waited for nothing.
    idle_ms: u64,
    /// The voters to which there is no connection.
    pub(super) disconnected: BTreeSet<ReplicaId>,
}

impl<E: Hooks> Core<E> {
    /// Shows the learned timeout how long things take at present. `waits` says whether agreement waits for messages of the peers.
    pub(super) fn tick_recovery(engine: &mut E, waits: bool) {
        let clock_ms = engine.request_clock();
        let core = engine.core_mut();
        let (base_ms, now_ms) = (core.base_timeout_ms(), core.now_ms);
        if core.fetcher.is_link_slow_for(base_ms) {
            core.timeout.last_slow_ms = Some(now_ms);
        }
        if !waits && core.queue.is_empty() {
            core.timeout.idle_ms = now_ms;
        }
        // The request clock is paused during a view change.
        let stalled_ms = now_ms - core.timeout.idle_ms.max(core.delivered_ms);
        let oldest_ms = core.queue.oldest_arrival_ms().map_or(0, |it| clock_ms.saturating_sub(it));
        core.timeout.on_wait(stalled_ms.max(oldest_ms), base_ms, now_ms);
    }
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

    /// Forgets old failures, and halves the timeout if it has not been needed for long.
    pub(super) fn tick(&mut self, base_ms: u64, now_ms: u64) {
        if now_ms - self.calm_since_ms >= self.get(base_ms).saturating_mul(CALM_TIMEOUTS) {
            self.learned_ms = self.learned_ms.map(|it| it / 2).filter(|it| *it > base_ms);
            self.failed.clear();
            self.calm_since_ms = now_ms;
        }
    }

    /// Notes the longest present wait. Lowers the timeout if a disturbance is over.
    fn on_wait(&mut self, wait_ms: u64, base_ms: u64, now_ms: u64) {
        let timeout_ms = self.get(base_ms);
        self.last_slow_ms.take_if(|it| now_ms - *it >= timeout_ms.saturating_mul(CALM_TIMEOUTS));
        self.longest_wait_ms = self.longest_wait_ms.max(wait_ms);
        let is_quick = wait_ms <= timeout_ms / 4 && self.last_slow_ms.is_none();
        let is_over = is_quick
            && now_ms - self.quick_since_ms >= RECOVERY_TIMEOUTS * base_ms
            && !mistake!("timeout-outlasts-its-cause");
        if is_over && self.learned_ms.is_some() {
            reached!("the learned timeout falls after a disturbance");
            let factor = (2 * self.longest_wait_ms).div_ceil(base_ms).next_power_of_two();
            self.learned_ms = (factor > 1).then_some(timeout_ms.min(factor * base_ms));
        }
        if is_over || !is_quick {
            (self.quick_since_ms, self.longest_wait_ms) = (now_ms, 0);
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
    fn ten_quick_seconds_lower_the_timeout_to_what_they_needed_unless_a_link_was_slow() {
        for (wait_ms, last_slow_ms, expected_ms) in
            [(0, None, 1_000), (1_200, None, 4_000), (9_000, None, 32_000), (0, Some(0), 32_000)]
        {
            let mut timeout = LearnedTimeout { last_slow_ms, ..after((0..7).cycle().take(15)) };
            timeout.on_wait(wait_ms, BASE_MS, 9_999);
            assert_eq!(timeout.get(BASE_MS), 32_000);
            timeout.on_wait(0, BASE_MS, 10_000);
            assert_eq!(timeout.get(BASE_MS), expected_ms, "after a wait of {wait_ms} ms");
        }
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
