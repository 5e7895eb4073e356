//! A replica's data is restored from a copy: the others notice, and nothing else looks the same to them.

use super::lone::{Lone, append, appended, at, entry};
use crate::common::cluster::RaftCluster;
use conclave_engines::engine::Engine;
use conclave_engines::raft::message::{Append, Message};
use conclave_protocol::types::{Sequence, Term};

fn halts(lines: &[String]) -> bool {
    matches!(lines, [line] if line.starts_with("halts") && line.contains("keep its data"))
}

fn decided(term: u64, index: u64) -> Message {
    Message::Decided { index: Sequence(index), entry: entry(term, index) }
}

#[test]
fn a_replica_stops_when_its_leader_executed_another_entry_than_it_did() {
    for message in [
        append(2, at(1, 2), &[2], 3),
        append(2, at(1, 1), &[1, 2, 2, 2], 3),
        append(2, at(2, 3), &[2], 3),
        append(2, at(2, 3), &[], 9),
        decided(2, 3),
    ] {
        let mut lone = Lone::with_log(3, 1, &[1, 1, 1], 3);
        let said = message.to_string();
        assert!(halts(&lone.hear(2, message)), "{said}");
        assert_eq!(lone.terms(), [1, 1, 1], "{said}");
    }
}

#[test]
fn a_replica_stops_at_a_contradiction_below_the_beginning_of_its_log() {
    let mut lone = Lone::with_log(3, 1, &[1; 16], 16);
    lone.restart();
    assert!(!halts(&lone.hear(2, append(2, at(1, 8), &[1], 9))));
    assert!(halts(&lone.hear(2, append(2, at(1, 9), &[2], 10))));
}

#[test]
fn a_replica_stops_when_two_leaders_of_one_term_made_different_entries() {
    let mut lone = Lone::with_log(3, 1, &[1, 1], 2);
    lone.restart();
    let (term, entries) = (Term(1), vec![entry(1, 77)]);
    let other = Append { term, previous: at(1, 1), entries, executed: Sequence(0) };
    assert!(halts(&lone.hear(2, Message::Append(other))));
}

/// Figure 8: the leader of term 4 commits entry 2 of term 2, and this replica learns that from a peer's ledger without
/// hearing of term 4. An APPEND of term 3 with another entry 2 is still in flight.
#[test]
fn a_deposed_leaders_entry_is_neither_acknowledged_nor_a_reason_to_stop() {
    let mut lone = Lone::with_log(5, 2, &[1, 2], 1);
    assert_eq!(lone.hear(2, decided(2, 2)), ["executes 2"]);
    for late in [append(3, at(1, 1), &[3], 1), append(3, at(3, 2), &[3], 1)] {
        let lines = lone.hear(4, late);
        assert!(matches!(&lines[..], [line] if line.starts_with("rejects r4")), "{lines:?}");
    }
    assert_eq!(lone.hear(1, append(4, at(2, 2), &[4], 2)), ["-> r1: APPENDED t4 through 3"]);
}

#[test]
fn fetched_entries_of_a_new_term_are_executed_only_after_a_comparison_of_histories() {
    for (term, is_same) in [(1, true), (2, false)] {
        let mut lone = Lone::with_log(3, 1, &[1; 16], 16);
        lone.restart();
        assert_eq!(lone.hear(2, decided(2, 17)), ["-> r2: FETCH after 15"]);
        assert!(lone.hear(2, decided(2, 18)).is_empty());
        assert_eq!(halts(&lone.hear(2, decided(term, 16))), !is_same);
        if is_same {
            assert_eq!(lone.hear(2, decided(2, 17)), ["executes 17", "executes 18"]);
        }
    }
}

#[test]
fn a_leader_notices_a_restored_follower_and_sends_it_the_entries_again() {
    for is_idle in [true, false] {
        let mut cluster = RaftCluster::new(3, 1);
        let leader = cluster.await_leader();
        let follower = (leader + 1) % 3;
        cluster.run_ms(100);
        let copy = cluster.nodes[&follower].disk.clone();
        for number in 1..=5 {
            cluster.ask(leader, 1, number);
            cluster.run_ms(20);
        }
        cluster.kill(follower);
        cluster.down.insert(follower, copy);
        if !is_idle {
            cluster.ask(leader, 1, 6);
        }
        cluster.start(follower);
        cluster.run_ms(200);
        assert_eq!(Vec::from_iter(cluster.suspects()), [follower]);
        assert_eq!(cluster.executed(follower), cluster.executed(leader));
    }
}

#[test]
fn a_refusal_that_is_older_than_an_acknowledgement_blames_nobody() {
    let mut lone = Lone::with_log(3, 1, &[1, 1], 0);
    let term = lone.lead();
    let refused = |previous, hint| Message::Refused {
        term: Term(term),
        previous: Sequence(previous),
        hint,
        decided: Sequence(0),
    };
    let blamed = |lone: &Lone| lone.replica.engine().peers_that_lost_entries().len();
    lone.hear(1, appended(term, 3));
    for previous in [2, 3, 3] {
        let lines = lone.hear(1, refused(previous, at(0, 0)));
        assert_eq!(lines, ["-> r1: APPEND t2 after 4@t2 entries=0 executed=3"]);
    }
    assert!(lone.hear(1, refused(4, at(term, 3))).is_empty());
    // The reply to the first question arrives again after a further acknowledgement and a second question.
    lone.ask(1, 1);
    lone.hear(1, appended(term, 4));
    let lines = lone.hear(1, refused(4, at(term, 3)));
    assert_eq!(lines, ["-> r1: APPEND t2 after 5@t2 entries=0 executed=4"]);
    lone.hear(1, refused(4, at(term, 3)));
    assert_eq!(blamed(&lone), 0);
    lone.hear(1, refused(5, at(term, 3)));
    assert_eq!(blamed(&lone), 1);
}
