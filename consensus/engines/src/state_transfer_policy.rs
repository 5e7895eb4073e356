//! Deciding when an engine asks for a state instead of the blocks that lead to it.

use conclave_protocol::types::Sequence;

/// A replica that is more blocks than this behind a stable checkpoint fetches its state instead of the blocks.
const INSTALL_BEHIND: u64 = 10_000;
/// A state that no peer served is asked for again only after this time.
const INSTALL_RETRY_MS: u64 = 60_000;
/// The same for a replica that gets no blocks either.
const NO_BLOCKS_RETRY_MS: u64 = 2_000;

/// An engine's record of the states that it asked for.
#[derive(Debug, Default)]
pub struct StateTransferPolicy {
    /// The height of the state that is being fetched. No newer one replaces it, however long that takes: the fetch
    /// itself looks for another state if this one does not come, and would begin anew with each replacement.
    fetching: Option<Sequence>,
    /// The height of the last state that no peer served, and the time at which that became known.
    unserved: Option<(Sequence, u64)>,
    lacks_state: bool,
}

impl StateTransferPolicy {
    /// Whether a state is being fetched. Meanwhile the ledger executes nothing.
    #[must_use]
    pub fn is_under_way(&self) -> bool {
        self.fetching.is_some()
    }

    /// Whether no peer served a state that was asked for, and none was installed since.
    pub(crate) fn was_unserved(&self) -> bool {
        self.lacks_state
    }

    /// Whether the state of this stable checkpoint is to be fetched now, because too many blocks lead to it, or because
    /// the ledger is empty and more than `interval` blocks lead to it. If so, the fetch counts as begun. `delivered` is
    /// the last block handed to the ledger, `executed` the last block that the ledger executed, and `interval` the
    /// usual distance between checkpoints.
    pub fn begin(
        &mut self,
        stable: Sequence,
        delivered: Sequence,
        executed: Sequence,
        interval: u64,
        now_ms: u64,
    ) -> bool {
        let behind = stable.0.saturating_sub(delivered.0);
        let empty = executed == Sequence(0) && behind > interval;
        // If no peer served this state or a newer one lately, the blocks are fetched, however many.
        let may_be_served =
            self.unserved_within(INSTALL_RETRY_MS, now_ms).is_none_or(|height| stable > height);
        (behind > INSTALL_BEHIND || empty) && may_be_served && self.start(stable)
    }

    /// Whether any state of height `least` or above it is to be fetched now, however few blocks lead to it. If so, the
    /// fetch counts as begun. A peer may serve such a state although none served a higher one lately.
    pub fn begin_at(&mut self, least: Sequence, now_ms: u64) -> bool {
        self.unserved_within(NO_BLOCKS_RETRY_MS, now_ms) != Some(least) && self.start(least)
    }

    fn unserved_within(&self, last_ms: u64, now_ms: u64) -> Option<Sequence> {
        let (height, since_ms) = self.unserved?;
        (now_ms.saturating_sub(since_ms) < last_ms).then_some(height)
    }

    /// Begins a fetch unless one is under way, and returns whether it did.
    fn start(&mut self, height: Sequence) -> bool {
        let is_idle = self.fetching.is_none();
        self.fetching.get_or_insert(height);
        is_idle
    }

    /// Records that no peer serves the state. Returns whether one was being fetched.
    pub fn unserved(&mut self, now_ms: u64) -> bool {
        let Some(target) = self.fetching.take() else { return false };
        (self.unserved, self.lacks_state) = (Some((target, now_ms)), true);
        true
    }

    /// Records that the fetched state is installed.
    pub fn installed(&mut self) {
        (self.fetching, self.lacks_state) = (None, false);
    }
}
