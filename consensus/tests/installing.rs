//! Installing a fetched state: with a kill at every write, and over a ledger that has diverged.

use conclave_consensus::host::{LedgerHost, LedgerOutput, LedgerTask, TransferTask};
use conclave_consensus::server::browse_server::BrowseServer;
use conclave_consensus::server::reads::Reads;
use conclave_crypto::signature::Signed;
use conclave_ledger::blocks::{self, StateAt};
use conclave_ledger::executor::{Executor, Replay};
use conclave_ledger::fixture::{
    Ledger, block, open, open_session, run_with_checkpoint, state, submit,
};
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::state_sync::{StateSync, SyncAction, TransferMessage, serve};
use conclave_ledger::storage::{Durability, Storage, TableReader, WriteBatch};
use conclave_protocol::fixture::{ADMIN, genesis, key};
use conclave_protocol::frames::browse_wire::{Query, Reply};
use conclave_protocol::kv::{Operation, Transaction};
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{
    Checkpoint, CheckpointCertificate, CheckpointVote, SignedRequest,
};
use conclave_protocol::table::Table;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use std::collections::VecDeque;
use std::sync::Arc;

/// Opens a session, then puts 20 keys per block; height 12 is a checkpoint.
fn requests(height: u64) -> Vec<Arc<SignedRequest>> {
    if height == 1 {
        return vec![open_session(ADMIN, 0, None)];
    }
    let put = |i| Operation::Put {
        key: format!("key/{height}/{i}").into_bytes(),
        value: vec![height as u8; 30],
    };
    let then = (0..20).map(put).collect();
    let transaction = Transaction { then, ..Transaction::default() };
    vec![submit(ADMIN, (1, height - 1, height - 2), &transaction)]
}

fn run_to(executor: &mut Ledger, storage: &MemoryStorage, height: u64) -> Option<TransferTarget> {
    let mut target = None;
    for n in executor.height().0 + 1..=height {
        let (executed, done) =
            run_with_checkpoint(executor, storage, block(n, 1000 * n, requests(n)));
        let Some(done) = done else { continue };
        let checkpoint = Checkpoint {
            epoch: Epoch(0),
            height: done.height,
            header: done.header,
            state_root: done.state_root,
        };
        let signatures = (0u8..3)
            .map(|id| {
                let replica = ReplicaId(id.into());
                let vote = CheckpointVote { checkpoint: checkpoint.clone(), replica };
                (replica, Signed::sign(vote, &key(id), &genesis().cluster()).signature)
            })
            .collect();
        let certificate = CheckpointCertificate { checkpoint, signatures };
        target = Some(TransferTarget { header: executed.header, certificate });
    }
    target
}

fn source() -> (MemoryStorage, TransferTarget) {
    let storage = Arc::new(MemoryStorage::new());
    let target = run_to(&mut open(&storage), &storage, 12).unwrap();
    (storage.copy(), target)
}

/// Fetches everything into the staging table.
fn fetch(
    executor: &mut Ledger,
    storage: &MemoryStorage,
    from: &MemoryStorage,
    to: &TransferTarget,
) {
    let now = from.snapshot().unwrap();
    fetch_state(executor, storage, &StateAt { trie: now.clone(), tables: now }, to);
}

fn fetch_state(
    executor: &mut Ledger,
    storage: &MemoryStorage,
    from: &StateAt,
    to: &TransferTarget,
) {
    executor.update_trie_to_tip().unwrap();
    let own = storage.snapshot().unwrap();
    let mut sync = StateSync::begin(to.clone(), own, [ReplicaId(1)]);
    let mut actions: VecDeque<_> = sync.poll(0).unwrap().into();
    while let Some(action) = actions.pop_front() {
        match action {
            SyncAction::Send { to, message: TransferMessage::Request(request) } => {
                let (answer, _) = serve(&*from.trie, &*from.tables, &request).unwrap();
                actions.extend(sync.on_message(to, answer, 0).unwrap());
            }
            SyncAction::Stage(batch) => storage.write(batch, Durability::Buffered).unwrap(),
            SyncAction::Complete => return,
            SyncAction::Send { .. } | SyncAction::Blame { .. } | SyncAction::NeedTarget => {
                panic!("{action:?}")
            }
        }
    }
    panic!("the transfer ended early");
}

/// A ledger two blocks past a checkpoint, in which the whole target is staged.
fn staged(from: &MemoryStorage, target: &TransferTarget) -> MemoryStorage {
    let storage = Arc::new(MemoryStorage::new());
    let mut executor = open(&storage);
    run_to(&mut executor, &storage, 6);
    fetch(&mut executor, &storage, from, target);
    storage.sync().unwrap();
    storage.copy()
}

#[test]
fn an_installed_state_equals_that_of_its_source_and_execution_continues() {
    let (from, target) = source();
    let storage = Arc::new(staged(&from, &target));
    let mut executor = open(&storage);
    assert!(executor.install_staged(&target).unwrap());
    assert_eq!(executor.height(), Sequence(12));
    assert_eq!(state(&storage), state(&from));
    let from = Arc::new(from);
    run_to(&mut open(&from), &from, 16);
    run_to(&mut executor, &storage, 16);
    assert_eq!(state(&storage), state(&from));
    assert!(!executor.install_staged(&target).unwrap(), "the ledger is past this height");
}

#[test]
fn a_restarted_replica_serves_the_state_of_a_checkpoint_at_its_tip() {
    let (from, target) = source();
    let storage = Arc::new(from);
    let mut executor = open(&storage);
    let served = executor.state_to_serve(target.certificate.clone()).unwrap();
    assert_eq!(served.expect("the ledger ends there").0, target);
    run_to(&mut executor, &storage, 13);
    let served = executor.state_to_serve(target.certificate).unwrap();
    assert!(served.is_none(), "the tables are those of block 13");
}

fn crash_only() -> Genesis {
    Genesis { protocol: "raft".to_owned(), ..genesis() }
}

fn open_in(genesis: &Genesis, storage: &Arc<MemoryStorage>) -> Ledger {
    Executor::open(storage.clone(), KeyValueStore, genesis, ReplicaId(0), Arc::new(key(0))).unwrap()
}

/// Two ledgers that end at `height`: one with all blocks, and one that began with the state of block 12.
fn whole_and_transferred(genesis: &Genesis, height: u64) -> [Arc<MemoryStorage>; 2] {
    let [whole, transferred] = [(); 2].map(|()| Arc::new(MemoryStorage::new()));
    let (mut source, mut copy) = (open_in(genesis, &whole), open_in(genesis, &transferred));
    let target = run_to(&mut source, &whole, 12).unwrap();
    fetch(&mut copy, &transferred, &whole, &target);
    assert!(copy.install_staged(&target).unwrap());
    run_to(&mut source, &whole, height);
    run_to(&mut copy, &transferred, height);
    [whole, transferred]
}

/// The state that a replica offers its peers when it starts with this ledger.
fn offered(genesis: &Genesis, storage: &Arc<MemoryStorage>) -> Option<(TransferTarget, StateAt)> {
    let mut host = LedgerHost::<_, _, ()>::new(open_in(genesis, storage), Arc::new(Reads::new(0)));
    host.begin().unwrap();
    while let Some(output) = host.poll().unwrap() {
        if let LedgerOutput::Transfer(TransferTask::Serve(offer)) = output {
            return Some(*offer);
        }
    }
    None
}

#[test]
fn a_replica_without_older_blocks_serves_its_tip_after_a_restart_between_checkpoints() {
    let genesis = crash_only();
    let [whole, server] = whole_and_transferred(&genesis, 14);
    assert!(offered(&genesis, &whole).is_none(), "this one can send all blocks");
    let (target, served) = offered(&genesis, &server).expect("this one cannot");
    assert_eq!(target.height(), Sequence(14));
    let next_checkpoint = |storage| run_to(&mut open_in(&genesis, storage), storage, 16).unwrap();
    let expected = next_checkpoint(&whole);
    assert_eq!(next_checkpoint(&server), expected);

    let receiver = Arc::new(MemoryStorage::new());
    let mut executor = open_in(&genesis, &receiver);
    fetch_state(&mut executor, &receiver, &served, &target);
    assert!(executor.install_staged(&target).unwrap());
    assert_eq!(next_checkpoint(&receiver), expected);
    assert_eq!(state(&receiver), state(&whole));
}

#[test]
fn a_replica_without_older_blocks_serves_its_tip_after_a_restart_during_a_fetch() {
    let genesis = crash_only();
    let [_, server] = whole_and_transferred(&genesis, 12);
    let (before, _) = offered(&genesis, &server).unwrap();
    open_in(&genesis, &server).begin_fetch().unwrap();
    let (after, _) = offered(&genesis, &server).unwrap();
    assert_eq!(after.certificate.checkpoint, before.certificate.checkpoint);
}

#[test]
fn no_unsigned_state_is_offered_where_replicas_may_lie() {
    let [_, server] = whole_and_transferred(&genesis(), 14);
    assert!(offered(&genesis(), &server).is_none());
}

#[test]
fn a_replay_checks_the_root_of_a_state_between_checkpoints() {
    let objection = |genesis: &Genesis, certificate: &CheckpointCertificate| {
        let [whole, _] = whole_and_transferred(genesis, 16);
        let reader = open_in(genesis, &whole).reader();
        let mut replay = Replay::new(MemoryStorage::new(), KeyValueStore, genesis).unwrap();
        (1..=16).find_map(|height| {
            let block = reader.block(Sequence(height)).unwrap().unwrap();
            replay.execute(&block, (height == 14).then_some(certificate)).unwrap()
        })
    };
    let [_, server] = whole_and_transferred(&crash_only(), 14);
    let mut certificate = offered(&crash_only(), &server).unwrap().0.certificate;
    assert_eq!(objection(&crash_only(), &certificate), None);
    assert!(objection(&genesis(), &certificate).unwrap().contains("not a checkpoint"));
    certificate.checkpoint.state_root = certificate.checkpoint.header;
    assert!(objection(&crash_only(), &certificate).unwrap().contains("another state"));
}

#[test]
fn a_kill_at_any_write_of_an_install_leaves_the_old_state_or_leads_to_the_new_one() {
    let (from, target) = source();
    let before = staged(&from, &target);
    let untouched = state(&before);
    let mut resumed = 0;
    for (write, lost) in (0..1000).flat_map(|write| [(write, false), (write, true)]) {
        let storage = Arc::new(before.copy());
        let mut executor = open(&storage);
        storage.fail_at(storage.writes() + write);
        let done = executor.install_staged(&target).is_ok();
        if done {
            break;
        }
        // The process dies; if the power fails too, it also loses unsynced writes.
        storage.crash(if lost { 1 } else { usize::MAX });
        let executor = open(&storage);
        if executor.height() == Sequence(12) {
            assert_eq!(state(&storage), state(&from), "write {write}");
            assert!(storage.scan(Table::Staging, &[], None, 1).unwrap().is_empty());
            resumed += 1;
        } else {
            assert_eq!((executor.height(), state(&storage)), (Sequence(6), untouched.clone()));
        }
    }
    assert!(resumed > 6, "the install takes many writes: {resumed}");
}

#[test]
fn the_parts_of_a_state_that_no_peer_served_are_deleted_once_the_ledger_is_as_high() {
    let (from, target) = source();
    let storage = Arc::new(staged(&from, &target));
    let mut host = LedgerHost::<_, _, ()>::new(open(&storage), Arc::new(Reads::new(0)));
    host.handle(LedgerTask::Fetch(target.height())).unwrap();
    let Some(LedgerOutput::Transfer(TransferTask::Fetch(_, number))) = host.poll().unwrap() else {
        panic!("the transfer is told to fetch")
    };
    let is_staged = |host: &mut LedgerHost<_, _, ()>, height| {
        let mut certificate = target.certificate.clone();
        certificate.checkpoint.height = height;
        host.handle(LedgerTask::Stable(Box::new(certificate))).unwrap();
        while host.poll().unwrap().is_some() {}
        !storage.scan(Table::Staging, &[], None, 1).unwrap().is_empty()
    };
    assert!(is_staged(&mut host, Sequence(6)), "the fetch goes on");
    host.handle(LedgerTask::Unserved(number)).unwrap();
    assert!(is_staged(&mut host, Sequence(6)), "the next fetch may use the parts");
    assert!(is_staged(&mut host, target.height()), "the ledger is not there yet");
    for height in 7..=target.height().0 {
        let committed = block(height, 1000 * height, requests(height));
        host.handle(LedgerTask::Commit(Box::new(committed))).unwrap();
    }
    while host.poll().unwrap().is_some() {}
    assert!(!is_staged(&mut host, target.height()));
}

#[test]
fn installing_a_state_repairs_a_row_that_was_corrupted_unnoticed() {
    let (from, target) = source();
    let storage = Arc::new(MemoryStorage::new());
    let mut executor = open(&storage);
    run_to(&mut executor, &storage, 12);
    let row = storage.scan(Table::Store, &[], None, 1).unwrap().remove(0);
    let mut batch = WriteBatch::default();
    batch.put(Table::Store, row.0, vec![1, 2, 3]);
    storage.write(batch, Durability::Synced).unwrap();
    executor.set_aside(&target.certificate).unwrap();
    fetch(&mut executor, &storage, &from, &target);
    assert!(executor.install_staged(&target).unwrap());
    assert_eq!(state(&storage), state(&from));
    for restarted in [false, true] {
        if restarted {
            executor = open(&storage);
        }
        assert_eq!(executor.diverged(), None, "restarted: {restarted}");
        let next = executor.height().0 + 1;
        run_to(&mut executor, &storage, next);
        assert_eq!(executor.height(), Sequence(next), "it executes again");
    }
}

#[test]
fn a_wrong_block_below_an_installed_state_counts_as_unproven_until_filling_replaces_it() {
    let (from, target) = source();
    let storage = Arc::new(MemoryStorage::new());
    let mut executor = open(&storage);
    run_to(&mut executor, &storage, 5);
    run_with_checkpoint(&mut executor, &storage, block(6, 6000, Vec::new()));
    fetch(&mut executor, &storage, &from, &target);
    assert!(executor.install_staged(&target).unwrap());
    let (mine, theirs) = (executor.reader(), open(&Arc::new(from)).reader());
    let is_right = || mine.block(Sequence(6)).unwrap() == theirs.block(Sequence(6)).unwrap();
    let mut server = BrowseServer::open(mine.clone()).unwrap();
    let headers =
        server.serve(None, &Query::Headers { highest: Sequence(5), limit: 9 }, false).unwrap();
    assert!(
        matches!(headers.reply, Reply::Headers(it) if it.len() == 5),
        "an anchor may prove them"
    );
    let from = conclave_protocol::types::RequestPosition { height: Sequence(5), index: 0 };
    let block = server.serve(None, &Query::Block { from, limit: 1 }, false).unwrap();
    assert!(matches!(block.reply, Reply::Block { .. }));
    let mut attests = |height| {
        let reply =
            server.serve(None, &Query::Attest(vec![Sequence(height)]), false).unwrap().reply;
        reply != Reply::Attest(Vec::new())
    };
    while let Some(height) = mine.missing().unwrap() {
        assert!(!is_right() && blocks::lowest(&*storage).unwrap() > Sequence(6));
        assert!(attests(12) && !attests(6));
        mine.fill(&theirs.block(height).unwrap().unwrap()).unwrap();
    }
    assert!(is_right() && attests(6));
    assert_eq!(blocks::lowest(&*storage).unwrap(), Sequence(1));
}

#[test]
fn a_request_below_a_gap_is_not_answered_again_until_its_block_is_linked() {
    let (from, target) = source();
    let storage = Arc::new(MemoryStorage::new());
    let mut executor = open(&storage);
    run_to(&mut executor, &storage, 5);
    fetch(&mut executor, &storage, &from, &target);
    assert!(executor.install_staged(&target).unwrap());
    let (mine, theirs) = (executor.reader(), open(&Arc::new(from)).reader());
    let is_answered = || mine.lookup(&requests(1)[0]).unwrap().is_some();
    while let Some(height) = mine.missing().unwrap() {
        assert!(!is_answered());
        mine.fill(&theirs.block(height).unwrap().unwrap()).unwrap();
    }
    assert!(is_answered());
}
