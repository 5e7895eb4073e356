//! Decides whether fetches wait for the bytes that are arriving.
//!
//! On a slow link they should: the bytes are probably the batch that is missing, and a copy would only delay it. But a liar can
//! send bytes that never become a batch. So the wait for the next delivery has a bound, and a short one wherever the delay could
//! be held against a correct leader. Otherwise liars could raise the learned timeout. A replica whose CHECKPOINT the others
//! need does not wait at all.

use super::{Core, Hooks};
use crate::common::types::{ReplicaId, Sequence};
use conclave_crypto::mistake;
use std::collections::BTreeMap;

/// The longest wait for bytes without a delivery. The largest value takes nine seconds at 1 Mbit/s, and shares that link with
/// new proposals.
pub(crate) const PATIENCE_MS_MAX: u64 = 30_000;

/// A link counts as slow for this long after it was last busy. Milliseconds.
const SLOW_LINK_MS: u64 = 2_000;

/// A slow transfer of a peer is remembered for this long. Milliseconds.
const SLOW_PEER_MS: u64 = 120_000;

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
    /// Whether the link is slow, and this replica can afford to wait for it.
    pub(super) holds: bool,
}

impl<E: Hooks> Core<E> {
    pub(super) fn tick_patience(engine: &mut E, step_ms: u64) {
        let core = engine.core_mut();
        let is_needed = core.watch_checkpoints() && !mistake!("needed-replica-awaits-bytes");
        let (lag, n) =
            (core.reported_height().0.saturating_sub(core.delivered.0), core.sizes().n());
        let (f, slow_ms) = (core.sizes().f(), core.base_timeout_ms() / 4);
        let (is_occupied, patience) = (core.is_link_occupied(), &mut core.patience);
        patience.is_far_behind = lag > if patience.is_far_behind { 0 } else { n as u64 };
        if std::mem::replace(&mut patience.delivered, core.delivered) != core.delivered {
            patience.waited_ms = 0;
        } else if is_occupied {
            patience.waited_ms += step_ms;
        }
        if core.downlink.is_busy() && !mistake!("fetch-ignores-arriving-bytes") {
            patience.slow_until_ms = core.now_ms + SLOW_LINK_MS;
        }
        patience.slow_peers.retain(|_, until_ms| core.now_ms < *until_ms);
        patience
            .slow_peers
            .extend(core.downlink.sending_for(slow_ms).map(|it| (it, core.now_ms + SLOW_PEER_MS)));
        let lags_anyway = patience.is_far_behind || patience.slow_peers.len() > f;
        let Patience { waited_ms, slow_until_ms, .. } = *patience;
        engine.core_mut().patience.holds = core.now_ms < slow_until_ms
            && !is_needed
            && (waited_ms < engine.patience_ms(lags_anyway)
                || mistake!("endless-bytes-are-awaited"));
    }

    /// Returns whether the peers have waited a whole timeout for a CHECKPOINT, without which their window or epoch cannot end.
    fn watch_checkpoints(&mut self) -> bool {
        let (height, before) = (self.unstable_checkpoint_ahead(), self.patience.unstable);
        let since_ms =
            before.filter(|(it, _)| Some(*it) == height).map_or(self.now_ms, |(_, it)| it);
        self.patience.unstable = height.map(|it| (it, since_ms));
        self.now_ms >= since_ms + self.base_timeout_ms()
    }
}
