//! `bench --compare`: measures two to six protocols under the same load on this machine, with the [`Runner`].
//!
//! [`turns`] measures the load of the command line, and [`summary`] reports it. [`scenario`] does both for a consortium.
//! Either gives a [`Report`], whose table has [`rows`].

mod application;
mod decision;
mod page;
mod rows;
pub(in crate::cli) mod scenario;
mod sides;
mod summary;
mod turns;

use clap::{Args, value_parser};
use conclave_config::program::command_line::on_disk;
use conclave_config::{ExitCode, shell_word};
use conclave_protocol::protocols::Protocol;
use conclave_system::signals::Hangups;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::Bench;
use super::profile::{BUILD, note_build};
use super::runner::Runner;
use super::runner::testnet::Testnet;
use crate::cli::cluster::Shape;
use crate::cli::cluster::node::node_binary;
use crate::cli::common::Common;
use crate::cli::output::{Failure, Format, print, print_json};
use page::Report;
use scenario::Consortium;
use sides::{Protocols, Side};

/// The options that a scenario's file takes the place of.
const IN_SCENARIO: [&str; 13] = [
    "clients",
    "identities",
    "size",
    "rate",
    "puts",
    "order",
    "overwrite",
    "receipts",
    "reads",
    "call",
    "history",
    "faults",
    "module",
];

/// The options of a comparison.
#[derive(Debug, Args)]
pub(super) struct Compare {
    /// Compares two to six protocols under the same load, of pbft,fast-pbft,tendermint,raft,paxos,vsr,zab
    #[arg(long = "compare", value_name = "A,B,…")]
    pub(super) protocols: Option<Protocols>,
    /// With --compare, the file that describes a consortium. --warm-up and --duration then apply to each site of the leader
    #[arg(long, requires = "protocols", conflicts_with_all = IN_SCENARIO, value_name = "FILE", value_parser = on_disk())]
    scenario: Option<PathBuf>,
    /// With --compare, how many replicas may fail in each cluster
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=4), requires = "protocols", value_name = "F")]
    faults: u8,
    /// With --compare, how often each protocol is measured [default: 2, or 1 with --scenario]
    #[arg(long, value_parser = value_parser!(u32).range(1..=100), requires = "protocols", value_name = "N")]
    rounds: Option<u32>,
    /// With --compare and --call, the module that is deployed as that application. Its caller is acme
    #[arg(long, requires_all = ["protocols", "call"], value_name = "FILE", value_parser = on_disk())]
    module: Option<PathBuf>,
    /// The setup of that module
    #[arg(long, requires = "module", default_value = "null", value_name = "JSON")]
    setup: String,
    /// With --compare, writes the raw figures and a page with plots here. Without --scenario it also measures 1 to 256 clients and the cost of a decision
    #[arg(long, requires = "protocols", value_name = "DIR", value_parser = on_disk())]
    out: Option<PathBuf>,
}

/// The options and resources that all runs of one comparison share.
struct Setting<'a> {
    bench: &'a Bench,
    sides: Vec<Side>,
    rounds: u32,
    node: PathBuf,
    runner: Runner,
    progress: ProgressBar,
}

/// Measures the protocols, shows the results, and writes them to the directory of `--out`.
pub(super) async fn run(
    bench: &Bench,
    protocols: &[Protocol],
    common: &Common,
) -> Result<ExitCode, Failure> {
    let (options, node) = (&bench.compare, node_binary()?);
    let consortium = options
        .scenario
        .as_ref()
        .map(|file| Consortium::read(file, protocols, &node))
        .transpose()?;
    let mut sides = sides::sides(
        protocols,
        consortium.as_ref().map(Consortium::members),
        options.faults.into(),
    );
    // The ratios of a scenario are to the first side, and should say what it costs to tolerate lies.
    sides.sort_by_key(|side| consortium.is_some() && side.tolerates_lies);
    let rounds = options.rounds.unwrap_or(if consortium.is_some() { 1 } else { 2 });
    let runner = Runner::new(&options.out.clone().unwrap_or_else(std::env::temp_dir))?;
    note_build();
    let setting = Setting { bench, sides, rounds, node, runner, progress: progress() };
    let started = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let measure = async {
        match &consortium {
            Some(consortium) => consortium.compare(&setting).await,
            None => summary::report(&setting, turns::measure(&setting).await?),
        }
    };
    // Dropping the runs removes their clusters, also when the terminal is closed.
    let mut hangups = Hangups::catch()
        .map_err(|error| Failure::new(ExitCode::Io, format!("cannot start: {error}")))?;
    let measured = tokio::select! {
        measured = measure => measured,
        () = hangups.next() => Err(Failure::new(ExitCode::Interrupted, "interrupted")),
    };
    setting.progress.finish_and_clear();
    let (mut report, runs) = measured?;
    let document = setting.complete(&mut report, runs, &started);
    let mut text = report.text(&setting.labels());
    if let Some(out) = &options.out {
        setting.write("comparison.json", &format!("{document:#}\n"))?;
        setting.write("index.html", &report.html(&setting.labels()))?;
        text += &format!("\nplots: {}\n", out.join("index.html").display());
    }
    match common.format(Format::Table) {
        Format::Json => print_json(&document)?,
        Format::Simple | Format::Table => print(text.as_bytes())?,
    }
    if !report.missing.is_empty() {
        let message =
            format!("the comparison lacks these figures:\n  {}", report.missing.join("\n  "));
        return Err(Failure::new(ExitCode::Error, message));
    }
    Ok(ExitCode::Ok)
}

impl Setting<'_> {
    fn labels(&self) -> Vec<String> {
        self.sides.iter().map(|side| side.label.clone()).collect()
    }

    /// A cluster of this side that does not run yet.
    fn testnet(&self, side: &Side, shape: Shape<'_>) -> Result<Testnet, Failure> {
        let shape = Shape { protocol: side.protocol, replicas: side.replicas, ..shape };
        Testnet::make(&self.node, self.runner.directory()?, shape)
    }

    /// Shows what is being measured.
    fn show(&self, side: &Side, what: &str) {
        self.progress.set_message(format!("{}: {what}", side.label));
    }

    /// Adds the conditions of every comparison to a report, and returns it as JSON with the figures of all `runs`.
    fn complete(&self, report: &mut Report, mut runs: Value, started: &str) -> Value {
        // `shell_word` would put an option in quotes.
        let word = |it: String| {
            it.strip_prefix("--").map_or_else(
                || shell_word(Path::new(&it)),
                |name| format!("--{}", shell_word(Path::new(name))),
            )
        };
        let words = std::env::args_os()
            .skip(1)
            .map(|it| format!(" {}", word(it.to_string_lossy().into_owned())));
        let (command, version) =
            (format!("conclave{}", String::from_iter(words)), env!("CARGO_PKG_VERSION"));
        let (machine, rounds) = (self.runner.machine(), self.rounds);
        report.summary.retain(rows::Row::has_figures);
        report
            .conditions
            .extend(report.missing.iter().map(|it| format!("A figure is missing: {it}")));
        report.conditions.extend([
            "Of all requests, half take at most the time p50, and 99 % at most p99.".to_owned(),
"In every protocol, a correct replica acknowledges a write only when a quorum has synced it to disk.".to_owned(),
            match rounds {
                1 => "Each protocol ran once, on a new cluster; --rounds shows how much the figures vary.".to_owned(),
                _ => format!("The protocols took turns for {rounds} rounds, on new clusters. A figure is the median, and a ratio has its range in brackets."),
            },
            format!("All replicas and clients ran on {machine}, with the {BUILD} build of Conclave {version}, from {started}."),
            format!("The command was: {command}"),
        ]);
        let common = json!({"version": version, "build": BUILD, "command": command, "started": started, "machine": machine, "sides": self.sides});
        common
            .as_object()
            .into_iter()
            .flatten()
            .for_each(|(name, value)| runs[name] = value.clone());
        let mut document = json!(report);
        document["comparison"] = runs;
        document
    }

    /// Writes a file into the directory of `--out`, if there is one.
    fn write(&self, name: &str, text: &str) -> Result<(), Failure> {
        let Some(path) = self.bench.compare.out.as_ref().map(|out| out.join(name)) else {
            return Ok(());
        };
        std::fs::write(&path, text).map_err(|error| Failure::file("write", &path, &error))
    }
}

/// A progress bar, which appears only on a terminal.
fn progress() -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {pos} of {len} runs, {elapsed}, {msg}");
    let progress =
        ProgressBar::new(0).with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
    progress.enable_steady_tick(Duration::from_millis(200));
    progress
}
