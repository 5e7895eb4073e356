//! Recoveries and compactions by vote.

use super::*;
use conclave_ledger::storage::TableReader as _;
use conclave_protocol::applications::Deploy;
use conclave_protocol::fixture::ADMIN;
use conclave_protocol::governance::RecoveryPart;
use conclave_protocol::key_changes::{KeyChange, changes};
use conclave_protocol::kv::Row;
use conclave_protocol::table::Table;
use serde_bytes::ByteBuf;

fn part(keys: &[&str], value: &str, next: Digest) -> RecoveryPart {
    let row = |key: &&str| (ByteBuf::from(*key), ByteBuf::from(value));
    RecoveryPart { rows: keys.iter().map(row).collect(), next }
}

fn recovery(first: &RecoveryPart) -> Motion {
    Motion::Recover { state: first.digest(), keys: 2 }
}

impl Consortium {
    fn stored_value(&self, key: &str) -> Option<Vec<u8>> {
        let row = self.storage.get(Table::Store, key.as_bytes()).unwrap()?;
        Some(Row::parse(&row).unwrap().value.to_vec())
    }

    fn recover(&mut self, keys: &[&str], value: &str) -> Reply {
        let only = part(keys, value, Digest::ZERO);
        self.pass(recovery(&only));
        self.send(OWNER, &Operation::Recover(only))
    }
}

#[test]
fn an_owner_writes_only_the_rows_that_a_quorum_voted_for_in_order_and_once() {
    let last = part(&["b"], "old", Digest::ZERO);
    let (first, forged) = (part(&["a"], "old", last.digest()), part(&["a"], "lie", last.digest()));
    let (mut cluster, state) = (Consortium::third(), first.digest());
    let proposal = cluster.propose(recovery(&first));
    let cut_short = RecoveryPart { next: Digest::ZERO, ..first.clone() };
    let [first, last, forged, cut_short] = [first, last, forged, cut_short].map(Operation::Recover);
    assert_eq!(cluster.denial(OWNER, &first), Denial::NoRecovery);
    cluster.approve(proposal);
    assert_eq!(cluster.denial(ADMIN, &first), Denial::NotAuthorized);
    for other in [&forged, &last, &cut_short] {
        assert_eq!(cluster.denial(OWNER, other), Denial::OtherPart { state, next: state });
    }
    for (owner, part) in [(OWNER, &first), (OWNER + 3, &last)] {
        assert_eq!(cluster.send(owner, part), Reply::Recovered { proposal, left_out: Vec::new() });
    }
    assert_eq!(cluster.denial(OWNER, &last), Denial::OtherPart { state, next: Digest::ZERO });
    assert_eq!(["a", "b"].map(|key| cluster.stored_value(key).unwrap()), [b"old", b"old"]);
}

#[test]
fn a_recovery_keeps_a_key_that_exists_and_its_block_shows_what_it_wrote() {
    let mut cluster = Consortium::third();
    cluster.recover(&["a"], "new");
    let only = part(&["a", "b", "b"], "old", Digest::ZERO);
    cluster.pass(recovery(&only));
    let request = cluster.request(OWNER, Operation::Recover(only).encode());
    let block = cluster.block(None, vec![request.clone()]);
    let put = KeyChange::Put { version: 1, value: b"old".to_vec() };
    assert_eq!(changes(&request, &block.results[0].outcome), [(b"b".to_vec(), put)]);
    assert_eq!(cluster.stored_value("a").unwrap(), b"new");
}

#[test]
fn no_deployment_is_proposed_until_a_recovery_is_finished() {
    let (mut cluster, only) = (Consortium::third(), part(&["bank/a"], "old", Digest::ZERO));
    let [application, prefix, setup] = ["bank", "bank/", "{}"].map(str::to_owned);
    let deploy = proposal(Motion::Deploy(Deploy {
        application,
        version: 1,
        prefix,
        setup,
        without: Vec::new(),
    }));
    cluster.pass(recovery(&only));
    assert_eq!(cluster.denial(OWNER, &deploy), Denial::RecoveryUnfinished);
    cluster.send(OWNER, &Operation::Recover(only));
    assert_ne!(cluster.send(OWNER, &deploy), Reply::Denied(Denial::RecoveryUnfinished));
}

#[test]
fn a_part_with_a_row_beyond_the_limits_writes_nothing() {
    let mut cluster = Consortium::third();
    let long = "k".repeat(Limits::default().key_bytes_max as usize + 1);
    for key in ["", &long] {
        assert_eq!(cluster.recover(&["a", key], "old"), Reply::Denied(Denial::RowTooLarge));
    }
    assert_eq!(cluster.stored_value("a"), None);
}

#[test]
fn a_compaction_waits_for_its_votes_and_never_goes_back() {
    let mut cluster = Consortium::third();
    cluster.recover(&["a"], "2");
    cluster.recover(&["b"], "3");
    for revision in [0, 4] {
        let denial = cluster.denial(OWNER, &proposal(Motion::Compact { revision }));
        assert_eq!(denial, Denial::Revision { compacted: 0, current: 3 });
    }
    let proposals = [3, 2].map(|revision| cluster.propose(Motion::Compact { revision }));
    assert_eq!(cluster.ledger.revisions().unwrap().compacted.0, 0);
    for id in proposals {
        cluster.approve(id);
        assert_eq!(cluster.ledger.revisions().unwrap().compacted.0, 3);
    }
}

#[test]
fn version_2_knows_neither_motion() {
    let (mut cluster, part) = (Consortium::new(), RecoveryPart::default());
    let compaction = proposal(Motion::Compact { revision: 1 });
    for operation in [compaction, proposal(recovery(&part)), Operation::Recover(part)] {
        assert_eq!(cluster.denial(OWNER, &operation), Denial::Malformed);
    }
}
