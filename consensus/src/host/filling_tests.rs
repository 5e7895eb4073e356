use super::*;
use conclave_ledger::fixture::ledger_of;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::state_sync::{TRANSFER_BYTES_MAX, serve_blocks};
use conclave_protocol::fixture::genesis;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

type Reader = LedgerHandle<MemoryStorage>;

/// The answer of a peer that has this ledger.
fn answer(question: &TransferMessage, ledger: &Reader) -> TransferMessage {
    let TransferMessage::AskBlocks { id, at, offset } = *question else { panic!("{question:?}") };
    serve_blocks(ledger, id, at, offset).unwrap().0
}

fn filling(ledger: &Reader, check: CertificateCheck) -> GapFiller<MemoryStorage> {
    let mut filling = GapFiller::new(ledger.clone(), genesis().membership, check);
    (0..3).for_each(|peer| filling.add_peer(ReplicaId(peer)));
    filling
}

#[test]
fn a_peer_that_sends_a_block_without_a_valid_certificate_is_not_asked_again() {
    let ledger = ledger_of(5, 10).reader();
    let wrong = Arc::new(AtomicU64::new(3));
    let liar = wrong.clone();
    let check: CertificateCheck = Box::new(move |members, committed| {
        assert_eq!(members, &genesis().membership);
        let proven = committed.sequence.0 != liar.load(Ordering::Relaxed);
        if proven { Ok(()) } else { Err("no quorum".to_owned()) }
    });
    let mut filling = filling(&ledger, check);
    assert_eq!(filling.stored(Some(Sequence(5)), true, 0), None);
    let (first, question) = filling.poll(1_000).expect("a question");
    let found = filling.on_message(first, answer(&question, &ledger), 1_000).unwrap();
    assert_eq!(found, Filled::Refused("no quorum".to_owned()), "one of five is not certified");
    wrong.store(0, Ordering::Relaxed);
    let (second, question) = filling.poll(1_000).expect("another peer at once");
    assert_ne!(first, second);
    let found = filling.on_message(second, answer(&question, &ledger), 1_000).unwrap();
    let Filled::Blocks(blocks) = found else { panic!("{found:?}") };
    assert_eq!(blocks.len(), 5);
    assert!(filling.poll(1_000_000).is_none(), "before they are stored nothing more is asked");
    assert_eq!(filling.stored(Some(Sequence(5)), false, 2_000), Some(second));
    let (third, _) = filling.poll(3_000).expect("the peer that is left");
    assert_eq!(third, ReplicaId(3 - first.0 - second.0));
}

#[test]
fn no_blocks_are_asked_for_while_a_state_is_fetched_and_late_ones_are_dropped() {
    let ledger = ledger_of(5, 10).reader();
    let mut filling = filling(&ledger, Box::new(|_, _| Ok(())));
    assert!(filling.poll(0).is_none(), "nothing is missing");
    assert_eq!(filling.stored(Some(Sequence(5)), true, 0), None);
    let (peer, question) = filling.poll(1_000).expect("a question");
    filling.suspend();
    assert_eq!(filling.missing(), None);
    assert!(filling.poll(1_000_000).is_none());
    let late = filling.on_message(peer, answer(&question, &ledger), 1_000_000).unwrap();
    assert_eq!(late, Filled::Nothing);
}

#[test]
fn filling_pauses_only_while_the_ledger_executes_blocks() {
    let (peers, ledger) = (ledger_of(5, 10).reader(), ledger_of(7, 10).reader());
    let mut filling = filling(&ledger, Box::new(|_, _| Ok(())));
    filling.stored(Some(Sequence(5)), true, 0);
    let mut pauses_at = |now_ms| {
        let (peer, question) = filling.poll(now_ms).expect("a question");
        filling.on_message(peer, answer(&question, &peers), now_ms).unwrap();
        filling.stored(Some(Sequence(5)), true, now_ms);
        filling.poll(now_ms).is_none()
    };
    assert!(pauses_at(1_000), "the ledger has grown");
    assert!(!pauses_at(2_000));
}

/// If the replica's own link is the slow one, every further request would bring another copy over it.
#[test]
fn no_second_peer_is_asked_while_a_full_reply_crosses_a_link_of_one_megabit() {
    let ledger = ledger_of(5, 10).reader();
    let mut filling = filling(&ledger, Box::new(|_, _| Ok(())));
    filling.stored(Some(Sequence(5)), true, 0);
    let (first, _) = filling.poll(1_000).expect("a question");
    let arrival_ms = 1_000 + TRANSFER_BYTES_MAX as u64 * 8 / 1_000;
    for now_ms in (1_000..=arrival_ms).step_by(50) {
        assert_eq!(filling.poll(now_ms), None, "at {now_ms} ms");
    }
    let (second, _) = filling.poll(2 * arrival_ms).expect("a silent peer is not awaited for ever");
    assert_ne!(first, second);
}

#[test]
fn blocks_are_unavailable_once_all_peers_were_silent_although_one_is_asked_again() {
    let ledger = ledger_of(5, 10).reader();
    let mut filling = filling(&ledger, Box::new(|_, _| Ok(())));
    filling.stored(Some(Sequence(5)), true, 0);
    for (turn, unavailable) in (1..).zip([None, None, None, Some(Sequence(5))]) {
        assert!(filling.poll(turn * PATIENCE_MS).is_some());
        assert_eq!(filling.unavailable(), unavailable, "in turn {turn}");
    }
}
