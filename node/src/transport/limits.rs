//! Every cap of the transport, and the endpoint's settings that follow from them.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_crypto::quic::transport_limits::TransportLimits;
use conclave_crypto::{SecretKey, digest};
use conclave_protocol::allowance::Allowance;
use conclave_protocol::configuration::{Configuration, GOVERNANCE_BYTES_MAX};
use quinn::EndpointConfig;
use quinn::crypto::{CryptoError, HmacKey};
use quinn_proto::HashedConnectionIdGenerator;

use super::Class;

/// Caps of one class of frames to and from one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClassLimits {
    /// Largest payload, bytes, both ways. A peer that sends more is disconnected.
    pub frame_max: usize,
    /// Frames waiting to be sent.
    pub queue_frames_max: usize,
    /// Bytes waiting to be sent.
    pub queue_bytes_max: usize,
    /// Bytes delivered to the sink whose [`Credit`](super::Credit) is still held. At least one largest frame is
    /// always allowed.
    pub inbound_bytes_max: usize,
}

/// A token bucket: a number of events per second in the long run, and a number at once after a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// Events per second in the long run.
    pub per_second: u32,
    /// The most events at once; at least 1.
    pub burst: u32,
}

/// Limits of handshakes, each of which costs a signature and a key exchange before the other side's key is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandshakeLimits {
    /// Half-open connections from unknown networks; known networks have as many of their own.
    pub half_open_max: usize,
    /// Half-open connections of one IPv4 address or one IPv6 /48.
    pub half_open_per_source_max: usize,
    /// Handshakes from all unknown networks together; known networks have the same rate of their own.
    pub all: Rate,
    /// Handshakes of one IPv4 address or one IPv6 /48.
    pub per_source: Rate,
}

/// Caps of the peer mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerLimits {
    /// Caps of [`Class::Vote`].
    pub vote: ClassLimits,
    /// Caps of [`Class::Body`].
    pub body: ClassLimits,
    /// Caps of [`Class::Bulk`].
    pub bulk: ClassLimits,
    /// Limits of one connection.
    pub transport: TransportLimits,
    /// Time until a connection has been made and both hellos have been read.
    pub hello_time: Duration,
    /// Has no effect: a slow frame of a peer holds only credit of that peer, so it may take any time.
    pub frame_time: Duration,
    /// The first pause before dialling again; it doubles with each failure.
    pub backoff_min: Duration,
    /// The longest pause before dialling again.
    pub backoff_max: Duration,
    /// Limits of handshakes.
    pub handshakes: HandshakeLimits,
    /// A peer's clock that is further from this replica's than so many milliseconds is worth a warning.
    pub clock_window_ms: u64,
}

impl Default for PeerLimits {
    fn default() -> Self {
        Self {
            vote: ClassLimits {
                frame_max: 1 << 20,
                queue_frames_max: 16 << 10,
                queue_bytes_max: 8 << 20,
                inbound_bytes_max: 4 << 20,
            },
            body: ClassLimits {
                frame_max: 8 << 20,
                queue_frames_max: 1 << 10,
                queue_bytes_max: 48 << 20,
                inbound_bytes_max: 24 << 20,
            },
            bulk: ClassLimits {
                frame_max: 8 << 20,
                queue_frames_max: 64,
                queue_bytes_max: 16 << 20,
                inbound_bytes_max: 16 << 20,
            },
            transport: TransportLimits::peer().wide(),
            hello_time: Duration::from_secs(2),
            frame_time: Duration::from_secs(10),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(1),
            handshakes: HandshakeLimits {
                half_open_max: 64,
                half_open_per_source_max: 32,
                all: Rate { per_second: 64, burst: 128 },
                per_source: Rate { per_second: 32, burst: 64 },
            },
            clock_window_ms: 10_000,
        }
    }
}

impl PeerLimits {
    /// The caps of one class.
    pub fn class(&self, class: Class) -> &ClassLimits {
        match class {
            Class::Vote => &self.vote,
            Class::Body => &self.body,
            Class::Bulk => &self.bulk,
        }
    }
}

/// Caps of the endpoint for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientLimits {
    /// Connections of registered clients, counted from the end of the TLS handshake.
    pub connections_max: usize,
    /// Connections of one client key. Each of its processes needs one, so this should cover its open sessions.
    pub connections_per_key_max: usize,
    /// Limits of handshakes.
    pub handshakes: HandshakeLimits,
    /// Largest payload from a client, bytes.
    pub frame_max: usize,
    /// Largest payload to a client, bytes.
    pub reply_max: usize,
    /// Replies waiting to be sent on one connection.
    pub queue_frames_max: usize,
    /// Bytes of replies waiting to be sent on one connection.
    pub queue_bytes_max: usize,
    /// Bytes of one client key that were delivered and whose credit is still held, or that its long frames in progress
    /// announce.
    pub inbound_bytes_max: usize,
    /// The same for all keys together, for delivered and for announced bytes each.
    pub inbound_bytes_total_max: usize,
    /// Limits of one connection.
    pub transport: TransportLimits,
    /// Time until a connection has been made and the client's hello has been read.
    pub hello_time: Duration,
    /// Time for a long frame, and a second more for each 512 KiB of it. A slower one closes its connection if the frame of
    /// another client waits for its credit.
    pub frame_time: Duration,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self {
            connections_max: 512,
            connections_per_key_max: 256,
            handshakes: HandshakeLimits {
                half_open_max: 128,
                half_open_per_source_max: 64,
                all: Rate { per_second: 256, burst: 512 },
                per_source: Rate { per_second: 128, burst: 256 },
            },
            frame_max: 4 << 20,
            reply_max: 8 << 20,
            queue_frames_max: 4 << 10,
            queue_bytes_max: 16 << 20,
            inbound_bytes_max: 8 << 20,
            inbound_bytes_total_max: 64 << 20,
            transport: TransportLimits::node().wide(),
            hello_time: Duration::from_secs(5),
            frame_time: Duration::from_secs(10),
        }
    }
}

/// The largest payload from a client under this configuration: a request and its envelope.
pub(crate) fn client_frame_max(configuration: &Configuration) -> usize {
    let governance = if configuration.is_governed() { GOVERNANCE_BYTES_MAX } else { 0 };
    governance.max(configuration.limits.request_bytes_max as usize) + 1024
}

/// The other side of an endpoint's connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Audience {
    /// The other replicas.
    Peers,
    /// Clients.
    Clients,
}

/// Settings of an endpoint that outlive its process.
///
/// Connection ids and reset tokens follow from the node's key. Packets of a connection that the previous process had
/// are then recognised and answered by a reset, so that peers learn of a restart with their next packet and not after
/// the idle timeout.
pub(super) fn endpoint_config(
    key: &SecretKey,
    audience: Audience,
    limits: &TransportLimits,
) -> EndpointConfig {
    let (reset, ids) = endpoint_secrets(key, audience);
    let mut config = EndpointConfig::new(Arc::new(reset));
    config.cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(ids)));
    config
        .max_udp_payload_size(
            limits.mtu.clamp(1472, conclave_crypto::quic::transport_limits::MTU_MAX),
        )
        .expect("the packet size was clamped to what QUIC allows");
    config
}

/// The secrets of an endpoint's reset tokens and connection ids. Endpoints must not share them: one that does not know
/// a connection of the other would answer its packets with a token that ends it (RFC 9000 §21.11).
fn endpoint_secrets(key: &SecretKey, audience: Audience) -> (ResetKey, u64) {
    let (reset, ids) = match audience {
        Audience::Peers => ("transport/stateless-reset", "transport/connection-id"),
        Audience::Clients => ("clients/stateless-reset", "clients/connection-id"),
    };
    let ids = key.derive(ids);
    let ids = ids.first_chunk().expect("a derived secret has 32 bytes");
    (ResetKey(*key.derive(reset)), u64::from_le_bytes(*ids))
}

/// The accepting side's settings on top of the TLS ones. A connection outlives a change of the other side's address, as
/// when a network changes or a NAT forgets: the key vouches for the other side, not the address.
pub(super) fn harden(config: &mut quinn::ServerConfig, limits: &TransportLimits, half_open: usize) {
    config
        .transport_config(limits.config())
        .max_incoming(half_open)
        .incoming_buffer_size(16 << 10)
        .incoming_buffer_size_total(256 << 10);
}

/// Makes reset tokens from connection ids. They are 16 of 32 bytes of a keyed hash over one id, so that nothing can
/// be appended to what was hashed.
struct ResetKey([u8; 32]);

impl HmacKey for ResetKey {
    fn sign(&self, data: &[u8], signature_out: &mut [u8]) {
        let token = digest("transport-reset-token", &[&self.0, data]);
        let length = signature_out.len().min(32);
        signature_out[..length].copy_from_slice(&token.as_bytes()[..length]);
    }

    fn signature_len(&self) -> usize {
        32
    }

    fn verify(&self, data: &[u8], signature: &[u8]) -> Result<(), CryptoError> {
        let token = digest("transport-reset-token", &[&self.0, data]);
        let differs = token.as_bytes().iter().zip(signature).fold(0, |sum, (a, b)| sum | (a ^ b));
        if differs == 0 && signature.len() == 32 { Ok(()) } else { Err(CryptoError) }
    }
}

/// Lets one line a second into the log about what strangers can cause at will.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The allowance of lines, and how many were left out since the last one.
    state: Mutex<(Allowance<Instant>, u64)>,
}

impl Throttle {
    const INTERVAL: Duration = Duration::from_secs(1);

    /// How many lines were left out before this one, or `None` to leave this one out too.
    pub(super) fn pass(&self) -> Option<u64> {
        let now = Instant::now();
        let mut state = self.state.lock();
        let (allowance, left_out) = &mut *state;
        if !allowance.spent(now).is_zero() {
            *left_out += 1;
            return None;
        }
        allowance.spend(Self::INTERVAL, Self::INTERVAL, now);
        Some(std::mem::take(left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_restart_an_endpoint_recognises_its_own_connections_only() {
        let token = |seed, audience| {
            let (reset, ids) = endpoint_secrets(&SecretKey::from_seed([seed; 32]), audience);
            let mut token = [0; 32];
            reset.sign(b"connection", &mut token);
            (token, ids)
        };
        let first = token(9, Audience::Peers);
        assert_eq!(first, token(9, Audience::Peers));
        for other in [token(8, Audience::Peers), token(9, Audience::Clients)] {
            assert!(first.0 != other.0 && first.1 != other.1);
        }
    }
}
