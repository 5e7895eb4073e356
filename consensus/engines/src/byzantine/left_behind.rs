//! A replica whose peers have pruned the blocks that it lacks asks for a state, however little it is behind.
//!
//! No peer has to say that it pruned them, since a faulty one could say that too. A replica below a stable checkpoint
//! goes by the runs of blocks that it asked for in vain.

use super::{Core, Hooks};
use crate::engine::Effect;
use conclave_crypto::{mistake, reached};
use conclave_protocol::types::Sequence;

/// A replica asks for a state at the earliest when it has been below a stable checkpoint for this long. Milliseconds.
const BEHIND_MS: u64 = 2_000;

impl<E: Hooks> Core<E> {
    /// Asks for any state above the ledger's tip if the next blocks do not come.
    pub(super) fn tick_left_behind(engine: &mut E) {
        let here = Self::decided_here(engine);
        engine.core_mut().consider_any_state(here);
    }

    /// `here` is the last decided batch that this replica has without a gap.
    fn consider_any_state(&mut self, here: Sequence) {
        // Replicas prune only after the cluster has switched.
        let is_behind = self.configuration.is_governed() && here < self.low;
        if !is_behind || self.checkpoints.stands_still() {
            self.catch_up.behind_ms = None;
            return;
        }
        let Some(since_ms) = self.catch_up.behind_ms else {
            self.catch_up.behind_ms = Some(self.now_ms);
            return self.fetcher.forget_misses(None);
        };
        let least = self.delivered.next();
        if self.now_ms >= since_ms + BEHIND_MS
            && self.gets_no_blocks(here)
            && self.checkpoints.installation.begin_at(least, self.now_ms)
        {
            reached!("a state is asked for because the blocks do not come");
            self.out.push(Effect::FetchState(least));
        }
    }

    /// Whether a peer sends no blocks and no other does, or f+1 peers send none. Without the second case a faulty peer
    /// could hold this replica back by sending one block now and then.
    fn gets_no_blocks(&self, here: Sequence) -> bool {
        let lacking = self.fetcher.peers_without_blocks();
        let is_stalled = self.now_ms >= self.delivered_ms + BEHIND_MS;
        here == self.delivered
            && (lacking >= self.sizes().f_plus_one() || lacking > 0 && is_stalled)
            && !mistake!("pruned-blocks-awaited")
    }
}
