//! Verifies a receipt or a disclosure, and prints the facts that it proves.

use conclave_client_lib::text::to_base64;
use conclave_config::date;
use conclave_consensus::clients::account::{self, Account};
use conclave_consensus::clients::call_json::{bytes, merged};
use conclave_consensus::clients::receipt::{
    AnyReceipt, Disclosure, Facts, ReceiptError, RequestFacts, ValueFacts,
};
use conclave_consensus::common::membership::{Genesis, Member};
use conclave_consensus::common::types::{Epoch, Sequence, Timestamp};
use conclave_crypto::Digest;
use serde::Serialize;
use serde_json::{Value, json};

use super::summary::Summary;
use crate::cli::common::found_json;
use crate::cli::output::Table;

/// A file that was verified.
pub(crate) struct Verified {
    /// The receipt, or the proof within the disclosure.
    pub(crate) receipt: AnyReceipt,
    pub(crate) facts: Facts,
    /// The key and the plain value of a disclosure.
    pub(crate) disclosed: Option<(Vec<u8>, Vec<u8>)>,
}

impl Verified {
    /// Checks the text of a file, also against `pins`, which the caller has verified.
    pub(crate) fn of(
        text: &str,
        genesis: &Genesis,
        pins: &[AnyReceipt],
    ) -> Result<Self, ReceiptError> {
        let Some(disclosure) = Disclosure::from_json(text)? else {
            let receipt = AnyReceipt::from_json(text)?;
            return Ok(Self { facts: receipt.verify(genesis, pins)?, receipt, disclosed: None });
        };
        let facts = disclosure.verify(genesis, pins)?;
        let Disclosure { proof, key, opening, .. } = disclosure;
        Ok(Self { receipt: proof, facts, disclosed: Some((key, opening.value)) })
    }
}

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
pub(crate) fn as_json(Verified { facts, disclosed, .. }: &Verified) -> String {
    let mut json = match facts {
        Facts::Request(facts) => sender_json(facts),
        Facts::Value(facts) => found_json(&facts.key, facts.entry.as_ref()).into(),
    };
    let place = Place::of(facts);
    let member = |it: &Member| json!({"replica": it.id.0, "organization": it.organization});
    json["proven"] = true.into();
    if let Some((key, value)) = disclosed {
        json["disclosed"] = merged([bytes("key", key), bytes("value", value)]);
    }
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
pub(crate) fn as_text(verified: &Verified) -> String {
    let table = table(verified).render();
    let Facts::Request(RequestFacts { receipt, .. }) = &verified.facts else { return table };
    format!(
        "{table}\n{}",
        Account::new(&receipt.request.body, &receipt.outcome).outline(usize::MAX)
    )
}

fn table(Verified { facts, disclosed, .. }: &Verified) -> Table {
    let mut table = Table::new(&["proven", "by this receipt"]);
    let mut row = |name: &str, text: String| table.row([name.to_owned(), text]);
    if let Some((key, value)) = disclosed {
        bytes_row("disclosed key", key, &mut row);
        bytes_row("disclosed value", value, &mut row);
    }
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
