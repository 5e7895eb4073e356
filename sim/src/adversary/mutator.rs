//! The mutator: what an honest replica would say, a little wrong and well signed.
//!
//! Tries: changes a view, a sequence or an epoch by one, swaps a digest, and signs the result with its own key, in any
//! message at any time (the small-scope hypothesis, Jackson, "Software Abstractions", 2006: most mistakes show in small
//! counterexamples).
//! Stopped by: whichever rule the changed field belongs to; this attack looks for the one that is missing.

use super::forge::beside;
use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_crypto::digest::Digest;
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_protocol::kind;
use conclave_protocol::statements::certificate::Vote;
use conclave_protocol::statements::view_change::Sealed;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};
use std::sync::Arc;

pub(super) fn attack() -> Attack {
    Attack {
        name: "mutator",
        tries: "changes a view, sequence, epoch or digest a little and signs it again",
        make: Make::Replica(|random| Box::new(Mutator { permille: random.between(50, 600) })),
    }
}

struct Mutator {
    permille: u64,
}

fn mutated(context: &mut TraitorContext<'_>, kind: u8, vote: &Vote) -> Vote {
    let other = beside(context.random, vote.statement);
    context.vote(kind, other.epoch, other.view, other.sequence, other.digest)
}

/// One less, the same, or one more.
fn near(context: &mut TraitorContext<'_>, number: u64) -> u64 {
    number.saturating_add(context.random.below(3)).saturating_sub(1)
}

/// Changes a message that has no signature.
fn mutated_word(context: &mut TraitorContext<'_>, message: &Message) -> Option<Message> {
    Some(match message {
        Message::Suspect { epoch, view } => {
            Message::Suspect { epoch: *epoch, view: View(near(context, view.0)) }
        }
        Message::Status(report) => {
            let mut report = report.clone();
            report.decided = Sequence(near(context, report.decided.0));
            report.view = View(near(context, report.view.0));
            report.stable = Sequence(near(context, report.stable.0));
            Message::Status(report)
        }
        Message::FetchBatch { sequence, digest } => {
            Message::FetchBatch { sequence: Sequence(near(context, sequence.0)), digest: *digest }
        }
        Message::Body { sequence, batch } => Message::Body {
            sequence: Sequence(near(context, sequence.0)),
            batch: Arc::clone(batch),
        },
        _ => return None,
    })
}

impl Adversary for Mutator {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        if !context.random.chance(self.permille) {
            return SendVerdict::Pass;
        }
        let changed = match message {
            Message::PrePrepare(proposal) => {
                let vote = mutated(context, kind::PRE_PREPARE, &proposal.vote);
                Message::PrePrepare(PrePrepare::new(vote, Arc::clone(&proposal.batch)))
            }
            Message::Prepare(vote) => Message::Prepare(mutated(context, kind::PREPARE, vote)),
            Message::Commit(vote) => Message::Commit(mutated(context, kind::COMMIT, vote)),
            Message::Checkpoint(signed) if signed.value.replica == context.id => {
                let mut vote = signed.value.clone();
                match context.random.below(3) {
                    0 => vote.checkpoint.height = Sequence(near(context, vote.checkpoint.height.0)),
                    1 => vote.checkpoint.epoch = Epoch(near(context, vote.checkpoint.epoch.0)),
                    _ => vote.checkpoint.state_root = Digest::ZERO,
                }
                Message::Checkpoint(context.sign(vote))
            }
            Message::ViewChange(sealed) if sealed.value().replica == context.id => {
                let mut value = sealed.value().clone();
                match context.random.below(4) {
                    0 => value.view = View(near(context, value.view.0)),
                    1 => value.stable = Sequence(near(context, value.stable.0)),
                    2 => value.epoch = Epoch(near(context, value.epoch.0)),
                    _ => {
                        value.prepared.pop();
                    }
                }
                Message::ViewChange(Arc::new(Sealed::new(context.sign(value))))
            }
            Message::NewView(sealed) => {
                let mut value = sealed.value().clone();
                match context.random.below(3) {
                    0 => value.view = View(near(context, value.view.0)),
                    1 => value.epoch = Epoch(near(context, value.epoch.0)),
                    _ => value.changes.reverse(),
                }
                Message::NewView(Arc::new(Sealed::new(context.sign(value))))
            }
            Message::Rejoin(signed) => {
                let mut value = signed.value.clone();
                value.epoch = Epoch(near(context, value.epoch.0));
                Message::Rejoin(context.sign(value))
            }
            _ => match mutated_word(context, message) {
                Some(changed) => changed,
                None => return SendVerdict::Pass,
            },
        };
        if context.random.chance(300) {
            return SendVerdict::Instead(vec![changed, message.clone()]);
        }
        SendVerdict::Instead(vec![changed])
    }
}
