//! Assembles the receipt of any request, and adds a checkpoint where that proves more.

use super::{BrowseError, Browser, Mark};
use crate::client::Client;
use crate::error::ClientError;
use conclave_client_core::browser_core::NoReply;
use conclave_client_core::header_chain::HeaderChain;
use conclave_client_core::header_claims::MarkedHeader;
use conclave_protocol::anchors;
use conclave_protocol::frames::browse_wire::{BlockEntry, Unavailable};
use conclave_protocol::receipt::{AnyReceipt, CertifiedReceipt, HEADERS_MAX, Receipt};
use conclave_protocol::state_proof::{ProvenState, RowName};
use conclave_protocol::types::RequestPosition;

/// A receipt that a [`Browser`] has assembled and verified.
#[derive(Debug)]
#[non_exhaustive]
pub struct FetchedReceipt {
    /// The receipt.
    pub receipt: AnyReceipt,
    /// Why the receipt does not prove the client's organization or the application's version. `None` if nothing is missing.
    pub incomplete: Option<String>,
}

impl Browser {
    /// Assembles and verifies the receipt of a request of any block that a voter or an observer holds. It discloses the
    /// whole transaction. For a block of the last seconds this may wait for a checkpoint.
    ///
    /// # Errors
    /// When the cluster has no receipts, no replica holds the block, or it can be proven neither by attestations nor by
    /// a checkpoint.
    pub async fn fetch_receipt(
        &mut self,
        position: RequestPosition,
    ) -> Result<FetchedReceipt, BrowseError> {
        let whole = |receipt| FetchedReceipt { receipt, incomplete: None };
        let receipt = self.request_at(position, false).await?;
        if receipt.attestations.is_empty() {
            return self.certify(receipt).await.map(whole);
        }
        let clients = &self.client.genesis().clients;
        let is_listed = clients.iter().any(|it| it.key == receipt.request.key().client);
        let adds = |name: &RowName| !is_listed || matches!(name, RowName::Deployed(_));
        let lacks_rows = receipt.row_names().iter().any(adds);
        let mut incomplete = None;
        if lacks_rows || position.height <= self.core.last_change() {
            match self.certify(receipt.clone()).await {
                Ok(certified) => return Ok(whole(certified)),
                Err(error) => incomplete = lacks_rows.then(|| error.to_string()),
            }
        }
        Ok(FetchedReceipt { receipt: AnyReceipt::Attested(receipt), incomplete })
    }

    /// As [`Self::fetch_receipt`], for a request that was just answered, and without waiting for the checkpoint after its block.
    /// So the receipt does not prove the application's version, and it proves the organization only if the genesis or an earlier
    /// checkpoint lists the client.
    ///
    /// # Errors
    /// As [`Self::fetch_receipt`].
    pub async fn quick_receipt(
        &mut self,
        position: RequestPosition,
    ) -> Result<AnyReceipt, BrowseError> {
        let receipt = self.request_at(position, true).await?;
        if receipt.attestations.is_empty() {
            return self.certify(receipt).await;
        }
        let (client, genesis) = (receipt.request.key().client, self.client.genesis().clone());
        if genesis.clients.iter().all(|it| it.key != client) {
            let (names, least) = ([RowName::Client(client)], self.core.last_change().next());
            let has_row = |state: &ProvenState| state.existing_row(&names[0]).is_some();
            if let Some(state) = self.state(&names, least, has_row).await.ok().filter(has_row) {
                let certified =
                    AnyReceipt::Certified(CertifiedReceipt::attested(receipt.clone(), &state));
                if certified.verify(&genesis, &[]).is_ok() {
                    return Ok(certified);
                }
            }
        }
        Ok(AnyReceipt::Attested(receipt))
    }

    /// Fetches this client's own row from a state that the present members have certified. This may run while a request is
    /// in flight.
    #[doc(hidden)]
    pub async fn own_row(client: &Client) -> Result<ProvenState, BrowseError> {
        let mut browser = Self::new(client).await?;
        let names = [RowName::Client(client.key())];
        let has_row = |state: &ProvenState| state.existing_row(&names[0]).is_some();
        let mut least = browser.core.last_change().next();
        // Each round waits for a later checkpoint. The caller ends the wait.
        loop {
            let state = browser.state(&names, least, has_row).await?;
            if has_row(&state) {
                return Ok(state);
            }
            least = state.checkpoint().height().next();
        }
    }

    /// A request with its block, and with attestations if they prove the block.
    async fn request_at(
        &mut self,
        position: RequestPosition,
        awaits_attestations: bool,
    ) -> Result<Receipt, BrowseError> {
        self.require_signatures()?;
        let RequestPosition { height, index } = position;
        if awaits_attestations && self.header(height).await?.attestations.is_empty() {
            self.await_attestations(height).await;
        }
        let MarkedHeader { header, mark, attestations } = self.header(height).await?;
        let attestations = if mark == Mark::Proven { attestations } else { Vec::new() };
        let epochs = self.core.chain.links_before(header.epoch).to_vec();
        let mut receipt = None;
        let page = self.page(&header, index, 1, |_, _, entries| {
            let Some(BlockEntry { request, result, path, .. }) = entries.first().cloned() else {
                return Err(NoReply::Unavailable(Unavailable::Missing(height)));
            };
            let (header, attestations) = (header.clone(), attestations.clone());
            let made =
                Receipt { request, result, path, header, attestations, epochs: epochs.clone() };
            made.verify_request().map_err(|error| {
                NoReply::Wrong(format!("sent a request that makes no receipt ({error})"))
            })?;
            receipt = Some(made);
            Ok(())
        });
        page.await?;
        receipt.ok_or_else(|| self.unavailable(&format!("request {index} of block {height}")))
    }

    /// Adds a checkpoint and rows of its state to a receipt. Unless the present members attest the block, it also adds the chain
    /// of headers by which the checkpoint proves the block.
    async fn certify(&mut self, receipt: Receipt) -> Result<AnyReceipt, BrowseError> {
        let (height, is_attested) = (receipt.header.height, !receipt.attestations.is_empty());
        let names = [receipt.row_names(), RowName::anchors_above(height).to_vec()].concat();
        let state = self.state(&names, height, |state| state.is_near(height)).await?;
        let certified = if is_attested && height > self.core.last_change() {
            CertifiedReceipt::attested(receipt, &state)
        } else {
            // Megabytes of headers are worth it only where there is no other receipt.
            let headers_max = if is_attested { anchors::INTERVAL } else { HEADERS_MAX };
            let chain = HeaderChain::above(height, &state);
            let headers =
                self.chain_down_to(chain, height, headers_max).await?.headers_above(height);
            CertifiedReceipt::chained(receipt, headers, &state, &self.core.chain)
        };
        let certified = AnyReceipt::Certified(certified);
        // The header may have been one replica's word so far.
        certified.verify(self.client.genesis(), &[]).map_err(|error| {
            BrowseError::Unavailable(format!(
                "the receipt of block {height} does not hold: {error}"
            ))
        })?;
        Ok(certified)
    }

    pub(super) fn require_signatures(&self) -> Result<(), ClientError> {
        let why = "this cluster has no receipts: its replicas are trusted not to lie";
        if self.core.replicas_may_lie() {
            Ok(())
        } else {
            Err(ClientError::Invalid(why.to_owned()))
        }
    }
}
