//! The pipeliner of changes: as primary it proposes one change after the other, all of which are refused, and nothing
//! else.
//!
//! Tries: has one Rejoin accepted, so that its next ones are refused for an interval, and suspects every other primary.
//! While it leads, each backup always waits for its own ledger to execute a change, and has decided batches above it.
//! If a replica in that state took itself for one that is behind, no request timer would run, and nothing would ever be
//! ordered.
//! Stopped by: the clock of request timers runs while a replica waits for a change to be executed.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::signature::Signed;
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_protocol::kind;
use conclave_protocol::message::{Batch, BatchChange, Rejoin};
use conclave_protocol::statements::view_change::NewView;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};
use std::sync::Arc;

/// Its name: a plan leaves a long interval between the Rejoins of one replica where it takes part.
pub(crate) const NAME: &str = "change-pipeliner";

pub(super) fn attack() -> Attack {
    Attack {
        name: NAME,
        tries: "leads, and proposes refused changes without end and nothing else",
        make: Make::Replica(|_| Box::new(ChangePipeliner::default())),
    }
}

/// Changes that it proposes ahead of the last decided batch.
const AHEAD: u64 = 8;

/// Time between two Rejoins or SUSPECTs, milliseconds.
const PAUSE_MS: u64 = 20;

#[derive(Default)]
struct ChangePipeliner {
    next_ms: u64,
    /// The view that it leads, and the last slot that it proposed for.
    proposed: Option<(Epoch, View, Sequence)>,
}

fn rejoin(context: &TraitorContext<'_>) -> Signed<Rejoin> {
    let (epoch, replica) = (context.knows.epoch, context.id);
    let nonce: Digest = digest("pipelined", &[&epoch.0.to_le_bytes()]);
    context.sign(Rejoin { epoch, replica, nonce })
}

impl ChangePipeliner {
    fn propose(&mut self, context: &mut TraitorContext<'_>) {
        let (epoch, view) = (context.knows.epoch, context.knows.view);
        let decided = context.knows.decided;
        let last = self.proposed.filter(|(of, led, _)| (*of, *led) == (epoch, view));
        if last.is_none() && view > View(0) {
            // Its NEW-VIEW has not been sent yet, and may have proposals for these slots.
            return;
        }
        let first = last.map_or(decided, |(.., last)| last.max(decided)).next();
        let end = decided.plus(AHEAD).min(context.knows.high);
        for sequence in (first.0..=end.0).map(Sequence) {
            let change = Some(BatchChange::Rejoin(rejoin(context)));
            let batch = Arc::new(Batch::new(context.wall, true, change, Vec::new()));
            let vote = context.vote(kind::PRE_PREPARE, epoch, view, sequence, batch.digest());
            context.send_all(&Message::PrePrepare(PrePrepare::new(vote, batch)));
            self.proposed = Some((epoch, view, sequence));
        }
    }
}

impl Adversary for ChangePipeliner {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        if let Message::NewView(message) = message {
            let NewView { epoch, view, proposals, .. } = message.value();
            let last = proposals.last().map_or(Sequence(0), |vote| vote.statement.sequence);
            self.proposed = Some((*epoch, *view, last));
        }
        // With the proposals of the honest half it would have signed two for one slot, which is evidence.
        let honest = matches!(message, Message::PrePrepare(_) | Message::Proposed(_));
        if context.is_primary() && honest { SendVerdict::Drop } else { SendVerdict::Pass }
    }

    fn receiving(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        _: &[u8],
        _: Option<&Message>,
    ) -> bool {
        // It does not wait for the next tick, since by then the others would have executed all its changes.
        if context.is_primary() && context.knows.epoch > Epoch(0) {
            self.propose(context);
        }
        true
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        if context.is_primary() {
            return self.propose(context);
        }
        if context.now_ms < self.next_ms {
            return;
        }
        self.next_ms = context.now_ms + PAUSE_MS;
        let (epoch, view) = (context.knows.epoch, context.knows.view);
        if epoch == Epoch(0) {
            let message = Message::Rejoin(rejoin(context));
            context.send_all(&message);
        } else {
            context.send_all(&Message::Suspect { epoch, view });
        }
    }
}
