//! Planned stops and operators' transfers, which some runs have among their other faults.

use super::Plan;
use crate::fault::Fault;
use crate::random::Random;

/// Runs of a thousand with faults that have hand-overs too.
const PERMILLE: u64 = 300;

/// Adds them to some plans. A stop may come before its hand-over has ended, as when an operator loses patience.
pub(super) fn add(plan: &mut Plan) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"handover"));
    if plan.faults.is_empty() || plan.bandwidth.is_some() || !random.chance(PERMILLE) {
        return;
    }
    plan.has_hand_overs = true;
    for _ in 0..random.between(1, 4) {
        let at = random.below(plan.heal_at);
        // The first replicas lead most often.
        let id = random.below(plan.n.into()).min(random.below(plan.n.into())) as u16;
        let fault = match random.below(3) {
            0 => Fault::Transfer { place: None },
            1 => Fault::Transfer { place: Some(id + 1) },
            _ => Fault::Stop { id, down: *random.pick(&[1_000, 100_000, 400_000]) },
        };
        plan.faults.push((at, fault));
    }
    for (at, fault) in plan.faults.clone() {
        if let Fault::Stop { id, .. } = fault {
            let before = at.saturating_sub(*random.pick(&[1, 5_000, 60_000]));
            plan.faults.push((before, Fault::PrepareStop { id }));
        }
    }
    plan.faults.sort_by_key(|(at, _)| *at);
}
