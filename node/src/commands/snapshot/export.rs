//! `snapshot export`: the keys of a snapshot, for a new cluster. They are proven only when the whole snapshot has been
//! read, so none is written before.

use super::{Facts, SnapshotFile, describe};
use crate::commands::ledger::{StateCounts, seal_lines};
use crate::commands::snapshot_input::BUFFER_BYTES;
use crate::commands::{CommandError, create_output, unwritable};
use crate::new_file::NewFile;
use conclave_config::program::streams::{Destination, is_standard_output};
use conclave_crypto::{Digest, Signed};
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::registry::Registry;
use conclave_ledger::snapshot_file::{SnapshotPart, Summary};
use conclave_ledger::storage::{Durability, Entry, Storage as _, WriteBatch};
use conclave_protocol::governance::seals::{GENERATION_ROWS, Generation};
use conclave_protocol::membership::Genesis;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::wire;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek as _, Write as _};
use std::path::Path;

/// Checks the snapshot and writes its keys to a new file.
pub(super) fn run(file: &Path, genesis: &Genesis, path: &Path) -> Result<Facts, CommandError> {
    let refused = |error: io::Error| unwritable(path, &error);
    let snapshot = SnapshotFile::open(file)?;
    let out = create_output(path, &[])?;
    // The registry says which keys outlast their leases. It comes after the store, and a pipe cannot be read twice.
    let mut store = Spool::beside(path).map_err(refused)?;
    let mut registry = Spool::beside(path).map_err(refused)?;
    let mut generations = Spool::beside(path).map_err(refused)?;
    let summary = snapshot.read(genesis, &mut |part| {
        let SnapshotPart::Row(table, key, row) = part else { return Ok(()) };
        let spool = match (table, key) {
            (Table::Store, _) => &mut store,
            (Table::Registry, _) => &mut registry,
            (Table::Coordination, [GENERATION_ROWS, ..]) => &mut generations,
            _ => return Ok(()),
        };
        spool.push(key, row).map_err(|error| StorageError {
            operation: "write",
            location: path.display().to_string(),
            reason: error.to_string(),
        })
    })?;
    let counts = write([store, registry, generations], genesis.cluster(), out).map_err(refused)?;
    let mut facts = describe(&Summary { keys: counts.written, ..summary }, genesis);
    facts.extend(counts.left_out_facts());
    Ok(facts)
}

fn write(
    [store, registry, generations]: [Spool; 3],
    cluster: Digest,
    out: Destination<NewFile>,
) -> io::Result<StateCounts> {
    let (tables, mut batch) = (MemoryStorage::default(), WriteBatch::default());
    for entry in registry.into_rows()? {
        let (key, row) = entry?;
        batch.put(Table::Registry, key, row);
    }
    tables.write(batch, Durability::Buffered).map_err(io::Error::other)?;
    let registry = Registry::load(&tables).map_err(io::Error::other)?;
    let (mut out, mut counts) =
        (BufWriter::with_capacity(BUFFER_BYTES, out), StateCounts::default());
    // Only the generations that get lines are kept in memory. The rows come in the order of their numbers.
    let (mut newest, mut batch) = (BTreeMap::new(), WriteBatch::default());
    for entry in generations.into_rows()? {
        let (key, row) = entry?;
        let signed: Signed<Generation> =
            wire::decode(&row, wire::FRAME_BYTES_MAX).map_err(io::Error::other)?;
        let before = newest.insert(signed.value.prefix.clone(), (key, row));
        if let Some((key, row)) = before.filter(|_| signed.value.is_takeover()) {
            batch.put(Table::Coordination, key, row);
        }
    }
    for (key, row) in newest.into_values() {
        batch.put(Table::Coordination, key, row);
    }
    tables.write(batch, Durability::Buffered).map_err(io::Error::other)?;
    for seal in &registry.seals().prefixes {
        writeln!(out, "{}", seal_lines(&tables, seal, cluster).map_err(io::Error::other)?)?;
    }
    for entry in store.into_rows()? {
        let (key, row) = entry?;
        if let Some(line) = counts.line(&key, &row, &registry).map_err(io::Error::other)? {
            writeln!(out, "{line}")?;
        }
    }
    out.into_inner()?.finish(NewFile::finish)?;
    Ok(counts)
}

/// Rows in a temporary file without a name. Each key and each row follows its length.
struct Spool {
    file: BufWriter<File>,
    rows: u64,
}

impl Spool {
    fn beside(path: &Path) -> io::Result<Self> {
        let directory =
            if is_standard_output(path) { std::env::temp_dir() } else { path.with_file_name(".") };
        Ok(Self { file: BufWriter::new(tempfile::tempfile_in(directory)?), rows: 0 })
    }

    fn push(&mut self, key: &[u8], row: &[u8]) -> io::Result<()> {
        self.rows += 1;
        for bytes in [key, row] {
            self.file.write_all(&bytes.len().to_ne_bytes())?;
            self.file.write_all(bytes)?;
        }
        Ok(())
    }

    fn into_rows(self) -> io::Result<impl Iterator<Item = io::Result<Entry>>> {
        let mut file = BufReader::new(self.file.into_inner()?);
        file.rewind()?;
        Ok((0..self.rows).map(move |_| Ok((read_bytes(&mut file)?, read_bytes(&mut file)?))))
    }
}

fn read_bytes(file: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; size_of::<usize>()];
    file.read_exact(&mut length)?;
    let mut bytes = vec![0; usize::from_ne_bytes(length)];
    file.read_exact(&mut bytes)?;
    Ok(bytes)
}
