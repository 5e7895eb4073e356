//! The values that labels of counters can have. Each list is complete, so that every series exists before its first
//! event.

use conclave_engines::engine::Reject;
use conclave_protocol::engine_status::Reason;
use conclave_protocol::frames::read_wire::Consistency;

/// Every reason for leaving a view.
pub(super) const SUSPICIONS: [Reason; 13] = [
    Reason::Stalled,
    Reason::Silent,
    Reason::RequestOverdue,
    Reason::SlowPrimary,
    Reason::Contradiction,
    Reason::PrimaryRejoining,
    Reason::RejoinOverdue,
    Reason::Abstaining,
    Reason::ClockApart,
    Reason::Joined,
    Reason::PrimaryAsks,
    Reason::ViewChangeOverdue,
    Reason::ChangeOverdue,
];

/// Every kind of read.
pub(super) const CONSISTENCIES: [Consistency; 3] =
    [Consistency::Linearizable, Consistency::Stale, Consistency::Lease];

/// The reason for refusing a message that found its sender's share of a queue full.
pub(super) const QUEUE: &str = "queue";

/// Every reason for refusing a peer's message: those of [`refusal`], and [`QUEUE`].
pub(super) const REFUSALS: [&str; 11] = [
    "malformed",
    "signature",
    "sender",
    "epoch_past",
    "epoch_future",
    "view",
    "window",
    "known",
    "protocol",
    "cap",
    QUEUE,
];

/// The label of a refused message. A new one also belongs in [`REFUSALS`].
pub(super) fn refusal(reason: &Reject) -> &'static str {
    match reason {
        Reject::Malformed(_) => "malformed",
        Reject::Signature(_) => "signature",
        Reject::Sender => "sender",
        Reject::EpochPast(_) => "epoch_past",
        Reject::EpochFuture(_) => "epoch_future",
        Reject::View => "view",
        Reject::Window => "window",
        Reject::Known => "known",
        Reject::Protocol(_) | Reject::Proven(..) => "protocol",
        Reject::Cap(_) => "cap",
    }
}

/// The label of a read.
pub(super) fn consistency(consistency: Consistency) -> &'static str {
    match consistency {
        Consistency::Linearizable => "linearizable",
        Consistency::Stale => "stale",
        Consistency::Lease => "lease",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::{BlockPhase, Metrics, SentTraffic};
    use conclave_protocol::types::ReplicaId;
    use conclave_protocol::wire;
    use std::collections::BTreeSet;
    use std::time::Duration;

    /// Every value of an enum without fields, found by decoding one variant number after the other.
    fn all<T: serde::de::DeserializeOwned>() -> Vec<T> {
        (0_u32..).map_while(|number| wire::decode(&wire::encode(&number), 8).ok()).collect()
    }

    fn series(metrics: &Metrics) -> BTreeSet<String> {
        let text = metrics.text(SentTraffic::default());
        let samples = text.lines().filter(|line| !line.starts_with('#'));
        samples.filter_map(|line| Some(line.rsplit_once(' ')?.0.to_owned())).collect()
    }

    #[test]
    fn no_series_appears_with_its_first_event() {
        assert_eq!(all::<Reason>(), SUSPICIONS);
        assert_eq!(all::<Consistency>().len(), CONSISTENCIES.len());
        let (metrics, peer) = (Metrics::default(), ReplicaId(1));
        metrics.add_peer(peer);
        let before = series(&metrics);
        all().into_iter().for_each(|reason| metrics.suspected(reason));
        all().into_iter().for_each(|consistency| metrics.read(consistency));
        for reject in [Reject::Sender, Reject::View, Reject::Window, Reject::Known] {
            metrics.peer_rejected(peer, &reject);
        }
        metrics.peer_dropped(peer);
        metrics.answered(2, 1);
        metrics.took(BlockPhase::Agreement, Duration::ZERO);
        metrics.took(BlockPhase::Execution, Duration::ZERO);
        assert_eq!(series(&metrics), before);
    }
}
