//! The thief of an owner's key against the vote on a new owner, and that of a replica's key against its rotation.

use super::{Consortium, OWNER, join, organization, proposal};
use conclave_crypto::signature::Signed;
use conclave_protocol::fixture::key;
use conclave_protocol::governance::{Closing, Denial, Motion, Notice, Operation, Reply};
use conclave_protocol::join::Join;
use conclave_protocol::membership::Role;
use conclave_protocol::types::ReplicaId;

/// The thief has the key that owns replica 3.
const THIEF: u8 = OWNER + 3;
const HEIR: u8 = 70;

fn succession(owner: Signed<Join>) -> Motion {
    Motion::SetOwner { replica: ReplicaId(3), owner }
}

/// The operations by which the thief can give this key another part.
fn registrations(join: &Signed<Join>) -> [Operation; 2] {
    let (replica, key) = (ReplicaId(3), Some(join.clone()));
    [
        Operation::AddClient { join: join.clone(), role: Role::Reader, prefix: Vec::new() },
        Operation::ChangeReplica { replica, key, address: None, client_address: None },
    ]
}

fn has_heir(cluster: &Consortium) -> bool {
    cluster.state().owner_of(ReplicaId(3)) == Some(key(HEIR).public())
}

#[test]
fn a_key_in_an_open_proposal_cannot_be_registered_from_version_3_on() {
    for registration in registrations(&join(HEIR, 3)) {
        let mut second = Consortium::new();
        let id = second.propose(succession(join(HEIR, 3)));
        assert_eq!(second.send(THIEF, &registration), Reply::Done);
        second.send(OWNER + 1, &Operation::Approve(id));
        assert_eq!(second.state().closed[0].closing, Closing::Void);

        let mut third = Consortium::third();
        let id = third.propose(succession(join(HEIR, 3)));
        assert_eq!(third.denial(THIEF, &registration), Denial::KeyProposed);
        third.approve(id);
        assert!(has_heir(&third));
    }
}

#[test]
fn the_join_of_an_owner_is_of_no_use_to_a_thief_who_sees_it_before_the_proposal() {
    let heir =
        Join::try_sign_for_owner(&key(HEIR), &organization(3)).expect("the key is not external");
    let mut cluster = Consortium::new();
    assert_eq!(cluster.denial(OWNER, &proposal(succession(heir.clone()))), Denial::JoinSignature);
    cluster.upgrade();
    for registration in registrations(&heir) {
        assert_eq!(cluster.denial(THIEF, &registration), Denial::JoinSignature);
    }
    let notice = Notice::Owner { number: 2, owner: Box::new(heir.clone()) };
    assert_eq!(cluster.send(3, &Operation::Notice(notice)), Reply::Done);
    cluster.pass(succession(heir));
    assert!(has_heir(&cluster));
}

#[test]
fn a_key_that_became_a_clients_before_the_switch_is_not_made_an_owner_after_it() {
    let mut cluster = Consortium::new();
    let approval = Operation::Approve(cluster.propose(succession(join(HEIR, 3))));
    cluster.send(OWNER + 1, &approval);
    assert_eq!(cluster.send(THIEF, &registrations(&join(HEIR, 3))[0]), Reply::Done);
    cluster.upgrade();
    assert_eq!(cluster.denial(OWNER + 2, &approval), Denial::KeyTaken);
}

#[test]
fn a_stolen_replica_key_cannot_defeat_its_rotation_by_naming_the_next_key_as_its_owner() {
    let rotation = |seed| registrations(&join(seed, 3))[1].clone();
    let mut cluster = Consortium::new();
    assert_eq!(cluster.name_owner(3, 2, HEIR), Reply::Done);
    assert_eq!(cluster.denial(OWNER + 3, &rotation(HEIR)), Denial::KeyTaken);
    cluster.upgrade();

    // A notice does not free a key that has another part.
    assert_eq!(cluster.name_owner(3, 3, OWNER), Reply::Done);
    assert_eq!(cluster.denial(OWNER + 3, &rotation(OWNER)), Denial::KeyTaken);

    assert_eq!(cluster.name_owner(3, 4, HEIR), Reply::Done);
    assert_eq!(cluster.send(OWNER + 3, &rotation(HEIR)), Reply::Done);
    assert_eq!(cluster.name_owner(3, 5, HEIR), Reply::Denied(Denial::KeyTaken));
    assert_eq!(cluster.state().ownerships[&ReplicaId(3)].waiting, None);
    cluster.configure();
    assert_eq!(cluster.ledger.configuration().members[3].key, key(HEIR).public());
}
