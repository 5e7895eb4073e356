//! Prints the facts that a receipt proves.

use conclave_client_lib::text::to_base64;
use conclave_config::date;
use conclave_consensus::clients::receipt::{Facts, RequestFacts, ValueFacts};
use conclave_consensus::common::membership::Member;
use conclave_consensus::common::types::{Epoch, Sequence, Timestamp};
use conclave_crypto::Digest;
use serde_json::{Value, json};

use super::contents::Contents;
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

pub(crate) fn as_json(facts: &Facts) -> Value {
    let mut json = match facts {
        Facts::Request(facts) => request_json(facts),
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
    json
}

fn request_json(RequestFacts { receipt, organization, application, .. }: &RequestFacts) -> Value {
    let Contents { compares, succeeded, results } =
        Contents::new(&receipt.request.body, &receipt.outcome);
    let result = |(operation, result)| json!({"operation": operation, "result": result});
    let application =
        application.as_ref().map(|it| json!({"version": it.version, "digest": it.digest}));
    json!({
        "client": receipt.request.client.to_string(),
        "organization": organization,
        "application": application,
        "compares": compares,
        "succeeded": succeeded,
        "results": Value::from_iter(results.into_iter().map(result)),
    })
}

pub(super) fn table(facts: &Facts) -> Table {
    let mut table = Table::new(&["proven", "by this receipt"]);
    let mut row = |name: &str, text: String| table.row([name.to_owned(), text]);
    match facts {
        Facts::Request(facts) => request_rows(facts, &mut row),
        Facts::Value(ValueFacts { entry: Some(entry), .. }) => {
            bytes_row("key", &entry.key, &mut row);
            bytes_row("value", &entry.value, &mut row);
            row("version", entry.version.to_string());
            row("written in block", entry.mod_revision.to_string());
        }
        Facts::Value(ValueFacts { key, .. }) => {
            bytes_row("absent key", key, &mut row);
        }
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

/// Different bytes must not look like the same fact, so a text is quoted and nothing is replaced.
fn bytes_row(name: &str, bytes: &[u8], row: &mut impl FnMut(&str, String)) {
    match str::from_utf8(bytes) {
        Ok(text) => row(name, Value::from(text).to_string()),
        Err(_) => row(&format!("{name} in base64"), to_base64(bytes)),
    }
}

fn request_rows(facts: &RequestFacts, row: &mut impl FnMut(&str, String)) {
    let RequestFacts { receipt, organization, application, .. } = facts;
    let Contents { compares, succeeded, results } =
        Contents::new(&receipt.request.body, &receipt.outcome);
    row("client", receipt.request.client.to_string());
    row("organization", organization.as_deref().unwrap_or("- (not proven)").to_owned());
    if let Some(run) = application {
        let digest = run.digest.map(|it| format!(", digest {it}")).unwrap_or_default();
        row("application", format!("version {}{digest}", run.version));
    }
    if !compares.is_empty() {
        compares.into_iter().for_each(|compare| row("compare", compare));
        row("compares", if succeeded == Some(true) { "all held" } else { "not all held" }.into());
    }
    for (operation, result) in results {
        row(&operation, result.to_string());
    }
}
