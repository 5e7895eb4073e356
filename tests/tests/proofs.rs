//! Proofs of values and organizations, and receipts of blocks that their members cannot attest any more.

use conclave_consensus::common::version::ClusterVersion;
use conclave_tests::command::Outcome;
use conclave_tests::{Cluster, Setup, Workload, binaries, command, wait};
use serde_json::{Value, json};
use std::fs;

use crate::pruning::pruning_after;

/// Runs `conclave` with the words of a line, as the client whose home has this name. `FILE` is the test's receipt.
#[track_caller]
fn run(cluster: &Cluster, home: &str, line: &str) -> Outcome {
    let line = format!("{line} --timeout 60s --home HOME");
    let words = line.split(' ').map(|word| match word {
        "FILE" => cluster.scratch("receipt.json"),
        "GENESIS" => cluster.genesis(),
        "HOME" => cluster.base().join(home),
        "JOIN" => cluster.base().join("shop/client.join"),
        _ => word.into(),
    });
    command::run(&binaries::conclave(), words)
}

/// The facts that the test's receipt proves.
#[track_caller]
fn facts(cluster: &Cluster) -> Value {
    run(cluster, "none", "receipt verify FILE --genesis GENESIS -w json").succeeds().json()
}

fn receipt(cluster: &Cluster) -> Value {
    let text = fs::read_to_string(cluster.scratch("receipt.json")).expect("it was written");
    serde_json::from_str(&text).expect("JSON")
}

/// Adds the client `shop` of globex, which the genesis lacks.
fn add_shop(cluster: &Cluster) {
    run(cluster, "shop", "init --genesis GENESIS --organization globex").succeeds();
    run(cluster, "node1/owner", "clients add JOIN --role writer --prefix shop/").succeeds();
}

#[test]
fn a_proof_shows_the_last_write_and_a_receipt_names_a_later_clients_organization() {
    let cluster = Cluster::start_with(&Setup::tendermint());
    add_shop(&cluster);
    let shop = |line: &str| run(&cluster, "shop", line);
    shop("put shop/k old --receipt FILE").succeeds();
    assert_eq!(facts(&cluster)["organization"], "globex");
    cluster.wait_settled(1);
    shop("put shop/k new --receipt FILE --receipt-version 2").succeeds();
    assert_eq!(receipt(&cluster)["format"], "conclave receipt, version 1");

    assert_eq!(shop("get shop/k --proof FILE").succeeds().stdout, "shop/k\nnew\n");
    assert_eq!(facts(&cluster)["value"], "new");
    shop("receipt verify FILE --genesis GENESIS --max-age 1h").succeeds();
    shop("receipt verify FILE --genesis GENESIS --max-age 1ms").exits(1).says(&["is too old"]);
    shop("get shop/none --proof FILE").succeeds();
    assert_eq!(facts(&cluster)["found"], false);
    let owner = |line| run(&cluster, "node0/owner", line);
    owner("get shop/k --proof FILE").exits(4);
    owner("get shop/k --proof FILE --consistency stale").exits(1).says(&["not to owners"]);
}

#[test]
fn a_write_gets_a_receipt_after_three_rotations_and_a_small_one_once_it_is_anchored() {
    let version = ClusterVersion::GOVERNED;
    let cluster = Cluster::start_with(&Setup { version, in_memory: true, ..Setup::default() });
    add_shop(&cluster);
    let shop = |line: &str| run(&cluster, "shop", line);
    shop("put shop/k old --receipt FILE").succeeds().says(&["does not name the organization"]);
    let load = Workload::start(cluster.client_home(1), "load", 1);
    load.wait_for_more(300);
    drop(load.finish());
    for replica in 0..3 {
        cluster.rotate(replica, &["--force"]);
        cluster.wait_rotated(replica);
    }
    let headers = || {
        shop("receipt get shop/k --out FILE").succeeds();
        assert_eq!(facts(&cluster)["organization"], "globex");
        receipt(&cluster)["headers"].as_array().expect("version 3").len()
    };
    assert!(headers() > 300);
    assert_eq!(shop("history shop/k -w json").succeeds().json()["mark"], "proven");
    shop("receipt get shop/k --out FILE --receipt-version 2").exits(1).says(&["version 3"]);

    let anchor = || cluster.owner(0, &["anchor", "-w", "json"]);
    anchor().exits(4).says(&["consent 3"]);
    (0..4).for_each(|replica| drop(cluster.operator(replica, &["consent", "3"]).succeeds()));
    wait::until("the switch", || {
        let refusal = shop("anchor").exits(4).stderr;
        if refusal.contains("an owner's home") { Ok(()) } else { Err(refusal) }
    });
    assert_eq!(anchor().succeeds().json()["lowest"], 1);
    assert_eq!(anchor().succeeds().json(), json!({"lowest": 1, "added": 0}));
    assert!(headers() < 256);
}

/// A cluster whose voters have pruned two lives of the key `k`, with the observer that has them and the last one's block.
fn archived(setup: Setup) -> (Cluster, usize, u64) {
    let observer = setup.replicas;
    let mut cluster = pruning_after(setup, |cluster| {
        cluster.admit(&["--observer"]);
        cluster.wait_ready();
        wait::until("the observer to have all blocks", || {
            match cluster.nodes[observer].status_number("first_block")? {
                1 => Ok(()),
                first => Err(format!("it has those from {first} on")),
            }
        });
    });
    cluster.start_all();
    cluster.wait_ready();
    let write = |line| run(&cluster, "client0", line).succeeds().json()["height"].as_u64();
    let [_, _, height] = ["put k first -w json", "del k -w json", "put k old -w json"].map(write);
    let height = height.expect("a height");
    cluster.wait_settled(height);
    // Under a steady load the voters could prune blocks that the observer has not got yet.
    wait::until("the voters to prune", || {
        let written = ["put filler x -w json"; 4].map(write);
        cluster.wait_settled(written[3].expect("a height"));
        let floors = cluster.voters.iter().map(|id| cluster.nodes[*id].status_number("floor"));
        let floors = floors.collect::<Result<Vec<_>, _>>()?;
        if floors.iter().all(|floor| *floor > height) { Ok(()) } else { Err(format!("{floors:?}")) }
    });
    (cluster, observer, height)
}

fn whole_history(cluster: &Cluster) -> Value {
    wait::until("the observer to index its blocks", || {
        let outcome = run(cluster, "client0", "history k --deleted -w json");
        if outcome.code == 0 { Ok(outcome.json()) } else { Err(outcome.stderr) }
    })
}

#[test]
fn with_raft_an_observer_reports_the_history_that_the_voters_have_pruned() {
    let (cluster, ..) = archived(Setup::raft());
    let history = whole_history(&cluster);
    assert_eq!([&history["mark"], &history["versions"][0]["value"]], ["reported", "old"]);
    run(&cluster, "client0", "get k --proof FILE").exits(3).says(&["has no proofs"]);
}

#[test]
fn an_observer_supplies_the_blocks_that_the_voters_have_pruned() {
    let (cluster, observer, height) = archived(Setup::default());
    let client = |line: &str| run(&cluster, "client0", line).succeeds();
    let history = whole_history(&cluster);
    assert_eq!([&history["mark"], &history["earlier"]["mark"]], ["proven", "reported"]);
    assert_eq!(history["earlier"]["changes"][1]["value"], "first");
    assert_eq!(client(&format!("block {height} -w json")).json()["mark"], "proven");
    client("receipt get k --out FILE");
    assert_eq!(facts(&cluster)["height"], height);
    client(&format!("get k --proof FILE --observer {observer}"));
    assert_eq!(facts(&cluster)["value"], "old");

    cluster.pass(&["remove-replica", &observer.to_string()]);
    cluster.conclave(0, &["proposals", "--wait", "--timeout", "60s"]).succeeds();
    run(&cluster, "client0", "receipt get k --out FILE").exits(1).says(&["has pruned the blocks"]);
}
