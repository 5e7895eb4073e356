//! An open proposal, for an original motion or an extended one of cluster version 4.

use conclave_crypto::Digest;
use conclave_protocol::governance::extended::{ListedMotion, Proposals};
use conclave_protocol::governance::{Overview, Proposal};

/// An open proposal.
#[derive(Clone, Copy, Debug)]
pub(in crate::cli) enum AnyProposal<'a> {
    Original(&'a Proposal),
    /// One for a motion of cluster version 4.
    Extended(&'a Proposal<ListedMotion>),
}

impl<'a> AnyProposal<'a> {
    /// The open proposals of both lists.
    pub(in crate::cli) fn all(
        overview: &'a Overview,
        extended: &'a Proposals,
    ) -> impl Iterator<Item = Self> {
        overview
            .governance
            .proposals
            .iter()
            .map(Self::Original)
            .chain(extended.open.iter().map(Self::Extended))
    }

    pub(in crate::cli) fn id(self) -> Digest {
        self.in_words().id
    }

    /// The votes with which it passes. A deployment needs more than the `quorum`.
    pub(in crate::cli) fn votes_needed(self, overview: &Overview, quorum: usize) -> usize {
        match self {
            Self::Original(proposal) => {
                overview.governance.votes_needed(proposal, &overview.configuration.members, quorum)
            }
            Self::Extended(_) => quorum,
        }
    }

    /// The same proposal, with its motion as the end of "The proposal is to …".
    pub(in crate::cli) fn in_words(self) -> Proposal<String> {
        fn of(proposal: &Proposal<impl ToString>) -> Proposal<String> {
            let Proposal { id, proposer, has_evidence, expires, .. } = *proposal;
            let (motion, approvals) = (proposal.motion.to_string(), proposal.approvals.clone());
            Proposal { id, motion, proposer, approvals, has_evidence, expires }
        }
        match self {
            Self::Original(proposal) => of(proposal),
            Self::Extended(proposal) => of(proposal),
        }
    }
}
