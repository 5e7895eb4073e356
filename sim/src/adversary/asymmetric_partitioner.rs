//! The asymmetric partitioner: links that work in one direction.
//!
//! Tries: hears one half of the others and speaks to the other half, and changes the halves every so often. So some
//! take it for alive although it does not hear them, and it acts on messages of some that do not hear it.
//! Stopped by: no rule depends on whether one replica is heard. A request timer runs at every backup, any replica
//! supplies one that is behind, and a quorum decides without it. Links of correct replicas fail in one direction, too:
//! that is a fault of the plan, [`crate::fault::Fault::Partition`].

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_protocol::types::ReplicaId;

pub(super) fn attack() -> Attack {
    Attack {
        name: "asymmetric-partitioner",
        tries: "hears one half of the others and speaks to the other half, by turns",
        make: Make::Replica(|random| {
            Box::new(AsymmetricPartitioner { turn_ms: *random.pick(&[80, 300, 1_000]) })
        }),
    }
}

struct AsymmetricPartitioner {
    turn_ms: u64,
}

impl AsymmetricPartitioner {
    /// Whether it speaks to this replica at present; it hears those to which it does not speak.
    fn speaks_to(&self, context: &TraitorContext<'_>, peer: ReplicaId) -> bool {
        (context.now_ms / self.turn_ms + u64::from(peer.0)).is_multiple_of(2)
    }
}

impl Adversary for AsymmetricPartitioner {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        _: &Message,
    ) -> SendVerdict<Message> {
        if self.speaks_to(context, to) { SendVerdict::Pass } else { SendVerdict::Drop }
    }

    fn receiving(
        &mut self,
        context: &mut TraitorContext<'_>,
        from: ReplicaId,
        _: &[u8],
        _: Option<&Message>,
    ) -> bool {
        !self.speaks_to(context, from)
    }
}
