//! `conclave-node ledger`: looks at the ledger of a node, which only `rebuild` changes. After a crash the last
//! decided blocks are only in the journal, and the other commands take them from there (`extended`). They also work
//! beside a node that runs (`running`).

mod applications;
mod audit;
mod block;
mod calls;
pub(super) mod decisions;
mod diff;
mod doubt;
mod export_line;
mod fork;
mod governance;
mod journal_tail;
mod live_ledger;
mod past;
mod rebuild;
pub(super) mod scratch;
pub(super) mod start;
mod state_export;
mod verify;

pub(super) use doubt::Doubt;
pub(super) use journal_tail::Extension;
pub(super) use state_export::{StateCounts, seal_lines, write_state};
pub(super) use verify::fault_of;

use super::CommandError;
use crate::storage::{Kind, OpenError, RocksStorage, SharedResources, holder};
use conclave_config::home::node_config::NodeConfig;
use conclave_config::program::command_line::on_disk;
use conclave_config::{ConfigError, ExitCode, genesis};
use conclave_crypto::digest::Digest;
use conclave_ledger::storage::Storage;
use conclave_protocol::membership::Genesis;
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{ReplicaId, Sequence};
use serde_json::Value;
use std::io::{ErrorKind, IsTerminal as _, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// Looks at a ledger.
#[derive(Clone, Debug, clap::Args)]
pub struct LedgerArgs {
    #[command(subcommand)]
    command: LedgerCommand,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum LedgerCommand {
    /// Check every block, certificate and key against what the genesis proves.
    Verify {
        #[command(flatten)]
        of: Of,
        /// Also execute the blocks after this snapshot file again, beginning with its state.
        #[arg(long, value_name = "FILE")]
        snapshot: Option<PathBuf>,
        /// Succeed although the results of some blocks cannot be checked.
        #[arg(long)]
        accept_incomplete: bool,
    },
    /// Print one block.
    Show {
        #[command(flatten)]
        of: Of,
        /// Which block [default: the last].
        height: Option<u64>,
    },
    /// Print blocks, or the keys they lead to, as JSON, one per line.
    Export {
        /// The replica's home.
        #[arg(long, value_name = "DIR", env = "CONCLAVE_HOME")]
        home: PathBuf,
        /// The first block [default: the ledger's first one].
        #[arg(long, value_name = "HEIGHT")]
        from: Option<u64>,
        /// The last block [default: the ledger's last one].
        #[arg(long, value_name = "HEIGHT")]
        to: Option<u64>,
        /// Print the keys and values after that block instead, in the format that `conclave import` reads.
        #[arg(long, conflicts_with = "from")]
        state: bool,
        /// Print what the replica has, although later blocks may have been acknowledged.
        #[arg(long)]
        accept_incomplete: bool,
    },
    /// Check exported blocks from the genesis on: signatures, hashes, and what executing them leads to.
    Audit {
        /// The output of `ledger export`, from the first block on unless --home or --snapshot is given.
        export: PathBuf,
        /// The genesis file.
        #[arg(long, value_name = "FILE")]
        genesis: PathBuf,
        /// Begin at the snapshot of this replica, for an export of its pruned ledger.
        #[arg(long, value_name = "DIR")]
        home: Option<PathBuf>,
        /// Begin at the state in this snapshot file.
        #[arg(long, value_name = "FILE", conflicts_with = "home")]
        snapshot: Option<PathBuf>,
        /// How the result is printed.
        #[arg(short = 'w', long = "write-out", value_name = "FORMAT", value_enum, default_value_t)]
        output: Output,
    },
    /// Name the first block or key in which two ledgers differ.
    Diff {
        #[command(flatten)]
        of: Of,
        /// The other replica's home.
        #[arg(long, value_name = "DIR")]
        other: PathBuf,
        /// Write evidence into this directory against the replicas that voted for both ledgers.
        #[arg(long, value_name = "DIR", value_parser = on_disk())]
        evidence: Option<PathBuf>,
        /// Succeed if the common blocks are equal, although the states cannot be compared.
        #[arg(long)]
        accept_incomplete: bool,
    },
    /// Execute the blocks again with this program and replace the ledger, after a wrong build has run. The old one is kept.
    Rebuild {
        #[command(flatten)]
        of: Of,
        /// Begin at the state in this snapshot file [default: at the genesis, or at the pruning snapshot].
        #[arg(long, value_name = "FILE")]
        snapshot: Option<PathBuf>,
    },
}

#[derive(Clone, Debug, clap::Args)]
struct Of {
    /// The replica's home.
    #[arg(long, value_name = "DIR", env = "CONCLAVE_HOME")]
    home: PathBuf,
    /// How the result is printed.
    #[arg(short = 'w', long = "write-out", value_name = "FORMAT", value_enum, default_value_t)]
    output: Output,
}

/// How a result is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Output {
    /// Human-readable text.
    #[default]
    Simple,
    /// Names and values in columns.
    Table,
    /// One JSON object.
    Json,
}

/// Runs a command and says how the process ends: with [`ExitCode::Error`] where the ledger is not what it should be, and
/// with [`ExitCode::Refused`] where it cannot tell.
///
/// # Errors
/// When a home cannot be read, there is no such block, or the node of a ledger to rebuild runs.
pub fn run(args: LedgerArgs) -> Result<ExitCode, CommandError> {
    let stdout = std::io::stdout().lock();
    let mut out: Box<dyn Write> = if stdout.is_terminal() {
        Box::new(conclave_config::program::terminal::Escaping::new(stdout))
    } else {
        Box::new(std::io::BufWriter::new(stdout))
    };
    let code = run_to(args, &mut out)?;
    match out.flush() {
        // The reader closed the pipe early, as `head` does. The exit code still tells what the command found.
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(code),
    }
}

/// [`run`], printing to anything.
///
/// # Errors
/// As [`run`].
pub fn run_to(args: LedgerArgs, out: &mut impl Write) -> Result<ExitCode, CommandError> {
    match args.command {
        LedgerCommand::Verify { of, snapshot, accept_incomplete } => verify::run(
            &Home::load(&of.home)?,
            snapshot.as_deref(),
            accept_incomplete,
            of.output,
            out,
        ),
        LedgerCommand::Show { of, height } => {
            block::show(&Home::load(&of.home)?, height.map(Sequence), of.output, out)
        }
        LedgerCommand::Export { home, from, to, state, accept_incomplete } => {
            let (home, to) = (Home::load(&home)?, to.map(Sequence));
            let ledger =
                if accept_incomplete { home.decided_ledger() } else { home.certain_ledger(to) }?;
            if state {
                state_export::export(&home, &ledger, to, out)
            } else {
                block::export(&home, &ledger, from.map(Sequence), to, accept_incomplete, out)
            }
        }
        LedgerCommand::Audit { export, genesis, home, snapshot, output } => {
            let home = home.as_deref().map(Home::load).transpose()?;
            audit::run(&export, &genesis, home.as_ref(), snapshot.as_deref(), output, out)
        }
        LedgerCommand::Rebuild { of, snapshot } => {
            rebuild::run(&Home::load(&of.home)?, snapshot.as_deref(), of.output, out)
        }
        LedgerCommand::Diff { of, other, evidence, accept_incomplete } => {
            super::require_distinct_homes()?;
            diff::run(
                &Home::load(&of.home)?,
                &Home::load(&other)?,
                evidence.as_deref(),
                accept_incomplete,
                of.output,
                out,
            )
        }
    }
}

/// A replica's home, without its key, which an auditor of the ledger need not have.
pub(super) struct Home {
    pub(super) replica: ReplicaId,
    data: PathBuf,
    http_address: Option<SocketAddr>,
    /// Whether a process had the ledger open when the command began.
    pub(super) is_running: bool,
    pub(super) genesis: Genesis,
    pub(super) protocol: EngineKind,
    pub(super) resources: SharedResources,
}

impl Home {
    pub(super) fn load(home: &Path) -> Result<Self, CommandError> {
        let config = NodeConfig::load(home)?;
        let genesis = genesis::load(&config.genesis)?;
        let cluster = genesis.cluster();
        if let Some(pinned) = config.cluster.filter(|pinned| *pinned != cluster) {
            return Err(CommandError::Config(ConfigError::Invalid {
                path: home.to_owned(),
                line: None,
                message: format!(
                    "the home belongs to cluster {pinned}, and {} is that of {cluster}; correct one of them",
                    config.genesis.display()
                ),
            }));
        }
        Ok(Self {
            replica: config.replica,
            is_running: holder(&Kind::Ledger.directory(&config.data)).is_some(),
            http_address: config.http_address,
            data: config.data,
            protocol: EngineKind::of(&genesis),
            resources: SharedResources::new(config.block_cache_mb, config.write_buffer_mb),
            genesis,
        })
    }

    pub(super) fn path(&self, kind: Kind) -> PathBuf {
        kind.directory(&self.data)
    }

    /// The ledger, which must be this cluster's.
    pub(super) fn ledger(&self) -> Result<RocksStorage, CommandError> {
        let (storage, doubt) = self.ledger_and_doubt()?;
        doubt.inspect(Doubt::warn);
        Ok(storage)
    }

    /// As [`Self::ledger`], with the reason why the ledger of a running replica may lack acknowledged writes.
    fn ledger_and_doubt(&self) -> Result<(RocksStorage, Option<Doubt>), CommandError> {
        if self.is_running {
            return self.running_ledger();
        }
        let (storage, found) =
            RocksStorage::open_read_only(Kind::Ledger, &self.path(Kind::Ledger), &self.resources)?;
        Ok((self.accept(storage, found)?, None))
    }

    /// As [`Self::ledger`], but as a start finds it: a write-ahead log that a power failure garbled is read up to the
    /// damage. The replica must be stopped.
    pub(super) fn salvaged_ledger(&self) -> Result<RocksStorage, CommandError> {
        let (storage, found) =
            RocksStorage::open_damaged(Kind::Ledger, &self.path(Kind::Ledger), &self.resources)?;
        self.accept(storage, found)
    }

    fn accept(&self, storage: RocksStorage, found: Digest) -> Result<RocksStorage, CommandError> {
        let expected = self.genesis.cluster();
        if found == expected {
            return Ok(storage);
        }
        let (kind, path) = (Kind::Ledger.name(), self.path(Kind::Ledger));
        Err(CommandError::Open(OpenError::OtherCluster { kind, path, found, expected }))
    }
}

/// The height of a ledger; 0 where it holds no block.
pub(super) fn height(storage: &impl Storage) -> Result<Sequence, StorageError> {
    let last = storage.last(Table::Blocks, None)?;
    let height = last.and_then(|(key, _)| key.first_chunk().copied().map(u64::from_be_bytes));
    Ok(Sequence(height.unwrap_or(0)))
}

pub(super) fn unreadable(error: StorageError) -> CommandError {
    in_use(Path::new(&error.location)).unwrap_or_else(|| {
        CommandError::new(
            ExitCode::Error,
            format!("{error}; `conclave-node ledger verify` names the first block that is damaged"),
        )
    })
}

/// The error to report in place of a fault that a command found in this ledger, if a process has opened the ledger
/// since the command began. That process deletes files which the command has yet to read, and the ledger may be whole.
fn in_use(ledger: &Path) -> Option<CommandError> {
    let holder = holder(ledger)?;
    let (kind, path) = (Kind::Ledger.name(), ledger.to_owned());
    Some(CommandError::Open(OpenError::Locked { kind, path, holder }))
}

/// The exit code of a check that has passed, has failed, or could not be completed.
fn exit_code(passed: Option<bool>, accept_incomplete: bool) -> ExitCode {
    match passed {
        Some(false) => ExitCode::Error,
        None if !accept_incomplete => ExitCode::Refused,
        Some(true) | None => ExitCode::Ok,
    }
}

/// Prints facts: as lines `name: value`, or as a table with two columns, or as one JSON object.
pub(super) fn print(
    out: &mut impl Write,
    output: Output,
    facts: Vec<(&'static str, Value)>,
) -> std::io::Result<()> {
    if output == Output::Json {
        let object: serde_json::Map<String, Value> =
            facts.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        return writeln!(out, "{}", Value::Object(object));
    }
    let width = facts.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    for (name, value) in facts {
        let value = match value {
            Value::Null => "-".to_owned(),
            Value::String(text) => text,
            Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
                value.to_string()
            }
        };
        let name = name.replace('_', " ");
        match output {
            Output::Simple | Output::Json => writeln!(out, "{name}: {value}")?,
            Output::Table => writeln!(out, "| {name:width$} | {value}")?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_check_that_was_not_completed_can_be_accepted() {
        let codes =
            |accept| [Some(true), None, Some(false)].map(|passed| exit_code(passed, accept));
        assert_eq!(codes(false), [ExitCode::Ok, ExitCode::Refused, ExitCode::Error]);
        assert_eq!(codes(true), [ExitCode::Ok, ExitCode::Ok, ExitCode::Error]);
    }

    #[test]
    fn a_fault_found_while_another_process_writes_the_ledger_is_not_called_damage() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("ledger");
        let fault = || StorageError {
            operation: "read",
            location: path.display().to_string(),
            reason: "IO error: No such file or directory".to_owned(),
        };
        let resources = SharedResources::default();
        let storage = RocksStorage::create(Kind::Ledger, &path, &Digest::ZERO, &resources);
        assert!(matches!(unreadable(fault()), CommandError::Open(OpenError::Locked { .. })));
        drop(storage);
        assert!(unreadable(fault()).to_string().contains("names the first block that is damaged"));
    }
}
