//! Calls and their results as JSON, for exported ledgers and the command line. An audit derives these fields again and
//! compares them, so they must not change.
//!
//! Other JSON names heights `create_revision` and `mod_revision`. So a key's revisions are `created` and `revision` here.

use crate::kv::call::{
    Call, CallError, Compare, Entry, KeyRange, LeaseCall, LeaseId, LeaseResponse, Op, OpResult,
    PutLease, Range, Renewal, Reply, Response, SortBy, Target,
};
use data_encoding::BASE64;
use serde_json::{Map, Value, json};

/// A call, whole.
#[must_use]
pub fn call(call: &Call) -> Value {
    match call {
        Call::Barrier => json!({ "op": "barrier" }),
        Call::Op(operation) => op(operation),
        Call::Compact(revision) => json!({ "op": "compact", "revision": revision }),
        Call::Lease(LeaseCall::Grant { lease, ttl_s }) => {
            json!({ "op": "lease_grant", "lease": lease.as_ref().map(id), "ttl_s": ttl_s })
        }
        Call::Lease(LeaseCall::Renew(leases)) => {
            json!({ "op": "lease_renew", "leases": list(leases, id) })
        }
        Call::Lease(LeaseCall::Revoke(lease)) => {
            json!({ "op": "lease_revoke", "lease": id(lease) })
        }
        Call::Lease(LeaseCall::Inspect { lease, keys }) => {
            json!({ "op": "lease_inspect", "lease": id(lease), "keys": keys })
        }
        Call::Lease(LeaseCall::List { after }) => {
            json!({ "op": "lease_list", "after": after.as_ref().map(id) })
        }
    }
}

/// The result of a call, or of a replica's vote on leases.
#[must_use]
pub fn reply(result: &Result<Reply, CallError>) -> Value {
    let Reply { revision, response } = match result {
        Ok(reply) => reply,
        Err(error) => return json!({ "refused": error.to_string() }),
    };
    let response = match response {
        Response::Barrier { compacted } => json!({ "compacted": compacted }),
        Response::Op(result) => op_result(result),
        Response::Compacted => json!({}),
        Response::Lease(response) => lease_response(response),
    };
    merged([json!({ "revision": revision }), response])
}

/// The result of one operation.
#[must_use]
pub fn op_result(result: &OpResult) -> Value {
    match result {
        OpResult::Range(range) => {
            json!({ "entries": list(&range.entries, entry), "more": range.more, "count": range.count })
        }
        OpResult::Put(put) => {
            json!({ "version": put.version, "prev_kv": put.previous.as_ref().map(entry) })
        }
        OpResult::Delete(delete) => {
            json!({ "deleted": delete.deleted, "prev_kvs": list(&delete.previous, entry) })
        }
        OpResult::Txn(txn) => {
            json!({ "succeeded": txn.succeeded, "results": list(&txn.results, op_result) })
        }
    }
}

/// Returns bytes as a string under this name, or, if they are no UTF-8, as base64 under this name with `_base64`.
#[must_use]
pub fn bytes(name: &str, bytes: &[u8]) -> Value {
    let (name, text) = match std::str::from_utf8(bytes) {
        Ok(text) => (name.to_owned(), text.to_owned()),
        Err(_) => (format!("{name}_base64"), BASE64.encode(bytes)),
    };
    Value::Object(Map::from_iter([(name, Value::String(text))]))
}

/// Merges the fields of all parts into one object.
#[must_use]
pub fn merged<const N: usize>(parts: [Value; N]) -> Value {
    let mut all = Map::new();
    for part in parts {
        if let Value::Object(fields) = part {
            all.extend(fields);
        }
    }
    Value::Object(all)
}

fn op(operation: &Op) -> Value {
    match operation {
        Op::Range(read) => range(read),
        Op::Put(put) => {
            let lease = match &put.lease {
                PutLease::None => json!({ "lease": null }),
                PutLease::Attach(lease) => json!({ "lease": id(lease) }),
                PutLease::Keep => json!({ "ignore_lease": true }),
            };
            let value =
                put.value.as_ref().map_or(json!({ "ignore_value": true }), |it| bytes("value", it));
            let put_json = json!({ "op": "put", "prev_kv": put.previous });
            merged([put_json, bytes("key", &put.key), value, lease])
        }
        Op::Delete(delete) => {
            merged([json!({ "op": "delete", "prev_kv": delete.previous }), keys(&delete.keys)])
        }
        Op::Txn(txn) => json!({
            "op": "txn",
            "compares": list(&txn.compares, compare),
            "then": list(&txn.then, op),
            "else": list(&txn.otherwise, op),
        }),
    }
}

fn range(range: &Range) -> Value {
    let sort_by = match range.sort_by {
        SortBy::Key => "key",
        SortBy::Version => "version",
        SortBy::CreateRevision => "created",
        SortBy::ModRevision => "revision",
        SortBy::Value => "value",
    };
    let options = json!({
        "op": "range",
        "revision": range.revision,
        "limit": range.limit,
        "sort_by": sort_by,
        "descending": range.descending,
        "keys_only": range.keys_only,
        "count_only": range.count_only,
        "created": range.created,
        "modified": range.modified,
    });
    merged([options, keys(&range.keys)])
}

fn compare(compare: &Compare) -> Value {
    let target = match &compare.target {
        Target::Value(value) => bytes("value", value),
        Target::CreateRevision(number) => json!({ "created": number }),
        Target::ModRevision(number) => json!({ "revision": number }),
        Target::Version(number) => json!({ "version": number }),
        Target::Lease(number) => json!({ "lease": id(&LeaseId(number.cast_unsigned())) }),
    };
    merged([keys(&compare.keys), json!({ "relation": compare.relation.symbol() }), target])
}

fn keys(keys: &KeyRange) -> Value {
    if let Some(key) = keys.single() {
        return bytes("key", key);
    }
    let to = keys.to.as_ref().map_or(json!({ "to": null }), |to| bytes("to", to));
    merged([bytes("from", &keys.from), to])
}

fn entry(entry: &Entry) -> Value {
    let numbers = json!({
        "created": entry.create_revision,
        "revision": entry.mod_revision,
        "version": entry.version,
        "lease": entry.lease.as_ref().map(id),
    });
    merged([bytes("key", &entry.key), bytes("value", &entry.value), numbers])
}

fn lease_response(response: &LeaseResponse) -> Value {
    let renewal = |renewal: &Renewal| match renewal {
        Renewal::Renewed { ttl_s } => json!({ "ttl_s": ttl_s }),
        Renewal::NotFound => json!("not found"),
        Renewal::Foreign => json!("not authorized"),
    };
    match response {
        LeaseResponse::Granted { lease, ttl_s } => json!({ "lease": id(lease), "ttl_s": ttl_s }),
        LeaseResponse::Renewed(renewals) => json!({ "renewals": list(renewals, renewal) }),
        LeaseResponse::Revoked => json!({}),
        LeaseResponse::Inspected { ttl_s, keys } => {
            json!({ "ttl_s": ttl_s, "keys": list(keys, |key| bytes("key", key)) })
        }
        LeaseResponse::Listed { leases, more } => {
            json!({ "leases": list(leases, id), "more": more })
        }
        LeaseResponse::Ended(leases) => json!({ "ended": list(leases, id) }),
    }
}

fn id(lease: &LeaseId) -> Value {
    Value::String(lease.to_string())
}

fn list<T>(items: &[T], item: impl Fn(&T) -> Value) -> Value {
    items.iter().map(item).collect()
}
