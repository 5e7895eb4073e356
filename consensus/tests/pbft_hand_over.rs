//! A primary hands over, and what happens when replicas stop halfway through a view change.

use crate::common::cluster::PbftCluster;
use conclave_engines::engine::{Engine as _, Input};
use conclave_engines::links::Links;
use conclave_engines::pbft::message::Message;
use conclave_protocol::candidacy::{Candidacy, TransferRefusal};
use conclave_protocol::in_flight::Payload;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;

/// Connections to the replicas that run, with the candidacies that they show. The others have stopped if `are_stopped`.
struct Connections {
    shown: BTreeMap<u16, Option<Candidacy>>,
    are_stopped: bool,
}

impl Links for Connections {
    fn is_connected(&self, peer: ReplicaId) -> bool {
        self.shown.contains_key(&peer.0)
    }

    fn is_in_flight(&self, _: ReplicaId, _: &Payload) -> bool {
        false
    }

    fn has_stopped(&self, peer: ReplicaId) -> bool {
        self.are_stopped && !self.is_connected(peer)
    }

    fn candidacy(&self, peer: ReplicaId) -> Option<Candidacy> {
        *self.shown.get(&peer.0)?
    }
}

/// Lets time pass, while the replicas see each other's connections.
fn run(cluster: &mut PbftCluster, time_ms: u64, are_stopped: bool) {
    for _ in 0..time_ms / 10 {
        let shown =
            cluster.up().into_iter().map(|id| (id, cluster.engine(id).candidacy())).collect();
        let links = Connections { shown, are_stopped };
        cluster.nodes.values_mut().for_each(|node| node.replica.host.observe_links(&links));
        cluster.run_ms(10);
    }
}

/// A cluster in view 0 whose replicas have heard each other, and a quarter of its timeout.
fn settled(n: u16) -> (PbftCluster, u64) {
    let mut cluster = PbftCluster::new(n, 1);
    run(&mut cluster, 1_500, false);
    let quarter_ms = cluster.genesis.limits.view_change_timeout_ms / 4;
    (cluster, quarter_ms)
}

/// The view of each replica that runs; `None` while it changes views.
fn views(cluster: &PbftCluster) -> Vec<Option<u64>> {
    let statuses = cluster.up().into_iter().map(|id| cluster.engine(id).status());
    statuses.map(|it| it.normal.then_some(it.view)).collect()
}

fn transfer(cluster: &mut PbftCluster, from: u16, to: u16) -> Result<(), TransferRefusal> {
    let node = cluster.nodes.get_mut(&from).expect("it runs");
    node.replica.host.order_transfer(Some(ReplicaId(to)))
}

fn assert_no_alarm(cluster: &PbftCluster) {
    for id in cluster.up() {
        assert_eq!(cluster.node(id).suspicions, [], "r{id}");
        assert_eq!(cluster.engine(id).learned_timeout_ms(), None, "r{id}");
    }
}

#[test]
fn a_primary_lets_its_batch_be_decided_and_hands_over_without_an_alarm() {
    let (mut cluster, quarter_ms) = settled(4);
    cluster.ask(0, 1, 1);
    cluster.input(0, Input::TransferLeadership);
    assert!(cluster.engine(0).status().normal && cluster.engine(0).is_handing_over());
    cluster.ask(0, 2, 1);
    run(&mut cluster, quarter_ms, false);
    assert_eq!(views(&cluster), [Some(1); 4]);
    assert!((0..4).all(|id| cluster.executed(id) == 2), "the second request went to the successor");
    assert!(!cluster.engine(0).is_handing_over());
    assert_eq!(cluster.engine(0).status().view_changes, 0);
    assert_no_alarm(&cluster);
}

#[test]
fn a_primary_waits_only_briefly_for_a_batch_that_is_not_decided() {
    let (mut cluster, quarter_ms) = settled(4);
    cluster.filter = Some(Box::new(
        |_, _, _, it| !matches!(it, Message::Commit(vote) if vote.statement.view.0 == 0),
    ));
    cluster.ask(0, 1, 1);
    cluster.input(0, Input::TransferLeadership);
    run(&mut cluster, 2 * quarter_ms, false);
    assert_eq!(views(&cluster), [Some(1); 4]);
    assert!((0..4).all(|id| cluster.executed(id) == 1));
}

#[test]
fn each_primary_before_the_named_successor_passes_its_turn_on() {
    let (mut cluster, quarter_ms) = settled(4);
    assert_eq!(transfer(&mut cluster, 1, 3), Err(TransferRefusal::NotLeading));
    assert_eq!(transfer(&mut cluster, 0, 3), Ok(()));
    run(&mut cluster, 2 * quarter_ms, false);
    assert_eq!(views(&cluster), [Some(3); 4]);
    assert_no_alarm(&cluster);
}

#[test]
fn a_successor_that_is_not_connected_is_skipped_at_once() {
    let (mut cluster, quarter_ms) = settled(4);
    cluster.kill(1);
    run(&mut cluster, 20, false);
    cluster.input(0, Input::TransferLeadership);
    run(&mut cluster, quarter_ms, false);
    assert_eq!(views(&cluster), [Some(2); 3]);
    assert_no_alarm(&cluster);
}

#[test]
fn a_primary_without_a_connected_quorum_keeps_its_view() {
    let (mut cluster, quarter_ms) = settled(4);
    (2..4).for_each(|id| cluster.kill(id));
    run(&mut cluster, 20, false);
    cluster.input(0, Input::TransferLeadership);
    run(&mut cluster, quarter_ms, false);
    assert_eq!(views(&cluster), [Some(0); 2]);
}

#[test]
fn a_primary_that_stops_without_handing_over_is_replaced_at_once() {
    let (mut cluster, quarter_ms) = settled(4);
    cluster.stop(0);
    run(&mut cluster, quarter_ms, true);
    assert_eq!(views(&cluster), [Some(1); 3]);
}

#[test]
fn replicas_that_restart_follow_the_one_that_has_left_the_view_on_their_suspects() {
    let (mut cluster, quarter_ms) = settled(4);
    cluster.filter = Some(Box::new(|_, from, to, it| {
        (to == 3 || !matches!(it, Message::Suspect { .. }))
            && (from != 3 || !matches!(it, Message::ViewChange(_)))
    }));
    cluster.stop(0);
    run(&mut cluster, quarter_ms, true);
    assert_eq!(views(&cluster), [Some(0), Some(0), None], "only replica 3 has heard a quorum");
    (1..3).for_each(|id| cluster.kill(id));
    cluster.run_ms(200);

    // The primary is back, and nothing waits. So nobody has a reason to suspect it any more.
    cluster.filter = None;
    (0..3).for_each(|id| cluster.start(id));
    run(&mut cluster, 2_000, false);
    assert_eq!(views(&cluster), [Some(1); 4]);
}

#[test]
fn a_liar_revives_an_old_suspect_only_once() {
    let (mut cluster, quarter_ms) = settled(4);
    cluster.kill(3);
    cluster.filter =
        Some(Box::new(|_, from, _, it| from != 2 || !matches!(it, Message::Forward(_))));
    cluster.ask(2, 1, 1);
    cluster.run_until("replica 2 suspects the primary", |it| !it.node(2).suspicions.is_empty());
    cluster.filter = None;
    cluster.ask(0, 1, 1);
    cluster.run_ms(8 * quarter_ms);
    assert_eq!(views(&cluster), [Some(0); 3]);

    let far_ahead = cluster.forge().view_change(3, 100, None, Vec::new());
    cluster.send_all(3, &Message::ViewChange(far_ahead));
    cluster.run_ms(40 * quarter_ms);
    assert_eq!(views(&cluster), [Some(1); 3]);
}
