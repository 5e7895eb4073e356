//! Votes on leases while the members change.

use super::*;
use conclave_ledger::fixture::leasing::ended;
use conclave_ledger::kv::lease_records::Record;
use conclave_protocol::fixture::ADMIN;
use conclave_protocol::kv::call::{Call, LeaseCall, LeaseId};
use conclave_protocol::kv::lease_vote::Vote;

#[test]
fn only_voters_end_a_lease_and_a_change_of_members_clears_their_votes() {
    let (mut cluster, lease) = (Consortium::new(), LeaseId(1));
    cluster.submit(ADMIN, Call::Lease(LeaseCall::Grant { lease: Some(lease), ttl_s: 9 }).encode());
    let leases = vec![(lease, Record::read(&*cluster.storage, lease).unwrap().unwrap().renewal)];
    let ballot = |cluster: &Consortium| {
        Vote { voters: cluster.ledger.configuration().members_digest, leases: leases.clone() }
            .encode()
    };
    let earlier = ballot(&cluster);
    assert!(ended(cluster.submit(3, earlier.clone())).is_empty());
    cluster.make_ready(4, Seating::Voter);
    assert!(ended(cluster.submit(4, earlier.clone())).is_empty(), "a learner has no vote");
    cluster.configure();
    let present = ballot(&cluster);
    assert!(ended(cluster.submit(4, present.clone())).is_empty(), "the first vote has lapsed");
    assert!(ended(cluster.submit(3, earlier)).is_empty(), "and cannot be replayed");
    assert_eq!(ended(cluster.submit(3, present)), [lease]);
}
