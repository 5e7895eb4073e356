//! Runs a deployment on the present rows before the vote, so that it does not fail only after the last one.
//!
//! A module runs here. Native code exists only in the replicas' programs, so they are asked.

use conclave_application::host::{Environment, Invocation, Rows, Visitor, Writes};
use conclave_application::{Input, Refused, fuel};
use conclave_client_lib::Client;
use conclave_client_lib::applications::reason_with;
use conclave_client_lib::text::printable;
use conclave_config::ExitCode;
use conclave_module::Module;
use conclave_protocol::applications::{Advice, Deploy, Failure as Reason, Inquiry};
use conclave_protocol::governance::{Operation, Overview, Reply};
use conclave_protocol::version::ClusterVersion;
use serde_bytes::ByteBuf;
use std::cell::Cell;
use std::ops::ControlFlow;
use std::time::UNIX_EPOCH;
use tokio::runtime::Handle;

use super::ask;
use super::table_trial::{Findings, Row, TableTrial};
use super::written::WrittenRows;
use crate::cli::common::run_blocking;
use crate::cli::output::Failure;

/// A `check` reads all rows. This bounds the wait for it.
const CHECK_FUEL: u64 = 256 * fuel::CALL_MAX;

/// An application's rows, fetched as its `deploy` reads them.
struct RemoteRows {
    client: Client,
    runtime: Handle,
    /// `None` for a new application, which has no rows.
    application: Option<String>,
    organizations: Vec<String>,
    is_incomplete: Cell<bool>,
}

/// Refuses a deployment that would fail now, or whose tables do not fit the stored ones. Returns a warning if that cannot be
/// told, or if a module's `check` would refuse the rows afterwards. That is only a warning, since calls may finish a migration.
pub(super) async fn rehearse(
    client: &Client,
    overview: &Overview,
    deploy: &Deploy,
    module: Option<Module>,
) -> Result<Findings, Failure> {
    let (advice, findings) = match module {
        Some(module) => run(client, overview, deploy.clone(), module).await?,
        None => (client.advice(&Inquiry::Rehearse(deploy.clone())).await, Findings::default()),
    };
    let Advice::Rehearsed(result) = advice else {
        let warnings = vec!["the deployment could not be tried before the vote".to_owned()];
        return Ok(Findings { erased: None, warnings });
    };
    result.map(|()| findings).map_err(|(reason, words)| {
        let message = format!(
            "no vote was cast, since the deployment would fail: {}",
            reason_with(&reason, words.as_deref())
        );
        Failure::new(ExitCode::Refused, message)
    })
}

async fn run(
    client: &Client,
    overview: &Overview,
    deploy: Deploy,
    module: Module,
) -> Result<(Advice, Findings), Failure> {
    let listed = ask::send(client, &Operation::ListApplications).await?;
    let Reply::Applications(mut deployments) = listed.reply else { return Err(ask::unexpected()) };
    let known = deployments.0.remove(&deploy.application);
    let previous = known.as_ref().and_then(|it| it.version);
    // The cluster denies this with better words than the module would.
    if previous >= Some(deploy.version) {
        return Ok((Advice::Rehearsed(Ok(())), Findings::default()));
    }
    if module.has_events()
        && let refusal @ Advice::Rehearsed(Err(_)) =
            client.advice(&Inquiry::CheckEvents(deploy.clone())).await
    {
        return Ok((refusal, Findings::default()));
    }
    let environment = environment(overview, &deploy, listed.height.next().0);
    let rows = RemoteRows::new(client, overview, known.map(|_| deploy.application));
    run_blocking(move || {
        let ran = module.run(&rows, environment, Invocation::Deploy(previous, &deploy.setup));
        let (run, remark) =
            ran.map_err(|error| Failure::new(ExitCode::Error, error.to_string()))?;
        let result = run.reply.map(drop).map_err(Reason::from).map_err(|reason| {
            let words = if reason == Reason::Panicked {
                Some(remark)
            } else {
                // The setup of another application fits even less, which is beside the point.
                let is_another = matches!(&reason, Reason::Refused(why) if why.starts_with("the module is version "));
                module.explain(Input::Setup, &deploy.setup).filter(|_| !is_another)
            };
            (reason, words)
        });
        if rows.is_incomplete.get() {
            return Ok((Advice::None, Findings::default()));
        }
        if result.is_err() || rows.application.is_none() {
            return Ok((Advice::Rehearsed(result), Findings::default()));
        }
        let (written, environment) = (WrittenRows { rows: &rows, writes: &run.writes }, Environment { fuel: CHECK_FUEL, ..environment });
        let try_tables = |batch: &[Row]| {
            let input = serde_json::json!([deploy.setup, batch]).to_string();
            module.try_tables(&rows, environment, previous, &input)
        };
        let Findings { erased, warnings } = TableTrial { rows: &written, module: &try_tables }.run().map_err(|why| {
            let why = printable(&why);
            let advice = if why.contains("missing field") { "; give a new field #[serde(default)]" } else { "" };
            Failure::new(ExitCode::Refused, format!("no vote was cast, since the module would fail on the stored rows: {why}{advice}")).unless("--force")
        })?;
        let warnings = warnings.iter().map(|it| printable(it)).chain(check(&module, &written, environment));
        let findings = Findings { erased: erased.as_deref().map(printable), warnings: warnings.collect() };
        Ok((Advice::Rehearsed(result), findings))
    })
    .await
}

/// Whether a second run of this setup changes a row, as one that issues money does. Both runs begin without any rows.
pub(super) async fn is_cumulative(
    client: &Client,
    overview: &Overview,
    deploy: &Deploy,
    module: Module,
) -> Result<bool, Failure> {
    let (rows, environment, setup) = (
        RemoteRows::new(client, overview, None),
        environment(overview, deploy, 1),
        deploy.setup.clone(),
    );
    run_blocking(move || {
        let writes = |before: &Writes| {
            let ran = module.run(
                &WrittenRows { rows: &rows, writes: before },
                environment,
                Invocation::Deploy(None, &setup),
            );
            ran.ok()
                .filter(|(run, _)| run.reply.is_ok())
                .map(|(run, _)| run.writes)
                .unwrap_or_default()
        };
        let first = writes(&Writes::default());
        Ok(writes(&first).iter().any(|(key, value)| first.get(key).unwrap_or(&None) != value))
    })
    .await
}

fn environment(overview: &Overview, deploy: &Deploy, height: u64) -> Environment {
    let (limits, has_more_fuel) =
        (&overview.configuration.limits, overview.configuration.has(ClusterVersion::FOURTH));
    Environment {
        height,
        time_ms: UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64,
        key_bytes_max: (limits.key_bytes_max as usize).saturating_sub(deploy.prefix.len()),
        value_bytes_max: limits.value_bytes_max as usize,
        fuel: if has_more_fuel { fuel::MODULE_MAX } else { fuel::CALL_MAX },
    }
}

/// Runs the module's `check` on the rows as its `deploy` leaves them, and returns a warning unless they pass.
fn check(
    module: &Module,
    rows: &WrittenRows<'_, RemoteRows>,
    environment: Environment,
) -> Option<String> {
    let reply = module.run(rows, environment, Invocation::Check).ok().map(|(run, _)| run.reply);
    match reply.filter(|_| !rows.rows.is_incomplete.get()).map(|it| it.map_err(Reason::from)) {
        Some(Ok(_)) => None,
        Some(Err(Reason::OutOfFuel)) | None => {
            Some("the module's `check` could not read all rows before the vote".to_owned())
        }
        Some(Err(why)) => Some(format!(
            "the module's `check` refuses the rows that it would take over: {}",
            reason_with(&why, None)
        )),
    }
}

impl RemoteRows {
    fn new(client: &Client, overview: &Overview, application: Option<String>) -> Self {
        let organizations = overview.governance.organizations.keys().cloned().collect();
        Self {
            client: client.clone(),
            runtime: Handle::current(),
            application,
            organizations,
            is_incomplete: Cell::new(false),
        }
    }
}

impl Rows for RemoteRows {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
        let mut found = None;
        self.visit(key, Some(&after(key)), &mut |_, value| {
            found = Some(value.to_vec());
            ControlFlow::Break(())
        })?;
        Ok(found)
    }

    fn visit(&self, from: &[u8], to: Option<&[u8]>, visitor: Visitor<'_>) -> Result<(), Refused> {
        let mut next = Some(ByteBuf::from(from));
        while let Some((application, from)) = self.application.clone().zip(next) {
            let inquiry = Inquiry::Rows { application, from, to: to.map(ByteBuf::from) };
            let Advice::Rows(rows, more) = self.runtime.block_on(self.client.advice(&inquiry))
            else {
                self.is_incomplete.set(true);
                return Err("the rows cannot be read".into());
            };
            let goes_on =
                rows.iter().try_for_each(|(key, value)| visitor(key, value)).is_continue() && more;
            next = rows.last().filter(|_| goes_on).map(|(key, _)| after(key));
        }
        Ok(())
    }

    fn is_organization(&self, name: &str) -> bool {
        self.organizations.iter().any(|it| it == name)
    }
}

fn after(key: &[u8]) -> ByteBuf {
    [key, &[0]].concat().into()
}
