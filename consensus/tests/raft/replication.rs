//! §5.3, §5.5, §7 and §8. Quotations are the paper's.

use super::lone::{Lone, append, appended, at, entry, heartbeat};
use conclave_crypto::digest::Digest;
use conclave_engines::engine::Engine;
use conclave_engines::raft::message::Message;
use conclave_engines::request_verifier::RequestVerifier;
use conclave_protocol::message::SignedRequest;
use conclave_protocol::types::{Sequence, Term};

/// A leader of three whose followers have the first entry of its term.
fn leader() -> Lone {
    let mut lone = Lone::new(3);
    assert_eq!(lone.lead(), 1);
    assert_eq!(lone.hear(1, appended(1, 1)), ["executes 1"]);
    lone.hear(2, appended(1, 1));
    lone
}

#[test]
fn the_leader_appends_a_command_and_sends_it_to_all_in_parallel() {
    let mut lone = leader();
    assert_eq!(lone.ask(1, 1), ["-> all: APPEND t1 after 1@t1 entries=1 executed=1"]);
    assert_eq!(lone.terms(), [1, 1]);
}

#[test]
fn an_entry_is_committed_once_it_is_on_a_majority_and_so_are_all_before_it() {
    let mut lone = Lone::with_log(5, 1, &[1, 1], 0);
    assert_eq!(lone.lead(), 2);
    assert!(lone.hear(1, appended(2, 3)).is_empty(), "two of five");
    let lines = lone.hear(2, appended(2, 3));
    assert_eq!(lines, ["executes 1", "executes 2", "executes 3"]);
}

#[test]
fn half_of_an_even_cluster_commits_nothing() {
    let mut lone = Lone::new(4);
    lone.lead();
    assert!(lone.hear(1, appended(1, 1)).is_empty());
    assert_eq!(lone.hear(2, appended(1, 1)), ["executes 1"]);
}

#[test]
fn several_appends_are_on_their_way_at_once() {
    let mut lone = leader();
    // A batch leaves beside others when it holds as many requests as they do together.
    let lines: Vec<String> = (1..=8).flat_map(|number| lone.ask(1, number)).collect();
    assert_eq!(lines.iter().filter(|line| line.starts_with("-> all: APPEND t1")).count(), 4);
    assert_eq!((lone.last(), lone.decided()), (5, 1));
}

#[test]
fn a_slow_follower_does_not_delay_the_others() {
    let mut lone = Lone::new(3);
    lone.lead();
    for index in 1..100 {
        let lines = lone.hear(1, appended(1, index));
        assert_eq!(lines[0], format!("executes {index}"));
        lone.ask(1, index);
    }
}

#[test]
fn the_leader_includes_what_it_has_executed_in_later_messages() {
    let mut lone = leader();
    let lines = lone.pass(60);
    assert_eq!(lines, ["-> all: HEARTBEAT t1 executed=1 round=1"]);
    assert_eq!(lone.ask(1, 1), ["-> all: APPEND t1 after 1@t1 entries=1 executed=1"]);
}

#[test]
fn a_follower_applies_in_log_order_what_it_learns_is_committed() {
    let mut lone = Lone::with_log(3, 1, &[1, 1, 1], 0);
    assert_eq!(lone.hear(1, heartbeat(1, 2))[..2], ["executes 1", "executes 2"]);
    assert_eq!(lone.hear(1, heartbeat(1, 3))[..1], ["executes 3"]);
}

#[test]
fn a_follower_without_the_previous_entry_refuses_an_append() {
    let mut lone = Lone::with_log(3, 1, &[1, 1], 0);
    lone.pass(500);
    let lines = lone.hear(2, append(3, at(2, 2), &[3], 0));
    assert_eq!(lines, ["-> r2: REFUSED t3 lacks 2, has 2@t1"]);
    let lines = lone.hear(2, append(3, at(2, 9), &[3], 0));
    assert_eq!(lines, ["-> r2: REFUSED t3 lacks 9, has 2@t1"]);
    assert_eq!(lone.terms(), [1, 1]);
}

#[test]
fn conflicting_entries_are_overwritten_and_all_that_follow_them() {
    let mut lone = Lone::with_log(3, 1, &[1, 1, 1, 1], 1);
    let lines = lone.hear(2, append(2, at(1, 1), &[1, 2], 0));
    assert_eq!(lines, ["-> r2: APPENDED t2 through 3"]);
    assert_eq!(lone.terms(), [1, 1, 2]);
    lone.restart();
    assert_eq!(lone.last(), 3, "what was overwritten does not come back");
}

#[test]
fn a_follower_ignores_entries_that_it_already_holds() {
    // §5.5: "Raft RPCs are idempotent".
    let mut lone = Lone::with_log(3, 1, &[1, 1, 1], 0);
    let before = lone.journal.clone();
    for _ in 0..2 {
        let lines = lone.hear(1, append(1, at(1, 1), &[1], 0));
        assert_eq!(lines, ["-> r1: APPENDED t1 through 2"]);
    }
    assert_eq!((lone.last(), &lone.journal), (3, &before));
}

#[test]
fn a_leader_never_overwrites_its_own_log() {
    let mut lone = leader();
    let lines = lone.hear(1, append(1, at(0, 0), &[1, 1], 0));
    assert_eq!(lines, ["rejects r1: against the protocol: a second leader in one term"]);
    assert_eq!((lone.role().as_str(), lone.last()), ("leader", 1));
}

#[test]
fn the_leader_repeats_unacknowledged_entries_after_ever_longer_pauses() {
    let mut lone = leader();
    lone.ask(1, 1);
    lone.hear(1, appended(1, 2));
    let mut repeated = 0;
    // On a slow link they may still be on their way, and a copy would delay the next ones.
    for _ in 0..200 {
        lone.pass(50);
        let (received, decided) = (Sequence(1), Sequence(1));
        let checkpoint = None;
        let alive = Message::Alive { term: Term(1), round: 0, received, decided, checkpoint };
        let lines = lone.hear(2, alive);
        repeated += lines.iter().filter(|line| line.contains("after 1@t1")).count();
    }
    assert!((5..=8).contains(&repeated), "{repeated} times in ten seconds");
}

#[test]
fn the_leader_does_not_take_an_outage_for_a_slow_link() {
    let mut lone = leader();
    lone.ask(1, 1);
    for _ in 0..400 {
        lone.hear(1, appended(1, 2));
        lone.pass(50);
    }
    lone.hear(2, appended(1, 2));
    lone.ask(1, 2);
    lone.pass(300);
    let (received, decided) = (Sequence(2), Sequence(2));
    let alive = Message::Alive { term: Term(1), round: 0, received, decided, checkpoint: None };
    let lines = lone.hear(2, alive);
    assert!(lines.iter().any(|line| line.starts_with("-> r2: APPEND t1 after 2@t1")), "{lines:?}");
}

#[test]
fn a_lost_acknowledgement_is_asked_for() {
    let mut lone = leader();
    lone.ask(1, 1);
    lone.pass(100);
    let (received, decided) = (Sequence(2), Sequence(1));
    let alive = Message::Alive { term: Term(1), round: 0, received, decided, checkpoint: None };
    let lines = lone.hear(2, alive);
    assert_eq!(lines, ["-> r2: APPEND t1 after 2@t1 entries=0 executed=1"]);
}

#[test]
fn an_append_that_overtakes_another_waits_for_it() {
    let mut lone = Lone::with_log(3, 1, &[1], 0);
    assert!(lone.hear(1, append(1, at(1, 3), &[1], 0)).is_empty());
    assert!(lone.hear(1, append(1, at(1, 2), &[1], 0)).is_empty());
    let lines = lone.hear(1, append(1, at(1, 1), &[1], 0));
    let through = |index| format!("-> r1: APPENDED t1 through {index}");
    assert_eq!(lines, [through(2), through(3), through(4)]);
    assert!(lone.hear(1, append(1, at(1, 6), &[1], 0)).is_empty());
    assert_eq!(lone.pass(50), ["-> r1: REFUSED t1 lacks 6, has 4@t1"], "one APPEND is lost");
}

#[test]
fn each_server_compacts_its_own_log_up_to_what_its_ledger_holds() {
    // §7; a checkpoint is due at height 16.
    let mut lone = Lone::with_log(3, 1, &[1; 20], 0);
    let lines = lone.hear(1, heartbeat(1, 18));
    assert!(lines.contains(&"stable 16".to_owned()), "{lines:?}");
    assert!(!lines.contains(&"executes 19".to_owned()), "it covers committed entries only");
    assert_eq!(lone.terms().len(), 4);
    lone.restart();
    assert_eq!((lone.last(), lone.decided()), (20, 16));
    // "to support the AppendEntries consistency check for the first log entry following the snapshot".
    let lines = lone.hear(1, append(1, at(1, 16), &[1], 0));
    assert_eq!(lines, ["-> r1: APPENDED t1 through 17"]);
}

#[test]
fn a_follower_sends_its_clients_requests_to_the_leader() {
    let mut lone = Lone::new(3);
    assert!(lone.ask(1, 1).is_empty(), "there is no leader yet");
    let lines = lone.hear(2, heartbeat(1, 0));
    assert_eq!(lines[0], "-> r2: FORWARD requests=1");
    assert_eq!(lone.ask(1, 2), ["-> r2: FORWARD requests=1"]);
}

#[test]
fn requests_need_no_signature() {
    let cluster = Digest::ZERO;
    let request = crate::common::fixture::request(&cluster, 1, 1);
    let unsigned = [0; 64].into();
    let unsigned = SignedRequest::from_parts(request.bytes().to_vec(), unsigned).unwrap();
    let verifier = Lone::new(3).replica.engine().decode_context().verifier;
    assert_eq!(verifier.verify_each(&[&unsigned, &unsigned], &cluster), [true, true]);
    assert!(
        RequestVerifier::default().verify(&unsigned, &cluster).is_err(),
        "PBFT needs a signature"
    );
}

#[test]
fn a_decided_request_is_ordered_again_only_when_its_client_has_no_answer() {
    let mut lone = Lone::new(1);
    lone.pass(10);
    assert_eq!(lone.ask(1, 1), ["executes 2"]);
    assert!(lone.ask(1, 1).is_empty());
    assert_eq!(lone.ask_unanswered(1, 1), ["executes 3"]);
}

#[test]
fn a_read_waits_for_the_first_entry_of_the_term_and_for_a_majority() {
    let mut lone = Lone::with_log(3, 1, &[1, 1], 2);
    assert_eq!(lone.lead(), 2);
    assert!(lone.read(7).is_empty(), "what is committed is not known yet");
    let lines = lone.hear(1, appended(2, 3));
    assert_eq!(lines, ["executes 3", "-> all: HEARTBEAT t2 executed=2 round=1"]);
    assert!(lone.read(8).is_empty());
    assert!(lone.read(9).is_empty());
    assert!(lone.hear(1, answer(2, 0)).is_empty(), "an answer to an earlier heartbeat");
    let lines = lone.hear(1, answer(2, 1));
    assert_eq!(lines, ["read 7 at 3", "-> all: HEARTBEAT t2 executed=3 round=2"]);
    assert_eq!(lone.hear(2, answer(2, 2)), ["read 8 at 3", "read 9 at 3"], "one round serves both");
}

fn answer(term: u64, round: u64) -> Message {
    let (received, decided) = (Sequence(3), Sequence(3));
    Message::Alive { term: Term(term), round, received, decided, checkpoint: None }
}

#[test]
fn a_replica_that_does_not_lead_or_no_longer_leads_serves_no_read() {
    let mut lone = Lone::new(3);
    assert_eq!(lone.read(1), ["no read 1"]);
    lone.lead();
    lone.hear(1, appended(1, 1));
    lone.read(2);
    lone.read(3);
    let lines = lone.hear(2, heartbeat(2, 0));
    assert_eq!(lines[..2], ["no read 2", "no read 3"]);
}

/// Under load, the leader's log would have moved on again by the time that a timer ends.
#[test]
fn a_follower_that_has_fetched_all_from_anybody_tells_its_leader_at_once() {
    let mut lone = Lone::with_log(3, 1, &[1], 1);
    lone.hear(1, heartbeat(1, 3));
    let decided = |index| Message::Decided { index: Sequence(index), entry: entry(1, index) };
    assert_eq!(lone.hear(2, decided(2)), ["executes 2"]);
    assert_eq!(lone.hear(2, decided(3)), ["-> r1: FETCH after 3", "executes 3"]);
    assert_eq!(lone.hear(2, decided(4)), ["executes 4"]);
}
