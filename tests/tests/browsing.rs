//! Histories, blocks and receipts from running replicas.

use conclave_tests::{Cluster, Setup, Workload, wait};
use serde_json::{Value, json};

/// Writes two lives of the key `k`, by two clients in turn, and returns its history.
fn write_two_lives(cluster: &Cluster) -> Value {
    for (client, value) in ["old", "", "one", "two", "three"].into_iter().enumerate() {
        let command: &[&str] =
            if value.is_empty() { &["delete", "k"] } else { &["put", "k", value] };
        cluster.conclave(client % 2, command).succeeds();
    }
    let history =
        cluster.conclave(0, &["history", "k", "--deleted", "-w", "json"]).succeeds().json();
    assert_eq!(column(&history["versions"], "value"), json!(["three", "two", "one"]));
    assert_eq!(column(&history["earlier"]["changes"], "version"), json!([null, 1]));
    history
}

fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().expect("a list").iter().map(|row| row[field].clone()).collect()
}

#[test]
fn every_change_of_a_key_has_a_block_and_a_receipt_that_verifies_offline() {
    let cluster = Cluster::start();
    let history = write_two_lives(&cluster);
    assert_eq!(column(&history["versions"], "mark"), json!(["proven", "proven", "proven"]));
    let two = &history["versions"][1];
    assert_ne!(two["client"], history["versions"][0]["client"]);
    let text = cluster.conclave(0, &["history", "k"]).succeeds().stdout;
    assert!(text.contains("from 3 to 1 without a gap (proven)"), "{text}");

    cluster.wait_settled(1);
    let requests = || cluster.nodes[0].metric("conclave_requests_total").expect("a metric") as u64;
    let before = requests();
    let block = cluster.conclave(0, &["block", &two["height"].to_string(), "-w", "json"]);
    let block = block.succeeds().json();
    assert_eq!((&block["mark"], &block["time"]), (&json!("proven"), &two["time"]));
    assert_eq!(block["signers"].as_array().map(Vec::len), Some(3));
    assert_eq!(block["transactions"][0]["results"][0]["result"]["value"], "two");
    assert_eq!(block["transactions"][0]["organization"], two["organization"]);
    assert_eq!(requests(), before, "fetching a block orders nothing");

    let (file, genesis) = (cluster.scratch("receipt.json"), cluster.genesis());
    let (file, genesis) = (file.to_string_lossy(), genesis.to_string_lossy());
    let delete = &history["earlier"]["changes"][0];
    let deleted = delete["height"].to_string();
    let choices: [(&[&str], &Value); 3] = [
        (&[], &history["versions"][0]),
        (&["--version", "2"], two),
        (&["--height", &deleted], delete),
    ];
    for (choice, change) in choices {
        cluster
            .conclave(0, &[&["receipt", "get", "k", "--out", &file], choice].concat())
            .succeeds();
        let verify = ["receipt", "verify", &file, "--genesis", &genesis, "-w", "json"];
        let proven = cluster.conclave(0, &verify).succeeds().json();
        assert_eq!((&proven["height"], &proven["client"]), (&change["height"], &change["client"]));
    }

    cluster.conclave(0, &["put", "gone", "soon"]).succeeds();
    cluster.conclave(0, &["delete", "gone"]).succeeds();
    let mistakes: [(&[&str], &str); 9] = [
        (&["block", "0"], "there is no block 0; the first block is 1"),
        (&["block", "18446744073709551615"], "the ledger ends at block"),
        (&["history", "never"], "there is no key 'never'"),
        (&["history", "never", "--deleted"], "there is no key 'never'"),
        (&["history", "gone"], "the key 'gone' was deleted in block"),
        (&["receipt", "get", "never", "--out", "-"], "there is no key 'never'"),
        (&["receipt", "get", "k", "--version", "4", "--out", "-"], "is only at version 3"),
        (&["receipt", "get", "k", "--height", "1", "--out", "-"], "block 1 did not change 'k'"),
        (&["evidence", "get", "3", "--out", "-"], "no replica holds evidence for '3'"),
    ];
    for (command, sentence) in mistakes {
        let outcome = cluster.conclave(0, command).exits(1).says(&[sentence]);
        assert_eq!((outcome.stdout.len(), outcome.stderr.lines().count()), (0, 1), "{command:?}");
    }
}

#[test]
fn with_raft_histories_and_blocks_are_reported_and_have_no_receipts() {
    let cluster = Cluster::start_with(&Setup::raft());
    let history = write_two_lives(&cluster);
    assert_eq!([&history["mark"], &history["earlier"]["mark"]], ["reported", "reported"]);
    let height = history["versions"][0]["height"].to_string();
    let block = cluster.conclave(0, &["block", &height, "-w", "json"]).succeeds().json();
    assert_eq!((&block["mark"], &block["signers"]), (&json!("reported"), &json!([])));
    cluster.conclave(0, &["block", "999"]).exits(1).says(&["the ledger ends at block"]);
    cluster.conclave(0, &["receipt", "get", "k", "--out", "-"]).exits(3).says(&["no receipts"]);
}

#[test]
fn a_wiped_replica_indexes_the_blocks_that_it_fetched_and_histories_span_epochs() {
    let setup = Setup::default().limit("checkpoint_interval", 16).limit("window", 32);
    let mut cluster = Cluster::start_with(&setup);
    write_two_lives(&cluster);
    let load = Workload::start(cluster.client_home(0), "load", 1);
    load.wait_for_more(60);
    drop(load.finish());
    let index = (cluster.primary() + 1) % 4;
    let node = &mut cluster.nodes[index];
    node.kill();
    node.wipe();
    node.start();
    wait::until("the replica to index its blocks and to rejoin", || {
        let is_indexed = node.log_text().contains("indexed the older blocks");
        if is_indexed { node.ready() } else { Err("not indexed".to_owned()) }
    });
    cluster.conclave(0, &["put", "k", "four"]).succeeds();
    let history = cluster.conclave(0, &["history", "k", "-w", "json"]).succeeds().json();
    assert_eq!((&history["complete"], &history["mark"]), (&json!(true), &json!("proven")));
    // Only the wiped replica and one other are left to attest the blocks before its Rejoin.
    cluster.nodes[(index + 1) % 4].kill();
    cluster.nodes[(index + 2) % 4].kill();
    for version in [0, 3] {
        let height = history["versions"][version]["height"].to_string();
        let block = cluster.conclave(0, &["block", &height, "-w", "json"]).succeeds().json();
        assert_eq!((&block["mark"], block["epoch"] == 1), (&json!("proven"), version == 3));
    }
}
