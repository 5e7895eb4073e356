//! Figures 7 and 8 of the extended paper.

use super::lone::{Lone, append, appended, at, vote_request};
use conclave_engines::raft::message::Message;
use conclave_protocol::types::Term;

/// Lets a leader and one follower talk until both are silent. Returns how many APPENDs the follower refused.
fn converse(leader: &mut Lone, follower: &mut Lone) -> usize {
    let mut refusals = 0;
    follower.sent.clear();
    while !leader.sent.is_empty() {
        for message in std::mem::take(&mut leader.sent) {
            follower.hear(1, message);
        }
        for message in std::mem::take(&mut follower.sent) {
            refusals += usize::from(matches!(message, Message::Refused { .. }));
            leader.hear(1, message);
        }
    }
    refusals
}

#[test]
fn figure_7_a_leader_makes_every_log_a_copy_of_its_own() {
    let log = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
    let followers: [(&str, &[u64], usize); 6] = [
        ("a", &[1, 1, 1, 4, 4, 5, 5, 6, 6], 1),
        ("b", &[1, 1, 1, 4], 1),
        ("c", &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6], 0),
        ("d", &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7], 0),
        ("e", &[1, 1, 1, 4, 4, 4, 4], 1),
        ("f", &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3], 1),
    ];
    for (name, terms, refusals) in followers {
        let mut leader = Lone::with_log(7, 7, &log, 0);
        let mut follower = Lone::with_log(7, 7, terms, 0);
        follower.pass(500);
        leader.stand();
        for peer in 2..=4 {
            leader.hear(peer, Message::Voted { term: Term(8) });
        }
        leader.sent.retain(|message| matches!(message, Message::Append(_)));
        let refused = converse(&mut leader, &mut follower);
        assert_eq!(follower.terms(), [&log[..], &[8]].concat(), "({name})");
        assert_eq!(refused, refusals, "({name}): a term is skipped at a time");
    }
}

/// S1 of Figure 8 (c): leader of term 4, with an entry of term 2 that two others hold as well.
fn s1() -> Lone {
    let mut s1 = Lone::with_log(5, 2, &[1, 2], 1);
    s1.hear(1, Message::NewerTerm { term: Term(3) });
    assert_eq!(s1.lead(), 4);
    s1.hear(1, appended(4, 2));
    s1.hear(2, appended(4, 2));
    s1
}

#[test]
fn figure_8_an_entry_of_an_earlier_term_is_not_committed_by_counting() {
    let mut s1 = s1();
    assert_eq!(s1.decided(), 1, "three of five hold entry 2, and yet it is not committed");
    // (d) S5, whose entry 2 is of term 3, is elected by S2, S3 and S4, and overwrites it everywhere.
    let mut s2 = Lone::with_log(5, 4, &[1, 2], 1);
    s2.pass(500);
    assert_eq!(s2.hear(4, vote_request(5, at(3, 2))), ["-> r4: VOTED t5"]);
    for replica in [&mut s1, &mut s2] {
        let lines = replica.hear(4, append(5, at(1, 1), &[3, 5], 3));
        assert_eq!(lines[1..], ["executes 2", "executes 3"]);
        assert_eq!(replica.terms(), [1, 3, 5]);
    }
}

#[test]
fn figure_8_an_entry_of_the_own_term_commits_those_before_it() {
    // (e) Entry 3 of term 4 is on a majority, and S5 cannot win an election any more.
    let mut s1 = s1();
    s1.hear(1, appended(4, 3));
    assert_eq!(s1.hear(2, appended(4, 3)), ["executes 2", "executes 3"]);
    let mut s2 = Lone::with_log(5, 4, &[1, 2, 4], 1);
    s2.pass(500);
    assert!(s2.hear(4, vote_request(5, at(3, 2))).is_empty());
}
