//! Tests of a replica that alone heard a quorum of SUSPECTs, and left a view in which the others stay; and of one that
//! hears of a new view long after the others.

#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use crate::common;

use common::cluster::PbftCluster;
use conclave_engines::engine::Engine;
use conclave_engines::pbft::message::Message;
use conclave_protocol::types::{Epoch, View};

fn view(network: &PbftCluster, id: u16) -> u64 {
    network.engine(id).status().view
}

/// Replicas 1 and 2 suspect the primary of view 0, and replica 3 alone hears of it.
fn left_behind(seed: u64) -> PbftCluster {
    let mut network = PbftCluster::new(4, seed);
    network.run_ms(300);
    for from in [1, 2] {
        network.send(from, 3, &Message::Suspect { epoch: Epoch(0), view: View(0) });
    }
    network.run_until("replica 3 leaves the view", |network| view(network, 3) == 1);
    network.run_ms(100);
    assert_eq!([0, 1, 2].map(|id| view(&network, id)), [0; 3], "replica 3 leaves the view alone");
    network
}

#[test]
fn the_ledger_of_a_replica_alone_in_a_later_view_follows_within_two_seconds() {
    let mut network = left_behind(1);
    for number in 1..=20 {
        network.ask(0, 1, number);
        network.run_ms(150);
    }
    network.run_ms(2_000);
    assert_eq!(network.node(3).requests_executed(), 20, "{}", network.describe());
    assert_eq!((view(&network, 0), view(&network, 3)), (0, 1), "replica 3 is still alone");
}

#[test]
fn when_one_more_replica_fails_the_others_join_the_lone_one_after_one_timeout() {
    let mut network = left_behind(2);
    network.kill(2);
    network.ask_all(1, 1);
    let timeout_ms = network.genesis.limits.view_change_timeout_ms;
    network.run_ms(timeout_ms + 500);
    assert!([0, 1, 3].iter().all(|id| view(&network, *id) == 1), "{}", network.describe());
    assert!(
        [0, 1, 3].iter().all(|id| network.node(*id).requests_executed() == 1),
        "{}",
        network.describe()
    );
}

/// All change to view 1 with a request that is prepared and not decided, and replica 3 misses every
/// message of this kind for longer than the longest timeout.
fn late(seed: u64, missed: fn(&Message) -> bool) {
    let mut network = PbftCluster::new(4, seed);
    let until = 300 + 10 * network.genesis.limits.view_change_timeout_ms;
    network.filter = Some(Box::new(move |now, _, to, message| {
        let undecided = matches!(message, Message::Commit(vote) if vote.statement.view == View(0));
        !undecided && (now >= until || to != 3 || !missed(message))
    }));
    network.run_ms(300);
    network.ask(1, 1, 1);
    network.run_ms(50);
    for (from, to) in [(1, 0), (2, 0), (2, 1), (3, 1), (1, 2), (3, 2), (1, 3), (2, 3)] {
        network.send(from, to, &Message::Suspect { epoch: Epoch(0), view: View(0) });
    }
    network.run_until("the others are in view 1", |network| {
        [0, 1, 2].iter().all(|id| {
            let status = network.engine(*id).status();
            status.view == 1 && status.normal
        })
    });
    while network.now < until {
        network.run_ms(100);
        assert_eq!(view(&network, 3), 1, "replica 3 waits for the others in view 1");
    }
    network.run_until("replica 3 votes in view 1", |network| network.engine(3).status().normal);
    // Had replica 3 gone on to a later view alone, nothing would have shown it until now.
    network.kill(0);
    network.ask_all(1, 2);
    network.run_until("the three that are left execute the request", |network| {
        [1, 2, 3].iter().all(|id| network.node(*id).requests_executed() == 2)
    });
    assert_eq!([1, 2, 3].map(|id| view(&network, id)), [1; 3], "{}", network.describe());
}

#[test]
fn a_replica_that_hears_late_of_a_new_view_stays_with_the_others() {
    late(3, |message| matches!(message, Message::NewView(_)));
}

#[test]
fn a_replica_that_decides_the_batches_of_a_new_view_late_stays_with_the_others() {
    late(4, |message| {
        matches!(message, Message::Commit(_) | Message::Decided(_) | Message::Stable(_))
    });
}
