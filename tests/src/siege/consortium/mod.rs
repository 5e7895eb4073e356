//! A consortium at work: four organizations use all features at once, while their operators follow the manual.
//!
//! The other sieges attack one simple load. This one looks for faults that lie between features, and in the parts that
//! the simulator lacks: the commands, the gateway, the import and RocksDB. It uses only commands and HTTP, as users do.
//!
//! | module         | job                                                                            |
//! |----------------|--------------------------------------------------------------------------------|
//! | `timeline`     | records the steps and the waits, and decides whether the one explains the other |
//! | `organization` | sends an organization's requests, through its gateway or by commands           |
//! | `member`       | runs an organization's replica and gateway                                     |
//! | `world`        | holds the members and their network, and lets the owners vote                  |
//! | `founding`     | follows the tutorial                                                           |
//! | `loads`        | one file for each kind of work, with its setup and its final checks            |
//! | `steps`        | the operators' procedures, and their random order                              |
//! | `checks`       | the final checks that belong to no load                                        |
//! | `verdict`      | the result of a final check                                                    |
//!
//! A seed fixes the roles, the steps and who takes them. It cannot fix the timing of real processes.

mod checks;
mod founding;
mod loads;
mod member;
mod organization;
mod past;
mod steps;
#[cfg(test)]
mod tests;
mod timeline;
mod verdict;
mod world;

use super::SiegePlan;
use loads::{Loads, Workers};
use std::time::{Duration, Instant};
use steps::Schedule;
use verdict::Verdict;
use world::World;

/// The time between two steps, in which the loads work on what the last step has left.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs a consortium with the protocol, time and seed of `order`, and returns a report with a line for each check.
/// `slack` is the longest wait that no step has to explain.
///
/// # Panics
/// If a request, a step or a check fails. The seed, the steps and the ends of the logs are then on standard error.
#[must_use]
pub fn consortium(order: &SiegePlan, slack: Duration) -> String {
    let (world, loads) = run(order, slack);
    judge(&world, &loads)
}

/// Begins steps until the time is up, and leaves the cluster idle.
fn run(order: &SiegePlan, slack: Duration) -> (World, Loads) {
    let mut world = founding::found(order, slack);
    let (loads, mut workers) = (Loads::default(), Workers::default());
    loads.all().iter().for_each(|load| load.prepare(&mut world));
    loads.all().into_iter().for_each(|load| load.start(&world, &mut workers));
    let end = Instant::now() + order.time;
    let mut schedule = Schedule::default();
    while Instant::now() < end && !workers.has_failed() {
        std::thread::sleep(PAUSE);
        schedule.take_next(&mut world);
    }
    workers.finish();
    checks::prepare(&world);
    (world, loads)
}

/// Runs all checks before it fails, because together they say more about the cause.
fn judge(world: &World, loads: &Loads) -> String {
    let verdicts = loads.all().into_iter().flat_map(|load| load.check(world));
    let verdicts = Vec::from_iter(verdicts.chain(checks::all(world)));
    let line = |(name, verdict): &(&str, Verdict)| match verdict {
        Ok(summary) => format!("\n  {name:<9} {summary}"),
        Err(fault) => format!("\n  {name:<9} FAILED: {fault}"),
    };
    let report = world.title() + &String::from_iter(verdicts.iter().map(line));
    assert!(verdicts.iter().all(|(_, verdict)| verdict.is_ok()), "{report}");
    report
}
