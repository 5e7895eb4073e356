//! Tests of how many replicas it takes before another one believes or does something: one less is not enough.

use crate::common;

use common::cluster::PbftCluster;
use conclave_engines::engine::Engine;
use conclave_engines::pbft::message::{Message, OwnVotes};
use conclave_protocol::engine_status::Reason;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

/// Seven replicas of which two may lie: f+1 is three, and a quorum five.
fn seven(seed: u64) -> PbftCluster {
    PbftCluster::new(7, seed)
}

#[test]
fn a_restarted_replica_votes_once_a_quorum_has_reported_its_earlier_votes() {
    let mut network = seven(1);
    let token = Rc::new(Cell::new(None));
    let seen = Rc::clone(&token);
    network.filter = Some(Box::new(move |_, from, to, message| {
        if let (1, Message::OwnVotesQuery { token }) = (from, message) {
            seen.set(Some(*token));
        }
        !(to == 1 && [4, 5, 6].contains(&from) && matches!(message, Message::OwnVotes(_)))
    }));
    network.run_ms(2_000);
    assert!(network.engine(2).status().normal);
    assert!(!network.engine(1).status().normal, "three others and replica 1 are not five");
    let asked = token.get().expect("replica 1 asks for its votes");
    let answer = |token| {
        let (votes, view_change, new_view, checkpoint) = (Vec::new(), None, None, None);
        Message::OwnVotes(Arc::new(OwnVotes { token, votes, view_change, new_view, checkpoint }))
    };
    network.send(4, 1, &answer(asked.wrapping_add(1)));
    network.run_ms(50);
    assert!(!network.engine(1).status().normal, "an answer to an earlier question does not count");
    network.send(4, 1, &answer(asked));
    network.run_ms(50);
    assert!(network.engine(1).status().normal);
}

#[test]
fn a_batch_is_fetched_once_f_plus_1_votes_name_it() {
    let mut network = seven(2);
    network.run_ms(300);
    let fetches = Rc::new(Cell::new(0));
    let seen = Rc::clone(&fetches);
    network.watcher = Some(Box::new(move |_, from, _, message| {
        if from == 1 && matches!(message, Message::FetchBatch { .. }) {
            seen.set(seen.get() + 1);
        }
    }));
    let (forge, digest) = (network.forge(), network.batch(1, 1).digest());
    for by in [2, 3] {
        network.send(by, 1, &forge.prepare(by, 0, 1, digest));
    }
    network.run_ms(500);
    assert_eq!(fetches.get(), 0, "both may lie");
    network.send(4, 1, &forge.prepare(4, 0, 1, digest));
    network.run_ms(50);
    assert!(fetches.get() > 0);
}

#[test]
fn the_timer_of_a_view_runs_once_a_quorum_changes_to_it() {
    let mut network = seven(3);
    network.run_ms(300);
    for id in [0, 1, 3, 4, 5, 6] {
        network.kill(id);
    }
    let forge = network.forge();
    let change = |by| Message::ViewChange(forge.view_change(by, 1, None, Vec::new()));
    let overdue = |network: &PbftCluster| {
        let mut suspicions = network.node(2).suspicions.iter();
        suspicions.any(|it| it.reason == Reason::ViewChangeOverdue)
    };
    for by in [4, 5, 6] {
        network.send(by, 2, &change(by));
    }
    network.run_ms(20_000);
    assert_eq!(network.engine(2).status().view, 1, "replica 2 joins f+1 others");
    assert!(!overdue(&network), "the other three may not have heard of the change");
    network.send(3, 2, &change(3));
    network.run_until("the change to view 1 is overdue", overdue);
}
