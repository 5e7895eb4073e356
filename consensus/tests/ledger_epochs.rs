//! A ledger halts at blocks and ends of epochs that do not fit its own.

use conclave_consensus::host::{LedgerHost, LedgerNews, LedgerOutput, LedgerTask};
use conclave_consensus::server::reads::Reads;
use conclave_engines::request_verifier::RequestVerifier;
use conclave_ledger::fixture::{
    certify, change, checkpoint, committed, open, rejoin, run, run_with_checkpoint,
};
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_protocol::decision::Committed;
use conclave_protocol::fixture::genesis;
use conclave_protocol::message::{Batch, EpochEnd};
use conclave_protocol::types::{Epoch, Sequence};
use std::sync::Arc;

#[test]
fn a_block_of_an_epoch_that_no_block_began_halts_the_ledger() {
    let storage = Arc::new(MemoryStorage::new());
    let mut host = LedgerHost::new(open(&storage), Arc::new(Reads::<u16>::new(0)));
    for (height, epoch) in [(1, 0), (2, 1), (3, 1)] {
        let decided = Committed { epoch: Epoch(epoch), ..committed(height, Batch::null()) };
        host.handle(LedgerTask::Commit(Box::new(decided))).unwrap();
    }
    let outputs: Vec<_> = std::iter::from_fn(|| host.poll().unwrap()).collect();
    let [LedgerOutput::Executed(_), LedgerOutput::News(LedgerNews::Halted(reason))] = &outputs[..]
    else {
        panic!("{outputs:?}")
    };
    assert!(reason.starts_with("block 2 was decided in epoch 1,"), "{reason}");
    assert_eq!(host.executor().height(), Sequence(1));
}

#[test]
fn an_independent_ledger_stores_only_the_end_of_an_epoch_that_fits_its_own_block() {
    let (storage, ending) =
        (Arc::new(MemoryStorage::new()), || change(1, 0, 1000, rejoin(1, 0, 1)));
    let done = run_with_checkpoint(&mut open(&storage), &storage, ending()).1.unwrap();
    let (certificate, next) = (certify(&checkpoint(0, &done)), done.next.unwrap());
    let end =
        EpochEnd { header: next.header, certificate, next: next.membership, batch: next.batch };
    for (own, fits) in [(ending(), true), (committed(1, Batch::null()), false)] {
        let mut executor = open(&Arc::new(MemoryStorage::new()));
        run(&mut executor, own);
        let mut host = LedgerHost::new(executor, Arc::new(Reads::<u16>::new(0)));
        host.make_independent(Arc::new(RequestVerifier::trusting()), genesis().cluster());
        host.handle(LedgerTask::EpochEnds(vec![end.clone()])).unwrap();
        let mut outputs = std::iter::from_fn(|| host.poll().unwrap());
        assert_eq!(
            outputs.any(|it| matches!(it, LedgerOutput::News(LedgerNews::Halted(_)))),
            !fits
        );
        let stored = host.executor().reader().epoch_ends(0, 1).unwrap();
        assert_eq!(stored.len(), usize::from(fits));
    }
}
