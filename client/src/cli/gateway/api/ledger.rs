//! The routes of histories, blocks, receipts and proofs. Their JSON is that of the commands.

use bytes::Bytes;
use conclave_client_lib::ClientError;
use conclave_client_lib::browse::{Browser, HistoryCursor, HistoryOptions};
use conclave_config::text::decode;
use conclave_protocol::key_changes::{KeyChange, changes};
use conclave_protocol::receipt::extract::FORMAT_PREFIX;
use conclave_protocol::receipt::{AnyReceipt, Demand};
use conclave_protocol::types::{RequestPosition, Sequence};
use conclave_verdict::Verified;
use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use std::sync::Arc;

use super::Api;
use super::parameters::Parameters;
use super::problem::{Problem, ProblemKind};
use crate::cli::common::disclosing::Labels;
use crate::cli::common::require_proofs;
use crate::cli::proofs::history::history_json;
use crate::cli::proofs::{block, facts};

/// A history ends early at so many bytes of values.
const HISTORY_BYTES_MAX: usize = 16 << 20;

/// The requests of a block end early at so many bytes of operations and results. Their JSON is about five times as long, and
/// twelve times for control characters.
const BLOCK_BYTES_MAX: usize = 2 << 20;

/// The parameter `receipt`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ReceiptParameter {
    #[default]
    None,
    /// One that needs no new checkpoint.
    Quick,
    /// One that also proves the application's version.
    Whole,
}

/// The fields that this parameter adds to a response.
#[derive(Default, Serialize)]
pub(super) struct Attached {
    #[serde(skip_serializing_if = "Option::is_none")]
    receipt: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    receipt_error: Option<String>,
}

impl Api {
    pub(super) async fn history(
        &self,
        key: Vec<u8>,
        limit: u32,
        deleted: bool,
        after: Option<HistoryCursor>,
    ) -> Result<String, Problem> {
        let _turn = self.large.acquire().await;
        let mut options = HistoryOptions::default();
        (options.versions_max, options.after) = (limit.into(), after);
        options.earlier_max = if deleted { limit as usize } else { 1 };
        let mut browser = Browser::open(&self.client).await?;
        let history = browser.history_within(&key, options, HISTORY_BYTES_MAX).await?;
        if after.is_some() && !deleted && history.current.is_empty() && history.gap.is_none() {
            let why = "the key was deleted after the page before; go on with deleted=true";
            return Err(ProblemKind::NotFound.because(why));
        }
        let mut json = history_json(&key, &history, &browser);
        let next = history.next.filter(|_| deleted || history.earlier.is_none());
        json["next"] = next.map(|it| it.to_string()).into();
        Ok(json.to_string())
    }

    pub(super) async fn block(
        &self,
        height: Sequence,
        from: u32,
        limit: u32,
    ) -> Result<String, Problem> {
        let turn = Arc::clone(&self.large).acquire_owned().await;
        let mut browser = Browser::open(&self.client).await?;
        let block = browser.block_within(height, from, limit, BLOCK_BYTES_MAX).await?;
        // A large block takes a while, and this thread serves all connections.
        let shown = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let mut json = block::as_json(&block, &browser);
            let next =
                block.requests.last().map(|last| last.index + 1).filter(|it| *it < block.count);
            (json.fields["count"], json.fields["next"]) = (block.count.into(), next.into());
            json.text()
        });
        shown.await.map_err(|error| ProblemKind::Unavailable.because(error))
    }

    /// The receipt that a write has asked for. The write is final, so a missing receipt must not look like its failure.
    pub(super) async fn attach(
        &self,
        wanted: ReceiptParameter,
        position: Option<RequestPosition>,
    ) -> Attached {
        let fetched = match (wanted, position) {
            (ReceiptParameter::None, _) | (_, None) => return Attached::default(),
            (ReceiptParameter::Quick, Some(at)) => Box::pin(self.quick_receipt(at)).await,
            (ReceiptParameter::Whole, Some(at)) => Box::pin(self.receipt(at)).await,
        };
        match fetched {
            Ok(text) => Attached { receipt: RawValue::from_string(text).ok(), receipt_error: None },
            Err(problem) => Attached { receipt: None, receipt_error: Some(problem.message) },
        }
    }

    pub(super) fn wanted(&self, query: &mut Parameters<'_>) -> Result<ReceiptParameter, Problem> {
        let receipt = query.parsed("receipt", "quick, true or false", |text| match text {
            "quick" => Some(ReceiptParameter::Quick),
            "true" => Some(ReceiptParameter::Whole),
            _ => (text == "false").then_some(ReceiptParameter::None),
        });
        let receipt = receipt?.unwrap_or_default();
        if receipt != ReceiptParameter::None {
            self.require_proofs("receipts")?;
        }
        Ok(receipt)
    }

    /// The receipt of a request that was just answered, without the wait for a checkpoint.
    async fn quick_receipt(&self, position: RequestPosition) -> Result<String, Problem> {
        let _turn = self.proving.acquire().await;
        let receipt = Browser::open(&self.client).await?.quick_receipt(position).await?;
        Ok(receipt.to_portable_json())
    }

    pub(super) async fn receipt(&self, position: RequestPosition) -> Result<String, Problem> {
        Ok(self.fetch_receipt(position).await?.to_portable_json())
    }

    /// A receipt that discloses what its request has written under this key. With an empty key, it discloses a field of the input.
    pub(super) async fn disclosed_receipt(
        &self,
        position: RequestPosition,
        key: Vec<u8>,
        labels: Labels,
    ) -> Result<String, Problem> {
        let receipt = self.fetch_receipt(position).await?;
        let written = receipt.request().map(|it| changes(&it.request, &it.result));
        let stored = match written.into_iter().flatten().find(|(it, _)| *it == key) {
            Some((_, KeyChange::Put { value, .. })) => value,
            _ if key.is_empty() => Vec::new(),
            _ => return Err(ProblemKind::NotFound.because("this request has not put that key")),
        };
        Ok(labels.disclosure(&self.client, receipt, (&key, &stored)).await?.0)
    }

    async fn fetch_receipt(&self, position: RequestPosition) -> Result<AnyReceipt, Problem> {
        self.require_proofs("receipts")?;
        let _turn = self.proving.acquire().await;
        let mut browser = Browser::open(&self.client).await?;
        let RequestPosition { height, index } = position;
        let count = browser.block(height, 0, 0).await?.count;
        if index >= count {
            return Err(ProblemKind::NotFound
                .because(format!("block {height} has no request {index}; it has {count} in all")));
        }
        Ok(browser.fetch_receipt(position).await?.receipt)
    }

    pub(super) async fn proof(
        &self,
        key: Vec<u8>,
        disclosure: Option<Labels>,
    ) -> Result<String, Problem> {
        self.require_proofs("proofs")?;
        let _turn = self.proving.acquire().await;
        let proof = Browser::open(&self.client).await?.value_proof(&key).await?;
        let Some(labels) = disclosure else { return Ok(AnyReceipt::Value(proof).to_json()) };
        let entry = proof.verify(self.client.genesis()).map_err(ClientError::unreadable)?.entry;
        let entry = entry.ok_or_else(|| {
            ProblemKind::NotFound.because("an absent key has no value to disclose")
        })?;
        Ok(labels.disclosure(&self.client, AnyReceipt::Value(proof), (&key, &entry.value)).await?.0)
    }

    pub(super) async fn verify(&self, file: Bytes, demand: Demand) -> Result<String, Problem> {
        self.verified(file, demand, |verified| facts::as_json(&verified)).await
    }

    pub(super) async fn endorse(&self, file: Bytes) -> Result<String, Problem> {
        let _turn = self.proving.acquire().await;
        let mut file = self.verified(file, Demand::default(), |verified| verified.file).await?;
        Browser::open(&self.client).await?.endorse(&mut file).await?;
        Ok(file.to_json())
    }

    /// Verifies a file, and returns what `take` makes of it.
    async fn verified<T: Send + 'static>(
        &self,
        file: Bytes,
        demand: Demand,
        take: fn(Verified<'_>) -> T,
    ) -> Result<T, Problem> {
        self.require_proofs("receipts")?;
        let (turn, client) = (Arc::clone(&self.large).acquire_owned().await, self.client.clone());
        // A large file takes a while, and this thread serves all connections.
        let verified = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            if file.starts_with(FORMAT_PREFIX) {
                return Err(ProblemKind::Malformed.because(
                    "this route takes no extract; check it with `conclave receipt verify`",
                ));
            }
            let text = decode(&file)
                .map_err(|_| ProblemKind::Malformed.because("the body is not text"))?;
            serde_json::from_str::<IgnoredAny>(&text).map_err(|error| {
                ProblemKind::Malformed.because(format!("the body is not JSON: {error}"))
            })?;
            let verified = Verified::of(&text, client.genesis(), &[], &demand);
            Ok(take(verified.map_err(|error| ProblemKind::NotProven.because(error))?))
        });
        verified.await.map_err(|error| ProblemKind::Unavailable.because(error))?
    }

    pub(super) fn require_proofs(&self, what: &str) -> Result<(), Problem> {
        require_proofs(self.client.genesis(), what)
            .map_err(|it| ProblemKind::Unsupported.because(it.message))
    }
}
