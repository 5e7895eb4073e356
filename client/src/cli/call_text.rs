//! The operations of a call with their results, as `txn`, `block` and `receipt verify` print them.

use conclave_consensus::clients::call_json::{self, bytes, merged};
use conclave_consensus::execution::kv::call::{KeyRange, Op, OpResult};
use serde_json::Value;

/// Each put, delete and range that ran, in words and with its result. A put's result has its value too.
pub(super) fn results(op: &Op, result: &OpResult) -> Vec<(String, Value)> {
    let pair = |(op, result): (&Op, &OpResult)| {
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
    };
    op.ran(result).into_iter().filter_map(pair).collect()
}

fn describe(keys: &KeyRange) -> String {
    let from = String::from_utf8_lossy(&keys.from);
    match (keys.single(), &keys.to) {
        (Some(_), _) => from.into_owned(),
        (None, Some(to)) => format!("from {from} to {}", String::from_utf8_lossy(to)),
        (None, None) => format!("from {from}"),
    }
}
