//! The messages between Tendermint replicas: the three of Algorithm 1, and those that take the place of its gossip.
//!
//! A frame is the canonical encoding of [`Message`]: a u32 that names the variant, then its fields.
//! `docs/internals/tendermint.md` has the table of bytes. In a [`Statement`] the view is the round and the sequence is the height.

use crate::byzantine::message::SharedMessage;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::{Signature, Signed};
use conclave_protocol::in_flight::Payload;
use conclave_protocol::membership::Membership;
use conclave_protocol::message::{Batch, CheckpointVote, SignedRequest};
use conclave_protocol::size::LARGE_BYTES;
use conclave_protocol::statements::certificate::{
    CertificateError, CommitCertificate, Statement, Vote, keys_of, verify_quorum,
};
use conclave_protocol::types::{ReplicaId, Sequence, View};
use conclave_protocol::{kind, wire};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The kind with which a proposal is signed.
pub const PROPOSAL: u8 = kind::PRE_PREPARE;
/// The kind with which a prevote is signed.
pub const PREVOTE: u8 = kind::PREPARE;
/// The kind with which a precommit is signed.
pub const PRECOMMIT: u8 = kind::COMMIT;

// Positions are compared by these numbers.
const _: () = assert!(0 < PROPOSAL && PROPOSAL < PREVOTE && PREVOTE < PRECOMMIT);

/// A quorum of prevotes for one batch in one round.
///
/// Shape: statement 56 bytes, then 66 for each prevote behind a u64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Polka {
    /// The batch, with its height, round and epoch. It is never nil.
    pub statement: Statement,
    /// Exactly a quorum of prevotes in id order.
    pub prevotes: Vec<(ReplicaId, Signature)>,
}

impl Polka {
    /// The round of the prevotes.
    #[must_use]
    pub fn round(&self) -> View {
        self.statement.view
    }
}

/// Checks the polka of a journaled lock, without an engine.
///
/// # Errors
/// [`CertificateError`] when it does not prove that a quorum of `membership` prevoted this batch at this height.
pub fn verify_polka(
    cluster: &Digest,
    membership: &Membership,
    bytes: &[u8],
    height: Sequence,
    batch: &Digest,
) -> Result<(), CertificateError> {
    let Polka { statement, prevotes } =
        wire::decode(bytes, wire::CONTROL_BYTES_MAX).map_err(|_| CertificateError::Malformed)?;
    if statement.sequence != height || statement.digest != *batch {
        return Err(CertificateError::Subject);
    }
    verify_quorum(&statement, PREVOTE, &prevotes, cluster, membership, &keys_of(membership)?)
}

/// PROPOSAL with its batch. The signature covers the batch by its digest; polka and certificate prove themselves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The proposer's statement.
    pub vote: Vote,
    /// The batch's polka of an earlier round, if the batch is proposed again. Its round is the paper's `validRound`.
    pub polka: Option<Arc<Polka>>,
    /// The commit certificate of the height before. `decode` drops it if the receiver has left that height.
    pub previous: Option<Arc<CommitCertificate>>,
    /// The batch that the statement names.
    pub batch: Arc<Batch>,
}

/// PRECOMMIT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Precommit {
    /// The sender's statement.
    pub vote: Vote,
    /// The polka with the same statement; none with nil. `decode` drops it if the receiver has one of this round or a
    /// later one, with its batch.
    pub polka: Option<Arc<Polka>>,
}

/// The newest votes of the asker that the replying replica knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnVotes {
    /// The token of the question.
    pub token: u64,
    /// The newest proposal, prevote and precommit, each with its kind.
    pub votes: Vec<(u8, Vote)>,
    /// The highest CHECKPOINT.
    pub checkpoint: Option<Signed<CheckpointVote>>,
}

/// The messages between Tendermint replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Algorithm 1, line 19.
    Proposal(Proposal),
    /// Algorithm 1, lines 24, 26, 30, 32 and 59.
    Prevote(Vote),
    /// Algorithm 1, lines 40, 45 and 63.
    Precommit(Precommit),
    /// The polka of the sender's valid value, for a replica that is stalled.
    Polka(Arc<Polka>),
    /// The proof of a decision, for a replica that is stalled at its height.
    Certificate(Arc<CommitCertificate>),
    /// Requests that wait at the sender, for all proposers.
    Forward {
        /// The last height that the sender handed to its ledger. It cannot know of decisions above it.
        delivered: Sequence,
        /// The requests.
        requests: Vec<Arc<SignedRequest>>,
    },
    /// The reply to [`SharedMessage::OwnVotesQuery`].
    OwnVotes(Arc<OwnVotes>),
    /// The proposal that the sender got, for a replica that prevoted another batch in that round.
    Proposed(Vote),
    /// Checkpoints, catching up and epochs.
    Shared(SharedMessage),
}

impl From<SharedMessage> for Message {
    fn from(message: SharedMessage) -> Self {
        Self::Shared(message)
    }
}

impl Message {
    /// The kind and the vote of a proposal, prevote or precommit.
    #[must_use]
    pub fn vote(&self) -> Option<(u8, &Vote)> {
        match self {
            Self::Proposal(proposal) => Some((PROPOSAL, &proposal.vote)),
            Self::Prevote(vote) => Some((PREVOTE, vote)),
            Self::Precommit(precommit) => Some((PRECOMMIT, &precommit.vote)),
            Self::Polka(_)
            | Self::Certificate(_)
            | Self::Forward { .. }
            | Self::OwnVotes(_)
            | Self::Proposed(_)
            | Self::Shared(_) => None,
        }
    }

    /// The statement of a message that counts at one height only.
    pub(super) fn statement(&self) -> Option<&Statement> {
        if let Self::Polka(polka) = self {
            Some(&polka.statement)
        } else if let Self::Certificate(certificate) = self {
            Some(&certificate.statement)
        } else {
            self.vote().map(|(_, vote)| &vote.statement)
        }
    }

    /// Bytes of the batch in a proposal, the only buffered message that has one.
    pub(super) fn batch_bytes(&self) -> usize {
        if let Self::Proposal(proposal) = self { proposal.batch.bytes().len() } else { 0 }
    }

    /// Whether the message may be so large that it would hold up votes.
    pub(super) fn bulky(&self) -> bool {
        if let Self::Forward { requests, .. } = self {
            requests.iter().map(|request| request.wire_bytes()).sum::<usize>() > LARGE_BYTES
        } else {
            self.batch_bytes() > LARGE_BYTES
                || matches!(self, Self::Shared(shared) if shared.bulky())
        }
    }

    /// The batches and large requests in the message.
    pub(super) fn payloads(&self) -> Vec<Payload> {
        if let Self::Proposal(proposal) = self {
            vec![Payload::batch(proposal.vote.statement.sequence, &proposal.batch)]
        } else if let Self::Forward { requests, .. } = self {
            Payload::forwarded(requests)
        } else if let Self::Shared(shared) = self {
            shared.payload().into_iter().collect()
        } else {
            Vec::new()
        }
    }

    /// Whether only a voter may send this message. The shared layer judges its own messages.
    pub(super) fn needs_a_vote(&self) -> bool {
        !matches!(self, Self::Certificate(_) | Self::Forward { .. } | Self::Shared(_))
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Proposal(Proposal { vote, polka, batch, .. }) => {
                write!(f, "PROPOSAL {} requests={}", vote.statement, batch.requests.len())?;
                if batch.checkpoint {
                    write!(f, " marked")?;
                }
                if batch.change.is_some() {
                    write!(f, " change")?;
                }
                polka.iter().try_for_each(|polka| write!(f, " polka=v{}", polka.round()))
            }
            Self::Prevote(vote) => write!(f, "PREVOTE {}", vote.statement),
            Self::Precommit(precommit) => write!(f, "PRECOMMIT {}", precommit.vote.statement),
            Self::Polka(polka) => write!(f, "POLKA {}", polka.statement),
            Self::Certificate(certificate) => write!(f, "CERTIFICATE {}", certificate.statement),
            Self::Forward { requests, .. } => write!(f, "FORWARD requests={}", requests.len()),
            Self::OwnVotes(own) => write!(f, "OWN-VOTES votes={}", own.votes.len()),
            Self::Proposed(vote) => write!(f, "PROPOSED {}", vote.statement),
            Self::Shared(message) => message.fmt(f),
        }
    }
}
