//! Tests of when a primary is slow: by the median delay of the requests that backups forwarded, with an equal part for
//! each client.

#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use crate::common;

use common::cluster::PbftCluster;
use conclave_engines::engine::Engine;

/// Proposes batches with one request of each of these clients, so long after they were forwarded.
fn propose_late(network: &mut PbftCluster, clients: &[u64], batches: u64, late_ms: u64) {
    for sequence in 1..=batches {
        for client in clients {
            network.ask_all(*client, sequence);
        }
        network.run_ms(late_ms);
        network.propose(clients, sequence);
        network.run_ms(20);
    }
}

fn views(network: &PbftCluster) -> Vec<u64> {
    network.up().iter().map(|id| network.engine(*id).status().view).collect()
}

#[test]
fn a_slow_primary_is_replaced_even_with_only_four_registered_clients() {
    let mut network = PbftCluster::new(4, 1);
    network.run_ms(300);
    network.kill(0);
    propose_late(&mut network, &[0, 1, 2, 3], 15, 300);
    assert_eq!(views(&network), [0; 3], "sixty samples are too few");
    let executed = |network: &PbftCluster, id| network.node(id).requests_executed();
    assert!([1, 2, 3].iter().all(|id| executed(&network, *id) == 60), "{}", network.describe());
    for client in 0..4 {
        network.ask_all(client, 16);
    }
    network.run_ms(300);
    network.propose(&[0, 1, 2, 3], 16);
    network.run_until("the slow primary is replaced", |network| views(network) == [1; 3]);
}

#[test]
fn a_primary_is_not_slow_if_only_half_of_the_clients_wait_long() {
    let mut network = PbftCluster::new(4, 3);
    network.run_ms(300);
    network.kill(0);
    for sequence in 1..=20 {
        for client in [2, 3] {
            network.ask_all(client, sequence);
        }
        network.run_ms(100);
        for client in [0, 1] {
            network.ask_all(client, sequence);
        }
        network.run_ms(1);
        network.propose(&[0, 1, 2, 3], sequence);
        network.run_ms(20);
    }
    network.run_ms(500);
    assert!([1, 2, 3].iter().all(|id| network.node(*id).requests_executed() == 80));
    assert_eq!(views(&network), [0; 3]);
}

#[test]
fn a_primary_is_not_judged_by_the_requests_of_only_half_of_the_clients() {
    let mut network = PbftCluster::new(4, 2);
    network.run_ms(300);
    network.kill(0);
    propose_late(&mut network, &[1, 2], 31, 100);
    assert_eq!(views(&network), [0; 3]);
}

#[test]
fn a_primary_whose_own_ledger_stalls_goes_on_proposing_and_keeps_its_view() {
    let mut network = PbftCluster::new(4, 4);
    network.wires.execute_ms = 1;
    network.run_ms(300);
    network.stall_ledger(0, 4_000);
    for number in 1..=10 {
        network.ask_all(0, number);
        network.run_until("a backup executes the request", |network| {
            network.node(1).requests_executed() as u64 == number
        });
    }
    assert_eq!(views(&network), [0; 4]);
}

#[test]
fn a_large_cluster_has_one_batch_in_flight_unless_the_next_is_full() {
    for (n, blocks) in [(16, 3), (17, 2)] {
        let mut network = PbftCluster::new(n, 5);
        network.run_ms(300);
        for client in 0..4 {
            network.ask(0, client, 1);
        }
        network.run_until("all are executed", |network| network.node(1).requests_executed() == 4);
        assert_eq!(network.history.len(), blocks, "{n} replicas");
    }
}
