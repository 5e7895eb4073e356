//! Divides the executor's time between reads and the tasks that wait for it, such as blocks.

use std::time::{Duration, Instant};

/// Time for which reads are answered before blocks that wait are executed.
const TURN: Duration = Duration::from_millis(2);

/// Reads that take this long, as an application's query may, get at most a quarter of the time while blocks wait.
const LONG_TURN: Duration = Duration::from_millis(4);

/// The reads' share of the executor.
#[derive(Debug, Default)]
pub(crate) struct ReadShare {
    /// After a long turn, further reads wait until then as long as there are other tasks.
    yields_until: Option<Instant>,
}

impl ReadShare {
    /// Whether reads may begin a turn.
    pub(super) fn has_turn(&mut self, now: Instant, others_wait: impl FnOnce() -> bool) -> bool {
        self.yields_until.take_if(|until| now >= *until || !others_wait());
        self.yields_until.is_none()
    }

    /// Ends the turn if its time is up, and returns whether it did.
    pub(super) fn ends_turn(&mut self, began: Instant, now: Instant) -> bool {
        let taken = now - began;
        self.yields_until = (taken >= LONG_TURN).then(|| now + 3 * taken);
        taken >= TURN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The milliseconds of 1,200 that endless reads get. Between their turns, a millisecond goes to other tasks.
    fn reading_ms(read_ms: u64, others_wait: bool) -> u64 {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let (mut share, mut now, mut reading) = (ReadShare::default(), 0, 0);
        while now < 1_200 {
            if share.has_turn(at(now), || others_wait) {
                let began = now;
                now += read_ms;
                while !share.ends_turn(at(began), at(now)) {
                    now += read_ms;
                }
                reading += now - began;
            }
            now += u64::from(others_wait);
        }
        reading
    }

    #[test]
    fn long_queries_get_a_quarter_of_the_time_while_blocks_wait() {
        assert_eq!(reading_ms(10, true), 300);
        assert_eq!(reading_ms(10, false), 1_200);
        assert_eq!(reading_ms(1, true), 800, "short reads only take turns");
    }
}
