//! `conclave-compare`: measures Conclave, etcd and CometBFT on this machine, for the tables and the plots of
//! `docs/reference/performance.md`.
//!
//! `plan` says which cases each row and plot needs, and the runner of `conclave bench --compare` measures them: each
//! once in every round, on a new cluster. `measure` gives a case to its side, which is `conclave`, `etcd` or `comet`;
//! `coordination` has the loads on watches, leases and locks, and `restarts` the rolling restart. `uplinks` limits the
//! links of hosts. `figures` holds the results, from which alone `table` and `plots` are made.

mod calls;
mod comet;
mod conclave;
mod coordination;
mod etcd;
mod figures;
pub(crate) mod grpc;
pub(crate) mod http;
mod measure;
mod plan;
mod plots;
mod program;
mod restarts;
mod table;
mod uplinks;
mod usage;

use clap::Parser;
use conclave_client::cli::for_demo::{KeysOrder, Runner, alternate, note_build};
use conclave_client::cli::output::{Failure, print};
use conclave_client::text::parse_duration;
use conclave_config::ExitCode;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

use figures::{Figures, Growth};
use measure::Bench;
use plan::{Case, ComparisonPart, GROWTH_VALUE_BYTES, Plan, Sizes, System};

/// The file with every figure of every run.
const FIGURES: &str = "figures.json";

/// The time between two looks at something that is awaited.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Measures Conclave, etcd and CometBFT in alternating runs, prints a table in Markdown, and draws plots.
#[derive(Debug, Parser)]
#[command(name = "conclave-compare", version)]
struct Arguments {
    /// The directory for table.md, figures.json and the plots; the clusters run in it too
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Measures only these rows and plots
    #[arg(long, value_delimiter = ',', value_name = "NAME,…")]
    only: Vec<ComparisonPart>,
    /// How often each case is measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100), value_name = "N")]
    rounds: u32,
    /// How long each run is measured
    #[arg(long, default_value = "4s", value_parser = parse_duration, value_name = "DURATION")]
    duration: Duration,
    /// How long each run goes on before that
    #[arg(long, default_value = "1s", value_parser = parse_duration, value_name = "DURATION")]
    warm_up: Duration,
    /// The number of keys at which the plot of growth ends; a million take 3 GB of disk
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..), value_name = "N")]
    growth_keys: u64,
    /// The order of the keys with which the ledgers grow
    #[arg(long, value_enum, default_value = "random", value_name = "ORDER")]
    keys_order: KeysOrder,
    /// The sizes of PBFT clusters in the plot of replicas
    #[arg(long, default_value = "4,7,16,31", value_delimiter = ',', value_name = "N,…")]
    replicas: Vec<usize>,
    /// The sizes of the clusters on limited links
    #[arg(long, default_value = "4,7,10", value_delimiter = ',', value_name = "N,…")]
    members: Vec<usize>,
    #[command(flatten)]
    sizes: Sizes,
    /// The program of etcd [default: etcd, if it is installed]
    #[arg(long, value_name = "PROGRAM")]
    etcd: Option<PathBuf>,
    /// The program of CometBFT [default: cometbft, if it is installed]
    #[arg(long, value_name = "PROGRAM")]
    cometbft: Option<PathBuf>,
    /// Also measures the puts of another build, whose conclave and conclave-node are in this directory
    #[arg(long, value_name = "DIR")]
    baseline: Option<PathBuf>,
    /// Measures nothing, and makes table and plots from this figures.json
    #[arg(long, value_name = "FILE", conflicts_with_all = ["only", "rounds", "duration", "warm_up", "growth_keys", "replicas", "members", "watchers", "write_rate", "leases", "etcd", "cometbft", "keys_order", "baseline"])]
    from: Option<PathBuf>,
}

/// Runs the program.
pub fn main() -> std::process::ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::Ok.into(),
        Err(failure) => {
            eprintln!("error: {failure}");
            failure.code.into()
        }
    }
}

fn run(arguments: &Arguments) -> Result<(), Failure> {
    if arguments.only.contains(&ComparisonPart::Links) {
        uplinks::enter_namespace()?;
    }
    let out = &arguments.out;
    let runner = Runner::new(out)?;
    let figures = match &arguments.from {
        Some(file) => Figures::read(file)?,
        None => until_interrupted(measure(arguments, &runner))?,
    };
    let table = table::markdown(&figures);
    write(&out.join("table.md"), &table)?;
    write(&out.join("table.json"), &format!("{:#}\n", table::json(&figures)))?;
    print(table.as_bytes())?;
    for (name, svg) in plots::all(&figures) {
        write(&out.join(name), &svg)?;
    }
    eprintln!("the table, the plots and their figures are in {}", out.display());
    match figures.failures.len() {
        0 => Ok(()),
        count => {
            Err(Failure::new(ExitCode::Error, format!("{count} runs failed and are left out")))
        }
    }
}

/// Measures everything that was asked for. The figures are saved after each run, so an interrupt loses only that one.
async fn measure(arguments: &Arguments, runner: &Runner) -> Result<Figures, Failure> {
    let Arguments { out, only, rounds, duration, warm_up, growth_keys, .. } = arguments;
    if duration.is_zero() {
        return Err(Failure::invalid("--duration must be greater than 0"));
    }
    let baseline = arguments.baseline.as_deref().map(conclave::Programs::in_directory);
    let plan = Plan {
        baseline: baseline.as_ref().map(conclave::Programs::version).transpose()?,
        parts: if only.is_empty() { ComparisonPart::usual() } else { only.clone() },
        replicas: arguments.replicas.clone(),
        members: BTreeSet::from_iter(&arguments.members).into_iter().copied().collect(),
        rounds: *rounds,
        warm_up_s: warm_up.as_secs_f64(),
        duration_s: duration.as_secs_f64(),
        sizes: arguments.sizes,
        keys_order: arguments.keys_order,
        growth_value_bytes: Some(GROWTH_VALUE_BYTES),
    };
    let bench = Bench {
        conclave: conclave::Programs::find()?,
        baseline,
        etcd: etcd::Program::find(arguments.etcd.as_deref())?,
        comet: comet::Program::find(arguments.cometbft.as_deref())?,
        runner,
        plan: &plan,
    };
    note_build();
    let mut figures = Figures {
        etcd_version: bench.etcd.as_ref().map(|etcd| etcd.0.version.clone()),
        cometbft_version: bench.comet.as_ref().map(|comet| comet.0.version.clone()),
        ..Figures::new(plan.clone(), runner.machine())
    };
    write(&out.join(FIGURES), &figures.json())?;
    let [cases, growing] = [plan.cases(), plan.growth()].map(|cases| runnable(cases, &figures));
    for (round, case) in alternate(&cases, *rounds) {
        eprint!("round {round} of {rounds}: {case}: ");
        figures.add_run(*case, round, bench.run(case).await);
        write(&out.join(FIGURES), &figures.json())?;
    }
    for case in growing {
        eprint!("growth to {growth_keys} keys: {case}: ");
        let mut growth = Growth::new(case);
        let ended = bench.grow(&mut growth, *growth_keys).await;
        figures.add_growth(growth, ended);
        write(&out.join(FIGURES), &figures.json())?;
    }
    Ok(figures)
}

/// Leaves out the cases whose program is not installed, and says so.
fn runnable(cases: Vec<Case>, figures: &Figures) -> Vec<Case> {
    for (system, program) in [(System::Etcd, "etcd"), (System::Comet, "cometbft")] {
        if cases.iter().any(|case| case.system == system && !figures.can_run(case)) {
            eprintln!(
                "note: {program} is not installed and is left out; --{program} names its program"
            );
        }
    }
    cases.into_iter().filter(|case| figures.can_run(case)).collect()
}

/// Runs the work until it ends or a signal drops it, which kills its clusters and removes their files.
fn until_interrupted<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let failed = |error| Failure::new(ExitCode::Io, format!("cannot start: {error}"));
    // One thread, as `conclave bench` has, so that a load takes the same share of the machine.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(failed)?;
    runtime.block_on(async {
        let mut interrupted = signal(SignalKind::interrupt()).map_err(failed)?;
        let mut terminated = signal(SignalKind::terminate()).map_err(failed)?;
        tokio::select! {
            biased;
            _ = interrupted.recv() => {}
            _ = terminated.recv() => {}
            ended = work => return ended,
        }
        let message =
            format!("interrupted; --from makes a table of the runs so far from {FIGURES}");
        Err(Failure::new(ExitCode::Interrupted, message))
    })
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    std::fs::write(path, text).map_err(|error| Failure::file("write", path, &error))
}
