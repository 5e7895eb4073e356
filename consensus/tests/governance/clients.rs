//! Organizations and their clients.

use super::{Consortium, OWNER, admission, join, organization, proposal};
use conclave_crypto::signature::Signed;
use conclave_ledger::fixture::{answer, outcomes};
use conclave_ledger::registry::stored_organization;
use conclave_protocol::fixture::{ADMIN, READER, WRITER, key};
use conclave_protocol::governance::{Denial, Motion, Operation, Reply, Seating};
use conclave_protocol::join::Join;
use conclave_protocol::kv::{Answer, Transaction};
use conclave_protocol::membership::Role;
use conclave_protocol::outcome::{Outcome, ReadOutcome, Refusal};
use conclave_protocol::types::SessionId;

const NEW: u8 = 110;

fn add(join: Signed<Join>, role: Role, prefix: &str) -> Operation {
    Operation::AddClient { join, role, prefix: prefix.into() }
}

fn remove(seed: u8, with_added: bool) -> Operation {
    Operation::RemoveClient { key: key(seed).public(), with_added }
}

fn set_organization(
    index: u8,
    prefix: &str,
    quota: Option<u32>,
    owner: Option<Signed<Join>>,
) -> Motion {
    Motion::SetOrganization {
        name: organization(index),
        prefixes: Some(vec![prefix.into()]),
        quota,
        owner,
    }
}

#[test]
fn an_added_client_writes_in_the_next_block_and_a_revoked_one_does_not() {
    let mut cluster = Consortium::new();
    assert_eq!(cluster.send(ADMIN, &add(join(NEW, 0), Role::Writer, "n/")), Reply::Done);
    let put = cluster.request(NEW, Transaction::put("n/1", "v").encode());
    assert!(matches!(
        answer(&outcomes(&cluster.block(None, vec![put.clone()]))[0]),
        Answer::Done { .. }
    ));
    assert_eq!(cluster.send(ADMIN, &remove(NEW, false)), Reply::Removed(vec![key(NEW).public()]));
    assert!(!cluster.ledger.roster().clients.contains(&key(NEW).public()));
    assert_eq!(
        outcomes(&cluster.block(None, vec![put.clone()])),
        [Outcome::Refused(Refusal::NotRegistered)]
    );

    let former = stored_organization(&*cluster.storage, &key(NEW).public()).unwrap();
    assert_eq!(former, Some(organization(0)));
    assert_eq!(cluster.denial(OWNER + 1, &add(join(NEW, 1), Role::Reader, "")), Denial::KeyTaken);

    // The key returns, and its old requests do not run again.
    assert_eq!(cluster.send(ADMIN, &add(join(NEW, 0), Role::Writer, "n/")), Reply::Done);
    assert_eq!(cluster.open_session(NEW, 0), Outcome::Refused(Refusal::OpenCount { opened: 1 }));
    assert_eq!(
        outcomes(&cluster.block(None, vec![put])),
        [Outcome::Refused(Refusal::NotOpen(SessionId(1)))]
    );
}

#[test]
fn nobody_manages_clients_beyond_its_organization_role_and_prefix() {
    let mut cluster = Consortium::new();
    assert_eq!(cluster.send(OWNER, &add(join(NEW, 0), Role::Admin, "eu/")), Reply::Done);
    let mut altered = join(111, 1);
    altered.value.organization = organization(0);
    for (sender, operation, denial) in [
        (NEW, add(join(111, 0), Role::Writer, "us/"), Denial::Prefix),
        (NEW, remove(WRITER, false), Denial::Prefix),
        (NEW, add(join(111, 0), Role::Admin, "eu/"), Denial::AdminNeedsOwner),
        (NEW, remove(ADMIN, false), Denial::AdminNeedsOwner),
        (NEW, add(join(111, 1), Role::Reader, ""), Denial::NotManagerOf(organization(1))),
        (WRITER, add(join(111, 0), Role::Writer, "w/"), Denial::NotManagerOf(organization(0))),
        (0, add(join(111, 0), Role::Writer, ""), Denial::NotManagerOf(organization(0))),
        (OWNER + 1, remove(WRITER, false), Denial::NotManagerOf(organization(0))),
        (OWNER + 1, add(join(111, 1), Role::Writer, "w/"), Denial::Prefix),
        (ADMIN, add(altered, Role::Reader, ""), Denial::JoinSignature),
        (ADMIN, add(join(1, 0), Role::Reader, ""), Denial::KeyTaken),
        (ADMIN, add(join(OWNER, 0), Role::Reader, ""), Denial::KeyTaken),
        (ADMIN, remove(111, true), Denial::UnknownClient),
        (ADMIN, proposal(admission(4, Seating::Voter)), Denial::NotAuthorized),
    ] {
        assert_eq!(cluster.denial(sender, &operation), denial, "{operation:?}");
    }
}

#[test]
fn neither_a_client_nor_a_replica_votes_on_a_proposal_or_withdraws_it() {
    let mut cluster = Consortium::new();
    let id = cluster.propose(admission(4, Seating::Voter));
    for sender in [ADMIN, WRITER, 1] {
        for operation in [Operation::Approve(id), Operation::Withdraw(id)] {
            assert_eq!(cluster.denial(sender, &operation), Denial::NotAuthorized);
        }
    }
}

#[test]
fn owners_and_replicas_run_no_transactions() {
    let mut cluster = Consortium::new();
    let put = Transaction::put("k", "v").encode();
    assert_eq!(
        cluster.submit(OWNER, put.clone()),
        Outcome::Refused(Refusal::Role { role: "owner".to_owned() })
    );
    assert_eq!(cluster.submit(0, put), Outcome::Refused(Refusal::NotRegistered));
    assert_eq!(cluster.open_session(0, 0), Outcome::Refused(Refusal::NotRegistered));
}

#[test]
fn a_leaked_admin_key_goes_together_with_the_clients_that_it_added() {
    let mut cluster = Consortium::new();
    cluster.send(ADMIN, &add(join(NEW, 0), Role::Writer, ""));
    cluster.send(OWNER, &add(join(111, 0), Role::Writer, ""));
    let removed = vec![key(ADMIN).public(), key(NEW).public()];
    assert_eq!(cluster.send(OWNER, &remove(ADMIN, true)), Reply::Removed(removed));
    assert!(cluster.ledger.registry().client(&key(111).public()).is_some());
}

#[test]
fn narrower_prefixes_revoke_the_writers_outside_them_and_the_quota_holds() {
    let mut cluster = Consortium::new();
    cluster.pass(set_organization(0, "w/", Some(2), None));
    let is_client = |seed| cluster.ledger.registry().client(&key(seed).public()).is_some();
    assert_eq!([ADMIN, WRITER, READER].map(is_client), [false, true, true]);
    assert_eq!(cluster.denial(OWNER, &add(join(NEW, 0), Role::Reader, "")), Denial::Quota(2));
}

#[test]
fn an_organization_without_replicas_manages_its_clients_and_its_name_never_returns() {
    let mut cluster = Consortium::new();
    cluster.pass(set_organization(9, "nine/", None, Some(join(OWNER + 9, 9))));
    assert_eq!(cluster.send(OWNER + 9, &add(join(NEW, 9), Role::Writer, "nine/a")), Reply::Done);
    assert_eq!(cluster.denial(OWNER + 9, &proposal(admission(4, Seating::Voter))), Denial::NoVote);

    cluster.pass(Motion::RemoveOrganization { name: organization(9) });
    let clients = cluster.ledger.roster().clients;
    assert!(!clients.contains(&key(NEW).public()) && !clients.contains(&key(OWNER + 9).public()));
    for motion in [set_organization(9, "nine/", None, None), admission(9, Seating::Voter)] {
        assert_eq!(cluster.denial(OWNER, &proposal(motion)), Denial::NameTaken(organization(9)));
    }
    let running = proposal(Motion::RemoveOrganization { name: organization(1) });
    assert!(matches!(cluster.denial(OWNER, &running), Denial::HasReplica(_)));
}

#[test]
fn governance_is_read_without_a_block_and_is_never_changed_that_way() {
    let cluster = Consortium::new();
    let read = |operation: Operation| {
        cluster.ledger.read(&key(READER).public(), &operation.encode()).unwrap()
    };
    let ReadOutcome::State(state) = read(Operation::ListClients { after: None }) else {
        panic!("no state")
    };
    let Some(Reply::Clients { clients, more: false }) = Reply::decode(&state.answer) else {
        panic!("no page")
    };
    assert_eq!(
        clients.into_iter().map(|row| row.entry).collect::<Vec<_>>(),
        cluster.genesis.clients
    );
    assert_eq!(read(remove(WRITER, false)), ReadOutcome::NotReadOnly);
}
