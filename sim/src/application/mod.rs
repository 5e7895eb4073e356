//! Runs with an application: owners deploy it by proposal, and clients call it while replicas lie and lose their power.
//!
//! A [`Workload`] is an application with a generator of calls. `calls` mixes those with requests that have to be refused,
//! and `agenda` has the owners' proposals. The [`Model`] executes every block once more, compares the results, and checks
//! the application's invariant after each change. `events` has the consumers of a module's events. `probe` is an application that tries every rule of execution.

mod agenda;
mod bank;
mod calls;
mod events;
mod model;
mod module;
mod probe;
mod replicas;

pub use agenda::Agenda;
pub(crate) use agenda::{Item, Proposal};
pub use events::STREAMS;
pub use model::{INVARIANT, Model, RESULTS, ROWS};

use self::agenda::Upgrade;
use crate::check::Violation;
use crate::operators::Wish;
use crate::plan::short::Length;
use crate::plan::{Options, Plan};
use crate::random::Random;
use conclave_application::host::Code;
use conclave_application::{Application, Applications, Json, applications};
pub use conclave_protocol::protocols::EngineKind;
use conclave_protocol::version::ClusterVersion;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The application's prefix. It sorts before the keys of the ordinary requests, which a range without an end would find.
pub(crate) const PREFIX: &str = "app/";

/// The prefix of its events.
pub(crate) const EVENTS: &str = "app.events/";

/// Seeds of a thousand in which a client sends its calls all at once.
const CROWDED_BLOCKS_PERMILLE: u64 = 300;

type MakeSetup = dyn Fn(&[String]) -> String + Send + Sync;
type MakeCall = dyn Fn(&mut Random, &str, &[String]) -> String + Send + Sync;

/// An application, with the setup that deploys it and a generator of its calls.
#[derive(Clone)]
pub struct Workload {
    /// Its versions, the oldest first.
    pub(crate) versions: Applications,
    /// Its newest version from another source.
    other_build: Option<Code>,
    /// The modules of its first version, if that is not native.
    pub(crate) modules: Option<module::Modules>,
    pub(crate) setup: Arc<MakeSetup>,
    pub(crate) call: Arc<MakeCall>,
    /// Whether the application copes with any rows, so that clients may write some before its prefix is closed.
    takes_any_rows: bool,
}

/// A seed in which a property did not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counterexample {
    /// The protocol of the run.
    pub protocol: EngineKind,
    /// Its seed.
    pub seed: u64,
    /// The property, and how it broke.
    pub violation: Violation,
}

/// The state of a run with an application.
pub struct ApplicationRun {
    /// The expected state.
    pub model: Model,
    pub(crate) workload: Workload,
    /// The further requests of each client, at the start and after each decision about the application.
    pub(crate) requests: u64,
    organizations: Vec<String>,
    /// A replica whose operator installs the newest version only when the replica has stopped without it.
    outdated: Option<u16>,
    /// The build that this replica has until then in place of the newest version.
    other_build: Option<Code>,
    /// Whether disks fail while the application reads.
    has_faults: bool,
    /// Whether clients write under the prefix of the events before that is closed.
    plants_events: bool,
    /// The first input of each idempotency key.
    keyed_inputs: BTreeMap<u64, String>,
    random: Random,
}

impl Workload {
    /// A workload of the application `A`. `setup` gets the names of the cluster's organizations. `call` gets the run's
    /// random numbers, which must be its only source of chance, the caller's organization, and those names. It should
    /// also make calls that `A` refuses.
    #[must_use]
    pub fn of<A: Application + 'static>(
        setup: fn(&[String]) -> A::Setup,
        call: fn(&mut Random, &str, &[String]) -> A::Call,
    ) -> Self {
        Self {
            versions: applications![A],
            other_build: None,
            modules: None,
            setup: Arc::new(move |organizations| json(&setup(organizations))),
            call: Arc::new(move |random, caller, all| json(&call(random, caller, all))),
            takes_any_rows: false,
        }
    }

    /// A workload that the simulator has itself.
    ///
    /// # Errors
    /// If there is none of this name; lists the names.
    pub fn named(name: &str) -> Result<Self, String> {
        match name {
            "bank" => Ok(bank::workload()),
            "probe" => Ok(probe::workload()),
            "module" => Ok(module::workload()),
            _ => Err("there are bank, module and probe".to_owned()),
        }
    }

    /// The application's name.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.codes()[0].name
    }

    /// The options of runs with this workload, in which the seed decides everything else.
    #[must_use]
    pub fn options(&self, protocol: EngineKind) -> Options {
        Options { protocol, application: Some(self.clone()), ..Options::default() }
    }

    /// Whether its first version is a module.
    pub(crate) fn is_module(&self) -> bool {
        self.modules.is_some()
    }

    fn codes(&self) -> &[Code] {
        self.versions.codes()
    }
}

impl fmt::Debug for Workload {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

/// Gives a plan the application of the options, if they have one.
pub(crate) fn add(plan: &mut Plan, options: &Options) {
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

fn json(value: &impl Json) -> String {
    serde_json::to_string(value).expect("JSON can express the application's types")
}
