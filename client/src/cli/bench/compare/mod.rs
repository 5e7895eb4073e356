//! `bench --compare`: measures two or three protocols under the same load on this machine, in alternating turns.
//!
//! [`turn`] measures one cluster under load and [`decision`] the cost of a single write. [`result`] holds the raw
//! figures, [`summary`] puts the sides next to each other, and [`page`] draws them.

mod decision;
#[cfg(test)]
mod fixture;
mod page;
pub(super) mod plan;
mod result;
mod summary;
mod turn;

use conclave_config::{ExitCode, Protocol, shell_word};
use conclave_consensus::common::quorum::Faults;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;
use std::path::Path;
use std::time::{Duration, SystemTime};
use tempfile::TempDir;

use super::Bench;
use super::runner::machine::Machine;
use crate::cli::cluster::node::node_binary;
use crate::cli::common::Common;
use crate::cli::output::{Failure, Format, print, print_json, warn};
use plan::{Protocols, replicas};
use result::{Comparison, Decision, LoadShape, Side, Turn};

/// The names of two files in the directory of `--out`: the raw figures, and the page.
const FIGURES: &str = "comparison.json";
const PAGE: &str = "index.html";

/// Measures the protocols, shows the results, and writes them to the directory of `--out`.
pub(super) async fn run(
    bench: &Bench,
    Protocols(protocols): &Protocols,
    common: &Common,
) -> Result<ExitCode, Failure> {
    let binary = node_binary()?;
    // Create the directory first: if it cannot be written, that should not turn out after minutes of measuring.
    let place = match &bench.out {
        Some(out) => {
            std::fs::create_dir_all(out).map_err(|error| Failure::file("make", out, &error))?;
            out.clone()
        }
        None => std::env::temp_dir(),
    };
    let comparison = Comparison {
        version: env!("CARGO_PKG_VERSION"),
        command: command(bench, protocols),
        started: humantime::format_rfc3339_seconds(SystemTime::now()).to_string(),
        machine: Machine::of(&place),
        faults: bench.faults,
        load: LoadShape {
            clients: bench.clients,
            size_bytes: bench.size,
            ops_per_transaction: bench.ops_per_transaction,
            warm_up_s: bench.warm_up.as_secs_f64(),
            duration_s: bench.duration.as_secs_f64(),
        },
        sides: sides(protocols, bench.faults),
        turns: turns(bench, protocols, &binary, &place).await?,
        decisions: match bench.out {
            Some(_) => decisions(protocols, &binary, &place).await?,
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
    Ok(ExitCode::Ok)
}

/// Measures the sides in alternating turns, so that changes on the machine affect all.
async fn turns(
    bench: &Bench,
    protocols: &[Protocol],
    binary: &Path,
    place: &Path,
) -> Result<Vec<Turn>, Failure> {
    let progress = progress(u64::from(bench.rounds) * protocols.len() as u64);
    let mut turns = Vec::new();
    for round in 1..=bench.rounds {
        for (side, protocol) in protocols.iter().enumerate() {
            let directory = cluster_directory(place)?;
            let say = |what| progress.set_message(what);
            let turn = turn::measure(bench, (binary, directory.path()), *protocol, say).await?;
            turns.push(Turn { round, side, ..turn });
            progress.inc(1);
        }
    }
    progress.finish_and_clear();
    Ok(turns)
}

/// Measures a decision of each side at each size. Once is enough, since the counts do not depend on the machine's speed.
async fn decisions(
    protocols: &[Protocol],
    binary: &Path,
    place: &Path,
) -> Result<Vec<Decision>, Failure> {
    let sizes = plan::sizes(protocols);
    let progress = progress(sizes.len() as u64);
    let mut decisions = Vec::new();
    for (side, replicas) in sizes {
        let protocol = protocols[side];
        let what = format!("{protocol}: one decision of {replicas} replicas");
        progress.set_message(what.clone());
        let directory = cluster_directory(place)?;
        // A machine that cannot carry the largest cluster still gives all other figures.
        match decision::measure((binary, directory.path()), protocol, replicas).await {
            Ok(decision) => decisions.push(Decision { side, ..decision }),
            Err(failure) => progress.suspend(|| warn(&format!("{what}: {}", failure.message))),
        }
        progress.inc(1);
    }
    progress.finish_and_clear();
    Ok(decisions)
}

fn cluster_directory(place: &Path) -> Result<TempDir, Failure> {
    TempDir::with_prefix_in("cluster-", place)
        .map_err(|error| Failure::file("make a directory in", place, &error))
}

/// A progress bar, which appears only on a terminal.
fn progress(turns: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {pos} of {len} turns, {elapsed}, {msg}");
    let progress = ProgressBar::new(turns)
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
    protocols.iter().zip(["first", "second", "third"]).map(side).collect()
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
    for (name, text) in files {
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
    }
}
