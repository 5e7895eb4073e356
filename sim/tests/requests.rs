//! Drawn requests have every form, and meet every refusal.

use conclave_protocol::protocols::EngineKind;
use conclave_sim::coverage::kinds;
use conclave_sim::coverage::variants::Kind;
use conclave_sim::plan::Options;
use conclave_sim::run;
use std::collections::BTreeSet;

/// The test ends as soon as it has seen everything, and fails after so many seeds.
const SEEDS_MAX: u64 = 1_000;

/// The refusals that no run reaches. The tests of `consensus` cover them.
const BEYOND_A_RUN: &[&str] = &[
    // These need 33 learners, 65 applications or seals, or thousands of leases or keys.
    "governance::denial::Denial::Full",
    "governance::denial::Denial::TooManyApplications",
    "governance::extended::Denial::TooManySeals",
    "kv::call::CallError::LeaseFull",
    "kv::call::CallError::OrganizationHasTooManyLeases",
    "kv::call::CallError::TooManyLeases",
    // These need tens of megabytes in one block.
    "governance::extended::Denial::BlockFull",
    "kv::call::CallError::BlockFull",
    "kv::call::CallError::TooMuchWork",
];

#[test]
fn drawn_requests_have_the_results_of_the_models_and_reach_every_refusal() {
    let name = |(path, variant): Kind| {
        format!("{}::{variant}", path.trim_start_matches("conclave_protocol::"))
    };
    let all = [kinds::requests(), kinds::inquiries(), kinds::refusals()].into_iter().flatten();
    let mut missing = BTreeSet::from_iter(all.map(name));
    let excused = BTreeSet::from_iter(BEYOND_A_RUN.iter().map(|it| (*it).to_owned()));
    for (seed, protocol) in
        (0..SEEDS_MAX).zip([EngineKind::Pbft, EngineKind::Raft].into_iter().cycle())
    {
        let options = Options { protocol, requests: true, ..Options::default() };
        let seen = kinds::record(|| {
            assert_eq!(
                run::seed(seed, &options).violation,
                None,
                "run --seed {seed}{}",
                options.arguments()
            )
        });
        missing = &missing - &seen.into_iter().map(name).collect();
        if missing.is_subset(&excused) {
            break;
        }
    }
    assert_eq!(missing, excused);
}
