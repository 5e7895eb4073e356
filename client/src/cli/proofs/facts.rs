//! Prints the facts that a receipt or a disclosure proves.

use conclave_client_lib::text::to_base64;
use conclave_config::date;
use conclave_consensus::clients::account::{self, Account};
use conclave_consensus::clients::call_json::{bytes, merged};
use conclave_consensus::clients::receipt::{Facts, RequestFacts, ValueFacts};
use conclave_verdict::{Place, Verified};
use serde::Serialize;
use serde_json::{Value, json};

use super::summary::Summary;
use crate::cli::common::found_json;
use crate::cli::output::Table;

/// The facts of a request as JSON.
#[derive(Serialize)]
struct RequestJson {
    #[serde(flatten)]
    fields: Value,
    #[serde(flatten)]
    summary: Summary,
    account: Account,
}

/// The facts as JSON, on one line.
pub(crate) fn as_json(verified: &Verified<'_>) -> String {
    let facts = &verified.facts;
    let mut json = match facts {
        Facts::Request(facts) => sender_json(facts),
        Facts::Value(facts) => found_json(&facts.key, facts.entry.as_ref()).into(),
    };
    let place = Place::of(facts);
    json["proven"] = true.into();
    json["verdict"] = verified.verdict().to_string().into();
    if let Some((key, value)) = verified.disclosed() {
        json["disclosed"] = merged([bytes("key", key), bytes("value", value)]);
    }
    if let Some(input) = verified.file.input_disclosure() {
        let key = if input.key.is_empty() { json!({}) } else { bytes("key", &input.key) };
        let labels = json!({"claimed_by": input.by, "about": input.about});
        json["disclosed_input"] = merged([key, labels, bytes("value", &input.opening.value)]);
    }
    json["height"] = place.height.0.into();
    json["block"] = place.hash.to_string().into();
    json["epoch"] = place.epoch.0.into();
    json["timestamp_ms"] = place.timestamp.0.into();
    json["time"] = date(place.timestamp).into();
    json["attested_by"] = verified.signers().map(|it| it.to_json()).collect();
    let Facts::Request(RequestFacts { receipt, .. }) = facts else { return json.to_string() };
    let (body, outcome) = (&receipt.request.body, &receipt.outcome);
    let (summary, account) = (Summary::new(body, outcome), Account::new(body, outcome));
    serde_json::to_string(&RequestJson { fields: json, summary, account }).expect("plain fields")
}

fn sender_json(RequestFacts { receipt, organization, application, .. }: &RequestFacts) -> Value {
    let application =
        application.as_ref().map(|it| json!({"version": it.version, "digest": it.digest}));
    json!({
        "client": receipt.request.client.to_string(),
        "organization": organization,
        "application": application,
    })
}

/// The facts for people, with nothing left out.
pub(crate) fn as_text(verified: &Verified<'_>) -> String {
    let (table, account) = (table(verified).render(), account(verified));
    if account.is_empty() { table } else { format!("{table}\n{account}") }
}

/// The key and the plain value of a disclosure, a line each; empty for other files.
pub(super) fn disclosed(verified: &Verified<'_>) -> String {
    let mut lines = Vec::new();
    disclosed_rows(verified, &mut |name, text| lines.push(format!("{name}: {text}\n")));
    lines.concat()
}

fn disclosed_rows(verified: &Verified<'_>, row: &mut impl FnMut(&str, String)) {
    if let Some((key, value)) = verified.disclosed() {
        bytes_row("disclosed key", key, row);
        bytes_row("disclosed value", value, row);
    }
    if let Some(input) = verified.file.input_disclosure() {
        bytes_row("disclosed input", &input.opening.value, row);
        bytes_row("about", input.about.as_bytes(), row);
        bytes_row("claims to be by", input.by.as_bytes(), row);
        if input.key.is_empty() {
            row("sealed in", "the input of the call".to_owned());
        } else {
            bytes_row("sealed in the key", &input.key, row);
        }
    }
}

/// The request and its result for people; empty for the proof of a value.
pub(super) fn account(verified: &Verified<'_>) -> String {
    let Facts::Request(RequestFacts { receipt, .. }) = &verified.facts else {
        return String::new();
    };
    Account::new(&receipt.request.body, &receipt.outcome).outline(usize::MAX)
}

fn table(verified: &Verified<'_>) -> Table {
    let facts = &verified.facts;
    let mut table = Table::new(&["proven", "by this receipt"]);
    let mut row = |name: &str, text: String| table.row([name.to_owned(), text]);
    row("verdict", verified.verdict().to_string());
    disclosed_rows(verified, &mut row);
    match facts {
        Facts::Request(facts) => request_rows(facts, &mut row),
        Facts::Value(facts) => value_rows(facts, &mut row),
    }
    let place = Place::of(facts);
    row("height", place.height.to_string());
    row("block", place.hash.to_string());
    row("ledger time", date(place.timestamp));
    for signer in verified.signers() {
        row("attested by", signer.to_string());
    }
    table
}

fn value_rows(ValueFacts { key, entry, .. }: &ValueFacts, row: &mut impl FnMut(&str, String)) {
    let Some(entry) = entry else { return bytes_row("absent key", key, row) };
    bytes_row("key", &entry.key, row);
    bytes_row("value", &entry.value, row);
    row("version", entry.version.to_string());
    row("written in block", entry.mod_revision.to_string());
}

/// Different bytes must not look like the same fact, so a text is quoted and nothing is replaced.
fn bytes_row(name: &str, bytes: &[u8], row: &mut impl FnMut(&str, String)) {
    match str::from_utf8(bytes) {
        Ok(text) => row(name, account::quoted(text)),
        Err(_) => row(&format!("{name} in base64"), to_base64(bytes)),
    }
}

fn request_rows(facts: &RequestFacts, row: &mut impl FnMut(&str, String)) {
    let RequestFacts { receipt, organization, application, .. } = facts;
    row("client", receipt.request.client.to_string());
    row("organization", organization.as_deref().unwrap_or("- (not proven)").to_owned());
    if let Some(run) = application {
        let digest = run.digest.map(|it| format!(", digest {it}")).unwrap_or_default();
        row("application", format!("version {}{digest}", run.version));
    }
}
