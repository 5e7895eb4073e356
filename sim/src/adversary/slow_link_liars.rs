//! Liars that pretend to be on a slow link.
//!
//! Tries: the dripper stays connected as a leader, and lets each proposal arrive so slowly that it never ends in time. If
//! timers paused while bytes arrive, it would lead for ever; if each failure raised the timeout, every later crash would
//! cost minutes. The withholder acknowledges nothing, so that the others consider all their frames to it still in flight.
//! The forwarder gives a large request to all replicas but the leader, so that they blame the leader for it.
//! Stopped by: bytes earn only the time of the largest waiting request, and the learned timeout doubles only after f+1 different leaders have failed.
//! A frame in flight holds up only its copies to the same peer, and a leader waits for a quorum's acknowledgements at most.
//! A replica reminds the leader of a large request before it blames it.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_protocol::message::SignedRequest;
use conclave_protocol::size::LARGE_BYTES;
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;

/// A dripped proposal takes this many view-change timeouts.
const DRIP_TIMEOUTS: u64 = 40;

/// The forwarder tries this often, since each try costs the links as much as a client's write.
const FORWARDS: u64 = 4;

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
        Attack {
            name: "large-forwarder",
            tries: "forwards a large request to all replicas but the leader",
            make: Make::Replica(|_| Box::new(LargeForwarder::default())),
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
    ) -> SendVerdict<Message> {
        if !matches!(message, Message::PrePrepare(_)) {
            return SendVerdict::Pass;
        }
        let after_ms = DRIP_TIMEOUTS * context.genesis.limits.view_change_timeout_ms;
        context.send_later(to, message, after_ms);
        SendVerdict::Drop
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

#[derive(Default)]
struct LargeForwarder {
    request: Option<Arc<SignedRequest>>,
    forwards: u64,
    next_ms: u64,
}

impl Adversary for LargeForwarder {
    fn receiving(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        if let Some(Message::PrePrepare(proposal)) = message {
            let large = proposal.batch.requests.iter().find(|it| it.wire_bytes() > LARGE_BYTES);
            self.request = self.request.take().or(large.cloned());
        }
        true
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        let is_due = self.forwards < FORWARDS && context.now_ms >= self.next_ms;
        let Some(request) = self.request.as_ref().filter(|_| is_due) else { return };
        self.forwards += 1;
        self.next_ms = context.now_ms + 2 * context.genesis.limits.view_change_timeout_ms;
        let leader = context.knows.primary;
        for to in context.others().into_iter().filter(|id| *id != leader) {
            context.send(to, &Message::Forward(vec![Arc::clone(request)]));
        }
    }
}
