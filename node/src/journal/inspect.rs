//! Reads a journal that no node has open, and changes none of its files.

use super::log::Replay;
use super::{Journal, JournalError, LOG_FILE, Records, expected_log, log_refused};
use crate::storage::{Kind, OpenError, RocksStorage, SharedResources};
use conclave_crypto::digest::Digest;
use std::path::Path;

/// The content of a journal, as a start of its replica would find it.
#[derive(Debug)]
pub(crate) struct Inspected {
    /// The number of its last intact write.
    pub(crate) number: u64,
    /// Whether the write after that one was reported as durable, and has been damaged since.
    pub(crate) damaged: bool,
    /// Its records.
    pub(crate) records: Records,
}

/// Reads the journal at `path`, with the writes that only its log holds.
///
/// # Errors
/// A [`JournalError`], when there is none, or it is damaged, in use, or another cluster's.
pub(crate) fn inspect(
    path: &Path,
    cluster: &Digest,
    resources: &SharedResources,
) -> Result<Inspected, JournalError> {
    let storage = open_read_only(path, cluster, resources)?;
    let expected = expected_log(&storage)?;
    let replay = Replay::read(&path.join(LOG_FILE), expected);
    let Replay { writes, damaged, .. } = replay.map_err(|error| log_refused(path, &error))?;
    let mut journal = Journal::in_memory(storage, writes, damaged, 0)?;
    let records = journal.load()?;
    Ok(Inspected { number: journal.number, damaged: damaged.is_some(), records })
}

/// Refuses a journal that has lost writes, before it is opened for writing. RocksDB then deletes the files that its
/// manifest does not list, and if the manifest was cut, these may hold the only copy of some records.
pub(super) fn refuse_if_lost(
    path: &Path,
    cluster: &Digest,
    resources: &SharedResources,
    recorded: u64,
) -> Result<(), JournalError> {
    let storage = match open_read_only(path, cluster, resources) {
        // Only taking the lock tells for certain, and the caller does that next.
        Err(OpenError::Locked { .. }) => return Ok(()),
        opened => opened?,
    };
    let expected = expected_log(&storage)?;
    let replay = Replay::read(&path.join(LOG_FILE), expected);
    let writes = replay.map_err(|error| log_refused(path, &error))?.writes;
    let found = writes.last().map_or(expected.flushed, |(number, _)| *number);
    if found < recorded { Err(JournalError::Cut { found, recorded }) } else { Ok(()) }
}

fn open_read_only(
    path: &Path,
    cluster: &Digest,
    resources: &SharedResources,
) -> Result<RocksStorage, OpenError> {
    let (storage, found) = RocksStorage::open_read_only(Kind::Journal, path, resources)?;
    if found != *cluster {
        let (kind, path) = (Kind::Journal.name(), path.to_owned());
        return Err(OpenError::OtherCluster { kind, path, found, expected: *cluster });
    }
    Ok(storage)
}
