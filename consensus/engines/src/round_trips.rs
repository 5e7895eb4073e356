//! The round-trip times from one replica to its peers, which lengthen its waits.

use crate::links::Links;
use conclave_protocol::types::ReplicaId;
use std::cmp::Reverse;

/// The peers with their times in milliseconds, the farthest first.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips(Vec<(ReplicaId, u64)>);

impl RoundTrips {
    /// Looks at the connections to these peers. One that has crashed is no nearer than before.
    pub(crate) fn observe(&mut self, links: &dyn Links, peers: impl Iterator<Item = ReplicaId>) {
        let time_ms = |peer| {
            if links.is_connected(peer) { links.round_trip_ms(peer) } else { self.to_peer_ms(peer) }
        };
        self.0 = peers.map(|peer| (peer, time_ms(peer))).collect();
        self.0.sort_unstable_by_key(|(_, time_ms)| Reverse(*time_ms));
    }

    /// The time to this peer.
    pub(crate) fn to_peer_ms(&self, peer: ReplicaId) -> u64 {
        self.0.iter().find(|(id, _)| *id == peer).map_or(0, |(_, time_ms)| *time_ms)
    }

    /// The longest time without those of the f farthest peers, which may lie and which no quorum needs.
    pub(crate) fn to_quorum_ms(&self, f: usize) -> u64 {
        self.0.get(f).map_or(0, |(_, time_ms)| *time_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::in_flight::Payload;

    /// Each connected peer is as far away as its id says.
    struct Connected(bool);

    impl Links for Connected {
        fn is_connected(&self, _: ReplicaId) -> bool {
            self.0
        }

        fn is_in_flight(&self, _: ReplicaId, _: &Payload) -> bool {
            false
        }

        fn round_trip_ms(&self, peer: ReplicaId) -> u64 {
            if self.0 { peer.0.into() } else { 0 }
        }
    }

    #[test]
    fn f_peers_cannot_make_a_cluster_seem_distant_and_a_crash_cannot_make_it_seem_near() {
        let mut round_trips = RoundTrips::default();
        for links in [Connected(true), Connected(false)] {
            round_trips.observe(&links, [30, 9_000, 20].into_iter().map(ReplicaId));
            assert_eq!(round_trips.to_quorum_ms(1), 30);
        }
    }
}
