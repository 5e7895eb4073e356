//! Prints the facts that a receipt or a disclosure proves.

use conclave_client_lib::text::{thousands, to_base64};
use conclave_config::date;
use conclave_protocol::call_json::{bytes, merged};
use conclave_protocol::receipt::description::{self, Account};
use conclave_protocol::receipt::{Facts, RequestFacts, ValueFacts};
use conclave_verdict::{Place, Verified};
use data_encoding::HEXLOWER;
use serde::Serialize;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::document::Document;
use super::summary::Summary;
use crate::cli::common::found_json;
use crate::cli::output::Table;

/// A longer value is not printed where it is probably a file.
const SHOWN_MAX: usize = 4096;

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
    json_with(verified, None)
}

/// As [`as_json`], with a document that they identify.
pub(super) fn json_with(verified: &Verified<'_>, document: Option<&Document>) -> String {
    let facts = &verified.facts;
    let mut json = match facts {
        Facts::Request(facts) => sender_json(facts),
        Facts::Value(facts) => found_json(&facts.key, facts.entry.as_ref()).into(),
    };
    let place = Place::of(facts);
    json["proven"] = true.into();
    json["verdict"] = verified.verdict().to_string().into();
    if let Some(document) = document {
        json["document"] = json!(document);
    }
    if let Some((key, value)) = verified.disclosed() {
        json["disclosed"] = merged([bytes("key", key), bytes("value", value)]);
    }
    if let Some(input) = verified.file.input_disclosure() {
        let key = if input.key.is_empty() { json!({}) } else { bytes("key", &input.key) };
        let labels = json!({"claimed_by": input.by, "about": input.about, "fields": verified.disclosed_fields()});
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

/// The facts for people.
pub(crate) fn as_text(verified: &Verified<'_>) -> String {
    text_with(verified, None)
}

/// As [`as_text`], with a document that they identify.
pub(super) fn text_with(verified: &Verified<'_>, document: Option<&Document>) -> String {
    let mut rows = FactRows::of(verified, document.is_some());
    rows.add("verdict", verified.verdict().to_string());
    for mention in document.iter().flat_map(|it| &it.mentions) {
        rows.add("your document", mention.clone());
    }
    rows.disclosed(verified);
    match &verified.facts {
        Facts::Request(facts) => rows.request(facts),
        Facts::Value(facts) => rows.value(facts),
    }
    let place = Place::of(&verified.facts);
    rows.add("height", place.height.to_string());
    rows.add("block", place.hash.to_string());
    rows.add("ledger time", date(place.timestamp));
    for signer in verified.signers() {
        rows.add("attested by", signer.to_string());
    }
    let (mut table, account) = (Table::new(&["proven", "by this receipt"]), rows.account(verified));
    rows.rows.into_iter().for_each(|row| table.row(row));
    if account.is_empty() { table.render() } else { format!("{}\n{account}", table.render()) }
}

/// What a disclosure reveals, and the request with its result.
pub(super) fn contents(verified: &Verified<'_>) -> String {
    let mut rows = FactRows::of(verified, false);
    rows.disclosed(verified);
    let lines = rows.rows.iter().map(|[name, text]| format!("{name}: {text}\n"));
    String::from_iter(lines) + &rows.account(verified)
}

/// Facts by their names.
struct FactRows {
    rows: Vec<[String; 2]>,
    shown_max: usize,
}

impl FactRows {
    /// A disclosure has its value twice, and is often about a file, as a document is. Anything else is shown whole.
    fn of(verified: &Verified<'_>, has_document: bool) -> Self {
        let is_disclosure =
            verified.disclosed().is_some() || verified.file.input_disclosure().is_some();
        Self {
            rows: Vec::new(),
            shown_max: if is_disclosure || has_document { SHOWN_MAX } else { usize::MAX },
        }
    }

    /// The request and its result; empty for the proof of a value.
    fn account(&self, verified: &Verified<'_>) -> String {
        let Facts::Request(RequestFacts { receipt, .. }) = &verified.facts else {
            return String::new();
        };
        Account::new(&receipt.request.body, &receipt.outcome).outline(self.shown_max)
    }

    fn disclosed(&mut self, verified: &Verified<'_>) {
        if let Some((key, value)) = verified.disclosed() {
            self.bytes("disclosed key", key);
            self.bytes("disclosed value", value);
        }
        if let Some(input) = verified.file.input_disclosure() {
            self.bytes("disclosed input", &input.opening.value);
            self.bytes("about", input.about.as_bytes());
            self.bytes("claims to be by", input.by.as_bytes());
            if input.key.is_empty() {
                self.add("sealed in", "the input of the call".to_owned());
            } else {
                self.bytes("sealed in the key", &input.key);
            }
            for path in verified.disclosed_fields().iter().filter(|it| !it.is_empty()) {
                self.bytes("sealed in the field", path.as_bytes());
            }
        }
    }

    fn value(&mut self, ValueFacts { key, entry, .. }: &ValueFacts) {
        let Some(entry) = entry else { return self.bytes("absent key", key) };
        self.bytes("key", &entry.key);
        self.bytes("value", &entry.value);
        self.add("version", entry.version.to_string());
        self.add("written in block", entry.mod_revision.to_string());
    }

    fn request(&mut self, RequestFacts { receipt, organization, application, .. }: &RequestFacts) {
        self.add("client", receipt.request.client.to_string());
        self.add("organization", organization.as_deref().unwrap_or("- (not proven)").to_owned());
        if let Some(run) = application {
            let digest = run.digest.map(|it| format!(", digest {it}")).unwrap_or_default();
            self.add("application", format!("version {}{digest}", run.version));
        }
    }

    /// Different bytes must not look like the same fact, so a text is quoted and nothing is replaced.
    fn bytes(&mut self, name: &str, bytes: &[u8]) {
        match str::from_utf8(bytes) {
            _ if bytes.len() > self.shown_max => {
                let (length, hash) =
                    (thousands(bytes.len() as u64), HEXLOWER.encode(&Sha256::digest(bytes)));
                self.add(
                    name,
                    format!("{length} bytes with the SHA-256 {hash}; -w json prints them"),
                );
            }
            Ok(text) => self.add(name, description::quoted(text)),
            Err(_) => self.add(&format!("{name} in base64"), to_base64(bytes)),
        }
    }

    fn add(&mut self, name: &str, text: String) {
        self.rows.push([name.to_owned(), text]);
    }
}
