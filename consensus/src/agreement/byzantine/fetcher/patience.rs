//! Decides whether fetches wait for the bytes that are arriving.
//!
//! On a slow link they should: the bytes are probably the batch that is missing, and a copy would only delay it. But a liar can
//! send bytes that never become a batch. So the wait for the next delivery has a bound, and a short one wherever the delay could
//! be held against a correct leader. Otherwise liars could raise the learned timeout. A replica whose CHECKPOINT the others
//! need does not wait at all.

use super::Timing;
use crate::agreement::downlink::Downlink;
use crate::common::quorum::Quorums;
use crate::common::types::{ReplicaId, Sequence};
use conclave_crypto::mistake;
use std::collections::BTreeMap;

/// The longest wait for bytes without a delivery. The largest value takes nine seconds at 1 Mbit/s, and shares that link with
/// new proposals.
pub(crate) const PATIENCE_MS_MAX: u64 = 30_000;

/// A link counts as slow for this long after it was last busy. Milliseconds.
const SLOW_LINK_MS: u64 = 2_000;

/// A slow transfer of a peer is remembered for this long. Milliseconds.
const SLOW_TRANSFER_MS: u64 = 120_000;

/// How urgently a replica needs its next batch.
pub(crate) struct Urgency {
    pub(crate) sizes: Quorums,
    /// The last batch that it has handed to its ledger.
    pub(crate) delivered: Sequence,
    /// The height that f+1 voters have lately reported.
    pub(crate) reported: Sequence,
    /// A checkpoint above `delivered` that f+1 voters have signed, and that lacks a quorum.
    pub(crate) unstable: Option<Sequence>,
    /// The longest wait that its engine can afford.
    pub(crate) wait_ms_max: u64,
    /// The same if it lags anyway: it is far behind, or a correct peer's batches reach it slowly.
    pub(crate) lagging_wait_ms_max: u64,
}

#[derive(Default)]
pub(super) struct Patience {
    /// For how long the link has been occupied since the height `delivered` was.
    waited_ms: u64,
    delivered: Sequence,
    slow_until_ms: u64,
    /// Whether this replica was more than n blocks behind f+1 peers, and has not reached them since.
    is_far_behind: bool,
    /// The peers whose transfers were lately slow, and until when that counts. Among f+1 of them one is correct.
    slow_peers: BTreeMap<ReplicaId, u64>,
    /// The checkpoint that lacks a quorum while this replica is behind, and since when.
    unstable: Option<(Sequence, u64)>,
    holds: bool,
    is_urgent: bool,
}

impl Patience {
    /// Whether the link is slow, and this replica can afford to wait for it.
    pub(super) fn holds(&self) -> bool {
        self.holds
    }

    /// Whether others wait for this replica, so that it can afford no wait at all.
    pub(super) fn is_urgent(&self) -> bool {
        self.is_urgent
    }

    /// Lets a tick pass, during which the link was occupied for so long.
    pub(super) fn tick(
        &mut self,
        timing: Timing<'_>,
        downlink: &Downlink,
        occupied_ms: u64,
        urgency: &Urgency,
    ) {
        let has_delivered =
            std::mem::replace(&mut self.delivered, urgency.delivered) != urgency.delivered;
        self.waited_ms = if has_delivered { 0 } else { self.waited_ms + occupied_ms };
        if downlink.is_busy() && !mistake!("fetch-ignores-arriving-bytes") {
            self.slow_until_ms = timing.now_ms + SLOW_LINK_MS;
        }
        let is_needed =
            self.is_needed(timing, urgency.unstable) && !mistake!("needed-replica-awaits-bytes");
        let lags_anyway = self.lags_anyway(timing, downlink, urgency);
        let wait_ms_max =
            if lags_anyway { urgency.lagging_wait_ms_max } else { urgency.wait_ms_max };
        self.is_urgent = is_needed || wait_ms_max == 0;
        self.holds = timing.now_ms < self.slow_until_ms
            && !is_needed
            && (self.waited_ms < wait_ms_max.min(PATIENCE_MS_MAX)
                || mistake!("endless-bytes-are-awaited"));
    }

    fn lags_anyway(&mut self, timing: Timing<'_>, downlink: &Downlink, urgency: &Urgency) -> bool {
        let lag = urgency.reported.0.saturating_sub(urgency.delivered.0);
        self.is_far_behind = lag > if self.is_far_behind { 0 } else { urgency.sizes.n() as u64 };
        self.slow_peers.retain(|_, until_ms| timing.now_ms < *until_ms);
        let slow = downlink.sending_for(timing.base_ms / 4);
        self.slow_peers.extend(slow.map(|peer| (peer, timing.now_ms + SLOW_TRANSFER_MS)));
        self.is_far_behind || self.slow_peers.len() > urgency.sizes.f()
    }

    /// Whether the peers have waited a whole timeout for a CHECKPOINT, without which their window or epoch cannot end.
    fn is_needed(&mut self, timing: Timing<'_>, unstable: Option<Sequence>) -> bool {
        let same = self.unstable.filter(|(height, _)| Some(*height) == unstable);
        let since_ms = same.map_or(timing.now_ms, |(_, since_ms)| since_ms);
        self.unstable = unstable.map(|height| (height, since_ms));
        timing.now_ms >= since_ms + timing.base_ms
    }
}
