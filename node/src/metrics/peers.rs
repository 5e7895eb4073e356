//! Metrics of the connections to the other replicas.

use conclave_protocol::types::ReplicaId;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use crate::transport::PeerCounters;

type Seconds = Family<PeerLabel, Gauge<f64, AtomicU64>>;

/// The label that names a peer.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PeerLabel {
    peer: u32,
}

/// The metrics of each peer.
#[derive(Default)]
pub struct PeerMetrics {
    connected: Family<PeerLabel, Gauge>,
    round_trip: Seconds,
    silent: Seconds,
    clock_ahead: Seconds,
    /// The peers that have series.
    shown: Mutex<Vec<ReplicaId>>,
}

impl PeerMetrics {
    pub(super) fn register(&self, conclave: &mut Registry) {
        let help = "1 while there is a connection to this peer, else 0";
        conclave.register("peer_connected", help, self.connected.clone());
        for (name, help, seconds) in [
            ("peer_round_trip", "Round-trip time to this peer", &self.round_trip),
            ("peer_silent", "Time since this peer last sent anything", &self.silent),
            (
                "peer_clock_ahead",
                "How far this peer's clock is ahead of this replica's",
                &self.clock_ahead,
            ),
        ] {
            conclave.register_with_unit(name, help, Unit::Seconds, seconds.clone());
        }
    }

    /// Takes over the transport's numbers. A peer without a connection has no round trip and no clock.
    pub fn show(&self, peers: &BTreeMap<ReplicaId, PeerCounters>) {
        let mut shown = self.shown.lock();
        for gone in shown.iter().filter(|id| !peers.contains_key(id)) {
            let peer = PeerLabel { peer: u32::from(gone.0) };
            self.connected.remove(&peer);
            for family in [&self.round_trip, &self.silent, &self.clock_ahead] {
                family.remove(&peer);
            }
        }
        *shown = peers.keys().copied().collect();
        for (id, counters) in peers {
            let peer = PeerLabel { peer: u32::from(id.0) };
            self.connected.get_or_create(&peer).set(i64::from(counters.up));
            for (family, seconds) in [
                (&self.round_trip, counters.up.then_some(counters.round_trip_us as f64 / 1e6)),
                (&self.silent, counters.silent_ms.map(|ms| ms as f64 / 1e3)),
                (&self.clock_ahead, counters.clock_ahead_ms.map(|ms| ms as f64 / 1e3)),
            ] {
                if let Some(seconds) = seconds {
                    family.get_or_create(&peer).set(seconds);
                } else {
                    family.remove(&peer);
                }
            }
        }
    }
}
