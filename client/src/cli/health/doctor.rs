//! `conclave doctor`.

use clap::Args;
use conclave_config::ExitCode;
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use super::findings::{Cluster, Diagnosis, Finding, Severity, examine};
use super::governance_status::Survey;
use super::protection::Protection;
use super::status::json_rows;
use super::{confined, refusal, sealed, uncompared, went_back};
use crate::cli::common::Common;
use crate::cli::output::{Failure, Format, print, print_json, printable};

/// Arguments of `doctor`.
#[derive(Debug, Args)]
#[command(after_help = "\
--home may be a node's. The first sentence says whether the cluster takes writes, and the last whether the home is protected against collusion. \
Exits 0 when nothing is wrong, 2 when too few replicas reply to decide anything, and 5 for everything else \
that needs attention. The report has none of the ledger's keys and values; organizations, prefixes, versions and messages \
of the replicas are in it.")]
pub(crate) struct Doctor {
    /// Writes all findings to a new file, to attach to a support request
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
}

impl Doctor {
    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let client = common.connect_for_status()?;
        let survey = Survey::take(&client, common).await?;
        let rows = &survey.rows;
        let genesis = client.genesis();
        let cluster = Cluster { learners: &survey.learners, ..Cluster::now(genesis, rows) };
        let Diagnosis { takes_writes, mut findings } = examine(&cluster);
        if let Some(cause) = refusal::explain(rows, common) {
            findings.retain(|finding| {
                finding.severity != Severity::Unreachable && finding.condition != "replica-differs"
            });
            findings.push(cause);
        }
        // These are causes of what else is found, so they follow the verdict at once.
        let at = usize::from(takes_writes != Some(true));
        findings.splice(at..at, survey.differences());
        findings.extend(survey.findings());
        if genesis.faults().replicas_may_lie() {
            findings.extend(Box::pin(uncompared::check(&cluster, common)).await);
        }
        let protection = Protection::of(&client, rows);
        findings.extend(protection.findings.iter().cloned());
        if takes_writes == Some(true) && protection.can_be_served {
            findings.extend(went_back::check(rows, common).await);
            findings.extend(Box::pin(sealed::check(common)).await);
            findings.extend(Box::pin(confined::check(common)).await);
        }
        findings.sort_by_key(|finding| finding.severity);

        let healthy = findings.iter().all(|finding| finding.severity == Severity::Notice);
        let report = json!({
            "healthy": healthy,
            "takes_writes": takes_writes,
            "governance": survey.json(),
            "collusion": protection.to_json(),
            "findings": findings.iter().map(Finding::to_json).collect::<Vec<Value>>(),
        });
        if let Some(path) = &self.bundle {
            let mut bundle = report.clone();
            bundle["cluster"] = json!(client.cluster().to_string());
            bundle["protocol"] = json!(cluster.protocol.name());
            bundle["time_ms"] = json!(cluster.now_ms);
            bundle["client_version"] = json!(env!("CARGO_PKG_VERSION"));
            bundle["client_system"] = json!([std::env::consts::OS, std::env::consts::ARCH]);
            bundle["replicas"] = Value::from(json_rows(rows, cluster.sizes));
            write_new(path, &bundle)?;
        }
        match common.format(Format::Simple) {
            Format::Json => print_json(&report)?,
            Format::Simple | Format::Table => {
                let last = protection.sentence().filter(|_| genesis.faults().replicas_may_lie());
                let last = last.map(|sentence| printable(&sentence) + "\n").unwrap_or_default();
                print((text(&findings, takes_writes, rows.len()) + &last).as_bytes())?
            }
        }
        Ok(exit_code(&findings))
    }
}

/// The report as text. It begins with whether the cluster takes writes, and goes on with the worst finding.
fn text(findings: &[Finding], takes_writes: Option<bool>, replicas: usize) -> String {
    let lines = findings.iter().map(|finding| {
        format!("{} {}", finding.problem, finding.advice).trim_end().to_owned() + "\n"
    });
    let beginning = match findings.first().map(|finding| finding.severity) {
        None | Some(Severity::Notice) => {
            let who = match replicas {
                1 => "the only replica replies and votes".to_owned(),
                _ => format!("all {replicas} replicas reply and vote"),
            };
            format!("Nothing is wrong: {who}, and the cluster takes writes.\n")
        }
        Some(_) if takes_writes == Some(true) => "The cluster takes writes. ".to_owned(),
        Some(_) => String::new(),
    };
    std::iter::once(beginning).chain(lines).collect()
}

fn exit_code(findings: &[Finding]) -> ExitCode {
    match findings.first().map(|finding| finding.severity) {
        None | Some(Severity::Notice) => ExitCode::Ok,
        Some(Severity::Unreachable) => ExitCode::Unreachable,
        Some(Severity::Stopped | Severity::Impaired) => ExitCode::Interrupted,
    }
}

fn write_new(path: &Path, bundle: &Value) -> Result<(), Failure> {
    std::fs::File::create_new(path)
        .and_then(|mut file| writeln!(file, "{bundle:#}"))
        .map_err(|error| Failure::file("write", path, &error))
}
