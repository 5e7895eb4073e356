//! The exhauster of sequence numbers.
//!
//! Tries: as primary it proposes at the end of the window, with gaps that never fill, or leaves some numbers out; and
//! votes at numbers above the window and at the last one there is (OSDI'99 §4.2: "to prevent a faulty primary from
//! exhausting the space of sequence numbers").
//! Stopped by: only sequences between h and H are accepted; execution waits for the gap, requests wait with it, and their
//! timers change the view, whose NEW-VIEW fills gaps with null batches.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_crypto::digest::Digest;
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_protocol::kind;
use conclave_protocol::types::{ReplicaId, Sequence};

#[derive(Clone, Copy)]
enum Way {
    Highest,
    Gaps,
    Holes,
}

pub(super) fn attack() -> Attack {
    Attack {
        name: "sequence-exhauster",
        tries: "proposes at the end of the window and leaves gaps",
        make: Make::Replica(|random| {
            let way = *random.pick(&[Way::Highest, Way::Gaps, Way::Holes]);
            Box::new(SequenceExhauster { way })
        }),
    }
}

struct SequenceExhauster {
    way: Way,
}

impl Adversary for SequenceExhauster {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        let Message::PrePrepare(proposal) = message else { return SendVerdict::Pass };
        let statement = proposal.vote.statement;
        let sequence = match self.way {
            Way::Highest => context.knows.high,
            Way::Gaps => statement.sequence.plus(statement.sequence.0 % 3),
            Way::Holes if statement.sequence.0.is_multiple_of(3) => return SendVerdict::Drop,
            Way::Holes => return SendVerdict::Pass,
        };
        let (epoch, view, digest) = (statement.epoch, statement.view, statement.digest);
        let vote = context.vote(kind::PRE_PREPARE, epoch, view, sequence, digest);
        let batch = proposal.batch.clone();
        SendVerdict::Instead(vec![Message::PrePrepare(PrePrepare::new(vote, batch))])
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        if !context.random.chance(200) {
            return;
        }
        let (epoch, view, high) = (context.knows.epoch, context.knows.view, context.knows.high);
        let ends = [Sequence(0), context.knows.low, high, high.plus(1), Sequence(u64::MAX)];
        let sequence = *context.random.pick(&ends);
        let digest = Digest::from_bytes(context.random.bytes());
        let prepare = context.vote(kind::PREPARE, epoch, view, sequence, digest);
        let commit = context.vote(kind::COMMIT, epoch, view, sequence, digest);
        context.send_all(&Message::Prepare(prepare));
        context.send_all(&Message::Commit(commit));
    }
}
