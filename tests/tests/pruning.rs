//! Replicas that prune their blocks, and the replicas, commands and receipts that meet such a ledger.

use conclave_tests::machine::{Machine, NO_SMALL_DISKS, has_small_disks};
use conclave_tests::node::Node;
use conclave_tests::{Cluster, Setup, Workload, audit, binaries, command, skipped, wait};
use serde_json::{Value, json};
use std::fs;

use crate::modules::deploy;

/// Makes a cluster that has switched and is stopped, and whose replicas will keep no more blocks than they have to.
fn pruning(setup: Setup) -> Cluster {
    pruning_after(setup, |_| {})
}

/// The same after a first run without pruning. Observers keep all blocks.
pub(crate) fn pruning_after(setup: Setup, first_run: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster =
        Cluster::start_with(&setup.limit("checkpoint_interval", 16).limit("window", 32));
    cluster.wait_owned();
    first_run(&mut cluster);
    // A replica that started late may have asked for a state, which would hold the others' floors for ten minutes.
    cluster.wait_settled(1);
    cluster.stop_all();
    for node in cluster.voters.iter().map(|id| &cluster.nodes[*id]) {
        let file = node.home.join("node.toml");
        let text = fs::read_to_string(&file).expect("a node's file");
        fs::write(file, format!("keep_hours = 0\nsnapshot_after_mb = 0\n{text}"))
            .expect("our own file");
    }
    cluster
}

pub(crate) fn wait_for_floor_above(node: &Node, height: u64) {
    wait::until("the floor to rise", || match node.status_number("floor")? {
        floor if floor > height => Ok(()),
        floor => Err(format!("it is {floor}, and not above {height}")),
    });
}

/// Runs a load until all replicas that run have pruned this block.
pub(crate) fn prune_through(cluster: &Cluster, name: &str, height: u64) {
    let load = Workload::start(cluster.client_home(1), name, 2);
    let running = cluster.nodes.iter().filter(|node| node.is_running());
    running.for_each(|node| wait_for_floor_above(node, height));
    assert!(load.finish().failed.is_empty());
}

/// One replica is away while the others prune the blocks that it lacks. Then those are killed, so that they serve their
/// snapshots, and one of them stays down, so that the cluster needs the replica that was away.
fn a_replica_that_was_away_comes_back(setup: Setup) {
    let mut cluster = pruning(setup);
    cluster.start_all();
    cluster.wait_ready();
    let away = (cluster.primary() + 1) % cluster.nodes.len();
    cluster.nodes[away].stop();
    let missed = cluster.height() + 1;
    cluster.conclave(0, &["put", "missed", "it"]).succeeds();
    prune_through(&cluster, "before", missed + 16);
    let down = (away + 1) % cluster.nodes.len();
    cluster.nodes.iter_mut().filter(|node| node.is_running()).for_each(Node::kill);
    cluster
        .nodes
        .iter_mut()
        .enumerate()
        .filter(|(id, _)| *id != down)
        .for_each(|(_, it)| it.start());
    cluster.conclave(0, &["--timeout", "120s", "put", "after", "all"]).succeeds();
    let load = Workload::start(cluster.client_home(1), "after", 2);
    wait_for_floor_above(&cluster.nodes[away], missed);
    assert!(cluster.nodes[away].log_text().contains("the certified state is in place"));
    cluster.start_all();
    cluster.wait_ready();
    let height = cluster.wait_settled(load.finish().height());
    cluster.stop_all();
    let state = audit::read(&cluster.nodes[away]).state;
    assert_eq!(state[b"missed".as_slice()].value, b"it");
    for node in &cluster.nodes {
        audit::no_panic(node);
        assert!(audit::read(node).state == state, "{} has another state", node.home.display());
        let found = node.ledger("verify", &["-w", "json"]).succeeds().json();
        assert!(found["first_block"].as_u64() > Some(missed), "{found}");
        assert!(found["height"].as_u64() >= Some(height), "{found}");
    }
}

#[test]
fn a_pbft_replica_comes_back_after_the_others_have_pruned() {
    a_replica_that_was_away_comes_back(Setup::default());
}

#[test]
fn a_raft_replica_comes_back_after_the_others_have_pruned() {
    a_replica_that_was_away_comes_back(Setup::raft());
}

#[test]
fn a_repeated_call_is_not_settled_while_the_replica_with_its_block_is_down() {
    let transfer = r#"{"transfer":{"from":"acme","to":"globex","amount":1}}"#;
    let pay = ["call", "bank", transfer, "--idempotency-key", "paid", "-w", "json"];
    let mut cluster = pruning_after(Setup::raft(), |cluster| {
        let module = ["--module", "../examples/modules/bank.wasm"];
        deploy(cluster, &["bank", "1", "--setup", r#"{"acme":9}"#], &module).succeeds();
        cluster.conclave(0, &pay).succeeds();
    });
    let keeper = cluster.nodes[2].home.join("node.toml");
    let text = fs::read_to_string(&keeper).expect("a node's file");
    fs::write(keeper, text.replace("keep_hours = 0\n", "")).expect("our own file");
    cluster.start_all();
    cluster.wait_ready();
    let (paid, load) = (cluster.height(), Workload::start(cluster.client_home(1), "load", 2));
    cluster.nodes[..2].iter().for_each(|node| wait_for_floor_above(node, paid));
    assert!(load.finish().failed.is_empty());

    cluster.nodes[2].stop();
    let open = cluster.conclave(0, &pay).exits(1);
    assert!(open.stderr.contains("ask again with the same idempotency key"), "{}", open.stderr);
    cluster.nodes[2].start();
    cluster.wait_ready();
    assert_eq!(cluster.conclave(0, &pay).succeeds().json()["repeated"], true);
}

#[test]
fn commands_work_on_a_pruned_ledger_or_say_what_was_pruned() {
    let mut cluster = pruning(Setup::default());
    cluster.start_all();
    cluster.wait_ready();
    let text = |path: std::path::PathBuf| path.to_string_lossy().into_owned();
    let (receipt, genesis) = (text(cluster.scratch("receipt.json")), text(cluster.genesis()));
    cluster.conclave(0, &["put", "old", "value", "--receipt", &receipt]).succeeds();
    prune_through(&cluster, "load", cluster.height());
    assert!(cluster.nodes[0].log_text().contains("keep_hours is less than one hour"));
    cluster.conclave(0, &["receipt", "verify", &receipt, "--genesis", &genesis]).succeeds();
    let commands: [(&[&str], i32); 3] = [
        (&["block", "1"], 1),
        (&["history", "old"], 1),
        (&["receipt", "get", "old", "--out", "-"], 1),
    ];
    for (command, code) in commands {
        let outcome = cluster.conclave(0, command).exits(code).says(&["pruned the blocks below"]);
        assert_eq!(outcome.stderr.lines().count(), 1, "{command:?}");
    }
    let status = cluster.conclave(0, &["status", "-w", "json"]).json();
    assert!(status[0]["floor"].as_u64() > Some(1), "{status}");
    assert!(status[0]["first_block"].is_u64(), "{status}");

    let observer = cluster.admit(&["--observer"]);
    wait::until("the observer to do without the pruned blocks", || {
        cluster.conclave(0, &["put", "new", "value"]).succeeds();
        let has_saved = cluster.nodes[observer].metric("conclave_snapshot_height")? > 0.0;
        has_saved.then_some(()).ok_or_else(|| "it has no snapshot".to_owned())
    });
    assert_eq!(cluster.nodes[observer].status_number("floor"), Ok(1));
    cluster.wait_settled(1);
    cluster.stop_all();
    cluster.nodes[observer].ledger("verify", &[]).succeeds();
    offline_commands_work(&cluster, &genesis);
}

fn offline_commands_work(cluster: &Cluster, genesis: &str) {
    let node = &cluster.nodes[0];
    let [home, other] = [0, 1].map(|id| cluster.nodes[id].home.to_string_lossy());
    node.ledger("show", &["1"]).exits(3).says(&["block 1 was pruned"]);
    let diff = node.ledger("diff", &["--other", &other, "-w", "json"]).succeeds().json();
    assert!(diff["pruned_below"].as_u64() > Some(1), "{diff}");
    command::run(&binaries::conclave_node(), ["recover", &home, &other]).succeeds();

    let verified = node.ledger("verify", &["-w", "json"]).succeeds().json();
    let export = node.ledger("export", &[]).succeeds();
    assert!(export.stderr.contains("the older ones were pruned"), "{}", export.stderr);
    for range in [["--from", "1"], ["--to", "1"]] {
        assert_eq!(node.ledger("export", &range).exits(1).says(&["block 1 is missing"]).stdout, "");
    }
    let file = cluster.scratch("blocks");
    let audit = |lines: &str, more: &[&str]| -> Value {
        fs::write(&file, lines).expect("our own file");
        let words =
            ["ledger", "audit", &file.to_string_lossy(), "--genesis", genesis, "-w", "json"];
        command::run(&binaries::conclave_node(), words.iter().chain(more)).json()
    };
    let found = audit(&export.stdout, &["--home", &home]);
    assert_eq!(found["ok"], true, "{found}");
    for field in ["height", "first_block", "snapshot_height"] {
        assert_eq!(found[field], verified[field], "{field}");
    }
    assert!(audit(&export.stdout, &[])["reason"].to_string().contains("--home"));
    let (_, but_first) = export.stdout.split_once('\n').expect("several blocks");
    assert_eq!(audit(but_first, &["--home", &home])["ok"], true);
    let forged = export.stdout.replacen("\"checkpoint\":false", "\"checkpoint\":true", 1);
    assert_eq!(audit(&forged, &["--home", &home])["ok"], json!(false));
}

#[test]
fn a_replica_without_space_for_a_snapshot_keeps_its_blocks_and_says_so() {
    if !has_small_disks() {
        return skipped("a snapshot on a full disk", NO_SMALL_DISKS);
    }
    let mut cluster = pruning(Setup::raft());
    Machine { disk_mib: Some(250), ..Machine::default() }.start(&mut cluster.nodes[0]);
    cluster.start_all();
    let (load, node) = (Workload::start(cluster.client_home(1), "load", 2), &cluster.nodes[0]);
    wait::until("the snapshot to fail", || {
        let is_told = node.metric("conclave_snapshot_lacks_space")? > 0.0
            && node.log_text().contains("the disk is too full for a snapshot");
        is_told.then_some(()).ok_or_else(|| "it has not".to_owned())
    });
    let height = load.finish().height();
    cluster.wait_settled(height);
    assert_eq!(node.status_number("floor"), Ok(1));
}
