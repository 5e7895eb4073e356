//! The bytes that the answers of one block share.

use conclave_protocol::kv::limits::BLOCK_ANSWER_BYTES_MAX;
use std::collections::BTreeMap;

/// The most that the clients of one organization take, from cluster version 3 on. The rest is more than the largest
/// answer, which must fit before an application runs. The limit still admits a block's first 14 transactions.
const ORGANIZATION_BYTES_MAX: usize = BLOCK_ANSWER_BYTES_MAX - (7 << 20);

/// The bytes of a block's answers so far, in all and by organization.
#[derive(Debug, Default)]
pub(super) struct AnswerBudget {
    used: usize,
    used_by: BTreeMap<String, usize>,
}

impl AnswerBudget {
    /// The bytes that the next answer may take. Without an organization only the block's limit applies.
    pub(super) fn left(&self, organization: Option<&str>) -> usize {
        let left = BLOCK_ANSWER_BYTES_MAX.saturating_sub(self.used);
        let own = organization.and_then(|name| self.used_by.get(name));
        own.map_or(left, |own| left.min(ORGANIZATION_BYTES_MAX.saturating_sub(*own)))
    }

    /// Counts an answer.
    pub(super) fn charge(&mut self, organization: Option<&str>, bytes: usize) {
        self.used += bytes;
        let Some(organization) = organization else { return };
        match self.used_by.get_mut(organization) {
            Some(own) => *own += bytes,
            None => _ = self.used_by.insert(organization.to_owned(), bytes),
        }
    }
}
