//! The messages between PBFT replicas, as OSDI'99 §4 names them, and a few of our own.
//!
//! A frame is the canonical encoding of [`Message`]: a u32 that names the variant, then its
//! fields. Votes are 124 bytes. Only `decode` makes messages out of a peer's bytes.

use crate::byzantine::message::SharedMessage;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_protocol::in_flight::Payload;
use conclave_protocol::message::{
    Batch, CheckpointCertificate, CheckpointVote, EpochEnd, Rejoin, SignedRequest,
};
use conclave_protocol::size::LARGE_BYTES;
use conclave_protocol::statements::certificate::Short;
use conclave_protocol::types::{Epoch, Sequence, View};
use conclave_protocol::version::Consent;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

use crate::byzantine::message::{Decided, ProgressReport};
use conclave_protocol::statements::certificate::Vote;
use conclave_protocol::statements::view_change::{NewView, Sealed, ViewChange};

/// OSDI'99 §4.2 PRE-PREPARE with its batch. The signature covers the batch by its digest only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrePrepare {
    /// The primary's statement.
    pub vote: Vote,
    /// The batch it names.
    pub batch: Arc<Batch>,
    /// Whether this replica leaves the check of the clients' signatures in the batch to others for now, see the module
    /// `vouching`. Set by `decode` for the engine, and never sent.
    #[serde(skip)]
    pub unchecked: bool,
}

impl PrePrepare {
    /// A proposal as it is sent.
    #[must_use]
    pub fn new(vote: Vote, batch: Arc<Batch>) -> Self {
        Self { vote, batch, unchecked: false }
    }
}

/// The newest votes of the asker that the answering replica knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnVotes {
    /// The token of the question.
    pub token: u64,
    /// At most two votes for each sequence, each with its kind: a PRE-PREPARE or PREPARE, and a COMMIT.
    pub votes: Vec<(u8, Vote)>,
    /// The highest VIEW-CHANGE.
    pub view_change: Option<Arc<Sealed<ViewChange>>>,
    /// The highest NEW-VIEW.
    pub new_view: Option<Arc<Sealed<NewView>>>,
    /// The highest CHECKPOINT.
    pub checkpoint: Option<Signed<CheckpointVote>>,
}

/// The messages between PBFT replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// OSDI'99 §4.2.
    PrePrepare(PrePrepare),
    /// OSDI'99 §4.2.
    Prepare(Vote),
    /// OSDI'99 §4.2.
    Commit(Vote),
    /// OSDI'99 §4.3.
    Checkpoint(Signed<CheckpointVote>),
    /// OSDI'99 §4.4.
    ViewChange(Arc<Sealed<ViewChange>>),
    /// OSDI'99 §4.4.
    NewView(Arc<Sealed<NewView>>),
    /// The sender wants to leave this view, and keeps voting in it until a quorum does.
    Suspect {
        /// The epoch.
        epoch: Epoch,
        /// The view to leave.
        view: View,
    },
    /// How far the sender has come.
    Status(ProgressReport),
    /// Requests of the sender's clients, for the primary.
    Forward(Vec<Arc<SignedRequest>>),
    /// Asks for a batch that votes name.
    FetchBatch {
        /// Its slot.
        sequence: Sequence,
        /// Its digest.
        digest: Digest,
    },
    /// Answers [`Message::FetchBatch`].
    Body {
        /// Its slot.
        sequence: Sequence,
        /// The batch.
        batch: Arc<Batch>,
    },
    /// Asks for a VIEW-CHANGE that a NEW-VIEW names.
    FetchViewChange {
        /// Its name.
        name: Digest,
    },
    /// Asks for decided batches above this sequence.
    FetchDecided {
        /// The last decided sequence known.
        after: Sequence,
    },
    /// A decided batch.
    Decided(Arc<Decided>),
    /// A stable checkpoint.
    Stable(Arc<CheckpointCertificate>),
    /// How an epoch ended.
    EpochEnd(Arc<EpochEnd>),
    /// The sender lost its journal and asks to vote again.
    Rejoin(Signed<Rejoin>),
    /// Asks for the newest votes of the sender.
    OwnVotesQuery {
        /// A number that the answer repeats.
        token: u64,
    },
    /// Answers [`Message::OwnVotesQuery`].
    OwnVotes(Arc<OwnVotes>),
    /// The PRE-PREPARE that the sender accepted, for a replica that voted for another batch.
    Proposed(Vote),
    /// The consents to a higher cluster version that the sender knows, in id order.
    Consents(Vec<Signed<Consent>>),
}

/// The pattern of the messages that belong to the shared layer. They are variants of [`Message`] itself, because their
/// numbers are on the wire.
macro_rules! shared_message {
    () => {
        Message::Checkpoint(_)
            | Message::Status(_)
            | Message::FetchBatch { .. }
            | Message::Body { .. }
            | Message::FetchDecided { .. }
            | Message::Decided(_)
            | Message::Stable(_)
            | Message::EpochEnd(_)
            | Message::Rejoin(_)
            | Message::OwnVotesQuery { .. }
            | Message::Consents(_)
    };
}
pub(super) use shared_message;

impl From<SharedMessage> for Message {
    fn from(shared: SharedMessage) -> Self {
        match shared {
            SharedMessage::Checkpoint(vote) => Self::Checkpoint(vote),
            SharedMessage::Status(report) => Self::Status(report),
            SharedMessage::FetchBatch { sequence, digest } => Self::FetchBatch { sequence, digest },
            SharedMessage::Body { sequence, batch } => Self::Body { sequence, batch },
            SharedMessage::FetchDecided { after } => Self::FetchDecided { after },
            SharedMessage::Decided(decided) => Self::Decided(decided),
            SharedMessage::Stable(certificate) => Self::Stable(certificate),
            SharedMessage::EpochEnd(end) => Self::EpochEnd(end),
            SharedMessage::Rejoin(rejoin) => Self::Rejoin(rejoin),
            SharedMessage::OwnVotesQuery { token } => Self::OwnVotesQuery { token },
            SharedMessage::Consents(consents) => Self::Consents(consents),
        }
    }
}

impl Message {
    /// This message as the shared layer knows it, if it belongs there.
    #[must_use]
    pub fn shared(&self) -> Option<SharedMessage> {
        Some(match self {
            Self::Checkpoint(vote) => SharedMessage::Checkpoint(vote.clone()),
            Self::Status(report) => SharedMessage::Status(report.clone()),
            Self::FetchBatch { sequence, digest } => {
                SharedMessage::FetchBatch { sequence: *sequence, digest: *digest }
            }
            Self::Body { sequence, batch } => {
                SharedMessage::Body { sequence: *sequence, batch: Arc::clone(batch) }
            }
            Self::FetchDecided { after } => SharedMessage::FetchDecided { after: *after },
            Self::Decided(decided) => SharedMessage::Decided(Arc::clone(decided)),
            Self::Stable(certificate) => SharedMessage::Stable(Arc::clone(certificate)),
            Self::EpochEnd(end) => SharedMessage::EpochEnd(Arc::clone(end)),
            Self::Rejoin(rejoin) => SharedMessage::Rejoin(rejoin.clone()),
            Self::OwnVotesQuery { token } => SharedMessage::OwnVotesQuery { token: *token },
            Self::Consents(consents) => SharedMessage::Consents(consents.clone()),
            Self::PrePrepare(_)
            | Self::Prepare(_)
            | Self::Commit(_)
            | Self::ViewChange(_)
            | Self::NewView(_)
            | Self::Suspect { .. }
            | Self::Forward(_)
            | Self::FetchViewChange { .. }
            | Self::OwnVotes(_)
            | Self::Proposed(_) => return None,
        })
    }

    /// Bytes of the batch in a PRE-PREPARE, the only buffered message that has one.
    pub(super) fn body_bytes(&self) -> usize {
        if let Message::PrePrepare(message) = self { message.batch.bytes().len() } else { 0 }
    }

    /// Whether the message may be so large that it would hold up votes.
    #[must_use]
    pub(super) fn bulky(&self) -> bool {
        match self {
            Message::PrePrepare(message) => message.batch.bytes().len() > LARGE_BYTES,
            Message::Forward(requests) => {
                requests.iter().map(|request| request.wire_bytes()).sum::<usize>() > LARGE_BYTES
            }
            // OWN-VOTES holds two votes for each slot of the window, and a VIEW-CHANGE.
            Message::OwnVotes(_) => true,
            Message::Prepare(_)
            | Message::Commit(_)
            | Message::ViewChange(_)
            | Message::NewView(_)
            | Message::Suspect { .. }
            | Message::FetchViewChange { .. }
            | Message::Proposed(_) => false,
            shared_message!() => self.shared().is_some_and(|shared| shared.bulky()),
        }
    }

    /// The batches and large requests in the message.
    pub(super) fn payloads(&self) -> Vec<Payload> {
        if let Self::PrePrepare(proposal) = self {
            vec![Payload::batch(proposal.vote.statement.sequence, &proposal.batch)]
        } else if let Self::Forward(requests) = self {
            Payload::forwarded(requests)
        } else if let Self::ViewChange(change) = self {
            vec![Payload::ViewChange(change.name())]
        } else if let Self::OwnVotes(own) = self {
            vec![Payload::OwnVotes(own.token)]
        } else {
            self.shared().and_then(|shared| shared.payload()).into_iter().collect()
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::PrePrepare(PrePrepare { vote, batch, .. }) => {
                write!(f, "PRE-PREPARE {} requests={}", vote.statement, batch.requests.len())?;
                if batch.checkpoint {
                    write!(f, " marked")?;
                }
                if batch.change.is_some() {
                    write!(f, " change")?;
                }
                Ok(())
            }
            Message::Prepare(vote) => write!(f, "PREPARE {}", vote.statement),
            Message::Commit(vote) => write!(f, "COMMIT {}", vote.statement),
            Message::ViewChange(message) => write!(f, "{}", message.value()),
            Message::NewView(message) => write!(f, "{}", message.value()),
            Message::Suspect { epoch, view } => write!(f, "SUSPECT e{epoch} v{view}"),
            Message::Forward(requests) => write!(f, "FORWARD requests={}", requests.len()),
            Message::FetchViewChange { name } => write!(f, "FETCH-VIEW-CHANGE {}", Short(*name)),
            Message::OwnVotes(own) => write!(f, "OWN-VOTES votes={}", own.votes.len()),
            Message::Proposed(vote) => write!(f, "PROPOSED {}", vote.statement),
            shared_message!() => self.shared().map_or(Ok(()), |shared| write!(f, "{shared}")),
        }
    }
}
