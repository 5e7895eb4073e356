//! The counters of the transport.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// A number that only grows. Its atomic operations are relaxed, because no decision depends on it.
#[derive(Debug, Default)]
pub(super) struct Count(AtomicU64);

impl Count {
    pub(super) fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The traffic to and from one peer, or all clients.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    pub(super) bytes_sent: Count,
    pub(super) bytes_received: Count,
    pub(super) frames_sent: Count,
    pub(super) frames_received: Count,
    /// Dropped because the lane was full.
    pub(super) full: Count,
    /// Dropped because there was no connection.
    pub(super) absent: Count,
    /// Dropped because it was longer than the other side accepts.
    pub(super) too_long: Count,
    pub(super) misbehaved: Count,
    pub(super) connections: Count,
    heard: Mutex<Option<Instant>>,
}

impl Traffic {
    /// Notes that something came in.
    pub(super) fn heard(&self) {
        *self.heard.lock() = Some(Instant::now());
    }

    pub(super) fn peer(&self, up: bool) -> PeerCounters {
        PeerCounters {
            up,
            bytes_sent: self.bytes_sent.get(),
            bytes_received: self.bytes_received.get(),
            frames_sent: self.frames_sent.get(),
            frames_received: self.frames_received.get(),
            dropped_full: self.full.get(),
            dropped_down: self.absent.get(),
            dropped_too_long: self.too_long.get(),
            misbehaved: self.misbehaved.get(),
            connections: self.connections.get(),
            round_trip_us: 0,
            clock_ahead_ms: None,
            silent_ms: self.silent_ms(),
        }
    }

    fn silent_ms(&self) -> Option<u64> {
        let heard = (*self.heard.lock())?;
        u64::try_from(heard.elapsed().as_millis()).ok()
    }
}

/// One peer's traffic since the mesh was started. Bytes are those of frames with their headers, not of packets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerCounters {
    /// Whether there is a connection now.
    pub up: bool,
    /// Bytes of frames handed to QUIC.
    pub bytes_sent: u64,
    /// Bytes of frames received.
    pub bytes_received: u64,
    /// Frames handed to QUIC.
    pub frames_sent: u64,
    /// Frames received.
    pub frames_received: u64,
    /// Frames dropped because the queue was full.
    pub dropped_full: u64,
    /// Frames dropped because there was no connection.
    pub dropped_down: u64,
    /// Frames dropped because they were over the cap of their class.
    pub dropped_too_long: u64,
    /// Connections closed because the peer broke the rules of this layer.
    pub misbehaved: u64,
    /// Connections that got as far as the hello.
    pub connections: u64,
    /// Round trip of the present connection, microseconds.
    pub round_trip_us: u64,
    /// By how much its clock is ahead of this replica's, milliseconds, where it says what time it is.
    pub clock_ahead_ms: Option<i64>,
    /// For how long nothing has come from it, milliseconds, if anything ever did.
    pub silent_ms: Option<u64>,
}

/// How often an endpoint has refused a connection, or held one back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RefusalCounters {
    /// Handshakes refused because the key is not a member's, or not a registered client's.
    pub unknown_keys: u64,
    /// Handshakes that failed or took too long.
    pub handshakes_failed: u64,
    /// Hellos refused: another version, cluster or identity.
    pub hellos_refused: u64,
    /// Connections refused because of a quota, or closed to make room.
    pub quota_refused: u64,
    /// Attempts ignored because they came too fast.
    pub rate_limited: u64,
    /// How often a connection was not read for a while, because its other end had caused too much useless work.
    pub held_back: u64,
}

/// The counters of the endpoint for clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientCounters {
    /// Connections now.
    pub open: u64,
    /// Connections that got as far as the hello.
    pub connections: u64,
    /// Bytes of frames handed to QUIC.
    pub bytes_sent: u64,
    /// Bytes of frames received.
    pub bytes_received: u64,
    /// Frames handed to QUIC.
    pub frames_sent: u64,
    /// Frames received.
    pub frames_received: u64,
    /// Replies dropped because the client does not read fast enough.
    pub dropped_full: u64,
    /// Replies dropped because the connection was gone.
    pub dropped_gone: u64,
    /// Replies dropped because they were over the cap.
    pub dropped_too_long: u64,
    /// Connections closed because the client broke the rules of this layer.
    pub misbehaved: u64,
    /// The clients that were refused or held back.
    pub refusals: RefusalCounters,
}

/// The counters of attempts to connect that failed or were refused.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    pub(super) unknown_keys: Count,
    pub(super) handshakes_failed: Count,
    pub(super) hellos_refused: Count,
    pub(super) quota_refused: Count,
    pub(super) rate_limited: Count,
}

impl Refusals {
    pub(super) fn counters(&self, held_back: u64) -> RefusalCounters {
        RefusalCounters {
            unknown_keys: self.unknown_keys.get(),
            handshakes_failed: self.handshakes_failed.get(),
            hellos_refused: self.hellos_refused.get(),
            quota_refused: self.quota_refused.get(),
            rate_limited: self.rate_limited.get(),
            held_back,
        }
    }
}
