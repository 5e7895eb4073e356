//! Tests of overdue requests: a correct primary keeps its place whatever clients send, and a primary that leaves out a
//! client or a request loses it.

#![allow(clippy::wildcard_enum_match_arm, reason = "tests pick one kind of message out of many")]
#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use crate::common;

use common::cluster::PbftCluster;
use common::fixture::{client_key, limits, request};
use conclave_crypto::digest::Digest;
use conclave_engines::engine::{Engine, Input};
use conclave_engines::pbft::message::Message;
use conclave_protocol::engine_status::Reason;
use conclave_protocol::membership::Limits;
use conclave_protocol::message::{Request, RequestBody, SignedRequest};
use conclave_protocol::types::{RequestNumber, SessionId};
use std::sync::Arc;

const BACKUPS: [u16; 3] = [1, 2, 3];

/// A running cluster past its start.
fn cluster(limits: Limits, seed: u64) -> PbftCluster {
    let mut network = PbftCluster::with_limits(4, seed, limits);
    network.run_ms(300);
    network
}

fn views(network: &PbftCluster) -> Vec<u64> {
    network.up().iter().map(|id| network.engine(*id).status().view).collect()
}

fn reasons(network: &PbftCluster) -> Vec<Reason> {
    let nodes = network.up().into_iter().map(|id| network.node(id));
    nodes.flat_map(|node| node.suspicions.iter().map(|it| it.reason)).collect()
}

/// Checks that no replica was suspected, and that no decided request still waits.
fn assert_calm(network: &PbftCluster) {
    assert_eq!(reasons(network), [], "{}", network.describe());
    for id in network.up() {
        let pending = network.engine(id).status().pending;
        assert_eq!(pending, 0, "r{id} still has pending requests\n{}", network.describe());
    }
}

fn all_executed(network: &PbftCluster, count: usize) -> bool {
    network.up().iter().all(|id| network.node(*id).requests_executed() >= count)
}

/// The number of blocks in this replica's ledger that hold the request.
fn times_ordered(network: &PbftCluster, id: u16, request: &Digest) -> usize {
    let blocks = network.node(id).ledger.blocks.values();
    let requests = blocks.flat_map(|(_, committed)| &committed.batch.requests);
    requests.filter(|it| it.digest() == *request).count()
}

/// A request of a client that has up to `window` requests outstanding, with operations of so many bytes.
fn windowed(
    cluster: &Digest,
    client: u64,
    number: u64,
    window: u64,
    bytes: usize,
) -> Arc<SignedRequest> {
    let key = client_key(client);
    let body = RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(number),
        acknowledged: RequestNumber(number.saturating_sub(window)),
        operations: vec![7; bytes],
    };
    Arc::new(SignedRequest::sign(&Request { client: key.public(), body }, &key, cluster))
}

// ---- decided requests are not waited for -----------------------------------------------------

#[test]
fn copies_of_a_request_that_arrive_after_its_decision_cause_no_view_change() {
    let mut network = cluster(limits(), 1);
    for number in 1..=100 {
        network.ask(0, 1, number);
        network.run_ms(50);
        for id in BACKUPS {
            network.ask(id, 1, number);
        }
        network.run_ms(1_350);
    }
    assert!(all_executed(&network, 100));
    assert_calm(&network);
}

#[test]
fn a_replay_to_backups_that_forgot_what_was_decided_is_ordered_once_more() {
    let mut network = cluster(limits(), 2);
    network.ask_all(1, 1);
    network.run_until("the request is executed", |network| all_executed(network, 1));
    for id in [1, 2] {
        network.stop(id);
        network.start(id);
        network.run_ms(3_000);
    }
    let before = (views(&network), reasons(&network));
    for id in [1, 2] {
        network.ask(id, 1, 1);
    }
    network.run_ms(10_000);
    assert_eq!((views(&network), reasons(&network)), before);
    assert_eq!(network.engine(1).status().pending, 0);
    let digest = request(&network.cluster(), 1, 1).digest();
    assert!(times_ordered(&network, 1, &digest) >= 2, "the request is not ordered again");
}

#[test]
fn a_request_whose_answer_the_ledger_does_not_have_is_ordered_again() {
    let mut network = cluster(limits(), 3);
    network.ask_all(1, 1);
    network.run_until("the request is executed", |network| all_executed(network, 1));
    let request = request(&network.cluster(), 1, 1);
    let height = network.node(1).ledger.height;
    // The look-up was made before the block was executed, and the client gets its answer from the block.
    network.input(1, Input::Unanswered(Arc::clone(&request), height.minus(1)));
    network.run_ms(200);
    assert_eq!(times_ordered(&network, 1, &request.digest()), 1);
    for id in BACKUPS {
        network.input(id, Input::Unanswered(Arc::clone(&request), height));
    }
    network.run_ms(5_000);
    assert_eq!(times_ordered(&network, 1, &request.digest()), 2);
    assert_calm(&network);
}

// ---- a primary that was not told, or is busy ---------------------------------------------------

#[test]
fn a_primary_that_lost_a_forwarded_request_is_reminded_before_it_is_suspected() {
    let mut network = cluster(limits(), 4);
    let until = network.now + 100;
    network.filter = Some(Box::new(move |now, _, _, message| {
        now > until || !matches!(message, Message::Forward(_))
    }));
    for id in BACKUPS {
        network.ask(id, 1, 1);
    }
    network.run_ms(limits().view_change_timeout_ms - 100);
    assert!(all_executed(&network, 1), "{}", network.describe());
    assert_calm(&network);
}

#[test]
fn a_client_that_waits_for_a_thousand_requests_of_its_own_deposes_nobody() {
    let mut network = cluster(Limits { batch_requests_max: 6, ..limits() }, 5);
    network.wires.delay_ms = (20, 20);
    let (cluster, window) = (network.cluster(), 1_000);
    let mut sent = 0;
    let mut late = Vec::new();
    while network.now < 12_000 {
        while sent < network.node(0).requests_executed() as u64 + window {
            sent += 1;
            let request = windowed(&cluster, 1, sent, window, 8);
            if sent % 16 == 0 {
                // The copies that backups forward arrive before the client's own, and overtake its other requests.
                for id in BACKUPS {
                    network.ask_with(id, Arc::clone(&request));
                }
                late.push((network.now + 30, request));
            } else {
                network.ask_with(0, request);
            }
        }
        let now = network.now;
        for (_, request) in late.extract_if(.., |(due, _)| *due <= now) {
            network.ask_with(0, request);
        }
        network.run_ms(10);
    }
    let rate = network.node(0).requests_executed() as u64 * 1_000 / network.now;
    assert!(rate < window, "{rate} a second is no overload");
    assert_eq!((views(&network), reasons(&network)), (vec![0; 4], vec![]));
}

#[test]
fn a_ledger_that_takes_longer_than_the_timeout_deposes_nobody() {
    let mut network = cluster(limits(), 6);
    network.wires.execute_ms = 2_500;
    for number in 1..=2 {
        network.ask_all(1, number);
    }
    network.run_ms(100);
    network.ask_all(1, 3);
    network.run_until("all are executed", |network| all_executed(network, 3));
    assert_eq!((views(&network), reasons(&network)), (vec![0; 4], vec![]));
}

#[test]
fn values_that_take_long_on_the_wire_depose_nobody() {
    let mut network = cluster(limits(), 7);
    // 50 Mbit/s.
    (network.wires.delay_ms, network.wires.bytes_per_ms) = ((10, 10), 6_250);
    let cluster = network.cluster();
    let mut sent = 0;
    while network.now < 15_000 {
        while sent < network.node(0).requests_executed() as u64 + 8 {
            sent += 1;
            let request = windowed(&cluster, sent % 4, sent.div_ceil(4), 2, 256 << 10);
            network.ask_with(0, Arc::clone(&request));
            for id in BACKUPS.into_iter().filter(|_| sent % 16 == 0) {
                network.ask_with(id, Arc::clone(&request));
            }
        }
        network.run_ms(10);
    }
    assert!(all_executed(&network, 50), "{}", network.describe());
    assert_eq!((views(&network), reasons(&network)), (vec![0; 4], vec![]));
}

#[test]
fn timeouts_grow_until_a_request_is_decided() {
    let mut network = cluster(limits(), 8);
    network.wires.delay_ms = (2_500, 2_500);
    for id in 0..4 {
        network.ask(id, 1, 1);
    }
    network.run_until("the request is executed", |network| all_executed(network, 1));
    let highest = views(&network).into_iter().max().unwrap();
    assert!(highest <= 6, "{highest} views for one request");
}

// ---- a primary that leaves somebody out ----------------------------------------------------------

/// Keeps these requests from replica 0, which serves all others.
fn leave_out(network: &mut PbftCluster, left_out: impl Fn(&SignedRequest) -> bool + 'static) {
    network.filter = Some(Box::new(move |_, _, to, message| match message {
        Message::Forward(requests) if to == 0 => !requests.iter().any(|it| left_out(it)),
        _ => true,
    }));
}

/// Serves client 2 all the time. Returns how long it takes until `victim` is ordered too, milliseconds.
fn serve_others(network: &mut PbftCluster, victim: &SignedRequest) -> u64 {
    let start = network.now;
    let mut number = 0;
    while times_ordered(network, 1, &victim.digest()) == 0 {
        number += 1;
        for id in network.up() {
            network.ask(id, 2, number);
        }
        network.run_ms(50);
        assert!(network.now < start + 60_000, "the client is never served\n{}", network.describe());
    }
    network.now - start
}

#[test]
fn a_primary_that_leaves_one_client_out_is_deposed() {
    let mut network = cluster(limits(), 9);
    let victim = request(&network.cluster(), 1, 1);
    leave_out(&mut network, |request| request.key().client == client_key(1).public());
    for id in BACKUPS {
        network.ask(id, 1, 1);
    }
    let took = serve_others(&mut network, &victim);
    assert!(took < 6 * limits().view_change_timeout_ms, "after {took} ms");
    assert!(reasons(&network).contains(&Reason::RequestOverdue));
}

#[test]
fn a_primary_that_leaves_out_one_request_of_a_client_is_deposed() {
    let mut network = cluster(limits(), 10);
    let victim = request(&network.cluster(), 2, 500);
    let digest = victim.digest();
    leave_out(&mut network, move |request| request.digest() == digest);
    for id in BACKUPS {
        network.ask(id, 2, 500);
    }
    let took = serve_others(&mut network, &victim);
    assert!(took < 6 * limits().view_change_timeout_ms, "after {took} ms");
}

#[test]
fn a_primary_that_keeps_batches_from_backups_in_turn_does_not_stop_their_timers() {
    let mut network = cluster(limits(), 11);
    let victim = request(&network.cluster(), 1, 1);
    let left_out = client_key(1).public();
    network.filter = Some(Box::new(move |_, from, to, message| match message {
        Message::Forward(requests) if to == 0 => {
            !requests.iter().any(|request| request.key().client == left_out)
        }
        Message::PrePrepare(proposal) if from == 0 => {
            let odd = proposal.vote.statement.sequence.0 % 2;
            u64::from(to) != 2 + odd
        }
        Message::Body { .. } if from == 0 => false,
        _ => true,
    }));
    for id in BACKUPS {
        network.ask(id, 1, 1);
    }
    let took = serve_others(&mut network, &victim);
    assert!(took < 10 * limits().view_change_timeout_ms, "after {took} ms");
}
