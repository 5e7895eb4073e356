//! The simulated [`Storage`]: tables in memory that lose what was not synced when power fails.
//!
//! Pure tests and the simulator run the real executor on it. It models the promise that the ledger and the journal rely
//! on and nothing stronger: a power failure loses the last buffered batches, each as a whole, so that no batch survives
//! without all earlier ones. Reads see every write at once, durable or not.
//!
//! Memory: the undo log keeps the old values of every batch since the last sync, so without syncs it grows without a
//! bound.

use crate::storage::{
    Durability, Entry, Snapshot, Storage, TableReader, Visitor, Write, WriteBatch,
};
use conclave_protocol::table::{StorageError, Table};
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

type Rows = BTreeMap<Vec<u8>, Arc<[u8]>>;

/// Tables by number. A clone shares the rows until one side writes to them.
#[derive(Clone, Debug, Default)]
struct Tables([Arc<Rows>; Table::ALL.len()]);

/// A key and its value before a batch.
type Before = (Table, Vec<u8>, Option<Arc<[u8]>>);

#[derive(Debug, Default)]
struct MemoryState {
    tables: Tables,
    /// For each batch since the last sync, in order: the old values, which a power failure puts back in reverse order.
    undo: Vec<Vec<Before>>,
    writes: u64,
    syncs: u64,
    fail_at: Option<u64>,
    syncs_by_flushing: bool,
    is_nearly_full: bool,
}

/// An in-memory storage that can simulate a power failure. Share it in an `Arc`.
#[derive(Debug, Default)]
pub struct MemoryStorage(RwLock<MemoryState>);

impl MemoryStorage {
    /// An empty storage.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// An independent storage with the same content, all of it durable, like a copy of a disk.
    #[must_use]
    pub fn copy(&self) -> Self {
        let tables = self.read().tables.clone();
        Self(RwLock::new(MemoryState { tables, ..MemoryState::default() }))
    }

    /// Makes it say that a sync is a flush.
    #[cfg(test)]
    pub(crate) fn pose_as_under_bulk_load(&self) {
        self.write_lock().syncs_by_flushing = true;
    }

    /// Makes it say that no space is free, although it still takes writes.
    #[cfg(any(test, feature = "fixture"))]
    pub fn pose_as_nearly_full(&self, is_nearly_full: bool) {
        self.write_lock().is_nearly_full = is_nearly_full;
    }

    /// How many batches a power failure could lose now.
    #[must_use]
    pub fn unsynced(&self) -> usize {
        self.read().undo.len()
    }

    /// How many batches were written since this was made.
    #[must_use]
    pub fn writes(&self) -> u64 {
        self.read().writes
    }

    /// How many times everything was made durable since this was made.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.read().syncs
    }

    /// Simulates a power failure: of the unsynced batches only the first `keep` survive. Also ends the effect of
    /// [`Self::fail_at`].
    pub fn crash(&self, keep: usize) {
        let mut state = self.write_lock();
        while state.undo.len() > keep {
            let Some(batch) = state.undo.pop() else { break };
            for (table, key, before) in batch.into_iter().rev() {
                let rows = state.tables.rows_mut(table);
                match before {
                    Some(value) => rows.insert(key, value),
                    None => rows.remove(&key),
                };
            }
        }
        state.undo.clear();
        state.fail_at = None;
    }

    /// Simulates a process that dies as soon as this storage has had `write` writes since it was made: all further
    /// writes and syncs fail and change nothing.
    pub fn fail_at(&self, write: u64) {
        self.write_lock().fail_at = Some(write);
    }

    fn read(&self) -> RwLockReadGuard<'_, MemoryState> {
        self.0.read()
    }

    fn write_lock(&self) -> RwLockWriteGuard<'_, MemoryState> {
        self.0.write()
    }
}

impl MemoryState {
    fn alive(&self, operation: &'static str) -> Result<(), StorageError> {
        match self.fail_at {
            Some(write) if self.writes >= write => Err(StorageError {
                operation,
                location: "memory".to_owned(),
                reason: format!("the test ends this process before write {write}"),
            }),
            _ => Ok(()),
        }
    }

    fn apply(&mut self, write: Write, undo: &mut Vec<Before>) {
        match write {
            Write::Put(table, key, value) => {
                let before = self.tables.rows_mut(table).insert(key.clone(), value.into());
                undo.push((table, key, before));
            }
            Write::Delete(table, key) => {
                if let Some(before) = self.tables.rows_mut(table).remove(&key) {
                    undo.push((table, key, Some(before)));
                }
            }
            Write::DeleteRange(table, from, to) => {
                let keys: Vec<Vec<u8>> = self
                    .tables
                    .range(table, &from, Some(&to))
                    .map(|(key, _)| key.clone())
                    .collect();
                for key in keys {
                    self.apply(Write::Delete(table, key), undo);
                }
            }
        }
    }
}

impl Tables {
    fn rows(&self, table: Table) -> &Rows {
        &self.0[table as usize]
    }

    fn rows_mut(&mut self, table: Table) -> &mut Rows {
        Arc::make_mut(&mut self.0[table as usize])
    }

    fn get(&self, table: Table, key: &[u8]) -> Option<Vec<u8>> {
        self.rows(table).get(key).map(|value| value.to_vec())
    }

    fn range(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> impl Iterator<Item = (&Vec<u8>, &Arc<[u8]>)> {
        // `BTreeMap` panics on a range that ends before it starts; here such a range is empty.
        let empty = to.is_some_and(|to| to <= from);
        let end = match to {
            _ if empty => Bound::Included(from),
            Some(to) => Bound::Excluded(to),
            None => Bound::Unbounded,
        };
        let limit = if empty { 0 } else { usize::MAX };
        self.rows(table).range::<[u8], _>((Bound::Included(from), end)).take(limit)
    }

    fn visit(&self, table: Table, from: &[u8], to: Option<&[u8]>, visitor: Visitor<'_>) {
        // It makes no difference here whether the visitor broke off.
        let _ = self.range(table, from, to).try_for_each(|(key, value)| visitor(key, value));
    }

    fn last(&self, table: Table, below: Option<&[u8]>) -> Option<Entry> {
        let end = below.map_or(Bound::Unbounded, Bound::Excluded);
        let (key, value) =
            self.rows(table).range::<[u8], _>((Bound::Unbounded, end)).next_back()?;
        Some((key.clone(), value.to_vec()))
    }
}

impl TableReader for MemoryStorage {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        Ok(self.read().tables.get(table, key))
    }

    fn inspect(
        &self,
        table: Table,
        key: &[u8],
        look: &mut dyn FnMut(&[u8]),
    ) -> Result<(), StorageError> {
        self.read().tables.rows(table).get(key).into_iter().for_each(|value| look(value));
        Ok(())
    }

    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        self.read().tables.visit(table, from, to, visitor);
        Ok(())
    }
}

impl Storage for MemoryStorage {
    fn free_bytes(&self) -> u64 {
        if self.read().is_nearly_full { 0 } else { u64::MAX }
    }

    fn syncs_by_flushing(&self) -> bool {
        self.read().syncs_by_flushing
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        Ok(Arc::new(MemorySnapshot(self.read().tables.clone())))
    }

    fn last(&self, table: Table, below: Option<&[u8]>) -> Result<Option<Entry>, StorageError> {
        Ok(self.read().tables.last(table, below))
    }

    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), StorageError> {
        let mut state = self.write_lock();
        state.alive("write")?;
        state.writes += 1;
        let mut undo = Vec::with_capacity(batch.writes.len());
        for write in batch.writes {
            state.apply(write, &mut undo);
        }
        state.undo.push(undo);
        if durability == Durability::Synced {
            state.undo.clear();
            state.syncs += 1;
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), StorageError> {
        let mut state = self.write_lock();
        state.alive("sync")?;
        state.undo.clear();
        state.syncs += 1;
        Ok(())
    }
}

struct MemorySnapshot(Tables);

impl TableReader for MemorySnapshot {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        Ok(self.0.get(table, key))
    }

    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        self.0.visit(table, from, to, visitor);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str, value: &str) -> WriteBatch {
        let mut batch = WriteBatch::default();
        batch.put(Table::Store, key, value);
        batch
    }

    #[test]
    fn a_crash_loses_a_suffix_of_the_unsynced_batches() {
        let storage = MemoryStorage::new();
        storage.write(put("a", "1"), Durability::Synced).unwrap();
        storage.write(put("a", "2"), Durability::Buffered).unwrap();
        let mut batch = put("b", "1");
        batch.delete_range(Table::Store, "a", "b");
        storage.write(batch, Durability::Buffered).unwrap();
        assert_eq!(storage.get(Table::Store, b"a").unwrap(), None);
        storage.crash(1);
        assert_eq!(storage.scan(Table::Store, b"", None, 9).unwrap(), [(b"a".into(), b"2".into())]);
        assert_eq!(storage.unsynced(), 0);
        storage.crash(0);
        assert_eq!(storage.get(Table::Store, b"a").unwrap(), Some(b"2".to_vec()));
    }

    #[test]
    fn a_synced_write_makes_all_earlier_ones_durable() {
        let storage = MemoryStorage::new();
        storage.write(put("a", "1"), Durability::Buffered).unwrap();
        storage.write(put("b", "1"), Durability::Synced).unwrap();
        storage.crash(0);
        assert_eq!(storage.scan(Table::Store, b"", None, 9).unwrap().len(), 2);
    }

    #[test]
    fn a_snapshot_does_not_see_later_writes() {
        let storage = MemoryStorage::new();
        storage.write(put("a", "1"), Durability::Buffered).unwrap();
        let snapshot = storage.snapshot().unwrap();
        storage.write(put("a", "2"), Durability::Buffered).unwrap();
        assert_eq!(snapshot.get(Table::Store, b"a").unwrap(), Some(b"1".to_vec()));
        assert_eq!(storage.copy().get(Table::Store, b"a").unwrap(), Some(b"2".to_vec()));
    }

    #[test]
    fn a_range_that_ends_before_it_starts_is_empty() {
        let storage = MemoryStorage::new();
        storage.write(put("b", "1"), Durability::Buffered).unwrap();
        assert!(storage.scan(Table::Store, b"c", Some(b"a"), 9).unwrap().is_empty());
        assert!(storage.scan(Table::Store, b"b", Some(b"b"), 9).unwrap().is_empty());
        assert_eq!(storage.last(Table::Store, Some(b"b")).unwrap(), None);
        assert_eq!(storage.last(Table::Store, None).unwrap().unwrap().0, b"b");
    }

    #[test]
    fn writes_fail_from_the_chosen_one_on_until_the_crash() {
        let storage = MemoryStorage::new();
        storage.fail_at(1);
        storage.write(put("a", "1"), Durability::Buffered).unwrap();
        assert!(storage.write(put("b", "1"), Durability::Buffered).is_err());
        assert!(storage.sync().is_err());
        storage.crash(9);
        assert_eq!(storage.scan(Table::Store, b"", None, 9).unwrap().len(), 1);
        storage.sync().unwrap();
    }
}
