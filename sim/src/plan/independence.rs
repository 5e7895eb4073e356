//! The part of a plan in which replicas are independent. At most f lie, so none may halt, and each has to catch up by blocks alone.

use super::Plan;
use crate::random::Random;

/// Makes some replicas independent, and lets most clients demand the word of one.
pub(super) fn add(plan: &mut Plan) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"distrust"));
    let is_correct = |id: &u16| plan.traitors.iter().all(|(liar, _)| liar != id);
    let own = *random.pick(&Vec::from_iter((0..plan.n).filter(is_correct)));
    let permille = *random.pick(&[0, 500, 1_000]);
    plan.independent =
        (0..plan.speeds.len() as u16).filter(|id| *id == own || random.chance(permille)).collect();
    // They need a peer that has kept all blocks.
    let pruner = random.index(plan.n.into());
    for (id, retention) in plan.retentions.iter_mut().enumerate() {
        retention.take_if(|_| id != pruner);
    }
    // Stories and runs with slow links keep replicas down while they expect replies.
    if plan.story.is_none() && plan.bandwidth.is_none() {
        plan.clients
            .iter_mut()
            .for_each(|it| it.load.own_replica = random.chance(700).then_some(own));
    }
}
