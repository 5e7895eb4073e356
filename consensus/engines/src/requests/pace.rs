//! How many bytes of batches a leader may have proposed and undecided.
//!
//! If a batch takes as long on the network as replicas wait before they suspect the leader, the leader loses its
//! place, and the next one fares no better. So a leader limits the bytes in flight to what the network and the disks handle in
//! a part of the timeout. It finds this allowance as TCP finds its congestion window (RFC 5681), and begins with the minimum. A
//! batch that took longer than half of the timeout halves it. While batches make use of the allowance, it doubles if twice the
//! bytes would still take less than that, and otherwise rises a little.
//!
//! A request above the allowance cannot be split, so it is proposed anyway. If its batch is given up, the bytes still occupy the
//! links, and further attempts would pile up behind it. So the leader proposes no large request until a quorum has acknowledged
//! that batch.

use crate::links::Links;
use conclave_crypto::reached;
use conclave_protocol::in_flight::Payload;
use conclave_protocol::membership::Membership;
use conclave_protocol::message::Batch;
use conclave_protocol::size::{LARGE_BYTES, Size};
use conclave_protocol::types::{ReplicaId, Sequence};

/// The smallest allowance, bytes.
const LEAST: usize = LARGE_BYTES;

/// The allowance of one leader.
#[derive(Clone, Debug)]
pub(crate) struct Pace {
    allowed: usize,
    most: usize,
    /// When the allowance was last halved. A batch that was proposed before does not halve it again.
    halved_ms: u64,
    /// The least time that a batch has taken. It is due to distance and disks, and does not grow with the bytes.
    quickest_ms: u64,
    /// The last large batch that was given up, until a quorum has acknowledged it.
    given_up: Option<Payload>,
}

impl Pace {
    /// An allowance for batches of at most `batch_bytes_max` bytes, `in_flight_max` at a time.
    #[must_use]
    pub(crate) fn new(batch_bytes_max: u32, in_flight_max: u64) -> Self {
        let batch = batch_bytes_max as usize;
        let most = batch.saturating_mul(usize::try_from(in_flight_max).unwrap_or(usize::MAX));
        Self {
            allowed: LEAST,
            most: most.max(LEAST),
            halved_ms: 0,
            quickest_ms: u64::MAX,
            given_up: None,
        }
    }

    /// How many bytes the next batch may hold while `on_their_way` bytes are in flight. Unless the result is 0, the batch may
    /// hold one request of any size.
    #[must_use]
    pub(crate) fn room(&self, on_their_way: usize) -> usize {
        self.allowed.saturating_sub(on_their_way)
    }

    /// Adapts the allowance to a batch that was proposed at `proposed_ms` and is decided now. `on_their_way` bytes were
    /// in flight, this batch included.
    pub(crate) fn decided(
        &mut self,
        proposed_ms: u64,
        now_ms: u64,
        on_their_way: usize,
        timeout_ms: u64,
    ) {
        let took_ms = now_ms.saturating_sub(proposed_ms);
        self.quickest_ms = self.quickest_ms.min(took_ms);
        if took_ms > timeout_ms / 2 {
            if proposed_ms >= self.halved_ms {
                self.give_way(now_ms);
            }
        } else if on_their_way >= self.allowed / 2 {
            let doubled_ms = took_ms + (took_ms - self.quickest_ms);
            let more = if doubled_ms < timeout_ms / 2 { self.allowed } else { LEAST };
            self.allowed = (self.allowed + more).min(self.most);
        }
    }

    /// Halves the allowance, because a batch was decided too slowly.
    pub(crate) fn give_way(&mut self, now_ms: u64) {
        self.allowed = (self.allowed / 2).max(LEAST);
        self.halved_ms = now_ms;
    }

    /// Begins again with the minimum, because a view or round has failed. `undecided` are this leader's batches, in order.
    pub(crate) fn restart<'a>(
        &mut self,
        undecided: impl IntoIterator<Item = (Sequence, &'a Batch)>,
    ) {
        (self.allowed, self.quickest_ms) = (LEAST, u64::MAX);
        let large =
            undecided.into_iter().filter(|(_, it)| Size::of_bytes(it.bytes().len()) == Size::Large);
        self.given_up =
            large.last().map(|(slot, batch)| Payload::batch(slot, batch)).or(self.given_up);
    }

    /// Returns whether large requests have to wait, because no quorum has acknowledged the batch that `leader` gave up.
    pub(crate) fn awaits_acknowledgements(
        &mut self,
        links: &dyn Links,
        leader: ReplicaId,
        voters: &Membership,
    ) -> bool {
        self.given_up.take_if(|batch| {
            let is_free = |id: &ReplicaId| *id == leader || !links.is_in_flight(*id, batch);
            voters.ids().filter(is_free).count() >= voters.sizes().quorum()
        });
        if self.given_up.is_some() {
            reached!("large requests wait until a batch that was given up has left");
        }
        self.given_up.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// A pace whose quickest batch took no time, with an allowance of 1 MiB.
    fn grown() -> Pace {
        let mut pace = Pace::new(4 << 20, 8);
        for _ in 0..6 {
            pace.decided(0, 0, pace.room(0), 1_000);
        }
        pace
    }

    #[test]
    fn the_allowance_grows_while_batches_use_it_and_are_decided_quickly() {
        assert_eq!(Pace::new(4 << 20, 8).room(0), LEAST);
        let mut pace = grown();
        assert_eq!(pace.room(0), MIB);
        pace.decided(0, 100, MIB / 4, 1_000);
        assert_eq!(pace.room(0), MIB, "small batches say nothing of larger ones");
        for _ in 0..9 {
            pace.decided(0, 100, pace.room(0), 1_000);
        }
        assert_eq!((pace.room(0), pace.room(MIB)), (32 * MIB, 31 * MIB));
        pace.restart([]);
        assert_eq!(pace.room(0), LEAST);
    }

    #[test]
    fn slow_batches_of_one_flight_halve_the_allowance_once() {
        let mut pace = grown();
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
    fn distance_alone_does_not_keep_the_allowance_from_doubling() {
        let mut pace = Pace::new(4 << 20, 8);
        for _ in 0..6 {
            pace.decided(100_000, 100_300, pace.room(0), 1_000);
        }
        assert_eq!(pace.room(0), MIB);
    }
}
