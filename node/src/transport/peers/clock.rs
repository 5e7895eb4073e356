//! Measures how far a peer's clock is from this replica's.
//!
//! No message between replicas has the time, and none can gain a field. So each side sends its time, 8 bytes in
//! milliseconds since 1970, least significant first, as a QUIC datagram every second.
//!
//! If votes or a STATUS go to the peer anyway, the time rides in their packet. That halves the packets of an idle cluster.

use parking_lot::Mutex;
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use quinn::Connection;
use tokio::time::{MissedTickBehavior, interval_at};

use super::{Member, Mesh, candidacy};

/// Interval between clock datagrams.
const INTERVAL: Duration = Duration::from_secs(1);

/// The timers of all peers count from here, so that they wake the thread together.
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Sends this replica's time on one connection.
pub(super) struct TimeSender {
    mesh: Arc<Mesh>,
    connection: Connection,
    /// When the time last left together with frames.
    rode: Mutex<Option<Instant>>,
}

impl TimeSender {
    pub(super) fn new(mesh: Arc<Mesh>, connection: Connection) -> Arc<Self> {
        Arc::new(Self { mesh, connection, rode: Mutex::new(None) })
    }

    /// Called when frames are about to leave.
    pub(super) fn ride_along(&self) {
        if !self.rode_within(INTERVAL * 3 / 4) {
            *self.rode.lock() = Some(Instant::now());
            self.send();
        }
    }

    fn rode_within(&self, span: Duration) -> bool {
        self.rode.lock().is_some_and(|at| at.elapsed() < span)
    }

    fn send(&self) {
        // This fails if the peer's release accepts no datagrams.
        let _ = self
            .connection
            .send_datagram(Bytes::copy_from_slice(&(self.mesh.clock)().0.to_le_bytes()));
        candidacy::send(&self.mesh, &self.connection);
    }
}

/// By how much a peer's clock is ahead of this one's, milliseconds.
#[derive(Debug, Default)]
pub(super) struct ClockDifference(Mutex<Option<Measurement>>);

/// A difference, and when it was measured by each clock of this machine.
#[derive(Clone, Copy, Debug)]
struct Measurement {
    ahead_ms: i64,
    wall: SystemTime,
    monotonic: Instant,
}

impl ClockDifference {
    pub(super) fn get(&self) -> Option<i64> {
        let measured = (*self.0.lock())?;
        Some(measured.ahead_ms_at(SystemTime::now(), Instant::now()))
    }

    fn set(&self, ahead_ms: Option<i64>) {
        let (wall, monotonic) = (SystemTime::now(), Instant::now());
        *self.0.lock() = ahead_ms.map(|ahead_ms| Measurement { ahead_ms, wall, monotonic });
    }
}

impl Measurement {
    /// The difference at a later time. If this machine's clock was set meanwhile, that shows at once: a leader must not
    /// propose a wrong time until the next datagram comes.
    fn ahead_ms_at(self, wall: SystemTime, monotonic: Instant) -> i64 {
        let millis = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
        let expected = self.wall + monotonic.duration_since(self.monotonic);
        let set_by_ms =
            wall.duration_since(expected).map_or_else(|back| -millis(back.duration()), millis);
        self.ahead_ms.saturating_sub(set_by_ms)
    }
}

/// Tells a peer the time and listens to what it says, until the connection ends. Its candidacy goes into `heard`.
pub(super) async fn compare(sender: Arc<TimeSender>, member: Arc<Member>, heard: candidacy::Heard) {
    let TimeSender { mesh, connection, .. } = &*sender;
    let mut every = interval_at((*ORIGIN).into(), INTERVAL);
    every.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut was_apart = false;
    loop {
        tokio::select! {
            _ = every.tick() => {
                if !sender.rode_within(INTERVAL * 5 / 4) {
                    sender.send();
                }
                let ahead_ms = member.clock.get().unwrap_or(0);
                let is_apart = ahead_ms.unsigned_abs() > mesh.clock_window_ms.load(Ordering::Relaxed);
                if is_apart && !was_apart && mesh.warnings.pass().is_some() {
                    tracing::warn!(
                        peer = %member.id, ahead_ms,
                        "a peer's clock is too far from this one's: one of them has to be set"
                    );
                }
                was_apart = is_apart;
            }
            said = connection.read_datagram() => {
                let Ok(said) = said else { break };
                if let Ok(time) = <[u8; 8]>::try_from(&said[..]) {
                    let travelled = u64::try_from(connection.rtt().as_millis() / 2).unwrap_or(0);
                    let theirs = u64::from_le_bytes(time).saturating_add(travelled);
                    let ours = (mesh.clock)().0;
                    let apart = i64::try_from(theirs.abs_diff(ours)).unwrap_or(i64::MAX);
                    member.clock.set(Some(if theirs < ours { -apart } else { apart }));
                } else if let Some(candidacy) = candidacy::read(&said) {
                    *heard.lock() = Some(candidacy);
                }
            }
        }
    }
    member.clock.set(None);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_this_machines_clock_changes_the_difference_at_once() {
        let (wall, monotonic) = (SystemTime::now(), Instant::now());
        let measured = Measurement { ahead_ms: 5, wall, monotonic };
        let (wall, monotonic) = (wall + INTERVAL, monotonic + INTERVAL);
        let minute = Duration::from_secs(60);
        assert_eq!(measured.ahead_ms_at(wall, monotonic), 5);
        assert_eq!(measured.ahead_ms_at(wall + minute, monotonic), -59_995);
        assert_eq!(measured.ahead_ms_at(wall - minute, monotonic), 60_005);
    }
}
