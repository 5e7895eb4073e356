//! The operations of a call with their results, as `txn` and the summary of a request print them.

use conclave_client_lib::applications::reason;
use conclave_protocol::applications::{Answer, Write};
use conclave_protocol::call_json::{self, bytes, merged};
use conclave_protocol::kv::call::{KeyRange, Op, OpResult};
use conclave_protocol::outcome::Outcome;
use serde_json::{Value, json};

/// Each put, delete and range that ran, in words and with its result. A put's result has its value too.
pub(crate) fn results(op: &Op, result: &OpResult) -> Vec<(String, Value)> {
    op.ran(result).into_iter().filter_map(|(op, result)| step(op, result)).collect()
}

/// One operation in words and with its result; `None` for a transaction.
pub(crate) fn step(op: &Op, result: &OpResult) -> Option<(String, Value)> {
    let (verb, keys, value) = match op {
        Op::Range(range) if range.keys.single().is_some() => ("get", range.keys.clone(), None),
        Op::Range(range) => ("range", range.keys.clone(), None),
        Op::Put(put) => ("put", KeyRange::key(put.key.as_slice()), put.value.as_deref()),
        Op::Delete(delete) => ("del", delete.keys.clone(), None),
        Op::Txn(_) => return None,
    };
    let key = keys.single().map(|key| bytes("key", key)).unwrap_or_default();
    let value = value.map(|value| bytes("value", value)).unwrap_or_default();
    let words = format!("{verb} {}", describe(&keys));
    Some((words, merged([key, value, call_json::op_result(result)])))
}

/// The reply to a call or query of an application with its writes, or why there is none.
pub(crate) fn application_result(outcome: &Outcome) -> Result<(String, Vec<Write>), String> {
    match outcome {
        Outcome::Executed(result) => match Answer::decode(result) {
            Some(Answer { reply: Ok(reply), writes }) => Ok((reply, writes)),
            Some(Answer { reply: Err(failure), .. }) => Err(reason(&failure)),
            None => Err("the cluster had not switched to version 2".to_owned()),
        },
        Outcome::Refused(refusal) => Err(refusal.to_string()),
        Outcome::Duplicate { height, .. } => Err(format!("executed before, at height {height}")),
        Outcome::Opened { .. } => Err("not a reply of an application".to_owned()),
    }
}

/// Each write of a call or a deployment, in words and with its result.
pub(crate) fn application_writes(writes: Vec<Write>) -> impl Iterator<Item = (String, Value)> {
    let write = |Write { key, put }| {
        let verb = if put.is_some() { "put" } else { "del" };
        let put = put
            .map(|(version, value)| merged([bytes("value", &value), json!({"version": version})]));
        let words = format!("{verb} {}", String::from_utf8_lossy(&key));
        (words, merged([bytes("key", &key), put.unwrap_or_default()]))
    };
    writes.into_iter().map(write)
}

fn describe(keys: &KeyRange) -> String {
    let from = String::from_utf8_lossy(&keys.from);
    match (keys.single(), &keys.to) {
        (Some(_), _) => from.into_owned(),
        (None, Some(to)) => format!("from {from} to {}", String::from_utf8_lossy(to)),
        (None, None) => format!("from {from}"),
    }
}
