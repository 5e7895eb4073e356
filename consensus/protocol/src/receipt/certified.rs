//! Receipts of version 3, which carry a checkpoint and rows of its state.
//!
//! The rows prove the client's organization and the application's version. The block is proven in one of two ways:
//!
//! | by | the checkpoint is | for |
//! |---|---|---|
//! | attestations, as in earlier versions | any one of the same members | a write, which then waits for no checkpoint |
//! | the headers up to an anchor or the checkpoint | at or above the block | a block that its members cannot attest any more |

use super::pin::{Excerpt, can_share_a_chain};
use super::{ProofFault, Receipt, ReceiptError, RequestFacts, certify, members_up_to};
use crate::anchors::Anchor;
use crate::applications::{self, DeployRun};
use crate::epoch_chain::EpochChain;
use crate::membership::{ClientEntry, Genesis};
use crate::message::BlockHeader;
use crate::outcome::Outcome;
use crate::proven_header::ProvenHeader;
use crate::request::SignedRequest;
use crate::state_proof::{ProvenState, RowName, RowProof};
use crate::transfer_target::TransferTarget;
use crate::types::RequestPosition;
use crate::{tagged, wire};
use conclave_crypto::mistake;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// The most headers between a receipt's block and its anchor or checkpoint.
pub const HEADERS_MAX: u64 = 65_536;

/// A request and its answer, with a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertifiedReceipt {
    /// The request, its answer and its block. Without attestations, its `epochs` are those before the checkpoint.
    pub receipt: Receipt,
    /// Without attestations, the headers above the block, up to and including that of the anchor or the checkpoint.
    pub headers: Vec<BlockHeader>,
    /// The checkpoint.
    pub checkpoint: TransferTarget,
    /// Rows of its state. Each exists.
    pub rows: BTreeMap<RowKind, RowProof>,
}

/// The purpose of a row in a receipt. The row's key follows from the rest of the receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum RowKind {
    /// The entry of the request's client.
    Client,
    /// The organization of the request's client, which was revoked.
    FormerClient,
    /// The deployments of the application that was called.
    Deployed,
    /// The regular anchor of the highest header.
    Anchor,
    /// The lowest anchor, which is that of the highest header.
    LowestAnchor,
}

impl Receipt {
    /// The rows that can prove its client's organization and its application's version.
    #[must_use]
    pub fn row_names(&self) -> Vec<RowName> {
        let kinds = [RowKind::Client, RowKind::FormerClient, RowKind::Deployed];
        kinds.into_iter().filter_map(|kind| self.row_name(kind, &self.header)).collect()
    }

    /// The row of this kind, if this request has one. `top` is the highest header of the chain.
    fn row_name(&self, kind: RowKind, top: &BlockHeader) -> Option<RowName> {
        let client = self.request.key().client;
        match kind {
            RowKind::Client => self.ran_as_client().then_some(RowName::Client(client)),
            RowKind::FormerClient => self.ran_as_client().then_some(RowName::FormerClient(client)),
            RowKind::Deployed => {
                let call = applications::Request::decode(self.request.operations()?)?;
                let call = call.without_key().unwrap_or(call);
                self.ran_as_client().then(|| RowName::Deployed(call.application.to_owned()))
            }
            RowKind::Anchor => Some(RowName::Anchor(top.height)),
            RowKind::LowestAnchor => Some(RowName::LowestAnchor),
        }
    }

    fn ran_as_client(&self) -> bool {
        ran_as_client(&self.request, &self.result)
    }
}

/// Whether the result shows that the request's key was a client's at the time. A client never changes its organization, so
/// its row in any state tells it. But the same key may be an owner of another organization before or afterwards.
#[must_use]
pub fn ran_as_client(request: &SignedRequest, result: &[u8]) -> bool {
    let outcome = wire::decode(result, wire::FRAME_BYTES_MAX);
    let governs = request.has_tag(tagged::GOVERNANCE) && !mistake!("vote-of-a-client");
    // Before cluster version 4 such a request was a client's malformed transaction, so only its result tells.
    let is_extended = |result| {
        let is_tagged = |tag| tagged::body(tag, result).is_some();
        request.has_tag(tagged::EXTENDED_GOVERNANCE)
            && (is_tagged(tagged::EXTENDED_GOVERNANCE) || is_tagged(tagged::GOVERNANCE))
    };
    matches!(&outcome, Ok(Outcome::Executed(result)) if !is_extended(result))
        && !governs
        && !request.has_tag(tagged::LEASES)
}

impl CertifiedReceipt {
    /// Adds those of its [rows](Receipt::row_names) that this state proves to a receipt with attestations.
    #[must_use]
    pub fn attested(receipt: Receipt, state: &ProvenState) -> Self {
        let checkpoint = state.checkpoint().clone();
        let mut made = Self { receipt, headers: Vec::new(), checkpoint, rows: BTreeMap::new() };
        made.add_row(RowKind::Client, state);
        if made.rows.is_empty() {
            made.add_row(RowKind::FormerClient, state);
        }
        if made.reaches_block() {
            made.add_row(RowKind::Deployed, state);
        }
        made
    }

    /// As [`Self::attested`], with `headers` in place of the attestations. They lead from above the block to the
    /// state's [nearest anchor](ProvenState::anchor_above), or else to its checkpoint.
    #[must_use]
    pub fn chained(
        receipt: Receipt,
        headers: Vec<BlockHeader>,
        state: &ProvenState,
        chain: &EpochChain,
    ) -> Self {
        let epochs = chain.links_before(state.checkpoint().header.epoch).to_vec();
        let receipt = Receipt { attestations: Vec::new(), epochs, ..receipt };
        let mut made = Self { headers, ..Self::attested(receipt, state) };
        match state.anchor_above(made.receipt.header.height) {
            Some((RowName::LowestAnchor, _)) => made.add_row(RowKind::LowestAnchor, state),
            Some(_) => made.add_row(RowKind::Anchor, state),
            None => {}
        }
        made
    }

    fn add_row(&mut self, kind: RowKind, state: &ProvenState) {
        let name = self.receipt.row_name(kind, self.top());
        self.rows.extend(name.and_then(|name| Some((kind, state.existing_row(&name)?.clone()))));
    }

    pub(super) fn verify(&self, genesis: &Genesis) -> Result<RequestFacts, ReceiptError> {
        let chain = members_up_to(genesis, &self.receipt.epochs, self.signed())?;
        let (checkpoint, signers) = certify(&chain, &self.checkpoint)?;
        let verified = if self.is_attested() {
            self.check_same_members()?;
            self.receipt.verify(genesis, &[])?
        } else {
            chain.signers(&self.receipt.header).map_err(ReceiptError::Header)?;
            self.receipt.verify_in(&self.follow_headers(&checkpoint)?, signers)?
        };
        let mut facts = RequestFacts::new(verified, genesis);
        facts.organization = self.organization(&checkpoint)?.or(facts.organization);
        facts.application = self.application(&checkpoint)?;
        if mistake!("time-of-the-checkpoint") {
            facts.receipt.timestamp = self.signed().timestamp;
        }
        Ok(facts)
    }

    pub(super) fn excerpt(&self) -> Excerpt<'_> {
        let headers = [&self.receipt.header, &self.checkpoint.header].into_iter();
        Excerpt::new(self.signed(), &self.receipt.epochs)
            .with(&self.checkpoint.certificate.checkpoint, headers.chain(&self.headers))
    }

    /// Earlier members must not be able to add a false row to the true receipt of their successors.
    fn check_same_members(&self) -> Result<(), ProofFault> {
        let has_anchor =
            [RowKind::Anchor, RowKind::LowestAnchor].iter().any(|it| self.rows.contains_key(it));
        if has_anchor || !self.headers.is_empty() {
            return Err(ProofFault::Spare);
        }
        let header = &self.checkpoint.header;
        let is_earlier =
            self.receipt.epochs.last().is_some_and(|it| header.epoch <= it.header.epoch);
        if (is_earlier && !mistake!("rows-of-earlier-members"))
            || !can_share_a_chain(header, &self.receipt.header)
        {
            return Err(ProofFault::OtherMembers);
        }
        Ok(())
    }

    /// Proves the block by the headers above it.
    fn follow_headers(&self, checkpoint: &ProvenHeader) -> Result<ProvenHeader, ProofFault> {
        let regular: Option<Anchor> = self.decoded(RowKind::Anchor, checkpoint)?;
        let top = match (regular, self.decoded(RowKind::LowestAnchor, checkpoint)?) {
            (Some(_), Some(_)) => return Err(ProofFault::Spare),
            (Some(anchor), None) | (None, Some(anchor)) => anchor.hash,
            (None, None) => checkpoint.hash(),
        };
        let top = checkpoint.anchored(self.top(), top).ok_or(ProofFault::Unanchored)?;
        let Some((_, between)) = self.headers.split_last() else { return Ok(top) };
        let block = std::slice::from_ref(&self.receipt.header);
        top.ancestor(between).and_then(|it| it.ancestor(block)).map_err(ProofFault::Headers)
    }

    fn organization(&self, checkpoint: &ProvenHeader) -> Result<Option<String>, ProofFault> {
        let entry: Option<ClientEntry> = self.decoded(RowKind::Client, checkpoint)?;
        let former = self.row(RowKind::FormerClient, checkpoint)?;
        let former = former.map(|name| String::from_utf8_lossy(name).into_owned());
        Ok(entry.map(|entry| entry.organization).or(former))
    }

    /// The deployment that was in force for the call. None is recorded for calls before cluster version 3.
    fn application(&self, checkpoint: &ProvenHeader) -> Result<Option<DeployRun>, ProofFault> {
        let Some(runs) = self.decoded::<Vec<DeployRun>>(RowKind::Deployed, checkpoint)? else {
            return Ok(None);
        };
        if !self.reaches_block() {
            return Err(ProofFault::BelowBlock);
        }
        let call =
            RequestPosition { height: self.receipt.header.height, index: self.receipt.path.index };
        if mistake!("version-of-the-whole-block") {
            return Ok(runs
                .into_iter()
                .rfind(|run| run.succeeded && run.position.height <= call.height));
        }
        if mistake!("version-of-a-failed-deployment") {
            return Ok(runs.into_iter().rfind(|run| run.position < call));
        }
        Ok(runs.into_iter().rfind(|run| run.succeeded && run.position < call))
    }

    /// A state below the block may lack an upgrade of the application.
    fn reaches_block(&self) -> bool {
        self.checkpoint.height() >= self.receipt.header.height
            || mistake!("version-of-an-old-state")
    }

    fn decoded<T: DeserializeOwned>(
        &self,
        kind: RowKind,
        checkpoint: &ProvenHeader,
    ) -> Result<Option<T>, ProofFault> {
        let decode = |row| wire::decode_stored(row).map_err(|_| ProofFault::Encoding);
        self.row(kind, checkpoint)?.map(decode).transpose()
    }

    /// The proven value of a row, if the receipt has one of this kind.
    fn row(&self, kind: RowKind, checkpoint: &ProvenHeader) -> Result<Option<&[u8]>, ProofFault> {
        let Some(row) = self.rows.get(&kind) else { return Ok(None) };
        let name = self.receipt.row_name(kind, self.top()).ok_or(ProofFault::Spare)?;
        row.verify(checkpoint, &name)?.ok_or(ProofFault::Spare).map(Some)
    }

    pub(super) fn is_attested(&self) -> bool {
        !self.receipt.attestations.is_empty()
    }

    /// The header whose signatures prove the block.
    pub(super) fn signed(&self) -> &BlockHeader {
        if self.is_attested() { &self.receipt.header } else { &self.checkpoint.header }
    }

    fn top(&self) -> &BlockHeader {
        self.headers.last().unwrap_or(&self.receipt.header)
    }
}
