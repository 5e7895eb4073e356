//! The storage interface. A replica has two instances of [`Storage`]: the journal, which is synced, and the ledger,
//! most of whose writes are buffered.
//!
//! A storage is a set of ordered tables of byte strings. Every error stops the replica: after a failed write the
//! content of the disk is unknown, and a replica that retried could vote twice.

use conclave_protocol::table::{StorageError, Table};
use std::ops::ControlFlow;
use std::sync::Arc;

/// A key and its value.
pub type Entry = (Vec<u8>, Vec<u8>);

/// Receives each entry's key and value, and ends the visit by returning [`ControlFlow::Break`].
pub type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// One change of a [`WriteBatch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Sets a key.
    Put(Table, Vec<u8>, Vec<u8>),
    /// Removes a key; no error when it is absent.
    Delete(Table, Vec<u8>),
    /// Removes every key in `from..to`.
    DeleteRange(Table, Vec<u8>, Vec<u8>),
}

impl Write {
    /// Bytes of its keys and its value.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Put(_, key, value) => key.len() + value.len(),
            Self::Delete(_, key) => key.len(),
            Self::DeleteRange(_, from, to) => from.len() + to.len(),
        }
    }
}

/// Changes that become visible and durable together, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    /// Applied in this order.
    pub writes: Vec<Write>,
}

impl WriteBatch {
    /// Adds a put.
    pub fn put(&mut self, table: Table, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.writes.push(Write::Put(table, key.into(), value.into()));
    }

    /// Adds a delete.
    pub fn delete(&mut self, table: Table, key: impl Into<Vec<u8>>) {
        self.writes.push(Write::Delete(table, key.into()));
    }

    /// Adds a range delete of `from..to`.
    pub fn delete_range(&mut self, table: Table, from: impl Into<Vec<u8>>, to: impl Into<Vec<u8>>) {
        self.writes.push(Write::DeleteRange(table, from.into(), to.into()));
    }
}

/// How durable a write is when the call returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// A loss of power or the end of the process may lose the write. No later write survives without it.
    Buffered,
    /// On the disk, with every write before it.
    Synced,
}

/// Reads from the tables. In ranges `from` is inclusive, `to` is exclusive, and `None` is unbounded.
pub trait TableReader {
    /// The value of a key.
    ///
    /// # Errors
    /// When the storage fails; the replica then stops.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError>;

    /// The values of many keys, which must be in ascending order. A storage may find them faster than one by one.
    ///
    /// # Errors
    /// When the storage fails; the replica then stops.
    fn get_sorted(
        &self,
        table: Table,
        keys: &[Vec<u8>],
    ) -> Result<Vec<Option<Vec<u8>>>, StorageError> {
        keys.iter().map(|key| self.get(table, key)).collect()
    }

    /// Passes entries to `visitor` in key order without copying them, and reads no entry after the one at which the
    /// visitor breaks off. The visitor must not use the storage.
    ///
    /// # Errors
    /// When the storage fails; the replica then stops.
    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError>;

    /// Copies entries in key order, at most `limit`.
    ///
    /// # Errors
    /// When the storage fails; the replica then stops.
    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Entry>, StorageError> {
        let mut found = Vec::new();
        if limit > 0 {
            self.visit(table, from, to, &mut |key, value| {
                found.push((key.to_vec(), value.to_vec()));
                if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
        }
        Ok(found)
    }

    /// Passes the value of a key to `look`, if there is one, and copies it only if the storage cannot avoid that.
    /// `look` must not use the storage.
    ///
    /// # Errors
    /// When the storage fails; the replica then stops.
    fn inspect(
        &self,
        table: Table,
        key: &[u8],
        look: &mut dyn FnMut(&[u8]),
    ) -> Result<(), StorageError> {
        self.get(table, key)?.as_deref().into_iter().for_each(look);
        Ok(())
    }
}

/// A read-only view of a storage at one moment, which later writes do not change.
pub trait Snapshot: TableReader + Send + Sync {}

impl<T: TableReader + Send + Sync> Snapshot for T {}

/// Tables that are read and written.
pub trait Storage: TableReader + Send + Sync + 'static {
    /// Nanoseconds on any clock. [`BlockView`](crate::overlay::BlockView) measures with it which removed rows are slow
    /// to pass. No result depends on it, and a storage without a disk needs no clock.
    fn clock_ns(&self) -> u64 {
        0
    }

    /// About how many bytes a table takes on the disk; 0 if the storage cannot tell. No result depends on it.
    fn approximate_bytes(&self, _table: Table) -> u64 {
        0
    }

    /// The free space on the disk, bytes; the largest number if the storage cannot tell.
    fn free_bytes(&self) -> u64 {
        u64::MAX
    }

    /// Asks the storage to free the disk space of the rows in `from..to` that were deleted. Returns at once.
    fn reclaim(&self, _table: Table, _from: &[u8], _to: &[u8]) {}

    /// Whether a sync now has to flush all tables, which takes much longer than syncing a log.
    fn syncs_by_flushing(&self) -> bool {
        false
    }

    /// Returns a view of the tables as they are now.
    ///
    /// # Errors
    /// When the storage fails.
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError>;

    /// The last entry whose key is less than `below`, or the table's last entry if that is `None`.
    ///
    /// # Errors
    /// When the storage fails.
    fn last(&self, table: Table, below: Option<&[u8]>) -> Result<Option<Entry>, StorageError>;

    /// Applies a batch atomically.
    ///
    /// # Errors
    /// When the storage fails; the content of the disk is then unknown.
    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), StorageError>;

    /// Makes every earlier write durable.
    ///
    /// # Errors
    /// When the storage fails.
    fn sync(&self) -> Result<(), StorageError>;
}

/// Rows that a comparison reads at once from each side.
const COMPARED_ROWS: usize = 256;

/// The lowest key in `from..to` that only one of two storages has, or that has different values in them.
///
/// # Errors
/// When one of them fails.
pub fn first_difference<A: Storage, B: Storage>(
    ours: &A,
    theirs: &B,
    table: Table,
    from: &[u8],
    to: Option<&[u8]>,
) -> Result<Option<Vec<u8>>, StorageError> {
    let mut from = from.to_vec();
    loop {
        let rows = ours.scan(table, &from, to, COMPARED_ROWS)?;
        let others = theirs.scan(table, &from, to, COMPARED_ROWS)?;
        let unequal = rows.iter().zip(&others).find(|(row, other)| row != other);
        if let Some(((key, _), (other, _))) = unequal {
            return Ok(Some(key.min(other).clone()));
        }
        if rows.len() != others.len() {
            let longer = if rows.len() > others.len() { &rows } else { &others };
            return Ok(Some(longer[rows.len().min(others.len())].0.clone()));
        }
        let Some((last, _)) = rows.last().filter(|_| rows.len() == COMPARED_ROWS) else {
            return Ok(None);
        };
        from.clone_from(last);
        from.push(0);
    }
}
