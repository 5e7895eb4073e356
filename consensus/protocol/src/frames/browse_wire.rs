//! The frames by which a client fetches blocks, the changes of a key, proofs of rows and evidence files from one replica.
//!
//! Each frame is the byte `B`, with which no other frame begins, and a [`Frame`] in canonical encoding.
//!
//! A reply is one replica's word. A client checks it in two steps: the attestations of f+1 replicas prove a header
//! ([`Query::Attest`]), and a Merkle path leads from each request and its result to that header ([`BlockEntry`]). Every
//! reply is a page of bounded size, and a client asks again from where a page ends.

use crate::evidence::Accusation;
use crate::message::{BlockHeader, EpochEnd, result_leaf};
use crate::request::SignedRequest;
use crate::state_proof::{RowName, StateProof};
use crate::types::{ClientId, Epoch, RequestPosition, Sequence};
use crate::wire::{self, WireError};
use conclave_crypto::merkle::MerklePath;
use conclave_crypto::signature::Signature;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// The most items in a query, and the most changes, names or ends of epochs in a reply.
pub const ITEMS_MAX: usize = 256;

/// A page ends before it exceeds this size, unless it has only one item. Bytes.
pub const PAGE_BYTES_MAX: usize = 1 << 20;

/// The most rows in a [`Query::Prove`].
pub const ROWS_MAX: usize = 8;

/// The most headers in a [`Reply::Headers`].
pub const HEADERS_PER_PAGE: u32 = 1024;

/// Separates the levels of the tree of keys.
pub const SEPARATOR: u8 = b'/';

/// The first byte of these frames.
const MARK: u8 = b'B';

/// A [`Query`] or its [`Reply`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frame<T> {
    /// The client chooses it, and the reply repeats it.
    pub token: u64,
    /// The query or the reply.
    pub body: T,
}

/// A client's query. The reply is the variant of [`Reply`] with the same name, or [`Reply::Unavailable`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Asks for the headers at these heights, each with a fresh attestation.
    Attest(Vec<Sequence>),
    /// Asks for the requests of a block with their results, and for its commit certificate.
    Block {
        /// The block, and the first request that is wanted.
        from: RequestPosition,
        /// The most requests.
        limit: u32,
    },
    /// Asks for the requests that changed a key, the newest first.
    Changes {
        /// The key.
        key: ByteBuf,
        /// Only requests before this position are wanted. Its block must change the key, or the key must be absent
        /// after that block.
        before: RequestPosition,
        /// The most requests.
        limit: u32,
        /// Whether the list goes on past the request that created the key, to the lives that deletes ended.
        earlier_lives: bool,
    },
    /// Asks which children of a prefix have ever been deleted or contain a deleted key, in order; see [`child`].
    Deleted {
        /// The prefix.
        prefix: ByteBuf,
        /// The lowest key that is wanted.
        from: ByteBuf,
        /// The most children.
        limit: u32,
    },
    /// Asks for the organizations of these clients.
    Organizations(Vec<ClientId>),
    /// Asks how the epochs from this one on ended.
    EpochEnds(Epoch),
    /// Asks for a part of an evidence file.
    Evidence {
        /// The accusation that the file proves.
        accusation: Accusation,
        /// The first byte that is wanted.
        offset: u32,
    },
    /// Asks for rows of the state at the newest stable checkpoint.
    Prove {
        /// At most [`ROWS_MAX`] rows, and at most one of the store, which owners are refused.
        rows: Vec<RowName>,
        /// The lowest checkpoint that is of use.
        least: Sequence,
    },
    /// Asks for consecutive headers, without attestations.
    Headers {
        /// The first height; the others lie below it.
        highest: Sequence,
        /// The most headers.
        limit: u32,
    },
}

/// A replica's reply to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The replica cannot reply now; another one may.
    Unavailable(Unavailable),
    /// The headers that the ledger has. The signatures are zeros where replicas do not lie.
    Attest(Vec<(BlockHeader, Signature)>),
    /// A page of a block. The path of each entry also proves how many requests the block has.
    Block {
        /// The engine's proof that the batch was decided.
        certificate: ByteBuf,
        /// Consecutive requests.
        entries: Vec<BlockEntry>,
    },
    /// A page of the changes of a key.
    Changes {
        /// The requests, the newest first.
        entries: Vec<BlockEntry>,
        /// Why the page ends.
        end: PageEnd,
    },
    /// Children of the prefix, in order.
    Deleted {
        /// The children.
        children: Vec<ByteBuf>,
        /// Whether further ones follow.
        more: bool,
    },
    /// The organization of each client, if the replica knows it.
    Organizations(Vec<Option<String>>),
    /// Ends of epochs, in order.
    EpochEnds(Vec<EpochEnd>),
    /// A part of an evidence file.
    Evidence {
        /// The part.
        bytes: ByteBuf,
        /// Whether the file goes on.
        more: bool,
    },
    /// The checkpoint and the rows.
    Prove(Box<StateProof>),
    /// At least one header, the highest first.
    Headers(Vec<BlockHeader>),
}

/// A request of a block with its result and the proof of both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockEntry {
    /// The height of the block.
    pub height: Sequence,
    /// The request.
    pub request: SignedRequest,
    /// Its [`Outcome`](crate::outcome::Outcome), in canonical encoding.
    #[serde(with = "serde_bytes")]
    pub result: Vec<u8>,
    /// The Merkle path from both to the block's results root.
    pub path: MerklePath,
}

/// The reason why a page of changes ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageEnd {
    /// No older change exists.
    Complete,
    /// The page is full.
    More,
    /// The replica cannot find the next change.
    Unavailable(Unavailable),
}

/// The reason why a replica cannot reply. Its text follows the words "replica N".
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Unavailable {
    /// The query names a block above this one, which is the replica's last.
    #[error("is only at block {0}")]
    Behind(Sequence),
    /// The replica lacks this block, as after a state transfer.
    #[error("does not have block {0}")]
    Missing(Sequence),
    /// The replica is still deriving the links of blocks that it did not execute with this release.
    #[error("has not indexed its older blocks yet")]
    NotIndexed,
    /// The replica is rejoining, or its ledger is disputed or differs from the certified state.
    #[error("is recovering")]
    Recovering,
    /// The replica does not have the evidence file.
    #[error("does not have that evidence")]
    NoEvidence,
    /// Too many queries of this client wait.
    #[error("is busy")]
    Busy,
    /// The replica's storage failed.
    #[error("cannot read that part of its ledger")]
    Unreadable,
    /// The query needs a block below this one, which is the replica's floor.
    #[error("has pruned the blocks below {0}")]
    Pruned(Sequence),
    /// The replica has no stable checkpoint that is high enough.
    #[error("has no recent stable checkpoint")]
    Uncertified,
    /// The query names too many rows, or a row that this key is not authorized to read.
    #[error("proves values only to clients, and not to owners")]
    Refused,
}

impl<T: Serialize + DeserializeOwned> Frame<T> {
    /// The bytes of the frame.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        [&[MARK], wire::encode(self).as_slice()].concat()
    }

    /// Reads a frame.
    ///
    /// # Errors
    /// When the bytes are not such a frame, or more than `limit`.
    pub fn decode(bytes: &[u8], limit: usize) -> Result<Self, WireError> {
        wire::decode(bytes.strip_prefix(&[MARK]).unwrap_or_default(), limit)
    }
}

impl Reply {
    /// The page of an evidence file that begins at `offset`.
    #[must_use]
    pub fn part_of_evidence(file: &[u8], offset: usize) -> Self {
        let rest = file.get(offset..).unwrap_or_default();
        let bytes = ByteBuf::from(&rest[..rest.len().min(PAGE_BYTES_MAX)]);
        Self::Evidence { more: bytes.len() < rest.len(), bytes }
    }
}

impl BlockEntry {
    /// The position that the entry claims.
    #[must_use]
    pub fn position(&self) -> RequestPosition {
        RequestPosition { height: self.height, index: self.path.index }
    }

    /// Whether the block with this header has this request and result at [`Self::position`].
    #[must_use]
    pub fn is_in(&self, header: &BlockHeader) -> bool {
        let leaf = result_leaf(&self.request.digest(), &self.result);
        self.height == header.height && self.path.root_of(leaf) == Ok(header.results_root)
    }
}

/// Whether these bytes are meant to be a [`Frame`].
#[must_use]
pub fn is_in(frame: &[u8]) -> bool {
    frame.first() == Some(&MARK)
}

/// The child of `prefix` in the tree of keys to which `key` belongs: the key up to and including the first
/// [`SEPARATOR`] after the prefix, or the whole key.
#[must_use]
pub fn child<'a>(prefix: &[u8], key: &'a [u8]) -> &'a [u8] {
    let separator = key.iter().skip(prefix.len()).position(|byte| *byte == SEPARATOR);
    separator.map_or(key, |at| &key[..=prefix.len() + at])
}

/// Whether a [`child`] of `prefix` stands for all keys that begin with it.
#[must_use]
pub fn is_folder(prefix: &[u8], child: &[u8]) -> bool {
    child.len() > prefix.len() && child.ends_with(&[SEPARATOR])
}

/// The lowest key above a [`child`] of `prefix` and above all keys that it stands for.
#[must_use]
pub fn after_child(prefix: &[u8], child: &[u8]) -> Vec<u8> {
    match child.split_last() {
        Some((_, name)) if is_folder(prefix, child) => [name, &[SEPARATOR + 1]].concat(),
        Some(_) | None => [child, &[0]].concat(),
    }
}
