use serde_json::json;
use tonic::Code;

use super::*;
use crate::messages::KeyValue;
use crate::messages::kv::{RangeRequest, RangeResponse, TxnRequest};

#[test]
fn names_numbers_and_bytes_are_read_in_each_of_their_forms() {
    let expected = RangeRequest {
        key: vec![0xfb, 0xff],
        range_end: b"a".to_vec(),
        limit: -3,
        sort_order: 2,
        keys_only: true,
        ..Default::default()
    };
    for text in [
        r#"{"key":"+\/8=","range_end":"YQ==","limit":"-3","sort_order":"DESCEND","keys_only":true}"#,
        r#"{"key":"-_8","rangeEnd":"YQ","limit":-3,"sortOrder":2,"keysOnly":true,"revision":null,"x":[]}"#,
    ] {
        assert_eq!(RangeRequest::from_json(text.as_bytes()).unwrap(), expected, "{text}");
    }
    assert_eq!(RangeRequest::from_json(b"").unwrap(), RangeRequest::default());
}

#[test]
fn an_error_names_the_field_and_what_it_must_be() {
    for (text, sentence) in [
        (r#"{"key":"a b"}"#, "the field key must be a string in base64"),
        (r#"{"limit":1.5}"#, "the field limit must be a 64-bit integer"),
        (r#"{"keys_only":1}"#, "the field keys_only must be true or false"),
        (r#"{"sort_order":"UP"}"#, "the field sort_order must be one of NONE, ASCEND, DESCEND"),
        ("[]", "a JSON object was expected"),
    ] {
        let error = RangeRequest::from_json(text.as_bytes()).unwrap_err();
        assert_eq!(error.code(), Code::InvalidArgument);
        assert!(error.message().contains(sentence), "{error}");
    }
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    let levels = 2000;
    let text = r#"{"success":[{"request_txn":"#.repeat(levels) + "{}" + &"}]}".repeat(levels);
    let error = TxnRequest::from_json(text.as_bytes()).unwrap_err();
    assert_eq!(error.message(), "etcdserver: too many operations in txn request");
}

#[test]
fn a_response_has_strings_for_integers_and_no_default_values() {
    let entry = KeyValue { key: b"a".to_vec(), version: 2, lease: -1, ..Default::default() };
    let response = RangeResponse { kvs: vec![entry], count: 1, ..Default::default() };
    let expected =
        json!({ "kvs": [{ "key": "YQ==", "version": "2", "lease": "-1" }], "count": "1" });
    assert_eq!(response.to_json(), expected);
}
