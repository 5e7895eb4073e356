//! The routes by which the screen "Ledger" fetches a receipt or a disclosure, and checks a dropped one.

use axum::body::{Body, to_bytes};
use axum::extract::{Path, State};
use axum::routing::post;
use axum::{Json, Router};
use conclave_client_lib::browse::Browser;
use conclave_config::text::decode;
use conclave_crypto::envelope::Envelope;
use conclave_protocol::key_changes::{KeyChange, changes};
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::{Demand, Facts, RECEIPT_BYTES_MAX, Receipt, RequestFacts};
use conclave_protocol::types::RequestPosition;
use conclave_verdict::{Place, Verified};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::ledger::{Version, call_json, from_id, text, value_json, words};
use super::site::{Problem, Reply, Site};
use crate::cli::common::require_proofs;
use crate::cli::common::sealed_values::HIDDEN;
use crate::cli::proofs::facts;
use crate::cli::proofs::summary::Summary;

/// The receipts that are uploaded and checked at once. Each may take several times its 64 MiB.
static CHECKS: Semaphore = Semaphore::const_new(2);

pub(super) fn routes() -> Router<Site> {
    Router::new()
        .route("/ledger/receipt", post(fetch))
        .route("/ledger/disclosure", post(disclose))
        .route("/ledger/check", post(check))
        .route("/ledger/check/{change}", post(check))
}

/// A request, and the change of a key that the user wants its receipt for.
#[derive(Deserialize)]
struct Wanted {
    #[serde(flatten)]
    position: RequestPosition,
    key: Option<String>,
    /// `None` for a deletion.
    version: Option<u64>,
    /// How often the request wrote this version again afterwards.
    #[serde(default)]
    later: usize,
}

/// Replies with the `text` of a receipt, and with the index of the wanted `change` among those of its request.
async fn fetch(State(site): State<Site>, Json(wanted): Json<Wanted>) -> Reply {
    let mut browser = Browser::open(&site.client).await?;
    let receipt = browser.fetch_receipt(wanted.position).await?.receipt;
    let change =
        wanted.key.as_deref().map(from_id).zip(receipt.request()).and_then(|(key, receipt)| {
            let changed = changes(&receipt.request, &receipt.result);
            let is_wanted =
                |at: &usize| changed[*at].0 == key && changed[*at].1.version() == wanted.version;
            (0..changed.len()).filter(is_wanted).nth_back(wanted.later)
        });
    Ok(Json(json!({"text": receipt.to_portable_json(), "change": change})))
}

async fn disclose(State(site): State<Site>, Json(asked): Json<Version>) -> Reply {
    let mut browser = Browser::open(&site.client).await?;
    let (key, stored) = asked.stored(&mut browser).await?;
    let receipt = browser.fetch_receipt(asked.position()).await?.receipt;
    Ok(Json(json!({"text": site.client.disclose(receipt, &key, &stored).await?.to_json()})))
}

/// Checks the file in the body with the genesis alone. A receipt that does not hold is a result, not a problem. The
/// summary tells of the change with this index, or else of the first.
async fn check(State(site): State<Site>, change: Option<Path<usize>>, body: Body) -> Reply {
    require_proofs(site.client.genesis(), "receipts")?;
    let too_large = |_| format!("a receipt has at most {} MiB", RECEIPT_BYTES_MAX >> 20);
    let permit = CHECKS.acquire().await.expect("it is never closed");
    let bytes = to_bytes(body, RECEIPT_BYTES_MAX).await.map_err(too_large)?;
    // A large file takes a while, and this thread also serves the cluster's connections.
    let checked = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        verdict(&bytes, site.client.genesis(), change.map_or(0, |it| it.0))
    });
    checked.await?.map(Json)
}

fn verdict(bytes: &[u8], genesis: &Genesis, change: usize) -> Result<Value, Problem> {
    let file = decode(bytes).ok().filter(|text| text.contains("conclave receipt"));
    let file = file.ok_or("this file is not a receipt")?;
    let verified = match Verified::of(&file, genesis, &[], &Demand::default()) {
        Ok(verified) => verified,
        Err(error) => {
            return Ok(json!({"genuine": false, "reason": words(&error.to_string())}));
        }
    };
    let (receipt, facts) = (verified.file.receipt(), &verified.facts);
    let mut verdict = match facts {
        Facts::Request(facts) => {
            request_json(facts, receipt.request().expect("it proves one"), change)
        }
        Facts::Value(facts) => {
            let value = facts.entry.as_ref().map(|entry| stored_json(&entry.value));
            json!({"state": {"key": text(&facts.key), "value": value}})
        }
    };
    if let Some((key, value)) = verified.disclosed() {
        verdict["disclosed"] = json!({"key": text(key), "value": value_json(value)});
    }
    if let Some(input) = verified.file.input_disclosure() {
        let [by, about] = [input.by.as_bytes(), input.about.as_bytes()].map(text);
        verdict["input"] =
            json!({"value": value_json(&input.opening.value), "by": by, "about": about});
    }
    let place = Place::of(facts);
    verdict["genuine"] = true.into();
    let sentence = verified.verdict();
    verdict["headline"] = sentence.words().concat().into();
    verdict["in_vain"] = sentence.is_in_vain().into();
    verdict["account"] = facts::as_text(&verified).into();
    verdict["height"] = place.height.0.into();
    verdict["time_ms"] = place.timestamp.0.into();
    verdict["attested_by"] =
        verified.signers().map(|it| it.is_in_genesis().then(|| it.organization())).collect();
    Ok(verdict)
}

fn request_json(facts: &RequestFacts, receipt: &Receipt, change: usize) -> Value {
    let verified = &facts.receipt;
    let changed = changes(&receipt.request, &receipt.result);
    let (first, count) = match changed.get(change).or(changed.first()) {
        Some((key, KeyChange::Put { value, .. })) => {
            (json!({"key": text(key), "value": stored_json(value)}), changed.len())
        }
        Some((key, KeyChange::Delete)) => (json!({"key": text(key)}), changed.len()),
        None => {
            let others = Summary::new(&verified.request.body, &verified.outcome).results;
            let first = others.first().map(|step| words(&step.operation));
            (json!({"other": first}), others.len())
        }
    };
    json!({
        "author": {"client": verified.request.client.to_string(), "organization": facts.organization},
        "call": call_json(&receipt.request, &receipt.result),
        "first": first,
        "more": count.saturating_sub(1),
    })
}

/// A value as a receipt has it. An envelope's bytes would tell the reader nothing.
fn stored_json(value: &[u8]) -> Value {
    value_json(if Envelope::parse(value).is_some() { HIDDEN.as_bytes() } else { value })
}
