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
//! writes, or wrote in an earlier release. Only a change of members can be left out, where the next signed header ends
//! its epoch and the same keys could have signed it before. A receipt is only as good as the keys of its epoch: replicas that left long
//! ago could sign a second history. A verifier that trusts another receipt can pin it ([`Receipt::verify_against`]), and
//! then refuses receipts that contradict it about blocks, times, epochs or members.
//!
//! A [`Receipt`] has version 1 or 2. Version 3 rests on a checkpoint: a [`CertifiedReceipt`] also proves the client's
//! organization, and blocks that their members cannot attest any more; a [`ValueProof`] proves a key's value.
//! Version 4 is either kind of receipt, with the numbers of its request as strings. [`AnyReceipt`] reads and verifies all of them.
//! A [`Disclosure`] adds the plaintext of a sealed value to one of them, and an [`EndorsedReceipt`] the attestations of further
//! replicas, for a verifier with a [`Demand`]. An [`extract`] proves all rows of a date, or all changes of a period.

mod any;
pub mod application_words;
pub mod call_words;
mod certified;
mod demand;
pub mod description;
mod disclosure;
mod endorsed;
mod error;
pub mod extract;
mod facts;
mod input_disclosure;
mod json;
mod number;
mod pin;
mod proof;
mod quoting;
mod reading;
mod state_json;
#[cfg(test)]
mod tests;
pub(super) mod token_file;
mod value;

pub use any::AnyReceipt;
pub use certified::{CertifiedReceipt, HEADERS_MAX, RowKind, ran_as_client};
pub use demand::{Demand, DemandError, SignerCount};
pub use disclosure::Disclosure;
pub use endorsed::EndorsedReceipt;
pub use error::{ProofFault, ReceiptError};
pub use facts::{Facts, RequestFacts, ValueFacts, fits_client};
pub use input_disclosure::InputDisclosure;
pub use proof::{Proof, ProvenBlock};
pub use value::ValueProof;

use crate::epoch_chain::{ChainError, EpochChain, EpochLink};
use crate::membership::{Genesis, Member};
use crate::message::{BlockHeader, result_leaf};
use crate::outcome::Outcome;
use crate::proven_header::{ProvenHeader, Signers};
use crate::request::{Request, RequestError, SignedRequest};
use crate::transfer_target::TransferTarget;
use crate::types::{Epoch, ReplicaId, Sequence, Timestamp};
use crate::wire;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::VerifyingKey;
use conclave_crypto::merkle::MerklePath;
use conclave_crypto::signature::Signature;
use pin::Excerpt;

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

impl Receipt {
    /// The receipt of a completed request; `links` are the changes of members before its epoch, as
    /// `ClientSession::links_before` has them.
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
        let chain = members_up_to(genesis, &self.epochs, header)?;
        let signers = chain.signers(header).map_err(|error| {
            let is_unknown = matches!(error, ChainError::UnknownMembers(_));
            if is_unknown { ReceiptError::Membership } else { ReceiptError::Header(error) }
        })?;
        let block = signers.attested_by(&self.attestations)?;
        let verified = self.verify_in(&block, named(&signers, &self.attestations))?;
        let own = self.excerpt();
        pins.iter().try_for_each(|pin| own.check_header(genesis, pin))?;
        Ok(verified)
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
        let (verified, own) = (self.verify(genesis, &[])?, self.excerpt());
        pins.iter().try_for_each(|pin| own.check_pin(genesis, &pin.excerpt()))?;
        Ok(verified)
    }

    /// Checks the client's signature, which the block's Merkle tree does not cover.
    ///
    /// # Errors
    /// [`ReceiptError::Request`].
    pub fn verify_request(&self) -> Result<(), ReceiptError> {
        let key = VerifyingKey::try_from(&self.request.key().client);
        let key = key.map_err(|_| RequestError::Signature)?;
        Ok(self.request.verify_with(&key, &self.header.cluster)?)
    }

    /// Checks the request and its result against their block.
    fn verify_in(
        &self,
        block: &ProvenHeader,
        attested_by: Vec<Member>,
    ) -> Result<VerifiedReceipt, ReceiptError> {
        self.verify_request()?;
        let BlockHeader { height, epoch, timestamp, results_root, .. } = *block.header();
        if self.path.root_of(result_leaf(&self.request.digest(), &self.result)) != Ok(results_root)
        {
            return Err(ReceiptError::Path);
        }
        let outcome =
            wire::decode(&self.result, wire::FRAME_BYTES_MAX).map_err(|_| ReceiptError::Outcome)?;
        let (request, block) = (self.request.request(), block.hash());
        Ok(VerifiedReceipt { request, outcome, height, block, epoch, timestamp, attested_by })
    }

    fn excerpt(&self) -> Excerpt<'_> {
        Excerpt::new(&self.header, &self.epochs)
    }
}

/// The members of each epoch up to that of the `signed` header, by the changes in a receipt.
fn members_up_to(
    genesis: &Genesis,
    epochs: &[EpochLink],
    signed: &BlockHeader,
) -> Result<EpochChain, ReceiptError> {
    let is_spare =
        |it: &&EpochLink| it.header.height >= signed.height || it.header.epoch >= signed.epoch;
    let below = epochs.iter().take_while(|it| !is_spare(it)).count();
    let chain = members_after(genesis, signed.cluster, &epochs[..below])?;
    epochs.get(below).map_or(Ok(chain), |spare| Err(ReceiptError::SpareEpoch(spare.header.epoch)))
}

/// The members of each epoch, by the changes in a file that names this cluster.
fn members_after(
    genesis: &Genesis,
    found: Digest,
    epochs: &[EpochLink],
) -> Result<EpochChain, ReceiptError> {
    let expected = genesis.cluster();
    if expected != found {
        return Err(ReceiptError::Cluster { expected, found });
    }
    let mut chain = EpochChain::new(genesis).map_err(ReceiptError::Genesis)?;
    let mut before = Sequence(0);
    for link in epochs {
        let (epoch, height) = (link.header.epoch, link.header.height);
        if height <= before {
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

/// Proves a checkpoint, and names its signers.
fn certify(
    chain: &EpochChain,
    TransferTarget { header, certificate }: &TransferTarget,
) -> Result<(ProvenHeader, Vec<Member>), ProofFault> {
    // Where replicas do not lie, a certificate without signatures is valid, and anybody can write one.
    if certificate.signatures.is_empty() {
        let expected = chain.members().sizes().quorum();
        return Err(ProofFault::Checkpoint(ChainError::Signers { expected, found: 0 }));
    }
    let signers = chain.signers(header).map_err(ProofFault::Checkpoint)?;
    let proven = signers.certified_by(certificate).map_err(ProofFault::Checkpoint)?;
    Ok((proven, named(&signers, &certificate.signatures)))
}

/// The members that made these signatures.
fn named(signers: &Signers, signatures: &[(ReplicaId, Signature)]) -> Vec<Member> {
    let has_signed = |it: &&Member| signatures.iter().any(|(id, _)| *id == it.id);
    signers.members().members().iter().filter(has_signed).cloned().collect()
}
