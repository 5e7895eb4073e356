//! Gives the wide window to a few clients that the narrow one holds back. If all had it, they could make a replica hold
//! gigabytes.

use conclave_crypto::quic::transport_limits::{NARROW_WINDOW, TransportLimits};
use quinn::Connection;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The connections that may have the wide window at once, in all and of one key.
pub(super) const WIDE_MAX: usize = 16;
pub(super) const WIDE_PER_KEY_MAX: usize = 2;

/// The time between two looks at a connection.
const PAUSE: Duration = Duration::from_secs(1);

/// Widens a connection once it deserves that and gets both places, which it keeps: QUIC cannot take back a window.
pub(super) async fn widen<T>(
    connection: &Connection,
    limits: &TransportLimits,
    places: [&Semaphore; 2],
) -> T {
    let (mut received, mut shortest) = (0, connection.rtt());
    loop {
        tokio::time::sleep(PAUSE).await;
        let before = std::mem::replace(&mut received, connection.stats().udp_rx.bytes);
        shortest = shortest.min(connection.rtt());
        if is_held_back(received - before, shortest)
            && let [Ok(_of_key), Ok(_of_all)] = places.map(Semaphore::try_acquire)
        {
            connection.set_receive_window(limits.connection_window());
            return std::future::pending().await;
        }
    }
}

/// Whether these bytes of one pause took most of the narrow window in each round trip. If the link is the limit instead, a
/// wide window would only hide from the client that its requests have not left, and it would repeat them.
fn is_held_back(bytes: u64, round_trip: Duration) -> bool {
    bytes as f64 * round_trip.div_duration_f64(PAUSE) >= 0.75 * f64::from(NARROW_WINDOW)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_slow_link_nor_a_near_client_is_held_back() {
        let (near, far) = (Duration::from_millis(1), Duration::from_millis(150));
        assert!(is_held_back(1_500_000, far));
        assert!(!is_held_back(1_250_000, far) && !is_held_back(50_000_000, near));
    }
}
