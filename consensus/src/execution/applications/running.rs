//! Running an application's code on the rows under its prefix.

use super::{Activity, Answer, Failure, Running, Write};
use crate::common::membership::{ClientEntry, Limits, Role};
use crate::common::types::{ClientId, Sequence, Timestamp};
use crate::execution::governance::Governance;
use crate::execution::kv::{Row, Writer, prefix_end};
use crate::execution::state_machine::StateView;
use crate::execution::storage::{StorageError, Table, TableReader};
use conclave_application::host::{
    Code, Environment, Fault, Invocation, Rows, Run, Visitor, Writes,
};
use conclave_application::{Caller, Refused, fuel};
use conclave_crypto::{mistake, reached};
use conclave_module::Module;
use std::cell::{Cell, OnceCell};
use std::ops::ControlFlow;

/// The place in the ledger and in the store at which an application runs.
pub(crate) struct Site<'a> {
    pub(crate) prefix: &'a [u8],
    pub(crate) height: Sequence,
    pub(crate) timestamp: Timestamp,
    pub(crate) client: ClientId,
    pub(crate) limits: &'a Limits,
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
        invocation: Invocation<'_>,
    ) -> Result<(Answer, u64), StorageError> {
        let run = self.try_out(&*view, program, invocation)?;
        let reply = run.reply.map_err(Failure::from);
        let mut writes = Vec::new();
        if is_applied(&reply) {
            writes = self.apply(view, run.writes)?;
        }
        if mistake!("result-omits-application-writes") {
            writes.clear();
        }
        Ok((Answer { writes, reply }, run.fuel))
    }

    /// Runs one function of an application, and changes nothing.
    pub(crate) fn try_out(
        &self,
        view: &dyn TableReader,
        program: Program<'_>,
        invocation: Invocation<'_>,
    ) -> Result<Run, StorageError> {
        let environment = self.environment(invocation);
        self.with_rows(view, |rows| match program {
            Program::Native(code) => {
                let Self { height, client, .. } = *self;
                let running =
                    Running { application: code.name, version: code.version, height, client };
                Ok(self.activity.during(running, || code.run(rows, environment, invocation)))
            }
            // Its fuel ends it, so no watchdog has to know of it.
            Program::Module(module) => module
                .run(rows, environment, invocation)
                .map(|(run, _)| run)
                .map_err(|error| interpreter_failed(module.name(), &error)),
        })?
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

    fn environment(&self, invocation: Invocation<'_>) -> Environment {
        let is_unlimited =
            matches!(invocation, Invocation::Check) || mistake!("call-fuel-unlimited");
        Environment {
            height: self.height.0,
            time_ms: self.timestamp.0,
            key_bytes_max: (self.limits.key_bytes_max as usize).saturating_sub(self.prefix.len()),
            value_bytes_max: self.limits.value_bytes_max as usize,
            fuel: if is_unlimited { u64::MAX } else { fuel::CALL_MAX },
        }
    }

    /// Writes the changes as one revision, and returns those that changed a key.
    fn apply(&self, view: &mut dyn StateView, writes: Writes) -> Result<Vec<Write>, StorageError> {
        let mut writer = Writer::new(view, self.height);
        let mut changed = Vec::with_capacity(writes.len());
        for (key, value) in writes {
            let key = self.key(&key);
            let put = match value {
                Some(value) => Some((writer.put(&key, &value, None)?, value.into())),
                None if writer.delete(&key)? => None,
                None => continue,
            };
            changed.push(Write { key, put });
        }
        writer.finish();
        Ok(changed)
    }

    fn key(&self, relative: &[u8]) -> Vec<u8> {
        [self.prefix, relative].concat()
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
        let prefix = self.site.prefix;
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

/// Whether the writes of a run take effect. A transfer that debits and then fails must leave no debit.
fn is_applied(reply: &Result<String, Failure>) -> bool {
    match reply {
        Ok(_) => true,
        Err(Failure::Panicked) => mistake!("panicked-call-keeps-writes"),
        Err(_) => mistake!("refused-call-keeps-writes"),
    }
}

/// Stops the replica as a failed disk does, since its peers may execute what it cannot.
pub(crate) fn interpreter_failed(application: &str, error: &dyn std::error::Error) -> StorageError {
    StorageError {
        operation: "execution",
        location: format!("the module of {application}"),
        reason: error.to_string(),
    }
}

impl From<Fault> for Failure {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Refused(refused) => Failure::Refused(refused.reason().to_owned()),
            Fault::Malformed => Failure::Malformed,
            Fault::Panicked => {
                reached!("an application panics");
                Failure::Panicked
            }
            Fault::OutOfFuel => {
                reached!("an application runs out of fuel");
                Failure::OutOfFuel
            }
        }
    }
}
