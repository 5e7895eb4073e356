//! Two liars that would keep a cluster from changing, or make it depose a correct primary.
//!
//! Tries: the first ignores all consents and pending changes, while it orders everything else. The second
//! gives its own consent to the backups only, whose timers then run for a switch that the primary cannot order.
//! Stopped by: a complete set of consents and a pending change have timers as a request has, and backups send that
//! set to the primary.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_protocol::types::ReplicaId;

pub(super) fn attacks() -> [Attack; 2] {
    [
        Attack {
            name: "change-ignorer",
            tries: "orders requests, and never a switch or a pending change",
            make: Make::Replica(|_| Box::new(Ignorer)),
        },
        Attack {
            name: "consent-splitter",
            tries: "consents to the backups only",
            make: Make::Replica(|_| Box::new(Splitter)),
        },
    ]
}

struct Ignorer;

impl Adversary for Ignorer {
    fn orders_changes(&self) -> bool {
        false
    }

    fn receiving(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        !matches!(message, Some(Message::Consents(_)))
    }
}

struct Splitter;

impl Adversary for Splitter {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        let is_withheld = matches!(message, Message::Consents(_)) && to == context.knows.primary;
        if is_withheld { SendVerdict::Drop } else { SendVerdict::Pass }
    }
}
