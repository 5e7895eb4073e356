//! A view of one moment that keeps its database open for as long as it lives.

use super::families::{Database, existing_handle};
use super::visit_entries;
use conclave_ledger::storage::{TableReader, Visitor};
use conclave_protocol::table::{StorageError, Table};
use std::sync::Arc;

/// Keys that are looked up together. Each value pins a block of the cache until it is copied.
const KEYS_PER_READ: usize = 256;

type View<'a> = rocksdb::SnapshotWithThreadMode<'a, Database>;

// RocksDB's snapshot borrows its database. This cell owns both, and drops the snapshot first.
self_cell::self_cell!(
    struct Pinned {
        owner: Arc<Database>,
        #[covariant]
        dependent: View,
    }
);

/// A snapshot of a [`super::RocksStorage`].
pub(super) struct RocksSnapshot {
    pinned: Pinned,
}

impl RocksSnapshot {
    pub(super) fn new(db: Arc<Database>) -> Self {
        Self { pinned: Pinned::new(db, |db| db.snapshot()) }
    }
}

impl TableReader for RocksSnapshot {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        let db = self.pinned.borrow_owner();
        let Some(handle) = existing_handle(db, table)? else { return Ok(None) };
        self.pinned.borrow_dependent().get_cf(&handle, key).map_err(|error| failed(table, &error))
    }

    fn get_sorted(
        &self,
        table: Table,
        keys: &[Vec<u8>],
    ) -> Result<Vec<Option<Vec<u8>>>, StorageError> {
        let db = self.pinned.borrow_owner();
        let Some(handle) = existing_handle(db, table)? else { return Ok(vec![None; keys.len()]) };
        let mut options = rocksdb::ReadOptions::default();
        options.set_snapshot(self.pinned.borrow_dependent());
        let mut values = Vec::with_capacity(keys.len());
        for keys in keys.chunks(KEYS_PER_READ) {
            for found in db.batched_multi_get_cf_opt(&handle, keys, true, &options) {
                let value = found.map_err(|error| failed(table, &error))?;
                values.push(value.map(|value| value.to_vec()));
            }
        }
        Ok(values)
    }

    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        let db = self.pinned.borrow_owner();
        let Some(handle) = existing_handle(db, table)? else { return Ok(()) };
        let options = super::options::range(to);
        let iterator = self.pinned.borrow_dependent().raw_iterator_cf_opt(&handle, options);
        visit_entries(iterator, table, from, to, visitor)
    }
}

fn failed(table: Table, error: &rocksdb::Error) -> StorageError {
    StorageError {
        operation: "read of a snapshot",
        location: table.name().to_owned(),
        reason: error.to_string(),
    }
}
