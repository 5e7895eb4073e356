//! The part of a plan in which replicas prune their blocks, and others need those blocks.

use super::Plan;
use crate::fault::Fault;
use crate::random::Random;
use conclave_protocol::retention::Retention;

/// Replicas of a thousand that keep all blocks while the others prune.
const ARCHIVES_PERMILLE: u64 = 100;

/// Blocks between two checkpoints, the fewest that governance accepts. A snapshot is made of a checkpoint.
const INTERVAL: u64 = 8;

/// Lets the replicas of a plan prune.
pub(super) fn add(plan: &mut Plan) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"pruning."));
    // The recorded seeds of fixed bugs depend on this.
    random.draw();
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
