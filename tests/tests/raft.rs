//! Clusters that run Raft: the same commands as with PBFT, and the differences.

use crate::hand_overs::HANDED_OVER;
use conclave_node::storage::Kind;
use conclave_protocol::protocols::EngineKind;
use conclave_tests::node::Node;
use conclave_tests::{Cluster, Setup, Workload, audit, wait};
use serde_json::Value;
use std::fs;
use std::time::{Duration, Instant};

/// Two cores carry the replicas, writers and another test, so the limit for a pause is one that only a cluster without
/// a new leader reaches.
const PAUSE_MAX: Duration = Duration::from_secs(10);

fn started(replicas: usize) -> Cluster {
    Cluster::start_with(&Setup { replicas, ..Setup::raft() })
}

fn rows(cluster: &Cluster) -> Vec<Value> {
    let status =
        cluster.conclave(0, &["status", "-w", "json", "--timeout", "10s"]).succeeds().json();
    status.as_array().expect("a list").clone()
}

#[test]
fn three_replicas_serve_all_commands_and_one_of_them_leads() {
    let cluster = started(3);
    cluster.conclave(0, &["put", "greeting", "hello"]).succeeds();
    assert_eq!(cluster.conclave(1, &["get", "greeting"]).succeeds().stdout, "greeting\nhello\n");
    cluster.conclave(1, &["cas", "greeting", "hello", "bye"]).succeeds();
    cluster.conclave(1, &["cas", "greeting", "hello", "again"]).exits(1);
    let script = "value(\"greeting\") = \"bye\"\n\nput a 1\nget greeting\n\n";
    let ran = cluster.conclave_with_input(0, &["txn"], script).succeeds();
    assert!(ran.stdout.starts_with("SUCCESS") && ran.stdout.contains("bye"), "{}", ran.stdout);
    let file = cluster.scratch("rows.jsonl");
    fs::write(&file, "{\"key\":\"k1\",\"value\":\"1\"}\n{\"key\":\"k2\",\"value\":\"2\"}\n")
        .expect("our own directory");
    cluster.conclave(0, &["import", &file.to_string_lossy()]).succeeds();
    assert_eq!(cluster.conclave(0, &["get", "k", "--prefix"]).succeeds().stdout, "k1\n1\nk2\n2\n");
    assert_eq!(cluster.conclave(0, &["delete", "k1"]).succeeds().stdout, "1\n");
    assert_eq!(cluster.conclave(0, &["members", "-w", "json"]).succeeds().json()[2]["replica"], 2);

    let leader = cluster.primary();
    for (id, row) in rows(&cluster).iter().enumerate() {
        let role = if id == leader { "leader" } else { "follower" };
        assert_eq!(row["role"], role, "{row}");
    }
    let table = cluster.conclave(0, &["status"]).succeeds().stdout;
    assert!(table.contains("term") && !table.contains("view"), "{table}");
}

#[test]
fn reads_add_no_block_and_see_all_earlier_writes_under_every_leader() {
    // An election that a slow disk causes would add a block.
    let setup = Setup { in_memory: true, ..Setup::raft() }.limit("view_change_timeout_ms", 3_000);
    let mut cluster = Cluster::start_with(&setup);
    for round in 0..3 {
        let value = round.to_string();
        cluster.conclave(0, &["put", "k", &value]).succeeds();
        let height = cluster.wait_settled(1);
        for client in 0..2 {
            let read = cluster.conclave(client, &["get", "k", "-w", "json"]).succeeds().json();
            assert_eq!(read["value"], value.as_str());
            assert!(read["height"].as_u64() >= Some(height), "{read}");
            let stale = ["get", "k", "--consistency", "stale", "--print-value-only"];
            let stale = cluster.conclave(client, &stale).succeeds().stdout;
            assert_eq!(stale.trim(), value, "all replicas stood at this height");
            let lease = ["get", "k", "--consistency", "lease", "--print-value-only"];
            assert_eq!(cluster.conclave(client, &lease).succeeds().stdout.trim(), value);
        }
        assert_eq!(cluster.height(), height, "a read was ordered");
        let leader = cluster.primary();
        cluster.nodes[leader].stop();
        assert!(cluster.nodes[leader].log_text().contains(HANDED_OVER));
        cluster.nodes[leader].start();
        cluster.wait_ready();
    }
}

#[test]
fn reads_are_served_with_the_consistency_that_is_asked_for_and_add_no_block() {
    let cluster = started(3);
    let answered = |consistency: &str| {
        let name = format!("conclave_reads_total{{consistency=\"{consistency}\"}}");
        cluster.nodes.iter().map(|node| node.metric(&name).expect("metrics")).sum::<f64>()
    };
    for consistency in ["stale", "lease", "linearizable"] {
        let before = answered(consistency);
        let bench = ["bench", "--reads", consistency, "--clients", "8", "--warm-up", "0s"];
        let bench = [&bench[..], &["--duration", "1s", "-w", "json"]].concat();
        let found = cluster.conclave(0, &bench).succeeds().json();
        let reads = found["operations"].as_f64().expect("a count");
        assert!(reads > 0.0 && found["reads"] == consistency, "{found}");
        // A busy leader may find its lease run out now and then.
        let counted = answered(consistency) - before;
        assert!(counted >= reads / 2.0, "{counted} of {reads} answers were {consistency}");
        assert!(cluster.height() < 100, "256 keys were written before, and nothing else");
    }
}

#[test]
fn a_cut_off_replica_answers_stale_reads_only() {
    let mut cluster = started(3);
    cluster.conclave(0, &["put", "k", "1"]).succeeds();
    cluster.wait_settled(1);
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    let stale = cluster.conclave(0, &["get", "k", "--consistency", "stale"]).succeeds();
    assert_eq!(stale.stdout, "k\n1\n");
    cluster.conclave(0, &["--timeout", "3s", "get", "k"]).exits(2).says(&["replicas"]);
    cluster.start_all();
    cluster.wait_ready();
    cluster.conclave(0, &["get", "k"]).succeeds();
}

#[test]
fn raft_refuses_receipts_and_evidence_before_anything_is_written() {
    let cluster = started(3);
    let receipt = cluster.scratch("receipt.json");
    let genesis = cluster.genesis();
    let (receipt, genesis) = (receipt.to_string_lossy(), genesis.to_string_lossy());
    let refused: [&[&str]; 5] = [
        &["put", "k", "v", "--receipt", &receipt],
        &["receipt", "verify", &receipt, "--genesis", &genesis],
        &["evidence", "list"],
        &["evidence", "list", &cluster.nodes[0].home.to_string_lossy()],
        &["evidence", "verify", &receipt, "--genesis", &genesis],
    ];
    for arguments in refused {
        let outcome = cluster.conclave(0, arguments).exits(3);
        assert_eq!(outcome.stderr.lines().count(), 1, "{}", outcome.stderr);
    }
    assert!(!cluster.scratch("receipt.json").exists());
    assert_eq!(cluster.conclave(0, &["get", "k"]).succeeds().stdout, "");
}

#[test]
fn a_client_that_cannot_connect_to_the_leader_reads_and_writes_through_the_followers() {
    let cluster = started(3);
    cluster.conclave(0, &["put", "k", "v"]).succeeds();
    let leader = cluster.primary();
    let settings = cluster.client_home(1).join("client.toml");
    let text = fs::read_to_string(&settings).expect("a client's file");
    // Nobody reads what arrives at this socket.
    let nowhere = std::net::UdpSocket::bind("127.0.0.1:0").expect("a socket");
    let address = nowhere.local_addr().expect("its address");
    fs::write(&settings, format!("{text}\n[addresses]\n{leader} = \"{address}\"\n"))
        .expect("our own directory");
    assert_eq!(cluster.conclave(1, &["get", "k"]).succeeds().stdout, "k\nv\n");
    cluster.conclave(1, &["put", "k", "w"]).succeeds();
    assert_eq!(cluster.conclave(1, &["get", "k"]).succeeds().stdout, "k\nw\n");
}

#[test]
fn writes_go_on_after_the_leader_is_killed_and_none_is_lost() {
    let mut cluster = started(3);
    let load = Workload::start(cluster.client_home(1), "load", 16);
    load.wait_for_more(300);
    let leader = cluster.primary();
    let killed = Instant::now();
    cluster.nodes[leader].kill();
    load.wait_for_more(300);
    assert_ne!(cluster.primary(), leader, "a dead replica leads");
    cluster.nodes[leader].start();
    cluster.wait_ready();
    load.wait_for_more(100);
    let acknowledged = load.finish();
    let pause = acknowledged.longest_pause_from(killed);
    println!("writes paused {} ms", pause.as_millis());
    assert!(pause < PAUSE_MAX, "writes paused {pause:?}");
    audit::every_replica_has(&mut cluster, &acknowledged);
}

#[test]
fn nothing_acknowledged_is_lost_when_all_are_killed_at_once() {
    let mut cluster = started(3);
    let load = Workload::start(cluster.client_home(0), "load", 16);
    for _ in 0..3 {
        load.wait_for_more(200);
        cluster.nodes.iter_mut().for_each(Node::strike);
        cluster.nodes.iter_mut().for_each(Node::kill);
        cluster.start_all();
        cluster.wait_ready();
    }
    load.wait_for_more(200);
    let acknowledged = load.finish();
    audit::every_replica_has(&mut cluster, &acknowledged);
}

#[test]
fn a_replica_that_lost_its_journal_does_not_start_and_the_others_go_on() {
    let mut cluster = started(3);
    cluster.conclave(0, &["put", "k", "1"]).succeeds();
    let lost = (cluster.primary() + 1) % 3;
    let node = &mut cluster.nodes[lost];
    node.kill();
    let (journal, kept) = (node.data().join("journal"), node.home.join("kept"));
    fs::rename(&journal, &kept).expect("the replica had a journal");
    let refused = |node: &mut Node| {
        node.start();
        assert_eq!(node.wait_for_exit().code(), Some(3));
        let said = node.log_text();
        let said = said.lines().last().expect("the replica logs why it does not start");
        assert!(said.contains("does not start") && said.contains("journal"), "{said}");
    };
    refused(node);
    assert!(!journal.exists(), "the replica made a journal without its votes");
    node.wipe();
    refused(node);
    assert_eq!(
        fs::read_dir(node.data()).expect("the data directory is there").count(),
        0,
        "the replica made new data"
    );
    cluster.conclave(0, &["put", "k", "2"]).succeeds();
}

#[test]
fn clusters_of_one_and_of_two_replicas_keep_their_writes_over_a_restart() {
    for replicas in [1, 2] {
        let mut cluster = started(replicas);
        cluster.conclave(0, &["put", "k", "1"]).succeeds();
        cluster.stop_all();
        cluster.start_all();
        cluster.wait_ready();
        assert_eq!(cluster.conclave(0, &["get", "k"]).succeeds().stdout, "k\n1\n");
        let verified = cluster.conclave(0, &["status", "-w", "json"]).succeeds().json();
        assert_eq!(verified.as_array().map(Vec::len), Some(replicas));
    }
}

#[test]
fn a_replica_catches_up_on_entries_that_the_leader_has_truncated() {
    let mut cluster =
        Cluster::start_with(&Setup::raft().limit("checkpoint_interval", 8).limit("window", 16));
    assert_eq!(cluster.nodes.len(), 3, "the default size of a cluster with {}", EngineKind::Raft);
    let load = Workload::start(cluster.client_home(0), "load", 4);
    load.wait_for_more(20);
    let down = (cluster.primary() + 1) % 3;
    cluster.nodes[down].kill();
    load.wait_for_more(2000);
    cluster.nodes[down].start();
    wait::until("the replica to be ready again", || cluster.nodes[down].ready());
    let acknowledged = load.finish();
    audit::every_replica_has(&mut cluster, &acknowledged);
}

#[test]
fn a_replica_that_lacks_too_many_blocks_is_given_the_state() {
    let setup = Setup::raft().limit("checkpoint_interval", 8).limit("window", 16);
    let mut cluster = Cluster::generate(&setup);
    for running in &mut cluster.nodes[..2] {
        running.start();
    }
    wait::until("two of three to work", || cluster.nodes[0].ready());
    let load = Workload::start(cluster.client_home(0), "load", 4);
    load.wait_for_more(1000);
    cluster.nodes[2].start();
    let late = &cluster.nodes[2];
    wait::until("the replica to install a state", || {
        let has_state = late.log_text().contains("the certified state is in place");
        if has_state { late.ready() } else { Err("it has not".to_owned()) }
    });
    wait::until("the blocks below the state", || match late.status_number("first_block")? {
        1 => Ok(()),
        first => Err(format!("it begins at {first}")),
    });
    // With another replica down each write needs this one's acknowledgement.
    cluster.nodes[0].kill();
    load.wait_for_more(100);
    let acknowledged = load.finish();
    audit::every_replica_has(&mut cluster, &acknowledged);
}

/// Deletes the body of a stopped replica's first block, so that no peer gets all blocks from it.
fn lose_first_block(node: &Node) {
    let (options, ledger) = (rocksdb::Options::default(), Kind::Ledger.directory(&node.data()));
    let families = rocksdb::DB::list_cf(&options, &ledger).expect("an instance");
    let db = rocksdb::DB::open_cf(&options, &ledger, families).expect("the replica is stopped");
    let bodies = db.cf_handle("bodies").expect("a table");
    db.delete_cf(bodies, 1u64.to_be_bytes()).expect("a write");
    db.flush_cf(bodies).expect("a write");
}

#[test]
fn a_restarted_replica_without_older_blocks_gives_its_only_peer_a_state() {
    let setup = Setup::raft().limit("checkpoint_interval", 8).limit("window", 16);
    let mut cluster = Cluster::generate(&setup);
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    cluster.wait_ready();
    while cluster.height() < 20 {
        cluster.conclave(0, &["put", "old", "1"]).succeeds();
    }
    let height = cluster.wait_settled(20);
    cluster.stop_all();

    // Replica 2 is given a state, never gets all blocks below it, and executes beyond its last checkpoint.
    lose_first_block(&cluster.nodes[1]);
    fs::remove_dir_all(Kind::Ledger.directory(&cluster.nodes[2].data())).expect("our directory");
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    cluster.wait_settled(height + 1);
    wait::until("replica 2 to be between two checkpoints", || {
        cluster.conclave(0, &["put", "new", "2"]).succeeds();
        let height = cluster.nodes[2].status_number("height")?;
        let checkpoint = cluster.nodes[2].status_number("checkpoint")?;
        let is_between = height > checkpoint && (1..5).contains(&(height % 8));
        is_between.then_some(()).ok_or_else(|| format!("it is at {height}"))
    });
    cluster.nodes[1..].iter_mut().for_each(Node::kill);

    // Replica 1 is gone for good, so each write needs replica 0, which has never run.
    cluster.nodes[2].start();
    cluster.nodes[0].start();
    cluster.wait_settled(height + 1);
    cluster.conclave(0, &["cas", "new", "2", "3"]).succeeds();
    cluster.stop_all();
    for node in [&cluster.nodes[0], &cluster.nodes[2]] {
        node.ledger("verify", &[]).succeeds();
        assert_eq!(audit::read(node).state[b"old".as_slice()].value, b"1");
    }
}
