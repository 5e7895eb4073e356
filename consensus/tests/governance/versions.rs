//! The switch, and the revisions that version 2 corrects.

use super::{Consortium, genesis, limit, open};
use conclave_ledger::blocks::{CONSENTED_FORMAT, META_FORMAT};
use conclave_ledger::fixture::{answer, outcomes};
use conclave_ledger::rows::read;
use conclave_protocol::fixture::ADMIN;
use conclave_protocol::governance::Operation;
use conclave_protocol::kv::{self, Answer, KeyValue, OperationResult, Transaction};
use conclave_protocol::message::{BatchChange, Checkpoint, CheckpointCertificate, EpochEnd};
use conclave_protocol::outcome::{Outcome, Refusal};
use conclave_protocol::table::Table;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::version::{ClusterVersion, LeftBehind};

#[test]
fn a_cluster_that_has_not_switched_refuses_governance_as_released_replicas_do() {
    let mut cluster = Consortium::unswitched(genesis());
    let malformed = Refusal::Malformed("the operations are no transaction".to_owned());
    assert_eq!(
        answer(&cluster.submit(ADMIN, Operation::Show.encode())),
        Answer::Refused(malformed)
    );
    assert_eq!(
        cluster.submit(0, Operation::Show.encode()),
        Outcome::Refused(Refusal::NotRegistered)
    );
}

#[test]
fn a_switch_takes_effect_once_and_is_led_by_a_replica_that_consented() {
    let mut cluster = Consortium::unswitched(genesis());
    assert!(!cluster.change(cluster.switch(&[1, 2, 3], &LeftBehind::Named(Vec::new()))));
    let switch = cluster.switch(&[1, 2, 3], &LeftBehind::Named(vec![ReplicaId(0)]));
    assert!(cluster.change(switch.clone()));
    assert_eq!(cluster.ledger.registry().membership().first, 1);
    assert_eq!(cluster.ledger.registry().membership_digest(), genesis().membership.digest());
    assert!(!cluster.change(switch));
}

#[test]
fn only_a_valid_switch_above_the_operators_consent_halts_a_replica() {
    let mut cluster = Consortium::unswitched(genesis());
    let (claim, switch) = (
        cluster.switch(&[1], &LeftBehind::Anybody),
        cluster.switch(&[0, 1, 2], &LeftBehind::Anybody),
    );
    let halts = |cluster: &Consortium, change: &BatchChange| {
        cluster
            .ledger
            .unconsented_switch(&cluster.committed(Some(change.clone()), Vec::new()).batch)
    };
    assert_eq!(halts(&cluster, &claim), None);
    assert_eq!(halts(&cluster, &switch), Some(ClusterVersion::GOVERNED));

    let BatchChange::Version(given) = &switch else { unreachable!() };
    cluster.ledger.store_consent(given.consents[0].clone()).unwrap();
    cluster.ledger = open(&cluster.storage, &cluster.genesis);
    assert_eq!(halts(&cluster, &switch), None);
    assert_eq!(read(&*cluster.storage, Table::Meta, META_FORMAT).unwrap(), Some(CONSENTED_FORMAT));
}

#[test]
fn a_consent_to_version_3_raises_the_format_again() {
    let mut cluster = Consortium::third();
    let switch = cluster.switch_to(ClusterVersion::THIRD, &[0], &LeftBehind::Anybody);
    let BatchChange::Version(given) = &switch else { unreachable!() };
    cluster.ledger.store_consent(given.consents[0].clone()).unwrap();
    assert_eq!(read(&*cluster.storage, Table::Meta, META_FORMAT).unwrap(), Some(4));
}

#[test]
fn the_switch_to_version_3_records_its_height_and_keeps_owners_proposals_and_revisions() {
    let mut second = Consortium::new();
    second.submit(ADMIN, Transaction::put("k", "1").encode());
    second.propose(limit("in_flight_max", 4));
    let before = (second.state().clone(), second.ledger.revisions());
    for cluster in [&mut second, &mut Consortium::unswitched(genesis())] {
        assert_eq!(cluster.ledger.registry().switch_height(ClusterVersion::THIRD), None);
        cluster.upgrade();
        let height = cluster.ledger.registry().switch_height(ClusterVersion::THIRD);
        assert_eq!(height, Some(cluster.ledger.height()));
        assert!(cluster.ledger.revisions().is_some());
    }
    assert_eq!((second.state().clone(), second.ledger.revisions()), before);
}

#[test]
fn a_ledger_that_lags_behind_a_change_of_voters_fetches_no_state_above_its_consent() {
    let (mut cluster, behind) = (Consortium::new(), Consortium::new());
    cluster.grow(4);
    let switch = cluster.switch_to(ClusterVersion::THIRD, &cluster.voters(), &LeftBehind::Anybody);
    let block = cluster.block(Some(switch), Vec::new());
    let (epoch, height) = (block.header.epoch, block.header.height);
    let checkpoint = Checkpoint { epoch, height, header: block.hash, state_root: block.hash };
    let end = EpochEnd {
        header: block.header,
        certificate: CheckpointCertificate { checkpoint, signatures: Vec::new() },
        next: (**cluster.ledger.registry().membership()).clone(),
        batch: block.batch,
    };
    assert_eq!(behind.ledger.unconsented_end(&end), Some(ClusterVersion::THIRD));
}

/// Runs these transactions in one block, and returns how far below its height the revisions of each read entry lie.
fn revisions_read(cluster: &mut Consortium, transactions: &[Transaction]) -> Vec<(u64, u64)> {
    let requests = transactions.iter().map(|it| cluster.request(ADMIN, it.encode())).collect();
    let block = cluster.block(None, requests);
    let below = |revision: Sequence| block.header.height.0 - revision.0;
    let results = outcomes(&block).into_iter().flat_map(|outcome| match answer(&outcome) {
        Answer::Done { results, .. } => results,
        Answer::Refused(refusal) => panic!("{refusal}"),
    });
    let entries = results.flat_map(|result| match result {
        OperationResult::Get(entry) => entry.into_iter().collect(),
        OperationResult::Range { entries, .. } => entries,
        OperationResult::Put { .. } | OperationResult::Delete { .. } => Vec::new(),
    });
    entries.map(|it: KeyValue| (below(it.create_revision), below(it.mod_revision))).collect()
}

#[test]
fn a_read_between_two_writes_of_one_block_reports_a_revision_that_no_compare_matches() {
    let (put, get, delete) =
        (Transaction::put("k", "1"), Transaction::get("k"), Transaction::delete("k"));
    let range = kv::Operation::Range { from: Vec::new(), to: None, limit: 0 };
    let then = [&put.then[..], &[range], &put.then].concat();
    let in_one = Transaction { then: then.clone(), ..Transaction::default() };
    let never = kv::Compare {
        key: b"k".into(),
        relation: kv::Relation::Equal,
        target: kv::Target::Version(9),
    };
    let otherwise = Transaction { compares: vec![never], then: Vec::new(), otherwise: then };
    let other = Transaction::put("other", "1");
    for (transactions, expected) in [
        (vec![put.clone(), get.clone(), put.clone(), get.clone()], vec![(0, 1), (0, 0)]),
        (vec![put.clone(), get.clone(), delete, put.clone()], vec![(1, 1)]),
        (vec![put.clone(), get.clone(), other], vec![(0, 0)]),
        (vec![in_one], vec![(0, 1)]),
        (vec![otherwise], vec![(0, 1)]),
    ] {
        assert_eq!(
            revisions_read(&mut Consortium::new(), &transactions),
            expected,
            "{transactions:?}"
        );
    }
    let before_the_switch =
        revisions_read(&mut Consortium::unswitched(genesis()), &[put.clone(), get, put]);
    assert_eq!(before_the_switch, [(0, 0)], "released replicas compute the same results");
}
