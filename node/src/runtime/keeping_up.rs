//! Tells whether a voter keeps up, whatever may hold it back: it does if it is where this replica was a while ago.

use conclave_protocol::types::Sequence;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// How many seconds a voter may be behind. Peers report their heights once a second.
const LAG_MAX_S: usize = 10;

/// The heights that a voter has to have reached.
#[derive(Clone, Copy, Default)]
pub(crate) struct DueHeights {
    /// For a peer: what this replica had executed.
    pub(crate) executed: Sequence,
    /// For this replica: what it knew to be decided.
    pub(crate) decided: Sequence,
}

/// This replica's heights in each of the last seconds.
#[derive(Default)]
pub(crate) struct KeepingUp(VecDeque<(Instant, DueHeights)>);

impl KeepingUp {
    /// Notes the present heights, and returns those that are due.
    pub(crate) fn tick(&mut self, present: DueHeights, now: Instant) -> DueHeights {
        if self.0.front().is_none_or(|(noted, _)| now >= *noted + Duration::from_secs(1)) {
            self.0.truncate(LAG_MAX_S);
            self.0.push_front((now, present));
        }
        self.0.get(LAG_MAX_S).map(|(_, due)| *due).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_height_is_due_ten_seconds_after_this_replica_has_reached_it() {
        let (mut heights, start) = (KeepingUp::default(), Instant::now());
        for tick in 0..300_u64 {
            let present = DueHeights { executed: Sequence(tick / 10), ..DueHeights::default() };
            let due = heights.tick(present, start + Duration::from_millis(100 * tick));
            assert_eq!(due.executed.0, (tick / 10).saturating_sub(10));
        }
    }
}
