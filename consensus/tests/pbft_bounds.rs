//! Tests of bounds on messages and peers: the largest legal messages fit their frames, and a peer that supplies blocks
//! slowly is replaced by another.

#![allow(
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "a test stops at surprises"
)]

use crate::common;

use common::cluster::PbftCluster;
use common::fixture::replica_key;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_engines::byzantine::message::ProgressReport;
use conclave_engines::engine::Engine;
use conclave_engines::pbft::Pbft;
use conclave_engines::pbft::message::{Message, OwnVotes};
use conclave_protocol::kind;
use conclave_protocol::message::{Checkpoint, CheckpointCertificate, CheckpointVote};
use conclave_protocol::quorum::Faults;
use conclave_protocol::statements::view_change::{Sealed, ViewChange};
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};
use conclave_protocol::wire::{CONTROL_BYTES_MAX, FRAME_BYTES_MAX};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

/// A VIEW-CHANGE of `n` members that proves h and names a certificate for each slot of the window. The signatures are
/// those of one statement: their size is what counts.
fn full_view_change(n: u16, window: u64) -> Arc<Sealed<ViewChange>> {
    let quorum = Faults::Byzantine.of(usize::from(n)).quorum() as u16;
    let forge = common::forge::Forge { cluster: Digest::ZERO };
    let height = Sequence(u64::MAX / 2);
    let checkpoint =
        Checkpoint { epoch: Epoch(0), height, header: Digest::ZERO, state_root: Digest::ZERO };
    let vote = CheckpointVote { checkpoint: checkpoint.clone(), replica: ReplicaId(0) };
    let signature = Signed::sign(vote, &replica_key(0), &Digest::ZERO).signature;
    let signatures = (0..quorum).map(|id| (ReplicaId(id), signature)).collect();
    let certificate = CheckpointCertificate { checkpoint, signatures };
    let mut prepared = forge.certificate(&[0, 1], 5, 1, Digest::ZERO);
    let (_, prepare) = prepared.prepares[0];
    prepared.prepares = (1..quorum).map(|id| (ReplicaId(id), prepare)).collect();
    let slots = (1..=window).map(|n| {
        let mut slot = prepared.clone();
        slot.statement.sequence = height.plus(n);
        slot
    });
    forge.view_change(0, u64::MAX, Some(certificate), slots.collect())
}

#[test]
fn a_quorum_of_liars_cannot_move_the_window_to_the_end_of_the_numbers() {
    let network = PbftCluster::new(4, 1);
    let context = network.engine(3).decode_context();
    for (height, accepted) in [(1 << 62, true), (u64::MAX - 1, false), (u64::MAX, false)] {
        let stable = Pbft::encode(&network.forge().stable(&[0, 1, 2], height));
        assert_eq!(Pbft::decode(&context, ReplicaId(0), &stable).is_ok(), accepted, "{height}");
    }
}

/// (VIEW-CHANGE, NEW-VIEW, OWN-VOTES) at their largest, bytes.
fn largest(n: u16, window: u64) -> [usize; 3] {
    let quorum = Faults::Byzantine.of(usize::from(n)).quorum();
    let forge = common::forge::Forge { cluster: Digest::ZERO };
    let change = full_view_change(n, window);
    let slots: Vec<_> = (1..=window).map(|n| (n, Digest::ZERO)).collect();
    let new_view = forge.new_view(0, u64::MAX, &vec![Arc::clone(&change); quorum], &slots);
    let Message::NewView(sealed) = &new_view else { panic!("no NEW-VIEW") };
    let vote = forge.vote(0, kind::COMMIT, 1, 1, Digest::ZERO);
    let certificate = change.value().certificate.clone().unwrap();
    let checkpoint = CheckpointVote { checkpoint: certificate.checkpoint, replica: ReplicaId(0) };
    let own = Message::OwnVotes(Arc::new(OwnVotes {
        token: u64::MAX,
        votes: vec![(kind::COMMIT, vote); 2 * window as usize],
        view_change: Some(Arc::clone(&change)),
        new_view: Some(Arc::clone(sealed)),
        checkpoint: Some(Signed::sign(checkpoint, &replica_key(0), &Digest::ZERO)),
    }));
    [Message::ViewChange(change), new_view, own].map(|message| Pbft::encode(&message).len())
}

#[test]
fn the_largest_messages_fit_their_frames_wherever_a_genesis_is_accepted() {
    // The widest windows that `limits::check` accepts for these numbers of replicas.
    for (n, window) in [(4, 3_190), (7, 2_270), (16, 1_216), (31, 686), (88, 256)] {
        let [change, new_view, own] = largest(n, window);
        assert!(change <= CONTROL_BYTES_MAX, "VIEW-CHANGE of {n}: {change} bytes");
        assert!(new_view <= CONTROL_BYTES_MAX, "NEW-VIEW of {n}: {new_view} bytes");
        assert!(own <= FRAME_BYTES_MAX, "OWN-VOTES of {n}: {own} bytes");
        // They are as large as that: a window twice as wide would not fit.
        assert!(largest(n, 2 * window)[0] > CONTROL_BYTES_MAX, "{n} could have a wider window");
    }
}

/// Time between two blocks of the peer that drips, milliseconds. It is short enough for each to count as an answer.
const DRIP_MS: u64 = 300;

#[test]
fn a_peer_that_sends_decided_blocks_slowly_does_not_delay_catching_up() {
    let mut network = PbftCluster::new(4, 31);
    network.run_ms(300);
    let ask = |network: &mut PbftCluster, number: u64| {
        network.ask_all(1, number);
        let height = number as usize;
        network.run_until("the request is executed", |network| {
            network.up().iter().all(|id| network.node(*id).requests_executed() >= height)
        });
    };
    (1..=3).for_each(|number| ask(&mut network, number));
    network.kill(2);
    (4..=400).for_each(|number| ask(&mut network, number));
    network.kill(3);
    // Replica 2 hears nobody but the liar until it asks the liar for blocks. Then it also gets STATUS and decided
    // blocks from the others, and nothing else.
    let asked = Rc::new(Cell::new(None));
    let (hears, told) = (Rc::clone(&asked), Rc::clone(&asked));
    let times = Rc::new(Cell::new(0));
    let counted = Rc::clone(&times);
    network.filter = Some(Box::new(move |_, from, to, message| {
        let catches_up = matches!(message, Message::Status(_) | Message::Decided(_));
        to != 2 || from == 3 || hears.get().is_some() && catches_up
    }));
    network.watcher = Some(Box::new(move |now, from, to, message| {
        let to_liar = *to == conclave_engines::engine::To::One(ReplicaId(3));
        if from == 2 && to_liar && matches!(message, Message::FetchDecided { .. }) {
            told.set(told.get().or(Some(now)));
            counted.set(counted.get() + 1);
        }
    }));
    network.start(2);
    let blocks = network.node(0).ledger.blocks.clone();
    let (height, committed) =
        blocks.last_key_value().map(|(at, (_, it))| (*at, it.clone())).unwrap();
    let promise = ProgressReport {
        epoch: committed.epoch,
        view: View(0),
        active: true,
        stable: Sequence(0),
        decided: Sequence(u64::MAX),
        executed: Sequence(u64::MAX),
        changes: Vec::new(),
    };
    let begun = network.now;
    let here = |network: &PbftCluster| network.node(2).ledger.height;
    let mut asked_early = 0;
    while here(&network) < height {
        if here(&network).plus(20) < height {
            // Nobody but the liar promises the last few blocks, because they usually arrive by themselves.
            asked_early = times.get();
        }
        assert!(network.now < begun + 12_000, "replica 2 awaits the liar\n{}", network.describe());
        network.send(3, 2, &Message::Status(promise.clone()));
        let next = here(&network).next();
        if asked.get().is_some()
            && let Some((_, committed)) = blocks.get(&next)
        {
            network.send(3, 2, &Pbft::decided(committed.clone()));
        }
        network.run_ms(DRIP_MS);
    }
    assert!((1..=3).contains(&asked_early), "the liar was asked {asked_early} times");
}
