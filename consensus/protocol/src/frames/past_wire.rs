//! The frames by which a client reads the past from one replica.
//!
//! Each is the byte `P`,
//! with which no other frame begins, and a [`Frame`] in canonical encoding.
//!
//! Nothing proves that a page lacks no change, so a client takes only what f+1 replicas state alike. For an extract, they sign that.

use super::browse_wire::{Frame, Unavailable};
use crate::past::{Cursor, Page, Scope, Selection};
use crate::types::{Sequence, Timestamp};
use crate::wire::{self, WireError};
use conclave_crypto::{Digest, Signature};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The most changes in a page.
pub const CHANGES_MAX: u32 = 4096;

const MARK: &[u8] = b"P";

/// A client's query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Asks for the first page of a selection.
    Page {
        /// The selection.
        selection: Selection,
        /// The most changes.
        limit: u32,
    },
    /// Asks for the last block before a time.
    Before {
        /// The time.
        time: Timestamp,
        /// A block that is not before that time.
        later: Sequence,
    },
    /// Asks for a page of an extract. It needs [`Capability::Extracts`](conclave_crypto::versions::Capability::Extracts).
    Signed(Box<SignedQuery>),
}

/// A query for a page with a signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedQuery {
    /// The digest of the voters that the client takes for the present ones.
    pub voters: Digest,
    /// The keys and blocks that the extract covers.
    pub scope: Scope,
    /// Where the page begins; `None` for the first one.
    pub start: Option<Cursor>,
    /// Where it ends at the latest.
    pub end: Option<Cursor>,
    /// The most changes.
    pub limit: u32,
}

/// A replica's reply to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The replica cannot reply now; another one may.
    Unavailable(Unavailable),
    /// Its index is not far enough yet.
    Indexing {
        /// The last indexed block.
        through: Sequence,
        /// Whether the index waits for space on the disk.
        is_paused: bool,
    },
    /// The page.
    Page(Page),
    /// The height of that block; 0 if there is none.
    Before(Sequence),
    /// The page of an extract, with the signature of its [statement](crate::past::PageStatement).
    Signed(Page, Signature),
    /// The replica does not sign that.
    Unsigned(NoSignature),
}

/// The reason why a replica signs no page. Its text follows the words "replica N".
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum NoSignature {
    /// It is an observer or a learner, is rejoining, or runs a protocol without signatures.
    #[error("has no vote at present")]
    NoVote,
    /// The voters have changed, and either side does not know that yet.
    #[error("knows other voters, as it does for a moment while they change")]
    OtherVoters,
    /// The scope names a block that the ledger does not have at that height.
    #[error("has another block {0}")]
    OtherBlock(Sequence),
    /// This block may not list all keys whose lease ended in it.
    #[error(
        "cannot list all deletes of block {0}, which was full when leases ended in it, so a period has to end before it or begin after it"
    )]
    FullBlock(Sequence),
    /// The scope or a cursor is not valid.
    #[error("finds the query malformed")]
    Malformed,
}

/// The bytes of a frame.
#[must_use]
pub fn encode<T: Serialize>(frame: &Frame<T>) -> Vec<u8> {
    [MARK, &wire::encode(frame)].concat()
}

/// Reads a frame.
///
/// # Errors
/// When the bytes are not such a frame, or more than `limit`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8], limit: usize) -> Result<Frame<T>, WireError> {
    wire::decode(bytes.strip_prefix(MARK).unwrap_or_default(), limit)
}

/// Whether these bytes are meant to be such a frame.
#[must_use]
pub fn is_in(frame: &[u8]) -> bool {
    frame.starts_with(MARK)
}
