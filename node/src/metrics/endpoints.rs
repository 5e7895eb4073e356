//! Metrics of what the endpoints for peers and for clients refuse and drop.

use conclave_protocol::types::ReplicaId;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;

use super::set_total;
use crate::transport::{ClientCounters, PeerCounters, RefusalCounters};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct EndpointReason {
    endpoint: &'static str,
    reason: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Endpoint {
    endpoint: &'static str,
}

/// The metrics of both endpoints.
#[derive(Default)]
pub struct EndpointMetrics {
    refused: Family<EndpointReason, Counter>,
    dropped: Family<EndpointReason, Counter>,
    throttled: Family<Endpoint, Counter>,
}

impl EndpointMetrics {
    pub(super) fn register(&self, conclave: &mut Registry) {
        let help = "Connections refused or closed by this replica, by endpoint and reason";
        conclave.register("connections_refused", help, self.refused.clone());
        let help = "Frames to peers and clients that were not sent, by endpoint and reason";
        conclave.register("frames_dropped", help, self.dropped.clone());
        let help = "Times that a peer or client was throttled because of its offences";
        conclave.register("connections_throttled", help, self.throttled.clone());
    }

    /// Takes over the transport's counters.
    pub fn show(
        &self,
        mesh: &RefusalCounters,
        peers: &BTreeMap<ReplicaId, PeerCounters>,
        clients: &ClientCounters,
    ) {
        let of_peers = |count: fn(&PeerCounters) -> u64| -> u64 { peers.values().map(count).sum() };
        for (endpoint, refusals, misbehaved, dropped) in [
            (
                "peers",
                mesh,
                of_peers(|peer| peer.misbehaved),
                [
                    ("queue_full", of_peers(|peer| peer.dropped_full)),
                    ("disconnected", of_peers(|peer| peer.dropped_down)),
                    ("too_long", of_peers(|peer| peer.dropped_too_long)),
                ],
            ),
            (
                "clients",
                &clients.refusals,
                clients.misbehaved,
                [
                    ("queue_full", clients.dropped_full),
                    ("disconnected", clients.dropped_gone),
                    ("too_long", clients.dropped_too_long),
                ],
            ),
        ] {
            let refused = [
                ("unknown_key", refusals.unknown_keys),
                ("handshake", refusals.handshakes_failed),
                ("hello", refusals.hellos_refused),
                ("quota", refusals.quota_refused),
                ("rate", refusals.rate_limited),
                ("protocol", misbehaved),
            ];
            set_total(&self.throttled.get_or_create(&Endpoint { endpoint }), refusals.held_back);
            for (family, counts) in [(&self.refused, &refused[..]), (&self.dropped, &dropped[..])] {
                for &(reason, count) in counts {
                    let labels = EndpointReason { endpoint, reason };
                    set_total(&family.get_or_create(&labels), count);
                }
            }
        }
    }
}
