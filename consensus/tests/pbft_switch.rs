//! The switch to cluster version 2: consents are relayed, ordered and checked, and stop nobody before they are decided.

#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use crate::common::cluster::PbftCluster;
use conclave_engines::engine::{Engine, Reject};
use conclave_engines::pbft::Pbft;
use conclave_engines::pbft::message::Message;
use conclave_protocol::engine_status::Reason;
use conclave_protocol::message::{Batch, BatchChange, Configure};
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::{ClusterVersion, Switch};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

fn started(seed: u64) -> PbftCluster {
    let mut network = PbftCluster::new(4, seed);
    network.run_ms(100);
    network
}

fn has_switched(network: &PbftCluster, ids: &[u16]) -> bool {
    ids.iter()
        .all(|id| network.engine(*id).decode_context().progress.shared.configuration.is_governed())
}

fn proposal(network: &PbftCluster, change: BatchChange) -> Message {
    let batch = Arc::new(Batch::new(network.wall(), true, Some(change), Vec::new()));
    network.forge().pre_prepare(0, 0, 1, &batch)
}

fn switch(network: &PbftCluster, ids: &[u16], leaves_behind: &[u16]) -> BatchChange {
    let consents = ids.iter().map(|id| network.consent_of(*id, leaves_behind)).collect();
    BatchChange::Version(Switch { version: ClusterVersion::GOVERNED, consents })
}

fn decode(network: &PbftCluster, from: u16, message: &Message) -> Result<Message, Reject> {
    Pbft::decode(&network.engine(1).decode_context(), ReplicaId(from), &Pbft::encode(message))
}

#[test]
fn a_cluster_serves_requests_before_its_last_consent_and_switches_after_it() {
    let mut network = started(1);
    (0..3).for_each(|id| network.consent(id, &[]));
    network.ask_all(0, 1);
    network.run_ms(3_000);
    assert_eq!((network.executed(3), network.engine(3).status().epoch.0), (1, 0));
    assert_eq!(network.engine(3).consents().len(), 3);
    network.consent(3, &[]);
    network.run_ms(200);
    assert!(has_switched(&network, &[0, 1, 2, 3]), "{}", network.describe());
    assert!(network.nodes.values().all(|node| node.suspicions.is_empty()));
    assert!(network.engine(3).consents().is_empty());
}

#[test]
fn backups_refuse_a_void_switch_a_forged_consent_and_a_change_above_the_version() {
    let network = started(2);
    let of = |change| decode(&network, 0, &proposal(&network, change));
    assert!(of(switch(&network, &[0, 1, 2], &[3])).is_ok());
    assert!(matches!(of(switch(&network, &[0, 1, 2], &[])), Err(Reject::Protocol(_))));
    let (members, limits) = (network.genesis.membership.members.clone(), Default::default());
    let configure = BatchChange::Configure(Configure { pending: 1, members, limits });
    assert!(matches!(of(configure), Err(Reject::Protocol(_))));
    let mut forged = network.consent_of(0, &[]);
    forged.value.replica = ReplicaId(3);
    let forged = decode(&network, 0, &Message::Consents(vec![forged]));
    assert_eq!(forged, Err(Reject::Signature("consent")));
}

#[test]
fn a_replica_before_the_first_switch_charges_no_peer_for_the_consent_of_a_later_voter() {
    let network = started(2);
    let mut later = network.consent_of(0, &[]);
    (later.value.replica, later.value.version) = (ReplicaId(4), ClusterVersion::THIRD);
    assert_eq!(decode(&network, 0, &Message::Consents(vec![later])), Err(Reject::Known));
}

#[test]
fn a_replica_without_consent_neither_votes_nor_journals_and_halts_only_at_the_decision() {
    let mut network = started(4);
    let voted = Rc::new(Cell::new(false));
    let seen = Rc::clone(&voted);
    network.filter = Some(Box::new(move |now, from, _, message| {
        let is_commit = matches!(message, Message::Commit(_));
        seen.set(seen.get() || from == 3 && (is_commit || matches!(message, Message::Prepare(_))));
        !is_commit || now > 500
    }));
    (0..3).for_each(|id| network.consent(id, &[3]));
    network.run_ms(400);
    assert_eq!(network.node(3).halted, None);
    network.run_until("the others switch", |it| has_switched(it, &[0, 1, 2]));
    network.run_until("it halts", |it| it.node(3).halted.is_some());
    assert_eq!(network.node(3).halted, Some(ClusterVersion::GOVERNED.lacks_consent()));
    assert!(!voted.get());
    let signature = *network.consent_of(0, &[3]).signature.as_bytes();
    let mut records = network.node(3).disk.journal.values();
    assert!(!records.any(|record| record.windows(64).any(|bytes| bytes == signature)));
}

#[test]
fn a_liar_that_gives_the_primary_another_consent_does_not_depose_it() {
    let mut network = PbftCluster::new(7, 5);
    network.run_ms(100);
    network.kill(5);
    network.kill(6);
    // The primary's copy waits for replica 6, and the backups' copy does not replace it.
    network.send(5, 0, &Message::Consents(vec![network.consent_of(5, &[4])]));
    network.run_ms(10);
    network.send_all(5, &Message::Consents(vec![network.consent_of(5, &[6])]));
    network.run_ms(10);
    (0..5).for_each(|id| network.consent(id, &[6]));
    network.run_until("the switch", |it| has_switched(it, &[0, 1, 2, 3, 4]));
    assert!(network.nodes.values().all(|node| node.suspicions.is_empty()));
}

#[test]
fn a_primary_that_does_not_order_a_complete_set_of_consents_is_replaced() {
    let mut network = started(6);
    (1..4).for_each(|id| network.consent(id, &[0]));
    network.run_until("the switch", |it| has_switched(it, &[1, 2, 3]));
    let mut reasons = network.nodes.values().flat_map(|node| &node.suspicions);
    assert!(reasons.any(|it| it.reason == Reason::ChangeOverdue));
}
