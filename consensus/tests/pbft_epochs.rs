//! Epochs and Rejoin: a replica that lost or rolled back its journal votes again only in an epoch
//! that its own nonce began.

#![allow(
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "a test stops at surprises"
)]

use crate::common;
use conclave_engines::byzantine::EngineConfig;

use common::Ledger;
use common::cluster::PbftCluster;
use common::fixture::{limits, replica_key};
use conclave_engines::byzantine::RecoverError;
use conclave_engines::engine::{DecodeContext, Effect, Engine, Input};
use conclave_engines::pbft::message::Message;
use conclave_engines::pbft::{Pbft, Progress};
use conclave_protocol::membership::Limits;
use conclave_protocol::message::BatchChange;
use conclave_protocol::types::ReplicaId;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

fn load(network: &mut PbftCluster, from: u64, to: u64) {
    for number in from..=to {
        network.ask_all(number % 3, number);
        network.run_ms(7);
    }
}

fn all_executed(network: &mut PbftCluster, ids: &[u16], count: usize) {
    network.run_until("every request is executed", |network| {
        ids.iter().all(|id| network.node(*id).requests_executed() == count)
    });
}

fn wiped(seed: u64) -> PbftCluster {
    let mut network = PbftCluster::new(4, seed);
    load(&mut network, 1, 40);
    all_executed(&mut network, &[0, 1, 2, 3], 40);
    network.kill(2);
    load(&mut network, 41, 60);
    network.wipe(2, 1);
    network
}

fn rejoined(network: &PbftCluster, ids: &[u16], epoch: u64) -> bool {
    ids.iter().all(|id| {
        let status = network.engine(*id).status();
        status.epoch.0 == epoch && status.normal
    })
}

/// A cluster in its second epoch, which began with the Rejoin of replica 2.
fn after_a_rejoin(seed: u64) -> PbftCluster {
    let mut network = wiped(seed);
    network.start(2);
    network.run_until("the next epoch starts everywhere", |it| rejoined(it, &[0, 1, 2, 3], 1));
    network
}

#[test]
fn a_replica_with_a_lost_disk_rejoins_and_then_its_vote_counts() {
    let mut network = after_a_rejoin(1);
    // With another replica down, nothing is decided without the vote of the one that rejoined.
    network.kill(3);
    load(&mut network, 61, 90);
    all_executed(&mut network, &[0, 1, 2], 90);
    network.check_agreement();
}

#[test]
fn an_epoch_is_forgotten_once_the_ledger_holds_all_of_it() {
    let mut network = wiped(8);
    let past_epochs = |network: &PbftCluster, id| {
        network.engine(id).decode_context().progress.shared.earlier.len()
    };
    network.start(2);
    network.run_until("the next epoch starts everywhere", |it| rejoined(it, &[0, 1, 2, 3], 1));
    load(&mut network, 61, 90);
    all_executed(&mut network, &[0, 1, 2, 3], 90);
    network.run_until("the epoch is forgotten", |it| (0..4).all(|id| past_epochs(it, id) == 0));
}

#[test]
fn until_its_epoch_begins_a_rejoining_replica_signs_nothing_but_rejoin() {
    let mut network = wiped(2);
    let signed = Rc::new(RefCell::new(Vec::new()));
    let seen = Rc::clone(&signed);
    network.watcher = Some(Box::new(move |_, from, _, message| {
        if from == 2 {
            let epoch = match message {
                Message::PrePrepare(it) => it.vote.statement.epoch.0,
                Message::Prepare(vote) | Message::Commit(vote) => vote.statement.epoch.0,
                Message::Checkpoint(vote) => vote.value.checkpoint.epoch.0,
                Message::ViewChange(change) => change.value().epoch.0,
                Message::Suspect { epoch, .. } => epoch.0,
                _ => return,
            };
            seen.borrow_mut().push(epoch);
        }
    }));
    network.start(2);
    network.run_until("the next epoch starts everywhere", |it| rejoined(it, &[0, 1, 2, 3], 1));
    load(&mut network, 61, 80);
    all_executed(&mut network, &[0, 1, 2, 3], 80);
    assert!(signed.borrow().iter().all(|epoch| *epoch == 1), "{:?}", signed.borrow());
    assert!(!signed.borrow().is_empty());
}

#[test]
fn a_replica_that_was_down_meanwhile_follows_into_the_new_epoch() {
    let mut network = PbftCluster::new(7, 3);
    load(&mut network, 1, 30);
    network.kill(6);
    network.kill(5);
    network.wipe(5, 9);
    network.start(5);
    network.run_until("the next epoch starts", |it| rejoined(it, &[0, 1, 2, 3, 4, 5], 1));
    load(&mut network, 31, 80);
    all_executed(&mut network, &[0, 1, 2, 3, 4, 5], 80);
    network.start(6);
    network.run_until("the laggard follows", |it| rejoined(it, &[6], 1));
    all_executed(&mut network, &[6], 80);
    network.check_agreement();
}

#[test]
fn a_replica_that_missed_many_epochs_is_told_from_ledgers_how_each_ended() {
    let limits = Limits { rejoin_interval_ms: 500, ..limits() };
    let mut network = PbftCluster::with_limits(7, 11, limits);
    load(&mut network, 1, 30);
    all_executed(&mut network, &[0, 1, 2, 3, 4, 5, 6], 30);
    network.kill(6);
    for epoch in 1..=9 {
        network.kill(5);
        network.wipe(5, epoch);
        network.start(5);
        let others = [0, 1, 2, 3, 4, 5];
        network.run_until("the next epoch starts", |it| rejoined(it, &others, epoch));
        network.run_ms(600);
        // A replica that starts knows the newest ends only.
        network.kill(4);
        network.start(4);
    }
    let before = network.ends_supplied;
    network.start(6);
    network.run_until("the laggard follows", |it| rejoined(it, &[6], 9));
    assert!(network.ends_supplied > before, "ledgers supply the ends that memory does not hold");
    load(&mut network, 31, 60);
    all_executed(&mut network, &[0, 1, 2, 3, 4, 5, 6], 60);
    network.check_agreement();
}

/// The journal is cut at stable checkpoints, and an idle replica writes nothing after the last one.
#[test]
fn a_lost_ledger_does_not_cost_the_journal_after_an_epoch_has_ended() {
    let mut network = after_a_rejoin(12);
    load(&mut network, 61, 120);
    all_executed(&mut network, &[0, 1, 2, 3], 120);
    network.run_ms(3_000);
    for id in 0..4 {
        network.kill(id);
        network.down.get_mut(&id).unwrap().ledger = Ledger::new(&network.genesis);
        network.start(id);
        network.run_until("it has all blocks again", |it| {
            it.node(id).requests_executed() == 120 && it.engine(id).status().normal
        });
        assert_eq!(network.node(id).rolled_back, None);
        network.run_ms(3_000);
    }
    assert!(rejoined(&network, &[0, 1, 2, 3], 1), "no replica has to rejoin");
}

#[test]
fn every_replica_restarts_into_the_epoch_it_was_in() {
    let mut network = after_a_rejoin(4);
    load(&mut network, 61, 75);
    for id in 0..4 {
        network.kill(id);
    }
    for id in 0..4 {
        network.start(id);
    }
    network.run_until("all are in the new epoch", |it| rejoined(it, &[0, 1, 2, 3], 1));
    load(&mut network, 76, 90);
    for number in 61..=90 {
        network.ask_all(number % 3, number);
    }
    all_executed(&mut network, &[0, 1, 2, 3], 90);
    network.check_agreement();
}

#[test]
fn a_journal_rolled_back_to_an_old_copy_is_noticed_before_the_first_vote() {
    let mut network = PbftCluster::new(4, 5);
    load(&mut network, 1, 3);
    network.run_ms(200);
    network.kill(1);
    let old = network.down.get(&1).unwrap().clone();
    network.start(1);
    load(&mut network, 4, 30);
    network.run_ms(500);
    network.kill(1);
    network.down.insert(1, old);
    let voted = Rc::new(RefCell::new(0));
    let seen = Rc::clone(&voted);
    network.watcher = Some(Box::new(move |_, from, _, message| {
        if from == 1 && matches!(message, Message::Prepare(_) | Message::Commit(_)) {
            *seen.borrow_mut() += 1;
        }
    }));
    network.start(1);
    network.run_until("the rollback is noticed", |it| it.node(1).rolled_back.is_some());
    load(&mut network, 31, 40);
    assert_eq!(*voted.borrow(), 0, "a vote on a journal that is an old copy");
    // The operator lets it rejoin; its ledger may stay.
    network.kill(1);
    network.wipe(1, 77);
    network.start(1);
    network.run_until("replica 1 votes again", |it| rejoined(it, &[0, 1, 2, 3], 1));
    all_executed(&mut network, &[0, 1, 2, 3], 40);
}

#[test]
fn a_disk_rolled_back_behind_a_stable_checkpoint_is_noticed_too() {
    let mut network = PbftCluster::new(4, 6);
    load(&mut network, 1, 3);
    network.run_ms(200);
    network.kill(1);
    let old = network.down.get(&1).unwrap().clone();
    network.start(1);
    load(&mut network, 4, 30);
    network.run_ms(3_000);
    network.kill(1);
    network.down.insert(1, old);
    // All that it voted for is stable and gone from its peers' logs.
    load(&mut network, 31, 60);
    network.run_ms(3_000);
    let voted = network.history.keys().copied().filter(|sequence| sequence.0 <= 30).max();
    assert!(network.engine(0).status().stable >= voted.unwrap(), "{}", network.describe());
    network.start(1);
    network.run_until("the rollback is noticed", |it| it.node(1).rolled_back.is_some());
}

#[test]
fn a_rejoin_of_an_ended_epoch_is_void() {
    let mut network = wiped(6);
    let BatchChange::Rejoin(old) = network.rejoin(2, 0, 1) else { unreachable!() };
    network.start(2);
    network.run_until("the next epoch starts everywhere", |it| rejoined(it, &[0, 1, 2, 3], 1));
    let bytes = std::sync::Arc::new(network_encode(&Message::Rejoin(old)));
    for to in [0, 1, 3] {
        network.frame(2, to, std::sync::Arc::clone(&bytes));
    }
    network.run_ms(5_000);
    assert!(rejoined(&network, &[0, 1, 2, 3], 1), "an old Rejoin began another epoch");
}

#[test]
fn one_replica_cannot_rejoin_again_at_once() {
    let mut network = after_a_rejoin(7);
    network.kill(2);
    network.wipe(2, 2);
    network.start(2);
    network.run_ms(8_000);
    assert!(rejoined(&network, &[0, 1, 3], 1), "{}", network.describe());
    assert_eq!(network.engine(2).status().role, "rejoining");
    load(&mut network, 61, 70);
    all_executed(&mut network, &[0, 1, 2, 3], 70);
}

/// Kills replicas and takes their disks; `nonce` is that of the first one's Rejoin.
fn lose(network: &mut PbftCluster, ids: &[u16], nonce: u64) {
    for (id, nonce) in ids.iter().zip(nonce..) {
        network.kill(*id);
        network.wipe(*id, nonce);
    }
    for id in ids {
        network.start(*id);
    }
}

/// The index of the replica that led the first view of the epoch in force.
fn first(network: &PbftCluster, id: u16) -> u64 {
    network.engine(id).membership().first
}

#[test]
fn of_two_neighbours_that_lost_their_disks_the_one_that_would_lead_next_rejoins_first() {
    let mut network = PbftCluster::new(7, 12);
    load(&mut network, 1, 30);
    network.run_ms(200);
    // The primary hears of neither Rejoin. Its successor knows of both when its view begins.
    network.wires.cut = [(3, 0), (4, 0)].into();
    lose(&mut network, &[3, 4], 1);
    let rest = [0, 1, 2, 5, 6];
    network.run_until("an epoch begins", |it| rejoined(it, &rest, 1));
    assert_eq!(first(&network, 0), 5, "the epoch of 4 begins with 5, that of 3 would with 4");
    network.wires.cut.clear();
    network.run_until("the other replica rejoins", |it| rejoined(it, &[0, 1, 2, 3, 4, 5, 6], 2));
    assert_eq!(first(&network, 0), 4);
    load(&mut network, 31, 60);
    all_executed(&mut network, &[0, 1, 2, 3, 4, 5, 6], 60);
    assert!((0..7).all(|id| network.engine(id).status().view == 0), "{}", network.describe());
}

#[test]
fn nobody_waits_for_a_primary_that_asks_to_rejoin() {
    let mut network = PbftCluster::new(7, 13);
    load(&mut network, 1, 30);
    network.run_ms(200);
    lose(&mut network, &[4], 1);
    network.run_until("replica 4 rejoins", |it| rejoined(it, &[0, 1, 2, 3, 4, 5, 6], 1));
    // The next Rejoin of replica 4 comes too soon to be accepted, and replica 4 is the first to lead the epoch that
    // replica 3 begins.
    lose(&mut network, &[4], 2);
    network.run_ms(1_000);
    lose(&mut network, &[3], 3);
    let rest = [0, 1, 2, 3, 5, 6];
    network.run_until("another epoch begins", |it| {
        rest.iter().all(|id| it.engine(*id).status().epoch.0 == 2)
    });
    assert_eq!(first(&network, 0), 4);
    let (began, timeout) = (network.now, network.genesis.limits.view_change_timeout_ms);
    network.ask_all(1, 1_000);
    // The one that rejoined last has to fetch its ledger first.
    all_executed(&mut network, &[0, 1, 2, 5, 6], 31);
    assert!(network.now < began + timeout, "the request took {} ms", network.now - began);
}

/// A batch that the ended epoch decided above its end, decoded by replica `to` before it knew of the end.
fn decided_above_the_end(
    network: &PbftCluster,
    to: u16,
    decode_context: &DecodeContext<Progress>,
) -> Input<Message> {
    let end = network.node(0).ledger.epoch_ends[0].header.height.0;
    let quorum: Vec<u16> = (0..network.genesis.sizes().quorum() as u16).collect();
    let batch = network.batch(1, 1_000);
    let message = network.forge().decided(&quorum, 0, end + 1, &batch);
    let from = ReplicaId(0);
    assert_ne!(to, 0);
    let message = Pbft::decode(decode_context, from, &network_encode(&message)).unwrap();
    Input::Message { from, message }
}

#[test]
fn a_block_above_the_end_of_its_epoch_is_void_even_if_decoded_before_that_end() {
    let mut network = wiped(8);
    let before = network.engine(1).decode_context();
    network.start(2);
    network.run_until("the next epoch starts everywhere", |it| rejoined(it, &[0, 1, 2, 3], 1));
    network.run_ms(20);
    // The ledger of the harness stops the test when it is handed a block of another epoch.
    let void = decided_above_the_end(&network, 1, &before);
    network.input(1, void);
    load(&mut network, 61, 70);
    all_executed(&mut network, &[0, 1, 2, 3], 70);
    network.check_agreement();
}

#[test]
fn no_block_of_an_ended_epoch_is_executed_on_a_state_installed_at_its_end() {
    let mut network = PbftCluster::new(7, 9);
    load(&mut network, 1, 30);
    network.kill(6);
    network.kill(5);
    network.wipe(5, 9);
    network.start(5);
    network.run_until("the next epoch starts", |it| rejoined(it, &[0, 1, 2, 3, 4, 5], 1));
    network.run_ms(20);
    network.wires.cut = (0..6).map(|from| (from, 6)).collect();
    network.start(6);
    network.run_ms(50);
    let decode_context = network.engine(6).decode_context();
    assert_eq!(decode_context.progress.shared.epoch.0, 0, "it does not know of the end");
    let end = network.node(0).ledger.epoch_ends[0].clone();
    network.install(6, end.certificate);
    let void = decided_above_the_end(&network, 6, &decode_context);
    network.input(6, void);
    // After a restart it has the state, and no proof of how the epoch ended.
    network.kill(6);
    network.start(6);
    let void = decided_above_the_end(&network, 6, &decode_context);
    network.input(6, void);
    network.wires.cut.clear();
    load(&mut network, 31, 60);
    network.run_until("the laggard follows", |it| rejoined(it, &[6], 1));
    all_executed(&mut network, &[6], 60);
    network.check_agreement();
}

/// Sends a running replica something that it signed and that its journal does not have.
fn assert_proves_rollback(message: impl FnOnce(&PbftCluster) -> Message) {
    let mut network = running();
    let message = message(&network);
    network.send(0, 1, &message);
    network.run_ms(10);
    assert!(network.node(1).rolled_back.is_some(), "{}", network.describe());
    assert!(network.node(1).evidence.is_empty(), "it names itself in evidence");
    assert!([0, 2, 3].iter().all(|id| network.node(*id).rolled_back.is_none()));

    // The host drops all that follows the report, and would hide an engine that still votes or accuses itself.
    let next = network.engine(0).status().decided.0 + 1;
    let proposal = network.forge().pre_prepare(0, 0, next, &network.batch(2, 1));
    let votes = |effect: &Effect<Message>| {
        matches!(effect, Effect::Send { message: Message::Prepare(_) | Message::Commit(_), .. })
    };
    assert!(effects_without_host([proposal.clone()]).iter().any(votes));
    let effects = effects_without_host([message, proposal]);
    assert!(!effects.iter().any(votes), "a vote on a journal that is an old copy");
    assert!(!effects.iter().any(|effect| matches!(effect, Effect::Evidence(_))));
}

fn running() -> PbftCluster {
    let mut network = PbftCluster::new(4, 10);
    load(&mut network, 1, 5);
    network.run_ms(200);
    assert!(network.engine(1).status().normal);
    network
}

/// All that replica 1 of [`running`] does when replica 0 sends it these messages.
fn effects_without_host<const N: usize>(messages: [Message; N]) -> Vec<Effect<Message>> {
    let mut replica = running().into_replica(1);
    let step = replica.step(messages.map(|message| Input::Message { from: ReplicaId(0), message }));
    let written = step.write.into_iter().flat_map(|write| replica.written(write.number));
    step.ready.into_iter().chain(written).collect()
}

#[test]
fn an_own_view_change_that_the_journal_lacks_proves_a_rollback_whenever_it_is_met() {
    assert_proves_rollback(|it| {
        Message::ViewChange(it.forge().view_change(1, 1, None, Vec::new()))
    });
}

#[test]
fn an_own_new_view_that_the_journal_lacks_proves_a_rollback_whenever_it_is_met() {
    assert_proves_rollback(|it| {
        let forge = it.forge();
        let changes: Vec<_> =
            [1, 2, 3].iter().map(|by| forge.view_change(*by, 5, None, Vec::new())).collect();
        forge.new_view(1, 5, &changes, &[])
    });
}

#[test]
fn an_own_vote_of_a_view_that_was_not_entered_proves_a_rollback_whenever_it_is_met() {
    assert_proves_rollback(|it| {
        let (forge, batch) = (it.forge(), it.batch(9, 9));
        let certificate = forge.certificate(&[2, 1, 3], 2, 1, batch.digest());
        Message::ViewChange(forge.view_change(2, 3, None, vec![certificate]))
    });
}

#[test]
fn an_own_checkpoint_above_the_ledger_proves_a_rollback_whenever_it_is_met() {
    assert_proves_rollback(|it| it.forge().stable(&[0, 1, 2], 100));
}

#[test]
fn a_journal_older_than_its_ledger_is_noticed_after_a_rejoin_too() {
    let mut network = after_a_rejoin(11);
    network.run_ms(50);
    network.kill(2);
    let old = network.down[&2].clone();
    network.start(2);
    network.kill(3);
    network.wipe(3, 5);
    network.start(3);
    network.run_until("another epoch starts", |it| rejoined(it, &[0, 1, 2, 3], 2));
    network.run_ms(50);
    network.kill(2);
    let ledger = &network.down[&2].ledger;
    let config = EngineConfig {
        id: ReplicaId(2),
        key: Arc::new(replica_key(2)),
        genesis: Arc::clone(&network.genesis),
        seed: 1,
    };
    let journal = old.journal.into_iter().collect();
    let recovered = Pbft::recover(config, journal, ledger.tip(), network.wall());
    assert_eq!(recovered.err(), Some(RecoverError::RolledBack));
}

fn network_encode(message: &Message) -> Vec<u8> {
    conclave_engines::pbft::Pbft::encode(message)
}
