//! The types that a session takes from its caller and gives back to it.

use super::primary_guess::Destination;
use conclave_crypto::SigningError;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::epoch_chain::{ChainError, MemberKeys};
use conclave_protocol::frames::client_wire::{ClientFrame, NodeStatus};
use conclave_protocol::membership::Membership;
use conclave_protocol::outcome::{Outcome, Refusal};
use conclave_protocol::quorum::Faults;
use conclave_protocol::receipt::Proof;
use conclave_protocol::types::{Epoch, ReplicaId, SessionId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The configuration of a session.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// The cluster id.
    pub cluster: Digest,
    /// The members of epoch 0, from genesis.
    pub membership: Membership,
    /// The faults that the members may have, from genesis. How many equal answers are believed follows from them.
    pub faults: Faults,
    /// Whether the client wants receipts, which convince others: the signatures of answers are then checked and kept.
    pub receipts: bool,
    /// The client's key.
    pub key: Arc<SecretKey>,
    /// The view-change timeout, from genesis. Milliseconds.
    pub view_change_timeout_ms: u64,
}

/// The state that the caller keeps between processes, so that the next one closes the session of this one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionState {
    /// How many sessions this client has opened, as far as is known. A wrong number costs one more request.
    pub opened: u64,
    /// The last session, to be closed by the next process once this one is gone.
    pub session: Option<SessionId>,
}

/// Identifies a request of this session until it is completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Why a request is not taken.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// No session yet.
    #[error("the session is not open yet")]
    NotOpen,
    /// The session takes no more requests: the cluster closed it, or it is inherited and has no unused number left.
    #[error("session {0} was closed by the cluster; open another one")]
    Closed(SessionId),
    /// The oldest outstanding request is 1,024 numbers back, or requests of
    /// [`OUTSTANDING_BYTES_MAX`](super::OUTSTANDING_BYTES_MAX) in all are outstanding.
    #[error("too many requests are in flight; wait for a reply")]
    WindowFull,
}

/// A transaction that the session does not take now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejectedSubmit {
    /// The reason.
    pub reason: SubmitError,
    /// Its operations, for another attempt.
    pub operations: Vec<u8>,
}

/// Requests that were never sent, because an external key did not sign them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SigningFailure {
    /// The reason.
    pub error: SigningError,
    /// Their tickets, which later requests get again. If there are none, the request was the one that opens the
    /// session, which therefore never opens.
    pub tickets: Vec<Ticket>,
}

/// An answered request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completion {
    /// The ticket that `submit` returned for the request.
    pub ticket: Ticket,
    /// The answer. A Duplicate means: executed at that height, and no replica has the answer any more.
    pub outcome: Outcome,
    /// The proof of the answer.
    pub proof: Proof,
}

/// An act that shows that a replica is faulty.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Misbehaviour {
    /// Replies in another replica's name or of another cluster.
    #[error("replies in another's name")]
    Name,
    /// An attestation that does not verify.
    #[error("an attestation that does not verify")]
    Attestation,
    /// A result that is not in the block.
    #[error("a result without a Merkle path to its block")]
    Path,
    /// A result that is not an outcome.
    #[error("a result that is not an outcome")]
    Outcome,
    /// The end of an epoch that proves nothing.
    #[error("a false end of an epoch: {0}")]
    EpochEnd(ChainError),
}

/// An instruction or a piece of news for the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// Send this frame; best effort, a lost one is sent again in time.
    Send {
        /// Its destination.
        to: Destination,
        /// The frame.
        frame: ClientFrame,
    },
    /// The session is open; keep the state before using it.
    Opened {
        /// Its id.
        session: SessionId,
        /// The state for the next process.
        state: SessionState,
    },
    /// The cluster refuses to open a session, with proof.
    OpenRefused(Refusal),
    /// A request is answered, with proof.
    Completed(Box<Completion>),
    /// A replica does not take a request now. The session sends it again by itself.
    Busy {
        /// The request; `None` for the opening of the session.
        ticket: Option<Ticket>,
        /// The replica.
        replica: ReplicaId,
        /// The reason that it gives, unproven.
        reason: String,
    },
    /// The answer to the caller's own status question.
    Status {
        /// The token from the question.
        token: u64,
        /// The authenticated sender.
        replica: ReplicaId,
        /// Its status, unproven.
        status: Box<NodeStatus>,
    },
    /// The members changed, with proof: connect to these.
    Members {
        /// The first epoch with these members.
        epoch: Epoch,
        /// The members and their keys.
        members: Arc<MemberKeys>,
    },
    /// A replica is faulty; the caller should close its connection.
    Misbehaved {
        /// The faulty replica.
        replica: ReplicaId,
        /// Its misbehaviour.
        what: Misbehaviour,
    },
}
