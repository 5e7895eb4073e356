//! The commands of `conclave-node` other than `start`. Each has a type for its parsed arguments, and a function that
//! runs it and prints its result.
//!
//! Only a command's result goes to stdout. A failure is one [`CommandError`], which main prints to stderr and turns
//! into the process's exit code.

pub(crate) mod archive;
pub mod check_genesis;
pub mod consent;
pub mod independent;
pub mod init;
pub mod join_file;
pub mod keygen;
pub mod ledger;
mod own_replica;
pub mod prepare;
pub mod probe;
pub mod recover;
pub(crate) mod rejoin;
pub(crate) mod repair;
pub mod snapshot;
mod snapshot_input;
pub mod testnet;
pub mod transfer_leadership;

use crate::journal::{Journal, JournalError, Layout};
use crate::new_file::NewFile;
use crate::storage::{Kind, OpenError, SharedResources};
use conclave_config::genesis::warnings::warnings;
use conclave_config::home::NewReplica;
use conclave_config::program::streams::{
    Destination, open_input, remarks, reserve_standard_output,
};
use conclave_config::{ConfigError, ExitCode, key_exit_code};
use conclave_consensus::host::journals;
use conclave_crypto::KeyError;
use conclave_protocol::membership::Genesis;
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::version::ClusterVersion;
use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal as _, Write as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

/// The last words about a result that may be incomplete.
const ACCEPT_INCOMPLETE: &str = "give --accept-incomplete if that is enough";

/// Why a command failed, with the exit code of its process.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// A file, an option or a place on the disk.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A key or a key file.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// A journal that cannot be made or used.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// A ledger or journal that cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The result cannot be printed.
    #[error("cannot write the result: {0}")]
    Output(#[from] io::Error),
    /// Anything else, with the exit code that fits.
    #[error("{message}")]
    Other {
        /// The exit code of the process.
        code: ExitCode,
        /// The error, and what to do about it.
        message: String,
    },
}

impl CommandError {
    /// An error with a code of its own.
    pub fn new(code: ExitCode, message: impl Into<String>) -> Self {
        Self::Other { code, message: message.into() }
    }

    /// The exit code of the process.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Config(error) => error.exit_code(),
            Self::Key(error) => key_exit_code(error),
            Self::Journal(JournalError::Open(error)) | Self::Open(error) => open_exit_code(error),
            Self::Journal(JournalError::Cut { .. } | JournalError::Malformed(_)) => ExitCode::Error,
            Self::Journal(JournalError::Storage(_)) | Self::Output(_) => ExitCode::Io,
            Self::Other { code, .. } => *code,
        }
    }
}

/// Writes a line to stderr, with control characters escaped because it may quote other people's files.
/// Where that is closed or full, nobody reads it, and the command goes on.
pub fn tell(line: &str) {
    let _ = writeln!(
        remarks(),
        "{}",
        conclave_config::program::terminal::for_terminal(line.as_bytes())
    );
}

/// The error for a result that may be incomplete, which the user has not accepted.
fn incomplete(reason: &str) -> CommandError {
    CommandError::new(ExitCode::Refused, format!("{reason}; {ACCEPT_INCOMPLETE}"))
}

/// Begins a new file that spares the disks of these directories, or takes standard output.
fn create_output(path: &Path, spared: &[PathBuf]) -> Result<Destination<NewFile>, CommandError> {
    let opened = Destination::open(path, |path| NewFile::create(path, spared));
    match opened.map_err(|error| unwritable(path, &error))? {
        Destination::Stdout => binary_output().map(|_| Destination::Stdout),
        file @ Destination::File(_) => Ok(file),
    }
}

/// Standard output, for bytes that are not text.
fn binary_output() -> Result<File, CommandError> {
    if io::stdout().is_terminal() {
        let message = "standard output is a terminal; redirect it to a file, and run `kubectl exec` or `docker exec` without -t";
        return Err(CommandError::new(ExitCode::InvalidInput, message));
    }
    reserve_standard_output();
    Ok(io::stdout().as_fd().try_clone_to_owned()?.into())
}

/// The error for a new file that cannot be made.
fn unwritable(path: &Path, error: &io::Error) -> CommandError {
    let path = path.display();
    if error.kind() == ErrorKind::AlreadyExists {
        let message = format!("{path} exists already; choose another name");
        return CommandError::new(ExitCode::InvalidInput, message);
    }
    CommandError::new(ExitCode::Io, format!("cannot write {path}: {error}"))
}

/// Returns the exit code for an instance that cannot be opened or created: that of invalid input, unless the data is
/// damaged, in use or cannot be reached.
pub(crate) fn open_exit_code(error: &OpenError) -> ExitCode {
    match error {
        OpenError::Missing { .. }
        | OpenError::Exists { .. }
        | OpenError::OtherCluster { .. }
        | OpenError::NewerFormat { .. } => ExitCode::InvalidInput,
        OpenError::Corrupt { .. } => ExitCode::Error,
        OpenError::Locked { .. } | OpenError::Io { .. } => ExitCode::Io,
    }
}

/// Makes the journal of a new replica, with which it may vote at once. `start` never makes such a journal: one that it
/// does not find was lost, and the replica's votes with it.
fn create_journal(replica: &NewReplica<'_>) -> Result<(), CommandError> {
    let path = Kind::Journal.directory(replica.data);
    let resources = SharedResources::default();
    let records = journals::initial_records(EngineKind::of(replica.genesis));
    Journal::create(&path, &replica.cluster, &resources, Layout::Stamped, 0, &records)?;
    Ok(())
}

/// Refuses the variables that would make several homes look like one, for a command that compares them.
fn require_distinct_homes() -> Result<(), CommandError> {
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    ["CONCLAVE_NODE_DATA", "CONCLAVE_NODE_REPLICA"].into_iter().find(is_set).map_or(
        Ok(()),
        |name| {
            let message =
                format!("{name} would apply to all homes that this command compares; unset it");
            Err(CommandError::new(ExitCode::InvalidInput, message))
        },
    )
}

/// Parses `--cluster-version`.
fn cluster_version(text: &str) -> Result<ClusterVersion, String> {
    let known = ClusterVersion::FIRST..=ClusterVersion::NEWEST;
    let version = text.parse().ok().map(ClusterVersion).filter(|version| known.contains(version));
    version.ok_or_else(|| format!("expected {} to {}", known.start(), known.end()))
}

/// Warns on stderr of what is valid in a genesis and probably not wanted.
fn warn_of(genesis: &Genesis) {
    for warning in warnings(genesis) {
        tell(&format!("warning: {warning}"));
    }
}
