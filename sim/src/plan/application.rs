//! The part of a plan in which owners deploy an application, and clients call it.

use super::Plan;
use super::options::{Length, Options};
use crate::application::agenda::Upgrade;
use crate::application::{Agenda, ApplicationRun, Model, Workload};
use crate::random::Random;
use crate::wish::Wish;
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::version::ClusterVersion;
use std::collections::BTreeMap;

/// Seeds of a thousand in which a client sends its calls all at once.
const CROWDED_BLOCKS_PERMILLE: u64 = 300;

impl Workload {
    /// The options of runs with this workload, in which the seed decides everything else.
    #[must_use]
    pub fn options(&self, protocol: EngineKind) -> Options {
        Options { protocol, application: Some(self.clone()), ..Options::default() }
    }
}

/// Gives a plan the application of the options, if they have one.
pub(super) fn add(plan: &mut Plan, options: &Options) {
    let (Some(workload), Some(members)) = (&options.application, &mut plan.members) else { return };
    // No replica would accept a call above a lowered limit.
    members.wishes.retain(|(_, wish)| *wish != Wish::SmallRequests);
    let requests = if options.length == Length::Short { 9 / plan.clients.len() as u64 } else { 10 };
    for habit in &mut plan.clients {
        habit.requests += requests;
        habit.pause.1 = habit.pause.1.min(60_000);
    }
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"applied."));
    if random.chance(CROWDED_BLOCKS_PERMILLE) {
        // One organization has many calls in a block.
        (plan.limits.batch_requests_max, plan.limits.in_flight_max) = (64, 1);
        (plan.clients[0].outstanding, plan.clients[0].pause) = (12, (100, 300));
    }
    let organizations: Vec<String> = (0..plan.n).map(crate::keys::organization).collect();
    let has_faults = !plan.faults.is_empty();
    let is_late = has_faults && workload.codes().len() > 1 && random.chance(500);
    let other_build = workload.other_build.filter(|_| random.chance(500));
    let upgrade = match other_build {
        None if workload.is_module() && random.chance(500) => Upgrade::WithDigest,
        None => Upgrade::Plain,
        Some(_) if is_late => Upgrade::WithDigest,
        Some(_) => Upgrade::AfterFailure,
    };
    members.agenda = Agenda::of(workload, &organizations, upgrade, &mut random);
    let has_modules = workload.is_module();
    if has_modules && random.chance(700) {
        members.version_before_newest = ClusterVersion::THIRD;
    }
    plan.application = Some(ApplicationRun {
        model: Model::new(workload, &organizations, plan.seed),
        plants_events: has_modules && random.chance(200),
        workload: workload.clone(),
        requests,
        organizations,
        outdated: is_late.then(|| random.below(plan.n.into()) as u16),
        other_build,
        has_faults,
        keyed_inputs: BTreeMap::new(),
        random,
    });
}
