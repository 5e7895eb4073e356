//! §7 InstallSnapshot: followers that are given the ledger's state, and lose their power meanwhile.

use super::lone::{Lone, append, at, entry, heartbeat, vote_request};
use crate::common::cluster::RaftCluster;
use crate::common::driver::{Gated, journal_of};
use conclave_consensus::host::ReplicaOutput;
use conclave_crypto::digest::Digest;
use conclave_engines::engine::{Effect, Input, JournalKey};
use conclave_engines::raft::message::Message;
use conclave_protocol::types::{Sequence, Term};

/// A heartbeat that says that a majority holds a checkpoint at this height.
fn agreed(term: u64, height: u64) -> Message {
    let agreed = Some((Sequence(height), Digest::ZERO));
    Message::Heartbeat { term: Term(term), executed: Sequence(height), round: 0, agreed }
}

/// 20 entries of term 1, and 12 of term 3; checkpoints are due at each 16th.
fn state() -> Vec<u64> {
    [[1; 20].as_slice(), &[3; 12]].concat()
}

#[test]
fn a_follower_without_blocks_asks_for_a_state_and_continues_after_it() {
    let mut lone = Lone::new(3);
    assert!(lone.hear(1, agreed(3, 32)).contains(&"wants the state of 32".to_owned()));
    assert!(!lone.hear(1, agreed(3, 48)).iter().any(|line| line.starts_with("wants")), "once");
    let decided = Message::Decided { index: Sequence(1), entry: entry(1, 1) };
    assert_eq!(lone.hear(1, decided), ["rejects r1: already known"], "its ledger stands still");
    let installed = lone.put_state(&state());
    assert_eq!(lone.input(installed), ["-> r1: FETCH after 32", "stable 32"]);
    assert_eq!(lone.hear(1, append(3, at(3, 32), &[3], 33))[1..], ["executes 33"]);
}

#[test]
fn a_follower_that_nobody_serves_a_state_fetches_the_blocks() {
    let mut lone = Lone::new(3);
    lone.hear(1, agreed(3, 32));
    assert_eq!(lone.input(Input::Unserved), ["-> r1: FETCH after 0"]);
    let decided = Message::Decided { index: Sequence(1), entry: entry(1, 1) };
    assert_eq!(lone.hear(1, decided), ["executes 1"]);
}

#[test]
fn a_follower_asks_for_a_state_at_once_when_a_replica_lacks_its_next_block() {
    let no_blocks = |after| Message::NoBlocks { after: Sequence(after) };
    let mut lone = Lone::with_log(3, 1, &[1, 1], 2);
    lone.hear(1, heartbeat(1, 9));
    assert!(lone.hear(1, no_blocks(1)).is_empty(), "it has that block");
    assert_eq!(lone.hear(1, no_blocks(2)), ["wants the state of 3"]);
    assert!(lone.hear(2, no_blocks(2)).is_empty(), "once");

    // Nobody serves a state, so one round over the replicas looks for the blocks.
    assert_eq!(lone.input(Input::Unserved), ["-> r1: FETCH after 2"]);
    assert_eq!(lone.hear(1, no_blocks(2)), ["-> r1: FETCH after 2"]);
    assert_eq!(lone.hear(1, no_blocks(2)), ["-> r2: FETCH after 2"]);
    assert!(lone.hear(2, no_blocks(2)).is_empty());
}

/// If the state's term were forgotten, the replica would vote for a leader that lacks decided entries. If its log were
/// refused for ending below its ledger, the replica would never start again. If entries above the state were dropped,
/// an acknowledged one could be lost.
#[test]
fn a_crash_at_any_point_between_state_and_journal_leads_to_the_same_log() {
    let cases = [
        ("its log ends below the state", vec![1; 4], 32),
        (
            "entries that were never decided lie where the state ends",
            [[1; 20], [2; 20]].concat(),
            32,
        ),
        ("acknowledged entries lie above the state", [state(), vec![3; 8]].concat(), 40),
    ];
    for (case, log, last) in cases {
        for crash in ["before the engine hears of the state", "before the journal is cut", "after"]
        {
            let leader = *log.last().unwrap();
            let mut lone = Lone::with_log(3, leader, &log, 0);
            let installed = lone.put_state(&state());
            match crash {
                "after" => drop(lone.input(installed)),
                "before the journal is cut" => {
                    lone.replica.push(installed);
                    let Some(ReplicaOutput::Write(write)) = lone.replica.poll() else {
                        panic!("{case}: the replica journals nothing")
                    };
                    lone.journal.extend(journal_of(write.records));
                }
                _ => {}
            }
            for restarts in 1..=2 {
                lone.restart();
                let found = (lone.last(), lone.decided(), lone.term());
                assert_eq!(found, (last, 32, 3), "{case}, {crash}, restarts: {restarts}");
            }
            lone.pass(500);
            assert!(lone.hear(2, vote_request(4, at(2, 99))).is_empty(), "{case}, {crash}");
            assert_eq!(
                lone.hear(1, vote_request(4, at(3, last))),
                ["-> r1: VOTED t4"],
                "{case}, {crash}"
            );
            let lines = lone.hear(1, append(4, at(3, last), &[4], last + 1));
            assert!(
                lines.contains(&format!("executes {}", last + 1)),
                "{case}, {crash}: {lines:?}"
            );
        }
    }
}

/// If only one of the two were on the disk, the log would end before it begins, or hold void entries.
#[test]
fn begin_and_end_of_the_log_become_durable_together_and_before_the_journal_is_cut() {
    let mut lone = Lone::with_log(3, 1, &[1; 4], 0);
    let installed = lone.put_state(&state());
    let mut replica = Gated::of(lone.replica.host);
    let step = replica.step([installed]);
    let write = step.write.unwrap();
    for slot in [1, 2, 3].map(JournalKey::Named) {
        assert!(write.records.iter().any(|record| record.key == slot), "{slot:?}");
    }
    let cuts = |effect: &Effect<Message>| matches!(effect, Effect::Stable(_));
    assert!(!step.ready.iter().any(cuts));
    assert!(replica.written(write.number).iter().any(cuts));
}

#[test]
fn a_follower_gets_the_state_where_nobody_has_the_blocks_any_more() {
    let mut cluster = RaftCluster::new(3, 5);
    let follower = cluster.lose_ledger_and_blocks();
    cluster.settle();
    assert!(cluster.installs > 0);
    let header = |id| cluster.nodes[&id].ledger.header;
    assert_eq!(header(follower), header((follower + 1) % 3));
}

/// The leader may lack the older blocks, and serve only a state below the checkpoint that a majority holds.
#[test]
fn a_follower_that_gets_neither_the_newest_state_nor_blocks_asks_for_any_state() {
    let mut lone = Lone::new(3);
    lone.hear(1, agreed(3, 32));
    lone.input(Input::Unserved);
    let mut lines = Vec::new();
    for _ in 0..200 {
        lines.extend(lone.hear(1, agreed(3, 32)));
        lines.extend(lone.pass(50));
    }
    lines.retain(|line| line.starts_with("wants"));
    assert_eq!(lines, ["wants the state of 1"]);
}

#[test]
fn a_follower_halts_at_a_state_without_its_term() {
    let mut lone = Lone::new(3);
    lone.hear(1, agreed(3, 32));
    let Input::Installed { certificate, next, .. } = lone.put_state(&state()) else { panic!() };
    let said = lone.input(Input::Installed { certificate, next, proof: Vec::new() });
    assert!(matches!(&said[..], [only] if only.starts_with("halts: the state")), "{said:?}");
}
