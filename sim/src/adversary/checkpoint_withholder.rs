//! The withholder of checkpoints.
//!
//! Tries: takes part in everything but sends no CHECKPOINT, or sends them to one replica only, so that the window fills
//! and the others cannot truncate their logs.
//! Stopped by: any quorum makes a checkpoint stable (OSDI'99 §4.3), and the correct replicas are one.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_protocol::types::ReplicaId;

pub(super) fn attack() -> Attack {
    Attack {
        name: "checkpoint-withholder",
        tries: "never sends a CHECKPOINT, or to one replica only",
        make: Make::Replica(|random| {
            Box::new(CheckpointWithholder { one: random.chance(500), stable: random.chance(500) })
        }),
    }
}

struct CheckpointWithholder {
    /// Sends its CHECKPOINTs to one replica.
    one: bool,
    /// Withholds the certificates of stable checkpoints, too.
    stable: bool,
}

impl Adversary for CheckpointWithholder {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        let spared = self.one && context.others().first() == Some(&to);
        match message {
            Message::Checkpoint(_) if !spared => SendVerdict::Drop,
            Message::Stable(_) if self.stable => SendVerdict::Drop,
            _ => SendVerdict::Pass,
        }
    }
}
