//! Applications under liars and power losses, through the interface that a user's crate has.
#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use conclave_application::{Application, Caller, Refused, State};
use conclave_protocol::protocols::EngineKind;
use conclave_sim::application::{INVARIANT, Workload};
use conclave_sim::hunt::{Hunt, Until, hunt};

#[test]
fn the_bank_keeps_its_sum_with_every_protocol() {
    Workload::named("bank").unwrap().hunt(0..10).unwrap();
}

#[test]
fn a_module_has_the_results_of_its_native_twin_with_every_protocol() {
    Workload::named("module").unwrap().hunt(0..10).unwrap();
}

#[test]
fn calls_that_try_every_rule_have_the_results_of_the_model() {
    hunt_reaches_all_marks("probe", "Applications");
}

#[test]
fn a_module_is_configured_and_its_consumers_miss_no_event() {
    hunt_reaches_all_marks("module", "Modules");
}

fn hunt_reaches_all_marks(application: &str, rule: &str) {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let options = Workload::named(application).unwrap().options(EngineKind::Pbft);
    let until = Until::Seeds(30);
    let found = hunt(&Hunt { from: 0, until, jobs, options, stop_at_first: false }, &|_| ());
    assert!(found.findings.is_empty(), "{:?}", found.findings);
    let mut missing = found.coverage.missing();
    missing.retain(|mark| mark.rule == rule);
    assert!(missing.is_empty(), "no seed reaches {missing:?}");
}

/// Moves a coin between two purses, and makes one if both are the same.
struct Purses;

impl Application for Purses {
    const NAME: &str = "purses";
    const VERSION: u32 = 1;
    type Setup = ();
    type Call = (String, String);
    type Query = ();
    type Reply = ();

    fn deploy(_: &mut State<'_>, _: Option<u32>, (): ()) -> Result<(), Refused> {
        Ok(())
    }

    fn call(state: &mut State<'_>, _: &Caller, (from, to): Self::Call) -> Result<(), Refused> {
        let (source, target) =
            (state.get(&from)?.unwrap_or(0_i64), state.get(&to)?.unwrap_or(0_i64));
        state.put(&from, &(source - 1))?;
        state.put(&to, &(target + 1))
    }

    fn query(_: &State<'_>, (): ()) -> Result<(), Refused> {
        Ok(())
    }

    fn check(state: &State<'_>) -> Result<(), Refused> {
        let sum: i64 = state.list::<i64>("")?.iter().map(|(_, coins)| coins).sum();
        if sum == 0 { Ok(()) } else { Err("a coin was made".into()) }
    }
}

#[test]
fn a_broken_invariant_is_found_and_its_seed_shows_it_again() {
    let purses = Workload::of::<Purses>(
        |_| (),
        |random, caller, organizations| (caller.to_owned(), random.pick(organizations).clone()),
    );
    let found = purses.hunt(0..20).unwrap_err();
    assert_eq!(found.violation.property, INVARIANT);
    assert!(found.violation.what.contains("a coin was made"), "{found:?}");
    assert_eq!(purses.trace(found.protocol, found.seed, std::io::sink()), Some(found.violation));
}
