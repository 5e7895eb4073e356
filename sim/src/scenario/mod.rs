//! The worked problems of the field, played by the real replicas and drawn as diagrams.
//!
//! A scenario is a run in which little is random: every message takes a millisecond, every disk a tenth of one. Only
//! the order in which replicas stand for election is random, and a scenario takes the first seed with the order that it
//! needs. The diagram shows the messages that were sent, those of traitors included. The run goes on after the diagram
//! ends, until every request is answered, and every property of the simulator is checked.

mod diagram;
pub mod leaders;
mod pbft;
mod raft;
mod relatives;
mod script;
mod tendermint;

pub use self::diagram::Election;

use self::diagram::{Diagram, DiagramWriter};
use self::script::{Script, Step};
use super::client::{Habit, Load};
use super::fabric::Conditions;
use super::node::Speed;
use super::plan::{Attackers, Options, Plan};
use super::story::HasStories;
use super::story::Story;
use super::world::World;
use crate::fault::Fault;
use conclave_crypto::simulation;
use conclave_engines::pbft::Pbft;
use conclave_engines::raft::family::Family;
use conclave_engines::tendermint::Tendermint;
use conclave_protocol::protocols::{EngineKind, Relative};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

/// The time of a fault in microseconds, the text about it in the diagram, and the fault.
type Told = (u64, &'static str, Fault);

/// One problem.
#[derive(Clone, Copy)]
pub struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    /// A description of the problem.
    pub about: &'static str,
    replicas: u16,
    clients: usize,
    protocol: EngineKind,
    relative: Option<Relative>,
    /// Replicas that lie, each with the name of its attack.
    adversaries: &'static [(u16, &'static str)],
    faults: fn() -> Vec<Told>,
    /// The steps of a scenario of Raft, each of which waits for the cluster to reach some state.
    steps: &'static [Step],
    /// A mistake that is planted in the product.
    mistake: Option<&'static str>,
}

/// The settings of most scenarios.
const PLAIN: Scenario = Scenario {
    name: "",
    about: "",
    replicas: 4,
    clients: 1,
    protocol: EngineKind::Pbft,
    relative: None,
    adversaries: &[],
    faults: Vec::new,
    steps: &[],
    mistake: None,
};

/// Most seeds that are tried until one has the elections that a scenario needs.
const SEEDS_MAX: u64 = 2_000;

/// The `view_change_timeout_ms` of every scenario.
const TIMEOUT_MS: u64 = 150;

/// When the faults of a scenario without a script are over and its diagram ends, microseconds.
const HEALS: u64 = 800_000;

/// Every scenario.
pub fn all() -> impl Iterator<Item = &'static Scenario> {
    pbft::ALL.iter().chain(tendermint::ALL).chain(raft::ALL).chain(relatives::ALL)
}

/// The scenario of this name.
#[must_use]
pub fn named(name: &str) -> Option<&'static Scenario> {
    all().find(|scenario| scenario.name == name)
}

/// The result of a scenario.
pub struct Played {
    /// The diagram.
    pub diagram: String,
    /// The first property that did not hold.
    pub violation: Option<&'static str>,
    /// The elections of Raft, by term.
    pub elections: BTreeMap<u64, Election>,
    /// The time that the diagram shows, microseconds.
    length: u64,
}

fn plan(scenario: &Scenario, seed: u64) -> Plan {
    let options = Options {
        protocol: scenario.protocol,
        relative: scenario.relative,
        replicas: Some(4),
        attackers: Attackers::None,
        calm: true,
        plain: true,
        ..Options::default()
    };
    let mut plan = Plan::new(seed, &options);
    let n = usize::from(scenario.replicas);
    plan.n = scenario.replicas;
    let habit = Habit {
        requests: 2,
        outstanding: 1,
        pause: (60_000, 60_000),
        keys: 1,
        life: u64::MAX,
        quorum_reads: false,
        stale_reads: false,
        load: Load::default(),
    };
    plan.clients = vec![habit; scenario.clients];
    (plan.far, plan.rests) = (Vec::new(), false);
    plan.limits.checkpoint_interval = 8;
    plan.limits.window = 16;
    plan.limits.in_flight_max = 1;
    plan.limits.batch_requests_max = 8;
    plan.limits.view_change_timeout_ms = TIMEOUT_MS;
    plan.tick = 10_000;
    plan.speeds = vec![Speed { sync: (100, 100), wake: 0, ledger: (100, 100), checkpoint: 0 }; n];
    plan.skews = vec![0; n];
    plan.paces = vec![1000; n];
    plan.conditions = Conditions { delay: (1_000, 1_000), ..Conditions::GOOD };
    plan.heal_at = HEALS;
    plan.traitors = scenario.adversaries.iter().map(|(id, mind)| (*id, vec![*mind])).collect();
    plan.faults = (scenario.faults)().into_iter().map(|(at, _, fault)| (at, fault)).collect();
    if !scenario.steps.is_empty() {
        // Clients write when the script says so. Each request has an entry of its own, and journals hold whole logs.
        (plan.limits.in_flight_max, plan.limits.batch_requests_max) = (8, 1);
        (plan.limits.checkpoint_interval, plan.limits.window) = (64, 128);
        let pause = (1_000, 1_000);
        plan.clients.fill(Habit { requests: 0, outstanding: 8, pause, ..habit });
        plan.heal_at = 0;
    }
    plan
}

/// Plays a scenario.
#[must_use]
pub fn play(scenario: &Scenario) -> Played {
    match scenario.protocol {
        EngineKind::Pbft => play_with::<Pbft>(scenario, 1, |_| None).0,
        EngineKind::Tendermint => play_with::<Tendermint>(scenario, 1, |_| None).0,
        EngineKind::Raft => {
            let mut played = (1..=SEEDS_MAX).map(|seed| play_script(scenario, seed));
            let fit = played.find(|(_, fits)| *fits);
            fit.expect("some seed does what a scenario needs").0
        }
    }
}

fn play_script(scenario: &Scenario, seed: u64) -> (Played, bool) {
    let script = |drawn| -> Option<Box<dyn Story<Family>>> {
        Some(Box::new(Script::new(scenario.steps, scenario.replicas, drawn)))
    };
    play_with::<Family>(scenario, seed, script)
}

/// Plays one seed of a scenario. Returns the result, and whether its elections went as the scenario needs.
fn play_with<E: HasStories>(
    scenario: &Scenario,
    seed: u64,
    script: impl Fn(Arc<Mutex<Diagram>>) -> Option<Box<dyn Story<E>>>,
) -> (Played, bool) {
    simulation::simulate_cryptography(true);
    simulation::make(scenario.mistake);
    let _ = simulation::take_marks();
    let mut diagram = Diagram::new(scenario.replicas.into(), scenario.clients, scenario.protocol);
    for (at, text, _) in (scenario.faults)().into_iter().filter(|(_, text, _)| !text.is_empty()) {
        diagram.tell(at, text);
    }
    let drawn = Arc::new(Mutex::new(diagram));
    let mut world = World::<E>::new(plan(scenario, seed));
    match script(Arc::clone(&drawn)) {
        Some(script) => world.follow(script),
        None => drawn.lock().drawn.1 = HEALS - 1,
    }
    let heard = Arc::clone(&drawn);
    world.fabric.listener = Some(Box::new(move |passing| heard.lock().pass(passing)));
    world.fabric.trace.write_to(Box::new(DiagramWriter::new(Arc::clone(&drawn))));
    world.run();
    let violation = world.outcome().violation.map(|it| it.property);
    // The trace's last lines are written when it ends.
    drop(world);
    simulation::simulate_cryptography(false);
    simulation::make(None);
    let drawn = drawn.lock();
    // A violation in a cluster without mistakes and liars is shown, even if the elections do not fit.
    let sound = scenario.mistake.is_none() && scenario.adversaries.is_empty();
    let fits = !drawn.unfit || sound && violation.is_some();
    let violation = violation.or((drawn.drawn.1 == u64::MAX).then_some("the script ends"));
    let diagram = describe(scenario, &drawn, violation);
    let length = drawn.drawn.1 - drawn.drawn.0;
    (Played { diagram, violation, elections: drawn.elections.clone(), length }, fits)
}

fn describe(scenario: &Scenario, drawn: &Diagram, violation: Option<&str>) -> String {
    let mut text = format!("{}\n{}\n\n", scenario.name, scenario.about);
    for (id, mind) in scenario.adversaries {
        let _ = writeln!(text, "r{id} is no correct replica: {mind}");
    }
    text.push_str("● sends, ▸ is sent to, ◆ both, ✗ is cut off\n");
    if scenario.protocol == EngineKind::Tendermint {
        text.push_str("v1 n2 A: batch A in round 1 of height 2\n");
    }
    if scenario.protocol == EngineKind::Raft {
        text.push_str(
            "t2: term 2, 5@t2: entry 5 of term 2; a log is shown as the terms of its entries\n",
        );
        text.push_str(match scenario.relative {
            None => "REQUEST-VOTE asks for a vote, VOTED gives it; PRE-VOTE and PRE-VOTED are about the next term\n",
            Some(Relative::Paxos) => "a ballot is shown as a term; APPEND is the paper's ACCEPT, and APPENDED its ACCEPTED\n",
            Some(Relative::Vsr) => "a view is shown as a term; APPEND is the paper's PREPARE, and a view's first its START-VIEW\n",
            Some(_) => "an epoch is shown as a term; APPEND is the paper's PROPOSE, and an epoch's first its NEW-LEADER\n",
        });
    }
    let _ = write!(text, "\n{}\n", drawn.draw());
    let _ = match violation {
        Some(property) => writeln!(text, "broken: {property}"),
        None => writeln!(text, "every property held"),
    };
    text
}
