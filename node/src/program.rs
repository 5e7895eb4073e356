//! The program `conclave-node`, which runs a replica and prepares what it needs.
//!
//! Clap parses the arguments, each command interprets them and runs, and `main` turns the result into the exit code.

use crate::commands::{
    CommandError, archive, check_genesis, consent, independent, init, join_file, keygen, ledger,
    prepare, probe, recover, rejoin, repair, snapshot, testnet, transfer_leadership,
};
use crate::log::{self, LineFormat};
use crate::server::{
    self, EngineStart, LostJournal, NodeError, Recovered, Recovery, Shutdown, Unrecoverable,
};
use crate::{machine, process};
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use conclave_application::Applications;
use conclave_config::ExitCode;
use conclave_config::home::node_config::{LogFormat, NodeConfig, NodeHome};
use conclave_config::home::ownership::KeepOwner;
use conclave_config::program::command_line::{
    CompletionsArgs, ManualArgs, without_empty_variables,
};
use conclave_engines::byzantine::{EngineConfig, RecoverError, rejoin_marker};
use conclave_engines::pbft::Pbft;
use conclave_engines::raft::RaftConfig;
use conclave_engines::raft::family::Family;
use conclave_engines::tendermint::Tendermint;
use conclave_protocol::protocols::EngineKind;
use std::io::{ErrorKind, IsTerminal, Write as _};
use std::path::PathBuf;
use std::task::Poll;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing_appender::non_blocking::WorkerGuard;

/// The least limit of open files that leaves room for the ledger's files and the connections. With less, the node logs
/// a warning.
const OPEN_FILES_LEAST: u64 = 1024;

/// One organization's replica of a Conclave cluster.
#[derive(Parser)]
#[command(name = "conclave-node", version, max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Make the homes of a whole cluster and of clients, for one machine.
    Testnet(testnet::TestnetArgs),
    /// Check a genesis file and print its cluster id; needs no key.
    CheckGenesis(check_genesis::CheckGenesisArgs),
    /// Make the home of one replica or client from a genesis file and a key, or of a replica that joins.
    Init(init::InitArgs),
    /// Run the replica of a home.
    Start(StartArgs),
    /// Check or make a replica's home on the volume of a container.
    Prepare(prepare::PrepareArgs),
    /// Exit with 0 if a replica or gateway is ready, and otherwise with 1.
    Probe(probe::ProbeArgs),
    /// Make a private key.
    Keygen(keygen::KeygenArgs),
    /// Print the public half of a private key.
    ShowKey(keygen::ShowKeyArgs),
    /// Print the join file of a key, with which it enters a cluster.
    JoinFile(join_file::JoinFileArgs),
    /// Make the key to which a replica rotates.
    NextKey(join_file::NextKeyArgs),
    /// Consent that the cluster switches to a version, and name the replica's owner.
    Consent(consent::ConsentArgs),
    /// Make a replica independent of the others, and let clients demand its word.
    Independent(independent::IndependentArgs),
    /// Let another replica lead.
    TransferLeadership(transfer_leadership::TransferLeadershipArgs),
    /// Save a replica's certified state in one file, check such a file, or restore it.
    Snapshot(snapshot::SnapshotArgs),
    /// Begin the archive of a replica, check an archive, or execute its blocks again.
    Archive(archive::ArchiveArgs),
    /// Inspect the ledger of a node, or rebuild that of a stopped one.
    Ledger(ledger::LedgerArgs),
    /// Move, mark or copy the files of a stopped replica, also in a container without a shell.
    Repair(repair::RepairArgs),
    /// Continue the ledger after more journals were lost than replicas may fail.
    Rejoin(rejoin::RejoinArgs),
    /// Save the keys of a cluster that cannot go on, for a new cluster.
    ///
    /// Compares the ledgers and journals that are left, says whether an acknowledged write can be missing, and writes
    /// the file that `conclave propose recover` reads. It changes nothing in the homes.
    Recover(recover::RecoverArgs),
    /// Print a script with which a shell completes these commands.
    Completions(CompletionsArgs),
    /// Write the manual pages of these commands.
    Manual(ManualArgs),
}

#[derive(Default, clap::Args)]
struct StartArgs {
    /// The replica's home: the directory of node.toml.
    #[arg(long, value_name = "DIR", env = "CONCLAVE_HOME")]
    home: PathBuf,
    /// Stop when standard input ends, so that the node never outlives what started it.
    #[arg(long)]
    stop_on_eof: bool,
    /// The log format; by default node.toml decides.
    #[arg(long, value_name = "FORMAT", value_enum)]
    log_format: Option<Format>,
    /// Run this program's applications even if the owners voted on other sources; for an emergency fix.
    #[arg(long)]
    accept_build: bool,
    #[command(flatten)]
    source: prepare::SourceArgs,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Format {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// The description of the command line, for tests.
#[doc(hidden)]
#[must_use]
pub fn command_line() -> clap::Command {
    Arguments::command()
}

/// Is the whole program `conclave-node` with these applications: runs the command that the process was started with.
///
/// This function is not generic, so a program that calls it compiles nothing of the node again.
pub fn main(applications: Applications) -> std::process::ExitCode {
    if let Err(reason) = machine::install(applications) {
        process::abort(&reason, ExitCode::Error);
    }
    let command = without_empty_variables(command_line());
    let parsed = command
        .try_get_matches()
        .and_then(|found| Ok((Arguments::from_arg_matches(&found)?, found)));
    let (arguments, found) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => {
            // Help and version are errors to clap, but not to the shell.
            let code = if error.use_stderr() { ExitCode::Usage } else { ExitCode::Ok };
            let _ = error.print();
            return code.into();
        }
    };
    match run(arguments.command, home_in(&found)) {
        Ok(code) => code.into(),
        // The reader closed the pipe early, as `head` does, which is no failure.
        Err(CommandError::Output(error)) if error.kind() == ErrorKind::BrokenPipe => {
            ExitCode::Ok.into()
        }
        Err(error) => process::abort(&error.to_string(), error.exit_code()),
    }
}

/// The `--home` of any command.
fn home_in(found: &clap::ArgMatches) -> Option<&PathBuf> {
    found.try_get_one("home").ok().flatten().or_else(|| home_in(found.subcommand()?.1))
}

fn run(command: Command, home: Option<&PathBuf>) -> Result<ExitCode, CommandError> {
    let _owner = home.map(|it| KeepOwner::of(it));
    match command {
        Command::Testnet(args) => testnet::run(args).map(|()| ExitCode::Ok),
        Command::CheckGenesis(args) => check_genesis::run(args).map(|()| ExitCode::Ok),
        Command::Init(args) => {
            let (home, stop_on_eof) = (args.home.clone(), args.stop_on_eof);
            let then = args.start.then(|| StartArgs { home, stop_on_eof, ..StartArgs::default() });
            init::run(args)?;
            then.map_or(Ok(()), start).map(|()| ExitCode::Ok)
        }
        Command::Prepare(args) => prepare::run(args).map(|()| ExitCode::Ok),
        Command::Probe(args) => probe::run(args).map(|()| ExitCode::Ok),
        Command::Keygen(args) => keygen::run(args).map(|()| ExitCode::Ok),
        Command::ShowKey(args) => keygen::show(args).map(|()| ExitCode::Ok),
        Command::JoinFile(args) => join_file::run(args).map(|()| ExitCode::Ok),
        Command::NextKey(args) => join_file::next_key(args).map(|()| ExitCode::Ok),
        Command::Consent(args) => consent::run(args).map(|()| ExitCode::Ok),
        Command::Independent(args) => independent::run(args).map(|()| ExitCode::Ok),
        Command::TransferLeadership(args) => transfer_leadership::run(args).map(|()| ExitCode::Ok),
        Command::Snapshot(args) => {
            snapshot::run(args, &mut std::io::stdout()).map(|()| ExitCode::Ok)
        }
        Command::Archive(args) => archive::run(args).map(|()| ExitCode::Ok),
        Command::Rejoin(args) => rejoin::run(args).map(|()| ExitCode::Ok),
        Command::Repair(args) => repair::run(args).map(|()| ExitCode::Ok),
        Command::Ledger(args) => ledger::run(args),
        Command::Recover(args) => recover::run(args, &mut std::io::stdout()).map(|()| ExitCode::Ok),
        Command::Completions(args) => {
            std::io::stdout().write_all(&args.script(Arguments::command()))?;
            Ok(ExitCode::Ok)
        }
        Command::Manual(args) => {
            args.write(Arguments::command()).map(|()| ExitCode::Ok).map_err(|error| {
                let message = format!("cannot write to {}: {error}", args.directory().display());
                CommandError::new(ExitCode::Io, message)
            })
        }
        Command::Start(args) => start(args).map(|()| ExitCode::Ok),
    }
}

fn start(args: StartArgs) -> Result<(), CommandError> {
    if asks_for_json(&args) {
        log::report_failures_as_json();
        // That has replaced the panic hook.
        machine::log_panics_of_applications();
    }
    let source = args.source.load()?;
    if let Some(source) = &source {
        source.prepare(&args.home)?;
    }
    let version = source.map(|source| source.version());
    let home = NodeHome::load(&args.home)?;
    let _log = log_to_stderr(args.log_format, &home)?;
    warn_of_settings(&home.config);
    crate::runtime::clocks::follow_jumps(&args.home, &home.genesis);
    if args.accept_build {
        machine::accept_builds();
    }
    let files = process::raise_open_files_max();
    if files < OPEN_FILES_LEAST {
        tracing::warn!(
            files,
            "this process may open few files, and a ledger of some gigabytes needs more: raise LimitNOFILE or ulimit -n"
        );
    }
    let shutdown = Shutdown::default();
    if args.stop_on_eof {
        shutdown.request_on_eof();
    }
    stop_on_signal(shutdown.clone()).map_err(|error| {
        CommandError::new(ExitCode::Io, format!("cannot wait for signals: {error}"))
    })?;
    let span = tracing::info_span!("replica", id = %home.member.id);
    let _entered = span.enter();
    // The one place that chooses the engine.
    let ended = match home.protocol {
        EngineKind::Pbft => {
            let lost_journal = LostJournal::Rejoin(rejoin_marker);
            let start = EngineStart { lost_journal, hands_over: true, recover: recover_pbft };
            server::run(args.home, home, version, &shutdown, start)
        }
        EngineKind::Tendermint => {
            let lost_journal = LostJournal::Rejoin(rejoin_marker);
            let start = EngineStart { lost_journal, hands_over: true, recover: recover_tendermint };
            server::run(args.home, home, version, &shutdown, start)
        }
        EngineKind::Raft => {
            let lost_journal = LostJournal::Refuse;
            let start = EngineStart { lost_journal, hands_over: true, recover: recover_raft };
            server::run(args.home, home, version, &shutdown, start)
        }
    };
    ended.map_err(|error: NodeError| CommandError::new(error.exit_code(), error.to_string()))
}

/// Names the mistakes in settings with which a replica still runs.
fn warn_of_settings(config: &NodeConfig) {
    for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if let Some(meant) = NodeConfig::meant_variable(&name) {
            tracing::warn!("{name} is not a setting, and is ignored; did you mean {meant}?");
        }
    }
    // A word that is no level counts as the name of a module, and then nothing is logged, this warning included.
    let filter = &config.log_filter;
    if !tracing::enabled!(tracing::Level::ERROR) && filter != "off" && !filter.contains("conclave")
    {
        crate::commands::tell(&format!(
            "log.filter {filter:?} hides all of this replica's log; the usual one is \"info\""
        ));
    }
}

fn recover_pbft(from: Recovery) -> Recovered<Pbft> {
    Pbft::recover(from.config, from.records, from.tip, from.now).map_err(unrecoverable)
}

fn recover_tendermint(from: Recovery) -> Recovered<Tendermint> {
    Tendermint::recover(from.config, from.records, from.tip, from.now).map_err(unrecoverable)
}

fn unrecoverable(error: RecoverError) -> Unrecoverable {
    let reason = error.to_string();
    if error.is_of_the_journal() {
        Unrecoverable::Journal(reason)
    } else {
        Unrecoverable::Ledger(reason)
    }
}

/// Raft, or the relative of it that the genesis names.
fn recover_raft(from: Recovery) -> Recovered<Family> {
    let Recovery { config: EngineConfig { id, genesis, seed, .. }, records, tip, now } = from;
    Family::recover(RaftConfig { id, genesis, seed }, records, &tip, now).map_err(|error| {
        let reason = error.to_string();
        if error.is_of_the_journal() {
            Unrecoverable::Journal(reason)
        } else {
            Unrecoverable::Ledger(reason)
        }
    })
}

/// Whether the flag or `node.toml` asks for JSON. This is known before the genesis and the key are read, either of which
/// may be the reason for a failure.
fn asks_for_json(args: &StartArgs) -> bool {
    match args.log_format {
        Some(format) => matches!(format, Format::Json),
        None => NodeConfig::load(&args.home).is_ok_and(|it| it.log_format == LogFormat::Json),
    }
}

fn log_to_stderr(asked: Option<Format>, home: &NodeHome) -> Result<WorkerGuard, CommandError> {
    let json = match (asked, home.config.log_format) {
        (Some(Format::Json), _) | (None, LogFormat::Json) => true,
        (Some(Format::Text), _) | (None, LogFormat::Text) => false,
        (None, LogFormat::Auto) => !std::io::stderr().is_terminal(),
    };
    let filter = &home.config.log_filter;
    let filter = tracing_subscriber::EnvFilter::try_new(filter).map_err(|error| {
        let variable = "CONCLAVE_NODE_LOG_FILTER";
        let is_set = std::env::var_os(variable).is_some_and(|value| !value.is_empty());
        let place = if is_set { variable } else { "node.toml" };
        let message =
            format!("log.filter {filter:?} in {place}: {error}; the usual one is \"info\"");
        CommandError::new(ExitCode::InvalidInput, message)
    })?;
    // A variable NO_COLOR that is not empty turns colours off (no-color.org).
    let refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    let coloured = std::io::stderr().is_terminal() && !refused;
    Ok(log::to_stderr(filter, if json { LineFormat::Json } else { LineFormat::Text { coloured } }))
}

/// The first SIGTERM, SIGINT or SIGHUP asks for a clean stop; the next one ends the process at once, which loses no
/// more than a power failure.
fn stop_on_signal(shutdown: Shutdown) -> Result<(), std::io::Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut signals = {
        let _entered = runtime.enter();
        let mut kinds = vec![SignalKind::terminate(), SignalKind::interrupt()];
        // `nohup` has SIGHUP ignored, so that the node outlives its terminal.
        if !process::ignores(SignalKind::hangup().as_raw_value()) {
            kinds.push(SignalKind::hangup());
        }
        kinds.into_iter().map(signal).collect::<Result<Vec<Signal>, _>>()?
    };
    std::thread::Builder::new().name("signals".into()).spawn(move || {
        runtime.block_on(any_of(&mut signals));
        shutdown.request();
        runtime.block_on(any_of(&mut signals));
        process::abort("asked to stop a second time; stopping immediately", ExitCode::Interrupted);
    })?;
    Ok(())
}

async fn any_of(signals: &mut [Signal]) {
    std::future::poll_fn(|context| {
        let arrived = signals.iter_mut().any(|signal| signal.poll_recv(context).is_ready());
        if arrived { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}
