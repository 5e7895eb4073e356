//! The side of those who run applications: replicas, the simulator and the [`Sandbox`](crate::Sandbox).
//!
//! [`Code`] is an application without its types, a function from JSON and [`Rows`] to a [`Run`]. So a host is compiled
//! once, whatever applications it will run.

use crate::{Application, Caller, Refused, State, fuel};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};

thread_local! {
    static IS_RUNNING: Cell<bool> = const { Cell::new(false) };
}

/// The last write of each key; `None` removes it.
pub type Writes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// A function that is shown keys and values until it breaks off.
pub type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// The state before a run. Keys are relative to the application's prefix.
///
/// The application may ignore an error, so a host whose storage fails has to remember that itself.
pub trait Rows {
    /// The value of a key.
    ///
    /// # Errors
    /// When the storage fails.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Refused>;

    /// Shows the rows from `from` on and below `to` in the order of their keys. `to` lies above `from`.
    ///
    /// # Errors
    /// When the storage fails.
    fn visit(&self, from: &[u8], to: Option<&[u8]>, visitor: Visitor<'_>) -> Result<(), Refused>;

    /// Whether the cluster has an organization of this name.
    fn is_organization(&self, name: &str) -> bool;
}

/// The block and the limits of a run.
#[derive(Clone, Copy, Debug)]
pub struct Environment {
    /// The block's height.
    pub height: u64,
    /// The block's time, milliseconds since 1970.
    pub time_ms: u64,
    /// The longest key that may be written, without the prefix.
    pub key_bytes_max: usize,
    /// The largest value that may be written.
    pub value_bytes_max: usize,
    /// The fuel that the run may use.
    pub fuel: u64,
}

/// The function of an [`Application`] that is run, with its input as JSON.
#[derive(Clone, Copy, Debug)]
pub enum Invocation<'a> {
    /// `deploy`, with the previous version and the setup.
    Deploy(Option<u32>, &'a str),
    /// `call`.
    Call(&'a Caller, &'a str),
    /// `query`.
    Query(&'a str),
    /// `check`.
    Check,
}

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// The reply as JSON, which is `null` for `deploy` and `check`.
    pub reply: Result<String, Fault>,
    /// The writes that were made. The host applies them only if there is a reply.
    pub writes: Writes,
    /// The fuel that was used.
    pub fuel: u64,
}

/// Why a run has no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The application refused.
    Refused(Refused),
    /// The input is not JSON of the application's type.
    Malformed,
    /// The application panicked.
    Panicked,
    /// The fuel did not suffice.
    OutOfFuel,
}

/// One version of an application.
#[derive(Clone, Copy, Debug)]
pub struct Code {
    /// [`Application::NAME`].
    pub name: &'static str,
    /// [`Application::VERSION`].
    pub version: u32,
    /// [`Application::SOURCE`].
    pub source: &'static [&'static str],
    invoke: fn(&mut State<'_>, Invocation<'_>) -> Result<String, Fault>,
}

impl Code {
    /// The code of an application.
    #[must_use]
    pub fn of<A: Application>() -> Self {
        Self { name: A::NAME, version: A::VERSION, source: A::SOURCE, invoke: invoke::<A> }
    }

    /// Runs one function of the application. It changes no row, and catches a panic.
    #[must_use]
    pub fn run(&self, rows: &dyn Rows, environment: Environment, what: Invocation<'_>) -> Run {
        let mut state = State::new(rows, environment);
        IS_RUNNING.set(true);
        let mut reply = catch_unwind(AssertUnwindSafe(|| {
            state.burn(fuel::cost(fuel::START, what.input().len()))?;
            let reply = (self.invoke)(&mut state, what)?;
            state.burn(fuel::cost(0, reply.len()))?;
            Ok(reply)
        }))
        .unwrap_or(Err(Fault::Panicked));
        IS_RUNNING.set(false);
        if state.is_out_of_fuel() {
            reply = Err(Fault::OutOfFuel);
        }
        let (writes, fuel) = state.finish();
        Run { reply, writes, fuel }
    }
}

impl Invocation<'_> {
    fn input(&self) -> &str {
        match self {
            Self::Deploy(_, json) | Self::Call(_, json) | Self::Query(json) => json,
            Self::Check => "",
        }
    }
}

impl From<Refused> for Fault {
    fn from(refused: Refused) -> Self {
        Self::Refused(refused)
    }
}

/// Whether this thread is inside [`Code::run`]. A panic hook learns from this that the panic will be caught.
#[must_use]
pub fn is_running() -> bool {
    IS_RUNNING.get()
}

/// Whether an application may have this name.
#[must_use]
pub fn is_valid_name(name: &str) -> bool {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    (1..=64).contains(&name.len()) && name.bytes().all(is_allowed)
}

fn invoke<A: Application>(state: &mut State<'_>, what: Invocation<'_>) -> Result<String, Fault> {
    match what {
        Invocation::Deploy(previous, setup) => encode(A::deploy(state, previous, decode(setup)?)),
        Invocation::Call(caller, call) => encode(A::call(state, caller, decode(call)?)),
        Invocation::Query(query) => encode(A::query(state, decode(query)?)),
        Invocation::Check => encode(A::check(state)),
    }
}

fn decode<T: DeserializeOwned>(json: &str) -> Result<T, Fault> {
    serde_json::from_str(json).map_err(|_| Fault::Malformed)
}

fn encode(reply: Result<impl Serialize, Refused>) -> Result<String, Fault> {
    serde_json::to_string(&reply?)
        .map_err(|_| Refused::new("the reply cannot be written as JSON").into())
}
