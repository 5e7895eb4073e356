//! The routes of the screen "Applications": what is deployed and by whose votes, and its events.

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use conclave_client_lib::Client;
use conclave_client_lib::events::Event;
use conclave_client_lib::text::printable;
use conclave_config::program::terminal::for_terminal;
use conclave_protocol::applications::{DeployRun, Deployments};
use conclave_protocol::governance::{Closing, Overview};
use conclave_protocol::version::ClusterVersion;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

use super::site::{Reply, Site};
use super::{call_form, openings};
use crate::cli::common::sealed_values::with_inputs_opened;
use crate::cli::deployments::deployment_json;

const EVENTS_SHOWN: u32 = 20;

pub(super) fn routes() -> Router<Site> {
    Router::new()
        .route("/applications", post(applications))
        .route("/applications/forms", post(call_form::forms))
        .route("/applications/openings", post(openings::find))
        .route("/applications/query", post(call_form::query))
        .route("/applications/prepare", post(call_form::prepare))
        .route("/applications/send", post(call_form::send))
        .route("/applications/lookup", post(call_form::look_up))
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

/// Replies with all applications, and the deployments of the named one; without a name, of the first that runs. This
/// adds no block.
async fn applications(State(site): State<Site>, Json(Named { name }): Json<Named>) -> Reply {
    let client = &site.client;
    let (overview, deployments) = tokio::try_join!(client.overview(), client.applications())?;
    let listed = listed(&overview, &deployments);
    let first = listed.iter().min_by_key(|(_, it)| it["state"] != "running");
    let name = first.filter(|_| name.is_empty()).map_or(&name, |(first, _)| first);
    let is_recorded = overview.configuration.has(ClusterVersion::THIRD);
    let runs = if listed.contains_key(name) { client.deploy_runs(name).await? } else { Vec::new() };
    let proposed = overview.governance.proposals.iter().filter_map(|it| it.motion.deployment());
    let proposed = proposed.filter(|(it, _)| it.application == *name).map(|(it, _)| it.version);
    let events = if overview.configuration.has(ClusterVersion::FOURTH) {
        events(client, name).await?
    } else {
        None
    };
    Ok(Json(json!({
        "client": client.key(),
        "events": events,
        "applications": Vec::from_iter(listed.values()),
        "chosen": listed.get(name),
        "is_recorded": is_recorded,
        "runs": Value::from_iter(runs.iter().rev().map(run_json)),
        "proposed": Value::from_iter(proposed),
        "failed_without_run": failed_without_run(&overview, name, &runs),
    })))
}

/// The newest events of an application, the newest first; `None` if it has no module with events.
async fn events(client: &Client, name: &str) -> Result<Option<Value>, String> {
    if !client.event_prefixes().await.map_err(|error| error.to_string())?.0.contains_key(name) {
        return Ok(None);
    }
    let reader = client.clone().with_consistency(client.consistency_of_inquiries());
    let recent =
        reader.recent_events(name, EVENTS_SHOWN).await.map_err(|error| error.to_string())?;
    let mut shown = Vec::new();
    for Event { id, record, .. } in recent.iter().rev() {
        let data = with_inputs_opened(&reader, record.data.clone().into()).await;
        shown.push(json!({
            "id": id.to_string(),
            "kind": record.kind,
            "data": for_terminal(&data),
            "organization": record.caller.as_ref().map(|(organization, _)| organization),
            "height": record.position.height.0,
        }));
    }
    Ok(Some(shown.into()))
}

/// The registry's applications, and those whose first version is proposed or has recently failed.
fn listed(overview: &Overview, deployments: &Deployments) -> BTreeMap<String, Value> {
    let state = &overview.governance;
    let failed = state.closed.iter().filter(|it| it.closing == Closing::Failed);
    let failed = failed.map(|it| (&it.proposal, "failed"));
    let proposals = failed.chain(state.proposals.iter().map(|it| (it, "proposed")));
    let mut listed = BTreeMap::new();
    listed.extend(proposals.filter_map(|(proposal, state)| {
        let name = &proposal.motion.deployment()?.0.application;
        Some((name.clone(), json!({ "application": name, "state": state })))
    }));
    listed.extend(deployments.0.iter().map(|it| (it.0.clone(), deployment_json(it))));
    listed
}

/// The versions of this application's recently failed proposals for which the registry has no run.
fn failed_without_run(overview: &Overview, name: &str, runs: &[DeployRun]) -> Vec<u32> {
    let failed = overview.governance.closed.iter().filter(|it| it.closing == Closing::Failed);
    let deploys = failed.rev().filter_map(|it| Some(it.proposal.motion.deployment()?.0));
    let mut versions =
        Vec::from_iter(deploys.filter(|it| it.application == name).map(|it| it.version));
    for run in runs.iter().filter(|run| !run.succeeded) {
        if let Some(at) = versions.iter().position(|version| *version == run.version) {
            versions.remove(at);
        }
    }
    versions
}

fn run_json(run: &DeployRun) -> Value {
    json!({
        "version": run.version,
        "digest": run.digest,
        "height": run.position.height.0,
        "succeeded": run.succeeded,
        "is_module": run.is_module,
        "approved_by": run.approved_by,
        "reason": printable(&run.reason),
    })
}
