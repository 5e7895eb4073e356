//! Writes in memory over a storage that is only read. With them an offline command goes on where a start of the replica
//! would, and leaves the files as they are. Their size is bounded by the journal from which they follow.

use conclave_ledger::storage::{
    Durability, Entry, Snapshot, Storage, TableReader, Visitor, Write, WriteBatch,
};
use conclave_protocol::table::{StorageError, Table};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

/// The new values of one table's keys; `None` removes a key.
type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// A storage whose writes stay in memory. The storage below it must not change.
pub(crate) struct Layered<S>(RwLock<View<S>>);

impl<S: Storage> Layered<S> {
    /// Begins with the content of `below`.
    pub(crate) fn over(below: S) -> Self {
        Self(RwLock::new(View { below: Arc::new(below), above: Arc::default() }))
    }

    fn view(&self) -> View<S> {
        let view = self.0.read();
        View { below: Arc::clone(&view.below), above: Arc::clone(&view.above) }
    }
}

impl<S: Storage> TableReader for Layered<S> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.view().get(table, key)
    }

    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        self.view().visit(table, from, to, visitor)
    }
}

impl<S: Storage> Storage for Layered<S> {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        Ok(Arc::new(self.view()))
    }

    fn last(&self, table: Table, below: Option<&[u8]>) -> Result<Option<Entry>, StorageError> {
        let view = self.view();
        let changes = view.changes(table);
        let mut stored = view.below.last(table, below)?;
        while let Some((key, _)) = stored.as_ref().filter(|(key, _)| changes.contains_key(key)) {
            stored = view.below.last(table, Some(key))?;
        }
        let range = (Bound::Unbounded, below.map_or(Bound::Unbounded, Bound::Excluded));
        let mut changed = changes.range::<[u8], _>(range).rev();
        let written = changed.find_map(|(key, value)| Some((key.clone(), value.clone()?)));
        Ok(stored.max(written))
    }

    fn write(&self, batch: WriteBatch, _: Durability) -> Result<(), StorageError> {
        let mut view = self.0.write();
        for write in batch.writes {
            match write {
                Write::Put(table, key, value) => view.set(table, key, Some(value)),
                Write::Delete(table, key) => view.set(table, key, None),
                Write::DeleteRange(table, from, to) => {
                    for (key, _) in view.scan(table, &from, Some(&to), usize::MAX)? {
                        view.set(table, key, None);
                    }
                }
            }
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), StorageError> {
        Ok(())
    }
}

/// Both layers at one moment. The upper one is copied only if it is written while a snapshot shares it.
struct View<S> {
    below: Arc<S>,
    above: Arc<[Changes; Table::ALL.len()]>,
}

impl<S> View<S> {
    fn changes(&self, table: Table) -> &Changes {
        &self.above[table as usize]
    }

    fn set(&mut self, table: Table, key: Vec<u8>, value: Option<Vec<u8>>) {
        Arc::make_mut(&mut self.above)[table as usize].insert(key, value);
    }
}

impl<S: Storage> TableReader for View<S> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        match self.changes(table).get(key) {
            Some(value) => Ok(value.clone()),
            None => self.below.get(table, key),
        }
    }

    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        if to.is_some_and(|to| from >= to) {
            return Ok(());
        }
        let changes = self.changes(table);
        let range = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        let mut written = changes
            .range::<[u8], _>(range)
            .filter_map(|(key, value)| Some((key.as_slice(), value.as_deref()?)))
            .peekable();
        let mut flow = ControlFlow::Continue(());
        self.below.visit(table, from, to, &mut |key, value| {
            while flow.is_continue()
                && let Some((key, value)) = written.next_if(|(written, _)| *written <= key)
            {
                flow = visitor(key, value);
            }
            if flow.is_continue() && !changes.contains_key(key) {
                flow = visitor(key, value);
            }
            flow
        })?;
        if flow.is_continue() {
            let _ = written.try_for_each(|(key, value)| visitor(key, value));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_ledger::memory_storage::MemoryStorage;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    fn random_batch(random: &mut StdRng) -> WriteBatch {
        let mut batch = WriteBatch::default();
        for _ in 0..6 {
            let key: u8 = random.random_range(0..12);
            match random.random_range(0..8) {
                0 => batch.delete_range(Table::Store, [key], [key + 3]),
                1 | 2 => batch.delete(Table::Store, [key]),
                _ => batch.put(Table::Store, [key], [random.random::<u8>()]),
            }
        }
        batch
    }

    #[test]
    fn two_layers_read_like_one_storage_that_took_all_writes() -> Result<(), StorageError> {
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..50 {
            let (one, below) = (MemoryStorage::new(), MemoryStorage::new());
            let first = random_batch(&mut random);
            one.write(first.clone(), Durability::Buffered)?;
            below.write(first, Durability::Buffered)?;
            let layered = Layered::over(below);
            let before = (layered.snapshot()?, one.scan(Table::Store, b"", None, 99)?);
            let second = random_batch(&mut random);
            one.write(second.clone(), Durability::Buffered)?;
            layered.write(second, Durability::Buffered)?;
            assert_eq!(before.0.scan(Table::Store, b"", None, 99)?, before.1);
            for key in (0..13).map(|key| [key]) {
                let read = |storage: &dyn Storage| {
                    Ok::<_, StorageError>((
                        storage.get(Table::Store, &key)?,
                        storage.last(Table::Store, Some(&key))?,
                        storage.last(Table::Store, None)?,
                        storage.scan(Table::Store, &key, None, 2)?,
                        storage.scan(Table::Store, b"", Some(&key), 99)?,
                    ))
                };
                assert_eq!(read(&layered)?, read(&one)?);
            }
        }
        Ok(())
    }
}
