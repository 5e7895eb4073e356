//! The power goes at every boundary between effects, for one replica or for all.

use crate::common::cluster::RaftCluster;
use crate::common::fixture::request;

/// Runs a scenario once for each boundary, `stride` apart, until it ends before the boundary is reached.
fn at_every_boundary(n: u16, stride: u64, all: bool, scenario: impl Fn(&mut RaftCluster)) {
    let mut point = 1;
    loop {
        let mut cluster = RaftCluster::new(n, point);
        cluster.all_lose_power = all;
        cluster.wires.sync_ms = (2, 5);
        cluster.await_leader();
        cluster.boundaries = 0;
        cluster.power_goes_at = Some(point);
        scenario(&mut cluster);
        let reached = cluster.boundaries >= point;
        cluster.power_goes_at = None;
        cluster.run_ms(2);
        cluster.settle();
        let id = cluster.genesis.cluster();
        let asked: Vec<_> = (1..=6).map(|number| request(&id, 1, number).digest()).collect();
        for number in 1..=6 {
            cluster.ask_all(1, number);
        }
        cluster.run_until(&format!("all is executed after boundary {point}"), |cluster| {
            (0..n).all(|id| cluster.has_executed(id, &asked))
        });
        if !reached {
            break;
        }
        point += stride;
    }
    assert!(point > 30, "only {point} boundaries: the scenario did not run");
}

fn normal_case(cluster: &mut RaftCluster) {
    for number in 1..=3 {
        cluster.ask_all(1, number);
        cluster.run_ms(4);
    }
    cluster.run_ms(80);
}

fn election(cluster: &mut RaftCluster) {
    cluster.ask_all(1, 1);
    cluster.run_ms(4);
    if let Some(leader) = cluster.leader() {
        cluster.kill(leader);
    }
    cluster.run_ms(1_200);
    cluster.ask_all(1, 2);
    cluster.run_ms(30);
}

/// A follower is far behind, and checkpoints have been made meanwhile.
fn catching_up(cluster: &mut RaftCluster) {
    let leader = cluster.leader().expect("there is a leader");
    let follower = (leader + 1) % cluster.size();
    if cluster.up().contains(&follower) {
        cluster.kill(follower);
    }
    for number in 1..=40 {
        cluster.ask_all(2, number);
        cluster.run_ms(8);
    }
    cluster.start_all();
    cluster.run_ms(60);
}

#[test]
fn nothing_is_lost_if_one_replica_loses_power_at_any_point_of_the_normal_case() {
    at_every_boundary(3, 1, false, normal_case);
}

#[test]
fn nothing_is_lost_if_all_replicas_lose_power_at_any_point_of_the_normal_case() {
    at_every_boundary(3, 1, true, normal_case);
    at_every_boundary(1, 1, true, |cluster| {
        normal_case(cluster);
        for number in 4..=40 {
            cluster.ask(0, 2, number);
            cluster.run_ms(10);
        }
    });
}

#[test]
fn nothing_is_lost_if_a_replica_loses_power_while_a_follower_catches_up() {
    at_every_boundary(3, 61, false, catching_up);
}

#[test]
fn nothing_is_lost_if_a_replica_loses_power_while_a_follower_installs_a_state() {
    at_every_boundary(3, 7, false, |cluster| {
        let point = cluster.power_goes_at.take();
        cluster.lose_ledger_and_blocks();
        (cluster.boundaries, cluster.power_goes_at) = (0, point);
        cluster.run_ms(2_500);
    });
}

#[test]
fn nothing_is_lost_if_one_replica_loses_power_at_any_point_of_an_election() {
    at_every_boundary(4, 2, false, election);
}

#[test]
fn nothing_is_lost_if_all_replicas_lose_power_at_any_point_of_an_election() {
    at_every_boundary(3, 2, true, election);
}
