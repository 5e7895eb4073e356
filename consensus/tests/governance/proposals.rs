//! Owners, proposals and votes.

use super::{Consortium, OWNER, join, limit, proposal, removal};
use conclave_crypto::digest::Digest;
use conclave_protocol::fixture::{READER, key};
use conclave_protocol::governance::{
    Closing, Denial, Motion, OPEN_PROPOSALS_MAX, OWNER_NOTICE_WAIT_MS, Operation, PROPOSAL_LIFE_MS,
    Reply,
};
use conclave_protocol::types::ReplicaId;

const THIEF: u8 = 120;

fn decide(replica: u16, owner: u8, confirm: bool) -> Operation {
    Operation::DecideOwner { replica: ReplicaId(replica), owner: key(owner).public(), confirm }
}

#[test]
fn a_quorum_of_owners_passes_a_proposal_and_nobody_votes_twice() {
    let mut cluster = Consortium::new();
    let id = cluster.propose(limit("in_flight_max", 4));
    assert_eq!(cluster.denial(OWNER, &Operation::Approve(id)), Denial::VotedTwice);
    assert_eq!(
        cluster.send(OWNER + 1, &Operation::Approve(id)),
        Reply::Voted { proposal: id, votes: 2, quorum: 3 }
    );
    assert_eq!(cluster.send(OWNER + 1, &Operation::Withdraw(id)), Reply::Done);
    assert_eq!(cluster.denial(OWNER + 1, &Operation::Withdraw(id)), Denial::NotVoted);
    assert!(cluster.ledger.roster().pending.is_empty());
    cluster.approve(id);
    assert_eq!(cluster.denial(OWNER + 3, &Operation::Approve(id)), Denial::Closed(Closing::Passed));
    assert_eq!(cluster.ledger.configuration().limits.in_flight_max, 8);
    cluster.configure();
    assert_eq!(cluster.ledger.configuration().limits.in_flight_max, 4);
}

#[test]
fn a_proposal_that_is_unknown_withdrawn_or_expired_takes_no_vote() {
    let mut cluster = Consortium::new();
    let (withdrawn, expired) =
        (cluster.propose(limit("in_flight_max", 4)), cluster.propose(limit("in_flight_max", 5)));
    cluster.send(OWNER, &Operation::Withdraw(withdrawn));
    cluster.wait(PROPOSAL_LIFE_MS);
    for (id, denial) in [
        (Digest::ZERO, Denial::UnknownProposal),
        (withdrawn, Denial::Closed(Closing::Withdrawn)),
        (expired, Denial::Closed(Closing::Expired)),
    ] {
        assert_eq!(cluster.denial(OWNER + 1, &Operation::Approve(id)), denial);
    }
}

#[test]
fn an_owner_has_few_open_proposals_and_their_evidence_goes_with_them() {
    let mut cluster = Consortium::new();
    let motion = limit("in_flight_max", 4);
    let accusing = Operation::Propose { motion: motion.clone(), evidence: b"proof".to_vec() };
    let Reply::Voted { proposal: id, .. } = cluster.send(OWNER, &accusing) else {
        panic!("denied")
    };
    (1..OPEN_PROPOSALS_MAX).for_each(|_| _ = cluster.propose(motion.clone()));
    assert_eq!(cluster.denial(OWNER, &proposal(motion)), Denial::TooManyProposals(8));
    assert_eq!(
        cluster.send(READER, &Operation::ShowEvidence(id)),
        Reply::Evidence(b"proof".to_vec())
    );
    cluster.send(OWNER, &Operation::Withdraw(id));
    let rows = conclave_ledger::fixture::state(&cluster.storage);
    assert!(!rows.iter().any(|(_, key, _)| key.starts_with(conclave_ledger::registry::EVIDENCE)));
}

#[test]
fn one_replica_has_one_vote_however_often_its_owner_changes() {
    let mut cluster = Consortium::new();
    let id = cluster.propose(limit("in_flight_max", 4));
    let mut owner = OWNER + 1;
    for (number, next) in [(2, THIEF), (3, THIEF + 1), (4, THIEF + 2)] {
        assert_eq!(
            cluster.send(owner, &Operation::Approve(id)),
            Reply::Voted { proposal: id, votes: 2, quorum: 3 }
        );
        cluster.name_owner(1, number, next);
        assert_eq!(cluster.send(owner, &decide(1, next, true)), Reply::Done);
        owner = next;
    }
}

#[test]
fn a_key_that_owns_two_replicas_votes_for_both() {
    let mut cluster = Consortium::new();
    cluster.pass(Motion::SetOwner { replica: ReplicaId(1), owner: join(OWNER, 1) });
    assert!(matches!(
        cluster.send(OWNER, &proposal(limit("in_flight_max", 4))),
        Reply::Voted { votes: 2, .. }
    ));
    assert!(!cluster.ledger.roster().clients.contains(&key(OWNER + 1).public()));
}

#[test]
fn a_later_owner_notice_waits_unless_the_owner_decides_or_the_key_rotates() {
    let owner_of_1 = |cluster: &Consortium| cluster.state().owner_of(ReplicaId(1));
    let noticed = || {
        let mut cluster = Consortium::new();
        assert_eq!(cluster.name_owner(1, u64::MAX, THIEF), Reply::Done);
        cluster.wait(OWNER_NOTICE_WAIT_MS - 1);
        assert_eq!(owner_of_1(&cluster), Some(key(OWNER + 1).public()));
        cluster
    };
    let mut unopposed = noticed();
    unopposed.wait(1);
    assert_eq!(owner_of_1(&unopposed), Some(key(THIEF).public()));

    let mut refused = noticed();
    assert_eq!(refused.denial(OWNER, &decide(1, THIEF, false)), Denial::NotOwnerOf(ReplicaId(1)));
    assert_eq!(
        refused.denial(OWNER + 1, &decide(1, THIEF + 1, true)),
        Denial::NoNotice(ReplicaId(1))
    );
    refused.send(OWNER + 1, &decide(1, THIEF, false));
    assert_eq!(refused.name_owner(1, u64::MAX, THIEF), Reply::Denied(Denial::NoChange), "a replay");

    let mut rotated = noticed();
    let rotation = Operation::ChangeReplica {
        replica: ReplicaId(1),
        key: Some(join(21, 1)),
        address: None,
        client_address: None,
    };
    rotated.send(OWNER + 1, &rotation);
    rotated.configure();
    assert_eq!(
        rotated.ledger.roster().owner_notices[&ReplicaId(1)],
        1,
        "the thief's number blocks no later notice"
    );
    for mut cluster in [refused, rotated] {
        cluster.wait(OWNER_NOTICE_WAIT_MS);
        assert_eq!(owner_of_1(&cluster), Some(key(OWNER + 1).public()));
    }
}

#[test]
fn a_proposal_is_denied_if_it_could_not_be_carried_out() {
    let mut cluster = Consortium::new();
    for (motion, denial) in [
        (removal(3), Denial::TooFewVoters(4)),
        (removal(7), Denial::UnknownReplica(ReplicaId(7))),
        (limit("view_change_timeout_ms", 499), Denial::TimeoutFalls(500)),
        (limit("window", 512), Denial::FixedLimit("window".to_owned())),
        (limit("in_flight_max", u64::MAX), Denial::Limit("in_flight_max".to_owned())),
        (limit("in_flight_max", 8), Denial::NoChange),
        (limit("batch_bytes_max", 4096), Denial::Limit("request_bytes_max".to_owned())),
        (limit("\u{1b}[2J", 1), Denial::Malformed),
    ] {
        assert_eq!(cluster.denial(OWNER, &proposal(motion)), denial);
    }
}

#[test]
fn the_shortest_timeout_is_remembered() {
    let mut cluster = Consortium::new();
    for timeout in [500, 2_000] {
        cluster.pass(limit("view_change_timeout_ms", timeout));
        cluster.configure();
    }
    assert_eq!(cluster.ledger.configuration().shortest_timeout_ms, 500);
}
