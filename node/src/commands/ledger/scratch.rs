//! A state to execute blocks on again, in a temporary directory.

use crate::commands::CommandError;
use crate::machine::{self, Machine};
use crate::storage::{Kind, RocksStorage, SharedResources};
use conclave_config::ExitCode;
use conclave_ledger::executor::Replay;
use conclave_protocol::membership::Genesis;
use parking_lot::Mutex;
use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Once;
use std::{fs, io, thread};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

/// The directories that this process has made.
static DIRECTORIES: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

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

/// Makes a temporary directory, which is also deleted if a signal ends the process. It may hold a whole state.
pub(crate) fn directory() -> Result<TempDir, CommandError> {
    static WATCH: Once = Once::new();
    // Without the thread, a signal only leaves the directories behind.
    WATCH.call_once(|| drop(thread::Builder::new().name("signals".into()).spawn(delete_on_signal)));
    let directory = tempfile::Builder::new().prefix("conclave-").tempdir().map_err(refused)?;
    DIRECTORIES.lock().push(directory.path().to_owned());
    Ok(directory)
}

/// Exits with the code that a shell reports for the signal.
fn delete_on_signal() -> io::Result<()> {
    let kind =
        tokio::runtime::Builder::new_current_thread().enable_io().build()?.block_on(async {
            let (interrupt, terminate) = (SignalKind::interrupt(), SignalKind::terminate());
            let (mut interrupted, mut terminated) = (signal(interrupt)?, signal(terminate)?);
            io::Result::Ok(tokio::select! {
                _ = interrupted.recv() => interrupt,
                _ = terminated.recv() => terminate,
            })
        })?;
    let directories = DIRECTORIES.lock();
    for directory in directories.iter() {
        // RocksDB may be making a file meanwhile.
        let _ = fs::remove_dir_all(directory).or_else(|_| fs::remove_dir_all(directory));
    }
    std::process::exit(128 + kind.as_raw_value())
}

/// Returns the error for a failure of the temporary directory's disk, which is not the ledger's.
pub(crate) fn refused(error: impl Display) -> CommandError {
    // If a signal is deleting the directories, that is the cause, and the process ends while this waits.
    drop(DIRECTORIES.lock());
    let message = format!(
        "the blocks cannot be executed again: {error}; set TMPDIR to a directory with enough free space for the state"
    );
    CommandError::new(ExitCode::Io, message)
}
