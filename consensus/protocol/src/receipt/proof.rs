//! The proof of an outcome as a client has it, from which it makes a receipt.

use crate::message::BlockHeader;
use crate::proven_header::{ProvenHeader, Signers};
use crate::request::SignedRequest;
use crate::types::ReplicaId;
use conclave_crypto::Signature;
use conclave_crypto::merkle::MerklePath;
use std::sync::Arc;

/// The proof of an outcome: all of a receipt but the changes of members before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proof {
    /// The request, as the client signed it.
    pub request: SignedRequest,
    /// The answer: an [`Outcome`](crate::outcome::Outcome) in canonical encoding.
    pub result: Vec<u8>,
    /// The Merkle path from both to the block's results root.
    pub path: MerklePath,
    /// The block, with f+1 attestations.
    pub block: Arc<ProvenBlock>,
}

impl Proof {
    /// Whether it has the attestations that a receipt needs; see [`ProvenBlock::attestations`].
    #[must_use]
    pub fn is_attested(&self) -> bool {
        !self.block.attestations.is_empty()
    }
}

/// A block that f+1 replicas attested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProvenBlock {
    /// Its header.
    pub header: BlockHeader,
    /// Exactly f+1 attestations, in id order. There are none if too many members of the block's epoch have left or
    /// changed their keys, and f+1 of the present voters confirmed the block instead. It has no receipt then.
    pub attestations: Vec<(ReplicaId, Signature)>,
}

impl ProvenBlock {
    /// The block of a proven header, with the attestations of its signers.
    #[must_use]
    pub fn new(proven: &ProvenHeader, signers: &Signers) -> Arc<Self> {
        Arc::new(Self { header: proven.header().clone(), attestations: signers.attestations() })
    }
}
