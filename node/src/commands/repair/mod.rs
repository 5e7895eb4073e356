//! `conclave-node repair`: what an operator does with the files of a stopped replica, for an image that has no shell.

mod adopt;
mod old_ledgers;
mod pack;

use super::ledger::Home;
use super::{CommandError, tell};
use crate::runtime::evidence;
use crate::storage::{Kind, OpenError, holder};
use conclave_config::ExitCode;
use conclave_config::home::node_config::NodeConfig;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use tokio::signal::unix::{SignalKind, signal};

/// Changes or copies the files of a stopped replica.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RepairArgs {
    #[command(subcommand)]
    command: RepairCommand,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum RepairCommand {
    /// Do nothing until a signal, so that other commands can run in this container.
    Wait,
    /// Move the ledger aside, so that the replica fetches or restores another. The journal stays.
    SetLedgerAside(Of),
    /// Delete the ledgers that were set aside, to free their space.
    DeleteOldLedgers {
        /// Delete them even if they have blocks that the replica lacks.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        of: Of,
    },
    /// Mark an evidence file as explained, so that the replica no longer reports it.
    Explain {
        /// The file's name, as `conclave evidence list` shows it.
        name: String,
        #[command(flatten)]
        of: Of,
    },
    /// Write a tar archive of the home to standard output, without its keys, for `recover`, `repair adopt` and `ledger diff`.
    Pack(Of),
    /// Take over a survivor's log, if a cluster that tolerates only crashes has lost most of its journals.
    Adopt {
        /// The output of `repair pack` for each replica that has its journal, made after all were stopped.
        #[arg(required = true, value_name = "PACK")]
        packs: Vec<PathBuf>,
        /// Go on although acknowledged writes may be lost, and fencing tokens may repeat.
        #[arg(long)]
        accept_loss: bool,
        /// The other replicas that have lost both their journal and their ledger.
        #[arg(long, value_name = "ID,…", value_delimiter = ',')]
        without: Vec<u16>,
        #[command(flatten)]
        of: Of,
    },
}

#[derive(Clone, Debug, clap::Args)]
struct Of {
    /// The replica's home.
    #[arg(long, value_name = "DIR", env = "CONCLAVE_HOME")]
    home: PathBuf,
}

/// Runs a command, and says what it did.
pub(crate) fn run(args: RepairArgs) -> Result<(), CommandError> {
    let done = match args.command {
        RepairCommand::Wait => return wait(),
        RepairCommand::Pack(of) => return pack::write(&of.home),
        RepairCommand::Adopt { packs, accept_loss, without, of } => {
            adopt::run(&of.home, &packs, (accept_loss, &without))?
        }
        RepairCommand::SetLedgerAside(of) => old_ledgers::set_ledger_aside(&stopped(&of.home)?)?,
        RepairCommand::DeleteOldLedgers { force, of } => {
            old_ledgers::delete(&Home::load(&of.home)?, force)?
        }
        RepairCommand::Explain { name, of } => explain(&NodeConfig::load(&of.home)?.data, &name)?,
    };
    Ok(writeln!(io::stdout(), "{done}")?)
}

fn wait() -> Result<(), CommandError> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        // The first process of a container gets only those signals that it handles.
        let mut terminate = signal(SignalKind::terminate())?;
        tell("the replica is stopped; waiting while you work on its files");
        tokio::select! {
            _ = terminate.recv() => {}
            interrupted = tokio::signal::ctrl_c() => interrupted?,
        }
        Ok(())
    })
}

/// Loads a home whose replica does not run.
fn stopped(directory: &Path) -> Result<Home, CommandError> {
    let home = Home::load(directory)?;
    for kind in [Kind::Ledger, Kind::Journal] {
        let path = home.path(kind);
        if let Some(holder) = holder(&path) {
            return Err(OpenError::Locked { kind: kind.name(), path, holder }.into());
        }
    }
    Ok(home)
}

fn explain(data: &Path, name: &str) -> Result<String, CommandError> {
    let directory = evidence::directory(data);
    let [file, explained] =
        ["", evidence::EXPLAINED].map(|end| directory.join(format!("{name}{end}")));
    if name.contains('/') || !name.ends_with(".evidence") || !(file.exists() || explained.exists())
    {
        let message = format!("{} has no evidence file {name:?}", directory.display());
        return Err(CommandError::new(ExitCode::InvalidInput, message));
    }
    if file.exists() {
        fs::rename(&file, explained).map_err(failed(&file))?;
    }
    Ok(format!("from its next start on, the replica ignores {name}"))
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> CommandError {
    move |error| CommandError::new(ExitCode::Io, format!("{}: {error}", path.display()))
}
