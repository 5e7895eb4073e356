//! With every engine, a stable checkpoint soon covers each write, whatever the load.

use crate::common::cluster::{Cluster, Clustered};
use conclave_engines::pbft::Pbft;
use conclave_engines::raft::Raft;
use conclave_engines::tendermint::Tendermint;
use conclave_protocol::membership::Limits;

fn a_checkpoint_covers_each_write_within_three_seconds<E: Clustered>() {
    let mut cluster = Cluster::<E>::with_limits(4, 1, Limits::default());
    cluster.run_ms(5_000);
    let mut heights = Vec::new();
    for number in 1..=40 {
        cluster.ask_all(1, number);
        cluster.run_ms(500);
        heights.push(cluster.node(2).ledger.height);
        let Some(earlier) = heights.iter().nth_back(6) else { continue };
        assert!(cluster.engine(2).status().stable >= *earlier, "{}", cluster.describe());
    }
    assert_eq!(cluster.executed(2), 40);
    let marked = cluster.history.values().filter(|(batch, _)| batch.checkpoint).count();
    assert!(marked <= 11, "{marked} batches were marked in twenty seconds");
    cluster.run_ms(1_500);
    let idle = cluster.node(2).ledger.height;
    assert_eq!(cluster.engine(2).status().stable, idle);

    cluster.run_ms(5_000);
    cluster.ask_all(1, 41);
    cluster.run_ms(5_000);
    let heights = (cluster.node(2).ledger.height, cluster.engine(2).status().stable);
    assert_eq!(heights, (idle.next(), idle.next()), "a write after a pause is a checkpoint itself");
}

#[test]
fn a_primary_marks_batches_under_a_light_load() {
    a_checkpoint_covers_each_write_within_three_seconds::<Pbft>();
}

#[test]
fn proposers_mark_batches_under_a_light_load() {
    a_checkpoint_covers_each_write_within_three_seconds::<Tendermint>();
}

#[test]
fn a_raft_leader_marks_batches_under_a_light_load() {
    a_checkpoint_covers_each_write_within_three_seconds::<Raft>();
}
