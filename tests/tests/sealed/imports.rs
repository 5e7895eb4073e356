//! Resumed imports of sealed values.

use conclave_client::cli::import::pipeline::ImportProgress;
use conclave_records::Record;
use conclave_tests::Setup;

use super::{sh, start};

fn write(prices: &str) -> String {
    format!(
        r#"n=0; for price in {prices}; do echo "{{\"key\":\"deals/$((n+=1))\",\"value\":$price}}"; done >deals.jsonl"#
    )
}

fn resume(prices: &str) -> String {
    format!("{}; client 0 import deals.jsonl --resume -w json", write(prices))
}

#[test]
fn resume_notices_a_corrected_sealed_value_whatever_secrets_the_seal_has_had() {
    let cluster = start(Setup::default());
    sh(&cluster, &resume("4100 200")).succeeds();
    sh(&cluster, &resume("410 200 300")).exits(3).says(&["are not those"]);
    sh(&cluster, "owner 0 sealed remove deals/ globex").succeeds();
    sh(&cluster, &resume("410 200 300")).exits(3).says(&["are not those"]);
    assert_eq!(sh(&cluster, &resume("4100 200 300")).succeeds().json()["imported"], 1);
    assert_eq!(sh(&cluster, &resume("4100 200 300 400")).succeeds().json()["imported"], 1);
}

#[test]
fn progress_of_release_0_8_is_resumed_if_the_ledger_has_the_sealed_values() {
    let cluster = start(Setup::default());
    let key_only = Record { line: 1, key: b"deals/1".into(), value: Vec::new() };
    let progress =
        String::from_utf8(ImportProgress::start().after(&key_only).encode()).expect("JSON");
    let script =
        format!("client 0 put deals/1 4100; client 2 put _import/deals.jsonl '{progress}'");
    sh(&cluster, &script).succeeds();
    sh(&cluster, &resume("410 200")).exits(3).says(&["are not those"]);
    assert_eq!(sh(&cluster, &resume("4100 200")).succeeds().json()["imported"], 1);
}
