//! Learners and observers follow the log, grant votes, and count for nothing.

use super::governed::{Governed, TIMEOUT_MS, at, member};
use conclave_crypto::digest::digest;
use conclave_engines::engine::{Engine, Input};
use conclave_engines::raft::message::Message;
use conclave_protocol::roster::{Learner, LearnerStage};
use conclave_protocol::types::{ReadToken, Sequence, Term};

#[test]
fn a_learner_counts_for_no_commit_read_or_lease_and_keeps_no_leader_in_office() {
    let mut leader = Governed::leader(3);
    leader.admit(3, &[1]);
    leader.run(TIMEOUT_MS / 2, &[3]);
    let decided = leader.engine.status().decided;
    leader.ask();
    leader.input(Input::Read(ReadToken(1)));
    leader.run(50, &[3]);
    assert!(leader.has_sent(3, |message| matches!(message, Message::Append(_))));
    assert_eq!((leader.engine.status().decided, leader.reads_ready), (decided, 0));
    assert!(leader.engine.lease_until_ms() < leader.now_ms);
    leader.run(TIMEOUT_MS, &[3]);
    assert_ne!(leader.role(), "leader");
}

#[test]
fn the_checkpoints_of_learners_stop_no_leader() {
    let mut leader = Governed::leader(3);
    leader.admit(3, &[1]);
    leader.admit(4, &[1]);
    leader.checkpoint();
    let (term, height) = (leader.term(), leader.roster.height);
    let checkpoint = Some((height, digest("another state", &[])));
    let alive = Message::Alive { term, round: 1, received: height, decided: height, checkpoint };
    [3, 4, 1].into_iter().for_each(|id| leader.hear(id, alive.clone()));
    assert_eq!(leader.halted, None);
    leader.hear(2, alive);
    assert!(leader.halted.is_some());
}

#[test]
fn the_votes_of_learners_elect_nobody() {
    assert!(!Governed::follower(1, 3).win(&[3, 4]));
}

#[test]
fn a_leader_hands_over_to_no_learner() {
    let mut leader = Governed::leader(3);
    leader.admit(3, &[1]);
    leader.run(100, &[1, 3]);
    leader.input(Input::TransferLeadership);
    assert!(leader.has_sent(1, |message| matches!(message, Message::TimeoutNow { .. })));
}

#[test]
fn a_learner_never_stands_but_grants_its_vote() {
    let mut learner = Governed::follower(3, 3);
    assert!(!learner.win(&[0, 1, 2]));
    assert_eq!((learner.role(), learner.engine.status().primary), ("learner".into(), None));
    learner.hear(1, Message::RequestVote { term: Term(2), last: at(1, 3), transfer: false });
    assert!(learner.has_sent(1, |message| matches!(message, Message::Voted { .. })));
}

#[test]
fn a_learner_forwards_requests_to_the_leader() {
    let mut learner = Governed::follower(3, 3);
    learner.ask();
    assert!(learner.has_sent(0, |message| matches!(message, Message::Forward(_))));
}

#[test]
fn a_learner_is_ready_only_near_the_end_of_the_log() {
    assert!(!Governed::new(3, 3).engine.is_ready_to_vote());
    let mut learner = Governed::follower(3, 3);
    assert!(learner.engine.is_ready_to_vote());
    let (term, executed) = (Term(1), Sequence(500));
    learner.hear(0, Message::Heartbeat { term, executed, round: 1, agreed: None });
    assert!(!learner.engine.is_ready_to_vote());
}

#[test]
fn an_observer_reports_its_role() {
    let mut observer = Governed::follower(3, 3);
    observer.roster.learners.push(Learner { member: member(3), stage: LearnerStage::Observing });
    observer.publish();
    assert_eq!(observer.role(), "observer");
}
