//! The reasons for which a browser passes over a replica.

use conclave_protocol::frames::browse_wire::Unavailable;
use conclave_protocol::frames::past_wire::NoSignature;
use conclave_protocol::types::Sequence;

/// The reason why a replica gave no usable reply. Its text follows the words "replica N".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoReply {
    /// There is no connection. If one side has rejected the other, this has the reason, and whether the replica is foreign.
    #[error("cannot be reached")]
    Down(Option<(String, bool)>),
    /// The query timed out.
    #[error("did not reply in time")]
    Silent,
    /// It has said why.
    #[error(transparent)]
    Unavailable(Unavailable),
    /// Its index of the past ends at this block, and is paused or not.
    #[error("has indexed only {} blocks{}", .0, if *.1 { ", since its disk is nearly full" } else { " so far" })]
    Indexing(Sequence, bool),
    /// It does not sign the page of an extract.
    #[error(transparent)]
    Unsigned(NoSignature),
    /// Its release does not know the query.
    #[error("runs a release before 0.9, which signs no extracts")]
    TooOld,
    /// Its checkpoint is forged, or of members that are not proven yet.
    #[error("sent a checkpoint that cannot be verified")]
    Unproven,
    /// It lied, as this text says.
    #[error("{0}")]
    Wrong(String),
}

impl NoReply {
    /// The reply is of another kind than the query.
    #[must_use]
    pub fn unfitting() -> Self {
        Self::Wrong("sent a reply that does not fit the query".to_owned())
    }

    /// Whether it may help to ask this replica again a little later.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        !matches!(
            self,
            Self::Unavailable(Unavailable::Pruned(_) | Unavailable::Refused)
                | Self::Unsigned(NoSignature::FullBlock(_))
                | Self::TooOld
        )
    }
}
