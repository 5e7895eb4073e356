//! A default hunt mixes all that can be mixed.

use clap::ValueEnum;
use conclave_protocol::protocols::EngineKind;
use conclave_sim::fault::Fault;
use conclave_sim::plan::{Feature, Length, Options, Plan, RunKind};
use std::collections::BTreeSet;

const SEEDS: u64 = 1_000;

/// A part of a feature, which only some of its runs have.
type Part = (&'static str, Feature, fn(&Plan) -> bool);

macro_rules! faults {
    ($($kind:ident)|+) => {
        |plan| plan.faults.iter().any(|(_, fault)| matches!(fault, $(Fault::$kind { .. })|+))
    };
}

const PARTS: [Part; 7] = [
    ("power failures", Feature::Faults, faults!(Crash | Blackout | Tear | TornLedger)),
    ("partitions", Feature::Faults, faults!(Cut | Partition)),
    ("lost disks", Feature::Faults, faults!(LoseBoth | LoseLedger | GarbleJournal | Restore)),
    ("delays", Feature::Faults, faults!(Pause | Clock | SlowLink | SlowDisk)),
    ("leases", Feature::Coordination, |plan| plan.coordination.iter().any(|it| it.leases)),
    ("second switches", Feature::Changes, |plan| {
        plan.members.iter().any(|it| !it.later_upgrades.is_empty())
    }),
    ("own replicas", Feature::Independence, |plan| {
        plan.clients.iter().any(|it| it.load.own_replica.is_some())
    }),
];

/// The pairs that no run has, beside those of [`Feature::conflict`].
const APART: [(&str, &str); 3] = [
    // A transfer of the state would take most of the run.
    ("SlowLinks", "lost disks"),
    // These runs keep replicas down while they expect replies.
    ("SlowLinks", "own replicas"),
    ("Story", "own replicas"),
];

#[test]
fn every_pair_of_features_occurs_in_the_first_thousand_seeds() {
    let named = |feature: &Feature| (format!("{feature:?}"), *feature);
    let named_part = |(name, feature, _): &Part| ((*name).to_owned(), *feature);
    for protocol in EngineKind::ALL {
        let all = Feature::value_variants().iter().map(named).chain(PARTS.iter().map(named_part));
        let mut missing = pairs(all.filter(|(_, it)| it.occurs_with(protocol)));
        let options = Options { protocol, length: Length::Mixed, ..Options::default() };
        let seeds = (0..SEEDS).filter(|seed| RunKind::of(*seed, &options) == RunKind::Cluster);
        for plan in seeds.map(|seed| Plan::new(seed, &options)) {
            let features = plan.features();
            // Only the options choose a single attack. Liars that a seed draws may play several.
            let others = || features.iter().filter(|it| **it != Feature::Splicer);
            let conflict = others().find_map(|one| others().find_map(|it| it.conflict(*one)));
            assert_eq!(conflict, None, "seed {} of {protocol} has {features:?}", plan.seed);
            let parts = PARTS.iter().filter(|(.., is_in)| is_in(&plan)).map(named_part);
            missing = &missing - &pairs(features.iter().map(named).chain(parts));
        }
        missing.retain(|(one, other)| !APART.contains(&(one, other)));
        assert!(missing.is_empty(), "no seed of {protocol} has {missing:?}");
    }
}

/// The names of all pairs without a conflict, each also with itself.
fn pairs(all: impl Iterator<Item = (String, Feature)> + Clone) -> BTreeSet<(String, String)> {
    let pairs = all.clone().flat_map(|one| all.clone().map(move |other| (one.clone(), other)));
    let possible = pairs.filter(|(one, other)| one <= other && one.1.conflict(other.1).is_none());
    possible.map(|(one, other)| (one.0, other.0)).collect()
}
