use conclave_protocol::kv::call::{
    DeleteResult, KeyRange, NESTING_MAX, PutResult, RangeResult, Target, TxnResult,
};
use serde_json::json;

use super::*;
use crate::json::{FromJson as _, ToJson as _};
use crate::messages::kv::{Request, RequestOp};

fn txn(text: &str) -> Result<conclave_protocol::kv::call::Txn, Status> {
    requests::txn(TxnRequest::from_json(text.as_bytes()).unwrap())
}

#[test]
fn the_end_of_a_range_means_one_key_if_empty_and_no_end_if_zero() {
    let range = |end: &[u8]| requests::key_range(b"a".to_vec(), end.to_vec());
    assert_eq!(range(b""), KeyRange::key("a"));
    assert_eq!(range(b"\0").to, None);
    assert_eq!(range(b"b"), KeyRange::prefix("a"));
}

#[test]
fn invalid_operations_get_etcds_texts() {
    for (operation, text) in [
        (r#""request_put":{}"#, "key is not provided"),
        (r#""request_range":{"range_end":"AA=="}"#, "key is not provided"),
        (r#""request_delete_range":{"range_end":"AA=="}"#, "key is not provided"),
        (r#""request_txn":{"compare":[{}]}"#, "key is not provided"),
        (r#""request_put":{"key":"YQ==","value":"YQ==","ignore_value":true}"#, "value is provided"),
        (r#""request_put":{"key":"YQ==","lease":1,"ignore_lease":true}"#, "lease is provided"),
        (r#""request_range":{"key":"YQ==","sort_order":3}"#, "invalid sort option"),
        ("", "key not found"),
    ] {
        let error = txn(&format!(r#"{{"failure":[{{{operation}}}]}}"#)).unwrap_err();
        assert_eq!(error.message(), format!("etcdserver: {text}"), "{operation}");
    }
}

#[test]
fn nested_transactions_share_the_limit_on_operations_and_have_a_depth() {
    let of = |count: usize, inner: TxnRequest| {
        let success = vec![RequestOp { request: Some(Request::Txn(inner)) }; count];
        TxnRequest { success, ..Default::default() }
    };
    let wide = |outer, inner| requests::txn(of(outer, of(inner, TxnRequest::default()))).is_ok();
    assert!(wide(128, 0) && wide(100, 28) && !wide(129, 0) && !wide(100, 29));
    let deep = |levels| requests::txn((1..levels).fold(TxnRequest::default(), |it, _| of(1, it)));
    assert!(deep(NESTING_MAX).is_ok() && deep(NESTING_MAX + 1).is_err());
}

#[test]
fn an_operand_for_another_target_counts_as_zero() {
    let parsed = txn(r#"{"compare":[{"key":"YQ==","target":"MOD","version":7}]}"#).unwrap();
    assert_eq!(parsed.compares[0].target, Target::ModRevision(0));
}

#[test]
fn inner_headers_have_the_old_revision_until_a_key_changes() {
    let range = || OpResult::Range(RangeResult::default());
    let nothing = OpResult::Delete(DeleteResult { deleted: 0, previous: Vec::new() });
    let put = OpResult::Put(PutResult { version: 1, previous: None });
    let nested = OpResult::Txn(TxnResult { succeeded: false, results: vec![range(), put] });
    let result = TxnResult { succeeded: true, results: vec![nothing, nested, range()] };
    let response = responses::txn(ResponseHeader { revision: 9, ..Default::default() }, result);
    let at = |revision: &str| json!({ "header": { "revision": revision } });
    let nested = json!([{ "response_range": at("8") }, { "response_put": at("9") }]);
    assert_eq!(
        response.to_json()["responses"],
        json!([
            { "response_delete_range": at("8") },
            { "response_txn": { "header": {}, "responses": nested } },
            { "response_range": at("9") },
        ])
    );
}
