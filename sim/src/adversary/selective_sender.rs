//! The selective sender: exactly a quorum hears it.
//!
//! Tries: speaks to the fewest replicas that make a quorum with it, and leaves f correct ones out, which fall behind, ask
//! for everything, and suspect a primary with which all others are content.
//! Stopped by: a replica that learns from a STATUS that another is behind sends it what is missing, batches are fetched
//! from any replica that names them, and SUSPECTs of f or fewer never change a view.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_protocol::types::ReplicaId;

pub(super) fn attack() -> Attack {
    Attack {
        name: "selective-sender",
        tries: "speaks to exactly a quorum and isolates f correct replicas",
        make: Make::Replica(|random| {
            let (turns, heartbeats) = (random.chance(500), random.chance(500));
            Box::new(SelectiveSender { turns, heartbeats })
        }),
    }
}

struct SelectiveSender {
    /// Leaves out different replicas in each view.
    turns: bool,
    /// Sends its STATUS also to those that it leaves out.
    heartbeats: bool,
}

impl Adversary for SelectiveSender {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        let others = context.others();
        let first = if self.turns { context.knows.view.0 as usize } else { 0 };
        let heard_by = context.knows.membership.sizes().quorum() - 1;
        let hears =
            others.iter().cycle().skip(first % others.len()).take(heard_by).any(|id| *id == to);
        if hears || self.heartbeats && matches!(message, Message::Status(_)) {
            SendVerdict::Pass
        } else {
            SendVerdict::Drop
        }
    }
}
