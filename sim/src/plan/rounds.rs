//! The differences in plans for Tendermint, which has rounds in place of views.

use super::{Attackers, Options, Plan};
use crate::adversary::{self, ON_VIEWS};
use crate::random::Random;
use crate::story::{self, StoryEntry};

/// Runs of a thousand that have a story.
const STORY_PERMILLE: u64 = 150;

/// Traitors of a thousand that play an attack on rounds beside their others.
const ATTACK_PERMILLE: u64 = 400;

fn generator(seed: u64) -> Random {
    Random::new(seed ^ u64::from_le_bytes(*b"rounds.."))
}

/// The story of this seed, if it has one.
pub(super) fn story(seed: u64) -> Option<(StoryEntry, Random)> {
    let mut random = generator(!seed);
    let tales: Vec<&StoryEntry> = story::all().filter(|it| it.tell.is_of_tendermint()).collect();
    let tale = **random.pick(&tales);
    random.chance(STORY_PERMILLE).then_some((tale, random))
}

/// Lets the traitors that the seed drew attack rounds: in place of view changes, and now and then in addition.
pub(super) fn adapt(plan: &mut Plan, options: &Options) {
    if !plan.protocol.rotates() || options.attackers != Attackers::Random {
        return;
    }
    let (mut random, on_rounds) = (generator(plan.seed), adversary::of_tendermint());
    for (_, attacks) in &mut plan.traitors {
        let drawn = attacks.len();
        attacks.retain(|attack| !ON_VIEWS.contains(attack));
        if attacks.len() < drawn || random.chance(ATTACK_PERMILLE) {
            attacks.insert(0, random.pick(&on_rounds).name);
        }
    }
}
