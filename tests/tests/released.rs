//! The data of earlier releases open in this version, and nothing of them is lost.

use crate::archive::wait_archived;
use crate::sealed::sh;
use conclave_tests::{Cluster, Workload, audit, wait};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The data sets, one of each release that changed a format. `tests/released/make` makes one.
fn archives() -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("released");
    let files = fs::read_dir(directory).expect("the data sets").map(|file| file.expect("a file"));
    files
        .map(|file| file.path())
        .filter(|path| path.extension().is_some_and(|e| e == "xz"))
        .collect()
}

/// Reads an answer that the release itself gave, from a file of the data set.
fn said(cluster: &Cluster, file: &str) -> Value {
    let text = fs::read_to_string(cluster.scratch(file)).expect("the data set has this file");
    serde_json::from_str(&text).expect("the release wrote JSON")
}

/// Asserts that every field of `before` has the same value in `now`, which may have more fields.
#[track_caller]
fn assert_kept(before: &Value, now: &Value) {
    match (before, now) {
        (Value::Object(before), now) => {
            before.iter().for_each(|(name, value)| assert_kept(value, &now[name]));
        }
        (Value::Array(before), Value::Array(now)) => {
            assert_eq!(before.len(), now.len(), "{before:?}");
            before.iter().zip(now).for_each(|(before, now)| assert_kept(before, now));
        }
        (before, now) => assert_eq!(before, now),
    }
}

/// Asserts that each ledger verifies, and that the last block that the release saw is still the same.
fn assert_ledgers_kept(cluster: &Cluster, has_run: bool) {
    for (id, node) in cluster.nodes.iter().enumerate() {
        let mut block = said(cluster, &format!("block{id}.json"));
        let height = block["height"].as_u64().expect("a height");
        audit::verified(node, height);
        let shown = node.ledger("show", &[&height.to_string(), "-w", "json"]).succeeds().json();
        if has_run {
            // Only the stable checkpoint has a certificate, and a later one has taken its place.
            block.as_object_mut().expect("a block").remove("checkpoint_certificate");
        }
        assert_kept(&block, &shown);
    }
}

fn assert_receipts_verify(cluster: &Cluster, names: &[&str]) {
    let genesis = cluster.genesis().to_string_lossy().into_owned();
    for name in names {
        let receipt = cluster.scratch(name).to_string_lossy().into_owned();
        cluster.conclave(0, &["receipt", "verify", &receipt, "--genesis", &genesis]).succeeds();
    }
}

fn entries(answer: &Value) -> BTreeMap<String, &Value> {
    let entries = answer["entries"].as_array().expect("entries").iter();
    let key = |entry: &Value| match entry["key"].as_str() {
        Some(key) => key.to_owned(),
        None => format!("base64 {}", entry["key_base64"]),
    };
    entries.map(|entry| (key(entry), entry)).collect()
}

#[test]
fn every_key_receipt_and_block_of_earlier_releases_is_still_valid() {
    let archives = archives();
    assert!(!archives.is_empty(), "there are no data sets");
    for archive in archives {
        let mut cluster = Cluster::released(&archive);
        let signs = !archive.to_string_lossy().ends_with("raft.tar.xz");
        if signs {
            assert_receipts_verify(&cluster, &["receipt1.json", "receipt2.json"]);
        }
        assert_ledgers_kept(&cluster, false);
        cluster.start_all();
        cluster.wait_ready();
        let before = said(&cluster, "entries.json");
        let now = cluster.conclave(0, &["get", "", "--prefix", "-w", "json"]).succeeds().json();
        let now = entries(&now);
        for (key, entry) in entries(&before) {
            assert_kept(entry, now.get(&key).unwrap_or_else(|| panic!("{key} is gone")));
        }
        assert_eq!(now["after/kill"]["value"], "yes", "written while one replica was dead");
        // The first releases wrote no links, so the replicas have to derive them.
        for (key, entry) in now.iter().filter(|(_, entry)| entry["version"] != 1) {
            let history = wait::until("the history of an old key", || {
                let outcome = cluster.conclave(0, &["history", key, "--deleted", "-w", "json"]);
                if outcome.stderr.is_empty() { Ok(outcome.json()) } else { Err(outcome.stderr) }
            });
            assert_eq!(history["versions"][0]["value"], entry["value"]);
            assert_eq!(history["complete"], true);
            assert_eq!(history["mark"] == "proven", signs, "{history}");
        }
        // The homes of both clients still work: each closes the session that its last process left open.
        for client in 0..2 {
            cluster.conclave(client, &["put", "today", "written"]).succeeds();
        }
        cluster.stop_all();
        assert_ledgers_kept(&cluster, true);
    }
}

#[test]
fn a_cluster_of_release_0_3_is_switched_and_changed_and_its_old_receipts_verify() {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/d5c853b.tar.xz");
    let mut cluster = Cluster::released(&archive);
    cluster.start_all();
    cluster.wait_ready();
    let load = Workload::start(cluster.client_home(1), "load", 2);
    for replica in 0..4 {
        cluster.operator(replica, &["consent", "2", "--make-owner"]).succeeds();
    }
    cluster.wait_owned();
    let heir = cluster.admit(&["--replaces", "3"]);
    cluster.wait_changed(&[heir], &[3]);
    assert!(cluster.nodes[3].wait_for_exit().success());
    cluster.rotate(0, &[]);
    cluster.wait_rotated(0);
    load.wait_for_more(20);
    let acknowledged = load.finish();

    let receipt = cluster.scratch("receipt3.json").to_string_lossy().into_owned();
    cluster.conclave(0, &["put", "changed", "yes", "--receipt", &receipt]).succeeds();
    assert_receipts_verify(&cluster, &["receipt1.json", "receipt2.json", "receipt3.json"]);
    let now = cluster.conclave(0, &["get", "", "--prefix", "-w", "json"]).succeeds().json();
    let (before, now) = (said(&cluster, "entries.json"), entries(&now));
    for (key, entry) in entries(&before) {
        assert_kept(entry, now.get(&key).unwrap_or_else(|| panic!("{key} is gone")));
    }
    audit::every_replica_has(&mut cluster, &acknowledged);
}

fn release_0_8() -> Cluster {
    Cluster::released(&Path::new(env!("CARGO_MANIFEST_DIR")).join("released/0e1c2638.tar.xz"))
}

#[test]
fn the_seal_of_release_0_8_is_read_written_and_disclosed_with_the_files_of_its_homes() {
    let mut cluster = release_0_8();
    let verify = "conclave receipt verify disclosure.json --genesis net/genesis.toml";
    let verdict = sh(&cluster, verify).succeeds().stdout;
    assert!(verdict.contains("\"first generation\""), "{verdict}");
    cluster.start_all();
    cluster.wait_ready();
    let read = sh(&cluster, "conclave --home buyer get deals/ --prefix -w json").succeeds().json();
    assert_kept(&said(&cluster, "deals.json")["entries"], &read["entries"]);
    let script = "conclave --home seller put deals/3 today --sealed-for globex >&2
        conclave --home buyer get deals/3";
    assert_eq!(sh(&cluster, script).succeeds().stdout, "deals/3\ntoday\n");
    // The owner's home has kept the recipient's file.
    let sealed = sh(&cluster, "owner 0 sealed create offers/ --for globex").succeeds().stdout;
    assert!(sealed.contains("key 2 of globex"), "{sealed}");
}

#[test]
fn the_snapshot_and_the_archive_of_release_0_8_give_its_state_and_a_replica_continues_them() {
    let mut cluster = release_0_8();
    let node = |cluster: &Cluster, command: &str| {
        let line = format!("conclave-node {command} --genesis net/genesis.toml -w json");
        sh(cluster, &line).succeeds().json()
    };
    for (file, command) in [
        ("snapshot.json", "snapshot verify backup.snapshot"),
        ("archive.json", "archive verify archive"),
        ("replay.json", "archive replay archive --from-genesis --out replayed.snapshot"),
    ] {
        assert_kept(&said(&cluster, file), &node(&cluster, command));
    }
    let script = "conclave-node archive replay archive --genesis net/genesis.toml --out quick.snapshot
        for file in backup replayed quick; do
            conclave-node snapshot export $file.snapshot --genesis net/genesis.toml --out $file.jsonl
            cmp $file.jsonl state.jsonl
        done";
    sh(&cluster, script).succeeds();

    fs::remove_dir_all(cluster.nodes[4].data().join("ledger")).expect("the replica has a ledger");
    sh(&cluster, "conclave-node snapshot restore backup.snapshot --home net/node4").succeeds();
    cluster.start_all();
    cluster.wait_ready();
    let written = cluster.conclave(0, &["put", "today", "written", "-w", "json"]).succeeds().json();
    let height = cluster.wait_settled(written["height"].as_u64().expect("a height"));
    wait_archived(&cluster.nodes[0], height);
    let verified = node(&cluster, "archive verify archive --bookmark bookmark.json");
    assert_eq!(verified["earlier_height"], said(&cluster, "archive.json")["height"]);
    assert!(verified["height"].as_u64() >= Some(height), "{verified}");
}
