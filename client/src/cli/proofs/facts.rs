//! Prints the facts that a receipt proves.

use conclave_client_lib::text::to_base64;
use conclave_config::date;
use conclave_consensus::clients::account::{self, Account};
use conclave_consensus::clients::receipt::{Facts, RequestFacts, ValueFacts};
use conclave_consensus::common::membership::Member;
use conclave_consensus::common::types::{Epoch, Sequence, Timestamp};
use conclave_crypto::Digest;
use serde::Serialize;
use serde_json::{Value, json};

use super::summary::Summary;
use crate::cli::common::found_json;
use crate::cli::output::Table;

/// The block of a request, or the one after which a key had its value.
pub(crate) struct Place<'a> {
    pub(crate) height: Sequence,
    hash: Digest,
    epoch: Epoch,
    pub(crate) timestamp: Timestamp,
    pub(crate) attested_by: &'a [Member],
}

impl<'a> Place<'a> {
    pub(crate) fn of(facts: &'a Facts) -> Self {
        let (height, hash, epoch, timestamp, attested_by) = match facts {
            Facts::Request(RequestFacts { receipt: it, .. }) => {
                (it.height, it.block, it.epoch, it.timestamp, &it.attested_by)
            }
            Facts::Value(ValueFacts { block, attested_by, .. }) => {
                let it = block.header();
                (it.height, block.hash(), it.epoch, it.timestamp, attested_by)
            }
        };
        Self { height, hash, epoch, timestamp, attested_by }
    }
}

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
pub(crate) fn as_json(facts: &Facts) -> String {
    let mut json = match facts {
        Facts::Request(facts) => sender_json(facts),
        Facts::Value(facts) => found_json(&facts.key, facts.entry.as_ref()).into(),
    };
    let place = Place::of(facts);
    let member = |it: &Member| json!({"replica": it.id.0, "organization": it.organization});
    json["proven"] = true.into();
    json["height"] = place.height.0.into();
    json["block"] = place.hash.to_string().into();
    json["epoch"] = place.epoch.0.into();
    json["timestamp_ms"] = place.timestamp.0.into();
    json["time"] = date(place.timestamp).into();
    json["attested_by"] = place.attested_by.iter().map(member).collect();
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
pub(crate) fn as_text(facts: &Facts) -> String {
    let table = table(facts).render();
    let Facts::Request(RequestFacts { receipt, .. }) = facts else { return table };
    format!(
        "{table}\n{}",
        Account::new(&receipt.request.body, &receipt.outcome).outline(usize::MAX)
    )
}

fn table(facts: &Facts) -> Table {
    let mut table = Table::new(&["proven", "by this receipt"]);
    let mut row = |name: &str, text: String| table.row([name.to_owned(), text]);
    match facts {
        Facts::Request(facts) => request_rows(facts, &mut row),
        Facts::Value(facts) => value_rows(facts, &mut row),
    }
    let place = Place::of(facts);
    row("height", place.height.to_string());
    row("block", place.hash.to_string());
    row("ledger time", date(place.timestamp));
    for member in place.attested_by {
        row("attested by", format!("replica {} of {}", member.id, member.organization));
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
