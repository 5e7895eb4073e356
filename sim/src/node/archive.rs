//! Stands in for a replica's archive, of which agreement sees only that it holds back pruning.

use conclave_ledger::prune_gate::PruneGate;
use conclave_protocol::types::Sequence;
use std::sync::Arc;

/// The blocks of a segment. Only whole ones are cleared.
const SEGMENT_BLOCKS: u64 = 3;

/// The store is down for one such period in three. Milliseconds.
const PERIOD_MS: u64 = 700;

/// An archive that is often down.
#[derive(Default)]
pub struct Archive {
    pub(super) prune_gate: Arc<PruneGate>,
    /// The floor that it has granted last.
    pub(super) granted: Sequence,
}

impl Archive {
    /// Reads back what the replica wants to prune, if the store is up.
    pub(super) fn tick(&mut self, now_ms: u64) {
        let is_up = (now_ms / PERIOD_MS) % 3 != 1;
        if let Some(wanted) = self.prune_gate.wanted().filter(|_| is_up) {
            self.granted = Sequence(wanted.0 - wanted.0 % SEGMENT_BLOCKS);
            self.prune_gate.grant(self.granted);
        }
    }
}
