//! Limits the bytes in flight to what a path holds. Anything more waits in a router's queue, in front of the next vote, and
//! Cubic alone would fill that queue however long it is.

use std::time::{Duration, Instant};

/// So many bytes may always be in flight, since a busy receiver acknowledges late.
const LEAST: u64 = 448 << 10;

/// The limit is this multiple of what has arrived in one round trip, so that it can grow, as in BBR.
const GAIN: u64 = 2;

/// The best round trip is remembered for one to two of these spans.
const MEMORY: Duration = Duration::from_secs(2);

/// The measured product of a path's bandwidth and delay.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    /// The start of the present round trip, and the bytes acknowledged since.
    round: (Instant, u64),
    /// The most bytes of a round trip in the last span and in this one.
    most: [u64; 2],
    span_start: Instant,
}

impl Capacity {
    pub(super) fn new(now: Instant) -> Self {
        Self { round: (now, 0), most: [0; 2], span_start: now }
    }

    /// Counts acknowledged bytes. `shortest` is the shortest round trip ever: a recent one would include this connection's
    /// own queue, and the limit would feed on itself.
    pub(super) fn on_ack(&mut self, now: Instant, bytes: u64, shortest: Duration) {
        if now.saturating_duration_since(self.span_start) >= MEMORY {
            (self.most, self.span_start) = ([self.most[1], 0], now);
        }
        if now.saturating_duration_since(self.round.0) >= shortest {
            self.round = (now, 0);
        }
        self.round.1 += bytes;
        self.most[1] = self.most[1].max(self.round.1);
    }

    /// The most bytes that should be in flight.
    pub(super) fn limit(&self) -> u64 {
        LEAST.max(GAIN * self.most[0].max(self.most[1]))
    }
}
