//! The reasons for which a receipt is refused.

use crate::epoch_chain::ChainError;
use crate::proven_header::AttestationError;
use crate::request::RequestError;
use crate::state_trie::ProofError;
use crate::types::{Epoch, ReplicaId, Sequence};
use conclave_crypto::digest::Digest;

/// Why a receipt is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReceiptError {
    /// Not a receipt's text.
    #[error("this is not a valid receipt: {0}")]
    Text(String),
    /// A text that says something else than what follows from its signed parts.
    #[error("the text was altered at line {line}: it does not say what the signed parts say")]
    NotCanonical {
        /// The line of the first field that differs, from 1.
        line: usize,
    },
    /// The request is malformed, or the client's signature does not verify.
    #[error("the receipt's request: {0}")]
    Request(#[from] RequestError),
    /// The receipt belongs to another cluster.
    #[error("the receipt is of cluster {found}, but this genesis is of cluster {expected}")]
    Cluster {
        /// The cluster of the genesis.
        expected: Digest,
        /// The cluster of the receipt.
        found: Digest,
    },
    /// A genesis whose keys are unusable.
    #[error("the genesis cannot verify anything: {0}")]
    Genesis(ChainError),
    /// A change of members that proves nothing.
    #[error("the change of members at the end of epoch {epoch}: {error}")]
    Epoch {
        /// The epoch that ends.
        epoch: Epoch,
        /// Why the change proves nothing.
        error: ChainError,
    },
    /// The end of an epoch that this receipt does not need.
    #[error("the end of epoch {0} changes no members, or does not lie before the block")]
    SpareEpoch(Epoch),
    /// The header names other members than those proven.
    #[error("the block's header names other members than genesis and the receipt's changes prove")]
    Membership,
    /// The header does not fit the changes of members.
    #[error("the block's header does not fit the changes of members: {0}")]
    Header(ChainError),
    /// The number of attestations is not f+1.
    #[error("the receipt has {found} attestations where exactly {expected} are required")]
    Attestations {
        /// f+1 of the members.
        expected: usize,
        /// The receipt's number.
        found: usize,
    },
    /// Two attestations are of one replica, or they are out of order.
    #[error("the attestations are not of distinct replicas in id order")]
    Order,
    /// A replica that attests the block is not a member.
    #[error("replica {0} attests the block but is not a member of its epoch")]
    Stranger(ReplicaId),
    /// A signature that does not verify.
    #[error("the attestation of replica {0} does not verify")]
    Attestation(ReplicaId),
    /// The result or the request is not what the block holds.
    #[error("the result is not what the block holds for this request")]
    Path,
    /// The result is not an [`Outcome`](crate::outcome::Outcome).
    #[error("the result is not in the expected encoding")]
    Outcome,
    /// The block contradicts a pinned one.
    #[error(
        "the block of height {height} and epoch {epoch} contradicts the pinned one of height {pinned}"
    )]
    Pin {
        /// The height of the receipt's block.
        height: Sequence,
        /// The epoch of the receipt's block.
        epoch: Epoch,
        /// The pinned header's height.
        pinned: Sequence,
    },
    /// A part that only version 3 has.
    #[error(transparent)]
    Proof(#[from] ProofFault),
}

/// Why the checkpoint, headers or rows of a receipt of version 3 are refused, or the value of a disclosure.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProofFault {
    /// The checkpoint is not proven.
    #[error("its checkpoint is not proven: {0}")]
    Checkpoint(ChainError),
    /// The checkpoint is of earlier members than the attestations, or contradicts the block.
    #[error("its checkpoint is not of the members and the chain of its block")]
    OtherMembers,
    /// The headers are not a chain.
    #[error(transparent)]
    Headers(ChainError),
    /// The highest header is not proven.
    #[error("its headers lead neither to an anchor nor to its checkpoint")]
    Unanchored,
    /// A row is not proven.
    #[error("a row is not that of its checkpoint's state: {0}")]
    Row(#[from] ProofError),
    /// A row cannot be decoded.
    #[error("a row is not in the expected encoding")]
    Encoding,
    /// A row or header that says nothing about this request.
    #[error("it has a row or header that does not belong to its request")]
    Spare,
    /// The list of deployments may lack the one that ran.
    #[error("it takes the application's version from a state before the call")]
    BelowBlock,
    /// The proof of a disclosure shows no envelope that its value opens.
    #[error("its proof does not show that its key had its value")]
    Disclosure,
    /// The same for a sealed input.
    #[error("its proof does not show an envelope with its labels and its value")]
    InputDisclosure,
}

impl From<AttestationError> for ReceiptError {
    fn from(error: AttestationError) -> Self {
        match error {
            AttestationError::Count { expected, found } => Self::Attestations { expected, found },
            AttestationError::Order => Self::Order,
            AttestationError::Stranger(replica) => Self::Stranger(replica),
            AttestationError::Signature(replica) => Self::Attestation(replica),
        }
    }
}
