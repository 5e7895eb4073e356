//! Tests that correct replicas turn what a traitor signed into proof, against the traitor alone.

#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use crate::common;

use common::cluster::PbftCluster;
use common::fixture::{replica_key, request};
use conclave_engines::engine::{Engine as _, To};
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_protocol::evidence::{Accusation, EvidenceFile};
use conclave_protocol::kind;
use conclave_protocol::message::Batch;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

/// Four replicas that are past their start; `traitor` is not running.
fn with_traitor(traitor: u16, seed: u64) -> PbftCluster {
    let mut network = PbftCluster::new(4, seed);
    network.run_ms(300);
    network.kill(traitor);
    network
}

/// The accusations that a replica can prove to somebody who knows the genesis only.
fn proven(network: &PbftCluster, id: u16) -> Vec<Accusation> {
    let file = |evidence: &conclave_protocol::evidence::Evidence| EvidenceFile {
        cluster: network.cluster(),
        evidence: evidence.clone(),
        epochs: Vec::new(),
    };
    let files = network.node(id).evidence.iter().map(file);
    files.map(|file| file.verify(&network.genesis).unwrap().accusation).collect()
}

#[test]
fn an_equivocating_primary_is_proven_faulty_to_every_replica() {
    let mut network = with_traitor(0, 31);
    let forge = network.forge();
    let batches: Vec<Arc<Batch>> = (1..=3).map(|client| network.batch(client, 1)).collect();
    for (to, batch) in (1..).zip(&batches) {
        network.send(0, to, &forge.pre_prepare(0, 0, 1, batch));
    }
    network.run_until("all have proof", |it| it.up().iter().all(|id| !proven(it, *id).is_empty()));
    for id in network.up() {
        let accusations = proven(&network, id);
        assert_eq!(accusations.len(), 1, "one fault is handed out once: {accusations:?}");
        let Accusation { culprit, kind, subject, .. } = &accusations[0];
        assert_eq!((culprit.0, *kind, subject.sequence.0), (0, kind::PRE_PREPARE, 1));
    }
    // Replicas leave the view of a primary that is proven to lie without waiting for a timeout, and nothing is lost.
    network.ask_all(1, 1);
    network.run_until("the request is executed", |it| {
        it.up().iter().all(|id| it.node(*id).requests_executed() >= 1)
    });
    network.check_agreement();
}

#[test]
fn an_equivocating_primary_is_proven_faulty_although_a_quorum_decides() {
    let mut network = with_traitor(0, 32);
    let forge = network.forge();
    let (one, other) = (network.batch(1, 1), network.batch(2, 1));
    for to in [1, 2] {
        network.send(0, to, &forge.pre_prepare(0, 0, 1, &one));
    }
    network.send(0, 3, &forge.pre_prepare(0, 0, 1, &other));
    network.send_all(0, &forge.prepare(0, 0, 1, one.digest()));
    network.send_all(0, &forge.commit(0, 0, 1, one.digest()));
    network.run_until("all have proof", |it| it.up().iter().all(|id| !proven(it, *id).is_empty()));
    network.run_until("the batch is executed by all", |it| {
        it.up().iter().all(|id| it.node(*id).requests_executed() >= 1)
    });
    network.check_agreement();
}

#[test]
fn a_replica_that_waits_for_vouching_backups_also_gets_proof_of_equivocation() {
    let mut network = with_traitor(0, 36);
    let forge = network.forge();
    let many = |network: &PbftCluster, client: u64| {
        let requests = (1..=10).map(|it| request(&network.cluster(), client, it)).collect();
        Arc::new(Batch::new(network.wall(), false, None, requests))
    };
    let (one, other) = (many(&network, 1), many(&network, 2));
    for to in [1, 2] {
        network.send(0, to, &forge.pre_prepare(0, 0, 1, &one));
    }
    network.send(0, 3, &forge.pre_prepare(0, 0, 1, &other));
    network.run_until("all have proof", |it| it.up().iter().all(|id| !proven(it, *id).is_empty()));
    assert_eq!(network.node(3).checks, 0, "replica 3 has not checked the batch itself");
}

#[test]
fn a_replica_that_votes_for_another_batch_brings_no_proof_against_a_correct_primary() {
    let mut network = with_traitor(3, 33);
    let forge = network.forge();
    let invented = network.batch(9, 9).digest();
    for sequence in 1..=8 {
        network.send_all(3, &forge.prepare(3, 0, sequence, invented));
    }
    network.run_ms(20);
    for number in 1..=5 {
        network.ask_all(1, number);
        network.run_ms(50);
    }
    // The traitor can show anything but a proposal that the primary signed.
    let own = forge.vote(3, kind::PRE_PREPARE, 0, 1, invented);
    network.send_all(3, &Message::Proposed(own));
    network.run_ms(200);
    for id in network.up() {
        assert_eq!(network.node(id).evidence, [], "r{id}");
        assert_eq!(network.node(id).requests_executed(), 5);
        assert_eq!(network.engine(id).status().view, 0, "nobody left the view");
    }
}

#[test]
fn a_primary_that_proposes_a_request_with_a_forged_signature_is_proven_faulty() {
    let mut network = with_traitor(0, 34);
    let forge = network.forge();
    let other = conclave_crypto::digest::digest("test", &[b"another cluster"]);
    let batch = Arc::new(Batch::new(network.wall(), false, None, vec![request(&other, 1, 1)]));
    let vote = forge.vote(0, kind::PRE_PREPARE, 0, 1, batch.digest());
    network.send_all(0, &Message::PrePrepare(PrePrepare::new(vote, batch)));
    network.run_ms(100);
    for id in network.up() {
        let accusations = proven(&network, id);
        assert_eq!(accusations.len(), 1);
        assert!(accusations[0].unfounded && accusations[0].culprit.0 == 0);
        assert!(network.engine(id).status().view > 0, "r{id} still follows the faulty primary");
    }
}

#[test]
fn a_proposal_that_another_replica_forged_proves_nothing() {
    let mut network = with_traitor(3, 35);
    let forge = network.forge();
    let (one, other) = (network.batch(1, 1), network.batch(2, 1));
    // The traitor signs, with its own key, a proposal in the primary's place.
    let mut forged = forge.vote(3, kind::PRE_PREPARE, 0, 1, one.digest());
    network.send_all(3, &Message::Proposed(forged));
    forged.signature = replica_key(3).sign(b"anything");
    network.send_all(3, &Message::Proposed(forged));
    network.send_all(3, &forge.pre_prepare(3, 0, 1, &other));
    network.run_ms(100);
    assert!(network.up().iter().all(|id| network.node(*id).evidence.is_empty()));
}

/// A replica may show a statement of its own only when the record on which the statement rests is durable.
#[test]
fn a_new_primary_shows_its_own_proposal_only_after_its_new_view_has_left() {
    let mut network = PbftCluster::new(7, 37);
    network.run_ms(300);
    network.kill(6);
    network.ask(0, 1, 1);
    network.run_ms(60);
    network.wires.sync_ms = (40, 40);
    network.kill(0);
    let forge = network.forge();
    network.send(6, 1, &forge.prepare(6, 1, 1, network.batch(9, 9).digest()));
    let seen = Rc::new(RefCell::new(Vec::new()));
    let said = Rc::clone(&seen);
    network.watcher = Some(Box::new(move |_, from, _, message| {
        if from == 1 && matches!(message, Message::NewView(_) | Message::Proposed(_)) {
            said.borrow_mut().push(matches!(message, Message::NewView(_)));
        }
    }));
    for client in 2..5 {
        network.ask_all(client, 1);
    }
    network.run_until("the proposal is shown", |_| seen.borrow().contains(&false));
    assert!(seen.borrow()[0], "shown before NEW-VIEW and its reservation were durable");
}

#[test]
fn a_replica_answers_with_its_own_view_change_only_after_that_has_left() {
    let mut network = with_traitor(3, 38);
    network.wires.sync_ms = (100, 100);
    network.kill(0);
    let forge = network.forge();
    let name = forge.view_change(1, 1, None, Vec::new()).name();
    let seen = Rc::new(RefCell::new(Vec::new()));
    let said = Rc::clone(&seen);
    network.watcher = Some(Box::new(move |_, from, to, message| {
        if from == 1 && matches!(message, Message::ViewChange(_)) {
            said.borrow_mut().push(*to == To::Others);
        }
    }));
    network.ask_all(1, 1);
    let view = conclave_protocol::types::View(0);
    let epoch = conclave_protocol::types::Epoch(0);
    for _ in 0..300 {
        network.send(3, 1, &Message::FetchViewChange { name });
        network.send_all(3, &Message::Suspect { epoch, view });
        network.run_ms(10);
    }
    assert!(seen.borrow().contains(&false), "replica 1 does not answer with its VIEW-CHANGE");
    assert!(seen.borrow()[0], "replica 1 answered before its VIEW-CHANGE was durable");
}
