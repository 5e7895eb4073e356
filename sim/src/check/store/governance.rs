//! Applies the writes of owners and applications to the model. Their own checks judge whether these are allowed.

use super::{Broken, RESULTS, Reference};
use conclave_crypto::digest::Digest;
use conclave_protocol::governance::{Motion, Operation, Reply, extended};
use conclave_protocol::key_changes::KeyChange;
use conclave_protocol::kv::call::{KeyRange, Revision};

/// The bytes by which a module imports the function that emits an event.
const EMIT: &[u8] = b"conclave\x04emit";

impl Reference {
    /// Applies the changes that a call, a deployment or a recovery lists in its result. They take one revision.
    pub(super) fn apply(
        &mut self,
        operations: &[u8],
        changes: Vec<(Vec<u8>, KeyChange)>,
    ) -> Result<(), Broken> {
        let must_be_new = matches!(Operation::decode(operations), Some(Operation::Recover(_)));
        let mut draft = self.model.draft(self.height);
        for (key, change) in changes {
            let KeyChange::Put { version, value } = change else {
                draft.delete(&key);
                continue;
            };
            if draft.put(&key, value, None) != version || (must_be_new && version > 1) {
                let (height, key) = (self.height, key.escape_ascii());
                return Err((RESULTS, format!("block {height} gives {key} version {version}")));
            }
        }
        let writes = draft.finish();
        self.model.commit(writes);
        Ok(())
    }

    /// No key is both sealed and an application's.
    pub(super) fn judge_prefixes(&self) -> Result<(), Broken> {
        let overlaps = |seal: &&KeyRange| {
            self.model.closed.iter().any(|it| it.contains(&seal.from) || seal.contains(&it.from))
        };
        match self.model.sealed.iter().find(overlaps) {
            Some(seal) => Err((
                RESULTS,
                format!("{} is sealed and overlaps an application", seal.from.escape_ascii()),
            )),
            None => Ok(()),
        }
    }

    /// Follows the decisions that seal or close a prefix, or compact the store.
    pub(super) fn govern(&mut self, request: Digest, operations: &[u8], result: &[u8]) {
        if let Some(extended::Operation::AddGeneration(signed)) =
            extended::Operation::decode(operations)
            && extended::Reply::decode(result) == Some(extended::Reply::Done)
        {
            self.model.sealed.push(KeyRange::prefix(signed.value.prefix.as_str()));
        }
        if let Some(Operation::Propose { motion, evidence }) = Operation::decode(operations) {
            self.emitting.extend(motion.module().filter(|it| {
                *it == conclave_module::digest(&evidence)
                    && evidence.windows(EMIT.len()).any(|it| it == EMIT)
            }));
            self.proposals.insert(request, motion);
        }
        let (passed, deploys) = match Reply::decode(result) {
            Some(Reply::Voted { proposal, votes, quorum }) if votes >= quorum => (proposal, false),
            Some(Reply::Deployed { proposal, answer }) => (proposal, answer.reply.is_ok()),
            _ => return,
        };
        let model = &mut self.model;
        match self.proposals.remove(&passed) {
            Some(Motion::Compact { revision }) => {
                model.compacted = model.compacted.max(Revision(revision))
            }
            Some(Motion::ReservePrefix { prefix, .. }) => {
                model.close(&prefix, model.is_closed(prefix.as_bytes()))
            }
            Some(motion) if deploys => {
                let has_events = motion.module().is_some_and(|it| self.emitting.contains(&it));
                motion
                    .deployment()
                    .into_iter()
                    .for_each(|(it, _)| model.close(&it.prefix, has_events));
            }
            _ => {}
        }
    }
}
