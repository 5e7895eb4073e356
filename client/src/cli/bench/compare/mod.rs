//! `bench --compare`: measures two protocols under the same load on this machine, in alternating turns.
//!
//! [`turn`] measures one cluster, [`result`] holds the raw figures, [`summary`] puts both sides next to each other, and
//! [`page`] draws them.

mod counters;
#[cfg(test)]
mod fixture;
pub(in crate::cli) mod machine;
pub(in crate::cli) mod page;
pub(super) mod plan;
mod result;
pub(in crate::cli) mod summary;
mod turn;

use conclave_config::{ExitCode, shell_word};
use conclave_consensus::common::quorum::Faults;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;
use std::path::Path;
use std::time::{Duration, SystemTime};

use super::Bench;
use crate::cli::cluster::processes::node_binary;
use crate::cli::common::Common;
use crate::cli::output::{Failure, Format, print, print_json};
use machine::Machine;
use plan::{Pair, replicas};
use result::{Comparison, LoadShape, Side, Turn};

/// The names of two files in the directory of `--out`: the raw figures, and the page.
const FIGURES: &str = "comparison.json";
const PAGE: &str = "index.html";

/// Measures both protocols, shows the results, and writes them to the directory of `--out`.
pub(super) async fn run(bench: &Bench, pair: Pair, common: &Common) -> Result<ExitCode, Failure> {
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
        command: command(bench, pair),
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
        sides: sides(pair, bench.faults),
        turns: turns(bench, pair, &binary, &place).await?,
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

/// Measures the two sides in alternating turns, so that changes on the machine affect both.
async fn turns(
    bench: &Bench,
    pair: Pair,
    binary: &Path,
    place: &Path,
) -> Result<Vec<Turn>, Failure> {
    let progress = progress(u64::from(bench.rounds) * 2);
    let mut turns = Vec::new();
    for round in 1..=bench.rounds {
        for (side, protocol) in pair.0.into_iter().enumerate() {
            let directory = tempfile::Builder::new().prefix("cluster-").tempdir_in(place);
            let directory =
                directory.map_err(|error| Failure::file("make a directory in", place, &error))?;
            let say = |what| progress.set_message(what);
            let turn = turn::measure(bench, (binary, directory.path()), protocol, say).await?;
            turns.push(Turn { round, side, ..turn });
            progress.inc(1);
        }
    }
    progress.finish_and_clear();
    Ok(turns)
}

/// A progress bar, which appears only on a terminal.
fn progress(turns: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {pos} of {len} turns, {elapsed}, {msg}");
    let progress = ProgressBar::new(turns)
        .with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
    progress.enable_steady_tick(Duration::from_millis(200));
    progress
}

fn sides(Pair(pair): Pair, faults: usize) -> [Side; 2] {
    let same = pair[0] == pair[1];
    [(pair[0], "first"), (pair[1], "second")].map(|(protocol, which)| Side {
        label: if same { format!("{protocol}, {which}") } else { protocol.to_string() },
        protocol: protocol.name(),
        replicas: replicas(protocol, faults),
        tolerates_lies: Faults::tolerated_by(protocol.name()) == Faults::Byzantine,
    })
}

/// The command that repeats this comparison, with every option that affects it.
fn command(bench: &Bench, Pair([first, second]): Pair) -> String {
    let out =
        bench.out.as_ref().map_or_else(String::new, |out| format!(" --out {}", shell_word(out)));
    let keys = bench.written.options();
    format!(
        "conclave bench --compare {first},{second} --faults {} --rounds {} --clients {} --size {} \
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
    use conclave_config::Protocol;

    #[test]
    fn two_clusters_of_one_protocol_are_told_apart() {
        let labels = |pair| sides(Pair(pair), 2).map(|side| (side.label, side.replicas));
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
        assert_eq!(figures["comparison"]["turns"].as_array().unwrap().len(), 4);
        assert!(directory.path().join(PAGE).exists());
    }
}
