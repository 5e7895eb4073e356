//! Consents, and the switch to cluster version 2.

use super::governed::{Governed, TIMEOUT_MS, at, members};
use conclave_engines::engine::{Engine, Input};
use conclave_engines::raft::message::Message;
use conclave_protocol::types::{ReplicaId, Sequence, Term};

#[test]
fn a_leader_switches_once_the_consents_are_complete_and_their_voters_are_heard() {
    let mut leader = Governed::new(0, 3);
    leader.consent();
    assert!(leader.win(&[1]));
    let mut forged = leader.consent_of(0);
    forged.value.replica = ReplicaId(1);
    leader.hear(1, Message::Consents(vec![forged, leader.consent_of(2)]));
    assert_eq!(leader.engine.consents().len(), 2);
    leader.run(TIMEOUT_MS, &[1]);
    assert!(!leader.has_sent_change(1), "replica 1 would not acknowledge it, and 2 is silent");
    leader.run(100, &[1, 2]);
    assert_eq!(leader.engine.status().epoch.0, 1);
}

#[test]
fn a_switch_travels_alone() {
    let mut leader = Governed::new(0, 3);
    leader.consent();
    leader.win(&[1]);
    leader.hear(1, Message::Consents(vec![leader.consent_of(1)]));
    leader.run(100, &[1]);
    leader.ask();
    leader.sent.clear();
    let (term, hint, decided) = (Term(1), at(0, 0), Sequence(0));
    leader.input(Input::Connected(ReplicaId(2)));
    leader.hear(2, Message::Refused { term, previous: Sequence(0), hint, decided });
    leader.hear(2, Message::Appended { term, through: Sequence(1) });
    let appends = leader.sent.iter().filter_map(|(_, message)| match message {
        Message::Append(it) => Some((
            it.previous.index.0,
            it.entries.len(),
            it.entries.iter().any(|entry| entry.batch.change.is_some()),
        )),
        _ => None,
    });
    let expected = [(0, 1, false), (1, 1, true), (2, 1, false)];
    assert_eq!(appends.collect::<Vec<_>>(), expected);
}

#[test]
fn without_consent_a_follower_journals_nothing_new_and_halts_only_at_a_decided_switch() {
    let mut follower = Governed::new(2, 3);
    follower.append(0, 1, at(0, 0), None, 0);
    let journal = follower.journal.clone();
    follower.sent.clear();
    follower.append(0, 1, at(1, 1), Some(follower.switch(&[0, 1])), 1);
    follower.hear(0, Message::Replicas { height: Sequence(9), members: members(&[0, 1, 2, 3]) });
    assert_eq!((&follower.journal, follower.sent.len(), &follower.halted), (&journal, 0, &None));
    follower.append(0, 1, at(1, 1), Some(follower.switch(&[0, 1])), 2);
    assert!(follower.halted.unwrap().contains("conclave-node consent 2"));
    assert_eq!(follower.journal, journal);
}

#[test]
fn a_leader_that_is_left_behind_hands_over_to_a_voter_that_has_consented() {
    let mut leader = Governed::new(0, 3);
    leader.win(&[1]);
    leader.hear(1, Message::Consents(vec![leader.consent_of(1), leader.consent_of(2)]));
    leader.run(TIMEOUT_MS + 100, &[1, 2]);
    assert!(!leader.has_sent_change(1));
    assert!(leader.sent.iter().any(|(_, it)| matches!(it, Message::TimeoutNow { .. })));
}

#[test]
fn consents_are_repeated_until_the_switch() {
    let is_consent = |message: &Message| matches!(message, Message::Consents(_));
    let mut waiting = Governed::new(1, 3);
    waiting.consent();
    waiting.sent.clear();
    waiting.wait(2 * TIMEOUT_MS);
    assert!(waiting.has_sent(0, is_consent));
    let mut switched = Governed::follower(1, 3);
    switched.wait(2 * TIMEOUT_MS);
    assert!(!switched.has_sent(0, is_consent));
}
