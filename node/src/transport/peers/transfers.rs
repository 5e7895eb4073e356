//! Times the large frames of a connection, from their queueing to their acknowledgement, so that `doctor` can name a link
//! that is too slow.

use bytes::Bytes;
use conclave_consensus::clients::frames::client_wire::Transfer;
use conclave_consensus::common::size::LARGE_BYTES;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A transfer is remembered for this long.
const MEMORY: Duration = Duration::from_secs(300);

/// The slowest recent transfer of one connection, and when it ended. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Transfers(Arc<Mutex<Option<(Transfer, Instant)>>>);

/// A frame that reports its time when QUIC frees it.
struct Timed {
    bytes: Bytes,
    queued: Instant,
    transfers: Transfers,
}

impl Transfers {
    /// Returns the same frame, which is timed from now on if it is large.
    pub(super) fn time(&self, bytes: Bytes) -> Bytes {
        if bytes.len() <= LARGE_BYTES {
            return bytes;
        }
        Bytes::from_owner(Timed { bytes, queued: Instant::now(), transfers: self.clone() })
    }

    pub(super) fn slowest(&self, now: Instant) -> Option<Transfer> {
        self.0.lock().filter(|(_, ended)| now < *ended + MEMORY).map(|(transfer, _)| transfer)
    }

    fn record(&self, bytes: usize, queued: Instant, now: Instant) {
        let took_ms = u64::try_from((now - queued).as_millis()).unwrap_or(u64::MAX);
        if self.slowest(now).is_none_or(|slowest| slowest.took_ms <= took_ms) {
            *self.0.lock() = Some((Transfer::new(bytes as u64, took_ms), now));
        }
    }
}

impl AsRef<[u8]> for Timed {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Timed {
    fn drop(&mut self) {
        self.transfers.record(self.bytes.len(), self.queued, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_transfer_is_kept_for_five_minutes() {
        let (transfers, start) = (Transfers::default(), Instant::now());
        let at = |second| start + Duration::from_secs(second);
        transfers.record(1 << 20, at(0), at(9));
        transfers.record(1 << 16, at(9), at(10));
        assert_eq!(transfers.slowest(at(308)), Some(Transfer::new(1 << 20, 9_000)));
        assert_eq!(transfers.slowest(at(309)), None);
        transfers.record(1 << 16, at(400), at(401));
        assert_eq!(transfers.slowest(at(401)), Some(Transfer::new(1 << 16, 1_000)));
    }
}
