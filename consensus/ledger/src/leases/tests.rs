//! Leases, executed block by block.

use super::*;
use crate::fixture::leasing::{Leasing, attaching, ended};
use crate::fixture::rejoin;
use crate::kv::lease_records::LEASE_KEYS_MAX;
use crate::storage::{Durability, Storage, TableReader, WriteBatch};
use conclave_protocol::fixture::{ADMIN, READER, WRITER, key};
use conclave_protocol::kv::Transaction;
use conclave_protocol::kv::call::{Call, CallError, LeaseCall, LeaseResponse, Put, Renewal, Txn};
use conclave_protocol::kv::lease_vote::{VOTE_LEASES_MAX, Vote};
use conclave_protocol::outcome::{Outcome, ReadOutcome, Refusal};
use conclave_protocol::wire;

const PREFIX: CallError = CallError::Refused(Refusal::Prefix);

fn revision(leasing: &mut Leasing) -> u64 {
    leasing.call(READER, &Call::Barrier).unwrap().revision.0
}

/// The number of rows that leases have in the state.
fn rows(leasing: &Leasing) -> usize {
    leasing.storage.scan(Table::Coordination, b"a", None, usize::MAX).unwrap().len()
}

#[test]
fn revoking_removes_the_keys_that_the_lease_still_has_in_one_revision() {
    let mut leasing = Leasing::new();
    let (lease, other) = (leasing.grant(ADMIN, 1, 9), leasing.grant(ADMIN, 2, 9));
    for key in ["a", "a", "b", "deleted", "moved", "old", "plain"] {
        leasing.put(ADMIN, key, lease).unwrap();
    }
    leasing.put(ADMIN, "moved", other).unwrap();
    leasing.call(ADMIN, &Put::new("plain", "").into()).unwrap();
    leasing.submit(ADMIN, Transaction::put("old", "").encode());
    leasing.submit(ADMIN, Transaction::delete("deleted").encode());
    let keys = vec![b"a".to_vec().into(), b"b".to_vec().into()];
    assert_eq!(
        leasing.lease(READER, LeaseCall::Inspect { lease, keys: true }),
        Ok(LeaseResponse::Inspected { ttl_s: 9, keys })
    );
    let before = revision(&mut leasing);
    assert_eq!(leasing.lease(ADMIN, LeaseCall::Revoke(lease)), Ok(LeaseResponse::Revoked));
    assert_eq!(leasing.keys(), ["moved", "old", "plain"]);
    assert_eq!(revision(&mut leasing), before + 1);
    assert_eq!(leasing.put(ADMIN, "a", lease), Err(CallError::LeaseNotFound(lease)));
    leasing.lease(ADMIN, LeaseCall::Revoke(other)).unwrap();
    assert_eq!(rows(&leasing), 0);
}

#[test]
fn a_grant_takes_no_revision_and_is_checked() {
    let mut leasing = Leasing::new();
    let before = revision(&mut leasing);
    let mut grant = |seed, id: Option<u64>, ttl_s| {
        leasing.lease(seed, LeaseCall::Grant { lease: id.map(LeaseId), ttl_s })
    };
    let Ok(LeaseResponse::Granted { lease, ttl_s: 2 }) = grant(WRITER, None, 0) else { panic!() };
    assert!(i64::try_from(lease.0).is_ok());
    assert_eq!(grant(ADMIN, Some(lease.0), 5), Err(CallError::LeaseExists(lease)));
    assert_eq!(grant(ADMIN, None, TTL_S_MAX + 1), Err(CallError::LeaseTtlTooLarge));
    assert!(matches!(grant(ADMIN, Some(0), 5), Err(CallError::Refused(Refusal::Malformed(_)))));
    assert!(matches!(grant(READER, None, 5), Err(CallError::Refused(Refusal::Role { .. }))));
    assert_eq!(revision(&mut leasing), before);
    let first = leasing.grant(ADMIN, 1, TTL_S_MAX);
    for (after, leases) in [(None, vec![first, lease]), (Some(first), vec![lease])] {
        let listed = leasing.lease(READER, LeaseCall::List { after });
        assert_eq!(listed, Ok(LeaseResponse::Listed { leases, more: false }));
    }
}

#[test]
fn a_grant_that_comes_as_a_read_is_not_mistaken_for_the_last_ordered_one() {
    let (mut leasing, grant) = (Leasing::new(), LeaseCall::Grant { lease: None, ttl_s: 9 });
    leasing.lease(ADMIN, grant.clone()).unwrap();
    let found = leasing.ledger.read(&key(ADMIN).public(), &Call::Lease(grant).encode());
    assert_eq!(found.unwrap(), ReadOutcome::NotReadOnly);
}

#[test]
fn a_client_at_its_limit_gets_another_lease_when_one_has_ended() {
    let mut leasing = Leasing::new();
    let lease = leasing.grant(WRITER, 1, 9);
    let mut write = WriteBatch::default();
    write.put(
        Table::Coordination,
        counts::client_key(&key(WRITER).public()),
        wire::encode(&CLIENT_LEASES_MAX),
    );
    leasing.storage.write(write, Durability::Buffered).unwrap();
    let grant = LeaseCall::Grant { lease: None, ttl_s: 9 };
    assert_eq!(leasing.lease(WRITER, grant), Err(CallError::TooManyLeases));
    leasing.lease(ADMIN, LeaseCall::Revoke(lease)).unwrap();
    leasing.grant(WRITER, 2, 9);
}

#[test]
fn no_lease_lets_a_client_remove_or_keep_keys_beyond_its_prefix() {
    let mut leasing = Leasing::new();
    let (wide, narrow) = (leasing.grant(ADMIN, 1, 9), leasing.grant(WRITER, 2, 7));
    assert_eq!(leasing.put(WRITER, "w/a", wide), Err(PREFIX));
    assert_eq!(leasing.put(ADMIN, "a", narrow), Err(PREFIX));
    assert_eq!(leasing.lease(WRITER, LeaseCall::Revoke(wide)), Err(PREFIX));
    assert!(leasing.lease(READER, LeaseCall::Revoke(narrow)).is_err());
    assert!(leasing.lease(READER, LeaseCall::Renew(vec![narrow])).is_err());
    leasing.put(ADMIN, "w/a", narrow).unwrap();
    let before = leasing.record(wide);
    let outcomes = vec![Renewal::Foreign, Renewal::NotFound, Renewal::Renewed { ttl_s: 7 }];
    assert_eq!(
        leasing.lease(WRITER, LeaseCall::Renew(vec![wide, LeaseId(3), narrow])),
        Ok(LeaseResponse::Renewed(outcomes))
    );
    assert_eq!(leasing.record(wide), before);
}

#[test]
fn the_votes_of_two_different_replicas_end_a_lease_and_clients_cast_none() {
    let mut leasing = Leasing::new();
    let leases = [1, 2, 3].map(|id| leasing.grant(ADMIN, id, 9));
    leasing.put(ADMIN, "a", leases[0]).unwrap();
    leasing.put(ADMIN, "b", leases[1]).unwrap();
    let (vote, before) = (leasing.ballot(&leases), revision(&mut leasing));
    assert!(leasing.vote(3, &vote).is_empty() && leasing.vote(3, &vote).is_empty());
    leasing.submit(ADMIN, vote.encode());
    let revoke = Call::Lease(LeaseCall::Revoke(leases[0])).encode();
    assert_eq!(leasing.submit(1, revoke), Outcome::Refused(Refusal::NotRegistered));
    assert!(ended(leasing.submit(1, vote.encode()[..20].to_vec())).is_empty());
    assert_eq!(leasing.keys(), ["a", "b"]);
    leasing.block(Some(rejoin(3, 1, 0)), Vec::new());
    assert_eq!(leasing.ledger.registry().membership().epoch.0, 2, "a rejoin voids no vote");
    assert_eq!(leasing.vote(1, &vote), leases);
    assert_eq!((leasing.keys().len(), rows(&leasing)), (0, 0));
    assert_eq!(revision(&mut leasing), before + 2, "one for each lease that had keys");
}

#[test]
fn a_vote_counts_neither_after_a_renewal_nor_for_a_later_lease_of_the_same_id() {
    let mut leasing = Leasing::new();
    let lease = leasing.grant(ADMIN, 1, 9);
    let stale = leasing.ballot(&[lease]);
    leasing.vote(0, &stale);
    leasing.lease(ADMIN, LeaseCall::Renew(vec![lease])).unwrap();
    let current = leasing.ballot(&[lease]);
    assert!(leasing.vote(3, &current).is_empty(), "the renewal has cleared the first vote");
    assert!(leasing.vote(0, &stale).is_empty());
    leasing.lease(ADMIN, LeaseCall::Revoke(lease)).unwrap();
    leasing.grant(ADMIN, 1, 9);
    assert!((0..4).all(|replica| leasing.vote(replica, &current).is_empty()));
}

#[test]
fn a_full_lease_takes_no_key_and_each_voter_can_end_one_in_a_block() {
    let mut leasing = Leasing::new();
    let [full, second, third] = [1, 2, 3].map(|id| leasing.grant(ADMIN, id, 9));
    let keys: Vec<u32> = (0..LEASE_KEYS_MAX).collect();
    for keys in keys.chunks(4_096) {
        let then = keys.iter().map(|key| attaching(&key.to_string(), full).into()).collect();
        leasing.call(ADMIN, &Txn { then, ..Txn::default() }.into()).unwrap();
    }
    assert_eq!(leasing.put(ADMIN, "more", full), Err(CallError::LeaseFull(full)));
    leasing.put(ADMIN, "0", full).unwrap();
    leasing.put(ADMIN, "second", second).unwrap();
    leasing.put(ADMIN, "third", third).unwrap();
    leasing.vote(3, &leasing.ballot(&[full, second, third]));
    let votes = [(0, leasing.ballot(&[full, second])), (1, leasing.ballot(&[third]))];
    let requests = votes.map(|(replica, vote)| leasing.request(replica, vote.encode()));
    let outcomes = leasing.block(None, requests.into());
    assert_eq!(outcomes.into_iter().map(ended).collect::<Vec<_>>(), [[full], [third]]);
    assert_eq!(leasing.vote(0, &leasing.ballot(&[second])), [second], "the vote was not stored");
}

#[test]
fn long_keys_fill_a_lease_sooner() {
    let mut leasing = Leasing::new();
    let lease = leasing.grant(ADMIN, 1, 9);
    // Each of these keys counts 32 times.
    let long = |number: u32| format!("{number:04000}");
    for numbers in Vec::from_iter(0..LEASE_KEYS_MAX / 32).chunks(64) {
        let then = numbers.iter().map(|number| attaching(&long(*number), lease).into()).collect();
        leasing.call(ADMIN, &Txn { then, ..Txn::default() }.into()).unwrap();
    }
    assert_eq!(leasing.put(ADMIN, "short", lease), Err(CallError::LeaseFull(lease)));
    leasing.submit(ADMIN, Transaction::delete(long(0)).encode());
    leasing.put(ADMIN, "short", lease).unwrap();
    assert_eq!(leasing.put(ADMIN, &long(0), lease), Err(CallError::LeaseFull(lease)));
    leasing.lease(ADMIN, LeaseCall::Revoke(lease)).unwrap();
    assert_eq!((leasing.keys().len(), rows(&leasing)), (0, 0));
}

#[test]
fn the_largest_vote_fits_its_request() {
    let mut leasing = Leasing::new();
    let lease = leasing.grant(ADMIN, 1, 9);
    let mut bytes = |leases| {
        let vote = leasing.ballot(&vec![lease; leases]);
        (leasing.request(0, vote.encode()).wire_bytes(), Vote::decode(&vote.encode()).is_some())
    };
    assert!(bytes(Vote::leases_max(2_048)).0 <= 2_048);
    assert!(bytes(Vote::leases_max(2_048) + 1).0 > 2_048);
    assert!(bytes(Vote::leases_max(u32::MAX)).1 && !bytes(VOTE_LEASES_MAX + 1).1);
}
