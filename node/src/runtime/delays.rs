//! Tells a cluster that decides nothing from one that has nothing to decide, and records the symptoms of slow links.

use conclave_protocol::frames::client_wire::Transfer;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A replica is stalled after this many view-change timeouts, in which several leaders have had their turn.
const STALL_TIMEOUTS: u32 = 5;

/// With short timeouts it is stalled no sooner than this, so that a busy machine does not make `/readyz` flap.
const STALL_MIN: Duration = Duration::from_secs(5);

/// The delays that the replica's thread found at its last tick.
#[derive(Clone, Debug, Default)]
pub(crate) struct Delays {
    /// The count of executed requests, and since when others have waited without a change of it.
    waiting: Option<(u64, Instant)>,
    /// For how long that has lasted, if it is too long.
    pub(crate) stalled: Option<Duration>,
    pub(crate) learned_timeout_ms: Option<u64>,
    /// The slowest recent transfer to each peer for which one took longer than the view-change timeout.
    pub(crate) slow_transfers: BTreeMap<ReplicaId, Transfer>,
    /// The peers for whose links batches have lately had to queue.
    pub(crate) saturated_links: BTreeMap<ReplicaId, Transfer>,
    pub(crate) shortest_round_trip_ms: BTreeMap<ReplicaId, u64>,
}

impl Delays {
    /// Notes whether requests wait, and how many were `executed` so far.
    pub(crate) fn tick(
        &mut self,
        has_pending: bool,
        executed: u64,
        timeout: Duration,
        now: Instant,
    ) {
        let unchanged = self.waiting.filter(|(before, _)| *before == executed);
        self.waiting = has_pending.then(|| unchanged.unwrap_or((executed, now)));
        let waited = self.waiting.map(|(_, since)| now - since);
        self.stalled = waited.filter(|waited| *waited >= STALL_MIN.max(timeout * STALL_TIMEOUTS));
    }

    /// The stall, in words.
    pub(crate) fn trouble(&self) -> Option<String> {
        let seconds = self.stalled?.as_secs();
        Some(format!("requests have waited for {seconds} s, and none was executed"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_stalled_only_while_requests_wait_and_none_is_executed() {
        let (mut delays, start) = (Delays::default(), Instant::now());
        for (second, has_pending, executed, stalled_s) in [
            (0, false, 7, None),
            (60, true, 7, None),
            (69, true, 7, None),
            (70, true, 7, Some(10)),
            (71, true, 8, None),
            (90, true, 8, Some(19)),
            (91, false, 8, None),
        ] {
            let now = start + Duration::from_secs(second);
            delays.tick(has_pending, executed, Duration::from_secs(2), now);
            assert_eq!(delays.stalled.map(|it| it.as_secs()), stalled_s, "at {second} s");
        }
    }
}
