//! `snapshot restore`: makes a replica's ledger from a snapshot.
//!
//! The ledger is made as a draft, which takes its place only when all of it is checked and durable. An existing ledger is
//! never replaced, since it may be the last copy of some blocks. The journal is only read: a replica that got a new one
//! from here would have forgotten its votes without knowing it.

use super::{Facts, SnapshotFile, describe};
use crate::commands::CommandError;
use crate::commands::ledger::Home;
use crate::journal::Records;
use crate::storage::place::is_vacant;
use crate::storage::{Kind, OpenError, RocksStorage, holder};
use conclave_config::ExitCode;
use conclave_config::home::consent_file::ConsentFile;
use conclave_consensus::host::restoring;
use conclave_protocol::version::ClusterVersion;
use serde_json::json;
use std::path::Path;

/// Restores the snapshot, unless the replica could not start with it.
pub(super) fn run(file: &Path, directory: &Path) -> Result<Facts, CommandError> {
    let home = Home::load(directory)?;
    let Home { genesis, protocol, replica, resources, .. } = &home;
    let (path, snapshot) = (home.path(Kind::Ledger), SnapshotFile::open(file)?);
    refuse_ledger(&path)?;
    let journal = intact_journal(&home)?;
    restoring::check_journal(*protocol, genesis, *replica, journal.as_deref()).map_err(refusal)?;
    let rejoins = journal.is_none();
    let consented = ConsentFile::of_home(directory)?.map_or(ClusterVersion::FIRST, |it| it.version);

    let summary = RocksStorage::fill(
        Kind::Ledger,
        &path,
        &genesis.cluster(),
        resources,
        |draft| {
            let (summary, tip) = snapshot.restore_in_home(directory, genesis, draft)?;
            let version = summary.version;
            if version > consented {
                return Err(refusal(format!(
                    "the snapshot is of cluster version {version}, to which this home has not consented; run \
                 `conclave-node consent {version}` first"
                )));
            }
            if let Some(records) = journal {
                restoring::check_start(*protocol, genesis, *replica, records, tip)
                    .map_err(refusal)?;
            }
            let raised = draft.raise_format(version);
            raised.map_err(|error| CommandError::new(ExitCode::Io, error.to_string()))?;
            Ok(summary)
        },
    )?;
    let mut facts = describe(&summary, genesis);
    facts.push(("has_to_rejoin", json!(rejoins)));
    Ok(facts)
}

fn refuse_ledger(path: &Path) -> Result<(), CommandError> {
    if let Some(holder) = holder(path) {
        let (kind, path) = (Kind::Ledger.name(), path.to_owned());
        return Err(OpenError::Locked { kind, path, holder }.into());
    }
    // A directory that cannot be read is reported when the draft is made.
    if is_vacant(path).unwrap_or(true) {
        return Ok(());
    }
    Err(refusal(format!(
        "there is a ledger at {}, which may be the last copy of some blocks; move it aside and keep it, and leave the \
         journal in place (`conclave-node repair set-ledger-aside`)",
        path.display()
    )))
}

/// The records of the journal; `None` if a start would find it lost.
fn intact_journal(home: &Home) -> Result<Option<Records>, CommandError> {
    match home.journal() {
        Ok(journal) if journal.damaged => Ok(None),
        Ok(journal) => Ok(Some(journal.records)),
        Err(error) if error.lost() => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn refusal(reason: impl Into<String>) -> CommandError {
    CommandError::new(ExitCode::InvalidInput, reason)
}
