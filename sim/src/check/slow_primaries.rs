//! The part of a client's wait that a slow primary excuses.
//!
//! PBFT's backups find a primary slow only after they have timed 64 requests, and it may take nearly a timeout for each
//! batch. With batches of fewer than eight requests that is more than [`super::liveness::bound_ms`] allows for a primary.
//! So each such attacker has the difference to spend, once in a run and only while it leads.

use super::liveness::TIMEOUT_GROWTH_MAX;
use std::collections::BTreeMap;

/// The requests that backups have to see proposed before they can find a primary slow.
const SAMPLES: u64 = 64;

/// The traitors that delay their proposals, and when they led after the healing. Times are microseconds.
pub(crate) struct SlowPrimaries {
    /// The time that each one may still spend.
    allowances: BTreeMap<u16, u64>,
    /// The start and the end of each excused span.
    spans: Vec<(u64, u64)>,
}

impl SlowPrimaries {
    pub(crate) fn new(ids: impl Iterator<Item = u16>, timeout: u64, batch_requests: u64) -> Self {
        let timeouts = SAMPLES.div_ceil(batch_requests).saturating_sub(TIMEOUT_GROWTH_MAX);
        Self { allowances: ids.map(|id| (id, timeouts * timeout)).collect(), spans: Vec::new() }
    }

    /// Notes that this replica led between these times.
    pub(crate) fn led(&mut self, leader: u16, from: u64, to: u64) {
        if let Some(allowance) = self.allowances.get_mut(&leader).filter(|it| **it > 0) {
            let spent = (to - from).min(*allowance);
            *allowance -= spent;
            self.spans.push((from, from + spent));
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
    use std::iter::once;

    const SECOND: u64 = 1_000_000;

    #[test]
    fn a_wait_is_excused_only_while_the_attacker_leads() {
        let mut slow = SlowPrimaries::new(once(3), SECOND, 1);
        slow.led(2, 0, 4 * SECOND);
        slow.led(3, 4 * SECOND, 9 * SECOND);
        slow.led(0, 9 * SECOND, 20 * SECOND);
        assert_eq!([0, 7, 9].map(|since| slow.excused_ms(since * SECOND)), [5_000, 2_000, 0]);
    }

    #[test]
    fn an_attacker_that_is_never_replaced_is_excused_only_for_the_samples() {
        let excused = [1, 2, 8, 64].map(|batch_requests| {
            let mut slow = SlowPrimaries::new(once(0), SECOND, batch_requests);
            (0..100).for_each(|at| slow.led(0, at * SECOND, (at + 1) * SECOND));
            slow.excused_ms(0)
        });
        assert_eq!(excused, [56_000, 24_000, 0, 0]);
    }
}
