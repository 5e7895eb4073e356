//! Decides whether fetches wait for the bytes that are arriving.
//!
//! On a slow link they should: the bytes are probably the batch that is missing, and a copy would only delay it. But a liar can
//! send bytes that never become a batch. So the wait for the next delivery is short, unless the transfers of f+1 peers have been slow.

use super::Timing;
use crate::downlink::Downlink;
use conclave_crypto::mistake;
use conclave_protocol::quorum::Quorums;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::BTreeMap;

/// The longest wait for bytes without a delivery. The largest value takes nine seconds at 1 Mbit/s, and shares that link with
/// new proposals.
pub(super) const PATIENCE_MS_MAX: u64 = 30_000;

/// A link counts as busy for this long after bytes last arrived. Milliseconds.
const BUSY_LINK_MS: u64 = 2_000;

/// A slow transfer of a peer is remembered for this long. Milliseconds.
const SLOW_TRANSFER_MS: u64 = 120_000;

/// What an engine needs its next batch for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// Only to keep up.
    Usual,
    /// For its turn to propose. A missed turn would raise everybody's timeout.
    Turn,
    /// For a view change, or for the view that it leads.
    View,
}

/// How far a replica and its peers have come.
pub(crate) struct FetchStanding {
    pub(crate) sizes: Quorums,
    /// The last batch that it has handed to its ledger.
    pub(crate) delivered: Sequence,
    /// The height that f+1 voters have lately reported.
    pub(crate) reported: Sequence,
    /// A checkpoint above `delivered` that f+1 voters have signed, and that lacks a quorum.
    pub(crate) unstable: Option<Sequence>,
    pub(crate) need: Need,
}

#[derive(Default)]
pub(super) struct Patience {
    /// For how long the link has been occupied since the height `delivered` was.
    waited_ms: u64,
    delivered: Sequence,
    busy_until_ms: u64,
    /// Whether this replica was more than n blocks behind f+1 peers, and has not reached them since.
    is_far_behind: bool,
    /// The peers whose transfers were lately slow, and until when that counts. Among f+1 of them one is correct.
    slow_peers: BTreeMap<ReplicaId, u64>,
    /// The checkpoint that lacks a quorum while this replica is behind, and since when.
    unstable: Option<(Sequence, u64)>,
    /// The longest wait for the next delivery, as of the last tick.
    bound_ms: Option<u64>,
}

impl Patience {
    /// Whether bytes are arriving, and this replica can afford to wait for them.
    pub(super) fn holds(&self, now_ms: u64) -> bool {
        now_ms < self.busy_until_ms && Some(self.waited_ms) < self.bound_ms
    }

    /// Whether the cluster waits for this replica, so that it can afford no wait at all.
    pub(super) fn is_urgent(&self) -> bool {
        self.bound_ms == Some(0)
    }

    /// Lets a tick pass, during which the link was occupied for so long.
    pub(super) fn tick(
        &mut self,
        timing: Timing<'_>,
        downlink: &Downlink,
        occupied_ms: u64,
        standing: &FetchStanding,
    ) {
        let Timing { now_ms, base_ms, .. } = timing;
        let has_delivered =
            std::mem::replace(&mut self.delivered, standing.delivered) != standing.delivered;
        self.waited_ms = if has_delivered { 0 } else { self.waited_ms + occupied_ms };
        if downlink.is_busy() && !mistake!("fetch-ignores-arriving-bytes") {
            self.busy_until_ms = now_ms + BUSY_LINK_MS;
        }
        let same = self.unstable.filter(|(height, _)| Some(*height) == standing.unstable);
        self.unstable = same.or(standing.unstable.map(|height| (height, now_ms)));
        let lag = standing.reported.0.saturating_sub(standing.delivered.0);
        self.is_far_behind = lag > if self.is_far_behind { 0 } else { standing.sizes.n() as u64 };
        self.slow_peers.retain(|_, until_ms| now_ms < *until_ms);
        let slow = downlink.sending_for(base_ms / 4);
        self.slow_peers.extend(slow.map(|peer| (peer, now_ms + SLOW_TRANSFER_MS)));
        self.bound_ms = Some(self.choose_bound_ms(timing, standing));
    }

    fn choose_bound_ms(
        &self,
        Timing { now_ms, base_ms, .. }: Timing<'_>,
        own: &FetchStanding,
    ) -> u64 {
        let f = own.sizes.f();
        // Without this replica's CHECKPOINT, the window or epoch of the others cannot end.
        let lacks_checkpoint =
            self.unstable.is_some_and(|(_, since_ms)| now_ms >= since_ms + base_ms)
                && !mistake!("needed-replica-awaits-bytes");
        if own.need == Need::View || lacks_checkpoint {
            return 0;
        }
        if own.need == Need::Usual && mistake!("link-is-never-slow") {
            return base_ms / 2;
        }
        if self.slow_peers.len() > f || mistake!("one-slow-peer-is-awaited") {
            // The link to a correct peer is full, and copies would only add to that.
            PATIENCE_MS_MAX
        } else if own.need == Need::Turn && !self.is_far_behind {
            // The batches of f liars may come before that turn.
            (base_ms / 4 / f.max(1) as u64).clamp(1, PATIENCE_MS_MAX)
        } else {
            // This is longer than a transfer that does not count as slow.
            (base_ms / 2).min(PATIENCE_MS_MAX)
        }
    }
}
