//! Every message that names a term, with an earlier one: it changes nothing, although the current one would.

use super::lone::{Lone, append, appended, at, heartbeat};
use conclave_engines::engine::Engine;
use conclave_engines::raft::message::Message;
use conclave_protocol::types::{Sequence, Term};

/// The term of the replica under test.
const TERM: u64 = 5;

/// Follows r1, which has been silent for long enough that it would vote.
fn follower() -> Lone {
    let mut lone = Lone::with_log(3, TERM, &[1, 1], 0);
    lone.pass(500);
    lone
}

fn pre_candidate() -> Lone {
    let mut lone = follower();
    lone.pass_until("-> all: PRE-VOTE");
    lone
}

fn candidate() -> Lone {
    let mut lone = Lone::with_log(3, TERM - 1, &[1, 1], 0);
    lone.stand();
    lone
}

/// Has sent its first entry, which nobody has acknowledged.
fn new_leader() -> Lone {
    let mut lone = Lone::with_log(3, TERM - 1, &[1, 1], 0);
    lone.lead();
    lone
}

/// Waits for a follower to confirm a read.
fn reading_leader() -> Lone {
    let mut lone = new_leader();
    lone.hear(2, appended(TERM, 3));
    lone.read(1);
    lone
}

type Case = (fn() -> Lone, fn(u64) -> Message);

const CASES: [Case; 11] = [
    (follower, |term| append(term, at(1, 2), &[term], 2)),
    (follower, |term| heartbeat(term, 2)),
    (follower, |term| Message::TimeoutNow { term: Term(term) }),
    (follower, |term| Message::PreVote { term: Term(term), last: at(1, 9) }),
    (follower, |term| Message::RequestVote { term: Term(term), last: at(1, 9), transfer: false }),
    (follower, |term| Message::RequestVote { term: Term(term), last: at(1, 9), transfer: true }),
    (pre_candidate, |term| Message::PreVoted { term: Term(term) }),
    (candidate, |term| Message::Voted { term: Term(term) }),
    (new_leader, |term| appended(term, 3)),
    (new_leader, |term| Message::Refused {
        term: Term(term),
        previous: Sequence(2),
        hint: at(0, 0),
        decided: Sequence(0),
    }),
    (reading_leader, |term| Message::Alive {
        term: Term(term),
        round: 99,
        received: Sequence(3),
        decided: Sequence(3),
        checkpoint: None,
    }),
];

/// Whether a message makes the replica do more than tell its term.
fn has_effect(mut lone: Lone, message: Message) -> bool {
    let state = |lone: &Lone| {
        let engine = lone.replica.engine();
        (engine.to_string(), engine.lease_until_ms(), lone.journal.clone())
    };
    assert_eq!(lone.term(), TERM);
    let before = state(&lone);
    let lines = lone.hear(1, message);
    state(&lone) != before || lines.iter().any(|line| line != "-> r1: NEWER-TERM t5")
}

#[test]
fn a_message_of_an_earlier_term_has_no_effect() {
    for (replica, message) in CASES {
        assert!(has_effect(replica(), message(TERM)), "{}", message(TERM));
        for term in [TERM - 1, TERM - 3] {
            assert!(!has_effect(replica(), message(term)), "{}", message(term));
        }
    }
}

#[test]
fn only_news_of_a_later_term_deposes_a_leader() {
    for term in 1..=TERM + 1 {
        assert_eq!(has_effect(new_leader(), Message::NewerTerm { term: Term(term) }), term > TERM);
    }
}

#[test]
fn replies_of_an_earlier_term_do_not_keep_a_leader_in_office() {
    let mut lone = new_leader();
    for _ in 0..100 {
        lone.hear(1, appended(TERM - 1, 2));
        lone.pass(50);
    }
    assert_ne!(lone.role(), "leader");
}
