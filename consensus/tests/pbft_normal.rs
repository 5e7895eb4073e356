//! The normal case of PBFT: four engines and a network in memory.

#![allow(
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "a test stops at surprises"
)]

use crate::common;

use common::cluster::PbftCluster;
use common::fixture::{client_key, request};
use conclave_crypto::keys::PublicKey;
use conclave_engines::engine::{Engine as _, Reject};
use conclave_engines::pbft::Pbft;
use conclave_engines::pbft::message::Message;
use conclave_protocol::message::{Request, RequestBody, SignedRequest};
use conclave_protocol::types::{ReplicaId, RequestNumber, SessionId};
use std::sync::Arc;

#[test]
fn four_replicas_decide_what_clients_ask_in_one_order() {
    let mut network = PbftCluster::new(4, 1);
    for number in 1..=100 {
        network.ask(0, 1 + (number % 3), number);
        network.run_ms(5);
    }
    network.run_until("all requests are executed", |network| {
        (0..4).all(|id| network.node(id).requests_executed() >= 100)
    });
    network.check_agreement();
}

#[test]
fn a_request_waits_for_one_sync_and_never_for_a_reservation() {
    const SYNC_MS: u64 = 50;
    let mut network = PbftCluster::new(4, 2);
    network.wires.delay_ms = (1, 1);
    network.wires.sync_ms = (SYNC_MS, SYNC_MS);
    let mut longest = 0;
    for number in 1..=64 {
        let asked = network.now;
        network.ask(0, 1, number);
        network.run_until("the request is executed", |network| {
            (0..4).all(|id| network.node(id).requests_executed() as u64 >= number)
        });
        // The first finds nothing reserved yet.
        if number > 1 {
            longest = longest.max(network.now - asked);
        }
    }
    // The certificate's sync renews the reservation long before it is used up.
    assert!((SYNC_MS..2 * SYNC_MS).contains(&longest), "a request took {longest} ms");
}

#[test]
fn a_forward_to_a_backup_or_of_a_stranger_is_refused_before_signature_checks() {
    let mut network = PbftCluster::new(4, 3);
    network.run_ms(50);
    let cluster = network.cluster();
    let body = RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(1),
        acknowledged: RequestNumber(0),
        operations: vec![1],
    };
    // The signature is not the client's, and the reason of a refusal tells whether it was checked.
    let forged = |client: PublicKey| {
        let request = Request { client, body: body.clone() };
        Arc::new(SignedRequest::sign(&request, &client_key(90), &cluster))
    };
    let decode = |at: u16, requests: Vec<Arc<SignedRequest>>| {
        let frame = Pbft::encode(&Message::Forward(requests));
        Pbft::decode(&network.engine(at).decode_context(), ReplicaId(3), &frame).err()
    };
    let (known, unknown) = (client_key(1).public(), client_key(90).public());
    assert_eq!(decode(1, vec![forged(known)]), Some(Reject::View), "a backup refuses a forward");
    assert_eq!(decode(0, vec![forged(known)]), Some(Reject::Signature("request")));
    let refused = decode(0, vec![forged(known), forged(unknown)]);
    assert!(matches!(refused, Some(Reject::Protocol(_))), "of a stranger: {refused:?}");
    assert_eq!(decode(0, vec![request(&cluster, 1, 1)]), None, "the client signed the request");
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
