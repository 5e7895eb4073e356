//! Liars that pretend to be on a slow link.
//!
//! Tries: the dripper stays connected as a leader, and lets each proposal arrive so slowly that it never ends in time. If
//! timers paused while bytes arrive, it would lead for ever; if each failure raised the timeout, every later crash would
//! cost minutes. The withholder acknowledges nothing, so that others take all their frames to it for still in flight.
//! Stopped by: no timer looks at moving bytes, and the learned timeout doubles only after f+1 different leaders have failed.
//! A frame in flight holds up only its copies to the same peer, and a leader waits for a quorum's acknowledgements at most.

use super::{Adversary, Attack, Make, TraitorContext, Verdict};
use conclave_consensus::agreement::pbft::message::Message;
use conclave_consensus::common::types::ReplicaId;

/// A dripped proposal takes this many view-change timeouts.
const DRIP_TIMEOUTS: u64 = 40;

pub(super) fn attacks() -> Vec<Attack> {
    vec![
        Attack {
            name: "dripper",
            tries: "leads, and lets each proposal take forty timeouts to arrive",
            make: Make::Replica(|_| Box::new(Dripper)),
        },
        Attack {
            name: "withholder",
            tries: "acknowledges no frame, and drops the proposals that it receives",
            make: Make::Replica(|_| Box::new(Withholder)),
        },
    ]
}

struct Dripper;

impl Adversary for Dripper {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> Verdict<Message> {
        if !matches!(message, Message::PrePrepare(_)) {
            return Verdict::Pass;
        }
        let after_ms = DRIP_TIMEOUTS * context.genesis.limits.view_change_timeout_ms;
        context.send_later(to, message, after_ms);
        Verdict::Drop
    }
}

struct Withholder;

impl Adversary for Withholder {
    fn receiving(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        !matches!(message, Some(Message::PrePrepare(_)))
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        context.withhold_acknowledgements();
    }
}
