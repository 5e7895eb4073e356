//! Crash points: the power goes at every boundary between effects, for one replica or for all, and writes that were not
//! synced are lost. No replica signs twice for a slot, and no executed block is lost.
//!
//! The harness checks every signature that leaves a replica against all that it ever sent, and
//! every executed block against what others executed at that height.

#![allow(
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "a test stops at surprises"
)]

use crate::common;

use common::cluster::PbftCluster;
use common::faults::at_every_boundary;
use conclave_consensus::agreement::engine::Engine;

fn normal_case(network: &mut PbftCluster) {
    network.ask(0, 1, 1);
    network.run_ms(3);
    network.ask(0, 1, 2);
    network.run_ms(40);
}

fn view_change(network: &mut PbftCluster) {
    network.ask(0, 1, 1);
    network.ask(0, 1, 2);
    network.run_ms(7);
    if network.up().contains(&0) {
        network.kill(0);
    }
    network.ask_all(1, 3);
    network.run_ms(1_150);
}

fn checkpoint(network: &mut PbftCluster) {
    network.ask(0, 1, 1);
    network.run_ms(1_080);
}

fn rejoin(network: &mut PbftCluster) {
    network.ask(0, 1, 1);
    network.run_ms(30);
    if network.up().contains(&2) {
        network.kill(2);
        network.wipe(2, 5);
        network.start(2);
    }
    network.run_ms(700);
}

#[test]
fn nothing_is_lost_if_one_replica_loses_power_at_any_point_of_the_normal_case() {
    at_every_boundary(1, false, normal_case);
}

#[test]
fn nothing_is_lost_if_all_replicas_lose_power_at_any_point_of_the_normal_case() {
    at_every_boundary(1, true, normal_case);
}

#[test]
fn nothing_is_lost_if_one_replica_loses_power_at_any_point_of_a_view_change() {
    at_every_boundary(2, false, view_change);
}

#[test]
fn nothing_is_lost_if_all_replicas_lose_power_at_any_point_of_a_view_change() {
    at_every_boundary(2, true, view_change);
}

#[test]
fn nothing_is_lost_if_all_replicas_lose_power_at_any_point_of_a_checkpoint() {
    at_every_boundary(2, true, checkpoint);
}

#[test]
fn nothing_is_lost_if_all_replicas_lose_power_at_any_point_of_a_rejoin() {
    at_every_boundary(3, true, rejoin);
}

#[test]
fn a_clean_stop_of_all_needs_no_view_change() {
    let mut network = PbftCluster::new(4, 1);
    network.run_ms(300);
    for number in 1..=5 {
        network.ask(0, 1, number);
        network.run_ms(30);
    }
    for id in 0..4 {
        network.stop(id);
    }
    for id in 0..4 {
        network.start(id);
    }
    network.run_ms(300);
    network.ask(0, 1, 6);
    network.run_until("the request is executed", |network| {
        (0..4).all(|id| network.node(id).requests_executed() == 6)
    });
    assert!((0..4).all(|id| network.engine(id).status().view == 0));
}
