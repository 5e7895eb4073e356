//! The side of those who run applications: replicas, the simulator and the [`Sandbox`](crate::Sandbox).
//!
//! [`Code`] is an application without its types, a function from JSON and [`Rows`] to a [`Run`]. So a host is compiled
//! once, whatever applications it will run.

pub use crate::invocation::{Fault, Invocation};

use crate::forms::explain;
use crate::invocation::invoke;
use crate::state::Store;
use crate::{Application, Forms, Input, Refused, State, fuel};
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
    forms: fn() -> Forms,
    explain: fn(Input, &str) -> Option<String>,
}

impl Code {
    /// The code of an application.
    #[must_use]
    pub fn of<A: Application>() -> Self {
        Self {
            name: A::NAME,
            version: A::VERSION,
            source: A::SOURCE,
            invoke: invoke::<A>,
            forms: Forms::of::<A>,
            explain: explain::<A>,
        }
    }

    /// Runs one function of the application. It changes no row, and catches a panic.
    #[must_use]
    pub fn run(&self, rows: &dyn Rows, environment: Environment, what: Invocation<'_>) -> Run {
        metered(rows, environment, what.input(), |state| {
            caught(|| (self.invoke)(state, what)).unwrap_or(Err(Fault::Panicked))
        })
    }

    /// Samples of its inputs; `None` if making them panics.
    #[must_use]
    pub fn forms(&self) -> Option<Forms> {
        caught(self.forms)
    }

    /// Names the field that makes this input malformed, if it is.
    #[must_use]
    pub fn explain(&self, input: Input, json: &str) -> Option<String> {
        caught(|| (self.explain)(input, json))?
    }
}

/// Code that a [`Sandbox`](crate::Sandbox) can run.
pub trait Program: Send + Sync {
    /// As [`Code::run`].
    fn run(&self, rows: &dyn Rows, environment: Environment, what: Invocation<'_>) -> Run;
}

impl Program for Code {
    fn run(&self, rows: &dyn Rows, environment: Environment, what: Invocation<'_>) -> Run {
        Code::run(self, rows, environment, what)
    }
}

/// Gives a function a state of its own, and charges for its input and its reply.
pub fn metered(
    rows: &dyn Rows,
    environment: Environment,
    input: &str,
    function: impl FnOnce(&mut State<'_>) -> Result<String, Fault>,
) -> Run {
    let mut state = State(Store::new(rows, environment));
    let begun = state.burn(fuel::cost(fuel::START, input.len()));
    let mut reply = begun.map_err(Fault::from).and_then(|()| function(&mut state));
    if state.burn(fuel::cost(0, reply.as_ref().map_or(0, String::len))).is_err() {
        reply = Err(Fault::OutOfFuel);
    }
    let (writes, fuel) = state.0.finish();
    Run { reply, writes, fuel }
}

/// The fuel that a run may still use.
#[must_use]
pub fn fuel_left(state: &State<'_>) -> u64 {
    state.0.fuel_left()
}

fn caught<T>(function: impl FnOnce() -> T) -> Option<T> {
    IS_RUNNING.set(true);
    let result = catch_unwind(AssertUnwindSafe(function));
    IS_RUNNING.set(false);
    result.ok()
}

impl Invocation<'_> {
    fn input(&self) -> &str {
        match self {
            Self::Deploy(_, json) | Self::Call(_, json) | Self::Query(json) => json,
            Self::Check => "",
        }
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
