//! Transfers in key order: among older peers and liars, through kills, and towards a target that changes.

#![allow(clippy::wildcard_enum_match_arm, reason = "tests pick one kind of message out of many")]

use super::serve_bulk::{serve_rows, serve_subtrees};
use super::tests::{Rows, content, many, pair, state, target_of};
use super::*;
use crate::memory_storage::MemoryStorage;
use crate::staging::{Swap, SwapStep};
use crate::storage::{Durability, Snapshot, Storage, TableReader, WriteBatch};
use conclave_protocol::state_trie::{Position, leaf_digest, value_digest};
use conclave_protocol::table::Table;
use conclave_protocol::types::{ReplicaId, Sequence};
use proptest::prelude::*;
use serde_bytes::ByteBuf;
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Clone, Copy)]
enum Peer {
    Honest,
    Silent,
    /// Its replies come after they were due.
    Late,
    /// It changes its replies with subtrees and rows.
    Liar(fn(&mut TransferMessage)),
}

struct Run<'a> {
    storage: &'a Arc<MemoryStorage>,
    server: &'a MemoryStorage,
    peers: &'a [Peer],
    blamed: Vec<ReplicaId>,
    requests_by_key: usize,
    /// The number of writes after which the run stops, as if killed.
    writes_left: usize,
}

impl<'a> Run<'a> {
    fn new(storage: &'a Arc<MemoryStorage>, server: &'a MemoryStorage, peers: &'a [Peer]) -> Self {
        Self { storage, server, peers, blamed: vec![], requests_by_key: 0, writes_left: usize::MAX }
    }

    fn write(&mut self, batch: WriteBatch) -> Option<()> {
        self.writes_left = self.writes_left.checked_sub(1)?;
        self.storage.write(batch, Durability::Buffered).ok()
    }

    fn fetch(&mut self) -> Option<SyncProgress> {
        let ids = (0..self.peers.len() as u16).map(ReplicaId);
        let (target, reader) = (target_of(self.server, 9), self.storage.snapshot().unwrap());
        let storage: Arc<dyn Snapshot> = self.storage.clone();
        let mut sync = StateSync::begin(target, reader, ids).with_storage(Some(storage));
        let mut wire = VecDeque::new();
        for now_ms in (0..10_000_000).step_by(100) {
            let due = wire.iter().position(|(due_ms, _, _)| *due_ms <= now_ms);
            let actions = match due.and_then(|at| wire.remove(at)) {
                Some((_, from, reply)) => sync.on_message(from, reply, now_ms),
                None => sync.poll(now_ms),
            };
            for action in actions.unwrap() {
                match action {
                    SyncAction::Send { to, message } => {
                        let reply = self.reply(self.peers[usize::from(to.0)], &message);
                        wire.extend(reply.map(|(after_ms, reply)| (now_ms + after_ms, to, reply)));
                    }
                    SyncAction::Stage(batch) => self.write(batch)?,
                    SyncAction::Blame { peer, .. } => self.blamed.push(peer),
                    SyncAction::NeedTarget => {
                        sync.retarget(sync.target().clone(), self.storage.snapshot().unwrap());
                    }
                    SyncAction::Complete => return Some(sync.progress()),
                }
            }
        }
        panic!("the transfer does not end");
    }

    /// A peer's reply, and after how many milliseconds it arrives.
    fn reply(&mut self, peer: Peer, request: &TransferMessage) -> Option<(u64, TransferMessage)> {
        assert!(request.encode().len() < TRANSFER_BYTES_MAX / 2);
        let (mut reply, _) = match TransferMessage::decode(&request.encode()).unwrap() {
            TransferMessage::Request(request) => serve(self.server, self.server, &request),
            TransferMessage::AskSubtrees { id, positions, .. } => {
                serve_subtrees(self.server, id, &positions)
            }
            TransferMessage::AskRows { id, table, rows, .. } => {
                self.requests_by_key += 1;
                serve_rows(self.server, id, table, &rows)
            }
            other => panic!("{other:?}"),
        }
        .unwrap();
        assert_eq!(TransferMessage::decode(&reply.encode()).unwrap(), reply);
        match peer {
            Peer::Honest => {}
            Peer::Silent => return None,
            Peer::Late => return Some((1_200, reply)),
            Peer::Liar(lie) => lie(&mut reply),
        }
        Some((0, reply))
    }

    /// Does what a node does after it starts. `None` if it was killed.
    fn install(&mut self) -> Option<SyncProgress> {
        let interrupted = Swap::interrupted(self.storage.snapshot().unwrap()).unwrap();
        let progress = if interrupted.is_some() { SyncProgress::default() } else { self.fetch()? };
        let mut swap = interrupted.unwrap_or_else(|| self.swap());
        loop {
            match swap.next_step(6000).unwrap() {
                SwapStep::More(batch) => self.write(batch)?,
                SwapStep::Last(batch) => return self.write(batch).map(|()| progress),
            }
        }
    }

    fn swap(&self) -> Swap {
        Swap::begin(target_of(self.server, 9), self.storage.snapshot().unwrap())
    }
}

fn empty() -> Arc<MemoryStorage> {
    Arc::new(state(&Rows::new()))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 30, failure_persistence: None, ..Default::default() })]

    #[test]
    fn any_small_state_becomes_any_other_however_often_the_transfer_is_killed(
        (own, other) in pair(),
        peers in prop::sample::subsequence(vec![0, 1], 0..=2),
    ) {
        let own = own.into_iter().step_by(4).collect();
        let (storage, server) = (Arc::new(state(&own)), state(&other));
        let others = peers.iter().map(|at| [Peer::Silent, Peer::Late][*at]);
        let peers: Vec<Peer> = others.chain([Peer::Honest]).collect();
        for writes_left in 1.. {
            prop_assert!(writes_left < 1000);
            let mut run = Run { writes_left, ..Run::new(&storage, &server, &peers) };
            let done = run.install().is_some();
            prop_assert_eq!(run.blamed, []);
            if done {
                break;
            }
        }
        prop_assert_eq!(content(&storage), content(&server));
    }
}

#[test]
fn rows_travel_by_key_only_if_most_are_missing() {
    let server = state(&many(300, b"value"));
    for (own, by_key) in [(10, true), (200, false)] {
        let (storage, peers) = (Arc::new(state(&many(own, b"value"))), [Peer::Honest]);
        let mut run = Run::new(&storage, &server, &peers);
        let progress = run.install().unwrap();
        assert_eq!(run.requests_by_key > 0, by_key);
        assert_eq!((progress.skipped, progress.fetched), (own.into(), (300 - own).into()));
        assert_eq!(content(&storage), content(&server));
    }
}

#[test]
fn a_liar_is_blamed_and_an_honest_peer_finishes_the_transfer() {
    use TransferMessage::{Rows, Subtrees};
    let lies: [fn(&mut TransferMessage); 6] = [
        |reply| {
            if let Rows { values, .. } = reply {
                values.last_mut().unwrap().push(0);
            }
        },
        |reply| {
            if let Rows { values, .. } = reply {
                values.push(values[0].clone());
            }
        },
        |reply| {
            if let Rows { id, values } = reply {
                *reply = Subtrees { id: *id, subtrees: vec![values.clone()] };
            }
        },
        |reply| {
            if let Subtrees { subtrees, .. } = reply {
                *subtrees[0].last_mut().unwrap().last_mut().unwrap() ^= 1;
            }
        },
        |reply| {
            if let Subtrees { subtrees, .. } = reply {
                let top = subtrees[0][0].clone();
                subtrees[0].push(top);
            }
        },
        |reply| {
            if let Subtrees { subtrees, .. } = reply {
                subtrees[0].clear();
            }
        },
    ];
    let server = state(&many(600, b"value"));
    for (number, lie) in lies.into_iter().enumerate() {
        let (storage, peers) = (empty(), [Peer::Honest, Peer::Liar(lie)]);
        let mut run = Run::new(&storage, &server, &peers);
        assert_eq!(run.install().unwrap().fetched, 600);
        run.blamed.dedup();
        assert_eq!(run.blamed, [ReplicaId(1)], "lie {number}");
        assert_eq!(content(&storage), content(&server));
    }
}

#[test]
fn replies_that_are_cut_short_lose_nothing() {
    let short = |reply: &mut TransferMessage| match reply {
        TransferMessage::Subtrees { subtrees, .. } => {
            subtrees.truncate(1);
            subtrees[0].truncate(3);
        }
        TransferMessage::Rows { values, .. } => values.truncate(5),
        _ => {}
    };
    let (storage, server, peers) = (empty(), state(&many(600, b"value")), [Peer::Liar(short)]);
    let mut run = Run::new(&storage, &server, &peers);
    assert_eq!(run.install().unwrap().fetched, 600);
    assert_eq!(run.blamed, []);
    assert_eq!(content(&storage), content(&server));
}

#[test]
fn rows_with_the_longest_keys_are_asked_for_in_small_requests() {
    let rows = (0..40).map(|byte| ((Table::Store, vec![byte; 64 << 10]), vec![byte])).collect();
    let (storage, server) = (empty(), state(&rows));
    assert_eq!(Run::new(&storage, &server, &[Peer::Honest]).install().unwrap().fetched, 40);
    assert!(content(&storage) == content(&server));
}

#[test]
fn rows_staged_for_an_older_target_count_only_if_the_newer_one_has_them() {
    let older = many(300, b"old");
    let mut newer: Rows = older.clone().into_iter().skip(20).collect();
    newer.values_mut().step_by(10).for_each(|value| *value = b"new".to_vec());
    let (storage, older, newer) = (empty(), state(&older), state(&newer));
    Run::new(&storage, &older, &[Peer::Honest]).fetch().unwrap();
    let progress = Run::new(&storage, &newer, &[Peer::Honest]).install().unwrap();
    assert_eq!((progress.skipped, progress.fetched), (252, 28));
    assert_eq!(content(&storage), content(&newer));
}

#[test]
fn a_swap_refuses_a_list_or_a_staged_row_that_has_changed() {
    let server = state(&many(100, b"value"));
    for (prefix, value) in [(b"r", Some(b"other")), (b"r", None), (b"l", None), (b"k", None)] {
        let storage = empty();
        let mut run = Run::new(&storage, &server, &[Peer::Honest]);
        run.fetch().unwrap();
        let (key, _) = storage.scan(Table::Staging, prefix, None, 1).unwrap().remove(0);
        let mut batch = WriteBatch::default();
        match value {
            Some(value) => batch.put(Table::Staging, key, *value),
            None => batch.delete(Table::Staging, key),
        }
        run.write(batch);
        assert!(run.swap().next_step(1 << 30).is_err());
    }
}

#[test]
fn a_server_sends_only_proven_rows_of_the_state_and_bounds_its_reply() {
    let value = vec![7; TRANSFER_BYTES_MAX / 2];
    let rows = many(3, &value);
    let server = state(&rows);
    let table = Table::Store as u8;
    let want = |(_, key): &(Table, Vec<u8>)| RowWant {
        key: ByteBuf::from(key.clone()),
        leaf: leaf_digest(table, key, &value_digest(&value)),
    };
    let mut wants: Vec<RowWant> = rows.keys().map(want).collect();
    let reply = |table, wants: &[RowWant]| serve_rows(&server, 1, table, wants).unwrap().0;
    assert!(
        matches!(reply(table, &wants), TransferMessage::Rows { values, .. } if values.len() == 2)
    );
    let unavailable = TransferMessage::Unavailable { id: 1 };
    assert_eq!(reply(Table::Meta as u8, &wants), unavailable);
    wants[0].leaf = wants[1].leaf;
    assert_eq!(reply(table, &wants), unavailable);
    assert_eq!(serve_subtrees(&server, 1, &[Position::default().child(0)]).unwrap().0, unavailable);
    wants.reverse();
    let unordered = TransferMessage::AskRows { id: 1, height: Sequence(1), table, rows: wants };
    assert!(TransferMessage::decode(&unordered.encode()).is_err());
}
