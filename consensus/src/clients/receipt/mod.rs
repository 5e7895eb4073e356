//! A receipt: one file that proves to anybody, offline and from genesis alone, what the cluster
//! answered to a request.
//!
//! The chain of proof, each step of which [`Receipt::verify`] checks:
//! 1. the client's signature is over the request, or over the root to which its path in a bundle leads;
//! 2. one Merkle path leads from the request's digest and the result to the block's results root;
//! 3. exactly f+1 members attest the block's header, so that one correct replica executed it;
//! 4. the members follow from genesis by the ends of the epochs that changed them.
//!
//! No part of a receipt can be changed unnoticed: every field is covered by a signature or by a signed hash, lists have
//! one length and one order, and the text form is refused unless each of its values is what [`Receipt::to_json`]
//! writes, or wrote in an earlier release. A receipt is only as good as the keys of its epoch: replicas that left long
//! ago could sign a second history. A verifier that trusts another receipt can pin it ([`Receipt::verify_against`]), and
//! then refuses receipts that contradict it about blocks, times, epochs or members.

pub mod application_words;
pub mod call_words;
mod json;
mod reading;
#[cfg(test)]
mod tests;

use crate::clients::client::client_session::Proof;
use crate::common::epoch_chain::{ChainError, EpochChain, EpochLink};
use crate::common::membership::{Genesis, Member};
use crate::common::message::{BlockHeader, Request, RequestError, SignedRequest, result_leaf};
use crate::common::outcome::Outcome;
use crate::common::proven_header::AttestationError;
use crate::common::types::{Epoch, ReplicaId, Sequence, Timestamp};
use crate::common::wire;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::VerifyingKey;
use conclave_crypto::merkle::MerklePath;
use conclave_crypto::mistake;
use conclave_crypto::signature::Signature;

/// A receipt's text is no longer than this. Bytes.
pub const RECEIPT_BYTES_MAX: usize = 64 << 20;

/// A request, its answer, and what proves both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The request, as the client signed it.
    pub request: SignedRequest,
    /// The answer: an [`Outcome`] in canonical encoding.
    pub result: Vec<u8>,
    /// The Merkle path from both to the block's results root.
    pub path: MerklePath,
    /// The block.
    pub header: BlockHeader,
    /// Exactly f+1 attestations, in id order.
    pub attestations: Vec<(ReplicaId, Signature)>,
    /// Every change of members before the block's epoch, in order.
    pub epochs: Vec<EpochLink>,
}

/// The facts that a receipt proves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedReceipt {
    /// The request, with its client.
    pub request: Request,
    /// The answer.
    pub outcome: Outcome,
    /// The height of its block.
    pub height: Sequence,
    /// That block's hash.
    pub block: Digest,
    /// Its epoch.
    pub epoch: Epoch,
    /// Its time, as agreed by the ledger.
    pub timestamp: Timestamp,
    /// The replicas that attest it, with the organizations that genesis or the proven changes name.
    pub attested_by: Vec<Member>,
}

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
    /// The result is not an [`Outcome`].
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

impl Receipt {
    /// The receipt of a completed request; `links` are the changes of members before its epoch, as
    /// [`crate::clients::client::client_session::ClientSession::links_before`] has them.
    #[must_use]
    pub fn new(proof: &Proof, links: &[EpochLink]) -> Self {
        Self {
            request: proof.request.clone(),
            result: proof.result.clone(),
            path: proof.path.clone(),
            header: proof.block.header.clone(),
            attestations: proof.block.attestations.clone(),
            epochs: links.to_vec(),
        }
    }

    /// Checks everything, from genesis on. `pins` are headers that the caller trusts for other reasons. The last header
    /// of an epoch fixes where that epoch ended, so that later blocks are refused that its former members sign.
    ///
    /// # Errors
    /// [`ReceiptError`] that names what fails first.
    pub fn verify(
        &self,
        genesis: &Genesis,
        pins: &[BlockHeader],
    ) -> Result<VerifiedReceipt, ReceiptError> {
        let header = &self.header;
        let (expected, found) = (genesis.cluster(), header.cluster);
        if expected != found {
            return Err(ReceiptError::Cluster { expected, found });
        }
        let signers = self.chain(genesis)?.signers(header).map_err(|error| {
            let is_unknown = matches!(error, ChainError::UnknownMembers(_));
            if is_unknown { ReceiptError::Membership } else { ReceiptError::Header(error) }
        })?;
        let proven = signers.attested_by(&self.attestations)?;
        let has_attested = |it: &&Member| self.attestations.iter().any(|(id, _)| *id == it.id);
        let attested_by =
            signers.members().members().iter().filter(has_attested).cloned().collect();
        self.verify_request()?;
        let leaf = result_leaf(&self.request.digest(), &self.result);
        if self.path.root_of(leaf) != Ok(proven.header().results_root) {
            return Err(ReceiptError::Path);
        }
        let outcome =
            wire::decode(&self.result, wire::FRAME_BYTES_MAX).map_err(|_| ReceiptError::Outcome)?;
        if let Some(pin) = pins.iter().find(|pin| !self.agrees_with(genesis, pin)) {
            return Err(self.contradicts(pin));
        }
        Ok(VerifiedReceipt {
            request: self.request.request(),
            outcome,
            height: header.height,
            block: proven.hash(),
            epoch: header.epoch,
            timestamp: header.timestamp,
            attested_by,
        })
    }

    /// As [`Self::verify`], with whole receipts as pins, which the caller has verified and trusts. A later header alone
    /// does not tell when earlier members left; its receipt does, and so refuses what they signed after that.
    ///
    /// # Errors
    /// As [`Self::verify`].
    pub fn verify_against(
        &self,
        genesis: &Genesis,
        pins: &[Self],
    ) -> Result<VerifiedReceipt, ReceiptError> {
        let headers: Vec<BlockHeader> = pins.iter().flat_map(Self::headers).cloned().collect();
        let verified = self.verify(genesis, &headers)?;
        match pins.iter().find(|pin| !self.headers().all(|own| pin.agrees_with(genesis, own))) {
            Some(pin) => Err(self.contradicts(&pin.header)),
            None => Ok(verified),
        }
    }

    /// The last block of the members that signed this receipt, if the pin proves that they have changed since. Whoever
    /// holds f+1 of their keys can forge a receipt of any block before that one. The caller has verified both receipts.
    #[must_use]
    pub fn signers_replaced_at<'a>(&self, pin: &'a Self) -> Option<&'a BlockHeader> {
        pin.epochs.iter().map(|link| &link.header).find(|end| end.epoch >= self.header.epoch)
    }

    /// The members of each epoch up to the block's, by the changes in the receipt.
    fn chain(&self, genesis: &Genesis) -> Result<EpochChain, ReceiptError> {
        let mut chain = EpochChain::new(genesis).map_err(ReceiptError::Genesis)?;
        let mut before = Sequence(0);
        for link in &self.epochs {
            let (epoch, height) = (link.header.epoch, link.header.height);
            let ordered = before < height && height < self.header.height;
            if !ordered || epoch >= self.header.epoch {
                return Err(ReceiptError::SpareEpoch(epoch));
            }
            let changed =
                chain.extend(link.clone()).map_err(|error| ReceiptError::Epoch { epoch, error })?;
            if !changed {
                return Err(ReceiptError::SpareEpoch(epoch));
            }
            before = height;
        }
        Ok(chain)
    }

    fn verify_request(&self) -> Result<(), ReceiptError> {
        let key = VerifyingKey::try_from(&self.request.key().client);
        let key = key.map_err(|_| RequestError::Signature)?;
        Ok(self.request.verify_with(&key, &self.header.cluster)?)
    }

    /// The headers in this receipt, in order: those that changed the members, and that of its block.
    fn headers(&self) -> impl Iterator<Item = &BlockHeader> {
        self.epochs.iter().map(|link| &link.header).chain([&self.header])
    }

    /// Whether this receipt and a header can both be true. A receipt lists every change of members below its block, so
    /// it tells the members of each lower height, and a header of that height must name the same.
    fn agrees_with(&self, genesis: &Genesis, other: &BlockHeader) -> bool {
        let last_change = self.epochs.iter().rfind(|link| link.header.height <= other.height);
        let members =
            last_change.map_or_else(|| genesis.membership.digest(), |link| link.header.membership);
        let has_its_changes =
            other.membership == members || mistake!("receipt-skips-pinned-changes");
        (other.height >= self.header.height || has_its_changes)
            && self.headers().all(|header| can_share_a_chain(header, other))
    }

    fn contradicts(&self, pin: &BlockHeader) -> ReceiptError {
        ReceiptError::Pin {
            height: self.header.height,
            epoch: self.header.epoch,
            pinned: pin.height,
        }
    }
}

/// Whether two headers can be in one chain: it has one block at each height, its epochs and its time never go back,
/// and its members change only at the end of an epoch.
fn can_share_a_chain(one: &BlockHeader, other: &BlockHeader) -> bool {
    if one.height == other.height {
        return one == other;
    }
    let (lower, higher) = if one.height < other.height { (one, other) } else { (other, one) };
    lower.cluster == higher.cluster
        && lower.next_epoch <= higher.epoch
        && (lower.timestamp <= higher.timestamp || mistake!("pin-ignores-time"))
        && (lower.next_epoch != higher.next_epoch || lower.membership == higher.membership)
        && (lower.height.next() != higher.height || lower.hash() == higher.parent)
}
