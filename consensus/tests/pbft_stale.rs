//! Every message that names a view or an epoch, with an earlier one. Each is handed to the decoder and, past it, to the
//! engine: the engine may have moved on since the message was decoded.

#![allow(
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "a test stops at surprises"
)]

use crate::common::cluster::PbftCluster;
use crate::common::fixture::replica_key;
use conclave_crypto::signature::Signed;
use conclave_engines::byzantine::message::ProgressReport;
use conclave_engines::engine::{Effect, Engine, Input, Reject};
use conclave_engines::pbft::Pbft;
use conclave_engines::pbft::message::Message;
use conclave_protocol::kind;
use conclave_protocol::message::{Checkpoint, CheckpointVote};
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};

/// The replica under test.
const ME: u16 = 2;
const OTHERS: [u16; 3] = [0, 1, 3];

/// The messages of epoch 0 by which the others would decide this slot in this view, and those by which they would begin
/// and leave the view. Each comes with its sender.
fn of_view(network: &PbftCluster, view: u64, sequence: u64) -> Vec<(u16, Message)> {
    let (forge, batch, primary) = (network.forge(), network.batch(3, 1), (view % 4) as u16);
    let digest = batch.digest();
    let changes = OTHERS.map(|by| forge.view_change(by, view, None, vec![]));
    let mut messages = vec![
        (primary, forge.pre_prepare(primary, view, sequence, &batch)),
        (3, Message::Proposed(forge.vote(primary, kind::PRE_PREPARE, view, sequence, digest))),
    ];
    for (by, change) in OTHERS.into_iter().zip(&changes) {
        messages.extend((by != primary).then(|| (by, forge.prepare(by, view, sequence, digest))));
        messages.push((by, forge.commit(by, view, sequence, digest)));
        messages.push((by, Message::Suspect { epoch: Epoch(0), view: View(view) }));
        messages.push((by, Message::ViewChange(change.clone())));
    }
    messages.push((primary, forge.new_view(primary, view, &changes, &[])));
    messages
}

/// STATUS of each of the others.
fn reports(view: u64) -> [(u16, Message); 3] {
    let (epoch, view, none) = (Epoch(0), View(view), Sequence(0));
    let (stable, decided, executed) = (none, none, none);
    let report =
        ProgressReport { epoch, view, active: false, stable, decided, executed, changes: vec![] };
    OTHERS.map(|by| (by, Message::Status(report.clone())))
}

/// Hands the messages to the engine, and returns whether it records, votes or decides anything, or changes its status.
fn have_effect(network: PbftCluster, messages: Vec<(u16, Message)>) -> bool {
    let mut replica = network.into_replica(ME);
    let before = replica.engine.status();
    let input = |(from, message)| Input::Message { from: ReplicaId(from), message };
    let step = replica.step(messages.into_iter().map(input));
    let acts = |effect: &Effect<Message>| match effect {
        Effect::Send { message, .. } => {
            matches!(message, Message::Prepare(_) | Message::Commit(_) | Message::Suspect { .. })
        }
        Effect::Commit { .. } | Effect::Stable(_) | Effect::FetchState(_) => true,
        _ => false,
    };
    step.write.is_some() || step.ready.iter().any(acts) || replica.engine.status() != before
}

fn refusal(network: &PbftCluster, (from, message): &(u16, Message)) -> Option<Reject> {
    let context = network.engine(ME).decode_context();
    Pbft::decode(&context, ReplicaId(*from), &Pbft::encode(message)).err()
}

fn in_view_5() -> PbftCluster {
    let mut network = PbftCluster::new(4, 1);
    network.run_ms(300);
    let forge = network.forge();
    let changes = OTHERS.map(|by| forge.view_change(by, 5, None, vec![]));
    for (by, change) in OTHERS.into_iter().zip(&changes) {
        network.kill(by);
        network.send(by, ME, &Message::ViewChange(change.clone()));
    }
    network.run_ms(20);
    network.send(1, ME, &forge.new_view(1, 5, &changes, &[]));
    network.run_ms(20);
    let status = network.engine(ME).status();
    assert_eq!((status.view, status.normal), (5, true));
    network
}

#[test]
fn messages_of_an_earlier_view_have_no_effect() {
    let network = in_view_5();
    let current = of_view(&network, 5, 1);
    assert!(have_effect(network, current));
    // View 1 has the same primary as view 5.
    for view in [1, 4] {
        let network = in_view_5();
        let mut messages = of_view(&network, view, 1);
        for message in &messages {
            assert!(refusal(&network, message).is_some(), "{message:?}");
        }
        messages.extend(reports(view));
        assert!(!have_effect(network, messages), "view {view}");
    }
}

#[test]
fn messages_of_an_earlier_epoch_have_no_effect() {
    for view in [0, 1] {
        let mut network = PbftCluster::new(4, 1);
        network.run_ms(300);
        network.kill(3);
        network.wipe(3, 1);
        network.start(3);
        network.run_until("the next epoch starts", |it| it.engine(ME).status().epoch == Epoch(1));
        network.run_ms(300);
        let (forge, cluster) = (network.forge(), network.cluster());
        let next = network.engine(ME).status().decided.0 + 1;
        let mut messages = of_view(&network, view, next);
        let (epoch, height) = (Epoch(0), Sequence(16));
        let checkpoint = Checkpoint { epoch, height, header: cluster, state_root: cluster };
        for by in OTHERS {
            let vote = CheckpointVote { checkpoint: checkpoint.clone(), replica: ReplicaId(by) };
            let vote = Signed::sign(vote, &replica_key(by), &cluster);
            messages.push((by, Message::Checkpoint(vote)));
        }
        messages.push((0, forge.stable(&OTHERS, height.0)));
        messages.push((0, forge.decided(&OTHERS, view, next, &network.batch(3, 1))));
        for message in &messages {
            assert!(refusal(&network, message).is_some(), "{message:?}");
        }
        messages.extend(reports(view));
        assert!(!have_effect(network, messages), "view {view}");
    }
}
