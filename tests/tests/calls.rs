//! Calls in the commands that show and check a ledger.

use conclave_client::Client;
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::kv::call::{Call, Delete, KeyRange, Put};
use conclave_tests::{Cluster, audit, binaries, command};
use serde_json::{Value, json};
use std::fs;
use std::time::Duration;

#[test]
fn calls_show_in_histories_blocks_receipts_and_audited_exports() {
    let mut cluster = Cluster::start();
    let conclave = |words: &[&str], input: &str| {
        let words = [&["--timeout", "1m", "-w", "json"][..], words].concat();
        cluster.conclave_with_input(0, &words, input)
    };
    conclave(&["put", "c/k", "first"], "").succeeds();
    let found = conclave(&["get", "c/k"], "").succeeds().json();
    let revision = found["revisions"]["modified"].as_u64().expect("a revision");

    let receipt = cluster.scratch("receipt.json").to_string_lossy().into_owned();
    let script = format!("revision(\"c/k\") = {revision}\n\nput c/k second\n\nget c/k\n");
    let ran = conclave(&["txn", "--receipt", &receipt], &script).succeeds().json();
    assert_eq!((&ran["succeeded"], &ran["revision"]), (&json!(true), &json!(revision + 1)));
    let again = conclave(&["txn"], &script).succeeds().json();
    assert_eq!(again["succeeded"], false);
    assert_eq!(again["results"][0]["entries"][0]["revision"], revision + 1);

    let genesis = cluster.genesis().to_string_lossy().into_owned();
    let proven = conclave(&["receipt", "verify", &receipt, "--genesis", &genesis], "");
    let proven = proven.succeeds().json();
    assert_eq!(proven["compares"], json!([format!("revision(\"c/k\") = {revision}")]));

    let lease = conclave(&["lease", "grant", "3600"], "").succeeds().json();
    let lease = lease["lease"].as_str().expect("an id");
    conclave(&["put", "leased", "v", "--lease", lease], "").succeeds();
    conclave(&["put", "lasting", "v"], "").succeeds();

    let keeping = Put { value: None, ..Put::new("c/k", "") };
    let deleted = order(&cluster, [keeping.into(), Delete::new(KeyRange::prefix("c/")).into()]);
    let history = conclave(&["history", "c/k", "--deleted"], "").succeeds().json();
    let changes = history["earlier"]["changes"].as_array().expect("a list");
    let values = Value::from_iter(changes.iter().map(|change| change["value"].clone()));
    assert_eq!(values, json!([null, "second", "second", "first"]), "{history}");
    let block = conclave(&["block", &deleted.to_string()], "").succeeds().json();
    let shown = &block["transactions"][0]["results"][0];
    assert_eq!(shown["operation"], "del from c/ to c0", "{block}");
    assert_eq!(shown["result"]["deleted"], 1);

    cluster.wait_settled(deleted);
    cluster.stop_all();
    let node = &cluster.nodes[0];
    audit::verified(node, deleted);
    let shown = node.ledger("show", &[&deleted.to_string(), "-w", "json"]).succeeds().json();
    assert_eq!(shown["requests"][0]["transaction"]["call"]["op"], "delete", "{shown}");
    assert_eq!(shown["requests"][0]["outcome"]["removed"], json!([{ "key": "c/k" }]));
    let state = node.ledger("export", &["--state"]).succeeds().stdout;
    assert!(state.contains("lasting") && !state.contains("leased"), "{state}");
    let export = node.ledger("export", &[]).succeeds().stdout;
    let audit = |lines: &str| {
        let file = cluster.scratch("export.jsonl");
        fs::write(&file, lines).expect("a scratch directory");
        let words = ["ledger", "audit", &file.to_string_lossy(), "--genesis", &genesis];
        command::run(&binaries::conclave_node(), words)
    };
    audit(&export).succeeds();
    audit(&export.replace("\"second\"", "\"forged\"")).exits(1);
}

/// Orders calls one after the other, and returns the height of the last.
fn order(cluster: &Cluster, calls: [Call; 2]) -> u64 {
    let home = ClientHome::load(cluster.client_home(0)).expect("a client's home");
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = Client::connect(home).expect("a client").with_timeout(Duration::from_secs(60));
        let mut height = 0;
        for call in &calls {
            height = client.call(call).await.expect("a call").height.0;
        }
        client.close().await;
        height
    })
}
