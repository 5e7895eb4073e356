//! Running an application's code on the rows under its prefix.

use super::emitting::{self, EventOrigin};
use super::{ActiveRun, Activity};
use crate::kv::Writer;
use crate::registry::interpreter_failed;
use crate::state_machine::StateView;
use crate::storage::TableReader;
use conclave_application::host::{Code, Environment, Function, Invocation, Report, Rows, Visitor};
use conclave_application::{Caller, Refused, fuel};
use conclave_crypto::mistake;
use conclave_module::Module;
use conclave_protocol::applications::{Answer, Failure, Write};
use conclave_protocol::configuration::Configuration;
use conclave_protocol::governance::{EventPrefixes, Governance};
use conclave_protocol::kv::{Row, prefix_end};
use conclave_protocol::membership::{ClientEntry, Role};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{ClientId, RequestPosition, Timestamp};
use std::cell::{Cell, OnceCell};
use std::ops::ControlFlow;

/// The place in the ledger and in the store at which an application runs.
pub(crate) struct Site<'a> {
    pub(crate) prefix: &'a str,
    pub(crate) position: RequestPosition,
    pub(crate) timestamp: Timestamp,
    pub(crate) client: ClientId,
    pub(crate) configuration: &'a Configuration,
    pub(crate) governance: Option<&'a Governance>,
    pub(crate) activity: &'a Activity,
}

/// The code of a version.
#[derive(Clone, Copy)]
pub(crate) enum Program<'a> {
    Native(&'a Code),
    Module(&'a Module),
}

/// The rows under one prefix. The application never gets the view, which also reaches sessions and the registry.
struct Prefixed<'a> {
    view: &'a dyn TableReader,
    site: &'a Site<'a>,
    /// The first error of the storage, which the application may have ignored.
    error: OnceCell<StorageError>,
    /// Still set after a run if the storage panicked, which must not pass for a panic of the application.
    is_reading: Cell<bool>,
}

impl Site<'_> {
    /// Runs one function of an application and applies its writes. Returns the answer and the fuel that was used.
    pub(crate) fn run(
        &self,
        view: &mut dyn StateView,
        program: Program<'_>,
        function: Function<'_>,
    ) -> Result<(Answer, u64), StorageError> {
        let report = self.try_out(&*view, program, function)?;
        let (reply, fuel) = (report.run.reply.clone().map_err(Failure::from), report.run.fuel);
        let mut writes = Vec::new();
        if is_applied(&reply) {
            writes = self.apply(view, report, function)?;
        }
        if mistake!("result-omits-application-writes") {
            writes.clear();
        }
        Ok((Answer { writes, reply }, fuel))
    }

    /// Runs one function of an application, and changes nothing.
    pub(crate) fn try_out(
        &self,
        view: &dyn TableReader,
        program: Program<'_>,
        function: Function<'_>,
    ) -> Result<Report, StorageError> {
        let environment = self.environment(program, function);
        self.with_rows(view, |rows| match program {
            Program::Native(code) => Ok(self.run_native(code, rows, environment, function)),
            // Its fuel ends it, so no watchdog has to know of it.
            Program::Module(module) => module
                .report(rows, environment, function)
                .map_err(|error| interpreter_failed(module.name(), &error)),
        })?
    }

    /// The fuel of one run of this program.
    pub(crate) fn fuel_max(&self, program: Program<'_>) -> u64 {
        let has_more = self.configuration.rules().gives_modules_more_fuel
            || mistake!("more-fuel-before-switch");
        match program {
            Program::Module(_) if has_more => fuel::MODULE_MAX,
            Program::Module(_) | Program::Native(_) => fuel::CALL_MAX,
        }
    }

    /// Lets a function read the rows under the prefix.
    pub(crate) fn with_rows<T>(
        &self,
        view: &dyn TableReader,
        read: impl FnOnce(&dyn Rows) -> T,
    ) -> Result<T, StorageError> {
        let rows =
            Prefixed { view, site: self, error: OnceCell::new(), is_reading: Cell::new(false) };
        let result = read(&rows);
        rows.finish().map(|()| result)
    }

    fn run_native(
        &self,
        code: &Code,
        rows: &dyn Rows,
        environment: Environment,
        function: Function<'_>,
    ) -> Report {
        let (height, client) = (self.position.height, self.client);
        let running = ActiveRun { application: code.name, version: code.version, height, client };
        let mut report = self.activity.during(running, || code.report(rows, environment, function));
        // Replicas cannot see in advance whether native code emits, and so close no prefix for it.
        if report.run.reply.is_ok() && has_events(&report) {
            report.run.reply = Err(Refused::new("only a module can have events").into());
        }
        report
    }

    fn environment(&self, program: Program<'_>, function: Function<'_>) -> Environment {
        let is_unlimited = matches!(function, Function::Invoke(Invocation::Check))
            || mistake!("call-fuel-unlimited");
        let limits = &self.configuration.limits;
        Environment {
            height: self.position.height.0,
            time_ms: self.timestamp.0,
            key_bytes_max: (limits.key_bytes_max as usize).saturating_sub(self.prefix.len()),
            value_bytes_max: limits.value_bytes_max as usize,
            fuel: if is_unlimited { u64::MAX } else { self.fuel_max(program) },
        }
    }

    /// Writes the events and the changes as one revision, and returns those that changed a key. The prefix of the events sorts
    /// first.
    fn apply(
        &self,
        view: &mut dyn StateView,
        report: Report,
        function: Function<'_>,
    ) -> Result<Vec<Write>, StorageError> {
        let (mut writer, mut changed) = (Writer::new(view, self.position.height), Vec::new());
        if has_events(&report) {
            let caller = if let Function::Invoke(Invocation::Call(caller, _)) = function {
                Some((caller.organization.clone(), self.client))
            } else {
                None
            };
            let origin = EventOrigin { position: self.position, time: self.timestamp, caller };
            let prefix = EventPrefixes::beside(self.prefix);
            changed =
                emitting::write(&mut writer, &prefix, &origin, (report.forgotten, report.events))?;
        }
        for (key, value) in report.run.writes {
            let key = self.key(&key);
            let put = match value {
                Some(value) => Some((writer.put(&key, &value, None, None)?, value.into())),
                None if writer.delete(&key)? => None,
                None => continue,
            };
            changed.push(Write { key, put });
        }
        writer.finish();
        Ok(changed)
    }

    /// The key in the store of one of the application's keys.
    pub(crate) fn key(&self, relative: &[u8]) -> Vec<u8> {
        [self.prefix.as_bytes(), relative].concat()
    }
}

impl Rows for Prefixed<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
        self.read(|| {
            let mut found = None;
            self.view.inspect(Table::Store, &self.site.key(key), &mut |row| {
                found = Some(Row::parse(row).map(|row| row.value.to_vec()));
            })?;
            found.transpose()
        })
    }

    fn visit(&self, from: &[u8], to: Option<&[u8]>, visitor: Visitor<'_>) -> Result<(), Refused> {
        let prefix = self.site.prefix.as_bytes();
        let to = match to {
            Some(to) => Some(self.site.key(to)),
            None => prefix_end(prefix).filter(|_| !mistake!("application-range-without-end")),
        };
        self.read(|| {
            let mut parsed = Ok(());
            self.view.visit(
                Table::Store,
                &self.site.key(from),
                to.as_deref(),
                &mut |key, row| match Row::parse(row) {
                    Ok(row) => visitor(key.strip_prefix(prefix).unwrap_or(key), row.value),
                    Err(error) => {
                        parsed = Err(error);
                        ControlFlow::Break(())
                    }
                },
            )?;
            parsed
        })
    }

    fn is_organization(&self, name: &str) -> bool {
        self.site.governance.is_some_and(|it| it.organizations.contains_key(name))
    }
}

impl Prefixed<'_> {
    fn read<T>(&self, read: impl FnOnce() -> Result<T, StorageError>) -> Result<T, Refused> {
        let has_panicked = self.is_reading.replace(true);
        let result = read();
        self.is_reading.set(has_panicked);
        result.map_err(|error| {
            let _ = self.error.set(error);
            "the storage failed".into()
        })
    }

    /// Fails if the storage did. Otherwise one bad disk would turn into a refusal that this replica attests.
    fn finish(self) -> Result<(), StorageError> {
        let panic = self.is_reading.get().then(|| StorageError {
            operation: "read",
            location: Table::Store.name().to_owned(),
            reason: "the storage panicked".to_owned(),
        });
        let error = self.error.into_inner().or(panic);
        error.filter(|_| !mistake!("application-swallows-storage-error")).map_or(Ok(()), Err)
    }
}

/// A client as an application sees it; `None` if it is not authorized to call.
pub(crate) fn caller(client: &ClientEntry) -> Option<Caller> {
    let mut caller = Caller::of(&client.organization);
    caller.key = *client.key.as_bytes();
    caller.prefix.clone_from(&client.prefix);
    match client.role {
        Role::Admin => caller.role = conclave_application::Role::Admin,
        Role::Reader if !mistake!("reader-calls-application") => return None,
        Role::Writer | Role::Reader => {}
    }
    Some(caller)
}

fn has_events(report: &Report) -> bool {
    !report.events.is_empty() || report.forgotten > 0
}

/// Whether the writes of a run take effect. A transfer that debits and then fails must leave no debit.
fn is_applied(reply: &Result<String, Failure>) -> bool {
    match reply {
        Ok(_) => true,
        Err(Failure::Panicked) => mistake!("panicked-call-keeps-writes"),
        Err(_) => mistake!("refused-call-keeps-writes"),
    }
}
