//! The part of a plan in which more journals are lost at once than replicas may fail.

use super::faults::FaultPicker;
use super::{Plan, crashes, rare};
use crate::random::Random;

/// For how long the faults of a run go on beyond its usual end, so that they meet the echoes. Microseconds.
const PROLONGED: u64 = 3_000_000;

/// The time of the loss, and the generator that decides its details.
#[derive(Clone, Debug)]
pub struct LossPlan {
    /// Microseconds.
    pub at: u64,
    /// It chooses the victims and what their operators do.
    pub random: Random,
    /// The further losses, each of which follows the repair of the one before.
    pub further_losses: u64,
    /// Whether disks of earlier losses return with them.
    pub disks_return: bool,
}

pub(super) fn add(plan: &mut Plan) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"two lost"));
    let at = random.below(plan.heal_at);
    if !plan.faults.is_empty() {
        let (n, clients) = (plan.speeds.len() as u16, plan.clients.len());
        let ends = usize::from(n) + clients + plan.hostile.len();
        let mut faults = FaultPicker { random: &mut random, n, clients, ends }.all(PROLONGED);
        for _ in 0..random.below(4) {
            let id = random.below(n.into()) as u16;
            faults.push((random.below(PROLONGED), rare::interruption(id, &mut random)));
        }
        faults.retain(|(_, fault)| plan.protocol.rejoins() || !crashes::is_a_lie(fault));
        plan.faults.extend(faults.into_iter().map(|(after, fault)| (plan.heal_at + after, fault)));
        plan.heal_at += PROLONGED;
    }
    let (again, disks_return) = (random.chance(500), random.chance(500));
    // A replica of Raft that has forgotten its votes cannot be told from one that is behind.
    let disks_return = disks_return && plan.protocol.rejoins();
    let more = Random::new(plan.seed ^ u64::from_le_bytes(*b"third...")).below(3);
    let further_losses = if again { 1 + more } else { 0 };
    plan.lost_journals = Some(LossPlan { at, random, further_losses, disks_return });
}
