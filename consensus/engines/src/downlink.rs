//! Watches the bytes of batches arrive, so that an engine can tell a slow link from a peer that sends nothing.
//!
//! These bytes are not verified yet, and a liar can send any number of them. So whoever waits because of them needs a bound of
//! its own.

use crate::links::Links;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;

/// A peer counts as sending for a millisecond for each so many bytes. That is 256 kbit/s: a slow link's share for one of
/// several connections. A peer that drips bytes gains next to nothing.
pub(crate) const BYTES_PER_MS_MIN: u64 = 32;

/// The most time that a peer can earn in advance. It bridges the recovery of a lost packet.
const CREDIT_MS_MAX: u64 = 1_000;

/// Of a pause within a transfer only this much counts, so that a paused sender does not look like a slow link.
const GAP_MS_MAX: u64 = 100;

/// The time that so many bytes take at the minimum rate.
pub(crate) fn longest_transfer_ms(bytes: usize) -> u64 {
    bytes as u64 / BYTES_PER_MS_MIN
}

/// The transfers that arrive at one replica.
#[derive(Debug, Default)]
pub(crate) struct Downlink {
    transfers: BTreeMap<ReplicaId, Transfer>,
}

#[derive(Debug, Default)]
struct Transfer {
    bytes: u64,
    /// The bytes that have not been paid out as time.
    credit_bytes: u64,
    is_sending: bool,
    /// The time since the last bytes arrived.
    gap_ms: u64,
    /// For how long bytes have kept arriving.
    lasted_ms: u64,
}

impl Downlink {
    /// Looks at the connections to these peers. [`Self::tick`] has to follow.
    pub(crate) fn observe(&mut self, links: &dyn Links, peers: impl Iterator<Item = ReplicaId>) {
        let mut before = std::mem::take(&mut self.transfers);
        for peer in peers {
            let bytes @ 1.. = links.arriving_bytes(peer) else { continue };
            let mut transfer =
                before.remove(&peer).filter(|it| it.bytes <= bytes).unwrap_or_default();
            if bytes > transfer.bytes {
                let new_bytes = bytes - transfer.bytes;
                let credit_bytes = transfer.credit_bytes + new_bytes;
                transfer.credit_bytes = credit_bytes.min(CREDIT_MS_MAX * BYTES_PER_MS_MIN);
                let paid_ms = GAP_MS_MAX.min(new_bytes / BYTES_PER_MS_MIN);
                transfer.lasted_ms += std::mem::take(&mut transfer.gap_ms).min(paid_ms);
            }
            self.transfers.insert(peer, Transfer { bytes, ..transfer });
        }
    }

    /// Lets this time pass.
    pub(crate) fn tick(&mut self, step_ms: u64) {
        for transfer in self.transfers.values_mut() {
            let rest = transfer.credit_bytes.checked_sub(step_ms * BYTES_PER_MS_MIN);
            transfer.is_sending = rest.is_some();
            transfer.credit_bytes = rest.unwrap_or(transfer.credit_bytes);
            transfer.gap_ms += step_ms;
        }
    }

    /// Whether this peer's bytes have paid for the last tick.
    pub(crate) fn is_sending(&self, peer: ReplicaId) -> bool {
        self.transfers.get(&peer).is_some_and(|it| it.is_sending)
    }

    /// Whether any peer [is sending](Self::is_sending).
    pub(crate) fn is_busy(&self) -> bool {
        self.transfers.values().any(|it| it.is_sending)
    }

    /// Whether a transfer has kept a link busy for half of this timeout.
    pub(crate) fn is_slow_for(&self, timeout_ms: u64) -> bool {
        self.sending_for(timeout_ms / 2).next().is_some()
    }

    /// The peers that have been sending for this long.
    pub(crate) fn sending_for(&self, least_ms: u64) -> impl Iterator<Item = ReplicaId> {
        let slow =
            self.transfers.iter().filter(move |(_, it)| it.is_sending && it.lasted_ms >= least_ms);
        slow.map(|(peer, _)| *peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::in_flight::Payload;

    struct Arriving(u64);

    impl Links for Arriving {
        fn is_connected(&self, _: ReplicaId) -> bool {
            true
        }

        fn is_in_flight(&self, _: ReplicaId, _: &Payload) -> bool {
            false
        }

        fn arriving_bytes(&self, _: ReplicaId) -> u64 {
            self.0
        }
    }

    /// For how many of 400 ticks a peer counts as sending, and whether its link is slow then.
    fn judged(bytes_at_tick: impl Fn(u64) -> u64) -> (usize, bool) {
        let mut downlink = Downlink::default();
        let sending = (1..=400).filter(|tick| {
            downlink.observe(&Arriving(bytes_at_tick(*tick)), [ReplicaId(1)].into_iter());
            downlink.tick(10);
            downlink.is_sending(ReplicaId(1))
        });
        (sending.count(), downlink.is_slow_for(1_000))
    }

    #[test]
    fn bytes_buy_time_in_proportion_and_a_pause_is_not_a_slow_link() {
        assert_eq!(judged(|tick| tick * 1_250), (400, true), "1 Mbit/s");
        assert_eq!(judged(|tick| tick * 8), (10, false), "a drip");
        assert_eq!(judged(|tick| (1 + tick / 400) << 20), (101, false), "a pause");
        assert_eq!(judged(|tick| tick.min(100) * 1_250), (199, false), "a frame that has stopped");
        assert_eq!(judged(|_| 0), (0, false));
    }
}
