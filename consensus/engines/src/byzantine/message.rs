//! The messages that every Byzantine engine sends beside its proposals and votes.
//!
//! Each engine has a message type of its own, which says how a [`SharedMessage`] is numbered on the wire.

use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_crypto::signature::Signed;
use conclave_protocol::decision::Committed;
use conclave_protocol::in_flight::Payload;
use conclave_protocol::message::{Batch, CheckpointCertificate, CheckpointVote, EpochEnd, Rejoin};
use conclave_protocol::statements::certificate::{CommitCertificate, Short, Statement};
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};
use conclave_protocol::version::Consent;
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// How far a replica has come. Unsigned: nothing but its sender's word.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressReport {
    /// Its epoch.
    pub epoch: Epoch,
    /// The view it is in or changes to, or its round.
    pub view: View,
    /// Whether it votes in that view: false while it changes to it. With Tendermint, false from its start until it has
    /// caught up with a quorum.
    pub active: bool,
    /// h: its stable checkpoint.
    pub stable: Sequence,
    /// The last sequence up to which it knows all decided batches.
    pub decided: Sequence,
    /// The last sequence it executed.
    pub executed: Sequence,
    /// During a view change: the replicas of which it has a VIEW-CHANGE for `view` or a higher one.
    pub changes: Vec<ReplicaId>,
}

/// A decided batch of the ledger with its proof.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decided {
    /// The proof: which epoch, view and slot decided which digest.
    pub certificate: CommitCertificate,
    /// The batch.
    pub batch: Arc<Batch>,
}

impl From<Committed> for Decided {
    fn from(Committed { sequence, epoch, batch, proof }: Committed) -> Self {
        // If the ledger lost the proof, the message has a certificate without votes, and the receiver refuses it.
        let certificate =
            wire::decode(&proof, wire::CONTROL_BYTES_MAX).unwrap_or_else(|_| CommitCertificate {
                statement: Statement { epoch, view: View(0), sequence, digest: batch.digest() },
                commits: Vec::new(),
            });
        Self { certificate, batch }
    }
}

/// A message of the shared layer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SharedMessage {
    /// OSDI'99 §4.3.
    Checkpoint(Signed<CheckpointVote>),
    /// How far the sender has come.
    Status(ProgressReport),
    /// Asks for a batch that votes name.
    FetchBatch {
        /// Its slot.
        sequence: Sequence,
        /// Its digest.
        digest: Digest,
    },
    /// The reply to [`SharedMessage::FetchBatch`].
    Body {
        /// Its slot.
        sequence: Sequence,
        /// The batch.
        batch: Arc<Batch>,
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
    /// Asks for the newest votes of the sender. The reply is a message of the engine.
    OwnVotesQuery {
        /// A number that the reply repeats.
        token: u64,
    },
    /// The consents to a higher cluster version that the sender knows, in id order.
    Consents(Vec<Signed<Consent>>),
}

impl SharedMessage {
    /// Whether the message may be so large that it would hold up votes.
    pub(crate) fn bulky(&self) -> bool {
        matches!(self, Self::Body { .. } | Self::Decided(_))
    }

    /// The batch in the message, if it has one.
    pub(crate) fn payload(&self) -> Option<Payload> {
        if let Self::Body { sequence, batch } = self {
            Some(Payload::batch(*sequence, batch))
        } else if let Self::Decided(decided) = self {
            Some(Payload::batch(decided.certificate.statement.sequence, &decided.batch))
        } else {
            None
        }
    }

    /// Whether only a voter may send this message. The others count for nothing, or prove themselves: a replica that was
    /// away may know none of the replicas that can tell it how its epoch ended.
    pub(crate) fn needs_a_vote(&self) -> bool {
        match self {
            Self::Checkpoint(_) | Self::Rejoin(_) | Self::Consents(_) => true,
            Self::EpochEnd(_) => mistake!("epoch-end-only-from-voters"),
            Self::Status(_)
            | Self::FetchBatch { .. }
            | Self::Body { .. }
            | Self::FetchDecided { .. }
            | Self::Decided(_)
            | Self::Stable(_)
            | Self::OwnVotesQuery { .. } => false,
        }
    }
}

impl fmt::Display for SharedMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Checkpoint(vote) => {
                let checkpoint = &vote.value.checkpoint;
                let root = Short(checkpoint.state_root);
                write!(f, "CHECKPOINT e{} n{} {root}", checkpoint.epoch, checkpoint.height)
            }
            Self::Status(report) => {
                let ProgressReport { epoch, view, active, stable, decided, executed, .. } = report;
                let mode = if *active { "" } else { " changing" };
                write!(f, "STATUS e{epoch} v{view}{mode} h={stable} decided={decided}")?;
                write!(f, " executed={executed}")
            }
            Self::FetchBatch { sequence, digest } => {
                write!(f, "FETCH-BATCH n{sequence} {}", Short(*digest))
            }
            Self::Body { sequence, batch } => {
                write!(f, "BODY n{sequence} {}", Short(batch.digest()))
            }
            Self::FetchDecided { after } => write!(f, "FETCH-DECIDED after n{after}"),
            Self::Decided(message) => write!(f, "DECIDED {}", message.certificate.statement),
            Self::Stable(certificate) => write!(f, "STABLE n{}", certificate.checkpoint.height),
            Self::EpochEnd(end) => {
                write!(f, "EPOCH-END e{} n{}", end.header.epoch, end.header.height)
            }
            Self::Rejoin(rejoin) => {
                write!(f, "REJOIN e{} r{}", rejoin.value.epoch, rejoin.value.replica)
            }
            Self::OwnVotesQuery { .. } => write!(f, "OWN-VOTES?"),
            Self::Consents(consents) => write!(f, "CONSENTS count={}", consents.len()),
        }
    }
}
