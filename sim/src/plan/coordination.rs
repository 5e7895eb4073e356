//! The part of a plan in which clients use calls, reads at a revision, watches, leases and locks.

use super::{Attackers, Options, Plan};
use crate::adversary;
use crate::client::coordination::CoordinationPlan;
use crate::fault::Fault;
use crate::random::Random;

/// Faults that are to meet the votes on leases last this long, microseconds. The first votes come after three seconds.
const VOTES_UNTIL: u64 = 4_500_000;

/// Lets the clients of a plan coordinate.
pub(super) fn add(plan: &mut Plan, options: &Options) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"watches."));
    // The recorded seeds of fixed bugs depend on this.
    random.draw();
    if options.attackers == Attackers::Random {
        arm(&mut random, plan);
    }
    let is_about_votes = attacks(plan).any(|name| name.starts_with("lease-"));
    let leases = random.chance(if options.wish.is_some() { 700 } else { 400 }) || is_about_votes;
    if leases && random.chance(500) && !plan.faults.is_empty() {
        let until = plan.heal_at.max(VOTES_UNTIL);
        plan.faults.iter_mut().for_each(|(at, _)| *at = *at * until / plan.heal_at);
        plan.heal_at = until;
    }
    if !plan.faults.is_empty() && random.chance(400) {
        hold_back(&mut random, plan);
    }
    // A process that ends with its last request could hold no lease and no watch, and a token needs receipts.
    for habit in &mut plan.clients {
        (habit.life, habit.load.skips_signatures) = (u64::MAX, false);
    }
    let is_calm = plan.faults.is_empty()
        && plan.conditions.are_fair()
        && plan.story.is_none()
        && plan.hostile.is_empty()
        && !plan.hasty
        && options.application.is_none()
        && plan.members.as_ref().is_some_and(|members| members.wishes.is_empty())
        && attacks(plan).all(attacks_it);
    let (steps, compacts) = (random.between(10, 30), random.chance(500));
    let pause = 2 * plan.heal_at / steps;
    let lossy_until = if !plan.faults.is_empty() && random.chance(400) { plan.heal_at } else { 0 };
    plan.coordination =
        Some(CoordinationPlan { steps, pause, leases, compacts, lossy_until, is_calm, random });
}

/// Lets most liars attack coordination too, or nothing else.
fn arm(random: &mut Random, plan: &mut Plan) {
    let of_coordination = adversary::of_coordination();
    for (_, attacks) in &mut plan.traitors {
        if random.chance(300) {
            attacks.clear();
        }
        while attacks.is_empty() || random.chance(600) {
            attacks.insert(0, random.pick(&of_coordination).name);
        }
    }
}

/// Slows the links from all replicas to one, which clients then reach long before it has heard of a block.
fn hold_back(random: &mut Random, plan: &mut Plan) {
    let (to, at) = (random.index(plan.n.into()), random.below(plan.heal_at / 2));
    let by = *random.pick(&[50_000, 200_000]);
    let others = (0..plan.n.into()).filter(|from| *from != to);
    plan.faults.extend(others.map(|from| (at, Fault::SlowLink { from, to, by })));
    plan.faults.sort_by_key(|(at, _)| *at);
}

/// The attacks of all replicas, spare ones included.
fn attacks(plan: &Plan) -> impl Iterator<Item = &'static str> {
    let joiners = plan.members.iter().flat_map(|members| &members.spares);
    plan.traitors.iter().map(|(_, attacks)| attacks).chain(joiners).flatten().copied()
}

pub(super) fn attacks_it(name: &str) -> bool {
    adversary::of_coordination().iter().any(|attack| attack.name == name)
}
