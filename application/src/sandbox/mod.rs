//! Running an application in a unit test.

use crate::host::{Code, Environment, Fault, Invocation, Program, Rows, Run, Visitor};
use crate::state::Store;
use crate::{Application, Caller, Json, Refused, State, fuel};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::ops::Bound;
use std::panic::AssertUnwindSafe;

/// How often everything is run. Two runs would iterate over a `HashMap` of two entries alike in half of all tests.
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
/// # Panics
/// Every function runs the application several times, and panics if the replies, the writes or the fuel differ: such
/// code would make replicas diverge. It also panics if [`Application::check`] fails after a change.
pub struct Sandbox<A> {
    memory: Memory,
    environment: Environment,
    program: AssertUnwindSafe<Box<dyn Program>>,
    application: PhantomData<A>,
}

struct Memory {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    organizations: Vec<String>,
}

impl<A: Application> Sandbox<A> {
    /// Deploys the application in a cluster of these organizations.
    ///
    /// # Errors
    /// When the deployment is refused.
    pub fn deploy(organizations: &[&str], setup: A::Setup) -> Result<Self, Refused> {
        Self::module(Code::of::<A>(), organizations, setup)
    }

    /// As [`Self::deploy`], with the application's build as a `conclave_module::Module`. That needs more fuel than its native
    /// code.
    ///
    /// # Errors
    /// When the deployment is refused.
    pub fn module(
        module: impl Program + 'static,
        organizations: &[&str],
        setup: A::Setup,
    ) -> Result<Self, Refused> {
        let organizations = organizations.iter().map(ToString::to_string).collect();
        Self::begin(
            Box::new(module),
            Memory { rows: BTreeMap::new(), organizations },
            FIRST,
            None,
            &setup,
        )
    }

    /// Replaces the application by a later version, which keeps the rows.
    ///
    /// # Errors
    /// When the deployment is refused.
    pub fn upgrade<B: Application>(self, setup: B::Setup) -> Result<Sandbox<B>, Refused> {
        assert_eq!(B::NAME, A::NAME, "an upgrade keeps the name");
        assert!(B::VERSION > A::VERSION, "an upgrade has a higher version");
        Sandbox::begin(
            Box::new(Code::of::<B>()),
            self.memory,
            self.environment,
            Some(A::VERSION),
            &setup,
        )
    }

    /// Executes a call.
    ///
    /// # Errors
    /// When it is refused, panics or runs out of fuel. Nothing has changed then.
    pub fn call(&mut self, caller: &Caller, call: A::Call) -> Result<A::Reply, Refused> {
        self.change(Invocation::Call(caller, &encode(&call))).map(|reply| decode(&reply))
    }

    /// Executes a query.
    ///
    /// # Errors
    /// When it is refused, panics or runs out of fuel.
    pub fn query(&self, query: A::Query) -> Result<A::Reply, Refused> {
        let run = self.run(Invocation::Query(&encode(&query)));
        run.reply.map(|reply| decode(&reply)).map_err(refusal)
    }

    /// The rows, to be read with unlimited fuel.
    #[must_use]
    pub fn state(&self) -> State<'_> {
        State(Store::new(&self.memory, Environment { fuel: u64::MAX, ..self.environment }))
    }

    /// Lets time pass, which otherwise stands still.
    pub fn advance_time(&mut self, milliseconds: u64) {
        self.environment.time_ms += milliseconds;
    }

    fn begin(
        program: Box<dyn Program>,
        memory: Memory,
        environment: Environment,
        previous: Option<u32>,
        setup: &A::Setup,
    ) -> Result<Self, Refused> {
        let mut sandbox = Self {
            memory,
            environment,
            program: AssertUnwindSafe(program),
            application: PhantomData,
        };
        sandbox.change(Invocation::Deploy(previous, &encode(setup)))?;
        Ok(sandbox)
    }

    fn change(&mut self, what: Invocation<'_>) -> Result<String, Refused> {
        self.environment.height += 1;
        let Run { reply, writes, .. } = self.run(what);
        let reply = reply.map_err(refusal)?;
        for (key, value) in writes {
            match value {
                Some(value) => self.memory.rows.insert(key, value),
                None => self.memory.rows.remove(&key),
            };
        }
        if let Err(broken) = A::check(&self.state()) {
            panic!("the invariant of {} is broken after {what:?}: {broken}", A::NAME);
        }
        Ok(reply)
    }

    fn run(&self, what: Invocation<'_>) -> Run {
        let run = || self.program.run(&self.memory, self.environment, what);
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

impl Rows for Memory {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
        Ok(self.rows.get(key).cloned())
    }

    fn visit(&self, from: &[u8], to: Option<&[u8]>, visitor: Visitor<'_>) -> Result<(), Refused> {
        let bounds = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        let _ = self.rows.range::<[u8], _>(bounds).try_for_each(|(key, value)| visitor(key, value));
        Ok(())
    }

    fn is_organization(&self, name: &str) -> bool {
        self.organizations.iter().any(|it| it == name)
    }
}

fn refusal(fault: Fault) -> Refused {
    match fault {
        Fault::Refused(refused) => refused,
        Fault::Malformed => "the application cannot read the JSON of its own type".into(),
        Fault::Panicked => "the application panicked".into(),
        Fault::OutOfFuel => "the application ran out of fuel".into(),
    }
}

fn describe(Run { reply, writes, fuel }: &Run) -> String {
    let text = String::from_utf8_lossy;
    let writes = writes.iter().map(|(key, value)| (text(key), value.as_deref().map(text)));
    format!("{reply:?} for {fuel} fuel, with the writes {:?}", BTreeMap::from_iter(writes))
}

fn encode(value: &impl Json) -> String {
    serde_json::to_string(value).expect("JSON can express the application's types")
}

fn decode<T: Json>(reply: &str) -> T {
    serde_json::from_str(reply).expect("a reply can be read from its own JSON")
}
