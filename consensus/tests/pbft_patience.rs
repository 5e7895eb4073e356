//! Tests that a primary cannot hold up replies by a frame that never ends.

use crate::common::cluster::PbftCluster;
use conclave_consensus::agreement::links::Links;
use conclave_consensus::agreement::pbft::message::Message;
use conclave_consensus::common::in_flight::Payload;
use conclave_consensus::common::types::ReplicaId;

/// Links on which so many bytes of a frame have come from the primary.
struct Junk(u64);

impl Links for Junk {
    fn is_connected(&self, _: ReplicaId) -> bool {
        true
    }

    fn is_in_flight(&self, _: ReplicaId, _: &Payload) -> bool {
        false
    }

    fn arriving_bytes(&self, peer: ReplicaId) -> u64 {
        if peer == ReplicaId(0) { self.0 } else { 0 }
    }
}

/// Lets time pass, and returns how many backups have executed a request.
fn run(network: &mut PbftCluster, time_ms: u64) -> usize {
    for _ in 0..time_ms / 10 {
        let links = Junk(network.now * 500);
        network.nodes.values_mut().for_each(|node| node.replica.host.observe_links(&links));
        network.run_ms(10);
    }
    (1..4).filter(|id| network.executed(*id) > 0).count()
}

#[test]
fn a_backup_stops_waiting_for_arriving_bytes_once_a_peer_suspects_the_primary() {
    let mut network = PbftCluster::new(4, 1);
    let timeout_ms = network.genesis.limits.view_change_timeout_ms;
    run(&mut network, 300);
    // Replica 2 lacks a COMMIT. Replica 3 lacks the batch, which stops its timers.
    network.filter = Some(Box::new(|_, from, to, message| {
        !matches!((from, to, message), (0, 2, Message::Commit(_)) | (0, 3, Message::PrePrepare(_)))
    }));
    network.ask_all(1, 1);
    assert_eq!(run(&mut network, timeout_ms / 2), 1);
    assert!(run(&mut network, timeout_ms) >= 2, "the client has too few replies");
}
