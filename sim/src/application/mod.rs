//! Runs with an application: owners deploy it by proposal, and clients call it while replicas lie and lose their power.
//!
//! A [`Workload`] is an application with a generator of calls. `calls` mixes those with requests that have to be refused,
//! and `agenda` has the owners' proposals. The [`Model`] executes every block once more, compares the results, and checks
//! the application's invariant after each change. `events` has the consumers of a module's events. `probe` is an application that tries every rule of execution.

pub(crate) mod agenda;
mod bank;
mod calls;
mod events;
pub(crate) mod model;
mod module;
mod probe;

pub use agenda::Agenda;
pub(crate) use agenda::{AgendaItem, Proposal};
pub use events::STREAMS;
pub use model::{INVARIANT, Model, RESULTS, ROWS};

use crate::check::Violation;
use crate::random::Random;
use conclave_application::host::Code;
use conclave_application::{Application, Applications, Json, applications};
pub use conclave_protocol::protocols::EngineKind;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The application's prefix. It sorts before the keys of the ordinary requests, which a range without an end would find.
pub(crate) const PREFIX: &str = "app/";

/// The prefix of its events.
pub(crate) const EVENTS: &str = "app.events/";

type MakeSetup = dyn Fn(&[String]) -> String + Send + Sync;
type MakeCall = dyn Fn(&mut Random, &str, &[String]) -> String + Send + Sync;

/// An application, with the setup that deploys it and a generator of its calls.
#[derive(Clone)]
pub struct Workload {
    /// Its versions, the oldest first.
    pub(crate) versions: Applications,
    /// Its newest version from another source.
    pub(crate) other_build: Option<Code>,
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
    pub(crate) organizations: Vec<String>,
    /// A replica whose operator installs the newest version only when the replica has stopped without it.
    pub(crate) outdated: Option<u16>,
    /// The build that this replica has until then in place of the newest version.
    pub(crate) other_build: Option<Code>,
    /// Whether disks fail while the application reads.
    pub(crate) has_faults: bool,
    /// Whether clients write under the prefix of the events before that is closed.
    pub(crate) plants_events: bool,
    /// The first input of each idempotency key.
    pub(crate) keyed_inputs: BTreeMap<u64, String>,
    pub(crate) random: Random,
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

    /// Whether its first version is a module.
    pub(crate) fn is_module(&self) -> bool {
        self.modules.is_some()
    }

    pub(crate) fn codes(&self) -> &[Code] {
        self.versions.codes()
    }
}

impl fmt::Debug for Workload {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

fn json(value: &impl Json) -> String {
    serde_json::to_string(value).expect("JSON can express the application's types")
}
