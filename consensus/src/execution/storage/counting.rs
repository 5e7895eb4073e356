//! An in-memory storage that counts reads, so that tests can check bounds on work without a clock.

use super::{Durability, Entry, Snapshot, Storage, TableReader, Visitor, WriteBatch};
use crate::common::table::{StorageError, Table};
use crate::execution::memory_storage::MemoryStorage;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

/// Counts the rows that are shown without a copy, the rows that are copied, and the removed rows that a visit passes: a
/// real storage keeps those until it compacts its files.
#[derive(Default)]
pub(crate) struct CountingStorage {
    pub(crate) rows: MemoryStorage,
    pub(crate) removed: Mutex<BTreeSet<(Table, Vec<u8>)>>,
    pub(crate) passed: AtomicUsize,
    pub(crate) visits: AtomicUsize,
    pub(crate) shown: AtomicUsize,
    pub(crate) copied: AtomicUsize,
    pub(crate) copied_bytes: AtomicUsize,
}

impl TableReader for CountingStorage {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        let value = self.rows.get(table, key)?;
        self.copied.fetch_add(1, Relaxed);
        self.copied_bytes.fetch_add(value.as_ref().map_or(0, Vec::len), Relaxed);
        Ok(value)
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Entry>, StorageError> {
        let entries = self.rows.scan(table, from, to, limit)?;
        self.copied.fetch_add(entries.len(), Relaxed);
        let bytes: usize = entries.iter().map(|(_, value)| value.len()).sum();
        self.copied_bytes.fetch_add(bytes, Relaxed);
        Ok(entries)
    }

    fn inspect(
        &self,
        table: Table,
        key: &[u8],
        look: &mut dyn FnMut(&[u8]),
    ) -> Result<(), StorageError> {
        self.shown.fetch_add(1, Relaxed);
        self.rows.inspect(table, key, look)
    }

    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        self.visits.fetch_add(1, Relaxed);
        let pass = |from: &[u8], to: Option<&[u8]>| {
            let removed = self.removed.lock().expect("no test panics here");
            let passed = removed.iter().filter(|(of, key)| {
                *of == table && key.as_slice() >= from && to.is_none_or(|to| key.as_slice() < to)
            });
            self.passed.fetch_add(passed.count(), Relaxed);
        };
        let (mut reached, mut flow) = (from.to_vec(), ControlFlow::Continue(()));
        self.rows.visit(table, from, to, &mut |key, value| {
            pass(&reached, Some(key));
            reached = key.to_vec();
            self.shown.fetch_add(1, Relaxed);
            flow = visitor(key, value);
            flow
        })?;
        if flow.is_continue() {
            pass(&reached, to);
        }
        Ok(())
    }
}

impl Storage for CountingStorage {
    /// Passing a removed row takes one microsecond.
    fn clock_ns(&self) -> u64 {
        1_000 * self.passed.load(Relaxed) as u64
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        self.rows.snapshot()
    }

    fn last(&self, table: Table, below: Option<&[u8]>) -> Result<Option<Entry>, StorageError> {
        self.rows.last(table, below)
    }

    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), StorageError> {
        self.rows.write(batch, durability)
    }

    fn sync(&self) -> Result<(), StorageError> {
        self.rows.sync()
    }
}
