//! The spammer of other views.
//!
//! Tries: votes, proposes, suspects and changes views in the view before the present one, the next, the millionth after
//! it and the last possible one, so that others buffer without end, join a view that nobody wants, or forget the one
//! they are in.
//! Stopped by: votes never count in another view; messages of a later view wait in one bounded buffer per peer; a
//! VIEW-CHANGE of one replica counts as its suspicion only, and f+1 of them move nobody beyond the lowest
//! (OSDI'99 §4.5.2).

use super::{Adversary, Attack, Make, TraitorContext, forge};
use conclave_crypto::digest::Digest;
use conclave_engines::byzantine::message::ProgressReport;
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_protocol::kind;
use conclave_protocol::message::Batch;
use conclave_protocol::types::{Sequence, View};
use std::sync::Arc;

pub(super) fn attack() -> Attack {
    Attack {
        name: "view-spammer",
        tries: "votes and changes views in views long gone and far away",
        make: Make::Replica(|_| Box::new(ViewSpammer { ticks: 0 })),
    }
}

/// The votes of its one flood: more than a replica of four may keep of all its peers.
const FLOOD: u64 = 1_500;

struct ViewSpammer {
    ticks: u64,
}

impl Adversary for ViewSpammer {
    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        let (epoch, now) = (context.knows.epoch, context.knows.view.0);
        let above = |views| now.saturating_add(views);
        let views = [now.saturating_sub(1), above(1), above(2), above(1_000_000), u64::MAX];
        let view = View(*context.random.pick(&views));
        let sequence = Sequence(context.knows.low.0 + context.random.between(1, 8));
        let digest = Digest::from_bytes(context.random.bytes());
        self.ticks += 1;
        if self.ticks == 10 {
            let to = context.others()[0];
            for views in 1..=FLOOD {
                let vote = context.vote(kind::COMMIT, epoch, View(above(views)), sequence, digest);
                context.send(to, &Message::Commit(vote));
            }
        }
        let message = match context.random.below(7) {
            0 => Message::Prepare(context.vote(kind::PREPARE, epoch, view, sequence, digest)),
            1 => Message::Commit(context.vote(kind::COMMIT, epoch, view, sequence, digest)),
            2 => {
                let batch = Arc::new(Batch::new(context.wall, true, None, Vec::new()));
                let vote = context.vote(kind::PRE_PREPARE, epoch, view, sequence, batch.digest());
                Message::PrePrepare(PrePrepare::new(vote, batch))
            }
            3 => Message::Suspect { epoch, view },
            4 => {
                let who = (epoch, view, context.id);
                let (key, cluster) = (context.key(), &context.cluster);
                Message::ViewChange(forge::view_change(key, cluster, who, None, Vec::new()))
            }
            5 => {
                let changes = context.others().iter().map(|id| (*id, digest)).collect();
                let (key, cluster) = (context.key(), &context.cluster);
                forge::new_view(key, cluster, epoch, view, changes, Vec::new())
            }
            _ => Message::Status(ProgressReport {
                epoch,
                view,
                active: context.random.chance(500),
                stable: sequence,
                decided: sequence.plus(1_000),
                executed: sequence,
                changes: context.others(),
            }),
        };
        let others = context.others();
        let to = *context.random.pick(&others);
        if context.random.chance(500) {
            context.send(to, &message);
        } else {
            context.send_all(&message);
        }
    }
}
