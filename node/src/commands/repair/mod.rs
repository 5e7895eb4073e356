//! `conclave-node repair`: what an operator does with the files of a stopped replica, for an image that has no shell.

mod adopt;
mod old_ledgers;

use super::ledger::Home;
use super::{CommandError, binary_output, tell};
use crate::runtime::evidence;
use crate::storage::{Kind, OpenError, holder};
use conclave_config::ExitCode;
use conclave_config::home::members_file;
use conclave_config::home::node_config::{self, NodeConfig};
use std::fs;
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use tokio::signal::unix::{SignalKind, signal};

/// A pack has one directory, whose name is this and the replica's id.
const PACK_DIRECTORY: &str = "replica";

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
        /// The output of `repair pack` for each survivor, made after all replicas were stopped.
        #[arg(required = true, value_name = "PACK")]
        packs: Vec<PathBuf>,
        /// Go on although acknowledged writes may be lost, and fencing tokens may repeat.
        #[arg(long)]
        accept_loss: bool,
        /// The learners and observers that have no journal to pack.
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
        RepairCommand::Pack(of) => return pack(&of.home),
        RepairCommand::Adopt { packs, accept_loss, without, of } => {
            adopt::run(&stopped(&of.home)?, &packs, (accept_loss, &without))?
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

/// The archive has a `node.toml` of its own, since that of the home may name files outside of it.
fn pack(directory: &Path) -> Result<(), CommandError> {
    let (home, config) = (stopped(directory)?, NodeConfig::load(directory)?);
    let mut archive = tar::Builder::new(BufWriter::new(binary_output()?));
    let root = PathBuf::from(format!("{PACK_DIRECTORY}{}", home.replica));
    let settings = format!(
        "replica = {}\ngenesis = \"genesis.toml\"\nkey = \"key\"\ndata = \"data\"\n",
        home.replica
    );
    let mut header = tar::Header::new_gnu();
    header.set_size(settings.len() as u64);
    header.set_mode(0o644);
    let name = root.join(node_config::FILE_NAME);
    archive.append_data(&mut header, name, settings.as_bytes()).map_err(failed(directory))?;
    let parts = [
        (config.genesis, "genesis.toml"),
        (directory.join(members_file::FILE_NAME), members_file::FILE_NAME),
        (home.path(Kind::Ledger), "data/ledger"),
        (home.path(Kind::Journal), "data/journal"),
        (evidence::directory(&config.data), "data/evidence"),
    ];
    for (path, name) in parts.iter().filter(|(path, _)| path.exists()) {
        append(&mut archive, path, &root.join(name)).map_err(failed(path))?;
    }
    archive.into_inner().and_then(|mut out| out.flush()).map_err(failed(directory))
}

/// Adds a file, or a directory without the entries that its file system has made, which may be unreadable.
fn append(archive: &mut tar::Builder<impl io::Write>, path: &Path, name: &Path) -> io::Result<()> {
    archive.append_path_with_name(path, name)?;
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            if !conclave_config::files::is_of_the_file_system(&entry) {
                append(archive, &entry.path(), &name.join(entry.file_name()))?;
            }
        }
    }
    Ok(())
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> CommandError {
    move |error| CommandError::new(ExitCode::Io, format!("{}: {error}", path.display()))
}
