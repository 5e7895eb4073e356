//! Finds the column families of tables, some of which may not exist yet.

use super::{FACTS, Kind};
use conclave_protocol::table::{StorageError, Table};
use rocksdb::{BoundColumnFamily, DBWithThreadMode, MultiThreaded};
use std::sync::Arc;

/// A database whose column families can be created while it is shared.
pub(super) type Database = DBWithThreadMode<MultiThreaded>;

/// A column family.
pub(super) type Handle<'a> = Arc<BoundColumnFamily<'a>>;

/// The column families of one write batch. Each is looked up once, since that takes a lock.
pub(super) struct Families<'a> {
    db: &'a Database,
    found: [Option<Handle<'a>>; Table::ALL.len()],
}

impl<'a> Families<'a> {
    pub(super) fn of(db: &'a Database) -> Self {
        Self { db, found: Default::default() }
    }

    /// As [`existing_handle`].
    pub(super) fn get(&mut self, table: Table) -> Result<Option<&Handle<'a>>, StorageError> {
        let found = &mut self.found[table as usize];
        if found.is_none() {
            *found = existing_handle(self.db, table)?;
        }
        Ok(found.as_ref())
    }

    /// Adds the new value of a key to a batch; `None` removes the key.
    pub(super) fn change(
        &mut self,
        batch: &mut rocksdb::WriteBatch,
        table: Table,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), StorageError> {
        let db = self.db;
        match (self.get(table)?, value) {
            (Some(handle), Some(value)) => batch.put_cf(handle, key, value),
            (Some(handle), None) => batch.delete_cf(handle, key),
            (None, Some(_)) => return Err(missing(db, table.name())),
            (None, None) => {}
        }
        Ok(())
    }
}

pub(super) fn facts_handle(db: &Database) -> Result<Handle<'_>, StorageError> {
    db.cf_handle(FACTS).ok_or_else(|| missing(db, FACTS))
}

pub(super) fn table_handle(db: &Database, table: Table) -> Result<Handle<'_>, StorageError> {
    db.cf_handle(table.name()).ok_or_else(|| missing(db, table.name()))
}

/// A table's column family; `None` for a later table that has not been written yet.
pub(super) fn existing_handle(
    db: &Database,
    table: Table,
) -> Result<Option<Handle<'_>>, StorageError> {
    if Kind::Ledger.later_tables().contains(&table) {
        Ok(db.cf_handle(table.name()))
    } else {
        table_handle(db, table).map(Some)
    }
}

fn missing(db: &Database, name: &str) -> StorageError {
    StorageError {
        operation: "look-up of a table",
        location: db.path().display().to_string(),
        reason: format!("this instance has no table {name}"),
    }
}
