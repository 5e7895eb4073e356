//! The means of [`Attack::StaleReads`](super::Attack::StaleReads): a ledger that is kept at an old state.

use conclave_engines::engine::Effect;
use conclave_protocol::types::Sequence;

/// The effects that would move the ledger on. They are few, since the honest half hands over no more batches while the
/// ledger executes none.
pub(super) struct StaleLedger<M>(Vec<Effect<M>>);

impl<M> StaleLedger<M> {
    pub(super) fn new() -> Self {
        Self(Vec::new())
    }

    /// Holds back the effects for the ledger, and lets every read run at once.
    pub(super) fn freeze(&mut self, effects: Vec<Effect<M>>) -> Vec<Effect<M>> {
        let mut passed = Vec::with_capacity(effects.len());
        for effect in effects {
            if let Effect::ReadReady { token, .. } | Effect::ReadRefused(token) = effect {
                passed.push(Effect::ReadReady { token, sequence: Sequence(0) });
            } else if matches!(effect, Effect::Commit { .. } | Effect::FetchState(_)) {
                self.0.push(effect);
            } else {
                passed.push(effect);
            }
        }
        passed
    }

    /// Puts the effects that were held back in front of these.
    pub(super) fn thaw(&mut self, mut effects: Vec<Effect<M>>) -> Vec<Effect<M>> {
        effects.splice(..0, self.0.drain(..));
        effects
    }
}
