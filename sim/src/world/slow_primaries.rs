//! The part of a client's wait that a slow primary excuses.
//!
//! PBFT's backups find a primary slow only after they have timed 64 requests, and it may take nearly a timeout for each
//! batch. With batches of fewer than eight requests that is more than [`crate::check::liveness::bound_ms`] allows for a primary.
//! So each such attacker has the difference to spend, once in a run, while it leads and the ledger grows.

use crate::check::liveness::TIMEOUT_GROWTH_MAX;
use crate::fabric::chronicle::Chronicle;
use std::collections::BTreeMap;

/// The requests that backups have to see proposed before they can find a primary slow.
const SAMPLES: u64 = 64;

/// The traitors that delay their proposals, and when they led after the healing. Times are microseconds.
pub(crate) struct SlowPrimaries {
    /// The time that each one has spent.
    spent: BTreeMap<u16, u64>,
    /// The start and the end of each excused span.
    spans: Vec<(u64, u64)>,
}

impl SlowPrimaries {
    pub(crate) fn new(ids: impl Iterator<Item = u16>) -> Self {
        Self { spent: ids.map(|id| (id, 0)).collect(), spans: Vec::new() }
    }

    /// Notes that this replica led from then until now.
    pub(crate) fn led(&mut self, leader: u16, from: u64, now: u64, chronicle: &Chronicle) {
        let Some(spent) = self.spent.get_mut(&leader) else { return };
        let limits = &chronicle.roster.configuration.limits;
        let timeout = chronicle.longest_timeout_ms * 1000;
        let batches = SAMPLES.div_ceil(limits.batch_requests_max.into());
        let left = (batches.saturating_sub(TIMEOUT_GROWTH_MAX) * timeout).saturating_sub(*spent);
        let to = now.min(from + left).min(chronicle.grew_at + timeout);
        if to > from {
            *spent += to - from;
            self.spans.push((from, to));
        }
    }

    /// The milliseconds that do not count in a wait that began at `since`.
    pub(crate) fn excused_ms(&self, since: u64) -> u64 {
        self.spans.iter().map(|(from, to)| to.saturating_sub(since.max(*from))).sum::<u64>() / 1000
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::genesis;
    use conclave_engines::pbft::Pbft;
    use conclave_protocol::membership::Limits;

    const SECOND: u64 = 1_000_000;

    /// Each leader leads for a second, which is the timeout, and r3 is slow. The ledger grows until `last_block`.
    fn after(leaders: &[u16], batch_requests_max: u32, last_block: u64) -> SlowPrimaries {
        let limits =
            Limits { batch_requests_max, view_change_timeout_ms: 1_000, ..Limits::default() };
        let mut chronicle = Chronicle::new(&genesis::<Pbft>(4, 1, limits));
        let mut slow = SlowPrimaries::new([3].into_iter());
        for (at, leader) in (0..).zip(leaders) {
            chronicle.grew_at = last_block.min(at * SECOND);
            slow.led(*leader, at * SECOND, (at + 1) * SECOND, &chronicle);
        }
        slow
    }

    #[test]
    fn a_wait_is_excused_only_while_the_attacker_leads() {
        let slow = after(&[2, 2, 3, 3, 3, 0, 0], 1, u64::MAX);
        assert_eq!([0, 4, 5].map(|since| slow.excused_ms(since * SECOND)), [3_000, 1_000, 0]);
    }

    #[test]
    fn an_attacker_that_is_never_replaced_is_excused_only_for_the_samples() {
        let excused = [1, 2, 8, 64].map(|batch| after(&[3; 100], batch, u64::MAX).excused_ms(0));
        assert_eq!(excused, [56_000, 24_000, 0, 0]);
    }

    #[test]
    fn a_stall_is_excused_only_for_a_timeout() {
        assert_eq!(after(&[3; 40], 1, 5 * SECOND).excused_ms(5 * SECOND), 1_000);
    }
}
