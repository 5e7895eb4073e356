//! The budgets of cluster version 3, each beside what version 2 lets through.

use super::{Consortium, OWNER, join, organization};
use conclave_ledger::fixture::leasing::attaching;
use conclave_ledger::fixture::{answer, outcomes};
use conclave_ledger::leases::ORGANIZATION_LEASES_MAX;
use conclave_ledger::storage::{Durability, Storage, TableReader, WriteBatch};
use conclave_protocol::fixture::{ADMIN, READER, WRITER, key};
use conclave_protocol::governance::{self, Motion, Reply};
use conclave_protocol::kv::call::{self, Call, CallError, LeaseCall, LeaseId};
use conclave_protocol::kv::limits::is_refused_by_full_block;
use conclave_protocol::kv::{Answer, Compare, Operation, Relation, Target, Transaction};
use conclave_protocol::membership::Role;
use conclave_protocol::outcome::{Outcome, ReadOutcome, Refusal};
use conclave_protocol::table::Table;
use conclave_protocol::wire;

/// A writer of another organization than that of the fixture's clients.
const FOREIGNER: u8 = 110;
/// So many large rows have a little more than one request may examine.
const LARGE_ROWS: usize = 65;
const LEASE: LeaseId = LeaseId(1);

impl Consortium {
    /// A cluster of version 2 with a foreign writer, and with rows of a megabyte that belong to one lease.
    fn with_large_rows() -> Self {
        let mut cluster = Self::new();
        let (name, prefixes) = (organization(1), Some(vec![Vec::new()]));
        cluster.pass(Motion::SetOrganization { name, prefixes, quota: None, owner: None });
        let (join, role, prefix) = (join(FOREIGNER, 1), Role::Writer, Vec::new());
        let addition = governance::Operation::AddClient { join, role, prefix };
        assert_eq!(cluster.send(OWNER + 1, &addition), Reply::Done);
        cluster.lease(ADMIN, grant(LEASE.0)).unwrap();
        let puts = (0..LARGE_ROWS).map(|row| Call::from(attaching(&large(row), LEASE)).encode());
        let puts = puts.map(|put| cluster.request(ADMIN, put)).collect();
        cluster.block(None, puts);
        // Signing and hashing the values would take long, so they grow in place.
        let mut write = WriteBatch::default();
        for (key, mut row) in cluster.storage.scan(Table::Store, b"", None, usize::MAX).unwrap() {
            row.extend(vec![0; 1 << 20]);
            write.put(Table::Store, key, row);
        }
        cluster.storage.write(write, Durability::Buffered).unwrap();
        cluster
    }

    fn lease(&mut self, seed: u8, call: LeaseCall) -> Result<(), CallError> {
        let outcome = self.submit(seed, Call::Lease(call).encode());
        let Outcome::Executed(result) = outcome else { panic!("{outcome:?}") };
        call::Reply::decode(&result).unwrap().map(drop)
    }

    fn rows(&self) -> usize {
        self.storage.scan(Table::Store, b"", None, usize::MAX).unwrap().len()
    }

    /// The leases that count for the fixture's first organization.
    fn leases(&self) -> Option<u32> {
        let row = self.storage.get(Table::Coordination, b"oorganization-0").unwrap();
        row.map(|row| wire::decode_stored(&row).unwrap())
    }
}

fn large(row: usize) -> String {
    format!("large/{row:02}")
}

fn grant(id: u64) -> LeaseCall {
    LeaseCall::Grant { lease: Some(LeaseId(id)), ttl_s: 9 }
}

fn comparing(rows: usize) -> Transaction {
    let (relation, target) = (Relation::Greater, Target::Version(0));
    let compare = |row| Compare { key: large(row).into(), relation, target: target.clone() };
    Transaction { compares: (0..rows).map(compare).collect(), ..Transaction::default() }
}

fn doing(operation: impl Fn(Vec<u8>) -> Operation) -> Transaction {
    let then = (0..LARGE_ROWS).map(|row| operation(large(row).into())).collect();
    Transaction { then, ..Transaction::default() }
}

#[test]
fn a_transaction_pays_for_the_rows_that_it_compares_passes_or_replaces() {
    let (mut second, mut third) = (Consortium::with_large_rows(), Consortium::with_large_rows());
    third.upgrade();
    // Each range returns this small row, and looks at the large one after it.
    let small = Transaction::put("a", "1").encode();
    for cluster in [&mut second, &mut third] {
        cluster.submit(ADMIN, small.clone());
    }
    let before = third.ledger.revisions();
    for transaction in [
        comparing(LARGE_ROWS),
        doing(|_| Operation::Range { from: Vec::new(), to: None, limit: 1 }),
        doing(|key| Operation::Put { key, value: Vec::new() }),
        doing(|key| Operation::Delete { key }),
    ] {
        let done = answer(&second.submit(ADMIN, transaction.encode()));
        assert!(matches!(done, Answer::Done { succeeded: true, .. }), "{done:?}");
        let refused = answer(&third.submit(ADMIN, transaction.encode()));
        assert!(matches!(refused, Answer::Refused(Refusal::TooLarge { limit: 67_108_864, .. })));
    }
    assert_eq!((third.rows(), third.ledger.revisions()), (LARGE_ROWS + 1, before));
}

#[test]
fn a_reader_uses_up_only_its_own_organizations_budget_and_starves_no_small_write() {
    let mut cluster = Consortium::with_large_rows();
    cluster.upgrade();
    let mut block = vec![(READER, comparing(60)); 5];
    block.extend([
        (ADMIN, Transaction::put(large(0), "refused")),
        (WRITER, Transaction::put("w/small", "1")),
        (FOREIGNER, comparing(60)),
        (FOREIGNER, Transaction::delete(large(1))),
    ]);
    let block = block.into_iter().map(|(seed, it)| cluster.request(seed, it.encode())).collect();
    let is_refused =
        |it: &Outcome| matches!(it, Outcome::Executed(it) if is_refused_by_full_block(it));
    let refused = Vec::from_iter(outcomes(&cluster.block(None, block)).iter().map(is_refused));
    assert_eq!(refused, [false, false, false, false, true, true, false, false, false]);
    let row = cluster.storage.get(Table::Store, large(0).as_bytes()).unwrap().unwrap();
    assert!(row.len() > 1 << 20, "the refused put has left its value");
}

#[test]
fn the_answers_of_one_organization_leave_capacity_for_the_reads_of_others() {
    let mut cluster = Consortium::with_large_rows();
    let others_are_served = |cluster: &mut Consortium| {
        let read = Transaction::get(large(0)).encode();
        let mut block = vec![(READER, read.clone()); LARGE_ROWS];
        // A read of governance needs as much capacity as a deployment or the call of an application.
        block.extend([(FOREIGNER, read), (OWNER + 1, governance::Operation::Show.encode())]);
        let block = block.into_iter().map(|(seed, it)| cluster.request(seed, it)).collect();
        let outcomes = outcomes(&cluster.block(None, block));
        let [.., read, Outcome::Executed(shown)] = &outcomes[..] else { panic!("not executed") };
        [
            matches!(answer(read), Answer::Done { .. }),
            matches!(Reply::decode(shown), Some(Reply::Overview(_))),
        ]
    };
    assert_eq!(others_are_served(&mut cluster), [false; 2]);
    cluster.upgrade();
    assert_eq!(others_are_served(&mut cluster), [true; 2]);
}

#[test]
fn a_read_that_examines_much_has_to_be_ordered() {
    let mut cluster = Consortium::with_large_rows();
    cluster.upgrade();
    let read =
        |rows| cluster.ledger.read(&key(READER).public(), &comparing(rows).encode()).unwrap();
    assert!(matches!(read(3), ReadOutcome::State(_)));
    assert_eq!(read(5), ReadOutcome::NotReadOnly);
}

#[test]
fn a_revocation_pays_for_the_rows_that_it_removes() {
    let mut cluster = Consortium::with_large_rows();
    assert_eq!(cluster.lease(ADMIN, LeaseCall::Revoke(LEASE)), Ok(()));
    let mut cluster = Consortium::with_large_rows();
    cluster.upgrade();
    assert_eq!(cluster.lease(ADMIN, LeaseCall::Revoke(LEASE)), Err(CallError::TooMuchWork));
    assert_eq!((cluster.rows(), cluster.leases()), (LARGE_ROWS, Some(1)));
}

#[test]
fn the_leases_of_revoked_clients_count_for_their_organization() {
    let mut cluster = Consortium::with_large_rows();
    (2..4).for_each(|id| cluster.lease(WRITER, grant(id)).unwrap());
    let revocation =
        governance::Operation::RemoveClient { key: key(WRITER).public(), with_added: false };
    assert!(matches!(cluster.send(OWNER, &revocation), Reply::Removed(_)));
    assert_eq!(cluster.leases(), None, "version 2 writes no such row");
    cluster.upgrade();
    assert_eq!(cluster.leases(), Some(3));

    let mut write = WriteBatch::default();
    write.put(Table::Coordination, *b"oorganization-0", wire::encode(&ORGANIZATION_LEASES_MAX));
    cluster.storage.write(write, Durability::Buffered).unwrap();
    assert_eq!(cluster.lease(ADMIN, grant(4)), Err(CallError::OrganizationHasTooManyLeases));
    assert_eq!(cluster.lease(FOREIGNER, grant(5)), Ok(()));
    assert_eq!(cluster.lease(ADMIN, LeaseCall::Revoke(LeaseId(2))), Ok(()));
    assert_eq!(cluster.lease(ADMIN, grant(4)), Ok(()));
    assert_eq!(cluster.leases(), Some(ORGANIZATION_LEASES_MAX));
}
