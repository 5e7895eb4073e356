//! The evidence in two commit certificates that decide different batches for one block.

use super::Evidence;
use crate::kind;
use crate::statements::certificate::CommitCertificate;

impl Evidence {
    /// Evidence against each replica that signed both certificates; the caller verifies it. There is none across epochs or
    /// views, because a correct replica may commit in each of them.
    #[must_use]
    pub fn of_fork(one: &CommitCertificate, other: &CommitCertificate) -> Vec<Self> {
        let (ours, theirs) = (one.statement, other.statement);
        let is_one_slot =
            (ours.epoch, ours.view, ours.sequence) == (theirs.epoch, theirs.view, theirs.sequence);
        if !is_one_slot || ours.digest == theirs.digest {
            return Vec::new();
        }
        let in_both = one.commits.iter().filter_map(|(signer, first)| {
            let (_, second) = other.commits.iter().find(|(id, _)| id == signer)?;
            let (first, second) = ((ours.body(), *first), (theirs.body(), *second));
            Some(Self::contradiction(*signer, ours.epoch, kind::COMMIT, first, second))
        });
        in_both.collect()
    }
}
