//! §5.1, §5.2, §5.4.1 and the rules for elections beyond the paper. Quotations are the paper's.

use super::lone::{Lone, append, at, heartbeat, vote_request};
use conclave_engines::raft::message::Message;
use conclave_protocol::types::{ReplicaId, Sequence, Term};

#[test]
fn when_servers_start_up_they_begin_as_followers() {
    let lone = Lone::new(3);
    assert_eq!((lone.role().as_str(), lone.term()), ("follower", 0));
}

#[test]
fn a_server_remains_in_follower_state_as_long_as_it_hears_a_leader() {
    let mut lone = Lone::new(3);
    for _ in 0..50 {
        lone.hear(1, heartbeat(1, 0));
        assert!(lone.pass(400).is_empty());
    }
    assert_eq!(lone.role(), "follower");
}

#[test]
fn a_follower_that_hears_nobody_begins_an_election() {
    let mut lone = Lone::new(5);
    lone.pass_until("-> all: PRE-VOTE t0 last=0@t0");
    assert!(lone.hear(1, Message::PreVoted { term: Term(0) }).is_empty());
    // "a follower increments its current term and transitions to candidate state. It then votes for
    // itself and issues RequestVote RPCs in parallel to each of the other servers in the cluster."
    let lines = lone.hear(2, Message::PreVoted { term: Term(0) });
    assert_eq!(lines, ["-> all: REQUEST-VOTE t1 last=0@t0"]);
    assert_eq!(lone.role(), "candidate");
    assert!(lone.hear(3, vote_request(1, at(0, 9))).is_empty(), "a candidate votes for itself");
}

#[test]
fn a_candidate_wins_by_the_votes_of_a_majority_for_the_same_term() {
    let mut lone = Lone::new(5);
    let term = lone.stand();
    lone.hear(1, Message::Voted { term: Term(term) });
    lone.hear(1, Message::Voted { term: Term(term) });
    lone.hear(2, Message::Voted { term: Term(term - 1) });
    assert_eq!(lone.role(), "candidate", "a vote counts once, and in its term");
    // "It then sends heartbeat messages to all of the other servers to establish its authority".
    let lines = lone.hear(3, Message::Voted { term: Term(term) });
    assert_eq!(lines, ["-> all: APPEND t1 after 0@t0 entries=1 executed=0"]);
    assert_eq!(lone.role(), "leader");
}

#[test]
fn in_an_even_cluster_half_of_the_votes_do_not_elect_a_leader() {
    let mut lone = Lone::new(4);
    lone.pass_until("-> all: PRE-VOTE");
    assert!(lone.hear(1, Message::PreVoted { term: Term(0) }).is_empty());
    assert_eq!(lone.hear(2, Message::PreVoted { term: Term(0) }).len(), 1);
    assert!(lone.hear(1, Message::Voted { term: Term(1) }).is_empty());
    assert_eq!(lone.role(), "candidate");
    lone.hear(2, Message::Voted { term: Term(1) });
    assert_eq!(lone.role(), "leader");
}

#[test]
fn a_replica_alone_leads_at_once() {
    let mut lone = Lone::new(1);
    assert_eq!(lone.pass(10), ["executes 1"]);
    assert_eq!(lone.ask(1, 1), ["executes 2"]);
}

#[test]
fn each_server_votes_for_at_most_one_candidate_in_a_term_first_come_first_served() {
    let mut lone = Lone::new(3);
    lone.pass(500);
    assert_eq!(lone.hear(1, vote_request(4, at(0, 0))), ["-> r1: VOTED t4"]);
    assert!(lone.hear(2, vote_request(4, at(0, 0))).is_empty());
    assert_eq!(lone.hear(1, vote_request(4, at(0, 0))), ["-> r1: VOTED t4"], "the answer was lost");
    lone.restart();
    lone.pass(500);
    assert!(lone.hear(2, vote_request(4, at(0, 0))).is_empty(), "a vote survives a crash");
    assert_eq!(lone.hear(2, vote_request(5, at(0, 0))), ["-> r2: VOTED t5"]);
}

#[test]
fn a_voter_denies_its_vote_if_its_own_log_is_more_up_to_date() {
    // "If the logs have last entries with different terms, then the log with the later term is more
    // up-to-date. If the logs end with the same term, then whichever log is longer".
    for (last, granted) in
        [(at(2, 3), true), (at(2, 4), true), (at(3, 1), true), (at(2, 2), false), (at(1, 9), false)]
    {
        let mut lone = Lone::with_log(3, 2, &[1, 2, 2], 0);
        lone.pass(500);
        let pre_vote = lone.hear(2, Message::PreVote { term: Term(2), last });
        assert_eq!(pre_vote.len(), usize::from(granted), "{last}");
        let vote = lone.hear(2, vote_request(9, last));
        assert_eq!(vote.len(), usize::from(granted), "{last}");
        assert_eq!(lone.term(), 9, "the term is the larger one in any case");
    }
}

#[test]
fn a_smaller_term_is_updated_to_the_larger_one() {
    let mut lone = Lone::new(3);
    lone.hear(1, heartbeat(7, 0));
    assert_eq!(lone.term(), 7);
    lone.restart();
    assert_eq!(lone.term(), 7, "durably");
}

#[test]
fn a_candidate_or_leader_whose_term_is_out_of_date_becomes_a_follower() {
    let mut candidate = Lone::new(3);
    candidate.stand();
    candidate.hear(1, Message::NewerTerm { term: Term(5) });
    assert_eq!((candidate.role().as_str(), candidate.term()), ("follower", 5));
    let mut leader = Lone::new(3);
    leader.lead();
    leader.hear(1, Message::Appended { term: Term(5), through: Default::default() });
    assert_eq!((leader.role().as_str(), leader.term()), ("follower", 5));
}

#[test]
fn a_request_with_a_stale_term_is_answered_with_the_own_one() {
    let mut lone = Lone::new(3);
    lone.hear(1, heartbeat(5, 0));
    lone.pass(500);
    let stale = [
        heartbeat(4, 0),
        append(4, at(0, 0), &[4], 0),
        vote_request(4, at(4, 9)),
        Message::PreVote { term: Term(4), last: at(4, 9) },
        Message::TimeoutNow { term: Term(4) },
    ];
    for message in stale {
        let said = message.to_string();
        assert_eq!(lone.hear(2, message), ["-> r2: NEWER-TERM t5"], "{said}");
    }
}

#[test]
fn a_candidate_recognizes_a_leader_of_its_term_and_no_earlier_one() {
    let mut lone = Lone::new(3);
    let term = lone.stand();
    assert_eq!(lone.hear(1, heartbeat(term - 1, 0)), ["-> r1: NEWER-TERM t1"]);
    assert_eq!(lone.role(), "candidate", "it rejects the message and continues");
    lone.hear(1, heartbeat(term, 0));
    assert_eq!(lone.role(), "follower");
}

#[test]
fn after_a_split_vote_a_candidate_begins_a_new_term() {
    let mut lone = Lone::new(3);
    assert_eq!(lone.stand(), 1);
    let waited = lone.pass_until("-> all: PRE-VOTE t1");
    assert!((500..=1_000).contains(&waited), "its timer began with the election: {waited}");
    lone.hear(1, Message::PreVoted { term: Term(1) });
    assert_eq!(lone.term(), 2);
}

#[test]
fn a_term_that_nobody_can_win_is_given_up_after_the_plain_timeout() {
    for (replicas, rivals, is_lost) in
        [(2, 1, true), (3, 1, false), (3, 2, true), (5, 2, false), (5, 3, true)]
    {
        let mut lone = Lone::new(replicas);
        // Terms in vain double the timeout.
        let term = (0..8).map(|_| lone.stand()).last().unwrap();
        for rival in 1..=rivals {
            assert!(lone.hear(rival, vote_request(term, at(0, 0))).is_empty());
        }
        let waited = lone.pass_until("-> all: PRE-VOTE");
        assert_eq!(waited <= 1_010, is_lost, "{rivals} rivals of {replicas}: {waited} ms");
    }
}

/// Replica 1 of three, which asks for pre-votes after so many terms in vain.
fn pre_candidate(terms: u64) -> Lone {
    let mut lone = Lone::member(ReplicaId(1), 3, 1);
    while lone.term() < terms {
        lone.stand();
    }
    lone.pass_until("-> all: PRE-VOTE");
    lone
}

/// Lets the replica and a rival grant each other's pre-votes, and returns whether the replica stands for election.
fn stands_against(lone: &mut Lone, rival: u16) -> bool {
    let term = Term(lone.term());
    let answer = lone.hear(rival, Message::PreVote { term, last: at(0, 0) });
    assert_eq!(answer, [format!("-> r{rival}: PRE-VOTED t{term}")]);
    lone.hear(rival, Message::PreVoted { term });
    lone.term() > term.0
}

#[test]
fn of_two_pre_candidates_with_long_timeouts_only_the_lower_id_stands() {
    assert!(!stands_against(&mut pre_candidate(8), 0));
    assert!(stands_against(&mut pre_candidate(8), 2));
    assert!(stands_against(&mut pre_candidate(1), 0), "its timeout has not grown");
}

#[test]
fn a_pre_candidate_that_lacks_decided_entries_does_not_give_way() {
    for (executed_by_leader, stands) in [(0, false), (1, true)] {
        // Its timeout has doubled once. With a much longer one it would ask for a state before it asks for pre-votes.
        let mut lone = pre_candidate(3);
        lone.hear(2, heartbeat(3, executed_by_leader));
        lone.pass_until("-> all: PRE-VOTE");
        assert_eq!(stands_against(&mut lone, 0), stands);
    }
}

#[test]
fn a_rival_that_cannot_win_delays_an_election_by_one_plain_timeout() {
    let mut lone = pre_candidate(8);
    for _ in 0..2 {
        assert!(!stands_against(&mut lone, 0));
        let waited = lone.pass_until("-> all: PRE-VOTE");
        assert!(waited <= 1_010, "{waited} ms");
        assert!(stands_against(&mut lone, 0), "it gives way once in a term");
        lone.pass_until("-> all: PRE-VOTE");
    }
}

#[test]
fn election_timeouts_are_chosen_randomly_from_a_fixed_interval() {
    let timeouts: Vec<u64> =
        (0..64).map(|seed| Lone::seeded(3, seed).pass_until("-> all: PRE-VOTE")).collect();
    assert!(timeouts.iter().all(|timeout| (500..=1_010).contains(timeout)), "{timeouts:?}");
    let (first, last) = (timeouts.iter().min().unwrap(), timeouts.iter().max().unwrap());
    assert!(last - first > 300, "the timeouts do not spread over the interval: {timeouts:?}");
}

#[test]
fn vote_requests_without_an_answer_are_repeated() {
    let mut lone = Lone::new(3);
    lone.pass_until("-> all: PRE-VOTE");
    assert_eq!(lone.pass(50), ["-> all: PRE-VOTE t0 last=0@t0"]);
    lone.hear(1, Message::PreVoted { term: Term(0) });
    assert_eq!(lone.pass(50), ["-> all: REQUEST-VOTE t1 last=0@t0"]);
}

#[test]
fn a_replica_does_not_vote_soon_after_it_heard_a_leader_or_restarted() {
    let mut lone = Lone::new(3);
    let ask = |lone: &mut Lone| {
        let last = at(9, 9);
        lone.hear(2, Message::PreVote { term: Term(9), last }).len()
            + lone.hear(2, vote_request(9, last)).len()
    };
    assert_eq!(ask(&mut lone), 0, "the replica may have heard a leader before it started");
    lone.pass(490);
    lone.hear(1, heartbeat(3, 0));
    lone.pass(490);
    assert_eq!(ask(&mut lone), 0, "the leader was heard within an election timeout");
    assert_eq!(lone.term(), 3, "and is not deposed by a later term");
    lone.pass(10);
    assert_eq!(ask(&mut lone), 2);
}

#[test]
fn a_leader_is_deposed_by_a_replica_that_reached_a_later_term_alone() {
    // Otherwise the replica would ignore the leader for ever, and the leader's followers the replica.
    let mut lone = Lone::new(3);
    lone.stand();
    lone.stand();
    assert_eq!(lone.hear(1, heartbeat(1, 0)), ["-> r1: NEWER-TERM t2"]);
    let mut leader = Lone::new(3);
    leader.lead();
    leader.hear(1, Message::NewerTerm { term: Term(2) });
    assert_eq!((leader.role().as_str(), leader.term()), ("follower", 2));
}

#[test]
fn a_leader_that_no_majority_hears_steps_down() {
    let mut lone = Lone::new(3);
    let term = lone.lead();
    for _ in 0..20 {
        lone.hear(1, alive(term, 0));
        lone.pass(100);
    }
    assert_eq!(lone.role(), "leader", "one follower of two is enough");
    lone.pass(500);
    assert_eq!(lone.role(), "follower");
    assert_eq!(lone.term(), term, "it begins no term alone");
}

fn alive(term: u64, round: u64) -> Message {
    let (received, decided) = Default::default();
    Message::Alive { term: Term(term), round, received, decided, checkpoint: None }
}

#[test]
fn a_leader_that_is_asked_to_stop_lets_the_follower_with_the_longest_log_lead() {
    use conclave_engines::engine::Input;
    let mut lone = Lone::new(3);
    let term = lone.lead();
    lone.hear(2, super::lone::appended(term, 1));
    lone.ask(1, 1);
    assert!(lone.input(Input::TransferLeadership).is_empty(), "its log is not complete yet");
    assert!(lone.ask(1, 2).is_empty(), "new requests wait");
    let lines = lone.hear(2, super::lone::appended(term, 2));
    assert!(lines.contains(&"-> r2: TIMEOUT-NOW t1".to_owned()), "{lines:?}");
    let asked = Message::RequestVote { term: Term(2), last: at(1, 2), transfer: true };
    assert_eq!(lone.hear(2, asked), ["-> r2: VOTED t2"], "a leader that lives does not hinder it");
    let lines = lone.hear(2, append(2, at(1, 2), &[2], 2));
    assert_eq!(lines[0], "-> r2: FORWARD requests=1", "waiting requests go to the new leader");
}

#[test]
fn leadership_is_not_offered_to_a_follower_that_lost_its_ledger() {
    use conclave_engines::engine::Input;
    let mut lone = Lone::new(3);
    let term = lone.lead();
    let mut last = 1;
    for number in 1..=80 {
        lone.ask(1, number);
        last = lone.last();
        lone.hear(1, super::lone::appended(term, last));
    }
    lone.hear(2, super::lone::appended(term, last));
    for (peer, decided) in [(1, last), (2, 0)] {
        let (received, decided) = (Sequence(last), Sequence(decided));
        let alive =
            Message::Alive { term: Term(term), round: 0, received, decided, checkpoint: None };
        lone.hear(peer, alive);
    }
    let lines = lone.input(Input::TransferLeadership);
    assert!(lines.contains(&"-> r1: TIMEOUT-NOW t1".to_owned()), "{lines:?}");
}

#[test]
fn a_leader_goes_on_when_a_transfer_of_leadership_fails() {
    use conclave_engines::engine::Input;
    let mut lone = Lone::new(3);
    let term = lone.lead();
    lone.hear(2, super::lone::appended(term, 1));
    lone.input(Input::TransferLeadership);
    assert!(lone.ask(1, 1).is_empty());
    for _ in 0..6 {
        lone.hear(1, alive(term, 0));
        let lines = lone.pass(100);
        if lines.iter().any(|line| line.contains("APPEND t1 after 1@t1 entries=1")) {
            return;
        }
    }
    panic!("the request still waits");
}

#[test]
fn a_follower_stands_for_election_at_once_when_its_leader_says_so() {
    let mut lone = Lone::with_log(3, 3, &[3], 0);
    assert!(lone.hear(2, Message::TimeoutNow { term: Term(3) }).is_empty(), "only by the leader");
    let lines = lone.hear(1, Message::TimeoutNow { term: Term(3) });
    assert_eq!(lines, ["-> all: REQUEST-VOTE t4 last=1@t3 transfer"]);
}
