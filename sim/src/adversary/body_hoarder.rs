//! The hoarder of bodies: a certificate for a batch that hardly anybody has.
//!
//! Tries: as primary it sends a batch to just enough backups that it prepares, withholds COMMITs, and never sends the
//! body to anybody else. Then it names the certificate in its VIEW-CHANGE, so that the next primary has to propose a
//! batch that it cannot get.
//! Stopped by: a prepared certificate holds a quorum's votes, so that f+1 correct replicas have the body, and each of
//! them serves it; a replica fetches the batches of a NEW-VIEW from those that voted for them.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_protocol::types::ReplicaId;

pub(super) fn attack() -> Attack {
    Attack {
        name: "body-hoarder",
        tries: "lets batches prepare that the others cannot get",
        make: Make::Replica(|random| {
            Box::new(BodyHoarder { turns: random.chance(500), suspects: random.chance(500) })
        }),
    }
}

struct BodyHoarder {
    /// Sends its batches to a different group of replicas in each view.
    turns: bool,
    /// Asks for the next view, in which its certificate is to be chosen.
    suspects: bool,
}

impl Adversary for BodyHoarder {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        match message {
            Message::PrePrepare(_) => {
                let others = context.others();
                let first = if self.turns { context.knows.view.0 as usize } else { 0 };
                let enough = context.knows.membership.sizes().quorum() - 1;
                let sees = others.iter().cycle().skip(first % others.len()).take(enough);
                if sees.into_iter().any(|id| *id == to) {
                    SendVerdict::Pass
                } else {
                    SendVerdict::Drop
                }
            }
            Message::Commit(_) | Message::Body { .. } | Message::Decided(_) => SendVerdict::Drop,
            _ => SendVerdict::Pass,
        }
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        if self.suspects && context.is_primary() && context.random.chance(50) {
            let suspect = Message::Suspect { epoch: context.knows.epoch, view: context.knows.view };
            context.send_all(&suspect);
        }
    }
}
