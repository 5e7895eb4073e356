//! Runs in which at most f replicas lie, and all are independent. None may halt, and each has to catch up by blocks alone.

use super::{Fault, Plan};

/// Takes out of a plan what such a replica cannot overcome without its operator: a damaged ledger, and pruned blocks.
pub(super) fn adapt(plan: &mut Plan) {
    plan.independent = true;
    plan.retentions.clear();
    plan.faults
        .retain(|(_, fault)| !matches!(fault, Fault::FlipBit { .. } | Fault::Miscompute { .. }));
    plan.story.take_if(|(story, _)| {
        story.transfers || crate::story::UNDRAWN.iter().any(|it| it.name == story.name)
    });
    // A client waits for its own replica, which these runs may remove, or keep down while they expect replies.
    if plan.members.is_none() && plan.story.is_none() && plan.bandwidth.is_none() {
        let correct = Vec::from_iter(
            (0..plan.n).filter(|id| plan.traitors.iter().all(|(liar, _)| liar != id)),
        );
        for (client, own) in plan.clients.iter_mut().zip(correct.into_iter().cycle()) {
            client.load.own_replica = Some(own);
        }
    }
}
