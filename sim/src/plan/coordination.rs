//! The part of a plan in which clients use calls, reads at a revision, watches, leases and locks.
//!
//! It is drawn from a generator of its own, so that the other seeds stay as they are.

use super::{Attackers, Fault, Options, Plan, StoryChoice};
use crate::adversary;
use crate::random::Random;

/// Seeds of a thousand that coordinate, among those whose cluster switches its version.
const PERMILLE: u64 = 300;

/// Faults that are to meet the votes on leases last this long, microseconds. The first votes come after three seconds.
const VOTES_UNTIL: u64 = 4_500_000;

/// Whether clients use revisions, watches and leases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Coordination {
    /// The seed decides; in about one run of ten they do
    #[default]
    Random,
    /// In every run; the cluster switches its version even if its members never change
    Always,
    /// In no run
    Never,
}

/// Everything that a seed decides about coordination.
#[derive(Clone, Debug)]
pub struct CoordinationPlan {
    /// The steps of each client before the faults end.
    pub steps: u64,
    /// The longest time between two steps, microseconds.
    pub pause: u64,
    /// Whether clients take leases and locks.
    pub leases: bool,
    /// Whether they compact.
    pub compacts: bool,
    /// Until this time every second frame that a client sends about a feed is lost, as at a replica whose queue is
    /// full; microseconds.
    pub lossy_until: u64,
    /// Whether links and disks work, and no attacker disturbs agreement.
    pub is_calm: bool,
    /// The clients' source of random numbers.
    pub random: Random,
}

impl Coordination {
    /// The command-line arguments that ask for this.
    #[must_use]
    pub fn arguments(self) -> &'static str {
        match self {
            Self::Random => "",
            Self::Always => " --coordination always",
            Self::Never => " --coordination never",
        }
    }
}

/// Whether the options ask for coordination, or for an attack on it.
pub(super) fn is_asked(options: &Options) -> bool {
    let is_attacked = matches!(&options.attackers, Attackers::Named(name) if attacks_it(name));
    options.coordination == Coordination::Always
        || (options.coordination == Coordination::Random && is_attacked)
}

/// Lets the clients of a plan coordinate, if its seed says so.
pub(super) fn add(plan: &mut Plan, options: &Options) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"watches."));
    // A run that was asked for with a certain attack, story or change is about that.
    let is_drawn = random.chance(PERMILLE)
        && options.coordination == Coordination::Random
        && options.story == StoryChoice::Nothing
        && options.wish.is_none()
        && !matches!(options.attackers, Attackers::Named(_));
    if !(is_drawn || is_asked(options)) || plan.members.is_none() {
        return;
    }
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

fn attacks_it(name: &str) -> bool {
    adversary::of_coordination().iter().any(|attack| attack.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenth_of_the_seeds_coordinate_and_the_others_keep_their_plans() {
        let never = Options { coordination: Coordination::Never, ..Options::default() };
        let mut coordinating = 0;
        for seed in 0..500 {
            let (drawn, plain) = (Plan::new(seed, &Options::default()), Plan::new(seed, &never));
            assert!(plain.coordination.is_none());
            if drawn.coordination.is_some() {
                coordinating += 1;
            } else {
                assert_eq!((drawn.faults, drawn.traitors), (plain.faults, plain.traitors));
            }
        }
        assert!((25..80).contains(&coordinating), "{coordinating}");
    }
}
