//! Power losses at every boundary between effects, and random runs. No replica signs twice in a step, no executed block
//! is lost, and no intact journal is taken for an old copy.

use crate::common::cluster::Cluster;
use crate::common::faults::{at_every_boundary, random_runs};
use conclave_consensus::agreement::tendermint::Tendermint;

/// The second height runs under the reservation of the first.
fn two_heights(cluster: &mut Cluster<Tendermint>) {
    for number in 1..=2 {
        cluster.ask_all(1, number);
        cluster.run_ms(30);
        cluster.up().into_iter().for_each(|id| cluster.read(id));
    }
}

fn second_round(cluster: &mut Cluster<Tendermint>) {
    cluster.kill(1);
    cluster.ask_all(1, 1);
    cluster.run_ms(1_100);
}

fn rejoin(cluster: &mut Cluster<Tendermint>) {
    cluster.kill(2);
    cluster.wipe(2, 5);
    cluster.start(2);
    cluster.run_ms(100);
}

#[test]
fn nothing_is_lost_if_one_replica_loses_power_at_any_point_of_two_heights() {
    at_every_boundary(1, false, two_heights);
}

#[test]
fn nothing_is_lost_if_all_replicas_lose_power_at_any_point_of_two_heights() {
    at_every_boundary(1, true, two_heights);
}

#[test]
fn nothing_is_lost_if_all_replicas_lose_power_at_any_point_of_a_second_round() {
    at_every_boundary(2, true, second_round);
}

#[test]
fn nothing_is_lost_if_all_replicas_lose_power_at_any_point_of_a_rejoin() {
    at_every_boundary(2, true, rejoin);
}

#[test]
fn replicas_agree_under_random_faults_and_execute_every_request_afterwards() {
    random_runs::<Tendermint>(15);
}
