//! The liar about time.
//!
//! Tries: proposes timestamps at the edge of the window that the others accept, which drags the ledger's clock away
//! from theirs, and later timestamps outside that window.
//! Stopped by: a fresh proposal's timestamp has to lie within a window around the receiver's clock, which bounds the
//! drift; the ledger's time never goes back; and safety rests on no clock.

use super::{Adversary, Attack, Make, TraitorContext};

pub(super) fn attack() -> Attack {
    Attack {
        name: "clock-liar",
        tries: "proposes times at the edge of the window, then far beyond it",
        make: Make::Replica(|random| Box::new(ClockLiar { until_ms: random.between(100, 1_500) })),
    }
}

struct ClockLiar {
    /// Until then its clock stands at the edge of the window.
    until_ms: u64,
}

impl Adversary for ClockLiar {
    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        let window = context.genesis.limits.clock_window_ms as i64;
        if context.now_ms < self.until_ms {
            return context.set_clock(window - 250);
        }
        if context.random.chance(50) {
            let skews =
                [window + 1, -window - 1, 3_600_000, -3_600_000, i64::MAX / 2, window - 250];
            let skew = *context.random.pick(&skews);
            context.set_clock(skew);
        }
    }
}
