//! A translated module, and its runs.

use crate::imports::{Arguments, Host, import, settle};
use crate::limits;
use crate::meter::{COUNTER, meter};
use crate::validation::{BadModule, check};
use conclave_application::host::{
    self, Environment, Fault, Function, Invocation, Program, Report, Rows, Run, Visitor,
};
use conclave_application::interface::{kind, status};
use conclave_application::{Forms, Input, Refused, State, fuel};
use conclave_crypto::mistake;
use std::fmt::Display;
use wasmi::{CompilationMode, Config, Engine, Extern, Instance, Store, TrapCode};

/// Several times what the deepest calls of the largest functions take, so that only the depth of calls ends a recursion.
const STACK_BYTES: usize = limits::CALL_DEPTH * limits::VALUES * 64;

/// The imports that came with cluster version 4.
const EVENT_IMPORTS: [&str; 2] = ["emit", "forget_events"];
const CRYPTOGRAPHY_IMPORTS: [&str; 2] = ["sha256", "verify_ed25519"];

/// One version of an application as a module that is ready to run. Clones share its code.
#[derive(Clone, Debug)]
pub struct Module {
    name: String,
    version: u32,
    code: wasmi::Module,
    instance_fuel: u64,
}

/// Why bytes did not become a [`Module`].
#[derive(Clone, Debug, thiserror::Error)]
pub enum LoadError {
    /// Every replica refuses them alike.
    #[error(transparent)]
    Bad(#[from] BadModule),
    /// They are a good module.
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
}

/// A failure of this machine or its interpreter. Other replicas may not have it, so it must never become a refusal.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the interpreter failed: {0}")]
pub struct RuntimeError(String);

#[derive(Clone, Copy)]
enum Export {
    Run,
    Overflow,
}

/// How an instance ended.
enum InstanceEnd {
    Finished(u32, String),
    Trapped(TrapCode),
    Returned,
}

impl Module {
    /// Checks a module and translates all of it, as this version of this application.
    ///
    /// # Errors
    /// [`LoadError`].
    pub fn load(name: &str, version: u32, bytes: &[u8]) -> Result<Self, LoadError> {
        let outline = check(bytes)?;
        let metered = meter(bytes, &outline).map_err(failed)?;
        let mut config = Config::default();
        config
            .compilation_mode(CompilationMode::Eager)
            .set_max_recursion_depth(limits::CALL_DEPTH)
            .set_max_cached_stacks(1);
        if !mistake!("module-stack-fills-first") {
            config.set_max_stack_height(STACK_BYTES);
        }
        // wasmi frees code only with its engine, so each module has one.
        let code = wasmi::Module::new(&Engine::new(&config), metered).map_err(failed)?;
        Ok(Self { name: name.to_owned(), version, code, instance_fuel: outline.instance_fuel() })
    }

    /// The application's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether it imports a function that emits or forgets events.
    #[must_use]
    pub fn has_events(&self) -> bool {
        self.code.imports().any(|it| EVENT_IMPORTS.contains(&it.name()))
    }

    /// Whether it imports a function that replicas offer only from cluster version 4 on.
    #[must_use]
    pub fn needs_version_4(&self) -> bool {
        self.has_events() || self.code.imports().any(|it| CRYPTOGRAPHY_IMPORTS.contains(&it.name()))
    }

    /// Runs one function in a fresh instance. Also returns what the module said of a panic or a malformed input, which
    /// the ledger does not record.
    ///
    /// # Errors
    /// [`RuntimeError`].
    pub fn run(
        &self,
        rows: &dyn Rows,
        environment: Environment,
        what: Invocation<'_>,
    ) -> Result<(Run, String), RuntimeError> {
        let Report { run, remark, .. } = self.report(rows, environment, what.into())?;
        Ok((run, remark))
    }

    /// As [`Self::run`], for any function and with its events.
    ///
    /// # Errors
    /// [`RuntimeError`].
    pub fn report(
        &self,
        rows: &dyn Rows,
        environment: Environment,
        what: Function<'_>,
    ) -> Result<Report, RuntimeError> {
        let of_kind = |kind| self.arguments(kind, what.input());
        let arguments = match what {
            Function::Invoke(invocation) => match invocation {
                Invocation::Deploy(previous, _) => Arguments { previous, ..of_kind(kind::DEPLOY) },
                Invocation::Call(caller, _) => {
                    Arguments { caller: Some(caller), ..of_kind(kind::CALL) }
                }
                Invocation::Query(_) => of_kind(kind::QUERY),
                Invocation::Check => of_kind(kind::CHECK),
            },
            Function::Configure(_) => of_kind(kind::CONFIGURE),
            _ => return Err(failed("a module has no such function")),
        };
        let configures = arguments.kind == kind::CONFIGURE;
        let mut remark = Ok(String::new());
        let mut report = host::reported(rows, environment, arguments.input, |state| {
            let (fault, words) = match self.instantiate(state, arguments, Export::Run) {
                Ok(InstanceEnd::Finished(status::CONFIGURED, reply)) if configures => {
                    return Ok(reply);
                }
                // The module has mistaken this kind of run for another, perhaps for `deploy`.
                Ok(InstanceEnd::Finished(status::REPLY, _))
                    if configures && !mistake!("any-reply-configures") =>
                {
                    return Err(Refused::not_configurable().into());
                }
                Ok(InstanceEnd::Finished(status::REPLY, reply)) => return Ok(reply),
                Ok(InstanceEnd::Finished(status::REFUSED, reason)) => {
                    return Err(Refused::new(reason).into());
                }
                Ok(InstanceEnd::Finished(status::MALFORMED, why)) => (Fault::Malformed, Ok(why)),
                Ok(InstanceEnd::Finished(_, why)) => (Fault::Panicked, Ok(why)),
                Ok(InstanceEnd::Trapped(trap)) => (Fault::Panicked, Ok(trap.to_string())),
                Ok(InstanceEnd::Returned) => {
                    (Fault::Panicked, Ok("it returned without `finish`".to_owned()))
                }
                Err(error) => (Fault::Panicked, Err(error)),
            };
            remark = words;
            Err(fault)
        });
        report.remark = remark?;
        Ok(report)
    }

    /// Samples of its inputs, if it has any to show.
    #[must_use]
    pub fn forms(&self) -> Option<Forms> {
        let InstanceEnd::Finished(status::REPLY, json) =
            self.ask(self.arguments(kind::FORMS, ""), Export::Run)?
        else {
            return None;
        };
        serde_json::from_str(&json).ok()
    }

    /// Its words on why this input is malformed, if it has any.
    #[must_use]
    pub fn explain(&self, input: Input, json: &str) -> Option<String> {
        let arguments = self.arguments(kind::EXPLAIN + input as u32, json);
        let InstanceEnd::Finished(status::MALFORMED, why) = self.ask(arguments, Export::Run)?
        else {
            return None;
        };
        Some(why).filter(|why| !why.is_empty())
    }

    /// The name and the version as which it can be deployed, if it says so as the libraries for Rust and AssemblyScript do.
    #[must_use]
    pub fn declared(&self) -> Option<(String, u32)> {
        let nameless = Arguments { name: "", ..self.arguments(kind::DEPLOY, "") };
        let InstanceEnd::Finished(status::REFUSED, why) = self.ask(nameless, Export::Run)? else {
            return None;
        };
        let (version, name) = why.strip_prefix("the module is version ")?.split_once(" of ")?;
        Some((name.to_owned(), version.parse().ok()?))
    }

    /// Makes a run of the kind [`kind::TABLES`], and returns its reply, or the text of its refusal or panic. `None` if it ends in another way.
    #[must_use]
    pub fn try_tables(
        &self,
        rows: &dyn Rows,
        environment: Environment,
        previous: Option<u32>,
        input: &str,
    ) -> Option<Result<String, String>> {
        let arguments = Arguments { previous, ..self.arguments(kind::TABLES, input) };
        match self.ask_on(rows, environment, arguments, Export::Run)? {
            InstanceEnd::Finished(status::REPLY, json) => Some(Ok(json)),
            InstanceEnd::Finished(status::REFUSED | status::PANICKED, why) => Some(Err(why)),
            InstanceEnd::Finished(..) | InstanceEnd::Trapped(_) | InstanceEnd::Returned => None,
        }
    }

    /// Whether its export `overflow` shows that it was built without checks for integer overflow.
    #[must_use]
    pub fn wraps_on_overflow(&self) -> bool {
        self.code.get_export("overflow").is_some()
            && !matches!(
                self.ask(self.arguments(kind::CHECK, ""), Export::Overflow),
                Some(InstanceEnd::Trapped(_) | InstanceEnd::Finished(status::PANICKED, _))
            )
    }

    fn arguments<'a>(&'a self, kind: u32, input: &'a str) -> Arguments<'a> {
        Arguments { kind, input, name: &self.name, version: self.version, ..Arguments::default() }
    }

    /// Runs an export outside any ledger, with the fuel of a call.
    fn ask(&self, arguments: Arguments<'_>, export: Export) -> Option<InstanceEnd> {
        let nowhere = Environment {
            height: 0,
            time_ms: 0,
            key_bytes_max: 0,
            value_bytes_max: 0,
            fuel: fuel::MODULE_MAX,
        };
        self.ask_on(&NoRows, nowhere, arguments, export)
    }

    fn ask_on(
        &self,
        rows: &dyn Rows,
        environment: Environment,
        arguments: Arguments<'_>,
        export: Export,
    ) -> Option<InstanceEnd> {
        let mut end = None;
        host::metered(rows, environment, "", |state| {
            end = self.instantiate(state, arguments, export).ok();
            Ok(String::new())
        });
        end
    }

    /// Makes an instance, and calls one of its exports.
    fn instantiate(
        &self,
        state: &mut State<'_>,
        arguments: Arguments<'_>,
        export: Export,
    ) -> Result<InstanceEnd, RuntimeError> {
        if state.burn(self.instance_fuel).is_err() {
            return Ok(InstanceEnd::Trapped(TrapCode::OutOfFuel));
        }
        let mut store = Store::new(self.code.engine(), Host::new(state, arguments));
        store.limiter(|host| &mut host.allocator);
        let imports = Vec::from_iter(
            self.code.imports().map(|it| Extern::from(import(&mut store, it.name()))),
        );
        let instance = Instance::new(&mut store, &self.code, &imports).map_err(failed)?;
        store.data_mut().exports =
            instance.get_memory(&store, "memory").zip(instance.get_global(&store, COUNTER));
        settle(&mut store);
        let mut call = |name, parameters: &[_]| {
            instance
                .get_func(&store, name)
                .map_or(Ok(()), |it| it.call(&mut store, parameters, &mut []))
        };
        let called = call("_initialize", &[]).and_then(|()| match export {
            Export::Run => call("run", &[arguments.kind.cast_signed().into()]),
            Export::Overflow => call("overflow", &[]),
        });
        settle(&mut store);
        let host = store.into_data();
        if host.allocator.has_failed {
            return Err(failed(TrapCode::OutOfSystemMemory));
        }
        match (host.finished, called) {
            (Some((status, text)), _) => Ok(InstanceEnd::Finished(status, text)),
            (None, Ok(())) => Ok(InstanceEnd::Returned),
            (None, Err(error)) => error
                .as_trap_code()
                .filter(|it| is_of_module(*it))
                .map(InstanceEnd::Trapped)
                .ok_or_else(|| failed(error)),
        }
    }
}

impl Program for Module {
    fn run(&self, rows: &dyn Rows, environment: Environment, what: Invocation<'_>) -> Run {
        Module::run(self, rows, environment, what).expect("the interpreter works").0
    }

    fn report(&self, rows: &dyn Rows, environment: Environment, what: Function<'_>) -> Report {
        Module::report(self, rows, environment, what).expect("the interpreter works")
    }
}

/// Whether every machine has this trap alike.
fn is_of_module(trap: TrapCode) -> bool {
    use TrapCode::*;
    match trap {
        UnreachableCodeReached
        | MemoryOutOfBounds
        | TableOutOfBounds
        | IndirectCallToNull
        | IntegerDivisionByZero
        | IntegerOverflow
        | BadConversionToInteger
        | StackOverflow
        | BadSignature => true,
        OutOfFuel | GrowthOperationLimited | OutOfSystemMemory => false,
    }
}

fn failed(why: impl Display) -> RuntimeError {
    RuntimeError(why.to_string())
}

struct NoRows;

impl Rows for NoRows {
    fn get(&self, _: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
        Ok(None)
    }

    fn visit(&self, _: &[u8], _: Option<&[u8]>, _: Visitor<'_>) -> Result<(), Refused> {
        Ok(())
    }

    fn is_organization(&self, _: &str) -> bool {
        false
    }
}
