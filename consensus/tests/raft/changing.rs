//! Changes of voters and limits (thesis §4).

use super::governed::{Governed, TIMEOUT_MS, at, member, members, voters};
use crate::common::fixture::replica_key;
use conclave_crypto::digest::Digest;
use conclave_engines::engine::{Engine, Input};
use conclave_engines::raft::message::Message;
use conclave_protocol::message::{BatchChange, Checkpoint, CheckpointCertificate};
use conclave_protocol::types::{Epoch, ReadToken, ReplicaId, Sequence, Term};
use conclave_protocol::wire;
use std::sync::Arc;

#[test]
fn a_leader_holds_requests_and_appends_a_change_only_after_it_has_executed_its_log() {
    let mut leader = Governed::leader(3);
    leader.ask();
    let last = leader.engine.last();
    leader.offer(&[voters(&[0, 1])]);
    leader.ask();
    leader.acknowledge(&[1, 2]);
    assert_eq!(leader.engine.last(), last, "the last block may void the change");
    leader.execute();
    assert!(leader.has_sent_change(1));
    assert_eq!(leader.engine.last().index, last.index.plus(2), "the request follows at once");
}

#[test]
fn a_change_that_the_last_block_voids_is_not_appended() {
    let mut leader = Governed::leader(3);
    leader.ask();
    leader.offer(&[voters(&[0, 1])]);
    leader.acknowledge(&[1, 2]);
    leader.offer(&[]);
    leader.run(100, &[1, 2]);
    assert!(!leader.has_sent_change(1));
}

/// Replica 1 of five voters, whose log ends with the removal of replica 4.
fn follower_with_removal() -> Governed {
    let mut follower = Governed::follower(1, 5);
    follower.append(0, 1, at(1, 2), Some(BatchChange::Configure(voters(&[0, 1, 2, 3]))), 2);
    follower
}

#[test]
fn a_change_is_in_force_when_it_is_appended_also_after_a_start() {
    let mut follower = follower_with_removal();
    assert!(!follower.win(&[2, 4]));
    follower.restart();
    assert!(!follower.win(&[2, 4]));
    assert!(follower.win(&[2, 3]));
}

#[test]
fn the_voters_of_an_overwritten_change_count_no_longer() {
    let mut follower = Governed::follower(1, 3);
    follower.append(0, 1, at(1, 2), Some(BatchChange::Configure(voters(&[0, 1, 2, 3]))), 2);
    follower.append(2, 2, at(1, 2), None, 2);
    assert!(!follower.peer_ids().contains(&3));
    assert!(follower.win(&[2]), "two of three are a majority again");
}

#[test]
fn the_voters_are_journaled_with_the_base_of_the_log() {
    let mut follower = Governed::follower(1, 3);
    follower.append(0, 1, at(1, 2), Some(BatchChange::Configure(voters(&[0, 2]))), 3);
    follower.execute();
    follower.checkpoint();
    follower.restart();
    assert_eq!(follower.engine.status().stable, Sequence(3));
    let mut promoted = Governed::follower(3, 3);
    promoted.append(0, 1, at(1, 2), Some(BatchChange::Configure(voters(&[0, 1, 2, 3]))), 3);
    promoted.execute();
    promoted.checkpoint();
    promoted.restart();
    assert_eq!((follower.role(), promoted.role()), ("observer".into(), "follower".into()));
}

#[test]
fn an_installed_state_brings_its_voters_and_its_epoch() {
    let mut joiner = Governed::new(7, 3);
    joiner.consent();
    let switched = joiner.roster.configuration.after(&joiner.switch(&[0, 1]));
    joiner.roster.configuration =
        Arc::new(switched.after(&BatchChange::Configure(voters(&[5, 6, 7]))));
    (joiner.roster.height, joiner.roster.epoch) = (Sequence(64), Epoch(9));
    joiner.publish();
    let (epoch, height, zero) = (Epoch(9), Sequence(64), Digest::ZERO);
    let checkpoint = Checkpoint { epoch, height, header: zero, state_root: zero };
    let certificate = CheckpointCertificate { checkpoint, signatures: Vec::new() };
    joiner.input(Input::Installed { certificate, next: epoch, proof: wire::encode(&Term(4)) });
    joiner.append(5, 4, at(4, 64), None, 65);
    assert_eq!(joiner.commits[0].epoch, epoch);
    joiner.execute();
    assert_eq!(joiner.peer_ids(), [5, 6, 7]);
    assert!(!joiner.win(&[0, 1, 2]));
    assert!(joiner.win(&[6]));
    joiner.restart();
    assert_eq!(joiner.role(), "follower");
}

#[test]
fn a_leader_hands_over_before_its_own_removal_or_rotation() {
    let mut rotation = voters(&[0, 1, 2]);
    rotation.members[0].key = replica_key(9).public();
    for change in [voters(&[1, 2]), rotation] {
        let mut leader = Governed::leader(3);
        leader.offer(&[change]);
        leader.run(100, &[1, 2]);
        assert!(leader.sent.iter().any(|(_, it)| matches!(it, Message::TimeoutNow { .. })));
        leader.run(TIMEOUT_MS, &[1, 2]);
        let last = leader.engine.last();
        leader.ask();
        assert!(leader.engine.last() > last, "it serves again while no successor takes over");
        assert!(!leader.has_sent_change(1));
    }
}

#[test]
fn the_only_voter_orders_its_own_rotation() {
    let mut leader = Governed::leader(1);
    let mut rotation = voters(&[0]);
    rotation.members[0].key = replica_key(9).public();
    leader.offer(&[rotation.clone()]);
    leader.run(20, &[]);
    assert_eq!(leader.engine.membership().members, rotation.members);
}

#[test]
fn a_voter_is_sent_its_removal_only_once_that_is_executed() {
    let mut leader = Governed::leader(4);
    leader.offer(&[voters(&[0, 1, 2])]);
    leader.wait(10);
    leader.input(Input::Connected(ReplicaId(3)));
    assert!(leader.has_sent_change(1) && !leader.has_sent_change(3));
    leader.acknowledge(&[1]);
    leader.execute();
    assert!(leader.has_sent_change(3));
}

#[test]
fn a_change_waits_until_a_majority_of_its_voters_is_heard_and_holds_no_request_up() {
    let mut leader = Governed::leader(3);
    leader.run(TIMEOUT_MS, &[1]);
    leader.offer(&[voters(&[0, 2])]);
    leader.ask();
    leader.run(TIMEOUT_MS, &[1]);
    assert!(!leader.has_sent_change(2));
    assert_eq!(leader.engine.status().pending, 0);
    leader.run(20, &[1, 2]);
    assert_eq!(leader.voter_ids(), [0, 2]);
}

#[test]
fn a_replacement_removes_a_silent_voter_first_and_a_live_one_last() {
    for (live, first) in [(&[1, 3][..], &[0, 1][..]), (&[1, 2, 3], &[0, 1, 2, 3])] {
        let mut leader = Governed::leader(3);
        leader.admit(3, &[1]);
        leader.run(TIMEOUT_MS, live);
        leader.offer(&[voters(&[0, 1, 2, 3]), voters(&[0, 1])]);
        leader.run(30, live);
        assert_eq!(leader.voter_ids(), first);
    }
}

#[test]
fn a_promotion_waits_until_a_majority_has_stored_the_learner() {
    let mut leader = Governed::leader(3);
    leader.admit(3, &[1, 2]);
    leader.offer(&[voters(&[0, 1, 2, 3])]);
    leader.acknowledge(&[1, 2, 3]);
    leader.store_list(&[3]);
    assert!(
        leader.has_sent(
            1,
            |it| matches!(it, Message::Replicas { members, .. } if members.len() == 4)
        )
    );
    assert!(!leader.has_sent_change(1));
    leader.store_list(&[1]);
    assert!(leader.has_sent_change(1));
}

#[test]
fn a_replica_journals_the_newest_list_and_passes_it_on() {
    let mut follower = Governed::follower(1, 3);
    follower.hear(0, Message::Replicas { height: Sequence(9), members: members(&[0, 1, 2, 3]) });
    follower.hear(2, Message::Replicas { height: Sequence(5), members: members(&[0, 1, 2]) });
    follower.restart();
    assert_eq!(follower.peer_ids(), [0, 1, 2, 3]);
    follower.wait(2 * TIMEOUT_MS);
    let has_it = |it: &Message| matches!(it, Message::Replicas { members, .. } if members.contains(&member(3)));
    assert!(follower.has_sent(2, has_it), "without a leader, nobody else tells replica 2");
}

#[test]
fn a_leaver_stays_a_peer_until_it_knows_of_its_removal() {
    let mut leader = Governed::leader(3);
    leader.offer(&[voters(&[0, 1])]);
    leader.run(10 * TIMEOUT_MS, &[1]);
    assert_eq!((leader.voter_ids(), leader.peer_ids()), (vec![0, 1], vec![0, 1, 2]));
    assert!(
        leader.has_sent(
            2,
            |it| matches!(it, Message::Replicas { members, .. } if members.len() == 2)
        )
    );
    leader.store_list(&[2]);
    leader.run(4 * TIMEOUT_MS, &[1]);
    assert_eq!(leader.peer_ids(), [0, 1]);
}

#[test]
fn a_replica_that_a_newer_list_lacks_leaves_for_good() {
    let mut leaver = Governed::follower(2, 3);
    leaver.hear(0, Message::Replicas { height: Sequence(9), members: members(&[0, 1]) });
    assert_eq!(leaver.role(), "observer", "it still answers the requests that it forwarded");
    assert!(!leaver.win(&[0, 1]));
    assert_eq!(leaver.role(), "removed");
    leaver.restart();
    assert!(!leaver.win(&[0, 1]));
    assert_eq!(leaver.role(), "removed");
}

#[test]
fn a_lease_lasts_by_the_shortest_timeout_that_was_ever_in_force() {
    let lease_ms = |leader: &Governed| leader.engine.lease_until_ms() - leader.now_ms;
    let mut leader = Governed::leader(3);
    let mut raised = voters(&[0, 1, 2]);
    raised.limits.view_change_timeout_ms *= 20;
    leader.offer(&[raised]);
    leader.run(100, &[1, 2]);
    assert_eq!(leader.engine.status().epoch, Epoch(2));
    leader.input(Input::Read(ReadToken(1)));
    leader.acknowledge(&[1, 2]);
    assert!((1..TIMEOUT_MS / 2).contains(&lease_ms(&leader)), "{}", lease_ms(&leader));
}

#[test]
fn batches_after_a_change_of_limits_keep_the_new_ones() {
    let mut leader = Governed::leader(3);
    leader.ask();
    let mut lowered = voters(&[0, 1, 2]);
    lowered.limits.batch_requests_max = 1;
    leader.offer(&[lowered]);
    (0..3).for_each(|_| leader.ask());
    leader.run(100, &[1, 2]);
    let mut batches = leader.sent.iter().flat_map(|(_, message)| match message {
        Message::Append(append) => append.entries.as_slice(),
        _ => &[],
    });
    assert!(batches.all(|entry| entry.batch.requests.len() <= 1));
    assert_eq!(leader.engine.status().pending, 0);
}

#[test]
fn the_requests_of_a_revoked_key_leave_the_queue() {
    let mut follower = Governed::follower(1, 3);
    follower.ask();
    assert_eq!(follower.engine.status().pending, 1);
    follower.roster.senders = Arc::default();
    follower.publish();
    assert_eq!(follower.engine.status().pending, 0);
}

#[test]
fn a_rotation_waits_until_a_majority_of_the_other_voters_has_stored_the_key() {
    let mut leader = Governed::leader(3);
    let mut rotation = voters(&[0, 1, 2]);
    rotation.members[2].key = replica_key(9).public();
    leader.ask();
    leader.run(20, &[2]);
    leader.offer(&[rotation]);
    leader.run(100, &[2]);
    assert!(!leader.has_sent_change(2), "without the leader, replica 1 would refuse the new key");
    leader.run(20, &[1, 2]);
    assert!(leader.has_sent_change(2));
}
