//! Runs many seeds, on every core: finds violations, collects coverage marks, and checks that a seed has the same trace
//! twice.

pub mod crash_points;
pub mod mutants;
pub mod stored_seeds;
mod workload;

use super::check::Violation;
use super::coverage::Coverage;
use super::plan::Options;
use super::run;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// One seed in this many is run twice.
pub(crate) const SAMPLED: u64 = 50;

/// Failing seeds that are kept. With this many the hunt ends.
pub const FINDINGS_MAX: usize = 50;

/// When a hunt ends.
#[derive(Clone, Copy, Debug)]
pub enum Until {
    /// After this many seeds.
    Seeds(u64),
    /// After this time.
    Elapsed(Duration),
}

/// The settings of a hunt.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// The first seed.
    pub from: u64,
    /// When the hunt ends.
    pub until: Until,
    /// Threads.
    pub jobs: usize,
    /// The options of every run.
    pub options: Options,
    /// Whether it ends at the first violation.
    pub stop_at_first: bool,
}

impl Hunt {
    fn has_enough(&self, found: &HuntResult) -> bool {
        let is_caught = self.options.mistake.is_some() && found.slow_seeds > 0;
        (self.stop_at_first && is_caught)
            || found.findings.len() >= if self.stop_at_first { 1 } else { FINDINGS_MAX }
    }
}

/// A seed that failed.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The seed.
    pub seed: u64,
    /// The violation.
    pub violation: Violation,
}

/// The result of a hunt.
#[derive(Clone, Debug, Default)]
pub struct HuntResult {
    /// Seeds that were run.
    pub seeds: u64,
    /// Seeds that were run twice.
    pub repeated: u64,
    /// The sum of the hashes of all traces. It stays the same if a change of the code changes no run.
    pub traces: u128,
    /// The seeds that failed, in their order.
    pub findings: Vec<Finding>,
    /// The first seeds that missed a goal of speed, in their order.
    pub missed_goals: Vec<Finding>,
    /// The number of all such seeds.
    pub slow_seeds: u64,
    /// The marks that were reached.
    pub coverage: Coverage,
    /// The virtual time of all runs, seconds.
    pub virtual_seconds: f64,
    /// Requests answered.
    pub answered: u64,
    /// Real time.
    pub elapsed: Duration,
}

impl HuntResult {
    /// The seeds that failed, and then those that missed a goal.
    #[must_use]
    pub fn all_findings(&self) -> Vec<&Finding> {
        self.findings.iter().chain(&self.missed_goals).collect()
    }

    /// Seeds in a second of real time.
    #[must_use]
    pub fn seeds_per_second(&self) -> f64 {
        self.seeds as f64 / self.elapsed.as_secs_f64().max(1e-9)
    }
}

/// Runs a hunt. `progress` is called after every seed.
pub fn hunt(hunt: &Hunt, progress: &(dyn Fn(&HuntResult) + Sync)) -> HuntResult {
    let next = AtomicU64::new(hunt.from);
    let found = Mutex::new(HuntResult::default());
    let began = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..hunt.jobs.max(1) {
            scope.spawn(|| work(hunt, &next, &found, began, progress));
        }
    });
    let mut found = found.into_inner();
    found.findings.sort_by_key(|finding| finding.seed);
    found.missed_goals.sort_by_key(|finding| finding.seed);
    found.elapsed = began.elapsed();
    found
}

fn work(
    hunt: &Hunt,
    next: &AtomicU64,
    found: &Mutex<HuntResult>,
    began: Instant,
    progress: &(dyn Fn(&HuntResult) + Sync),
) {
    loop {
        let over = |seed: u64| match hunt.until {
            Until::Seeds(count) => seed >= hunt.from.saturating_add(count),
            Until::Elapsed(limit) => began.elapsed() >= limit,
        };
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if over(seed) || hunt.has_enough(&found.lock()) {
            return;
        }
        let outcome = run::seed(seed, &hunt.options);
        let mut violation = outcome.violation.clone();
        let repeated = seed.is_multiple_of(SAMPLED);
        if repeated && violation.is_none() {
            let again = run::seed(seed, &hunt.options);
            if again.hash != outcome.hash {
                let what = format!("{:032x} and {:032x}", outcome.hash, again.hash);
                violation = Some(Violation { property: "one seed, one trace", what, at: 0 });
            }
        }
        let mut found = found.lock();
        found.seeds += 1;
        found.repeated += u64::from(repeated);
        found.traces = found.traces.wrapping_add(outcome.hash);
        found.virtual_seconds += outcome.time as f64 / 1e6;
        found.answered += outcome.answered;
        found.coverage.add(&outcome.marks);
        found.elapsed = began.elapsed();
        if let Some(violation) = violation {
            found.findings.push(Finding { seed, violation });
        }
        found.slow_seeds += u64::from(outcome.missed_goal.is_some());
        if let Some(violation) =
            outcome.missed_goal.filter(|_| found.missed_goals.len() < FINDINGS_MAX)
        {
            found.missed_goals.push(Finding { seed, violation });
        }
        progress(&found);
    }
}
