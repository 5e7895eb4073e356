//! A primary or proposer that tells the lie of [`lone_leader`](super::lone_leader): it confirms writes to its clients,
//! and tells no other replica what they wrote.
//!
//! It is correct until it may lie and proposes a batch of requests. From then on it executes each of its proposals at once,
//! signs the replies, and neither hears nor tells its peers anything. Clients wait for f+1 equal replies, so the lie
//! deceives nobody, and the other replicas go on without it.

use super::Honest;
use conclave_engines::engine::{After, Effect, Input};
use conclave_protocol::decision::Committed;
use conclave_protocol::types::Sequence;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The state of the lie.
pub(super) struct LonePrimary {
    /// The last batch that was handed to execution, decided or not.
    committed: Sequence,
    /// Its own proposals, which wait until the batches before them are decided.
    withheld: BTreeMap<Sequence, Committed>,
    pub(super) may_lie: bool,
    lies: bool,
}

impl LonePrimary {
    pub(super) fn new(height: Sequence, may_lie: bool) -> Self {
        Self { committed: height, withheld: BTreeMap::new(), may_lie, lies: false }
    }

    /// Whether the honest half gets this input. It must not learn that batches were executed which it never decided.
    pub(super) fn hears<M>(&self, input: &Input<M>) -> bool {
        !self.lies || matches!(input, Input::Requests(_) | Input::Tick { .. })
    }

    /// Returns the effects that take the place of those of the honest half.
    pub(super) fn rewrite<E: Honest>(
        &mut self,
        effects: Vec<Effect<E::Message>>,
    ) -> Vec<Effect<E::Message>> {
        let mut out = Vec::new();
        for effect in effects {
            if let Effect::Send { message, .. } = &effect
                && let Some((statement, batch)) = E::proposed(message)
                && (self.may_lie || self.lies)
                && statement.sequence > self.committed
                && !batch.requests.is_empty()
            {
                let (sequence, epoch, batch) =
                    (statement.sequence, statement.epoch, Arc::clone(batch));
                self.withheld
                    .insert(sequence, Committed { sequence, epoch, batch, proof: Vec::new() });
            } else if !(self.lies && matches!(effect, Effect::Send { .. } | Effect::Commit { .. }))
            {
                if let Effect::Commit { committed, .. } = &effect {
                    self.committed = committed.sequence;
                }
                out.push(effect);
            }
            while let Some(committed) = self.withheld.remove(&self.committed.next()) {
                super::note_lie();
                (self.committed, self.lies) = (committed.sequence, true);
                out.push(Effect::Commit { committed, after: After::All });
            }
        }
        out
    }
}
