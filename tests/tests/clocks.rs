//! Replicas whose wall clocks are wrong.

use conclave_tests::cluster::Setup;
use conclave_tests::machine::Machine;
use conclave_tests::{Cluster, binaries, command, wait};
use std::time::{SystemTime, UNIX_EPOCH};

/// Starts these replicas an hour ahead of everybody else.
fn start_ahead(cluster: &mut Cluster, nodes: &[usize]) {
    for node in nodes {
        Machine { ahead_s: 3_600, ..Machine::default() }.start(&mut cluster.nodes[*node]);
    }
}

#[test]
fn wrong_clocks_that_prevent_a_quorum_are_named_with_their_differences() {
    let mut cluster = Cluster::generate(&Setup::default());
    start_ahead(&mut cluster, &[2, 3]);
    cluster.start_all();
    let told = wait::until("replica 0 to name the clocks", || match cluster.nodes[0].ready() {
        Err(reason) if reason.contains("replica 2") && reason.contains("replica 3") => Ok(reason),
        other => Err(format!("{other:?}")),
    });
    assert!(told.contains("agree on the time, and nothing is decided"), "{told}");
    for (peer, expected) in [("1", 0), ("2", 3_600_000), ("3", 3_600_000)] {
        let ahead = wait::until("the difference of each clock", || {
            let status = cluster.nodes[0].status()?;
            status["clock_ahead_ms"][peer].as_i64().ok_or_else(|| status.to_string())
        });
        assert!((ahead - expected).abs() < 60_000, "replica {peer}: {ahead}");
        assert_eq!(told.contains(&format!("replica {peer} (3")), expected > 0, "{told}");
    }
    cluster.conclave(0, &["--timeout", "3s", "put", "time", "unknown"]).exits(2);
    // `conclave status` reports the clocks once so many replicas complain of them that the others are no quorum.
    let status = wait::until("`conclave status` to report the clocks", || {
        let status = cluster.conclave(0, &["status"]);
        if status.code == 0 { Err(status.stdout) } else { Ok(status) }
    });
    status.exits(5).says(&["agree on the time", "s ahead)"]);

    for node in [2, 3] {
        cluster.nodes[node].stop();
    }
    cluster.start_all();
    cluster.wait_ready();
    cluster.conclave(0, &["put", "time", "agreed"]).succeeds();
}

#[test]
fn a_raft_leader_whose_clock_is_ahead_does_not_move_the_ledgers_time() {
    let mut cluster = Cluster::generate(&Setup::raft());
    start_ahead(&mut cluster, &[0]);
    // Replica 2 stays down, so that replica 1 can hand over to no other.
    cluster.nodes[1].start();
    wait::until("replica 0 to lead", || {
        if cluster.nodes[0].status()?["role"] == "leader" {
            return Ok(());
        }
        let home = cluster.nodes[1].home.to_string_lossy();
        let order = ["transfer-leadership", "--home", &home];
        Err(command::run(&binaries::conclave_node(), order).stdout)
    });
    cluster.conclave(0, &["put", "time", "right"]).succeeds();
    let ledger_ms = cluster.nodes[0].status_number("ledger_time_ms");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970");
    let apart_ms = now.as_millis().abs_diff(ledger_ms.expect("a number").into());
    assert!(apart_ms < 600_000, "the ledger's time is {apart_ms} ms from the true time");
}

#[test]
fn a_ledger_whose_time_is_in_the_future_goes_on_and_says_so() {
    for setup in [Setup::default(), Setup::raft()] {
        goes_on_in_the_future(&setup);
    }
}

fn goes_on_in_the_future(setup: &Setup) {
    let mut cluster = Cluster::generate(setup);
    let all: Vec<usize> = (0..setup.replicas).collect();
    start_ahead(&mut cluster, &all);
    cluster.wait_ready();
    cluster.conclave(0, &["put", "time", "ahead"]).succeeds();
    cluster.stop_all();
    cluster.start_all();
    cluster.wait_ready();
    cluster.conclave(0, &["put", "time", "right"]).succeeds();
    let says = "the ledger's time is in the future";
    wait::until("a replica to say so", || {
        let told = cluster.nodes[0].log_text().contains(says);
        told.then_some(()).ok_or_else(|| "it does not".to_owned())
    });
    let doctor = cluster.conclave(0, &["doctor"]).exits(5).stdout;
    assert!(doctor.contains("The ledger's time is in the future until"), "{doctor}");
}
