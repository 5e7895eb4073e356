//! Changes of voters, limits and clients, and the replicas that follow without a vote.

#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use crate::common::Ledger;
use crate::common::cluster::{Disk, PbftCluster};
use crate::common::driver::{Driver, journal_of};
use crate::common::fixture::{client_key, member, replica_key, request};
use crate::common::governance::{Edit, GOVERNOR};
use conclave_crypto::digest::Digest;
use conclave_engines::byzantine::{EngineConfig, initial_records};
use conclave_engines::engine::{Engine, Input};
use conclave_engines::pbft::Pbft;
use conclave_engines::pbft::message::Message;
use conclave_protocol::engine_status::{Reason, ReplicaRole};
use conclave_protocol::epoch_chain::EpochLink;
use conclave_protocol::evidence::{Evidence, EvidenceError, EvidenceFile};
use conclave_protocol::membership::{Limits, Member};
use conclave_protocol::message::{Configure, Request, RequestBody, SignedRequest};
use conclave_protocol::roster::{Learner, LearnerStage};
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{Epoch, ReplicaId, RequestNumber, Sequence, SessionId, View};
use conclave_protocol::{kind, tagged};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

/// A cluster of version 2, in epoch 1.
fn switched(n: u16, seed: u64) -> PbftCluster {
    let mut network = PbftCluster::new(n, seed);
    (0..n).for_each(|id| network.consent(id, &[]));
    all_enter(&mut network, 1);
    network
}

fn all_enter(network: &mut PbftCluster, epoch: u64) {
    network.run_until("all enter the epoch", |it| {
        it.up().iter().all(|id| it.engine(*id).status().epoch.0 == epoch)
    });
    network.run_ms(20);
}

fn new_disk(network: &PbftCluster) -> Disk {
    Disk { journal: journal_of(initial_records()), ledger: Ledger::new(&network.genesis) }
}

fn start(network: &mut PbftCluster, id: u16) {
    network.start(id);
    network.consent(id, &[]);
}

/// Admits a replica, and starts it with an empty ledger.
fn admit(network: &mut PbftCluster, id: u16, stage: LearnerStage) {
    network.edit(network.up()[0], &Edit::Admit(Learner { member: member(id), stage }));
    network.run_ms(50);
    network.down.insert(id, new_disk(network));
    start(network, id);
    network.run_until("it catches up", |it| it.engine(id).is_ready_to_vote());
}

fn pend(network: &mut PbftCluster, members: Vec<Member>, limits: Limits) {
    let pending = network.edits;
    network.edit(network.up()[0], &Edit::Pend(Configure { pending, members, limits }));
}

fn pend_voters(network: &mut PbftCluster, ids: &[u16]) {
    pend(network, ids.iter().copied().map(member).collect(), network.genesis.limits.clone());
}

/// Has a request of client 0 executed by these replicas, and returns how long that took.
fn write(network: &mut PbftCluster, ids: &[u16]) -> u64 {
    let (began, request) = (network.now, request(&network.cluster(), 0, network.now));
    network.ask_with(ids[0], Arc::clone(&request));
    network
        .run_until("a write", |it| ids.iter().all(|id| it.has_executed(*id, &[request.digest()])));
    network.now - began
}

fn has_role(network: &PbftCluster, id: u16, role: ReplicaRole) -> bool {
    network.engine(id).status().has_role(role)
}

fn is_peer(network: &PbftCluster, of: u16, id: u16) -> bool {
    network.engine(of).peers().contains(&member(id))
}

fn assert_no_suspicion(network: &PbftCluster) {
    for node in network.nodes.values() {
        assert_eq!(node.suspicions, [], "r{}", node.id);
    }
}

/// Counts the messages of this replica that carry its signature.
fn count_signed(network: &mut PbftCluster, id: u16) -> Rc<Cell<u64>> {
    let count = Rc::new(Cell::new(0));
    let seen = Rc::clone(&count);
    network.watcher = Some(Box::new(move |_, from, _, message| {
        let is_vote = Pbft::slot_step(message).is_some();
        let is_signed =
            is_vote || matches!(message, Message::Checkpoint(_) | Message::ViewChange(_));
        seen.set(seen.get() + u64::from(from == id && is_signed));
    }));
    count
}

#[test]
fn a_learner_follows_through_a_view_change_without_signing_and_votes_once_it_is_promoted() {
    let mut network = switched(4, 1);
    let signed = count_signed(&mut network, 4);
    admit(&mut network, 4, LearnerStage::CatchingUp);
    assert!(has_role(&network, 4, ReplicaRole::Learner) && is_peer(&network, 0, 4));
    network.kill(0);
    network.ask_all(1, 1);
    write(&mut network, &[4, 1, 2, 3]);
    assert_eq!(signed.get(), 0);
    pend_voters(&mut network, &[1, 2, 3, 4]);
    all_enter(&mut network, 2);
    network.kill(3);
    write(&mut network, &[1, 2, 4]);
    network.check_agreement();
}

#[test]
fn the_consent_of_a_learner_counts_once_it_votes_and_that_of_a_leaver_no_more() {
    let mut network = switched(4, 1);
    admit(&mut network, 4, LearnerStage::CatchingUp);
    [0, 1, 2, 4].into_iter().for_each(|id| network.consent_to_3(id));
    network.run_ms(1_500);
    pend_voters(&mut network, &[1, 2, 3, 4]);
    all_enter(&mut network, 2);
    network.run_ms(1_500);
    let heard = network.engine(3).consents().into_iter().map(|consent| consent.replica.0);
    assert_eq!(heard.collect::<Vec<_>>(), [1, 2, 4]);
    network.kill(0);
    network.consent_to_3(3);
    all_enter(&mut network, 3);
    assert_eq!(network.engine(4).decode_context().progress.shared.configuration.version.0, 3);
    assert_no_suspicion(&network);
}

#[test]
fn an_observer_follows_and_its_suspicion_counts_for_nothing() {
    let mut network = switched(4, 2);
    admit(&mut network, 4, LearnerStage::Observing);
    write(&mut network, &[0, 4]);
    assert!(has_role(&network, 4, ReplicaRole::Observer));
    network.kill(3);
    for from in [3, 4] {
        network.send_all(from, &Message::Suspect { epoch: Epoch(1), view: View(0) });
    }
    network.run_ms(100);
    assert_no_suspicion(&network);
    network.edit(0, &Edit::Dismiss(ReplicaId(4)));
    network.run_until("it is removed", |it| has_role(it, 4, ReplicaRole::Removed));
    network.run_until("it is no peer", |it| !is_peer(it, 0, 4));
}

#[test]
fn a_learner_is_not_ready_while_it_is_behind_or_has_lost_its_journal() {
    let mut network = switched(4, 3);
    admit(&mut network, 4, LearnerStage::CatchingUp);
    network.filter = Some(Box::new(|_, _, to, it| to != 4 || matches!(it, Message::Status(_))));
    for _ in 0..20 {
        write(&mut network, &[0]);
    }
    network.run_ms(1_100);
    assert!(!network.engine(4).is_ready_to_vote());
    network.filter = None;
    network.run_until("it is ready", |it| it.engine(4).is_ready_to_vote());
    network.kill(4);
    network.wipe(4, 1);
    start(&mut network, 4);
    write(&mut network, &[0, 4]);
    network.run_ms(2_000);
    assert!(!network.engine(4).is_ready_to_vote());
}

#[test]
fn a_promoted_replica_with_its_disk_from_before_the_promotion_finds_that_it_was_rolled_back() {
    let mut network = switched(4, 4);
    admit(&mut network, 4, LearnerStage::CatchingUp);
    let old = network.node(4).disk.clone();
    pend_voters(&mut network, &[0, 1, 2, 3, 4]);
    all_enter(&mut network, 2);
    write(&mut network, &[0, 4]);
    network.run_ms(20);
    network.kill(4);
    network.down.insert(4, old);
    let signed = count_signed(&mut network, 4);
    start(&mut network, 4);
    network.run_until("it is found out", |it| it.node(4).rolled_back.is_some());
    assert_eq!(signed.get(), 0);
}

#[test]
fn a_leaver_that_alone_has_the_end_of_the_epoch_stays_until_a_quorum_has_executed_it() {
    let mut network = switched(5, 5);
    network.filter = Some(Box::new(|_, _, to, message| {
        to == 4 || !matches!(message, Message::Checkpoint(_) | Message::EpochEnd(_))
    }));
    pend_voters(&mut network, &[0, 1, 2, 3]);
    network.run_until("the leaver has the end", |it| it.engine(4).status().epoch.0 == 2);
    network.run_ms(7_000);
    network.stop(4);
    start(&mut network, 4);
    network.run_ms(2_000);
    assert!(!has_role(&network, 4, ReplicaRole::Removed) && is_peer(&network, 0, 4));
    network.filter = Some(Box::new(|_, _, _, it| !matches!(it, Message::Checkpoint(_))));
    network.run_until("it is removed", |it| has_role(it, 4, ReplicaRole::Removed));
    assert!(is_peer(&network, 0, 4), "the leaver has to learn that it is not needed");
    network.kill(4);
    write(&mut network, &[0, 1, 2, 3]);
    network.run_until("it is no peer", |it| !is_peer(it, 0, 4));
}

#[test]
fn a_primary_that_does_not_order_its_own_removal_is_replaced() {
    let mut network = switched(5, 6);
    network.filter = Some(Box::new(|_, from, _, message| {
        from != 0 || !matches!(message, Message::PrePrepare(it) if it.batch.change.is_some())
    }));
    pend_voters(&mut network, &[1, 2, 3, 4]);
    all_enter(&mut network, 2);
    let mut reasons = network.nodes.values().flat_map(|node| &node.suspicions);
    assert!(reasons.any(|it| it.reason == Reason::ChangeOverdue));
}

#[test]
fn a_joiner_catches_up_from_the_genesis_when_no_replica_of_the_genesis_is_left() {
    let mut network = switched(4, 7);
    for leaver in 0..6 {
        admit(&mut network, leaver + 4, LearnerStage::CatchingUp);
        pend_voters(&mut network, &[leaver + 1, leaver + 2, leaver + 3, leaver + 4]);
        all_enter(&mut network, u64::from(leaver) + 2);
        network.run_until("it is removed", |it| has_role(it, leaver, ReplicaRole::Removed));
        network.kill(leaver);
    }
    // The start finds only the newest ends in memory, and takes the configuration before them from the ledger.
    network.stop(6);
    start(&mut network, 6);
    pend_voters(&mut network, &[6, 7, 8, 9]);
    all_enter(&mut network, 8);
    write(&mut network, &[6, 7, 8, 9]);
    network.check_agreement();
}

#[test]
fn a_replica_signs_nothing_with_its_old_key_and_votes_at_once_with_its_new_one() {
    let mut network = switched(4, 8);
    let mut members: Vec<Member> = (0..4).map(member).collect();
    members[3].key = replica_key(33).public();
    let limits = network.genesis.limits.clone();
    pend(&mut network, members, limits);
    all_enter(&mut network, 2);
    let signed = count_signed(&mut network, 3);
    write(&mut network, &[0, 3]);
    assert_eq!(signed.get(), 0);
    network.kill(3);
    let Disk { journal, ledger } = network.down[&3].clone();
    network.start(3);
    let (key, genesis) = (Arc::new(replica_key(33)), Arc::clone(&network.genesis));
    let config = EngineConfig { id: ReplicaId(3), key, genesis, seed: 1 };
    let started =
        Pbft::recover(config, journal.into_iter().collect(), ledger.tip(), network.wall());
    network.nodes.get_mut(&3).unwrap().replica = Driver::new(started.unwrap());
    network.input(3, Input::Roster(Arc::new(ledger.roster)));
    network.run_ms(1_100);
    network.kill(2);
    write(&mut network, &[0, 1, 3]);
    assert_no_suspicion(&network);
}

#[test]
fn a_revoked_clients_request_leaves_the_queue_and_a_forward_loses_only_that_request() {
    let mut network = switched(4, 9);
    network.filter = Some(Box::new(|_, _, _, message| !matches!(message, Message::Forward(_))));
    network.ask(2, 1, 1);
    assert_eq!(network.engine(2).status().pending, 1);
    network.edit(0, &Edit::Revoke(client_key(1).public()));
    network.run_ms(50);
    network.ask(2, 1, 2);
    assert_eq!(network.engine(2).status().pending, 0);
    let [revoked, other] = [1, 2].map(|client| request(&network.cluster(), client, 3));
    network.send(2, 0, &Message::Forward(vec![Arc::clone(&revoked), Arc::clone(&other)]));
    network.run_ms(5_000);
    assert!(network.has_executed(2, &[other.digest()]));
    assert!(!network.has_executed(2, &[revoked.digest()]));
    assert_no_suspicion(&network);
}

#[test]
fn a_primary_that_leaves_out_a_notice_is_replaced() {
    let mut network = switched(4, 9);
    admit(&mut network, 4, LearnerStage::CatchingUp);
    let body = RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(1),
        acknowledged: RequestNumber(0),
        operations: tagged::join(tagged::GOVERNANCE, &[9]),
    };
    let key = replica_key(4);
    let notice = Arc::new(SignedRequest::sign(
        &Request { client: key.public(), body },
        &key,
        &network.cluster(),
    ));
    let primary = network.engine(0).status().primary.unwrap().0;
    network.filter = Some(Box::new(move |_, _, to, message| {
        to != primary || !matches!(message, Message::Forward(_))
    }));
    let (backup, other) = ((primary + 1) % 4, (primary + 2) % 4);
    network.send(other, backup, &Message::Forward(vec![Arc::clone(&notice)]));
    network.run_ms(50);
    assert_eq!(
        network.engine(backup).status().pending,
        0,
        "a backup takes it only from its signer"
    );
    network.ask_with(4, Arc::clone(&notice));
    network.run_until("the notice is executed", |it| it.has_executed(backup, &[notice.digest()]));
}

#[test]
fn lowered_limits_purge_the_queues_and_spare_governance_and_changes() {
    let mut network = switched(4, 10);
    network.filter = Some(Box::new(|_, _, _, message| !matches!(message, Message::Forward(_))));
    network.ask_large(2, 1, 1, vec![0; 10_000]);
    let low = Limits {
        batch_bytes_max: 4_096,
        request_bytes_max: 2_048,
        key_bytes_max: 100,
        value_bytes_max: 100,
        ..network.genesis.limits.clone()
    };
    pend(&mut network, (0..4).map(member).collect(), low.clone());
    all_enter(&mut network, 2);
    assert_eq!(network.engine(2).status().pending, 0);
    network.filter = None;
    let executed = network.executed(0);
    network.ask_large(2, GOVERNOR, 1_000, tagged::join(tagged::GOVERNANCE, &[9; 10_000]));
    network.run_ms(100);
    assert_eq!(network.executed(0), executed + 1);
    let mut moved: Vec<Member> = (0..4).map(member).collect();
    moved[3].address = "a".repeat(5_000);
    pend(&mut network, moved, low);
    all_enter(&mut network, 3);
    assert_no_suspicion(&network);
}

#[test]
fn writes_pause_for_less_than_300_ms_over_a_change_although_replicas_enter_the_epoch_apart() {
    for seed in 0..4 {
        let mut network = switched(5, seed);
        network.wires.delay_ms = (1, 20);
        pend_voters(&mut network, &[1, 2, 3, 4]);
        let (mut executed, mut since) = (0, network.now);
        for number in 1..=60 {
            network.ask(number as u16 % 5, 0, number);
            network.run_ms(10);
            if network.executed(2) > executed {
                (executed, since) = (network.executed(2), network.now);
            }
            assert!(network.now - since < 300, "seed {seed}\n{}", network.describe());
        }
        network.run_ms(300);
        assert_eq!((network.executed(2), network.engine(2).status().epoch.0), (61, 2));
    }
}

#[test]
fn evidence_is_verified_with_the_members_of_its_own_epoch() {
    let mut network = switched(4, 11);
    admit(&mut network, 4, LearnerStage::CatchingUp);
    pend_voters(&mut network, &[0, 1, 2, 4]);
    all_enter(&mut network, 2);
    let (cluster, link) =
        (network.cluster(), EpochLink::from(&network.node(0).ledger.epoch_ends[1]));
    let verify = |id: u16, epoch: u64, links: &[&EpochLink]| {
        let (culprit, epoch) = (ReplicaId(id), Epoch(epoch));
        let [one, other] = [cluster, Digest::ZERO].map(|digest| {
            let vote = Statement { epoch, view: View(0), sequence: Sequence(9), digest };
            (vote.body(), replica_key(id).sign(&vote.covered(&cluster, kind::COMMIT)))
        });
        let evidence = Evidence::contradiction(culprit, epoch, kind::COMMIT, one, other);
        let epochs = links.iter().copied().cloned().collect();
        EvidenceFile { cluster, evidence, epochs }.verify(&network.genesis).map(|it| it.culprit)
    };
    assert_eq!(verify(3, 1, &[]), Ok(member(3)));
    assert_eq!(verify(4, 2, &[&link]), Ok(member(4)));
    assert_eq!(verify(4, 2, &[]), Err(EvidenceError::Stranger(ReplicaId(4))));
    assert_eq!(verify(3, 2, &[&link]), Err(EvidenceError::Stranger(ReplicaId(3))));
}
