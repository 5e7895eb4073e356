//! SUSPECT to one replica only, and then silence.
//!
//! Tries: tells one replica, and nobody else, that it wants to leave the view, so that this replica joins and stands
//! alone in the next view; then says nothing, so that those left behind lack a quorum.
//! Stopped by: a replica that sends SUSPECT keeps voting in its view, and only SUSPECTs of a quorum lead to a
//! VIEW-CHANGE, so that one correct replica never leaves a view alone.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_protocol::types::ReplicaId;

/// How long it sends SUSPECTs to one replica, and how long it is silent then, milliseconds.
const PHASES_MS: (u64, u64) = (200, 600);

pub(super) fn attack() -> Attack {
    Attack {
        name: "lone-suspect",
        tries: "suspects a view towards one replica only and then falls silent",
        make: Make::Replica(|_| Box::new(LoneSuspect { turn: 0 })),
    }
}

struct LoneSuspect {
    /// Counts its turns. In each it sends SUSPECTs to another replica.
    turn: u64,
}

impl LoneSuspect {
    fn silent(&mut self, now_ms: u64) -> bool {
        let (speaks, is_silent) = PHASES_MS;
        self.turn = now_ms / (speaks + is_silent);
        now_ms % (speaks + is_silent) >= speaks
    }
}

impl Adversary for LoneSuspect {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        _: &Message,
    ) -> SendVerdict<Message> {
        if self.silent(context.now_ms) { SendVerdict::Drop } else { SendVerdict::Pass }
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        if self.silent(context.now_ms) {
            return;
        }
        let others = context.others();
        let to = others[self.turn as usize % others.len()];
        let suspect = Message::Suspect { epoch: context.knows.epoch, view: context.knows.view };
        context.send(to, &suspect);
    }
}
