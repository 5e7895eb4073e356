//! The messages by which replicas transfer certified state and the blocks below it.

use conclave_crypto::digest::Digest;
use conclave_protocol::message::EpochEnd;
use conclave_protocol::state_trie::Position;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{Epoch, Sequence};
use conclave_protocol::wire::{self, WireError};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// Nodes or pages in one request.
pub const WANTS_MAX: usize = 64;

/// Rows in one [`TransferMessage::AskRows`].
pub const ROWS_MAX: usize = 1024;

/// A reply stops growing once it holds this many bytes; one row may follow.
pub const TRANSFER_BYTES_MAX: usize = 1 << 20;

/// The most blocks in one answer, which the receiver stores one after the other.
pub const BLOCKS_MAX: usize = 32;

/// The most ends in one [`TransferMessage::EpochEnds`].
pub(super) const EPOCH_ENDS_MAX: usize = 64;

/// Bytes of one [`TransferMessage::Part`].
pub const PART_BYTES_MAX: usize = 4 << 20;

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

/// A request for one row by its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowWant {
    /// The row's key.
    pub key: ByteBuf,
    /// The digest of its leaf, by which the server notices that its own row is damaged.
    pub leaf: Digest,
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
        /// 1 to [`BLOCKS_MAX`] encodings of [`StoredBlock`](crate::blocks::StoredBlock).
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
    /// Asks for all nodes at and below some positions of a state's trie.
    AskSubtrees {
        /// The request's number, which comes back in the reply.
        id: u64,
        /// The height of the state.
        height: Sequence,
        /// 1 to [`WANTS_MAX`] positions.
        positions: Vec<Position>,
    },
    /// The subtrees at the first positions of a request.
    Subtrees {
        /// The request's number.
        id: u64,
        /// For each, the encodings of its nodes in the order of their positions. The last subtree may be cut short.
        subtrees: Vec<Vec<ByteBuf>>,
    },
    /// Asks for rows of a state by their keys.
    AskRows {
        /// The request's number, which comes back in the reply.
        id: u64,
        /// The height of the state.
        height: Sequence,
        /// The number of the rows' table.
        table: u8,
        /// 1 to [`ROWS_MAX`] rows, in strictly ascending order of their keys.
        rows: Vec<RowWant>,
    },
    /// The values of the first rows of a request.
    Rows {
        /// The request's number.
        id: u64,
        /// At least one, at most as many as were asked for.
        values: Vec<ByteBuf>,
    },
    /// Asks how this epoch and the later ones ended.
    AskEpochEnds(Epoch),
    /// The ends of 1 to 64 epochs, in order, from the one that was asked for.
    EpochEnds(Vec<EpochEnd>),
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
    /// [`WireError`] when the bytes are not a message, or a list is too long or out of order.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let message: Self = wire::decode(bytes, wire::FRAME_BYTES_MAX)?;
        let (length, most) = match &message {
            Self::Request(request) => (request.wants.len(), WANTS_MAX),
            Self::Chunk { items, .. } => (items.len(), WANTS_MAX),
            Self::Blocks { blocks, .. } => (blocks.len(), BLOCKS_MAX),
            Self::Part { bytes, .. } => (bytes.len().min(1), WANTS_MAX),
            Self::AskSubtrees { positions, .. } => (positions.len(), WANTS_MAX),
            Self::Subtrees { subtrees, .. } => (subtrees.len(), WANTS_MAX),
            Self::AskRows { rows, .. } => (rows.len(), ROWS_MAX),
            Self::Rows { values, .. } => (values.len(), ROWS_MAX),
            Self::EpochEnds(ends) => (ends.len(), EPOCH_ENDS_MAX),
            Self::AskTarget
            | Self::AskEpochEnds(_)
            | Self::Target(_)
            | Self::Unavailable { .. }
            | Self::Busy { .. }
            | Self::AskBlocks { .. } => (1, 1),
        };
        if length == 0 || length > most {
            return Err(WireError::Malformed(format!("the list has 1 to {most} entries")));
        }
        if let Self::AskRows { rows, .. } = &message
            && !rows.is_sorted_by(|one, next| one.key < next.key)
        {
            return Err(WireError::Malformed("the keys are not in ascending order".to_owned()));
        }
        Ok(message)
    }

    /// Whether it carries state or blocks, and belongs on the lower-priority stream.
    #[must_use]
    pub fn bulky(&self) -> bool {
        self.carries_state()
            || matches!(self, Self::Blocks { .. } | Self::Part { .. } | Self::EpochEnds(_))
    }

    /// Whether it carries nodes or rows of a state.
    pub(super) fn carries_state(&self) -> bool {
        matches!(self, Self::Chunk { .. } | Self::Subtrees { .. } | Self::Rows { .. })
    }
}
