//! Mistakes that are planted in the product: the simulator catches each within few seeds, also without its stored one.
#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use conclave_sim::hunt::mutants::{median, search_all};
use conclave_sim::hunt::stored_seeds::StoredSeeds;
use conclave_sim::mistakes::{self, Mistake};

/// Seeds for each mistake at most.
const SEEDS_MAX: u64 = 2_000;

/// Limit of the median number of seeds that it takes to catch a mistake.
const MEDIAN_MAX: u64 = 500;

#[test]
fn every_seeded_mistake_is_caught() {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let all: Vec<&'static Mistake> = mistakes::all().collect();
    let found = search_all(&all, &StoredSeeds::default(), SEEDS_MAX, jobs, &|_| ());
    assert_eq!(found.len(), all.len());
    let survivors: Vec<&str> =
        found.iter().filter(|it| it.caught.is_none()).map(|it| it.mistake.name).collect();
    assert!(survivors.is_empty(), "`conclave-sim mutants --only NAME` for {survivors:?}");
    for it in &found {
        assert!(it.unclean.is_empty(), "seeds {:?} fail without {}", it.unclean, it.mistake.name);
    }
    assert!(median(&found).unwrap() < MEDIAN_MAX);
}
