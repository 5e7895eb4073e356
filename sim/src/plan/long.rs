//! Plans that go on after the faults of their seed, so that faults meet replicas that have not recovered from others.
//!
//! A seed has up to a dozen faults of a few kinds. Each further stage draws as many again, of its own kinds.

use super::{FaultPicker, Options, Plan, crashes};
use crate::fault::Fault;
use crate::random::Random;
use conclave_protocol::protocols::EngineKind;

/// Stages after the faults of the seed.
const STAGES: u64 = 5;

/// The length of a stage, microseconds.
const STAGE: u64 = 1_000_000;

/// Stages of a thousand in which a disk hangs.
const HANGS_PERMILLE: u64 = 300;

/// The plan of a seed, with further stages of requests and faults before everything heals.
#[must_use]
pub fn plan(seed: u64, options: &Options) -> Plan {
    let mut plan = Plan::new(seed, options);
    let mut random = Random::new(seed ^ u64::from_le_bytes(*b"long run"));
    for _ in 0..STAGES {
        let (faults, start) = (stage(&mut plan, &mut random), plan.heal_at);
        plan.faults.extend(faults.into_iter().map(|(at, fault)| (start + at, fault)));
        plan.heal_at += STAGE;
    }
    (plan.keyed, plan.rests) = (true, true);
    plan
}

/// The faults of one stage, with their times from its start.
fn stage(plan: &mut Plan, random: &mut Random) -> Vec<(u64, Fault)> {
    let (n, clients) = (plan.n, plan.clients.len());
    let ends = usize::from(n) + clients + plan.hostile.len();
    let mut faults = FaultPicker { random, n, clients, ends }.all(STAGE);
    if plan.protocol == EngineKind::Raft {
        crashes::adapt(random.draw(), n, STAGE, &mut plan.limits, &mut faults);
    }
    faults.extend((0..4).map(|_| (random.below(STAGE), Fault::Ask { more: 2 })));
    if random.chance(500) {
        faults.push((0, Fault::Mend));
    }
    if random.chance(HANGS_PERMILLE) {
        // A sync that begins in the first half of the stage takes half a stage, while the process goes on.
        let id = random.below(n.into()) as u16;
        faults.push((0, Fault::SlowDisk { id, sync: (STAGE / 2, STAGE / 2) }));
        faults.push((STAGE / 2, Fault::SlowDisk { id, sync: plan.speeds[usize::from(id)].sync }));
    }
    faults
}
