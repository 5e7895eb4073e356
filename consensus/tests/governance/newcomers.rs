//! Organizations that join by one vote, and the names of clients.

use super::{Consortium, OWNER, join, organization, proposal, seat};
use conclave_protocol::fixture::key;
use conclave_protocol::governance::{
    CLIENTS_PER_PAGE, Denial, FirstKeys, Motion, Operation, Reply, Seating,
};
use conclave_protocol::join::Join;
use conclave_protocol::membership::Role;
use conclave_protocol::types::ReplicaId;

const NEW_OWNER: u8 = 90;
const WRITER: u8 = 91;

fn keys(index: u8) -> FirstKeys {
    let owner = Join::try_sign_for_owner(&key(NEW_OWNER), &organization(index))
        .expect("the key is not external");
    FirstKeys { owner, client: join(WRITER, index), prefix: "new/".to_owned() }
}

fn newcomer(index: u8, keys: FirstKeys) -> Motion {
    let join = Join::sign(&key(4), &organization(index), seat(4));
    Motion::AddOrganization {
        join,
        seating: Seating::Observer,
        concentrates: false,
        keys: Box::new(keys),
    }
}

fn naming(name: &str) -> Operation {
    Operation::NameClient { key: key(WRITER).public(), name: name.to_owned() }
}

fn revocation() -> Operation {
    Operation::RemoveClient { key: key(WRITER).public(), with_added: false }
}

fn reader(seed: u8) -> Operation {
    Operation::AddClient { join: join(seed, 0), role: Role::Reader, prefix: Vec::new() }
}

#[test]
fn version_2_knows_neither_newcomers_nor_names() {
    let mut cluster = Consortium::new();
    for operation in
        [proposal(newcomer(4, keys(4))), naming("till"), Operation::ListNames(Vec::new())]
    {
        assert_eq!(cluster.denial(OWNER, &operation), Denial::Malformed);
    }
}

#[test]
fn one_vote_admits_replica_owner_prefix_and_writer() {
    let mut cluster = Consortium::third();
    let id = cluster.propose(newcomer(4, keys(4)));
    for seed in [NEW_OWNER, WRITER] {
        assert_eq!(cluster.denial(OWNER, &reader(seed)), Denial::KeyProposed);
    }
    cluster.approve(id);
    assert_eq!(cluster.name_owner(4, 1, 92), Reply::Denied(Denial::NoChange));
    assert_eq!(cluster.state().owner_of(ReplicaId(4)), Some(key(NEW_OWNER).public()));
    assert_eq!(cluster.state().organizations[&organization(4)].prefixes, [b"new/"]);
    assert_eq!(
        **cluster.ledger.registry().client(&key(WRITER).public()).unwrap(),
        keys(4).client_entry()
    );
}

#[test]
fn a_newcomer_brings_a_new_name_and_three_keys_of_its_own() {
    let mut cluster = Consortium::third();
    let mut forged = join(92, 4);
    forged.value.key = key(93).public();
    let foreign = Denial::JoinOrganization(organization(4));
    for (keys, denial) in [
        (FirstKeys { client: forged.clone(), ..keys(4) }, Denial::JoinSignature),
        (FirstKeys { owner: forged, ..keys(4) }, Denial::JoinSignature),
        (FirstKeys { client: join(WRITER, 0), ..keys(4) }, foreign.clone()),
        (FirstKeys { owner: join(NEW_OWNER, 0), ..keys(4) }, foreign),
        (FirstKeys { client: join(NEW_OWNER, 4), ..keys(4) }, Denial::KeyTaken),
        (FirstKeys { client: join(OWNER, 4), ..keys(4) }, Denial::KeyTaken),
        (FirstKeys { client: join(4, 4), ..keys(4) }, Denial::KeyTaken),
        (FirstKeys { owner: join(4, 4), ..keys(4) }, Denial::KeyTaken),
        (FirstKeys { prefix: "a".repeat(5_000), ..keys(4) }, Denial::Malformed),
    ] {
        assert_eq!(cluster.denial(OWNER, &proposal(newcomer(4, keys))), denial);
    }
    assert_eq!(
        cluster.denial(OWNER, &proposal(newcomer(1, keys(1)))),
        Denial::NameTaken(organization(1))
    );
    cluster.send(OWNER, &reader(WRITER));
    assert!(matches!(cluster.send(OWNER, &revocation()), Reply::Removed(_)));
    assert_eq!(cluster.denial(OWNER, &proposal(newcomer(4, keys(4)))), Denial::KeyTaken);
}

#[test]
fn only_its_managers_name_a_client_and_the_name_outlasts_it() {
    let mut cluster = Consortium::third();
    let (writer, list) =
        (key(WRITER).public(), |count| Operation::ListNames(vec![key(WRITER).public(); count]));
    cluster.send(OWNER, &reader(WRITER));
    for stranger in [OWNER + 1, WRITER] {
        assert_eq!(
            cluster.denial(stranger, &naming("till")),
            Denial::NotManagerOf(organization(0))
        );
    }
    assert_eq!(cluster.denial(OWNER, &naming("a\nb")), Denial::Malformed);
    cluster.send(OWNER, &naming("shop"));
    cluster.send(OWNER, &naming(""));
    assert_eq!(cluster.send(OWNER, &list(1)), Reply::Names(Vec::new()));
    cluster.send(OWNER, &naming("till"));
    cluster.send(OWNER, &revocation());
    assert_eq!(cluster.denial(OWNER, &naming("shop")), Denial::UnknownClient);
    assert_eq!(cluster.send(OWNER, &list(1)), Reply::Names(vec![(writer, "till".to_owned())]));
    assert_eq!(cluster.denial(OWNER, &list(CLIENTS_PER_PAGE + 1)), Denial::Malformed);
}
