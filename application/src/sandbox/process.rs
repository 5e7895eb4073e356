//! A module in a process of `conclave`, so that a project's tests need not compile an interpreter.
//!
//! The two sides exchange lines of JSON, and each keeps a copy of the rows. A project has its own copy of this file, which every
//! later release of `conclave` has to support. So fields are only ever added, with a default.

use super::{FIRST, Memory};
use crate::host::{Emitted, Environment, Fault, Function, Invocation, Program, Report, Run};
use crate::{Application, Caller, Role, fuel};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Mutex;

/// The first line.
#[derive(Serialize, Deserialize)]
struct Start {
    organizations: Vec<String>,
    rows: Vec<(Vec<u8>, Vec<u8>)>,
}

#[derive(Serialize, Deserialize)]
struct Request {
    height: u64,
    time_ms: u64,
    kind: Kind,
    input: String,
}

#[derive(Serialize, Deserialize)]
enum Kind {
    Deploy { previous: Option<u32> },
    Call { key: [u8; 32], organization: String, is_admin: bool, prefix: Vec<u8> },
    Query,
    Check,
    Configure,
}

#[derive(Serialize, Deserialize)]
struct Response {
    end: End,
    writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    fuel: u64,
    events: Vec<Emitted>,
    forgotten: u64,
    remark: String,
}

#[derive(Serialize, Deserialize)]
enum End {
    Reply(String),
    Refused(String),
    Malformed,
    Panicked,
    OutOfFuel,
}

/// The tests' handle on the process. Dropping it ends the process.
pub(super) struct Process {
    child: Child,
    pipes: Mutex<(ChildStdin, BufReader<ChildStdout>)>,
}

impl Process {
    pub(super) fn start<A: Application>(path: &Path, memory: &Memory) -> Self {
        let program = std::env::var_os("CONCLAVE").unwrap_or_else(|| "conclave".into());
        let mut command = Command::new(&program);
        command.args(["application", "sandbox", "--", A::NAME, &A::VERSION.to_string()]).arg(path);
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = spawned.unwrap_or_else(|error| {
            panic!("cannot run {program:?}: {error}; put `conclave` on the PATH, or name it in CONCLAVE")
        });
        let (mut input, output) =
            child.stdin.take().zip(child.stdout.take()).expect("both are piped");
        let rows = memory.rows.clone().into_iter().collect();
        // If the process has ended, the first run says so.
        let _ = send(&mut input, &Start { organizations: memory.organizations.clone(), rows });
        Self { child, pipes: Mutex::new((input, BufReader::new(output))) }
    }

    pub(super) fn run(
        &self,
        Environment { height, time_ms, .. }: Environment,
        what: Function<'_>,
    ) -> Report {
        let request =
            Request { height, time_ms, kind: what.into(), input: what.input().to_owned() };
        let (input, output) = &mut *self.pipes.lock().expect("no earlier run has panicked");
        let response = send(input, &request).and_then(|()| receive::<Response>(output));
        response.ok().flatten().expect("`conclave` runs the module; its error stands above").into()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// The side of `conclave`: runs a module for a sandbox until the input ends.
///
/// # Errors
/// When a pipe fails, or a line is malformed.
pub fn serve(
    module: &dyn Program,
    mut input: impl BufRead,
    mut output: impl Write,
) -> io::Result<()> {
    let Some(Start { organizations, rows }) = receive(&mut input)? else { return Ok(()) };
    let mut memory = Memory { rows: rows.into_iter().collect(), organizations };
    while let Some(Request { height, time_ms, kind, input: json }) = receive(&mut input)? {
        let caller;
        let what = match kind {
            Kind::Deploy { previous } => Invocation::Deploy(previous, &json).into(),
            Kind::Call { key, organization, is_admin, prefix } => {
                let role = if is_admin { Role::Admin } else { Role::Writer };
                caller = Caller { key, organization, role, prefix };
                Invocation::Call(&caller, &json).into()
            }
            Kind::Query => Invocation::Query(&json).into(),
            Kind::Check => Invocation::Check.into(),
            Kind::Configure => Function::Configure(&json),
        };
        let environment = Environment { height, time_ms, fuel: fuel::MODULE_MAX, ..FIRST };
        let report = module.report(&memory, environment, what);
        if report.run.reply.is_ok() {
            memory.apply(report.run.writes.clone());
        }
        send(&mut output, &Response::from(report))?;
    }
    Ok(())
}

fn send(to: &mut impl Write, message: &impl Serialize) -> io::Result<()> {
    to.write_all((serde_json::to_string(message)? + "\n").as_bytes())?;
    to.flush()
}

fn receive<T: DeserializeOwned>(from: &mut impl BufRead) -> io::Result<Option<T>> {
    from.lines().next().map(|line| Ok(serde_json::from_str(&line?)?)).transpose()
}

impl From<Function<'_>> for Kind {
    fn from(what: Function<'_>) -> Self {
        match what {
            Function::Invoke(Invocation::Deploy(previous, _)) => Self::Deploy { previous },
            Function::Invoke(Invocation::Call(caller, _)) => {
                let Caller { key, organization, role, prefix } = caller.clone();
                Self::Call { key, organization, is_admin: role == Role::Admin, prefix }
            }
            Function::Invoke(Invocation::Query(_)) => Self::Query,
            Function::Invoke(Invocation::Check) => Self::Check,
            Function::Configure(_) => Self::Configure,
        }
    }
}

impl From<Report> for Response {
    fn from(
        Report { run: Run { reply, writes, fuel }, events, forgotten, remark }: Report,
    ) -> Self {
        let end = match reply {
            Ok(reply) => End::Reply(reply),
            Err(Fault::Refused(refused)) => End::Refused(refused.to_string()),
            Err(Fault::Malformed) => End::Malformed,
            Err(Fault::Panicked) => End::Panicked,
            Err(Fault::OutOfFuel) => End::OutOfFuel,
        };
        Self { end, writes: writes.into_iter().collect(), fuel, events, forgotten, remark }
    }
}

impl From<Response> for Report {
    fn from(Response { end, writes, fuel, events, forgotten, remark }: Response) -> Self {
        let reply = match end {
            End::Reply(reply) => Ok(reply),
            End::Refused(reason) => Err(Fault::Refused(reason.into())),
            End::Malformed => Err(Fault::Malformed),
            End::Panicked => Err(Fault::Panicked),
            End::OutOfFuel => Err(Fault::OutOfFuel),
        };
        Self {
            run: Run { reply, writes: writes.into_iter().collect(), fuel },
            events,
            forgotten,
            remark,
        }
    }
}
