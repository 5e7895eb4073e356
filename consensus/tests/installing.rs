//! What hosts and servers do with a state that was fetched.

use conclave_consensus::host::{LedgerHost, LedgerOutput, LedgerTask, TransferTask};
use conclave_consensus::server::browse_server::BrowseServer;
use conclave_consensus::server::reads::Reads;
use conclave_ledger::blocks::{self, StateAt};
use conclave_ledger::executor::Replay;
use conclave_ledger::fixture::transfer::{
    crash_only, fetch, fetch_state, open_in, requests, run_to, source, staged,
    whole_and_transferred,
};
use conclave_ledger::fixture::{block, open, run_with_checkpoint, state};
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::storage::TableReader;
use conclave_protocol::fixture::genesis;
use conclave_protocol::frames::browse_wire::{Query, Reply};
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::CheckpointCertificate;
use conclave_protocol::table::Table;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::Sequence;
use std::sync::Arc;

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
