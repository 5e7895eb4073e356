//! The side of those who run applications: replicas, the simulator and the [`Sandbox`](crate::Sandbox).
//!
//! [`Code`] is an application without its types, a function from JSON and [`Rows`] to a [`Run`]. So a host is compiled
//! once, whatever applications it will run.

pub use crate::invocation::{Fault, Invocation};
pub use crate::rows::{Environment, Rows, Visitor, Writes};

use crate::forms::explain;
use crate::invocation::invoke;
use crate::state::Store;
use crate::{Application, Forms, Input, State, fuel};
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

thread_local! {
    static IS_RUNNING: Cell<bool> = const { Cell::new(false) };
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
