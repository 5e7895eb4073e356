//! What an engine may know about its connections.

use conclave_protocol::candidacy::Candidacy;
use conclave_protocol::in_flight::Payload;
use conclave_protocol::types::ReplicaId;

/// The connections of a replica to its peers, as they are now. An engine looks at them in
/// [`Engine::observe_links`](super::engine::Engine::observe_links).
pub trait Links {
    /// Whether there is a connection to this peer.
    fn is_connected(&self, peer: ReplicaId) -> bool;

    /// Whether that connection has taken this payload, and the peer has not acknowledged it yet.
    fn is_in_flight(&self, peer: ReplicaId, payload: &Payload) -> bool;

    /// Whether that holds for any payload.
    fn has_in_flight(&self, _peer: ReplicaId) -> bool {
        false
    }

    /// While a [bulky](super::engine::Engine::bulky) message of this peer is partly here: the bytes that have arrived of it, and of
    /// those directly before it. Otherwise 0.
    fn arriving_bytes(&self, _peer: ReplicaId) -> u64 {
        0
    }

    /// The shortest round trip on the connection to this peer, which a liar can make as long as it likes; 0 if it is not known.
    fn round_trip_ms(&self, _peer: ReplicaId) -> u64 {
        0
    }

    /// Whether this peer has closed its last connection in order to stop, and has not connected since.
    fn has_stopped(&self, _peer: ReplicaId) -> bool {
        false
    }

    /// The last [`Engine::candidacy`](super::engine::Engine::candidacy) that came on the connection to this peer.
    fn candidacy(&self, _peer: ReplicaId) -> Option<Candidacy> {
        None
    }
}
