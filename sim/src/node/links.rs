//! The connections of a simulated process to its peers, as its engine sees them.

use crate::fabric::Fabric;
use conclave_engines::links::Links;
use conclave_protocol::candidacy::Candidacy;
use conclave_protocol::in_flight::{InFlight, Payload};
use conclave_protocol::types::ReplicaId;

/// A connection times out after this many view-change timeouts without a keep-alive, as with a node's defaults.
const IDLE_TIMEOUTS: u64 = 5;

/// The connection to each replica.
pub(crate) struct PeerLinks(Vec<PeerLink>);

#[derive(Default)]
struct PeerLink {
    in_flight: InFlight,
    arriving_bytes: u64,
    round_trip_ms: u64,
    candidacy: Option<Candidacy>,
    has_stopped: bool,
    /// When the last keep-alive came, in microseconds; `None` without a connection.
    heard_at: Option<u64>,
}

impl PeerLinks {
    pub(super) fn new(replicas: u16) -> Self {
        Self((0..replicas).map(|_| PeerLink::default()).collect())
    }

    pub(super) fn in_flight(&self, peer: u16) -> &InFlight {
        &self.0[usize::from(peer)].in_flight
    }

    /// Lets keep-alives pass, or connections time out.
    pub(super) fn tick(&mut self, fabric: &Fabric, id: u16) {
        let idle = IDLE_TIMEOUTS * fabric.genesis.limits.view_change_timeout_ms * 1000;
        for (peer, link) in (0..).zip(&mut self.0) {
            let heard_at = fabric.reach_each_other(id, peer).then_some(fabric.now);
            link.arriving_bytes = heard_at.map_or(0, |_| fabric.arriving_bytes(peer, id));
            link.round_trip_ms = fabric.round_trip_to(id, peer);
            link.has_stopped |= link.heard_at.is_some() && fabric.has_stopped(peer, id);
            if heard_at.is_some() {
                (link.candidacy, link.has_stopped) =
                    (fabric.candidacies.get(&peer).copied(), false);
            }
            let is_open = |at: &u64| fabric.now < at + idle && !link.has_stopped;
            link.heard_at = heard_at.or(link.heard_at).filter(is_open);
        }
    }
}

impl Links for PeerLinks {
    fn is_connected(&self, peer: ReplicaId) -> bool {
        self.0.get(usize::from(peer.0)).is_some_and(|link| link.heard_at.is_some())
    }

    fn arriving_bytes(&self, peer: ReplicaId) -> u64 {
        self.0.get(usize::from(peer.0)).map_or(0, |link| link.arriving_bytes)
    }

    fn round_trip_ms(&self, peer: ReplicaId) -> u64 {
        self.0.get(usize::from(peer.0)).map_or(0, |link| link.round_trip_ms)
    }

    fn has_stopped(&self, peer: ReplicaId) -> bool {
        self.0.get(usize::from(peer.0)).is_some_and(|link| link.has_stopped)
    }

    fn candidacy(&self, peer: ReplicaId) -> Option<Candidacy> {
        self.0.get(usize::from(peer.0))?.candidacy
    }

    fn has_in_flight(&self, peer: ReplicaId) -> bool {
        self.0.get(usize::from(peer.0)).is_some_and(|link| !link.in_flight.is_empty())
    }

    fn is_in_flight(&self, peer: ReplicaId, payload: &Payload) -> bool {
        self.0.get(usize::from(peer.0)).is_some_and(|link| link.in_flight.contains(payload))
    }
}
