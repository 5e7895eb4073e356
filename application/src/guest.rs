//! The code inside a module: what [`module!`](crate::module) exports as `run`.

use crate::forms::{Forms, Input, explain};
use crate::interface::{argument, kind, number, status};
use crate::invocation::{Fault, Function, Invocation, invoke};
use crate::table::trial;
use crate::{Application, Caller, Refused, Role, State};
use conclave_guest::finish;

pub use conclave_guest::Bump;

/// Runs one function of the application, and reports its result to the replica.
pub fn run<A: Application>(kind: u32) -> ! {
    std::panic::set_hook(Box::new(|panic| finish(status::PANICKED, &panic.to_string())));
    let (state, input) = (&mut State::imported(), &text(argument::INPUT));
    let result = match kind {
        kind::DEPLOY => deploy::<A>(state, input),
        kind::CALL => invoke::<A>(state, Invocation::Call(&caller(), input).into()),
        kind::QUERY => invoke::<A>(state, Invocation::Query(input).into()),
        kind::CHECK => invoke::<A>(state, Invocation::Check.into()),
        kind::CONFIGURE => configure::<A>(state, input),
        kind::TABLES => try_tables::<A>(state, input),
        _ => advise::<A>(kind, input),
    };
    match result {
        Ok(reply) => finish(status::REPLY, &reply),
        Err(Fault::Refused(refused)) => finish(status::REFUSED, refused.reason()),
        Err(Fault::Malformed) => finish(status::MALFORMED, ""),
        Err(Fault::Panicked | Fault::OutOfFuel) => finish(status::PANICKED, ""),
    }
}

// A function pays for all its operators, so what a call does not need stays out of `run`.
#[inline(never)]
fn deploy<A: Application>(state: &mut State<'_>, setup: &str) -> Result<String, Fault> {
    let version = |which| conclave_guest::number(which).and_then(|it| u32::try_from(it).ok());
    // Otherwise the wrong file would take over the rows of another application.
    if text(argument::NAME) != A::NAME || version(number::VERSION) != Some(A::VERSION) {
        return Err(
            Refused::new(format!("the module is version {} of {}", A::VERSION, A::NAME)).into()
        );
    }
    invoke::<A>(state, Invocation::Deploy(version(number::PREVIOUS), setup).into())
}

#[inline(never)]
fn configure<A: Application>(state: &mut State<'_>, setup: &str) -> Result<String, Fault> {
    finish(status::CONFIGURED, &invoke::<A>(state, Function::Configure(setup))?)
}

#[inline(never)]
fn try_tables<A: Application>(state: &mut State<'_>, input: &str) -> Result<String, Fault> {
    let (setup, rows): (String, Vec<_>) =
        serde_json::from_str(input).map_err(|_| Fault::Malformed)?;
    deploy::<A>(state, &setup)?;
    Ok(trial::reply(&rows)?)
}

#[inline(never)]
fn advise<A: Application>(kind: u32, json: &str) -> ! {
    if kind == kind::FORMS {
        finish(status::REPLY, &serde_json::to_string(&Forms::of::<A>()).unwrap_or_default());
    }
    let input = [Input::Setup, Input::Call, Input::Query][(kind - kind::EXPLAIN) as usize];
    match explain::<A>(input, json) {
        Some(why) => finish(status::MALFORMED, &why),
        None => finish(status::REPLY, "null"),
    }
}

fn caller() -> Caller {
    Caller {
        key: bytes(argument::KEY).try_into().unwrap_or_default(),
        organization: text(argument::ORGANIZATION),
        role: if conclave_guest::number(number::ROLE) == Some(0) {
            Role::Admin
        } else {
            Role::Writer
        },
        prefix: bytes(argument::PREFIX),
    }
}

fn bytes(which: u32) -> Vec<u8> {
    conclave_guest::argument(which).unwrap_or_default()
}

fn text(which: u32) -> String {
    String::from_utf8(bytes(which)).unwrap_or_default()
}
