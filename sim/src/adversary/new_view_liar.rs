//! The liar of new views: a NEW-VIEW that does not follow from its VIEW-CHANGEs.
//!
//! Tries: as the new primary it leaves a prepared batch out of O, swaps it for another or for a null batch, names too few
//! VIEW-CHANGEs or one of them twice, uses them for its next turn, withholds the NEW-VIEW from some, or sends two different ones.
//! Stopped by: every backup recomputes O from the VIEW-CHANGEs that V names (OSDI'99 §4.4) and refuses another one; a
//! backup that refuses a NEW-VIEW or waits for it in vain asks for the next view; a NEW-VIEW that does not follow from
//! its V, and two for one view, are evidence.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_crypto::digest::{Digest, digest};
use conclave_engines::pbft::message::Message;
use conclave_protocol::kind;
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::statements::view_change::{NewView, Sealed};
use conclave_protocol::types::{ReplicaId, Sequence};
use std::sync::Arc;

#[derive(Clone, Copy)]
enum Lie {
    LeavesOut,
    Swaps,
    Nulls,
    Adds,
    TooFew,
    Twice,
    FalseNames,
    Withholds,
    TwoForOneView,
    NextTurn,
}

pub(super) fn attack() -> Attack {
    Attack {
        name: "new-view-liar",
        tries: "leads into views with a NEW-VIEW that does not follow, or that some never get",
        make: Make::Replica(|random| {
            let lies = [
                Lie::LeavesOut,
                Lie::Swaps,
                Lie::Nulls,
                Lie::Adds,
                Lie::TooFew,
                Lie::Twice,
                Lie::FalseNames,
                Lie::Withholds,
                Lie::TwoForOneView,
                Lie::NextTurn,
            ];
            Box::new(NewViewLiar { lie: *random.pick(&lies), impatient: random.chance(500) })
        }),
    }
}

struct NewViewLiar {
    lie: Lie,
    /// Asks for the next view again and again, so that its turn comes.
    impatient: bool,
}

impl NewViewLiar {
    fn tell(&self, context: &TraitorContext<'_>, truth: &NewView) -> NewView {
        let mut lie = truth.clone();
        let (epoch, view) = (truth.epoch, truth.view);
        let propose =
            |sequence, digest| context.vote(kind::PRE_PREPARE, epoch, view, sequence, digest);
        let made_up = digest("made up", &[&view.0.to_le_bytes()]);
        match self.lie {
            Lie::LeavesOut => {
                lie.proposals.pop();
            }
            Lie::Swaps | Lie::TwoForOneView => {
                if let Some(last) = lie.proposals.last_mut() {
                    *last = propose(last.statement.sequence, made_up);
                }
            }
            Lie::Nulls => {
                for vote in &mut lie.proposals {
                    *vote = propose(vote.statement.sequence, Batch::null().digest());
                }
            }
            Lie::Adds => {
                let last = lie.proposals.last().map(|vote| vote.statement.sequence);
                let next = last.unwrap_or(context.knows.low).plus(1);
                lie.proposals.push(propose(Sequence(next.0), made_up));
            }
            Lie::TooFew => {
                lie.changes.pop();
            }
            Lie::Twice => {
                if let Some(first) = lie.changes.first().copied()
                    && let Some(last) = lie.changes.last_mut()
                {
                    *last = first;
                }
            }
            Lie::FalseNames => {
                for (_, name) in &mut lie.changes {
                    *name = Digest::ZERO;
                }
            }
            Lie::NextTurn => {
                lie.view = view.plus(context.knows.membership.members.len() as u64);
                for vote in &mut lie.proposals {
                    let Statement { sequence, digest, .. } = vote.statement;
                    *vote = context.vote(kind::PRE_PREPARE, epoch, lie.view, sequence, digest);
                }
            }
            Lie::Withholds => {}
        }
        lie
    }
}

impl Adversary for NewViewLiar {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        let Message::NewView(sealed) = message else { return SendVerdict::Pass };
        let own = conclave_protocol::statements::prepared::primary(
            &context.knows.membership,
            sealed.value().view,
        );
        if own != context.id {
            return SendVerdict::Pass;
        }
        let spared = !to.0.is_multiple_of(2);
        match self.lie {
            Lie::Withholds if spared => return SendVerdict::Drop,
            Lie::Withholds => return SendVerdict::Pass,
            Lie::TwoForOneView if spared => return SendVerdict::Pass,
            _ => {}
        }
        let lie = self.tell(context, sealed.value());
        let sealed = Sealed::new(context.sign(lie));
        SendVerdict::Instead(vec![Message::NewView(Arc::new(sealed))])
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        if self.impatient && !context.is_primary() && context.random.chance(100) {
            let suspect = Message::Suspect { epoch: context.knows.epoch, view: context.knows.view };
            context.send_all(&suspect);
        }
    }
}
