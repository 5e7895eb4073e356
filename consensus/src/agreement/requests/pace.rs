//! How many bytes of batches a primary may have proposed and undecided.
//!
//! If a batch takes as long on the network as replicas wait before they suspect the primary, the primary loses its
//! place, and the next one fares no better. So a primary limits the bytes that are under way to what the network and
//! the disks handle in a part of the timeout. It finds this allowance as TCP finds its congestion window (RFC 5681). A
//! batch that took longer than half of the timeout halves it. While batches make use of the allowance, each one that
//! took less than a quarter of the timeout doubles it, and each slower one raises it a little. Without this small step
//! a primary whose batches once took too long would stay at the minimum wherever distance or a busy machine alone takes
//! a quarter of the timeout.

/// The smallest allowance, bytes.
const LEAST: usize = 16 << 10;

/// The allowance of one primary.
#[derive(Clone, Debug)]
pub struct Pace {
    allowed: usize,
    most: usize,
    /// When the allowance was last halved. A batch that was proposed before does not halve it again.
    halved_ms: u64,
}

impl Pace {
    /// An allowance for batches of at most `batch_bytes_max` bytes, `in_flight_max` at a time. It begins with a quarter
    /// of one batch.
    #[must_use]
    pub fn new(batch_bytes_max: u32, in_flight_max: u64) -> Self {
        let batch = batch_bytes_max as usize;
        let most = batch.saturating_mul(usize::try_from(in_flight_max).unwrap_or(usize::MAX));
        Self { allowed: (batch / 4).max(LEAST), most: most.max(LEAST), halved_ms: 0 }
    }

    /// How many bytes the next batch may hold while `on_their_way` bytes are under way. With none under way it may hold
    /// one request of any size.
    #[must_use]
    pub fn room(&self, on_their_way: usize) -> usize {
        self.allowed.saturating_sub(on_their_way)
    }

    /// Adapts the allowance to a batch that was proposed at `proposed_ms` and is decided now. `on_their_way` bytes were
    /// under way, this batch included.
    pub fn decided(&mut self, proposed_ms: u64, now_ms: u64, on_their_way: usize, timeout_ms: u64) {
        let took = now_ms.saturating_sub(proposed_ms);
        if took > timeout_ms / 2 {
            if proposed_ms >= self.halved_ms {
                self.give_way(now_ms);
            }
        } else if on_their_way >= self.allowed / 2 {
            let more = if took < timeout_ms / 4 { self.allowed } else { LEAST };
            self.allowed = (self.allowed + more).min(self.most);
        }
    }

    /// Halves the allowance, because nothing was decided, or too slowly.
    pub fn give_way(&mut self, now_ms: u64) {
        self.allowed = (self.allowed / 2).max(LEAST);
        self.halved_ms = now_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn the_allowance_grows_while_batches_use_it_and_are_decided_quickly() {
        let mut pace = Pace::new(4 << 20, 8);
        assert_eq!(pace.room(0), MIB);
        pace.decided(0, 100, MIB / 4, 1_000);
        assert_eq!(pace.room(0), MIB, "small batches say nothing of larger ones");
        for _ in 0..9 {
            pace.decided(0, 100, pace.room(0), 1_000);
        }
        assert_eq!((pace.room(0), pace.room(MIB)), (32 * MIB, 31 * MIB));
    }

    #[test]
    fn slow_batches_of_one_flight_halve_the_allowance_once() {
        let mut pace = Pace::new(4 << 20, 8);
        for _ in 0..5 {
            pace.decided(0, 600, MIB, 1_000);
        }
        assert_eq!(pace.room(0), MIB / 2);
        pace.decided(600, 1_200, MIB / 2, 1_000);
        assert_eq!(pace.room(0), MIB / 4);
        pace.decided(1_200, 1_600, MIB / 4, 1_000);
        assert_eq!(pace.room(0), MIB / 4 + LEAST, "a batch neither slow nor quick adds a little");
        for round in 2..99 {
            pace.give_way(round * 1_000);
        }
        assert_eq!(pace.room(0), LEAST);
        assert_eq!(pace.room(MIB), 0);
    }

    #[test]
    fn the_allowance_recovers_even_where_every_batch_takes_long() {
        let mut pace = Pace::new(4 << 20, 8);
        for round in 0..99 {
            pace.give_way(round * 1_000);
        }
        for _ in 0..64 {
            pace.decided(100_000, 100_300, pace.room(0), 1_000);
        }
        assert_eq!(pace.room(0), LEAST * 65);
    }
}
