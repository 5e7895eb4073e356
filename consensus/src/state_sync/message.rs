//! The messages by which replicas transfer certified state and the blocks below it.

use crate::epoch_chain::{ChainError, MemberKeys};
use crate::message::{BlockHeader, CheckpointCertificate};
use crate::state_trie::Position;
use crate::types::Sequence;
use crate::wire::{self, WireError};
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// Nodes or pages in one request.
pub const WANTS_MAX: usize = 64;

/// A reply stops growing once it holds this many bytes; one row may follow.
pub const TRANSFER_BYTES_MAX: usize = 1 << 20;

/// The most blocks in one answer, which the receiver stores one after the other.
pub const BLOCKS_MAX: usize = 32;

/// Bytes of one [`TransferMessage::Part`].
pub const PART_BYTES_MAX: usize = 4 << 20;

/// A certified state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferTarget {
    /// The header of the block after which the ledger has this state.
    pub header: BlockHeader,
    /// A quorum's CHECKPOINTs at it.
    pub certificate: CheckpointCertificate,
}

impl TransferTarget {
    /// The height of the state.
    #[must_use]
    pub fn height(&self) -> Sequence {
        self.header.height
    }

    /// The certified root.
    #[must_use]
    pub fn state_root(&self) -> Digest {
        self.certificate.checkpoint.state_root
    }

    /// Whether these members certify it; `members` are those of the header's epoch.
    ///
    /// # Errors
    /// [`ChainError`] that says what fails.
    pub fn verify(&self, members: &MemberKeys, cluster: &Digest) -> Result<(), ChainError> {
        let checkpoint = &self.certificate.checkpoint;
        if self.header.cluster != *cluster {
            return Err(ChainError::Cluster);
        }
        if checkpoint.header != self.header.hash()
            || checkpoint.height != self.header.height
            || checkpoint.epoch != self.header.epoch
        {
            return Err(ChainError::Header(checkpoint.height));
        }
        self.verify_signatures(members, cluster)
    }

    /// Checks that these members signed the certificate: one peer's claim proves no state.
    fn verify_signatures(&self, members: &MemberKeys, cluster: &Digest) -> Result<(), ChainError> {
        if mistake!("target-from-a-claim") {
            return Ok(());
        }
        members.verify_certificate(&self.certificate, cluster)
    }
}

/// A request for one node of the trie, or for rows of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Want {
    /// The node's position.
    pub position: Position,
    /// Whether the node itself is wanted, or only rows of it.
    pub node: bool,
    /// If it is a page: the leaves whose values are wanted, bit i for the i-th.
    pub values: u16,
}

/// Asks for parts of a certified state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferRequest {
    /// The request's number, which comes back in the answer.
    pub id: u64,
    /// The height of the state.
    pub height: Sequence,
    /// 1 to [`WANTS_MAX`] parts.
    pub wants: Vec<Want>,
}

/// The answer to one [`Want`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The node's encoding, when it was asked for.
    pub node: Option<ByteBuf>,
    /// Values by index of the leaf, ascending; fewer than asked where the reply is full.
    pub values: Vec<(u8, ByteBuf)>,
}

/// A message of state transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransferMessage {
    /// Asks which certified state the receiver serves.
    AskTarget,
    /// The newest certified state that the sender serves; `None` if it has none yet.
    Target(Option<Box<TransferTarget>>),
    /// Asks for parts of a state.
    Request(TransferRequest),
    /// Answers to the first wants of a request, in their order.
    Chunk {
        /// The request's number.
        id: u64,
        /// At least one, at most as many as there were wants.
        items: Vec<Item>,
    },
    /// The sender does not have that state or those blocks, or does not have them any more.
    Unavailable {
        /// The request's number.
        id: u64,
    },
    /// The asker has used up its rate at the sender of this message. It may ask another replica, or this one in a
    /// moment.
    Busy {
        /// The request's number.
        id: u64,
    },
    /// Asks for the blocks from `at` downwards.
    AskBlocks {
        /// The request's number, which comes back in the answer.
        id: u64,
        /// The highest block that is wanted.
        at: Sequence,
        /// Bytes of that block's encoding which the asker has already.
        offset: u64,
    },
    /// Whole blocks, the highest first, each the child of the next.
    Blocks {
        /// The request's number.
        id: u64,
        /// 1 to [`BLOCKS_MAX`] encodings of [`StoredBlock`](crate::ledger::StoredBlock).
        blocks: Vec<ByteBuf>,
    },
    /// The next bytes of a block that is too large for one answer.
    Part {
        /// The request's number.
        id: u64,
        /// The length of the block's whole encoding, bytes.
        total: u64,
        /// The bytes from the requested offset on; at least one.
        bytes: ByteBuf,
    },
}

impl TransferMessage {
    /// The canonical encoding.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        wire::encode(self)
    }

    /// Decodes and checks the caps.
    ///
    /// # Errors
    /// [`WireError`] when the bytes are no message or a list is longer than allowed.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let message: Self = wire::decode(bytes, wire::FRAME_BYTES_MAX)?;
        let length = match &message {
            Self::Request(request) => request.wants.len(),
            Self::Chunk { items, .. } => items.len(),
            Self::Blocks { blocks, .. } => blocks.len(),
            Self::Part { bytes, .. } => bytes.len().min(1),
            Self::AskTarget
            | Self::Target(_)
            | Self::Unavailable { .. }
            | Self::Busy { .. }
            | Self::AskBlocks { .. } => 1,
        };
        let most = if matches!(message, Self::Blocks { .. }) { BLOCKS_MAX } else { WANTS_MAX };
        if length == 0 || length > most {
            return Err(WireError::Malformed(format!("the list has 1 to {most} entries")));
        }
        Ok(message)
    }

    /// Whether it carries state or blocks, and belongs on the lower-priority stream.
    #[must_use]
    pub fn bulky(&self) -> bool {
        matches!(self, Self::Chunk { .. } | Self::Blocks { .. } | Self::Part { .. })
    }
}
