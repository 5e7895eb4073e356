//! `snapshot export`: the keys of a snapshot, for a new cluster. They go to a file and not to stdout, because they are
//! proven only when the whole snapshot has been read.

use super::{Facts, SnapshotFile, describe};
use crate::commands::ledger::state_line;
use crate::commands::snapshot_input::BUFFER_BYTES;
use crate::commands::{CommandError, unwritable};
use crate::new_file::NewFile;
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::execution::snapshot_file::Part;
use conclave_consensus::execution::storage::{StorageError, Table};
use std::io::{BufWriter, IntoInnerError, Write as _};
use std::path::Path;

/// Checks the snapshot and writes its keys to a new file.
pub(super) fn run(file: &Path, genesis: &Genesis, path: &Path) -> Result<Facts, CommandError> {
    let snapshot = SnapshotFile::open(file)?;
    let out = NewFile::create(path, &[]).map_err(|error| unwritable(path, &error))?;
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
    let summary = snapshot.read(genesis, &mut |part| {
        let Part::Row(Table::Store, key, row) = part else { return Ok(()) };
        let Some(line) = state_line(key, row)? else { return Ok(()) };
        writeln!(out, "{line}").map_err(|error| StorageError {
            operation: "write",
            location: path.display().to_string(),
            reason: error.to_string(),
        })
    })?;
    let finished = out.into_inner().map_err(IntoInnerError::into_error).and_then(NewFile::finish);
    finished.map_err(|error| unwritable(path, &error))?;
    Ok(describe(&summary, genesis))
}
