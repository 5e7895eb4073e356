//! The part of a plan in which replicas prune their blocks, and others need those blocks.
//!
//! It is drawn from a generator of its own, so that the seeds without pruning stay as they are.

use super::{Attackers, Fault, Options, Plan, StoryChoice};
use crate::random::Random;
use conclave_consensus::host::Retention;

/// Seeds of a thousand that prune, among those whose cluster switches its version.
const PERMILLE: u64 = 400;

/// Replicas of a thousand that keep all blocks while the others prune.
const ARCHIVES_PERMILLE: u64 = 100;

/// Blocks between two checkpoints, the fewest that governance accepts. A snapshot is made of a checkpoint.
const INTERVAL: u64 = 8;

/// Whether replicas prune their blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Pruning {
    /// The seed decides; about one run in seven prunes
    #[default]
    Random,
    /// In every run whose cluster switches its version
    Always,
    /// In no run
    Never,
}

impl Pruning {
    /// The command-line arguments that ask for this.
    #[must_use]
    pub fn arguments(self) -> &'static str {
        match self {
            Self::Random => "",
            Self::Always => " --pruning always",
            Self::Never => " --pruning never",
        }
    }
}

/// Lets the replicas of a plan prune, if its seed says so.
pub(super) fn add(plan: &mut Plan, options: &Options) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"pruning."));
    // A run that was asked for with a certain attack, story or change is about that.
    let is_plain = options.story == StoryChoice::Nothing
        && options.wish.is_none()
        && !matches!(options.attackers, Attackers::Named(_));
    let prunes = match options.pruning {
        Pruning::Random => random.chance(PERMILLE) && is_plain,
        Pruning::Always => true,
        Pruning::Never => false,
    };
    if !prunes || plan.members.is_none() {
        return;
    }
    let keep_ms = *random.pick(&[0, 0, 100, 400]);
    for _ in 0..plan.speeds.len() {
        let snapshot_after_bytes = *random.pick(&[0, 0, 10_000]);
        let retention = Retention { keep_ms, snapshot_after_bytes };
        plan.retentions.push((!random.chance(ARCHIVES_PERMILLE)).then_some(retention));
    }
    (plan.limits.checkpoint_interval, plan.limits.window) = (INTERVAL, 2 * INTERVAL);
    if let Some(steady) = plan.clients.first_mut() {
        steady.requests += 2 * INTERVAL;
        steady.pause = (100, 2 * plan.heal_at / steady.requests);
    }
    if !plan.faults.is_empty() {
        strike(&mut random, plan);
    }
}

/// Keeps one replica away until the others have pruned. Then lets those die at random writes, such as the ones of a
/// snapshot, or all at once, so that they have nothing to serve but their snapshots.
fn strike(random: &mut Random, plan: &mut Plan) {
    let until = plan.heal_at;
    let (id, at) = (random.below(plan.n.into()) as u16, random.below(until / 2));
    if random.chance(700) {
        plan.faults.push((at, Fault::Crash { id, boundary: None, down: until - at }));
    }
    for _ in 0..random.below(4) {
        let (id, writes) = (random.below(plan.n.into()) as u16, random.below(24));
        plan.faults.push((random.between(until / 4, until - 1), Fault::TornLedger { id, writes }));
    }
    if random.chance(400) {
        plan.faults
            .push((random.between(until * 3 / 4, until - 1), Fault::Blackout { down: 10_000 }));
    }
    plan.faults.sort_by_key(|(at, _)| *at);
}
