//! `bench --compare`: measures two to six protocols under the same load on this machine, with the [`Runner`].
//!
//! [`turn`] measures a cluster under load and [`decision`] the cost of a single write. [`result`] holds the raw
//! figures, [`summary`] puts the sides next to each other, and [`page`] draws them.

mod decision;
#[cfg(test)]
mod fixture;
mod page;
pub(super) mod plan;
mod result;
mod summary;
mod turn;

use conclave_config::{ExitCode, shell_word};
use conclave_protocol::protocols::Protocol;
use conclave_protocol::quorum::Faults;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};

use super::Bench;
use super::profile::{BUILD, note_build};
use super::runner::testnet::Testnet;
use super::runner::{Runner, alternate};
use crate::cli::cluster::node::node_binary;
use crate::cli::common::Common;
use crate::cli::output::{Failure, Format, print, print_json};
use plan::{Protocols, replicas};
use result::{Comparison, Decision, LoadShape, Side, SideRound};

/// The names of the files in the directory of `--out`: the raw figures, the page, and its first plot.
const FIGURES: &str = "comparison.json";
const PAGE: &str = "index.html";
const PLOT: &str = "latency.svg";

/// Measures the protocols, shows the results, and writes them to the directory of `--out`.
pub(super) async fn run(
    bench: &Bench,
    Protocols(protocols): &Protocols,
    common: &Common,
) -> Result<ExitCode, Failure> {
    let binary = node_binary()?;
    let runner = Runner::new(&bench.out.clone().unwrap_or_else(std::env::temp_dir))?;
    note_build();
    let mut missing = Vec::new();
    let comparison = Comparison {
        version: env!("CARGO_PKG_VERSION"),
        build: BUILD,
        command: command(bench, protocols),
        started: humantime::format_rfc3339_seconds(SystemTime::now()).to_string(),
        machine: runner.machine(),
        faults: bench.faults,
        load: LoadShape {
            clients: bench.clients,
            size_bytes: bench.size,
            ops_per_transaction: bench.ops_per_transaction,
            warm_up_s: bench.warm_up.as_secs_f64(),
            duration_s: bench.duration.as_secs_f64(),
        },
        sides: sides(protocols, bench.faults),
        turns: turns(bench, protocols, &binary, &runner, &mut missing).await?,
        decisions: match bench.out {
            Some(_) => decisions(protocols, &binary, &runner, &mut missing).await?,
            None => Vec::new(),
        },
    };
    if let Some(out) = &bench.out {
        write(out, &comparison)?;
    }
    match common.format(Format::Table) {
        Format::Json => print_json(&document(&comparison))?,
        Format::Simple | Format::Table => {
            let conditions = page::conditions(&comparison).join("\n");
            print(format!("{conditions}\n\n{}", summary::table(&comparison).render()).as_bytes())?;
            if let Some(out) = &bench.out {
                print(format!("\nplots: {}\n", out.join(PAGE).display()).as_bytes())?;
            }
        }
    }
    if !missing.is_empty() {
        let message = format!("the comparison lacks these figures:\n  {}", missing.join("\n  "));
        return Err(Failure::new(ExitCode::Error, message));
    }
    Ok(ExitCode::Ok)
}

/// Measures each side with each number of clients. The cluster that had `--clients` then loses its leader.
async fn turns(
    bench: &Bench,
    protocols: &[Protocol],
    binary: &Path,
    runner: &Runner,
    missing: &mut Vec<String>,
) -> Result<Vec<SideRound>, Failure> {
    let steps = plan::steps(bench.clients, bench.out.is_some()).into_iter();
    let cases: Vec<(u32, usize)> =
        steps.flat_map(|clients| (0..protocols.len()).map(move |side| (clients, side))).collect();
    let progress = progress(u64::from(bench.rounds) * cases.len() as u64);
    let mut turns = BTreeMap::new();
    for (round, &(clients, side)) in alternate(&cases, bench.rounds) {
        let protocol = protocols[side];
        let turn =
            turns.entry((round, side)).or_insert(SideRound { round, side, ..SideRound::default() });
        progress.set_message(format!("{protocol}: {clients} clients"));
        let (directory, replicas) = (runner.directory()?, replicas(protocol, bench.faults));
        let mut testnet = Testnet::start(binary, directory, protocol, replicas).await?;
        turn.steps.push(turn::step(bench, &testnet, clients).await?);
        if clients == bench.clients {
            progress.set_message(format!("{protocol}: the leader is killed"));
            turn.outage = turn::kill_leader(&mut testnet.cluster).await?;
            progress.set_message(format!("{protocol}: {clients} clients with one replica dead"));
            match turn::step(bench, &testnet, clients).await {
                Ok(step) => turn.degraded = Some(step),
                Err(failure) => {
                    missing.push(format!("{protocol} with one replica dead: {failure}"))
                }
            }
        }
        progress.inc(1);
    }
    progress.finish_and_clear();
    Ok(turns.into_values().collect())
}

/// Measures a decision of each side at each size. Once is enough, since the counts do not depend on the machine's speed.
async fn decisions(
    protocols: &[Protocol],
    binary: &Path,
    runner: &Runner,
    missing: &mut Vec<String>,
) -> Result<Vec<Decision>, Failure> {
    let sizes = plan::sizes(protocols);
    let progress = progress(sizes.len() as u64);
    let mut decisions = Vec::new();
    for (side, replicas) in sizes {
        let protocol = protocols[side];
        let what = format!("{protocol}: one decision of {replicas} replicas");
        progress.set_message(what.clone());
        let directory = runner.directory()?;
        let measured = async {
            decision::measure(Testnet::make(binary, directory, protocol, replicas)?, side).await
        };
        // A machine that cannot carry the largest cluster still gives all other figures.
        match measured.await {
            Ok(decision) => decisions.push(decision),
            Err(failure) => missing.push(format!("{what}: {failure}")),
        }
        progress.inc(1);
    }
    progress.finish_and_clear();
    Ok(decisions)
}

/// A progress bar, which appears only on a terminal.
fn progress(runs: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {pos} of {len} runs, {elapsed}, {msg}");
    let progress = ProgressBar::new(runs)
        .with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
    progress.enable_steady_tick(Duration::from_millis(200));
    progress
}

fn sides(protocols: &[Protocol], faults: usize) -> Vec<Side> {
    let side = |(protocol, which): (&Protocol, &str)| {
        let is_alone = protocols.iter().filter(|other| *other == protocol).count() == 1;
        Side {
            label: if is_alone { protocol.to_string() } else { format!("{protocol}, {which}") },
            protocol: protocol.name(),
            replicas: replicas(*protocol, faults),
            tolerates_lies: Faults::tolerated_by(protocol.name()) == Faults::Byzantine,
        }
    };
    protocols
        .iter()
        .zip(["first", "second", "third", "fourth", "fifth", "sixth"])
        .map(side)
        .collect()
}

/// The command that repeats this comparison, with every option that affects it.
fn command(bench: &Bench, protocols: &[Protocol]) -> String {
    let names = protocols.iter().map(|it| it.name()).collect::<Vec<_>>().join(",");
    let out =
        bench.out.as_ref().map_or_else(String::new, |out| format!(" --out {}", shell_word(out)));
    let keys = bench.written.options();
    format!(
        "conclave bench --compare {names} --faults {} --rounds {} --clients {} --size {} \
         --ops-per-transaction {}{keys} --warm-up {}s --duration {}s{out}",
        bench.faults,
        bench.rounds,
        bench.clients,
        bench.size,
        bench.ops_per_transaction,
        bench.warm_up.as_secs_f64(),
        bench.duration.as_secs_f64(),
    )
}

/// The raw figures with the summary that the table shows.
fn document(comparison: &Comparison) -> serde_json::Value {
    json!({"summary": summary::rows(comparison), "comparison": comparison})
}

fn write(out: &Path, comparison: &Comparison) -> Result<(), Failure> {
    let files =
        [(FIGURES, format!("{:#}\n", document(comparison))), (PAGE, page::html(comparison))];
    for (name, text) in files.into_iter().chain(page::latency_file(comparison).map(|it| (PLOT, it)))
    {
        let path = out.join(name);
        std::fs::write(&path, text).map_err(|error| Failure::file("write", &path, &error))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_clusters_of_one_protocol_are_told_apart() {
        let labels = |protocols: [Protocol; 2]| {
            sides(&protocols, 2).into_iter().map(|it| (it.label, it.replicas)).collect::<Vec<_>>()
        };
        assert_eq!(
            labels([Protocol::Pbft, Protocol::Raft]),
            [("pbft".to_owned(), 7), ("raft".to_owned(), 5)]
        );
        assert_eq!(
            labels([Protocol::Pbft; 2]),
            [("pbft, first".to_owned(), 7), ("pbft, second".to_owned(), 7)]
        );
    }

    #[test]
    fn the_figures_and_the_page_are_written_as_files() {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), &fixture::comparison()).unwrap();
        let text = std::fs::read_to_string(directory.path().join(FIGURES)).unwrap();
        let figures: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(figures["summary"][0]["ratio"]["median"], 2.0);
        assert_eq!(figures["comparison"]["turns"].as_array().unwrap().len(), 6);
        assert!(directory.path().join(PAGE).exists());
        let plot = std::fs::read_to_string(directory.path().join(PLOT)).unwrap();
        assert!(plot.starts_with("<svg xmlns") && plot.contains(">raft</tspan>"), "{plot}");
    }
}
