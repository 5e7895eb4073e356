//! Running an application in a unit test.

mod memory;
pub mod process;
mod secrets;

use crate::host::{Code, Emitted, Environment, Function, Invocation, Program, Report, Run};
use crate::invocation::Fault;
use crate::state::Store;
use crate::{Application, Caller, Input, Json, Refused, State, fuel};
use process::Process;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) use memory::Memory;

/// How often each function is run. Two runs are not enough: half of the time, they iterate over a `HashMap` of two entries in the
/// same order.
const RUNS: usize = 16;

/// The first block, and the limits that a cluster has by default.
const FIRST: Environment = Environment {
    height: 1,
    time_ms: 1_800_000_000_000,
    key_bytes_max: 4 << 10,
    value_bytes_max: 1 << 20,
    fuel: fuel::CALL_MAX,
};

/// An application with its rows in memory, under the rules and with the fuel of a replica. Each call is a block.
///
/// It warns on standard error if an input has an envelope whose plain value clients would not withhold.
///
/// # Panics
/// Native code is run several times, and every function panics if the replies, the writes or the fuel differ: such
/// code would make replicas diverge. It also panics if [`Application::check`] fails after a change.
pub struct Sandbox<A> {
    ledger: Ledger,
    runner: AssertUnwindSafe<Runner>,
    fuel: AtomicU64,
    application: PhantomData<A>,
}

/// The state that survives an upgrade.
struct Ledger {
    memory: Memory,
    events: Vec<Emitted>,
    environment: Environment,
}

enum Runner {
    /// Code in this process, with the fuel of a run.
    Here(Box<dyn Program>, u64),
    Process(Process),
}

impl<A: Application> Sandbox<A> {
    /// Builds the project that is being tested, and deploys its module in a cluster of these organizations. The module gets the
    /// same fuel, memory and stack as on a replica.
    ///
    /// The module runs in a process of `conclave`, which has to be on the `PATH` or be named by the variable `CONCLAVE`.
    ///
    /// # Errors
    /// When the deployment is refused.
    ///
    /// # Panics
    /// If the module cannot be built.
    pub fn built(organizations: &[&str], setup: A::Setup) -> Result<Self, Refused> {
        Self::built_from(".", organizations, setup)
    }

    /// As [`Self::built`], for another project's directory or a module's file.
    ///
    /// # Errors
    /// When the deployment is refused.
    pub fn built_from(
        path: impl AsRef<Path>,
        organizations: &[&str],
        setup: A::Setup,
    ) -> Result<Self, Refused> {
        let ledger = Ledger::of(organizations);
        let process = Process::start::<A>(path.as_ref(), &ledger.memory);
        Self::begin(Runner::Process(process), ledger, None, &setup)
    }

    /// Deploys the application's native code. That needs far less fuel than its module.
    ///
    /// # Errors
    /// When the deployment is refused.
    pub fn deploy(organizations: &[&str], setup: A::Setup) -> Result<Self, Refused> {
        Self::begin(Runner::native::<A>(), Ledger::of(organizations), None, &setup)
    }

    /// As [`Self::built`], with a `conclave_module::Module` in this process.
    ///
    /// # Errors
    /// When the deployment is refused.
    pub fn module(
        module: impl Program + 'static,
        organizations: &[&str],
        setup: A::Setup,
    ) -> Result<Self, Refused> {
        let runner = Runner::Here(Box::new(module), fuel::MODULE_MAX);
        Self::begin(runner, Ledger::of(organizations), None, &setup)
    }

    /// Replaces the application by the native code of a later version, which keeps the rows and the events.
    ///
    /// # Errors
    /// When the deployment is refused.
    pub fn upgrade<B: Application>(self, setup: B::Setup) -> Result<Sandbox<B>, Refused> {
        self.replace(Runner::native::<B>(), &setup)
    }

    /// As [`Self::upgrade`], with a module as [`Self::built_from`] takes it.
    ///
    /// # Errors
    /// When the deployment is refused.
    pub fn upgrade_from<B: Application>(
        self,
        path: impl AsRef<Path>,
        setup: B::Setup,
    ) -> Result<Sandbox<B>, Refused> {
        let process = Process::start::<B>(path.as_ref(), &self.ledger.memory);
        self.replace(Runner::Process(process), &setup)
    }

    /// Runs `configure`, as after the owners' vote.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub fn configure(&mut self, setup: A::Setup) -> Result<(), Refused> {
        self.change(Function::Configure(&encode(&setup))).map(drop)
    }

    /// Executes a call.
    ///
    /// # Errors
    /// When it is refused, panics or runs out of fuel. Nothing has changed then.
    pub fn call(&mut self, caller: &Caller, call: A::Call) -> Result<A::Reply, Refused> {
        let call = &encode(&call);
        secrets::warn::<A>(Input::Call, call);
        self.change(Invocation::Call(caller, call).into()).map(|reply| decode(&reply))
    }

    /// Executes a query.
    ///
    /// # Errors
    /// When it is refused, panics or runs out of fuel.
    pub fn query(&self, query: A::Query) -> Result<A::Reply, Refused> {
        let query = &encode(&query);
        secrets::warn::<A>(Input::Query, query);
        self.run(Invocation::Query(query).into()).map(|(reply, _)| decode(&reply))
    }

    /// The rows, to be read with unlimited fuel.
    #[must_use]
    pub fn state(&self) -> State<'_> {
        let Ledger { memory, environment, .. } = &self.ledger;
        State(Store::new(memory, Environment { fuel: u64::MAX, ..*environment }))
    }

    /// The events that were emitted and not forgotten, the oldest first.
    #[must_use]
    pub fn events(&self) -> &[Emitted] {
        &self.ledger.events
    }

    /// The fuel that the last run used, whether it succeeded or not.
    #[must_use]
    pub fn fuel(&self) -> u64 {
        self.fuel.load(Ordering::Relaxed)
    }

    /// Advances the ledger's time, which does not move by itself.
    pub fn advance_time(&mut self, milliseconds: u64) {
        self.ledger.environment.time_ms += milliseconds;
    }

    fn replace<B: Application>(
        self,
        runner: Runner,
        setup: &B::Setup,
    ) -> Result<Sandbox<B>, Refused> {
        assert_eq!(B::NAME, A::NAME, "an upgrade keeps the name");
        assert!(B::VERSION > A::VERSION, "an upgrade has a higher version");
        Sandbox::begin(runner, self.ledger, Some(A::VERSION), setup)
    }

    fn begin(
        runner: Runner,
        ledger: Ledger,
        previous: Option<u32>,
        setup: &A::Setup,
    ) -> Result<Self, Refused> {
        let (runner, fuel) = (AssertUnwindSafe(runner), AtomicU64::new(0));
        let mut sandbox = Self { ledger, runner, fuel, application: PhantomData };
        sandbox.change(Invocation::Deploy(previous, &encode(setup)).into())?;
        Ok(sandbox)
    }

    fn change(&mut self, what: Function<'_>) -> Result<String, Refused> {
        self.ledger.environment.height += 1;
        let (reply, Report { run, events, forgotten, .. }) = self.run(what)?;
        let kept = &mut self.ledger.events;
        kept.drain(..kept.len().min(forgotten as usize));
        kept.extend(events);
        self.ledger.memory.apply(run.writes);
        if let Err(broken) = A::check(&self.state()) {
            panic!("the invariant of {} is broken after {what:?}: {broken}", A::NAME);
        }
        Ok(reply)
    }

    /// Returns the reply of a run that succeeds, and its full report.
    fn run(&self, what: Function<'_>) -> Result<(String, Report), Refused> {
        let (report, remark) = match &*self.runner {
            Runner::Here(program, fuel) => (self.run_repeatedly(&**program, *fuel, what), None),
            Runner::Process(process) => {
                let report = process.run(self.ledger.environment, what);
                let remark = Some(report.remark.clone());
                (report, remark)
            }
        };
        self.fuel.store(report.run.fuel, Ordering::Relaxed);
        let reply = report.run.reply.clone().map_err(|fault| refusal(fault, remark))?;
        Ok((reply, report))
    }

    fn run_repeatedly(&self, program: &dyn Program, fuel: u64, what: Function<'_>) -> Report {
        let environment = Environment { fuel, ..self.ledger.environment };
        // The ledger does not record the words of a panic, so they may differ.
        let run = || Report {
            remark: String::new(),
            ..program.report(&self.ledger.memory, environment, what)
        };
        let first = run();
        if let Some(other) = (1..RUNS).map(|_| run()).find(|other| *other != first) {
            panic!(
                "{} is not deterministic. {what:?} gave\n  {}\nand then\n  {}\nDoes it iterate over a HashMap or \
                 HashSet, or use a clock, a random number or a static variable?",
                A::NAME,
                describe(&first),
                describe(&other),
            );
        }
        first
    }
}

impl Ledger {
    fn of(organizations: &[&str]) -> Self {
        let organizations = organizations.iter().map(ToString::to_string).collect();
        Self {
            memory: Memory { organizations, ..Memory::default() },
            events: Vec::new(),
            environment: FIRST,
        }
    }
}

impl Runner {
    fn native<A: Application>() -> Self {
        Self::Here(Box::new(Code::of::<A>()), fuel::CALL_MAX)
    }
}

/// Native code has printed the message of its panic itself, and so has no `remark`.
fn refusal(fault: Fault, remark: Option<String>) -> Refused {
    match (fault, remark) {
        (Fault::Refused(refused), _) => refused,
        (Fault::Malformed, _) => "the application cannot read the JSON of its own type".into(),
        (Fault::Panicked, None) => "the application panicked".into(),
        (Fault::Panicked, Some(remark)) => format!("the application panicked: {remark}").into(),
        (Fault::OutOfFuel, _) => "the application ran out of fuel".into(),
    }
}

fn describe(Report { run: Run { reply, writes, fuel }, events, .. }: &Report) -> String {
    let text = String::from_utf8_lossy;
    let writes = writes.iter().map(|(key, value)| (text(key), value.as_deref().map(text)));
    let writes = BTreeMap::from_iter(writes);
    format!("{reply:?} for {fuel} fuel, with the writes {writes:?} and the events {events:?}")
}

fn encode(value: &impl Json) -> String {
    serde_json::to_string(value).expect("JSON can express the application's types")
}

fn decode<T: Json>(reply: &str) -> T {
    serde_json::from_str(reply).expect("a reply can be read from its own JSON")
}
