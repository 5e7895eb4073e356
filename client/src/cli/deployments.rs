//! `conclave applications`.

use clap::Args;
use conclave_application::{Forms, Input};
use conclave_client_lib::Client;
use conclave_client_lib::secret_fields::Declaration;
use conclave_client_lib::text::{printable, shown};
use conclave_config::ExitCode;
use conclave_protocol::applications::{DeployRun, Deployment};
use serde_json::{Value, json};

use super::common::{Common, closing};
use super::governance::ask;
use super::output::{Failure, Format, Table, print, print_json};

/// Arguments of `applications`.
#[derive(Debug, Args)]
pub(super) struct List {
    /// Shows only this application, with each of its deployments, the forms of its inputs, and their secret fields
    name: Option<String>,
}

struct ListedApp {
    name: String,
    deployment: Deployment,
    runs: Vec<DeployRun>,
    forms: Forms,
}

impl List {
    pub(super) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let (client, is_json) = (common.connect()?, common.format(Format::Table) == Format::Json);
        let listed = closing(&client, self.read(&client, is_json || self.name.is_some())).await?;
        if let Some(name) = self.name.as_ref().filter(|_| listed.is_empty()) {
            let message = format!(
                "no application {} is deployed; `conclave applications` lists them",
                shown(name, 80)
            );
            return Err(Failure::new(ExitCode::Refused, message));
        }
        if is_json {
            return print_json(&listed.iter().map(ListedApp::json).collect())
                .map(|()| ExitCode::Ok);
        }
        let mut table = Table::new(&["application", "version", "prefix", "state", "digest"]);
        for ListedApp { name, deployment, runs, .. } in &listed {
            let digest = runs.iter().rfind(|run| run.succeeded).and_then(|run| run.digest);
            table.row([
                name.clone(),
                or_dash(deployment.version),
                deployment.prefix.clone(),
                state(deployment).to_owned(),
                or_dash(digest),
            ]);
        }
        table.print()?;
        listed
            .iter()
            .filter(|_| self.name.is_some())
            .try_for_each(|it| print(it.details().as_bytes()))?;
        Ok(ExitCode::Ok)
    }

    async fn read(&self, client: &Client, with_forms: bool) -> Result<Vec<ListedApp>, Failure> {
        let mut listed = Vec::new();
        for (name, deployment) in ask::applications(client).await?.0 {
            if self.name.as_ref().is_none_or(|wanted| *wanted == name) {
                let runs = client.deploy_runs(&name).await.map_err(ask::explain)?;
                let forms = if with_forms { client.forms(&name).await } else { None };
                listed.push(ListedApp { name, deployment, runs, forms: forms.unwrap_or_default() });
            }
        }
        Ok(listed)
    }
}

impl ListedApp {
    fn json(&self) -> Value {
        let mut json = deployment_json((&self.name, &self.deployment));
        (json["deployments"], json["forms"]) = (json!(self.runs), json!(self.forms));
        let declared = Declaration::of(&self.forms);
        json["secret_fields"] = json!({"calls": declared.fields(Input::Call), "queries": declared.fields(Input::Query)});
        json
    }

    fn details(&self) -> String {
        let mut lines = vec![String::new()];
        for DeployRun { version, digest, position, is_module, approved_by, reason, .. } in
            &self.runs
        {
            let (code, height) =
                (if *is_module { "module" } else { "native code" }, position.height);
            let when = if approved_by.is_empty() { "in force before" } else { "at" };
            lines.push(format!(
                "version {version}, {when} height {height}: {code} {}",
                or_dash(*digest)
            ));
            lines.extend(
                (!approved_by.is_empty())
                    .then(|| format!("  approved by {}", approved_by.join(", "))),
            );
            lines.extend((!reason.is_empty()).then(|| format!("  failed: {reason}")));
        }
        let Forms { setup, calls, queries } = &self.forms;
        let declared = Declaration::of(&self.forms);
        let inputs = [
            ("setup", Input::Setup, setup),
            ("call", Input::Call, calls),
            ("query", Input::Query, queries),
        ];
        for (label, input, samples) in inputs {
            lines.extend(samples.is_empty().then(|| format!("{label:<6} (no sample)")));
            lines.extend(
                samples.iter().map(|it| format!("{label:<6} {}", declared.shown(input, it).0)),
            );
        }
        for (label, input, _) in inputs {
            lines.extend(
                declared.fields(input).iter().map(|it| format!("secret {it} of a {label}")),
            );
        }
        lines.iter().map(|line| printable(line) + "\n").collect()
    }
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |it| it.to_string())
}

/// An application without its details.
pub(super) fn deployment_json((name, deployment): (&String, &Deployment)) -> Value {
    let Deployment { version, prefix, .. } = deployment;
    json!({"application": name, "version": version, "prefix": prefix, "state": state(deployment)})
}

fn state(deployment: &Deployment) -> &'static str {
    match deployment.version {
        None => "reserved",
        Some(_) if deployment.suspended => "suspended",
        Some(_) => "running",
    }
}
