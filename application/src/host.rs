//! The interface for hosts, which run applications: replicas, the simulator and the [`Sandbox`](crate::Sandbox).
//!
//! [`Code`] is an application without its types, a function from JSON and [`Rows`] to a [`Run`]. So a host is compiled
//! once, whatever applications it will run.

pub use crate::invocation::{Fault, Function, Invocation};
pub use crate::rows::{Emitted, Environment, Rows, Visitor, Writes, is_valid_name};

use crate::forms::explain;
use crate::invocation::invoke;
use crate::state::Store;
use crate::{Application, Forms, Input, Refused, State, fuel};
use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The most bytes of a run's reply, writes and events together, so that its result fits into a frame.
const RESULT_BYTES_MAX: usize = (4 << 20) - (4 << 10);

/// The overhead that each row adds to the size of a result, for the longest prefix and the length fields. An event adds it twice,
/// because the replica also records the caller.
const ROW_BYTES: usize = 620;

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

/// As [`Run`], with the events and the message of a panic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The reply, the writes and the fuel.
    pub run: Run,
    /// The events that were emitted, in order. Like the writes, they count only if there is a reply.
    pub events: Vec<Emitted>,
    /// The number of earlier events to remove, the oldest first.
    pub forgotten: u64,
    /// The message of a panic, or the reason why the input is malformed. The ledger does not record it.
    pub remark: String,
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
    invoke: fn(&mut State<'_>, Function<'_>) -> Result<String, Fault>,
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
        self.report(rows, environment, what.into()).run
    }

    /// As [`Self::run`], but for any function, and with the events and the message of a panic.
    #[must_use]
    pub fn report(&self, rows: &dyn Rows, environment: Environment, what: Function<'_>) -> Report {
        let mut remark = String::new();
        let report = reported(rows, environment, what.input(), |state| {
            caught(|| (self.invoke)(state, what)).unwrap_or_else(|panic| {
                remark = message_of(&*panic);
                Err(Fault::Panicked)
            })
        });
        Report { remark, ..report }
    }

    /// Samples of its inputs; `None` if making them panics.
    #[must_use]
    pub fn forms(&self) -> Option<Forms> {
        caught(self.forms).ok()
    }

    /// Names the field that makes this input malformed, if it is.
    #[must_use]
    pub fn explain(&self, input: Input, json: &str) -> Option<String> {
        caught(|| (self.explain)(input, json)).ok()?
    }
}

/// Code that a [`Sandbox`](crate::Sandbox) can run.
pub trait Program: Send + Sync {
    /// As [`Code::run`].
    fn run(&self, rows: &dyn Rows, environment: Environment, what: Invocation<'_>) -> Run;

    /// As [`Code::report`]. By default there are no events, and `configure` refuses.
    fn report(&self, rows: &dyn Rows, environment: Environment, what: Function<'_>) -> Report {
        let refuse = |_: &mut State<'_>| Err(Refused::not_configurable().into());
        match what {
            Function::Invoke(what) => Report::from(self.run(rows, environment, what)),
            Function::Configure(setup) => reported(rows, environment, setup, refuse),
        }
    }
}

impl From<Run> for Report {
    fn from(run: Run) -> Self {
        Self { run, events: Vec::new(), forgotten: 0, remark: String::new() }
    }
}

impl Report {
    /// An upper bound for the bytes that a block needs for this result.
    fn bytes(&self) -> usize {
        let Self { run: Run { reply: Ok(reply), writes, .. }, events, forgotten, .. } = self else {
            return 0;
        };
        let written =
            writes.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len));
        let emitted = events.iter().map(|it| ROW_BYTES + it.kind.len() + it.data.len());
        let rows: usize = written.chain(emitted).map(|bytes| ROW_BYTES + bytes).sum();
        (reply.len() + rows).saturating_add(ROW_BYTES.saturating_mul(*forgotten as usize))
    }
}

impl Program for Code {
    fn run(&self, rows: &dyn Rows, environment: Environment, what: Invocation<'_>) -> Run {
        Code::run(self, rows, environment, what)
    }

    fn report(&self, rows: &dyn Rows, environment: Environment, what: Function<'_>) -> Report {
        Code::report(self, rows, environment, what)
    }
}

/// Gives a function a state of its own, and charges for its input and its reply.
pub fn metered(
    rows: &dyn Rows,
    environment: Environment,
    input: &str,
    function: impl FnOnce(&mut State<'_>) -> Result<String, Fault>,
) -> Run {
    reported(rows, environment, input, function).run
}

/// As [`metered`], with the events.
pub fn reported(
    rows: &dyn Rows,
    environment: Environment,
    input: &str,
    function: impl FnOnce(&mut State<'_>) -> Result<String, Fault>,
) -> Report {
    let mut state = State(Store::new(rows, environment));
    let begun = state.burn(fuel::cost(fuel::START, input.len()));
    let mut reply = begun.map_err(Fault::from).and_then(|()| function(&mut state));
    if state.burn(fuel::cost(0, reply.as_ref().map_or(0, String::len))).is_err() {
        reply = Err(Fault::OutOfFuel);
    }
    let fuel = state.0.fuel_used();
    let Store { writes, events, forgotten, .. } = state.0;
    let mut report = Report { events, forgotten, ..Run { reply, writes, fuel }.into() };
    if report.bytes() > RESULT_BYTES_MAX {
        let reason = "the reply, the writes and the events of one run may have at most 4 MiB";
        report.run.reply = Err(Refused::new(reason).into());
    }
    report
}

/// Emits an event whose data is this text, as [`State::emit`] does with JSON.
///
/// # Errors
/// As that function.
pub fn emit_text(state: &mut State<'_>, kind: &str, data: &str) -> Result<(), Refused> {
    state.0.emit(kind, data)
}

/// The fuel that a run may still use.
#[must_use]
pub fn fuel_left(state: &State<'_>) -> u64 {
    state.0.fuel_left()
}

fn caught<T>(function: impl FnOnce() -> T) -> std::thread::Result<T> {
    IS_RUNNING.set(true);
    let result = catch_unwind(AssertUnwindSafe(function));
    IS_RUNNING.set(false);
    result
}

fn message_of(panic: &(dyn Any + Send)) -> String {
    let fixed = panic.downcast_ref::<&str>().map(ToString::to_string);
    fixed.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default()
}

impl<'a> Function<'a> {
    /// Its setup, call or query.
    #[must_use]
    pub fn input(self) -> &'a str {
        use Invocation::{Call, Check, Deploy, Query};
        match self {
            Self::Invoke(Deploy(_, json) | Call(_, json) | Query(json)) | Self::Configure(json) => {
                json
            }
            Self::Invoke(Check) => "",
        }
    }
}

/// Whether this thread is inside [`Code::run`]. A panic hook learns from this that the panic will be caught.
#[must_use]
pub fn is_running() -> bool {
    IS_RUNNING.get()
}
