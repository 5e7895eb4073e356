//! The routes by which the screen "Ledger" fetches a receipt and checks a dropped one.

use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use conclave_consensus::clients::receipt::{RECEIPT_BYTES_MAX, Receipt};
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::execution::kv::{KeyChange, changes};
use conclave_consensus::execution::sessions::RequestPosition;
use serde_json::{Value, json};

use super::ledger::{call_json, text};
use super::site::{Problem, Reply, Site};
use crate::browse::Browser;
use crate::cli::common::require_proofs;
use crate::cli::import::decode;
use crate::cli::proofs::receipt::Contents;

pub(super) fn routes() -> Router<Site> {
    Router::new().route("/ledger/receipt", post(fetch)).route("/ledger/check", post(check))
}

async fn fetch(State(site): State<Site>, Json(position): Json<RequestPosition>) -> Reply {
    let receipt = Browser::open(&site.client).await?.receipt(position).await?;
    Ok(Json(json!({"text": receipt.to_json()})))
}

/// Checks the file in the body with the genesis alone. A receipt that does not hold is a result, not a problem.
async fn check(State(site): State<Site>, body: Body) -> Reply {
    require_proofs(site.client.genesis(), "receipts")?;
    let too_large = |_| format!("a receipt has at most {} MiB", RECEIPT_BYTES_MAX >> 20);
    let bytes = to_bytes(body, RECEIPT_BYTES_MAX).await.map_err(too_large)?;
    // A large file takes a while, and this thread also serves the cluster's connections.
    let checked = tokio::task::spawn_blocking(move || verdict(&bytes, site.client.genesis()));
    checked.await?.map(Json)
}

fn verdict(bytes: &[u8], genesis: &Genesis) -> Result<Value, Problem> {
    let file = decode(bytes).ok().filter(|text| text.contains("conclave receipt"));
    let file = file.ok_or("this file is not a receipt")?;
    let checked =
        Receipt::from_json(&file).and_then(|receipt| Ok((receipt.verify(genesis, &[])?, receipt)));
    let (verified, receipt) = match checked {
        Ok(both) => both,
        Err(error) => {
            return Ok(json!({"genuine": false, "reason": text(error.to_string().as_bytes())}));
        }
    };
    let changed = changes(&receipt.request, &receipt.result);
    let (first, count) = match changed.first() {
        Some((key, KeyChange::Put { value, .. })) => {
            (json!({"key": text(key), "value": text(value)}), changed.len())
        }
        Some((key, KeyChange::Delete)) => (json!({"key": text(key)}), changed.len()),
        None => {
            let others = Contents::new(&verified.request.body, &verified.outcome).results;
            let first = others.first().map(|(operation, _)| text(operation.as_bytes()));
            (json!({"other": first}), others.len())
        }
    };
    let client = verified.request.client;
    let entry = genesis.clients.iter().find(|entry| entry.key == client);
    let attested_by = verified.attested_by.iter().map(|member| member.organization.as_str());
    Ok(json!({
        "genuine": true,
        "author": {"client": client.to_string(), "organization": entry.map(|it| &it.organization)},
        "call": call_json(&receipt.request, &receipt.result),
        "first": first,
        "more": count.saturating_sub(1),
        "height": verified.height.0,
        "time_ms": verified.timestamp.0,
        "attested_by": Value::from_iter(attested_by),
    }))
}
