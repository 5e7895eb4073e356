//! Leaders that hand over: before they stop, and by their operators' order.

use conclave_tests::node::Node;
use conclave_tests::{Cluster, CommandOutcome, Setup, Workload, audit, binaries, command, wait};

/// A write that waited for a timeout would fail, so these tests need no clock.
const TIMEOUT_MS: u64 = 120_000;

/// The log message of a leader that another replica has replaced before it stopped.
pub(crate) const HANDED_OVER: &str = "another replica leads";

fn transfer(node: &Node, more: &[&str]) -> CommandOutcome {
    let home = node.home.to_string_lossy();
    command::run(
        &binaries::conclave_node(),
        [&["transfer-leadership", "--home", &home], more].concat(),
    )
}

/// Restarts whichever replica leads or proposes, once for each, and returns how many have handed over.
fn restart_in_turn(setup: &Setup) -> usize {
    let mut cluster = Cluster::start_with(setup);
    let load = Workload::start(cluster.client_home(0), "load", 8);
    load.wait_for_more(100);
    for _ in 0..cluster.nodes.len() {
        let leader = cluster.primary();
        cluster.nodes[leader].stop();
        load.wait_for_more(50);
        cluster.nodes[leader].start();
        cluster.wait_ready();
        load.wait_for_more(50);
    }
    audit::every_replica_has(&mut cluster, &load.finish());
    cluster.nodes.iter().map(|node| node.log_text().matches(HANDED_OVER).count()).sum()
}

#[test]
fn a_rolling_restart_of_pbft_waits_for_no_timeout() {
    assert!(restart_in_turn(&Setup::default().limit("view_change_timeout_ms", TIMEOUT_MS)) >= 4);
}

#[test]
fn a_rolling_restart_of_tendermint_waits_for_no_timeout() {
    assert_eq!(
        restart_in_turn(&Setup::tendermint().limit("view_change_timeout_ms", TIMEOUT_MS)),
        0
    );
}

#[test]
fn in_a_rolling_restart_of_raft_each_leader_hands_over() {
    assert!(restart_in_turn(&Setup::raft()) >= 3);
}

#[test]
fn an_operator_lets_any_replica_lead_or_names_one() {
    for setup in [Setup::default().limit("view_change_timeout_ms", TIMEOUT_MS), Setup::raft()] {
        let cluster = Cluster::start_with(&setup);
        let first = cluster.primary();
        transfer(&cluster.nodes[first], &[]).succeeds();
        let second = cluster.primary();
        assert_ne!(second, first);
        transfer(&cluster.nodes[first], &[]).exits(4).says(&["leads, not this one"]);
        transfer(&cluster.nodes[second], &["--to", "9"])
            .exits(4)
            .says(&["not one of the other voters"]);
        transfer(&cluster.nodes[second], &["--to", &second.to_string()]).succeeds();
        cluster.conclave(0, &["put", "k", "1"]).succeeds();
        assert_eq!(cluster.primary(), second, "one order moves the lead once");
        // With PBFT the turns of both other replicas come first.
        transfer(&cluster.nodes[second], &["--to", &first.to_string()]).succeeds();
        assert_eq!(cluster.primary(), first);
        cluster.conclave(0, &["put", "k", "2"]).succeeds();
    }
}

#[test]
fn a_primary_hands_over_past_a_stopped_replica_and_doctor_sees_no_fault_in_that() {
    let mut cluster =
        Cluster::start_with(&Setup::default().limit("view_change_timeout_ms", TIMEOUT_MS));
    let first = cluster.primary();
    let stopped = (first + 1) % 4;
    cluster.nodes[stopped].stop();
    wait::until("the primary to notice the stop", || {
        let up = cluster.nodes[first].status_number("peers_up")?;
        if up == 2 { Ok(()) } else { Err(format!("{up} peers are up")) }
    });
    transfer(&cluster.nodes[first], &["--to", &stopped.to_string()])
        .exits(4)
        .says(&["is not connected"]);
    transfer(&cluster.nodes[first], &[]).succeeds();
    assert_eq!(cluster.primary(), (first + 2) % 4);
    assert!(cluster.nodes[first].log_text().contains("handing over the lead"));
    cluster.conclave(0, &["put", "k", "1"]).succeeds();
    assert_eq!(cluster.nodes[first].status_number("view_changes"), Ok(0));
    let doctor = cluster.conclave(0, &["doctor", "--timeout", "3s"]);
    assert!(!doctor.stdout.contains("wanted to leave"), "{}", doctor.stdout);
}

#[test]
fn all_replicas_vote_again_after_they_were_stopped_at_the_same_moment() {
    let mut cluster =
        Cluster::start_with(&Setup::default().limit("view_change_timeout_ms", TIMEOUT_MS));
    for round in 0..3 {
        std::thread::scope(|scope| {
            cluster.nodes.iter_mut().for_each(|node| _ = scope.spawn(|| node.stop()));
        });
        cluster.start_all();
        cluster.wait_ready();
        cluster.conclave(0, &["put", "k", &round.to_string()]).succeeds();
    }
}
