//! A request and its result, as receipts and blocks show them.

use conclave_client_lib::text::insert_bytes;
use conclave_consensus::clients::call_json;
use conclave_consensus::clients::receipt::{application_words, call_words};
use conclave_consensus::common::message::RequestBody;
use conclave_consensus::common::outcome::Outcome;
use conclave_consensus::common::wire;
use conclave_consensus::execution::applications::Write;
use conclave_consensus::execution::governance::{self, Reply};
use conclave_consensus::execution::kv::call::{self, Call, Op, OpResult, Response};
use conclave_consensus::execution::kv::{
    Answer, Compare, Operation, OperationResult, Target, Transaction,
};
use serde_json::Value;

use crate::cli::common::call_text;
use crate::cli::keys::txn::{describe, result_json};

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
    pub(crate) fn new(body: &RequestBody, outcome: &Outcome) -> Self {
        let only = |what: &str, result| Self {
            results: vec![(what.to_owned(), result)],
            ..Self::default()
        };
        let transaction = match body {
            RequestBody::Submit { operations, .. } => {
                if let Some(operation) = governance::Operation::decode(operations) {
                    let mut contents = only(&operation.to_string(), decision(outcome).into());
                    contents
                        .results
                        .extend(call_text::application_writes(writes(operation, outcome)));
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

/// The rows that a deployment or a part of a recovery wrote.
fn writes(operation: governance::Operation, outcome: &Outcome) -> Vec<Write> {
    let Outcome::Executed(result) = outcome else { return Vec::new() };
    match (operation, Reply::decode(result)) {
        (_, Some(Reply::Deployed { answer, .. })) => answer.writes,
        (governance::Operation::Recover(part), Some(Reply::Recovered { left_out, .. })) => {
            let created = |(key, value): (_, Vec<u8>)| Write { key, put: Some((1, value.into())) };
            part.written(&left_out).map(created).collect()
        }
        _ => Vec::new(),
    }
}
