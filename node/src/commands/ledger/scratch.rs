//! A state to execute blocks on again, in a temporary directory.

use crate::commands::CommandError;
use crate::machine::{self, Machine};
use crate::storage::{Kind, RocksStorage, SharedResources};
use conclave_config::ExitCode;
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::execution::executor::Replay;
use std::fmt::Display;
use tempfile::TempDir;

/// Makes the state. Its directory is deleted when the returned [`TempDir`] is dropped, so the state
/// has to be dropped first.
pub(crate) fn create(
    genesis: &Genesis,
    resources: &SharedResources,
) -> Result<(TempDir, Replay<RocksStorage, Machine>), CommandError> {
    let directory = directory()?;
    let path = directory.path().join("state");
    let storage = RocksStorage::create(Kind::Ledger, &path, &genesis.cluster(), resources)
        .map_err(refused)?;
    let replay = machine::replay(storage, genesis).map_err(refused)?;
    Ok((directory, replay))
}

/// Makes a temporary directory.
pub(crate) fn directory() -> Result<TempDir, CommandError> {
    tempfile::Builder::new().prefix("conclave-").tempdir().map_err(refused)
}

/// Returns the error for a failure of the temporary directory's disk, which is not the ledger's.
pub(crate) fn refused(error: impl Display) -> CommandError {
    let message = format!(
        "the blocks cannot be executed again: {error}; set TMPDIR to a directory with enough free space for the state"
    );
    CommandError::new(ExitCode::Io, message)
}
