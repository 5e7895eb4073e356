//! Applies the writes of owners and applications to the model. Their own checks judge whether these are allowed.

use super::{Broken, RESULTS, Reference};
use conclave_consensus::execution::governance::{Motion, Operation, Reply, extended};
use conclave_consensus::execution::kv::KeyChange;
use conclave_consensus::execution::kv::call::{KeyRange, Revision};
use conclave_crypto::digest::Digest;

impl Reference {
    /// Applies the changes that a call, a deployment or a recovery lists in its result. They take one revision.
    pub(super) fn apply(&mut self, changes: Vec<(Vec<u8>, KeyChange)>) -> Result<(), Broken> {
        let mut draft = self.model.draft(self.height);
        for (key, change) in changes {
            let KeyChange::Put { version, value } = change else {
                draft.delete(&key);
                continue;
            };
            if draft.put(&key, value, None) != version {
                let (height, key) = (self.height, key.escape_ascii());
                return Err((RESULTS, format!("block {height} gives {key} version {version}")));
            }
        }
        let writes = draft.finish();
        self.model.commit(writes);
        Ok(())
    }

    /// Follows the decisions that seal or close a prefix, or compact the store.
    pub(super) fn govern(&mut self, request: Digest, operations: &[u8], result: &[u8]) {
        if let Some(extended::Operation::AddGeneration(signed)) =
            extended::Operation::decode(operations)
            && extended::Reply::decode(result) == Some(extended::Reply::Done)
        {
            self.model.sealed.push(KeyRange::prefix(signed.value.prefix.as_str()));
        }
        match Operation::decode(operations) {
            Some(Operation::Propose { motion, .. }) => _ = self.proposals.insert(request, motion),
            Some(Operation::AddClient { join, prefix, .. })
                if Reply::decode(result) == Some(Reply::Done) =>
            {
                _ = self.added_prefixes.insert(join.value.key, prefix)
            }
            _ => {}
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
                model.closed.push(KeyRange::prefix(prefix.as_str()))
            }
            Some(motion) if deploys => model
                .closed
                .extend(motion.deployment().map(|(it, _)| KeyRange::prefix(it.prefix.as_str()))),
            _ => {}
        }
    }
}
