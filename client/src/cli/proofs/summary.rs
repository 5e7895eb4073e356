//! The fields `compares`, `succeeded` and `results`: the operations of a request that ran, with their results. Scripts read them.
//! The [`Account`](conclave_protocol::receipt::description::Account) beside them has everything.

use conclave_protocol::applications::Write;
use conclave_protocol::call_json::{self, bytes, merged};
use conclave_protocol::governance::{self, Reply, extended};
use conclave_protocol::kv::call::{self, Call, Op, OpResult, Response};
use conclave_protocol::kv::{Answer, Compare, Operation, OperationResult, Target, Transaction};
use conclave_protocol::message::RequestBody;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::{application_words, call_words};
use conclave_protocol::wire;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};
use std::collections::BTreeMap;

use crate::cli::common::call_text;
use crate::cli::keys::txn::{describe, result_json};

/// The operations of a request that ran.
#[derive(Default, Serialize)]
pub(crate) struct Summary {
    /// The compares, as a script writes them.
    compares: Vec<String>,
    /// Whether all compares held; `None` if no transaction ran.
    succeeded: Option<bool>,
    pub(crate) results: Vec<OperationSummary>,
}

/// An operation in words, and its result.
#[derive(Serialize)]
pub(crate) struct OperationSummary {
    pub(crate) operation: String,
    /// It is kept as text, because a tree of values takes forty times the memory.
    result: Box<RawValue>,
}

impl Summary {
    pub(crate) fn new(body: &RequestBody, outcome: &Outcome) -> Self {
        let RequestBody::Submit { operations, .. } = body else {
            return Self::only("open a session", Value::Null);
        };
        if let Some(operation) = governance::Operation::decode(operations) {
            return Self::only(&operation.to_string(), decision(outcome))
                .with(writes(Some(operation), outcome));
        }
        if let Some(operation) = extended::Operation::decode(operations) {
            return Self::only(&operation.to_string(), decision(outcome))
                .with(writes(None, outcome));
        }
        if let Some(asked) = application_words::asked(operations) {
            return match call_text::application_result(outcome) {
                Ok((reply, writes)) => {
                    Self::only(&asked, BTreeMap::from([("reply", exact(&reply))])).with(writes)
                }
                Err(why) => Self::only(&asked, json!({"refused": why})),
            };
        }
        if let Some(asked) = call_words::asked(operations) {
            return Self::of_call(operations, &asked, outcome);
        }
        let Ok(transaction) = wire::decode::<Transaction>(operations, wire::FRAME_BYTES_MAX) else {
            return Self::only("operations that this version does not know", Value::Null);
        };
        let answer = match outcome {
            Outcome::Executed(bytes) => Answer::decode(bytes).ok(),
            Outcome::Refused(refusal) => Some(Answer::Refused(refusal.clone())),
            Outcome::Opened { .. } | Outcome::Duplicate { .. } => None,
        };
        match answer {
            Some(Answer::Done { succeeded, results }) => {
                let ran = if succeeded { &transaction.then } else { &transaction.otherwise };
                let step = |(operation, result)| {
                    OperationSummary::new(describe(operation), with_request(operation, result))
                };
                Self {
                    compares: transaction.compares.iter().map(compare_text).collect(),
                    succeeded: Some(succeeded),
                    results: ran.iter().zip(&results).map(step).collect(),
                }
            }
            Some(Answer::Refused(refusal)) => Self::only("refused", refusal.to_string()),
            None => Self::only("not a reply of the key-value store", Value::Null),
        }
    }

    pub(crate) fn only(operation: &str, result: impl Serialize) -> Self {
        Self {
            results: vec![OperationSummary::new(operation.to_owned(), result)],
            ..Self::default()
        }
    }

    fn with(mut self, writes: Vec<Write>) -> Self {
        self.results.extend(
            call_text::application_writes(writes)
                .map(|(words, it)| OperationSummary::new(words, it)),
        );
        self
    }

    /// The summary of a call or of a vote on leases. `asked` has its words.
    fn of_call(operations: &[u8], asked: &[String], outcome: &Outcome) -> Self {
        let reply = match outcome {
            Outcome::Executed(result) => call::Reply::decode(result).ok(),
            Outcome::Refused(refusal) => Some(Err(refusal.clone().into())),
            Outcome::Opened { .. } | Outcome::Duplicate { .. } => None,
        };
        match (Call::decode(operations), reply) {
            (_, None) => Self::only("not a reply of the key-value store", Value::Null),
            (_, Some(Err(error))) => Self::only("refused", error.to_string()),
            (Ok(Call::Op(op)), Some(Ok(call::Reply { response: Response::Op(result), .. }))) => {
                let (compares, succeeded) = match (&op, &result) {
                    (Op::Txn(txn), OpResult::Txn(ran)) => (txn.compares.as_slice(), ran.succeeded),
                    _ => ([].as_slice(), true),
                };
                Self {
                    compares: compares.iter().map(call_words::condition).collect(),
                    succeeded: Some(succeeded),
                    results: op
                        .ran(&result)
                        .into_iter()
                        .filter_map(OperationSummary::of_call)
                        .collect(),
                }
            }
            (_, Some(reply)) => Self::only(&asked.join(" "), call_json::reply(&reply)),
        }
    }
}

impl OperationSummary {
    fn new(operation: String, result: impl Serialize) -> Self {
        Self { operation, result: to_raw_value(&result).expect("plain fields") }
    }

    /// A read's result has its options too, since they may leave out keys and values.
    fn of_call((op, result): (&Op, &OpResult)) -> Option<Self> {
        let (words, mut json) = call_text::step(op, result)?;
        if let Op::Range(range) = op {
            json["asked"] = call_json::call(&range.clone().into());
            let entries = json["entries"].as_array_mut().filter(|_| range.keys_only);
            entries.into_iter().flatten().for_each(|entry| entry["value"] = Value::Null);
        }
        Some(Self::new(words, json))
    }
}

/// A reply with the digits that the application wrote. It is a string if parsing would drop some of them.
fn exact(json: &str) -> Box<RawValue> {
    let digits = |text: &str| text.bytes().filter(u8::is_ascii_digit).count();
    let fits =
        serde_json::from_str::<Value>(json).is_ok_and(|it| digits(&it.to_string()) == digits(json));
    let one_line = RawValue::from_string(json.replace(['\n', '\r'], " ")).ok().filter(|_| fits);
    one_line.unwrap_or_else(|| to_raw_value(json).expect("a string"))
}

/// The result of an operation of governance in words.
fn decision(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Executed(result) => match Reply::decode(result) {
            Some(Reply::Denied(denial)) => format!("denied: {denial}"),
            Some(reply) => reply.to_string(),
            None => match extended::Reply::decode(result) {
                Some(reply) => reply.to_string(),
                None => {
                    "refused: the cluster had not switched to the version that has this operation"
                        .to_owned()
                }
            },
        },
        Outcome::Refused(refusal) => format!("refused: {refusal}"),
        Outcome::Duplicate { height, .. } => format!("executed before, at height {height}"),
        Outcome::Opened { .. } => "not a reply of governance".to_owned(),
    }
}

/// A result as `txn` prints it, with the parts of the operation that the reader of a receipt did not type.
fn with_request(operation: &Operation, result: &OperationResult) -> Value {
    let asked = match operation {
        Operation::Put { value, .. } => bytes("value", value),
        Operation::Range { from, to, limit } => {
            let to = to.as_ref().map_or(json!({"to": null}), |to| bytes("to", to));
            json!({"asked": merged([bytes("from", from), to, json!({"limit": limit})])})
        }
        Operation::Get { .. } | Operation::Delete { .. } => Value::Null,
    };
    merged([result_json(operation, result), asked])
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

/// The rows that a deployment, a configuration or a part of a recovery wrote.
fn writes(operation: Option<governance::Operation>, outcome: &Outcome) -> Vec<Write> {
    let Outcome::Executed(result) = outcome else { return Vec::new() };
    match (operation, Reply::decode(result)) {
        (_, Some(Reply::Deployed { answer, .. })) => answer.writes,
        (Some(governance::Operation::Recover(part)), Some(Reply::Recovered { left_out, .. })) => {
            let created = |(key, value): (_, Vec<u8>)| Write { key, put: Some((1, value.into())) };
            part.written(&left_out).map(created).collect()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_keeps_every_digit() {
        assert_eq!(
            exact("{\"rate\":\n0.30000000000000003}").get(),
            r#"{"rate": 0.30000000000000003}"#
        );
        assert_eq!(
            exact("123456789012345678901234567890").get(),
            r#""123456789012345678901234567890""#
        );
    }
}
