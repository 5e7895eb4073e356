//! Times the batches and requests of a connection, from their queueing to their acknowledgement, so that `doctor` can name a link
//! that is too slow. It also keeps the figures that the engine reads at each tick, which must not wait for QUIC's lock.

use bytes::Bytes;
use conclave_protocol::frames::client_wire::Transfer;
use conclave_protocol::size::LARGE_BYTES;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

/// A transfer is remembered for this long.
const MEMORY: Duration = Duration::from_secs(300);

/// A link is saturated if frames were overdue for a quarter of this time.
const PERIOD: Duration = Duration::from_secs(10);

/// A frame is overdue after two of the shortest round trips and this, which is more than a receiver delays its acknowledgement.
const SLACK: Duration = Duration::from_millis(30);

/// A frame that fits into a packet says nothing about bandwidth.
const PACKET_BYTES: usize = 1_500;

/// The transfers of one connection. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Transfers {
    times: Arc<Mutex<Times>>,
    /// See [`Links::arriving_bytes`](conclave_engines::links::Links::arriving_bytes).
    pub(super) arriving: Arc<AtomicU64>,
}

#[derive(Default)]
struct Times {
    shortest_round_trip: Option<Duration>,
    /// The slowest recent large frame, and when it ended.
    slowest: Option<(Transfer, Instant)>,
    period: Option<Period>,
    /// The bytes and the busy time of the last period, and its end, if the link was saturated.
    saturated: Option<(Transfer, Instant)>,
}

/// The frames that were acknowledged since `begin`. Times count once where frames overlap.
struct Period {
    begin: Instant,
    last: Instant,
    bytes: u64,
    busy: Duration,
    overdue: Duration,
}

/// A frame that reports its time when QUIC frees it.
struct TimedFrame {
    bytes: Bytes,
    queued: Instant,
    transfers: Transfers,
}

impl Transfers {
    /// Returns the same frame, which is timed from now on.
    pub(super) fn time(&self, bytes: Bytes) -> Bytes {
        if bytes.len() <= PACKET_BYTES {
            return bytes;
        }
        Bytes::from_owner(TimedFrame { bytes, queued: Instant::now(), transfers: self.clone() })
    }

    pub(super) fn set_round_trip(&self, time: Duration) {
        let mut times = self.times.lock();
        times.shortest_round_trip = Some(times.shortest_round_trip.map_or(time, |it| it.min(time)));
    }

    pub(super) fn round_trip_ms(&self) -> u64 {
        millis(self.times.lock().shortest_round_trip.unwrap_or_default())
    }

    pub(super) fn slowest(&self, now: Instant) -> Option<Transfer> {
        recent(self.times.lock().slowest, MEMORY, now)
    }

    /// How many bytes the link has carried in what time, if frames have lately had to queue for it.
    pub(super) fn saturation(&self, now: Instant) -> Option<Transfer> {
        recent(self.times.lock().saturated, 3 * PERIOD, now)
    }

    fn record(&self, bytes: usize, queued: Instant, now: Instant) {
        let (mut times, took_ms) = (self.times.lock(), millis(now - queued));
        if bytes > LARGE_BYTES
            && recent(times.slowest, MEMORY, now).is_none_or(|it| it.took_ms <= took_ms)
        {
            times.slowest = Some((Transfer { bytes: bytes as u64, took_ms }, now));
        }
        let due = queued + 2 * times.shortest_round_trip.unwrap_or_default() + SLACK;
        let (busy, overdue) = Default::default();
        let period = times.period.get_or_insert(Period {
            begin: queued,
            last: queued,
            bytes: 0,
            busy,
            overdue,
        });
        period.bytes += bytes as u64;
        period.busy += now - queued.max(period.last);
        period.overdue += now - due.max(period.last);
        period.last = now;
        if let Some(period) = times.period.take_if(|it| now - it.begin >= PERIOD) {
            let carried = Transfer { bytes: period.bytes, took_ms: millis(period.busy) };
            times.saturated =
                (period.overdue >= (now - period.begin) / 4).then_some((carried, now));
        }
    }
}

fn recent(ended: Option<(Transfer, Instant)>, memory: Duration, now: Instant) -> Option<Transfer> {
    ended.filter(|(_, at)| now < *at + memory).map(|(transfer, _)| transfer)
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl AsRef<[u8]> for TimedFrame {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for TimedFrame {
    fn drop(&mut self) {
        self.transfers.record(self.bytes.len(), self.queued, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_saturated_if_its_frames_take_longer_than_the_distance_explains() {
        for (round_trip_ms, expected) in
            [(1, Some(Transfer { bytes: 400_000, took_ms: 10_000 })), (100, None)]
        {
            let (transfers, start) = (Transfers::default(), Instant::now());
            let at = |frame: u32| start + frame * Duration::from_millis(125);
            transfers.set_round_trip(Duration::from_millis(round_trip_ms));
            (0..80).for_each(|frame| transfers.record(5_000, at(frame), at(frame + 1)));
            assert_eq!(transfers.saturation(at(80)), expected);
            assert_eq!(transfers.saturation(at(80) + 3 * PERIOD), None);
        }
    }

    #[test]
    fn the_slowest_transfer_is_kept_for_five_minutes() {
        let (transfers, start) = (Transfers::default(), Instant::now());
        let at = |second| start + Duration::from_secs(second);
        transfers.record(1 << 20, at(0), at(9));
        transfers.record(1 << 16, at(9), at(10));
        assert_eq!(transfers.slowest(at(308)), Some(Transfer { bytes: 1 << 20, took_ms: 9_000 }));
        assert_eq!(transfers.slowest(at(309)), None);
        transfers.record(1 << 16, at(400), at(401));
        assert_eq!(transfers.slowest(at(401)), Some(Transfer { bytes: 1 << 16, took_ms: 1_000 }));
    }
}
