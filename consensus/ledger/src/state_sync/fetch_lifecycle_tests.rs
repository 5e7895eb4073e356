//! Fetches from a server that is honest, gone, or newer than it was.

use super::super::tests::{Rows, many, state, target_of};
use super::*;
use crate::blocks::StoredBlock;
use crate::memory_storage::MemoryStorage;
use crate::state_sync::serve;
use crate::storage::{Durability, Storage, TableReader};
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::Signed;
use conclave_protocol::membership::Member;
use conclave_protocol::message::{Batch, CheckpointVote};
use conclave_protocol::quorum::Faults;
use serde_bytes::ByteBuf;
use std::collections::VecDeque;

const PEERS: [ReplicaId; 3] = [ReplicaId(1), ReplicaId(2), ReplicaId(3)];
const FIRST: FetchNumber = FetchNumber(1);

fn key(id: u16) -> SecretKey {
    SecretKey::from_seed([id as u8; 32])
}

fn fetch() -> StateFetch {
    fetch_among(Faults::Byzantine)
}

fn members(faults: Faults) -> MemberKeys {
    let member = |id: u16| Member {
        id: ReplicaId(id),
        organization: String::new(),
        key: key(id).public(),
        address: String::new(),
        client_address: String::new(),
    };
    MemberKeys::new((0..4).map(member).collect(), faults).unwrap()
}

fn fetch_among(faults: Faults) -> StateFetch {
    let mut fetch = StateFetch::new(Arc::new(members(faults)), Digest::ZERO, None);
    PEERS.into_iter().for_each(|peer| fetch.add_peer(peer));
    fetch
}

/// The state of this storage, certified by the peers.
fn certified(storage: &MemoryStorage, height: u64) -> TransferTarget {
    let mut target = target_of(storage, height);
    target.header.membership = members(Faults::Byzantine).digest();
    target.certificate.checkpoint.header = target.header.hash();
    let checkpoint = &target.certificate.checkpoint;
    let vote = |replica: &ReplicaId| {
        let vote = CheckpointVote { checkpoint: checkpoint.clone(), replica: *replica };
        (*replica, Signed::sign(vote, &key(replica.0), &Digest::ZERO).signature)
    };
    target.certificate.signatures = PEERS.iter().map(vote).collect();
    target
}

/// A fetch of a state of height 10 or above it, for which the first peer has named this server's state, at height 20.
fn fetch_from(server: &MemoryStorage, storage: &MemoryStorage) -> StateFetch {
    let mut fetch = fetch();
    fetch.begin(Sequence(10), FIRST, 0).unwrap();
    say(&mut fetch, PEERS[0], named(&certified(server, 20)), 0, storage);
    fetch
}

fn named(target: &TransferTarget) -> TransferMessage {
    TransferMessage::Target(Some(Box::new(target.clone())))
}

/// Passes a peer's message to a fetch that reads this storage.
fn say(
    fetch: &mut StateFetch,
    from: ReplicaId,
    message: TransferMessage,
    now_ms: u64,
    storage: &MemoryStorage,
) -> Vec<FetchAction> {
    fetch.on_message(from, message, now_ms, || storage.snapshot()).unwrap()
}

/// The peers that are asked which state they serve.
fn asked(actions: &[FetchAction]) -> Vec<ReplicaId> {
    let mut asked = Vec::new();
    for action in actions {
        if let FetchAction::Send { to, message: TransferMessage::AskTarget } = action {
            asked.push(*to);
        }
    }
    asked
}

/// The peers that are asked for blocks, and the numbers of the requests.
fn asked_for_blocks(actions: &[FetchAction]) -> Vec<(ReplicaId, u64)> {
    let mut asked = Vec::new();
    for action in actions {
        if let FetchAction::Send { to, message: TransferMessage::AskBlocks { id, .. } } = action {
            asked.push((*to, *id));
        }
    }
    asked
}

/// The state that the fetch chose, if it chose one, and the peer that named it.
fn chosen(actions: &[FetchAction]) -> Option<(ReplicaId, Sequence)> {
    actions.iter().find_map(|action| {
        let FetchAction::Chosen { from, height } = action else { return None };
        Some((*from, *height))
    })
}

/// The block that a peer has at a height. That of the first peer is not the certified one.
fn block(peer: ReplicaId, at: Sequence) -> ByteBuf {
    let mut header = target_of(&state(&Rows::new()), at.0).header;
    header.timestamp.0 += u64::from(peer == PEERS[0]);
    let (results, batch) = (Vec::new(), Arc::new(Batch::null()));
    ByteBuf::from(StoredBlock { header, results, batch, certificate: vec![peer.0 as u8] }.encode())
}

/// Answers every request from the server until the fetch has nothing more to do.
fn serve_all(
    fetch: &mut StateFetch,
    mut actions: Vec<FetchAction>,
    storage: &MemoryStorage,
    server: &MemoryStorage,
) -> Option<Box<Fetched>> {
    let snapshot = server.snapshot().unwrap();
    let mut now_ms = 1_000_000;
    loop {
        let mut next = Vec::new();
        for action in actions {
            let (to, request) = match action {
                FetchAction::Send { to, message: TransferMessage::Request(request) } => {
                    (to, request)
                }
                FetchAction::Stage(batch) => {
                    storage.write(batch, Durability::Buffered).unwrap();
                    continue;
                }
                FetchAction::Complete(fetched) => return Some(fetched),
                FetchAction::Send { to, message: TransferMessage::AskBlocks { id, at, .. } } => {
                    let answer = TransferMessage::Blocks { id, blocks: vec![block(to, at)] };
                    next.extend(say(fetch, to, answer, now_ms, storage));
                    continue;
                }
                FetchAction::Blame { peer, what: Blame::Answer } if peer == PEERS[0] => continue,
                FetchAction::Send { .. }
                | FetchAction::Chosen { .. }
                | FetchAction::Refused { .. }
                | FetchAction::Blame { .. }
                | FetchAction::Unserved(_) => panic!("{action:?}"),
            };
            let (answer, _) = serve(&*snapshot, &*snapshot, &request).unwrap();
            next.extend(say(fetch, to, answer, now_ms, storage));
        }
        now_ms += 10;
        next.extend(fetch.poll(now_ms).unwrap());
        if next.is_empty() && !fetch.is_busy() {
            return None;
        }
        actions = next;
    }
}

#[test]
fn a_state_is_searched_chosen_fetched_and_handed_over_once() {
    let (storage, server) = (state(&Rows::new()), state(&many(300, &[7; 100])));
    let target = certified(&server, 20);
    let mut fetch = fetch();
    assert_eq!(asked(&fetch.begin(Sequence(10), FIRST, 0).unwrap()), PEERS);
    assert!(fetch.begin(Sequence(10), FIRST, 1).is_none(), "a fetch is under way");
    let actions = say(&mut fetch, PEERS[0], named(&target), 2, &storage);
    assert_eq!(chosen(&actions), Some((PEERS[0], Sequence(20))));
    assert!(fetch.has_target());
    assert!(fetch.begin(Sequence(20), FIRST, 3).is_none(), "the target under way is high enough");
    let actions = fetch.poll(4).unwrap();
    let fetched = serve_all(&mut fetch, actions, &storage, &server).expect("the state");
    assert_eq!((fetched.number, &fetched.target), (FIRST, &target));
    assert_eq!((fetched.progress.rows, fetched.progress.fetched), (300, 300));
    assert!(fetch.is_idle());
    assert!(fetch.begin(Sequence(30), FIRST, 5).is_none(), "fetch 1 is already complete");
    assert!(fetch.begin(Sequence(30), FetchNumber(2), 6).is_some());
}

#[test]
fn with_crash_faults_the_proof_of_the_block_of_a_fetched_state_is_stored() {
    let (storage, server) = (state(&Rows::new()), state(&many(300, &[7; 100])));
    let mut fetch = fetch_among(Faults::Crash);
    fetch.begin(Sequence(10), FIRST, 0).unwrap();
    say(&mut fetch, PEERS[0], named(&target_of(&server, 20)), 0, &storage);
    let actions = fetch.poll(0).unwrap();
    let fetched = serve_all(&mut fetch, actions, &storage, &server).expect("the state");
    assert_eq!(fetched.target.height(), Sequence(20));
    let proof = storage.get(Table::Commits, &height_key(Sequence(20))).unwrap();
    assert_eq!(proof, Some(vec![2]), "the proof is not that of the second peer");
    let body = storage.get(Table::Bodies, &height_key(Sequence(20))).unwrap();
    assert!(body.is_some(), "this replica could not pass the proof on");
    assert!(fetch.is_idle());
}

#[test]
fn another_state_is_searched_if_no_peer_sends_the_proof_of_the_block() {
    // This replica has the state already, so that only the proof is missing.
    let storage = state(&many(3, &[7]));
    let target = named(&target_of(&storage, 20));
    let mut fetch = fetch_among(Faults::Crash);
    fetch.begin(Sequence(10), FIRST, 0).unwrap();
    let mut now_ms = 0;
    for timeout_ms in [1_000, 2_000, 4_000] {
        assert!(chosen(&say(&mut fetch, PEERS[0], target.clone(), now_ms, &storage)).is_some());
        for _ in PEERS {
            let actions = fetch.poll(now_ms).unwrap();
            assert!(matches!(asked_for_blocks(&actions)[..], [_]), "{actions:?}");
            assert!(fetch.poll(now_ms + timeout_ms - 1).unwrap().is_empty());
            now_ms += timeout_ms;
        }
        assert_eq!(asked(&fetch.poll(now_ms).unwrap()), PEERS, "no peer answered in time");
    }
    say(&mut fetch, PEERS[0], target, now_ms, &storage);
    let mut actions = fetch.poll(now_ms).unwrap();
    for _ in PEERS {
        let [(to, id)] = asked_for_blocks(&actions)[..] else { panic!("{actions:?}") };
        actions = say(&mut fetch, to, TransferMessage::Unavailable { id }, now_ms, &storage);
    }
    assert_eq!(asked(&actions), PEERS, "all peers lack the block");
}

/// Fetches the server's state from two peers over a link that both share. Returns the bytes that they sent.
fn fetch_over_link(ms_per_megabyte: u64, server: &MemoryStorage) -> u64 {
    let (storage, snapshot) = (state(&Rows::new()), server.snapshot().unwrap());
    let target = named(&certified(server, 20));
    let mut fetch = fetch();
    fetch.remove_peer(PEERS[2]);
    let mut actions = VecDeque::from(fetch.begin(Sequence(10), FIRST, 0).unwrap());
    let mut link: VecDeque<(u64, ReplicaId, TransferMessage)> = VecDeque::new();
    let (mut free_ms, mut sent) = (0, 0);
    for now_ms in (0..3_600_000).step_by(20) {
        while link.front().is_some_and(|(due_ms, ..)| *due_ms <= now_ms) {
            let (_, from, answer) = link.pop_front().unwrap();
            actions.extend(say(&mut fetch, from, answer, now_ms, &storage));
        }
        actions.extend(fetch.poll(now_ms).unwrap());
        while let Some(action) = actions.pop_front() {
            let (to, answer) = match action {
                FetchAction::Send { to, message: TransferMessage::AskTarget } => {
                    (to, target.clone())
                }
                FetchAction::Send { to, message: TransferMessage::Request(request) } => {
                    (to, serve(&*snapshot, &*snapshot, &request).unwrap().0)
                }
                FetchAction::Stage(batch) => {
                    storage.write(batch, Durability::Buffered).unwrap();
                    continue;
                }
                FetchAction::Chosen { .. } => continue,
                FetchAction::Complete(_) => return sent,
                FetchAction::Send { .. }
                | FetchAction::Refused { .. }
                | FetchAction::Blame { .. }
                | FetchAction::Unserved(_) => panic!("after {now_ms} ms: {action:?}"),
            };
            let bytes = answer.encode().len() as u64;
            free_ms = now_ms.max(free_ms) + ((bytes * ms_per_megabyte) >> 20);
            sent += bytes;
            link.push_back((free_ms, to, answer));
        }
    }
    panic!("the state never arrives");
}

#[test]
fn a_state_arrives_over_a_slow_link_and_little_of_it_twice() {
    let server = state(&many(100, &[7; 200_000]));
    for ms_per_megabyte in [10, 1_700, 4_000, 8_000] {
        let sent = fetch_over_link(ms_per_megabyte, &server);
        assert!(sent < 30_000_000, "{sent} bytes for 20 MB, at {ms_per_megabyte} ms for each");
    }
}

#[test]
fn a_state_that_is_too_old_or_not_certified_is_not_chosen() {
    let (storage, server) = (state(&Rows::new()), state(&many(10, &[1])));
    let mut fetch = fetch();
    fetch.begin(Sequence(10), FIRST, 0).unwrap();
    let old = certified(&server, 9);
    assert!(say(&mut fetch, PEERS[0], named(&old), 1, &storage).is_empty());
    let mut forged = certified(&server, 20);
    forged.certificate.checkpoint.state_root = Digest::ZERO;
    let actions = say(&mut fetch, PEERS[1], named(&forged), 1, &storage);
    assert!(matches!(actions[..], [FetchAction::Refused { peer, .. }] if peer == PEERS[1]));
    assert!(!fetch.has_target());
    let good = certified(&server, 20);
    assert!(say(&mut fetch, PEERS[1], named(&good), 1, &storage).is_empty(), "one answer a round");
    assert!(chosen(&say(&mut fetch, PEERS[2], named(&good), 1, &storage)).is_some());
}

#[test]
fn when_no_peer_serves_a_state_all_are_asked_again_and_its_namer_is_ignored() {
    let (storage, server) = (state(&Rows::new()), state(&many(300, &[7; 100])));
    let mut fetch = fetch_from(&server, &storage);
    let mut actions = fetch.poll(0).unwrap();
    while asked(&actions).is_empty() {
        let mut next = Vec::new();
        for action in actions {
            let FetchAction::Send { to, message: TransferMessage::Request(request) } = action
            else {
                panic!("{action:?}")
            };
            let no = TransferMessage::Unavailable { id: request.id };
            next.extend(say(&mut fetch, to, no, 0, &storage));
        }
        assert!(!next.is_empty(), "three peers are asked one after the other");
        actions = next;
    }
    assert!(!fetch.has_target());
    let newer = certified(&server, 30);
    assert_eq!(chosen(&say(&mut fetch, PEERS[0], named(&newer), 1, &storage)), None);
    assert!(chosen(&say(&mut fetch, PEERS[1], named(&newer), 1, &storage)).is_some());
    let actions = fetch.poll(2).unwrap();
    let fetched = serve_all(&mut fetch, actions, &storage, &server).expect("the newer state");
    assert_eq!(fetched.target.height(), Sequence(30));
}

#[test]
fn a_newer_state_is_searched_where_the_one_under_way_is_too_old() {
    let (storage, server) = (state(&Rows::new()), state(&many(300, &[7; 100])));
    let mut fetch = fetch_from(&server, &storage);
    assert_eq!(asked(&fetch.begin(Sequence(21), FIRST, 1).unwrap()), PEERS);
    let newer = certified(&server, 21);
    assert!(chosen(&say(&mut fetch, PEERS[0], named(&newer), 2, &storage)).is_some());
}

#[test]
fn a_fetch_is_reported_as_unserved_once_most_peers_named_older_states_twice() {
    let storage = state(&Rows::new());
    let old = certified(&storage, 9);
    let mut fetch = fetch();
    fetch.begin(Sequence(10), FIRST, 0).unwrap();
    assert!(say(&mut fetch, PEERS[0], named(&old), 1, &storage).is_empty());
    assert!(say(&mut fetch, PEERS[1], named(&old), 1, &storage).is_empty());
    assert_eq!(asked(&fetch.poll(1_000).unwrap()), PEERS);
    assert!(say(&mut fetch, PEERS[0], named(&old), 1_001, &storage).is_empty());
    let actions = say(&mut fetch, PEERS[1], named(&old), 1_001, &storage);
    assert!(matches!(actions[..], [FetchAction::Unserved(FIRST)]), "{actions:?}");
}

#[test]
fn a_fetch_that_nobody_serves_is_reported_and_goes_on_until_it_is_cancelled() {
    let storage = state(&Rows::new());
    let mut fetch = fetch();
    fetch.begin(Sequence(10), FIRST, 0).unwrap();
    let mut reported = false;
    for second in 1..60 {
        let actions = fetch.poll(second * 1_000).unwrap();
        let unserved = |action: &FetchAction| matches!(action, FetchAction::Unserved(FIRST));
        reported |= actions.iter().any(unserved);
        assert_eq!(asked(&actions), PEERS);
        assert!(second > 2 || !reported, "the fetch is reported as unserved too early");
    }
    assert!(reported);
    fetch.cancel();
    assert!(fetch.is_idle() && fetch.poll(100_000).unwrap().is_empty());
    let target = certified(&storage, 20);
    assert!(say(&mut fetch, PEERS[0], named(&target), 100_000, &storage).is_empty());
}
