//! What the engines for Byzantine faults do when ledgers differ. The simulator's story `split-ledgers` has the rest.

use crate::common::cluster::{Byzantine, Cluster, PbftCluster};
use crate::common::fixture::replica_key;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_engines::engine::Engine as _;
use conclave_engines::pbft::Pbft;
use conclave_engines::pbft::message::Message;
use conclave_engines::tendermint::Tendermint;
use conclave_protocol::membership::Limits;
use conclave_protocol::message::{Checkpoint, CheckpointVote};
use conclave_protocol::types::{ReplicaId, Sequence};

fn halves_dispute_each_other_under_a_light_load<E: Byzantine>() {
    let mut cluster = Cluster::<E>::with_limits(4, 1, Limits::default());
    cluster.run_ms(3_000);
    cluster.ask_all(1, 1);
    cluster.run_ms(100);
    cluster.corrupt(2);
    cluster.corrupt(3);
    for number in 2..=7 {
        cluster.ask_all(1, number);
        cluster.run_ms(500);
    }
    for (id, others) in [(0, [2, 3]), (1, [2, 3]), (2, [0, 1]), (3, [0, 1])] {
        let node = cluster.node(id);
        let named: Vec<_> = node.disputes.iter().map(|dispute| dispute.others.clone()).collect();
        assert_eq!(named, [others.map(ReplicaId)], "r{id}");
        assert_eq!(node.requests_executed(), 7, "a disputed replica goes on voting");
    }
}

#[test]
fn two_halves_of_a_pbft_cluster_find_their_dispute_within_three_seconds() {
    halves_dispute_each_other_under_a_light_load::<Pbft>();
}

#[test]
fn two_halves_of_a_tendermint_cluster_find_their_dispute_within_three_seconds() {
    halves_dispute_each_other_under_a_light_load::<Tendermint>();
}

#[test]
fn a_second_checkpoint_of_one_sender_replaces_its_first_and_is_evidence() {
    let mut cluster = PbftCluster::new(4, 2);
    cluster.stop(3);
    cluster.filter = Some(Box::new(|_, from, _, message| {
        from != 2 || !matches!(message, Message::Checkpoint(_) | Message::Stable(_))
    }));
    cluster.ask(0, 1, 1);
    cluster.run_until("a checkpoint", |it| it.node(0).ledger.checkpoint.is_some());
    let right = cluster.node(0).ledger.checkpoint.clone().expect("it was waited for");
    let wrong = Checkpoint { state_root: Digest::ZERO, ..right.clone() };
    for (checkpoint, stable) in [(wrong, Sequence(0)), (right.clone(), right.height)] {
        let vote = CheckpointVote { checkpoint, replica: ReplicaId(3) };
        let vote = Signed::sign(vote, &replica_key(3), &cluster.cluster());
        cluster.send(3, 0, &Message::Checkpoint(vote));
        cluster.run_ms(200);
        assert_eq!(cluster.engine(0).status().stable, stable);
    }
    let node = cluster.node(0);
    assert!(node.evidence.iter().map(|it| it.culprit).eq([ReplicaId(3)]));
    assert_eq!(node.disputes, [], "one voter disputes nothing");
}
