//! Gives the wide window to a few clients that are distant and send much. If all had it, they could make a replica hold
//! gigabytes.

use conclave_crypto::transport_limits::TransportLimits;
use quinn::Connection;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The connections that may have the wide window at once, in all and of one key.
pub(super) const WIDE_MAX: usize = 16;
pub(super) const WIDE_PER_KEY_MAX: usize = 2;

/// Over a shorter round trip the narrow window carries 50 MB/s.
const DISTANT: Duration = Duration::from_millis(5);

/// A connection sends much if it sends so many bytes between two looks.
const MUCH_BYTES: u64 = 512 << 10;
const PAUSE: Duration = Duration::from_secs(1);

/// Widens a connection once it deserves that and gets both places, which it keeps: QUIC cannot take back a window.
pub(super) async fn widen<T>(
    connection: &Connection,
    limits: &TransportLimits,
    places: [&Semaphore; 2],
) -> T {
    let mut received = 0;
    loop {
        tokio::time::sleep(PAUSE).await;
        let before = std::mem::replace(&mut received, connection.stats().udp_rx.bytes);
        if received - before >= MUCH_BYTES
            && connection.rtt() >= DISTANT
            && let [Ok(_of_key), Ok(_of_all)] = places.map(Semaphore::try_acquire)
        {
            connection.set_receive_window(limits.connection_window());
            return std::future::pending().await;
        }
    }
}
