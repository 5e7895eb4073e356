//! What an engine may know about its connections.

use crate::common::in_flight::Payload;
use crate::common::types::ReplicaId;

/// The connections of a replica to its peers, as they are now. An engine looks at them in
/// [`Engine::observe_links`](super::engine::Engine::observe_links).
pub trait Links {
    /// Whether there is a connection to this peer.
    fn is_connected(&self, peer: ReplicaId) -> bool;

    /// Whether that connection has taken this payload, and the peer has not acknowledged it yet.
    fn is_in_flight(&self, peer: ReplicaId, payload: &Payload) -> bool;
}
