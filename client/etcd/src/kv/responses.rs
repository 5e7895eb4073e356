//! Turns the results of the store's operations into etcd's responses.

use conclave_protocol::kv::call::{
    DeleteResult, Entry, OpResult, PutResult, RangeResult, TxnResult,
};

use crate::messages::kv::{
    DeleteRangeResponse, PutResponse, RangeResponse, Response, ResponseOp, TxnResponse,
};
use crate::messages::{KeyValue, ResponseHeader};

pub(crate) fn range(header: ResponseHeader, result: RangeResult) -> RangeResponse {
    RangeResponse {
        header: Some(header),
        kvs: result.entries.into_iter().map(key_value).collect(),
        more: result.more,
        count: result.count.cast_signed(),
    }
}

pub(crate) fn put(header: ResponseHeader, result: PutResult) -> PutResponse {
    PutResponse { header: Some(header), prev_kv: result.previous.map(key_value) }
}

pub(crate) fn delete(header: ResponseHeader, result: DeleteResult) -> DeleteRangeResponse {
    DeleteRangeResponse {
        header: Some(header),
        deleted: result.deleted.cast_signed(),
        prev_kvs: result.previous.into_iter().map(key_value).collect(),
    }
}

pub(crate) fn txn(header: ResponseHeader, result: TxnResult) -> TxnResponse {
    let mut revision = header.revision - i64::from(result.results.iter().any(changes_keys));
    nested_txn(header, result, &mut revision, header.revision)
}

pub(crate) fn key_value(entry: Entry) -> KeyValue {
    KeyValue {
        key: entry.key,
        create_revision: entry.create_revision.0.cast_signed(),
        mod_revision: entry.mod_revision.0.cast_signed(),
        version: entry.version.cast_signed(),
        value: entry.value,
        lease: entry.lease.map_or(0, |lease| lease.0.cast_signed()),
    }
}

/// The header of an operation inside a transaction has only a revision: the old one until a key changes, and `after` from
/// then on. That of a nested transaction is empty.
fn nested_txn(
    header: ResponseHeader,
    result: TxnResult,
    revision: &mut i64,
    after: i64,
) -> TxnResponse {
    let responses = result.results.into_iter().map(|result| {
        if !matches!(result, OpResult::Txn(_)) && changes_keys(&result) {
            *revision = after;
        }
        let empty = ResponseHeader::default();
        let header = ResponseHeader { revision: *revision, ..empty };
        let response = match result {
            OpResult::Range(result) => Response::Range(range(header, result)),
            OpResult::Put(result) => Response::Put(put(header, result)),
            OpResult::Delete(result) => Response::DeleteRange(delete(header, result)),
            OpResult::Txn(result) => Response::Txn(nested_txn(empty, result, revision, after)),
        };
        ResponseOp { response: Some(response) }
    });
    TxnResponse {
        header: Some(header),
        succeeded: result.succeeded,
        responses: responses.collect(),
    }
}

fn changes_keys(result: &OpResult) -> bool {
    match result {
        OpResult::Range(_) => false,
        OpResult::Put(_) => true,
        OpResult::Delete(result) => result.deleted > 0,
        OpResult::Txn(result) => result.results.iter().any(changes_keys),
    }
}
