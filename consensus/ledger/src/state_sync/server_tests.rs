#![allow(clippy::wildcard_enum_match_arm, reason = "tests pick one kind of message out of many")]

use super::*;
use crate::fixture::ledger_of;
use crate::state_sync::TransferRequest;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::Sequence;

const PEER: ReplicaId = ReplicaId(1);

fn ask<S: Storage>(
    serving: &mut Serving<S>,
    question: &TransferMessage,
    now_ms: u64,
) -> TransferMessage {
    let (answer, frame) = serving.answer(PEER, question, now_ms).unwrap().expect("a question");
    assert_eq!(TransferMessage::decode(&frame).unwrap(), answer);
    answer
}

#[test]
fn a_server_over_its_rate_answers_busy_and_serves_again_soon() {
    let mut serving = Serving::new(ledger_of(3, 1 << 20).reader(), Faults::Byzantine.of(4));
    let blocks = |id| TransferMessage::AskBlocks { id, at: Sequence(3), offset: 0 };
    let state = |id| {
        TransferMessage::Request(TransferRequest { id, height: Sequence(3), wants: Vec::new() })
    };
    let mut answers = 0;
    let busy = loop {
        match ask(&mut serving, &blocks(answers), 1_500) {
            TransferMessage::Blocks { .. } => answers += 1,
            other => break other,
        }
    };
    assert_eq!(busy, TransferMessage::Busy { id: answers });
    let served = usize::try_from(answers).unwrap() << 20;
    let part = SERVED_PER_SECOND_MAX / 3;
    // An answer that begins within the rate is sent whole.
    assert!((part / 4..=part + (1 << 20)).contains(&served), "{answers}");
    let other = serving.answer(ReplicaId(2), &blocks(9), 1_999).unwrap();
    assert!(matches!(other, Some((TransferMessage::Blocks { .. }, _))));
    assert_eq!(ask(&mut serving, &state(7), 1_500), TransferMessage::Busy { id: 7 });
    // `AskTarget` is answered over the rate as well, because that costs next to nothing.
    assert_eq!(
        ask(&mut serving, &TransferMessage::AskTarget, 1_999),
        TransferMessage::Target(None)
    );
    assert!(matches!(ask(&mut serving, &blocks(8), 2_000), TransferMessage::Blocks { .. }));
    assert_eq!(ask(&mut serving, &state(9), 2_000), TransferMessage::Unavailable { id: 9 });
}

#[test]
fn a_server_does_not_reply_to_an_answer() {
    let mut serving = Serving::new(ledger_of(1, 10).reader(), Faults::Byzantine.of(4));
    let answers = [
        TransferMessage::Target(None),
        TransferMessage::Unavailable { id: 1 },
        TransferMessage::Busy { id: 1 },
    ];
    for answer in answers {
        assert_eq!(serving.answer(PEER, &answer, 0).unwrap(), None);
    }
}
