//! Short seeds: the smallest cluster, which goes straight to one hard situation.
//!
//! A long seed is a cluster's whole life, and most of its frames repeat the normal case.

use super::{Attackers, Feature, Options, Plan};
use crate::adversary::{self, Make, repeater};
use crate::client::Habit;
use crate::fault::Fault;
use crate::random::Random;
use conclave_protocol::membership::Limits;

/// The requests of all clients together, before a story or a change asks for more.
const REQUESTS: u64 = 12;

/// The further reads of each kind in a run whose members change, so that some meet the change.
const MORE_READS: u64 = 30;

/// Packs the faults and the requests into a few timeouts, with checkpoints among them.
pub(super) fn trim(heal_at: &mut u64, clients: &mut [Habit], limits: &mut Limits) {
    *heal_at /= 3;
    limits.view_change_timeout_ms = limits.view_change_timeout_ms.min(200);
    limits.checkpoint_interval = limits.checkpoint_interval.min(8);
    limits.window = 2 * limits.checkpoint_interval;
    let share = REQUESTS / clients.len() as u64;
    for habit in clients {
        habit.requests = habit.requests.min(share);
        habit.pause.1 = habit.pause.1.min(2 * *heal_at / habit.requests);
    }
}

/// Lets a liar of a short plan lead from the start in most seeds, and in some play a second attack or repeat itself.
pub(super) fn arm(plan: &mut Plan, given: &Options) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"at once."));
    let [(id, attacks)] = &mut plan.traitors[..] else { return };
    if random.chance(600) {
        // The switch of versions, like a view change, makes the next replica the primary.
        *id = *random.pick(&[0, 0, 1]);
    }
    let second = *random.pick(&adversary::early());
    if given.attackers == Attackers::Random
        && matches!(second.make, Make::Replica(_))
        && random.chance(300)
    {
        attacks.insert(0, second.name);
    }
    if given.attackers == Attackers::Random && random.chance(400) {
        attacks.push(repeater::NAME);
    }
}

/// Lets some clients do without signatures. Where they coordinate they all read, and a replica may have to fetch their leases.
pub(super) fn vary_clients(plan: &mut Plan, options: &Options) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"clients."));
    if options.has(Feature::Coordination) && !options.calm && random.chance(500) {
        let id = random.below(plan.n.into()) as u16;
        let cut_off = Fault::Partition { side: vec![id.into()], one_way: false };
        let faults = [(plan.heal_at - 1, Fault::LoseLedger { id }), (plan.heal_at / 4, cut_off)];
        plan.faults.push(random.pick(&faults).clone());
        plan.faults.sort_by_key(|(at, _)| *at);
    }
    for habit in &mut plan.clients {
        if options.has(Feature::Coordination) {
            (habit.quorum_reads, habit.stale_reads) = (true, true);
            habit.load.more_reads = if options.wish.is_some() { MORE_READS } else { 0 };
        } else {
            habit.load.skips_signatures = random.chance(300);
        }
    }
}
