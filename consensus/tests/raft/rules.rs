//! The rules beyond the paper, each with the sequence that loses data or stops the cluster without it.

use super::lone::{Lone, append, appended, at, entry, heartbeat, vote_request};
use crate::common::cluster::RaftCluster;
use crate::common::driver::Gated;
use crate::common::fixture::client_key;
use conclave_crypto::digest::{Digest, digest};
use conclave_engines::engine::{Effect, Engine, Input, JournalKey};
use conclave_engines::raft::RecoverError;
use conclave_engines::raft::message::{Append, Entry, Message};
use conclave_protocol::message::{Batch, Request, RequestBody, SignedRequest};
use conclave_protocol::types::{ReplicaId, RequestNumber, Sequence, SessionId, Term, Timestamp};
use std::sync::Arc;

/// A follower acknowledged 6 to 8; a repeated APPEND with 6 alone comes late; the power fails; the leader dies. If the
/// log ended at 6 then, 7 and 8 would be lost.
#[test]
fn a_repeated_append_does_not_shorten_the_log() {
    let mut lone = Lone::with_log(3, 1, &[1; 8], 5);
    assert_eq!(lone.hear(1, append(1, at(1, 5), &[1], 5)), ["-> r1: APPENDED t1 through 6"]);
    lone.restart();
    assert_eq!(lone.last(), 8);
}

/// A follower acknowledged an entry of term 5 and loses its power. If term 4 were on its disk, a deposed leader of term
/// 4 could overwrite the entry.
#[test]
fn an_acknowledged_entry_is_durable_only_together_with_its_term() {
    let mut lone = Lone::with_log(3, 4, &[4], 0);
    lone.hear(2, append(5, at(4, 1), &[5], 0));
    lone.restart();
    assert_eq!(lone.hear(1, append(4, at(4, 1), &[4], 0)), ["-> r1: NEWER-TERM t5"]);
    assert_eq!(lone.terms(), [4, 5]);
}

/// If a vote left before the disk held it, the replica could vote for another candidate after a power failure.
#[test]
fn no_message_of_a_term_leaves_before_the_disk_holds_term_and_vote() {
    let asked = [
        vote_request(4, at(0, 0)),
        heartbeat(4, 0),
        append(4, at(0, 0), &[], 0),
        append(4, at(3, 9), &[4], 0),
    ];
    let is_send = |effect: &Effect<Message>| matches!(effect, Effect::Send { .. });
    for message in asked {
        let mut lone = Lone::new(3);
        lone.pass(500);
        let mut replica = Gated::of(lone.replica.host);
        let said = message.to_string();
        let step = replica.step([Input::Message { from: ReplicaId(1), message }]);
        assert!(!step.ready.iter().any(is_send), "{said}");
        let written = replica.written(step.write.unwrap().number);
        assert!(written.iter().any(is_send), "{said}");
    }
}

/// If heartbeats waited for entries on their way to the disk, a pause of the leader's disk would depose it.
#[test]
fn a_pause_of_the_leaders_disk_does_not_depose_it() {
    let mut cluster = RaftCluster::new(3, 8);
    let leader = cluster.await_leader();
    cluster.run_ms(100);
    let term = cluster.nodes[&leader].replica.engine().status().view;
    cluster.nodes.get_mut(&leader).unwrap().disk_hangs = true;
    cluster.ask(leader, 1, 1);
    cluster.run_ms(950);
    cluster.nodes.get_mut(&leader).unwrap().disk_hangs = false;
    cluster.run_until("the request executes", |cluster| (0..3).all(|id| cluster.executed(id) == 1));
    assert_eq!(cluster.nodes[&leader].replica.engine().status().view, term);
}

/// A follower far behind is sent decided entries. If it only executed them, its ledger would lose the last of them in a
/// power failure, and the log would go on behind a gap.
#[test]
fn a_decided_entry_enters_the_log_before_it_is_executed() {
    let mut lone = Lone::with_log(3, 1, &[1, 1, 1], 2);
    let batch = Arc::new(Batch::new(Timestamp(9), false, None, Vec::new()));
    let decided = |index, term| {
        let entry = Entry { term: Term(term), batch: Arc::clone(&batch) };
        Message::Decided { index: Sequence(index), entry }
    };
    assert!(lone.hear(2, decided(4, 2)).is_empty(), "it would leave a gap, and waits");
    assert_eq!(lone.hear(2, decided(3, 2)), ["executes 3", "executes 4"]);
    assert_eq!((lone.terms(), lone.term()), (vec![1, 1, 2, 2], 2), "the held entry is replaced");
    lone.restart();
    assert_eq!((lone.last(), lone.decided()), (4, 0), "the ledger was not synced");
    assert_eq!(lone.hear(2, heartbeat(2, 4)).len(), 1, "the leader's log is not known yet");
    let lines = lone.hear(2, append(2, at(2, 4), &[2], 4));
    assert_eq!(lines.iter().filter(|line| line.starts_with("executes")).count(), 4);
}

/// A leader sends an entry before its own disk holds it, and counts itself at once. If it executed an entry that it may
/// still lose, the others could overwrite that entry.
#[test]
fn a_leader_whose_disk_hangs_replicates_entries_but_executes_none() {
    let mut cluster = RaftCluster::new(3, 1);
    let leader = cluster.await_leader();
    cluster.run_ms(100);
    let height = cluster.nodes[&leader].ledger.height;
    cluster.nodes.get_mut(&leader).unwrap().disk_hangs = true;
    cluster.ask(leader, 1, 1);
    cluster.run_ms(100);
    let follower = &cluster.nodes[&((leader + 1) % 3)];
    assert_eq!(follower.replica.engine().last().index, height.next(), "the follower has the entry");
    assert_eq!(cluster.history.len() as u64, height.0, "no replica has executed the entry");
    // A leader that cannot execute makes room for one that can.
    cluster.run_until("another leads", |cluster| cluster.leader() != Some(leader));
    cluster.run_until("the request is executed", |cluster| cluster.history.len() as u64 > height.0);
}

#[test]
fn an_entry_is_executed_once_the_log_is_durable_up_to_that_entry() {
    let mut lone = Lone::new(1);
    lone.pass(10);
    let request = crate::common::fixture::request(&Digest::ZERO, 1, 1);
    let mut replica = Gated::of(lone.replica.host);
    let write = replica.step([Input::Requests(vec![request])]).write.unwrap();
    let effects = replica.written(write.number);
    let commit = effects.iter().rev().find(|effect| matches!(effect, Effect::Commit { .. }));
    let after = commit.map(|effect| format!("{effect:?}")).unwrap();
    assert_eq!(write.records.len(), 2, "the entry, and where the log ends");
    // Three records came with the election and the entry that began the term.
    assert!(after.contains("after: Persists(5)"), "{after}");
}

/// Entries of earlier terms are committed by the first entry of a leader's own term, once a majority holds that one.
/// The leader counts itself, and may still lose the entry in a power failure. A replica that lacks the earlier ones
/// could then win the next election.
#[test]
fn entries_of_earlier_terms_are_executed_once_the_one_that_commits_them_is_durable() {
    let mut lone = Lone::with_log(3, 1, &[1, 1], 0);
    let term = lone.lead();
    let message = appended(term, 3);
    let mut replica = Gated::of(lone.replica.host);
    let effects = replica.step([Input::Message { from: ReplicaId(1), message }]).ready;
    let after: Vec<_> = effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::Commit { after, .. } => Some(*after),
            _ => None,
        })
        .collect();
    assert_eq!(after, [after[2]; 3], "all three wait for the copy of the third");
}

/// A leader says how much of its own log is decided. A follower that took this for its own log would execute a stale
/// suffix.
#[test]
fn a_follower_executes_no_entry_that_its_leader_has_not_confirmed() {
    let mut lone = Lone::with_log(3, 1, &[1, 1, 1], 0);
    assert_eq!(lone.hear(2, heartbeat(2, 3)), ["-> r2: ALIVE t2 received=0 round=0"]);
    let lines = lone.hear(2, append(2, at(1, 1), &[2], 3));
    // The disk holds the first entry already, so only the rest waits for the write.
    assert_eq!(lines, ["executes 1", "-> r2: APPENDED t2 through 2", "executes 2"]);
    assert_eq!(lone.terms(), [1, 2]);
}

/// No correct replica sends such entries. A replica with damaged memory may, and must not stop the others.
#[test]
fn entries_that_contradict_decided_ones_are_rejected() {
    let mut lone = Lone::with_log(3, 5, &[5, 5], 2);
    let lines = lone.hear(1, append(5, at(0, 0), &[1, 1, 1], 0));
    assert!(lines.len() == 1 && lines[0].starts_with("rejects r1"), "{lines:?}");
    let lines = lone.hear(1, Message::Decided { index: Sequence(3), entry: entry(1, 3) });
    assert!(lines.len() == 1 && lines[0].starts_with("rejects r1"), "{lines:?}");
    assert_eq!((lone.terms(), lone.decided()), (vec![5, 5], 2));

    let mut lone = Lone::with_log(3, 5, &[4, 5, 5], 0);
    lone.hear(1, append(5, at(4, 1), &[4], 3));
    assert_eq!((lone.last(), lone.decided()), (2, 2), "nothing is decided beyond the log's end");
}

/// The record of where the log begins is durable before the journal drops the entries below.
#[test]
fn the_beginning_of_the_log_is_recorded_before_entries_are_dropped() {
    let mut lone = Lone::with_log(3, 1, &[1; 16], 0);
    lone.executes = false;
    lone.hear(1, heartbeat(1, 16));
    let (header, state_root) = (Digest::ZERO, Digest::ZERO);
    let height = Sequence(16);
    let checkpointed =
        conclave_protocol::decision::Checkpointed { height, header, state_root, next: None };
    let mut replica = Gated::of(lone.replica.host);
    let step = replica.step([Input::Checkpointed(checkpointed)]);
    let write = step.write.unwrap();
    assert!(write.records.iter().any(|record| record.key == JournalKey::Named(3) && !record.lazy));
    let cuts = |effect: &Effect<Message>| matches!(effect, Effect::Stable(_));
    assert!(!step.ready.iter().any(cuts));
    assert!(replica.written(write.number).iter().any(cuts));
}

#[test]
fn a_replica_whose_journal_is_lost_or_old_does_not_start() {
    let mut wiped = Lone::with_log(3, 1, &[1, 1], 2);
    wiped.journal.clear();
    assert_eq!(wiped.try_restart(), Err(RecoverError::Missing));

    let mut cut = Lone::with_log(3, 1, &[1, 1], 2);
    cut.journal.remove(&JournalKey::Sequenced(Sequence(2), 0));
    let lost = RecoverError::Damaged(JournalKey::Sequenced(Sequence(2), 0));
    assert_eq!(cut.try_restart(), Err(lost));

    let mut old = Lone::with_log(3, 1, &[1, 1], 1);
    let copy = old.journal.clone();
    old.hear(1, append(1, at(1, 2), &[1], 3));
    (old.journal, old.synced) = (copy, old.ledger.clone());
    let (journal, ledger) = (Sequence(2), Sequence(3));
    assert_eq!(old.try_restart(), Err(RecoverError::RolledBack { journal, ledger }));
}

/// A replica alone would begin again at genesis; one of several is sent what its ledger lacks.
#[test]
fn a_lost_ledger_is_refilled_by_others_or_the_replica_does_not_start() {
    let mut lone = Lone::new(1);
    lone.pass(10);
    for number in 1..=20 {
        lone.ask(1, number);
    }
    lone.synced = Lone::new(1).ledger;
    let lost = RecoverError::LedgerLost { journal: Sequence(16), ledger: Sequence(0) };
    assert_eq!(lone.try_restart(), Err(lost));

    let mut cluster = RaftCluster::new(3, 2);
    let leader = cluster.await_leader();
    for number in 1..=40 {
        cluster.ask(leader, 1, number);
        cluster.run_ms(10);
    }
    cluster.run_ms(100);
    let follower = (leader + 1) % 3;
    cluster.kill(follower);
    let genesis = Arc::clone(&cluster.genesis);
    cluster.down.get_mut(&follower).unwrap().ledger = crate::common::Ledger::new(&genesis);
    cluster.start(follower);
    cluster.run_until("the follower has all blocks", |cluster| cluster.executed(follower) == 40);
    cluster.settle();
}

/// A follower hundreds of blocks behind catches up while the leader goes on writing.
#[test]
fn a_follower_far_behind_catches_up_under_load() {
    let mut cluster = RaftCluster::new(3, 3);
    let leader = cluster.await_leader();
    let follower = (leader + 1) % 3;
    cluster.run_ms(50);
    cluster.kill(follower);
    let mut number = 0;
    let mut load = |cluster: &mut RaftCluster| {
        number += 1;
        let padding = vec![0; 1 << 16];
        cluster.ask_large(leader, 1, number, padding);
        cluster.run_ms(6);
    };
    for _ in 0..300 {
        load(&mut cluster);
    }
    cluster.start(follower);
    for _ in 0..600 {
        load(&mut cluster);
        let behind = cluster.executed(leader) - cluster.executed(follower);
        if behind < 10 {
            return cluster.settle();
        }
    }
    panic!("the follower never catches up:\n{}", cluster.describe());
}

/// An APPEND of one entry with a full batch.
fn append_large(previous: u64, executed: u64) -> Message {
    let key = client_key(1);
    let body = RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(previous + 1),
        acknowledged: RequestNumber(0),
        operations: vec![7; 4 << 20],
    };
    let request = Request { client: key.public(), body };
    let request = Arc::new(SignedRequest::sign(&request, &key, &Digest::ZERO));
    let batch = Arc::new(Batch::new(Timestamp(previous), false, None, vec![request]));
    let previous = if previous == 0 { at(0, 0) } else { at(1, previous) };
    let entries = vec![Entry { term: Term(1), batch }];
    Message::Append(Append { term: Term(1), previous, entries, executed: Sequence(executed) })
}

/// A power failure takes back what ledgers executed since their last checkpoint, while the journals hold it all. If a
/// log of so many bytes took no more entries, nobody could commit the first entry of a new leader, nor execute any
/// other.
#[test]
fn a_follower_whose_log_fills_its_memory_hears_what_is_committed() {
    let mut lone = Lone::new(3);
    lone.executes = false;
    for index in 0..33 {
        let said = lone.hear(1, append_large(index, 0));
        assert_eq!(said, [format!("-> r1: APPENDED t1 through {}", index + 1)]);
    }
    lone.restart();
    assert_eq!(lone.hear(2, append(2, at(1, 33), &[2], 0)), ["-> r2: APPENDED t2 through 34"]);
    assert_eq!(lone.hear(2, append(2, at(2, 34), &[], 34)).len(), 1 + 34, "all 34 are executed");
    assert!(lone.hear(2, append(2, at(2, 34), &[2], 34)).is_empty(), "a full log takes no entry");
    assert!(lone.hear(2, append(2, at(2, 35), &[2], 34)).is_empty());
    assert!(lone.pass(100).iter().all(|it| !it.contains("REFUSED")), "the entries wait");
    let said = lone.input(Input::Executed(Sequence(34)));
    assert_eq!(said, ["-> r2: APPENDED t2 through 35", "-> r2: APPENDED t2 through 36"]);
}

/// Blocks for a lost ledger do not go through the log, and so are accepted however much the log holds.
#[test]
fn a_replica_with_a_large_log_and_no_ledger_asks_for_the_blocks() {
    let mut lone = Lone::new(3);
    let lost = lone.ledger.clone();
    lone.hear(1, append(1, at(0, 0), &[1; 16], 16));
    lone.executes = false;
    for index in 16..49 {
        lone.hear(1, append_large(index, 16));
    }
    lone.synced = lost;
    lone.restart();
    assert_eq!((lone.decided(), lone.last()), (16, 49));
    lone.pass_until("-> r1: FETCH after 0");
}

/// An operator put back an old copy of the ledger. If the replica dropped the blocks that come faster than its ledger
/// executes them, it would wait ever longer before it asks for them again.
#[test]
fn a_replica_with_an_old_ledger_is_sent_each_block_once_however_slow_the_ledger_is() {
    const BLOCKS: u64 = 320;
    let mut lone = Lone::new(3);
    let old = lone.ledger.clone();
    let installed = lone.put_state(&[1; BLOCKS as usize]);
    lone.input(installed);
    (lone.synced, lone.executes) = (old, false);
    lone.restart();
    let (mut asked, mut handed_over) = (Vec::new(), 0);
    let mut executed = 0;
    for _ in 0..BLOCKS + 100 {
        let mut lines = lone.pass(20);
        if executed < handed_over {
            executed += 1;
            lines.extend(lone.input(Input::Executed(Sequence(executed))));
        }
        while let Some(line) = lines.pop() {
            handed_over += u64::from(line.starts_with("executes"));
            let Some(after) = line.strip_prefix("-> r1: FETCH after ") else { continue };
            let after: u64 = after.parse().unwrap();
            asked.push(after);
            for index in after + 1..=BLOCKS.min(after + 64) {
                let decided = Message::Decided { index: Sequence(index), entry: entry(1, index) };
                lines.extend(lone.hear(1, decided));
            }
        }
    }
    asked.retain(|after| *after < BLOCKS);
    assert_eq!((executed, asked), (BLOCKS, vec![0, 64, 128, 192, 256]));
}

/// If the follower dropped the entry, it would take the time until it asks again for the time that the link needs.
#[test]
fn a_decided_entry_waits_while_the_log_is_full() {
    let mut lone = Lone::new(3);
    lone.executes = false;
    for index in 0..32 {
        lone.hear(1, append_large(index, 32));
    }
    let decided = Message::Decided { index: Sequence(33), entry: entry(1, 33) };
    assert!(lone.hear(1, decided).is_empty());
    assert_eq!(lone.input(Input::Executed(Sequence(32))), ["executes 33"]);
}

/// A replica with the longest log lost its ledger. It may not lead without the blocks, and the others cannot win
/// against its log: so it has to get them although nobody leads.
#[test]
fn a_replica_that_lost_its_ledger_gets_the_blocks_although_nobody_leads() {
    let mut cluster = RaftCluster::new(2, 5);
    let leader = cluster.await_leader();
    for number in 1..=40 {
        cluster.ask(leader, 1, number);
        cluster.run_ms(10);
    }
    let other = 1 - leader;
    cluster
        .run_until("both have all blocks", |cluster| (0..2).all(|id| cluster.executed(id) == 40));
    cluster.kill(other);
    cluster.ask(leader, 1, 41);
    cluster.run_ms(50);
    cluster.kill(leader);
    let genesis = Arc::clone(&cluster.genesis);
    cluster.down.get_mut(&leader).unwrap().ledger = crate::common::Ledger::new(&genesis);
    cluster.settle();
}

/// Requests in entries that another leader overwrites are not lost to their clients: the replica has them proposed
/// again.
#[test]
fn requests_of_overwritten_entries_are_proposed_again() {
    let mut cluster = RaftCluster::new(3, 4);
    let leader = cluster.await_leader();
    cluster.run_ms(100);
    for id in 0..3 {
        cluster.wires.cut.insert((leader, id));
    }
    cluster.ask(leader, 1, 1);
    cluster.run_until("another leads", |cluster| {
        cluster.leader().is_some_and(|other| other != leader)
    });
    let other = cluster.leader().unwrap();
    cluster.ask(other, 2, 1);
    cluster.run_ms(100);
    cluster.wires.cut.clear();
    cluster.run_until("both are executed", |cluster| (0..3).all(|id| cluster.executed(id) == 2));
}

/// A replica whose messages are all lost does not disturb the others, and neither does one that receives none.
#[test]
fn an_asymmetric_partition_neither_stops_the_cluster_nor_leaves_a_replica_out() {
    for hears in [true, false] {
        let mut cluster = RaftCluster::new(3, 5);
        let leader = cluster.await_leader();
        cluster.run_ms(100);
        let term = cluster.nodes[&leader].replica.engine().status().view;
        let lonely = (leader + 1) % 3;
        for id in 0..3 {
            cluster.wires.cut.insert(if hears { (lonely, id) } else { (id, lonely) });
        }
        for number in 1..=20 {
            cluster.ask(leader, 1, number);
            cluster.run_ms(500);
            assert_eq!(cluster.executed(leader) as u64, number);
        }
        cluster.wires.cut.clear();
        cluster.run_ms(2_000);
        let status = cluster.nodes[&lonely].replica.engine().status();
        assert_eq!((status.primary.map(|id| id.0), status.view), (Some(leader), term));
        assert_eq!(cluster.executed(lonely), 20);
    }
}

/// The majority decides which of two ledgers is right, the leader's own included.
#[test]
fn a_replica_whose_state_differs_from_the_majoritys_stops() {
    for leads in [true, false] {
        let mut cluster = RaftCluster::new(3, 6);
        let leader = cluster.await_leader();
        let flipped = if leads { leader } else { (leader + 1) % 3 };
        cluster.run_ms(100);
        cluster.nodes.get_mut(&flipped).unwrap().ledger.header = digest("flipped", &[]);
        for number in 1..=20 {
            cluster.ask_all(1, number);
            cluster.run_ms(20);
        }
        cluster.run_until("the replica stops", |cluster| cluster.nodes[&flipped].halted.is_some());
        cluster.run_until("the others go on", |cluster| {
            cluster.nodes.iter().all(|(id, _)| *id == flipped || cluster.executed(*id) == 20)
        });
        let halted = cluster.nodes.values().filter(|node| node.halted.is_some()).count();
        assert_eq!(halted, 1);
    }
}

#[test]
fn a_transfer_of_leadership_takes_no_election_timeout() {
    let mut cluster = RaftCluster::new(3, 7);
    let leader = cluster.await_leader();
    cluster.run_ms(200);
    let begun = cluster.now;
    cluster.input(leader, Input::TransferLeadership);
    cluster.ask(leader, 1, 1);
    cluster.run_until("another leads and serves", |cluster| cluster.history.len() >= 3);
    assert!(cluster.leader() != Some(leader));
    assert!(cluster.now - begun < 50, "it took {} ms", cluster.now - begun);
}

/// A leader that is cut off answers reads by its lease for a moment. If the lease lasted longer than the others'
/// promise not to replace the leader, one of them could lead and acknowledge a write that such a read misses. The
/// cluster checks that at each step.
#[test]
fn a_lease_is_over_before_another_replica_can_lead() {
    for seed in 0..20 {
        let mut cluster = RaftCluster::new(3, seed);
        let leader = cluster.await_leader();
        cluster.run_ms(300);
        let lease_ms =
            cluster.nodes[&leader].replica.engine().lease_until_ms().saturating_sub(cluster.now);
        assert!(lease_ms > 100, "the lease lasts {lease_ms} ms");
        let others = [(leader + 1) % 3, (leader + 2) % 3];
        let cut = others.iter().flat_map(|other| [(leader, *other), (*other, leader)]);
        cluster.wires.cut.extend(cut);
        cluster.ask(others[0], 1, 1);
        cluster.run_until("the others go on", |cluster| cluster.executed(others[1]) == 1);
        assert_eq!(cluster.executed(leader), 0);
    }
}

/// Replicas vote for a successor that the leader named even while they hear the leader.
#[test]
fn a_leader_that_asks_another_to_take_over_has_no_lease_in_that_term() {
    let mut cluster = RaftCluster::new(3, 7);
    let leader = cluster.await_leader();
    cluster.run_ms(200);
    let lease = |cluster: &RaftCluster| cluster.nodes[&leader].replica.engine().lease_until_ms();
    assert!(lease(&cluster) > cluster.now);
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    cluster.wires.cut.extend(others.map(|other| (leader, other)));
    cluster.input(leader, Input::TransferLeadership);
    assert_eq!(lease(&cluster), 0, "the lease ends before another replica is asked to lead");
    cluster.wires.cut.clear();
    cluster.run_ms(600);
    assert!(cluster.leader() != Some(leader) || lease(&cluster) == 0, "the request may come late");
}

/// A new leader does not propose a forwarded request that its log holds already.
#[test]
fn a_new_leader_proposes_nothing_that_its_log_holds() {
    let mut lone = Lone::new(3);
    lone.ask(1, 1);
    let mut old = Lone::new(3);
    old.lead();
    old.hear(1, appended(1, 1));
    old.ask(1, 1);
    let sent = old.sent.pop().unwrap();
    lone.hear(1, append(1, at(0, 0), &[1], 0));
    let Message::Append(mut last) = sent else { panic!("{sent}") };
    last.previous = at(1, 1);
    lone.hear(1, Message::Append(last));
    assert_eq!(lone.last(), 2);
    lone.lead();
    assert_eq!(lone.last(), 3, "the blank entry alone");
}

/// Lets a follower hear that its leader executed so many entries, and sends it none. Returns what the follower says.
fn left_behind(lone: &mut Lone, executed: u64) -> Vec<String> {
    let mut lines = Vec::new();
    for _ in 0..1_000 {
        lone.hear(1, heartbeat(1, executed));
        lines.extend(lone.pass(20));
    }
    lines
}

/// The leader was sent a state and lacks the blocks below it. If a follower that needs them asked only the leader, it
/// would stay behind until the leader has fetched them all.
#[test]
fn a_follower_that_its_leader_cannot_supply_asks_the_others() {
    let mut lone = Lone::with_log(3, 1, &[1; 4], 4);
    let lines = left_behind(&mut lone, 90);
    for peer in [1, 2] {
        assert!(lines.contains(&format!("-> r{peer}: FETCH after 4")), "{lines:?}");
    }
    // Of three replicas one is gone for good, and the leader was sent a state: nobody has these blocks.
    assert!(lines.contains(&"wants the state of 5".to_owned()), "{lines:?}");
}

/// The follower's log does not say that the request was committed. If the follower forwarded it again, the leader would
/// order it once more: a new block each time, for as long as the follower is behind.
#[test]
fn a_follower_that_is_behind_forwards_no_request_again() {
    for (executed, again) in [(4, true), (90, false)] {
        let mut lone = Lone::with_log(3, 1, &[1; 4], 4);
        assert_eq!(lone.ask(1, 1), ["-> r1: FORWARD requests=1"]);
        let lines = left_behind(&mut lone, executed);
        assert_eq!(lines.iter().any(|line| line.contains("FORWARD")), again, "{lines:?}");
    }
}

/// The journal keeps every entry above the newest checkpoint, and a start reads them all.
#[test]
fn the_ledger_waits_for_its_checkpoints() {
    use conclave_engines::engine::Input;
    use conclave_protocol::types::Sequence;
    let mut lone = Lone::new(1);
    lone.executes = false;
    lone.pass(10);
    // Each window has 32 entries. The ledger executes all of them, and its disk stores no checkpoint.
    for number in 1..=300 {
        for line in lone.ask(1, number) {
            let height = line.strip_prefix("executes ").expect("nothing else happens");
            lone.input(Input::Executed(Sequence(height.parse().unwrap())));
        }
    }
    assert!(lone.last() <= 4 * 32 + 64, "{} entries", lone.last());
}

/// A peer whose memory or disk is damaged must not make a leader commit what no majority holds.
#[test]
fn a_leader_counts_no_entry_that_it_has_not_sent() {
    let mut lone = Lone::new(3);
    let term = lone.lead();
    let heard = lone.hear(1, appended(term, lone.last() + 1));
    assert!(matches!(&heard[..], [only] if only.contains("more than it was sent")), "{heard:?}");
}

#[test]
fn no_entry_of_an_earlier_term_follows_a_decided_one() {
    let mut lone = Lone::with_log(3, 3, &[3, 3], 2);
    let heard = lone.hear(1, append(3, at(0, 0), &[1, 1, 1], 0));
    assert!(matches!(&heard[..], [only] if only.contains("replaces decided entries")), "{heard:?}");
    assert_eq!(lone.terms(), [3, 3]);
}
