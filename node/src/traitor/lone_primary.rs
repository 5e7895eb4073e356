//! A primary or proposer that tells the lie of [`lone_leader`](super::lone_leader): it confirms writes to its clients,
//! and tells no other replica what they wrote.
//!
//! It is correct until it proposes its first batch of requests. From then on it executes each of its proposals at once,
//! signs the replies, and neither hears nor tells its peers anything. Clients wait for f+1 equal replies, so the lie
//! deceives nobody, and the other replicas go on without it.

use super::Honest;
use conclave_engines::engine::{After, Effect, Input};
use conclave_protocol::decision::Committed;
use conclave_protocol::types::Sequence;
use std::sync::Arc;

/// The state of the lie.
pub(super) struct LonePrimary {
    /// The last batch that was handed to execution, decided or not.
    committed: Sequence,
    lies: bool,
}

impl LonePrimary {
    pub(super) fn new(height: Sequence) -> Self {
        Self { committed: height, lies: false }
    }

    /// Whether the honest half gets this input. It must not learn that batches were executed which it never decided.
    pub(super) fn hears<M>(&self, input: &Input<M>) -> bool {
        !self.lies || matches!(input, Input::Requests(_) | Input::Tick { .. })
    }

    /// Returns the effect that takes the place of one of the honest half.
    pub(super) fn rewrite<E: Honest>(
        &mut self,
        effect: Effect<E::Message>,
    ) -> Option<Effect<E::Message>> {
        if let Effect::Send { message, .. } = &effect
            && let Some((statement, batch)) = E::proposed(message)
            && statement.sequence == self.committed.next()
            && !batch.requests.is_empty()
        {
            let (sequence, epoch) = (statement.sequence, statement.epoch);
            (self.committed, self.lies) = (sequence, true);
            let committed =
                Committed { sequence, epoch, batch: Arc::clone(batch), proof: Vec::new() };
            return Some(Effect::Commit { committed, after: After::All });
        }
        if self.lies && matches!(effect, Effect::Send { .. } | Effect::Commit { .. }) {
            return None;
        }
        if let Effect::Commit { committed, .. } = &effect {
            self.committed = committed.sequence;
        }
        Some(effect)
    }
}
