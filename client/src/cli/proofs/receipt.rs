//! `conclave receipt`, and its action `verify`, which checks a receipt offline, with the genesis file alone.

use clap::{Args, Subcommand};
use conclave_config::{ExitCode, date, genesis};
use conclave_consensus::clients::call_json;
use conclave_consensus::clients::receipt::{
    RECEIPT_BYTES_MAX, Receipt, VerifiedReceipt, application_words, call_words,
};
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::common::message::RequestBody;
use conclave_consensus::common::outcome::Outcome;
use conclave_consensus::common::wire;
use conclave_consensus::execution::governance::{self, Reply};
use conclave_consensus::execution::kv::call::{self, Call, Op, OpResult, Response};
use conclave_consensus::execution::kv::{
    Answer, Compare, Operation, OperationResult, Target, Transaction,
};
use serde_json::{Value, json};
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use super::receipt_get::GetReceipt;
use crate::cli::common::call_text;
use crate::cli::common::{Common, require_proofs};
use crate::cli::import::decode;
use crate::cli::keys::txn::{describe, result_json};
use crate::cli::output::{Failure, Format, Table, print_json, warn};
use crate::text::insert_bytes;

/// Arguments of `receipt`.
#[derive(Debug, Args)]
pub(crate) struct ReceiptCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Fetches the receipt of a version of a key from a running cluster; it discloses the whole transaction
    Get(GetReceipt),
    /// Checks a receipt offline; exits 0 only if it proves what it says
    Verify(Verify),
}

#[derive(Debug, Args)]
struct Verify {
    /// The receipt, as `--receipt FILE` wrote it
    receipt: PathBuf,
    /// The cluster's genesis file, from somebody you trust
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// Another receipt of the same cluster that you trust: one that contradicts it about blocks, times or members is refused
    #[arg(long, value_name = "RECEIPT")]
    pin: Vec<PathBuf>,
}

impl ReceiptCommand {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let verify = match self.action {
            Action::Get(get) => return common.block_on(get.run(common)),
            Action::Verify(verify) => verify,
        };
        let genesis = genesis::load(&verify.genesis)?;
        require_proofs(&genesis, "receipts")?;
        let pins: Result<Vec<Receipt>, Failure> =
            verify.pin.iter().map(|path| read_pin(path, &genesis)).collect();
        let proven = pins.and_then(|pins| check(&verify.receipt, &genesis, &pins));
        let format = common.format(Format::Simple);
        match (proven, format) {
            (Ok(receipt), Format::Json) => print_json(&as_json(&receipt, &genesis))?,
            (Ok(receipt), Format::Simple | Format::Table) => table(&receipt, &genesis).print()?,
            (Err(failure), Format::Json) if failure.code == ExitCode::Error => {
                print_json(&json!({"proven": false, "reason": failure.message}))?;
                return Err(failure);
            }
            (Err(failure), _) => return Err(failure),
        }
        Ok(ExitCode::Ok)
    }
}

/// Reads a receipt and checks all of it, also against the receipts in `pins`.
pub fn check(path: &Path, genesis: &Genesis, pins: &[Receipt]) -> Result<VerifiedReceipt, Failure> {
    let receipt = read(path)?;
    let verified =
        receipt.verify_against(genesis, pins).map_err(|error| not_proven(path, error))?;
    if let Some(end) = pins.iter().find_map(|pin| receipt.signers_replaced_at(pin)) {
        warn(&format!(
            "the voters that signed this receipt changed in block {}, at {}; it is only as safe as their old keys",
            end.height,
            date(end.timestamp)
        ));
    }
    Ok(verified)
}

/// Reads a pin and verifies it, because a damaged pin could let a forged receipt pass.
fn read_pin(path: &Path, genesis: &Genesis) -> Result<Receipt, Failure> {
    let pin = read(path)?;
    pin.verify(genesis, &[]).map_err(|error| not_proven(path, error))?;
    Ok(pin)
}

fn not_proven(path: &Path, reason: impl std::fmt::Display) -> Failure {
    Failure::new(ExitCode::Error, format!("{} proves nothing: {reason}", path.display()))
}

fn read(path: &Path) -> Result<Receipt, Failure> {
    let failed = |error| Failure::file("read", path, &error);
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(failed)?;
    file.take(RECEIPT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
    let text = decode(&bytes).map_err(|_| not_proven(path, "it is not text"))?;
    Receipt::from_json(&text).map_err(|error| not_proven(path, error))
}

/// The transaction as a receipt describes it.
#[derive(Default)]
pub(crate) struct Contents {
    /// The compares, as a script writes them.
    pub(crate) compares: Vec<String>,
    /// Whether all compares held; `None` if no transaction ran.
    pub(crate) succeeded: Option<bool>,
    /// The operations that ran and their results, in pairs.
    pub(crate) results: Vec<(String, Value)>,
}

impl Contents {
    fn of(receipt: &VerifiedReceipt) -> Self {
        Self::new(&receipt.request.body, &receipt.outcome)
    }

    pub(crate) fn new(body: &RequestBody, outcome: &Outcome) -> Self {
        let only = |what: &str, result| Self {
            results: vec![(what.to_owned(), result)],
            ..Self::default()
        };
        let transaction = match body {
            RequestBody::Submit { operations, .. } => {
                if let Some(operation) = governance::Operation::decode(operations) {
                    let mut contents = only(&operation.to_string(), decision(outcome).into());
                    if let Outcome::Executed(result) = outcome
                        && let Some(Reply::Deployed { answer, .. }) = Reply::decode(result)
                    {
                        contents.results.extend(call_text::application_writes(answer.writes));
                    }
                    return contents;
                }
                if let Some(asked) = application_words::asked(operations) {
                    let results = call_text::application_results(asked, outcome);
                    return Self { results, ..Self::default() };
                }
                if let Some(asked) = call_words::asked(operations) {
                    return Self::of_call(operations, &asked, outcome);
                }
                wire::decode::<Transaction>(operations, wire::FRAME_BYTES_MAX).ok()
            }
            RequestBody::OpenSession { .. } => return only("open a session", Value::Null),
        };
        let Some(transaction) = transaction else {
            return only("operations that this version does not know", Value::Null);
        };
        let answer = match outcome {
            Outcome::Executed(bytes) => Answer::decode(bytes).ok(),
            Outcome::Refused(refusal) => Some(Answer::Refused(refusal.clone())),
            Outcome::Opened { .. } | Outcome::Duplicate { .. } => None,
        };
        match answer {
            Some(Answer::Done { succeeded, results }) => {
                let ran = if succeeded { &transaction.then } else { &transaction.otherwise };
                let pair =
                    |(operation, result)| (describe(operation), with_value(operation, result));
                Self {
                    compares: transaction.compares.iter().map(compare_text).collect(),
                    succeeded: Some(succeeded),
                    results: ran.iter().zip(&results).map(pair).collect(),
                }
            }
            Some(Answer::Refused(refusal)) => only("refused", refusal.to_string().into()),
            None => only("not a reply of the key-value store", Value::Null),
        }
    }

    /// The contents of a call or of a vote on leases. `asked` has its words.
    fn of_call(operations: &[u8], asked: &[String], outcome: &Outcome) -> Self {
        let only = |what: String, result| Self { results: vec![(what, result)], ..Self::default() };
        let reply = match outcome {
            Outcome::Executed(result) => call::Reply::decode(result).ok(),
            Outcome::Refused(refusal) => Some(Err(refusal.clone().into())),
            Outcome::Opened { .. } | Outcome::Duplicate { .. } => None,
        };
        match (Call::decode(operations), reply) {
            (_, None) => only("not a reply of the key-value store".to_owned(), Value::Null),
            (_, Some(Err(error))) => only("refused".to_owned(), error.to_string().into()),
            (Ok(Call::Op(op)), Some(Ok(call::Reply { response: Response::Op(result), .. }))) => {
                let (compares, succeeded) = match (&op, &result) {
                    (Op::Txn(txn), OpResult::Txn(ran)) => (txn.compares.as_slice(), ran.succeeded),
                    _ => ([].as_slice(), true),
                };
                Self {
                    compares: compares.iter().map(call_words::condition).collect(),
                    succeeded: Some(succeeded),
                    results: call_text::results(&op, &result),
                }
            }
            (_, Some(reply)) => only(asked.join(" "), call_json::reply(&reply)),
        }
    }
}

/// The result of an operation of governance in words.
fn decision(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Executed(result) => match Reply::decode(result) {
            Some(Reply::Denied(denial)) => format!("denied: {denial}"),
            Some(reply) => reply.to_string(),
            None => "refused: the cluster had not switched to version 2".to_owned(),
        },
        Outcome::Refused(refusal) => format!("refused: {refusal}"),
        Outcome::Duplicate { height, .. } => format!("executed before, at height {height}"),
        Outcome::Opened { .. } => "not a reply of governance".to_owned(),
    }
}

/// A result as `txn` prints it, and for a put also the value, which the reader of a receipt did not type.
fn with_value(operation: &Operation, result: &OperationResult) -> Value {
    let mut json = result_json(operation, result);
    if let (Operation::Put { value, .. }, Some(object)) = (operation, json.as_object_mut()) {
        insert_bytes(object, "value", value);
    }
    json
}

fn compare_text(Compare { key, relation, target }: &Compare) -> String {
    let quoted = |bytes: &[u8]| match std::str::from_utf8(bytes) {
        Ok(text) => Value::from(text).to_string(),
        Err(_) => format!("\"{}\"", bytes.escape_ascii()),
    };
    let (property, right) = match target {
        Target::Value(value) => ("value", quoted(value)),
        Target::CreateRevision(height) => ("create", height.to_string()),
        Target::ModRevision(height) => ("mod", height.to_string()),
        Target::Version(version) => ("version", version.to_string()),
    };
    format!("{property}({}) {} {right}", quoted(key), relation.symbol())
}

/// The organization of the client that signed the request; `None` if the genesis does not list that client.
fn organization<'a>(receipt: &VerifiedReceipt, genesis: &'a Genesis) -> Option<&'a str> {
    let entry = genesis.clients.iter().find(|entry| entry.key == receipt.request.client)?;
    Some(&entry.organization)
}

fn as_json(receipt: &VerifiedReceipt, genesis: &Genesis) -> Value {
    let Contents { compares, succeeded, results } = Contents::of(receipt);
    let results: Vec<Value> = results
        .into_iter()
        .map(|(operation, result)| json!({"operation": operation, "result": result}))
        .collect();
    let attested_by: Vec<Value> = receipt
        .attested_by
        .iter()
        .map(|member| json!({"replica": member.id.0, "organization": member.organization}))
        .collect();
    json!({
        "proven": true,
        "client": receipt.request.client.to_string(),
        "organization": organization(receipt, genesis),
        "compares": compares,
        "succeeded": succeeded,
        "results": results,
        "height": receipt.height.0,
        "block": receipt.block.to_string(),
        "epoch": receipt.epoch.0,
        "timestamp_ms": receipt.timestamp.0,
        "time": date(receipt.timestamp),
        "attested_by": attested_by,
    })
}

fn table(receipt: &VerifiedReceipt, genesis: &Genesis) -> Table {
    let Contents { compares, succeeded, results } = Contents::of(receipt);
    let mut table = Table::new(&["proven", "by this receipt"]);
    table.row(["client".to_owned(), receipt.request.client.to_string()]);
    let organization =
        organization(receipt, genesis).unwrap_or("- (the genesis does not list this client)");
    table.row(["organization", organization].map(str::to_owned));
    if !compares.is_empty() {
        compares.into_iter().for_each(|compare| table.row(["compare".to_owned(), compare]));
        let outcome = if succeeded == Some(true) { "all held" } else { "not all held" };
        table.row(["compares", outcome].map(str::to_owned));
    }
    for (operation, result) in results {
        table.row([operation, result.to_string()]);
    }
    table.row(["height".to_owned(), receipt.height.to_string()]);
    table.row(["block".to_owned(), receipt.block.to_string()]);
    table.row(["ledger time".to_owned(), date(receipt.timestamp)]);
    for member in &receipt.attested_by {
        let who = format!("replica {} of {}", member.id, member.organization);
        table.row(["attested by".to_owned(), who]);
    }
    table
}
