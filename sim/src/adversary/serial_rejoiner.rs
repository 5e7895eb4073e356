//! The serial rejoiner: it claims to have lost its journal as often as it may.
//!
//! Tries: has a Rejoin ordered as often as the cluster allows, each with a new nonce, so that epoch follows epoch, logs
//! are emptied and leaders change, while it votes on in all of them.
//! Stopped by: accepted Rejoins of one replica are an interval apart in ledger time; what is decided at the end of an
//! epoch is certified before the next begins, and requests of voided batches return to the queue.

use super::{Adversary, Attack, Make, TraitorContext};
use conclave_crypto::digest::Digest;
use conclave_engines::pbft::message::Message;
use conclave_protocol::message::Rejoin;
use conclave_protocol::types::Epoch;

pub(super) fn attack() -> Attack {
    Attack {
        name: "serial-rejoiner",
        tries: "has a Rejoin ordered as often as it may",
        make: Make::Replica(|random| {
            let two = random.chance(300);
            Box::new(SerialRejoiner { asked: None, next_ms: 0, two })
        }),
    }
}

struct SerialRejoiner {
    /// The epoch in which it last sent a Rejoin, and the nonce of that.
    asked: Option<(Epoch, Digest)>,
    next_ms: u64,
    /// Sends different nonces to different replicas.
    two: bool,
}

impl Adversary for SerialRejoiner {
    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        if context.now_ms < self.next_ms {
            return;
        }
        self.next_ms = context.now_ms + 50;
        let (epoch, replica) = (context.knows.epoch, context.id);
        let nonce = match self.asked {
            Some((asked, nonce)) if asked == epoch => nonce,
            _ => Digest::from_bytes(context.random.bytes()),
        };
        self.asked = Some((epoch, nonce));
        for to in context.others() {
            let own = self.two && to.0.is_multiple_of(2);
            let nonce = if own { Digest::from_bytes(context.random.bytes()) } else { nonce };
            let rejoin = context.sign(Rejoin { epoch, replica, nonce });
            context.send(to, &Message::Rejoin(rejoin));
        }
    }
}
