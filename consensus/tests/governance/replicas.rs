//! Replicas that join, change and leave.

use super::{
    Consortium, OWNER, admission, genesis, join, limit, organization, proposal, removal, seat,
};
use conclave_protocol::fixture::key;
use conclave_protocol::governance::{
    DAY_MS, Denial, LEARNER_LIFE_MS, Motion, Notice, Operation, Reply, Seating,
};
use conclave_protocol::join::Join;
use conclave_protocol::membership::{Genesis, membership_change_digest};
use conclave_protocol::message::BatchChange;
use conclave_protocol::roster::LearnerStage;
use conclave_protocol::types::ReplicaId;

fn stage(cluster: &Consortium, id: u16) -> Option<LearnerStage> {
    cluster.ledger.roster().learner(ReplicaId(id)).map(|learner| learner.stage)
}

fn crash_only() -> Consortium {
    let mut genesis = Genesis { protocol: "raft".to_owned(), ..genesis() };
    genesis.membership.members.pop();
    Consortium::of(genesis)
}

#[test]
fn an_admitted_replica_votes_only_after_it_is_ready_and_its_promotion_is_ordered() {
    let mut cluster = Consortium::new();
    cluster.pass(admission(4, Seating::Voter));
    assert_eq!(stage(&cluster, 4), Some(LearnerStage::CatchingUp));
    assert!(cluster.ledger.roster().pending.is_empty());
    for expected in [Reply::Done, Reply::Denied(Denial::NoChange)] {
        assert_eq!(cluster.send(4, &Operation::Notice(Notice::Ready)), expected);
    }
    assert_eq!((stage(&cluster, 4), cluster.voters().len()), (Some(LearnerStage::Ready), 4));
    cluster.configure();
    assert_eq!((stage(&cluster, 4), cluster.voters()), (None, vec![0, 1, 2, 3, 4]));
    let registry = cluster.ledger.registry();
    let digest =
        membership_change_digest(&genesis().membership.digest(), &registry.membership().members);
    assert_eq!((registry.membership_digest(), registry.membership().first), (digest, 1));
}

#[test]
fn a_configure_takes_effect_only_as_it_follows_from_a_pending_change_and_only_once() {
    let mut cluster = Consortium::new();
    cluster.make_ready(4, Seating::Voter);
    let pending = cluster.ledger.roster().pending.remove(0);
    let mut forged = [pending.clone(), pending.clone(), pending.clone()];
    forged[0].pending += 1;
    forged[1].members[2].key = key(99).public();
    forged[2].limits.in_flight_max = 1;
    for configure in forged {
        assert!(!cluster.change(BatchChange::Configure(configure)));
    }
    assert!(cluster.change(BatchChange::Configure(pending.clone())));
    assert!(!cluster.change(BatchChange::Configure(pending)));
}

#[test]
fn an_observer_is_never_promoted_and_a_silent_learner_is_removed() {
    let mut cluster = Consortium::new();
    cluster.pass(admission(4, Seating::Observer));
    cluster.pass(admission(5, Seating::Voter));
    assert_eq!(cluster.denial(4, &Operation::Notice(Notice::Ready)), Denial::NoChange);
    cluster.wait(LEARNER_LIFE_MS);
    assert_eq!((stage(&cluster, 4), stage(&cluster, 5)), (Some(LearnerStage::Observing), None));
    cluster.pass(removal(4));
    assert_eq!(stage(&cluster, 4), None);
}

#[test]
fn the_id_and_the_key_of_a_replaced_replica_never_return() {
    let mut cluster = Consortium::new();
    cluster.make_ready(4, Seating::Replacing(ReplicaId(3)));
    let second = proposal(admission(5, Seating::Replacing(ReplicaId(3))));
    assert_eq!(cluster.denial(OWNER, &second), Denial::InProgress(ReplicaId(3)));
    cluster.configure();
    assert_eq!(cluster.voters(), [0, 1, 2, 4]);
    let roster = cluster.ledger.roster();
    assert_eq!(roster.leavers, genesis().membership.members[3..]);
    assert!(
        !roster.senders.contains(&key(3).public())
            && !roster.senders.contains(&key(OWNER + 3).public())
    );
    for (seed, id, denial) in [(3, 5, Denial::KeyTaken), (5, 3, Denial::IdTaken(ReplicaId(3)))] {
        let join = Join::sign(&key(seed), &organization(3), seat(id));
        let motion = Motion::AddReplica { join, seating: Seating::Voter, concentrates: false };
        assert_eq!(cluster.denial(OWNER, &proposal(motion)), denial);
    }
}

#[test]
fn of_two_removals_from_five_voters_the_second_becomes_void_and_a_limit_displaces_neither() {
    let mut cluster = Consortium::new();
    cluster.grow(4);
    for motion in [removal(4), removal(3), limit("in_flight_max", 4)] {
        cluster.pass(motion);
    }
    assert_eq!(cluster.ledger.roster().pending.len(), 3);
    cluster.configure();
    cluster.configure();
    assert_eq!(
        (cluster.voters(), cluster.ledger.configuration().limits.in_flight_max),
        (vec![0, 1, 2, 3], 4)
    );
    assert!(cluster.state().pending.is_empty());
}

#[test]
fn a_change_that_gives_an_organization_more_than_f_voters_has_to_say_so() {
    let mut cluster = Consortium::new();
    [4, 5].into_iter().for_each(|id| cluster.grow(id));
    // With seven voters f is 2.
    let join = Join::sign(&key(6), &organization(0), seat(6));
    cluster.pass(Motion::AddReplica { join, seating: Seating::Voter, concentrates: false });
    cluster.send(6, &Operation::Notice(Notice::Ready));
    cluster.configure();
    assert_eq!(cluster.denial(OWNER, &proposal(removal(5))), Denial::Concentrates(organization(0)));
    cluster.pass(Motion::RemoveReplica { replica: ReplicaId(5), concentrates: true });
    cluster.configure();
    assert_eq!(cluster.voters().len(), 6);
}

#[test]
fn with_crash_faults_a_replacement_takes_two_epochs_in_either_order() {
    for (first, between) in [(0, vec![0, 1, 2, 4]), (1, vec![0, 1])] {
        let mut cluster = crash_only();
        cluster.make_ready(4, Seating::Replacing(ReplicaId(2)));
        let step = cluster.ledger.roster().pending.remove(first);
        assert!(cluster.change(BatchChange::Configure(step)));
        assert_eq!(cluster.voters(), between);
        cluster.configure();
        assert_eq!(cluster.voters(), [0, 1, 4]);
        assert!(cluster.state().pending.is_empty() && cluster.state().learners.is_empty());
        assert_eq!(
            cluster.ledger.reader().epoch_ends(0, 9).unwrap().len(),
            3,
            "no end waits for a certificate"
        );
    }
}

#[test]
fn a_replacement_goes_on_when_the_old_voter_is_removed_first() {
    let mut cluster = crash_only();
    cluster.pass(admission(4, Seating::Replacing(ReplicaId(2))));
    cluster.pass(removal(2));
    cluster.configure();
    assert_eq!(cluster.voters(), [0, 1]);
    assert_eq!(cluster.state().learners[&ReplicaId(4)].seating, Seating::Voter);
}

#[test]
fn only_the_owner_changes_a_replica_with_one_new_key_and_two_moves_a_day() {
    let replica = ReplicaId(1);
    let rotation = |seed| Operation::ChangeReplica {
        replica,
        key: Some(join(seed, 1)),
        address: None,
        client_address: None,
    };
    let relocation = |to: &str| Operation::ChangeReplica {
        replica,
        key: None,
        address: Some(to.into()),
        client_address: None,
    };
    let mut cluster = Consortium::new();
    assert_eq!(cluster.denial(1, &rotation(21)), Denial::NotAuthorized);
    assert_eq!(cluster.denial(OWNER, &rotation(21)), Denial::NotOwnerOf(replica));
    for operation in [rotation(21), relocation("typo:1"), relocation("right:1")] {
        assert_eq!(cluster.send(OWNER + 1, &operation), Reply::Done);
        assert_eq!(cluster.denial(OWNER + 1, &relocation("early:1")), Denial::InProgress(replica));
        cluster.configure();
    }
    for operation in [rotation(22), relocation("third:1")] {
        assert_eq!(cluster.denial(OWNER + 1, &operation), Denial::TooOften(replica));
    }
    cluster.wait(DAY_MS);
    assert_eq!(cluster.denial(OWNER + 1, &rotation(1)), Denial::KeyTaken);
    assert_eq!(cluster.send(OWNER + 1, &rotation(22)), Reply::Done);
}

#[test]
fn from_version_3_on_the_last_move_of_a_day_can_be_undone_once() {
    let replica = ReplicaId(0);
    let to = |address: &str| Operation::ChangeReplica {
        replica,
        key: None,
        address: Some(address.into()),
        client_address: None,
    };
    for (mut cluster, may_undo) in [(Consortium::new(), false), (Consortium::third(), true)] {
        for address in ["right:1", "typo:1"] {
            cluster.wait(1);
            assert_eq!(cluster.send(OWNER, &to(address)), Reply::Done);
            cluster.configure();
        }
        assert_eq!(cluster.denial(OWNER, &to("third:1")), Denial::TooOften(replica));
        assert_eq!(cluster.send(OWNER, &to("right:1")) == Reply::Done, may_undo);
        if may_undo {
            cluster.configure();
            assert_eq!(cluster.denial(OWNER, &to("typo:1")), Denial::TooOften(replica));
        }
    }
}
