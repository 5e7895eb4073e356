//! Congestion control on paths that also lose packets while they are not congested.
//!
//! Cubic (RFC 9438) takes every loss for congestion. Where one packet in a hundred is lost whatever is sent, its window
//! settles at a dozen packets, while one batch of requests takes a hundred. BBR does not mind loss, but it derives its
//! window from the rate of delivery, and replicas send in bursts with pauses between them: the rate is too low, and each
//! burst is spread over several round trips.
//!
//! The controller here is Cubic, and Cubic hears of a loss only where the loss is a sign of congestion:
//! - Packets queue on the path: every recent round trip was longer than the shortest one known. There the window shrinks
//!   as that of any TCP connection does. TCP Veno makes the same distinction (Fu and Liew, 2003).
//! - More than one byte in [`TOLERATED`] is lost, as where a queue is too short to be seen. BBRv2 has such a threshold.
//! - A router marks packets instead of dropping them (ECN), or nothing that was sent for a while has arrived (persistent
//!   congestion, RFC 9002 §7.6).
//!
//! A busy machine delays packets and acknowledgements as a queue does, and at the least window of RFC 9002, two packets, a
//! batch of 50 KB would then take longer than replicas wait for it. So the first sign alone never shrinks the window below
//! a floor of 32 packets. The other signs leave no doubt, and lower the floor as well: a policer or a slow link may
//! carry far fewer packets in a round trip.
//!
//! On a shared link others therefore meet one more Cubic connection. Only where a link has next to no queue can they lose
//! up to one byte in [`TOLERATED`] to this one.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory, ControllerMetrics, CubicConfig};
use quinn_proto::RttEstimator;

use super::capacity::Capacity;

/// One byte in this many may be lost without being taken for a sign of congestion.
pub const TOLERATED: u64 = 32;

/// Packets that may be lost at once if few were lost before.
const BURST: u64 = 16;

/// The floor of the window on a path without certain signs of congestion, packets.
const FLOOR_MAX: u64 = 32;

/// The minimum window of RFC 9002 §7.2, packets.
const FLOOR_MIN: u64 = 2;

/// How long the shortest round trip is remembered at least; then it is measured again, because routes change.
const ROUTE: Duration = Duration::from_secs(60);

/// A round trip that is longer than the shortest one by less than this was delayed by a busy thread or a late
/// acknowledgement, not by a queue.
const NOISE: Duration = Duration::from_millis(25);

/// Makes the congestion controller of each connection.
#[derive(Clone, Debug)]
pub(crate) struct LossTolerantConfig {
    cubic: Arc<CubicConfig>,
}

impl LossTolerantConfig {
    /// Settings with so many bytes in flight before anything is known of the path.
    pub(crate) fn new(initial_window: u64) -> Self {
        let mut cubic = CubicConfig::default();
        cubic.initial_window(initial_window);
        Self { cubic: Arc::new(cubic) }
    }
}

impl ControllerFactory for LossTolerantConfig {
    fn build(self: Arc<Self>, now: Instant, current_mtu: u16) -> Box<dyn Controller> {
        Box::new(LossTolerant {
            cubic: Arc::clone(&self.cubic).build(now, current_mtu),
            mtu: u64::from(current_mtu),
            allowance: BURST * u64::from(current_mtu),
            floor: Floor { packets: FLOOR_MAX, acknowledged: 0, lowered: None },
            shortest: Shortest::new(now),
            recent: Shortest::new(now),
            capacity: Capacity::new(now),
        })
    }
}

/// Cubic that tolerates loss without congestion.
struct LossTolerant {
    cubic: Box<dyn Controller>,
    mtu: u64,
    /// Bytes that may be lost without being a sign of congestion. It grows with what arrives.
    allowance: u64,
    floor: Floor,
    /// The shortest round trip of the last one to two [`ROUTE`]s.
    shortest: Shortest,
    /// The shortest round trip of the last one to two round-trip times.
    recent: Shortest,
    capacity: Capacity,
}

impl LossTolerant {
    /// Whether packets wait somewhere on the path.
    fn queues(&self) -> bool {
        let shortest = self.shortest.get();
        self.recent.get() > shortest.saturating_add(NOISE.max(shortest / 4))
    }
}

impl Controller for LossTolerant {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet_number: u64) {
        self.cubic.on_sent(now, bytes, last_packet_number);
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        app_limited: bool,
        rtt: &RttEstimator,
    ) {
        let round_trip = now.saturating_duration_since(sent);
        self.shortest.update(now, round_trip, ROUTE);
        self.recent.update(now, round_trip, rtt.get());
        self.allowance = (self.allowance + bytes / TOLERATED).min(BURST * self.mtu);
        if !app_limited {
            self.floor.on_ack(sent, bytes, self.mtu);
        }
        self.capacity.on_ack(now, bytes, rtt.min());
        // A window that is not used must not grow, or a loss would not slow the connection.
        let is_unused = app_limited || self.cubic.window() > self.window();
        self.cubic.on_ack(now, sent, bytes, is_unused, rtt);
    }

    fn on_end_acks(
        &mut self,
        now: Instant,
        in_flight: u64,
        app_limited: bool,
        largest_packet_num_acked: Option<u64>,
    ) {
        self.cubic.on_end_acks(now, in_flight, app_limited, largest_packet_num_acked);
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent_congestion: bool,
        lost_bytes: u64,
    ) {
        let marked = lost_bytes == 0;
        let certain = marked || is_persistent_congestion || lost_bytes > self.allowance;
        self.allowance = self.allowance.saturating_sub(lost_bytes);
        if certain {
            self.floor.lower(now, sent, is_persistent_congestion);
        }
        if certain || self.queues() {
            self.cubic.on_congestion_event(now, sent, is_persistent_congestion, lost_bytes);
        }
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.mtu = u64::from(new_mtu);
        self.cubic.on_mtu_update(new_mtu);
    }

    fn window(&self) -> u64 {
        let limit = self.capacity.limit().max(self.cubic.initial_window());
        self.cubic.window().min(limit).max(self.floor.packets * self.mtu)
    }

    fn metrics(&self) -> ControllerMetrics {
        self.cubic.metrics()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self { cubic: self.cubic.clone_box(), ..*self })
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

/// The size below which the window does not shrink. It moves as the window of NewReno does (RFC 9002 §7.3), between
/// [`FLOOR_MIN`] and [`FLOOR_MAX`], but only certain signs of congestion lower it.
#[derive(Clone, Copy, Debug)]
struct Floor {
    packets: u64,
    /// Bytes acknowledged since it last changed.
    acknowledged: u64,
    /// When it was last lowered. Packets sent before that say nothing about the present floor.
    lowered: Option<Instant>,
}

impl Floor {
    /// Rises by one packet for each floor's worth of acknowledged bytes.
    fn on_ack(&mut self, sent: Instant, bytes: u64, mtu: u64) {
        if self.is_in_recovery(sent) {
            return;
        }
        self.acknowledged += bytes;
        if self.acknowledged >= self.packets * mtu {
            (self.packets, self.acknowledged) = ((self.packets + 1).min(FLOOR_MAX), 0);
        }
    }

    /// Halves, at most once in a round trip; after persistent congestion it falls to the minimum.
    fn lower(&mut self, now: Instant, sent: Instant, is_persistent_congestion: bool) {
        if is_persistent_congestion || !self.is_in_recovery(sent) {
            let packets = if is_persistent_congestion { FLOOR_MIN } else { self.packets / 2 };
            *self = Self { packets: packets.max(FLOOR_MIN), acknowledged: 0, lowered: Some(now) };
        }
    }

    fn is_in_recovery(&self, sent: Instant) -> bool {
        self.lowered.is_some_and(|lowered| sent <= lowered)
    }
}

/// The shortest round trip in a window of time. The window moves in steps, and covers one to two times the span that
/// [`Self::update`] is given.
#[derive(Clone, Copy, Debug)]
struct Shortest {
    before: Duration,
    now: Duration,
    since: Instant,
}

impl Shortest {
    fn new(since: Instant) -> Self {
        Self { before: Duration::MAX, now: Duration::MAX, since }
    }

    fn update(&mut self, now: Instant, round_trip: Duration, span: Duration) {
        if now.saturating_duration_since(self.since) >= span {
            *self = Self { before: self.now, now: round_trip, since: now };
        } else {
            self.now = self.now.min(round_trip);
        }
    }

    fn get(&self) -> Duration {
        self.now.min(self.before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MTU: u16 = 1200;

    const PACKET: u64 = MTU as u64;
    const INITIAL: u64 = 400 * PACKET;

    fn path(now: Instant) -> LossTolerant {
        let built = Arc::new(LossTolerantConfig::new(INITIAL)).build(now, MTU);
        *built.into_any().downcast().expect("the controller of this module")
    }

    /// Reports the same loss in each of 30 round trips, between which enough arrives to make up for one lost packet.
    fn window_after(mut path: LossTolerant, start: Instant, lost_bytes: u64) -> u64 {
        for second in 1..=30 {
            let now = start + Duration::from_secs(second);
            path.allowance = BURST * PACKET;
            path.on_congestion_event(now, now, false, lost_bytes);
        }
        path.window()
    }

    #[test]
    fn light_loss_shrinks_the_window_only_behind_a_queue_and_leaves_enough_for_a_batch() {
        let now = Instant::now();
        assert_eq!(window_after(path(now), now, PACKET), INITIAL);
        let mut queued = path(now);
        queued.shortest.update(now, Duration::from_millis(20), ROUTE);
        queued.recent.update(now, Duration::from_millis(200), ROUTE);
        assert_eq!(window_after(queued, now, PACKET), FLOOR_MAX * PACKET);
    }

    #[test]
    fn heavy_loss_marks_and_persistent_congestion_shrink_the_window_to_two_packets() {
        let now = Instant::now();
        assert_eq!(window_after(path(now), now, 40 * PACKET), 2 * PACKET, "heavy loss");
        assert_eq!(window_after(path(now), now, 0), 2 * PACKET, "ECN marks");
        let mut path = path(now);
        path.on_congestion_event(now, now, true, PACKET);
        assert_eq!(path.window(), 2 * PACKET, "persistent congestion");
    }

    #[test]
    fn the_floor_halves_once_in_a_round_trip_and_rises_again_as_packets_arrive() {
        let before = Instant::now();
        let [now, later] = [1, 2].map(|seconds| before + Duration::from_secs(seconds));
        let mut floor = path(before).floor;
        floor.lower(now, before, false);
        floor.lower(later, before, false);
        floor.on_ack(before, 100 * PACKET, PACKET);
        assert_eq!(floor.packets, FLOOR_MAX / 2);
        (0..1000).for_each(|_| floor.on_ack(later, PACKET, PACKET));
        assert_eq!(floor.packets, FLOOR_MAX);
    }
}
