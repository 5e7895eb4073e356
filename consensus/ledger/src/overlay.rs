//! Overlays of pending writes: those of a block over the storage, and those of one transaction over the block.
//!
//! A block becomes visible as a whole, so its writes gather in a [`BlockView`] until they go into
//! the block's one write batch. A transaction that may still be refused writes into a
//! [`TransactionView`] and either commits into the view below or is dropped without a trace.
//! Both hold the writes of at most one block, whose size the batch limits bound.

mod gaps;

use crate::history::Replaced;
use crate::recording::Recording;
use crate::state_machine::StateView;
use crate::storage::{Storage, TableReader, Visitor, WriteBatch};
use conclave_protocol::kv::after;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use gaps::{EmptyRanges, Gaps, visit_storage};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

/// Writes to the replicated tables: `None` removes the key.
#[derive(Debug, Default)]
pub(crate) struct Overlay([Writes; Table::REPLICATED.len()]);

/// Writes to one table.
#[derive(Debug, Default)]
struct Writes {
    changes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// Ranges of keys in which earlier visits found only removed keys. The layer below does not change while this
    /// overlay exists, so such a range stays empty until this overlay writes a value into it.
    gaps: RefCell<Gaps>,
}

fn slot(table: Table) -> usize {
    Table::REPLICATED
        .iter()
        .position(|replicated| *replicated == table)
        .expect("execution writes replicated tables only")
}

impl Overlay {
    /// The pending write of a key: `None` if there is none, `Some(None)` if the key was removed.
    #[must_use]
    pub(crate) fn get(&self, table: Table, key: &[u8]) -> Option<Option<&[u8]>> {
        self.0[slot(table)].changes.get(key).map(Option::as_deref)
    }

    /// Sets or removes a key.
    ///
    /// # Panics
    /// If the table is not replicated.
    pub(crate) fn set(&mut self, table: Table, key: Vec<u8>, value: Option<Vec<u8>>) {
        let Writes { changes, gaps } = &mut self.0[slot(table)];
        if value.is_some() {
            gaps.get_mut().split(&key);
        }
        changes.insert(key, value);
    }

    /// The keys of a table that are removed, in order.
    pub(crate) fn removed(&self, table: Table) -> impl Iterator<Item = &[u8]> {
        let changes = self.0[slot(table)].changes.iter();
        changes.filter(|(_, value)| value.is_none()).map(|(key, _)| key.as_slice())
    }

    /// The writes to a table, in the order of their keys.
    pub(crate) fn written(&self, table: Table) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.0[slot(table)].changes.iter().map(|(key, value)| (key.as_slice(), value.as_deref()))
    }

    /// All writes in the order of table and key.
    pub(crate) fn into_writes(self) -> impl Iterator<Item = (Table, Vec<u8>, Option<Vec<u8>>)> {
        Table::REPLICATED.into_iter().zip(self.0).flat_map(|(table, writes)| {
            writes.changes.into_iter().map(move |(key, value)| (table, key, value))
        })
    }

    /// Visits the entries of the layer below with these writes applied. `below` visits the layer below from a key on.
    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        below: impl Fn(&[u8], Visitor<'_>) -> Result<(), StorageError>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        let Writes { changes, gaps } = &self.0[slot(table)];
        let end = to.map_or(Bound::Unbounded, Bound::Excluded);
        let mut merge = Merge { gaps, removed: None, next: Some(from.to_vec()), visitor };
        // Each round either ends the visit or continues after a known gap.
        while let Some(start) = merge.next.take().filter(|start| to.is_none_or(|to| &**start < to))
        {
            let written = (Bound::Included(start.as_slice()), end);
            let mut above = changes.range::<[u8], _>(written).peekable();
            if above.peek().is_none() {
                merge.close();
                return below(&start, merge.visitor);
            }
            let mut flow = ControlFlow::Continue(());
            below(&start, &mut |key, value| {
                while flow.is_continue()
                    && let Some((key, change)) =
                        above.next_if(|(written, _)| written.as_slice() < key)
                {
                    flow = merge.entry(key, change.as_deref());
                }
                if flow.is_continue() {
                    let change = above.next_if(|(written, _)| written.as_slice() == key);
                    flow = merge
                        .entry(key, change.map_or(Some(value), |(_, change)| change.as_deref()));
                }
                flow
            })?;
            if flow.is_continue() {
                // This stops early at a known gap, or if the visitor breaks off.
                let _ = above.try_for_each(|(key, change)| merge.entry(key, change.as_deref()));
            }
        }
        merge.close();
        Ok(())
    }
}

/// One visit of an overlay, and the gap that it is passing.
struct Merge<'a> {
    gaps: &'a RefCell<Gaps>,
    /// The range of removed keys since the last entry that was shown, with an exclusive end.
    removed: Option<(Vec<u8>, Vec<u8>)>,
    /// The end of a known gap, from which the next round continues.
    next: Option<Vec<u8>>,
    visitor: Visitor<'a>,
}

impl Merge<'_> {
    /// Shows the next key's value, or passes over the key when it was removed.
    fn entry(&mut self, key: &[u8], value: Option<&[u8]>) -> ControlFlow<()> {
        if let Some(value) = value {
            self.close();
            return (self.visitor)(key, value);
        }
        let gaps = self.gaps.borrow();
        let (from, to, flow) = match gaps.around(key) {
            Some((from, to)) => {
                self.next = Some(to.to_vec());
                (from.to_vec(), to.to_vec(), ControlFlow::Break(()))
            }
            None => (key.to_vec(), after(key), ControlFlow::Continue(())),
        };
        let from = self.removed.take().map_or(from, |(first, _)| first);
        self.removed = Some((from, to));
        flow
    }

    /// Remembers the gap that ends here, if there is one.
    fn close(&mut self) {
        if let Some((from, to)) = self.removed.take() {
            self.gaps.borrow_mut().add(from, to);
        }
    }
}

/// One block's writes over the storage.
#[derive(Debug)]
pub struct BlockView<'a, S> {
    storage: &'a S,
    overlay: Overlay,
    /// Ranges of keys without rows in the storage, by table. They stay valid because the storage does not change while
    /// the block is executed.
    empty: [RefCell<EmptyRanges>; Table::REPLICATED.len()],
    replaced: Replaced,
    recording: Recording,
    /// The offset in the batch of the operations that are being executed.
    operations_offset: usize,
}

impl<'a, S: Storage> BlockView<'a, S> {
    /// A view without writes.
    #[must_use]
    pub fn new(storage: &'a S) -> Self {
        Self {
            storage,
            overlay: Overlay::default(),
            empty: Default::default(),
            replaced: Replaced::default(),
            recording: Recording::default(),
            operations_offset: 0,
        }
    }

    /// Tells where in the batch the operations of the next request lie, so that its changes can refer to their values.
    pub(crate) fn begin_request(&mut self, operations_offset: usize) {
        self.operations_offset = operations_offset;
    }

    /// Takes the changes of keys that the block has made.
    pub(crate) fn take_recording(&mut self) -> Recording {
        std::mem::take(&mut self.recording)
    }

    /// Adds the rows by which histories lead from this block to earlier ones to `write`.
    pub(crate) fn write_links(&self, write: &mut WriteBatch, height: Sequence) {
        self.replaced.write(write, height, self.overlay.removed(Table::Store), |key| {
            self.overlay.get(Table::Store, key).is_some()
        });
    }

    /// The block's writes.
    #[must_use]
    pub(crate) fn into_overlay(self) -> Overlay {
        self.overlay
    }
}

impl<S: Storage> TableReader for BlockView<'_, S> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        match self.overlay.get(table, key) {
            Some(written) => Ok(written.map(<[u8]>::to_vec)),
            None => self.storage.get(table, key),
        }
    }

    fn inspect(
        &self,
        table: Table,
        key: &[u8],
        look: &mut dyn FnMut(&[u8]),
    ) -> Result<(), StorageError> {
        match self.overlay.get(table, key) {
            Some(written) => written.into_iter().for_each(look),
            None => self.storage.inspect(table, key, &mut |row| {
                self.replaced.note(table, key, row);
                look(row);
            })?,
        }
        Ok(())
    }

    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        let below = |start: &[u8], visitor: Visitor<'_>| {
            visit_storage((self.storage, table), &self.empty[slot(table)], start, to, visitor)
        };
        self.overlay.visit(table, from, to, below, visitor)
    }
}

impl<S: Storage> StateView for BlockView<'_, S> {
    fn set(&mut self, table: Table, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.overlay.set(table, key, value);
    }

    fn record(&mut self, revision: Recording) {
        self.recording.append(revision, self.operations_offset);
    }

    fn replaced_bytes(&self) -> usize {
        self.recording.replaced_bytes()
    }
}

/// One transaction's writes over a view; dropped unless committed.
pub struct TransactionView<'a> {
    below: &'a mut dyn StateView,
    overlay: Overlay,
    recording: Recording,
}

impl<'a> TransactionView<'a> {
    /// A view without writes.
    #[must_use]
    pub fn new(below: &'a mut dyn StateView) -> Self {
        Self { below, overlay: Overlay::default(), recording: Recording::default() }
    }

    /// Makes the writes part of the view below.
    pub fn commit(self) {
        for (table, key, value) in self.overlay.into_writes() {
            self.below.set(table, key, value);
        }
        self.below.record(self.recording);
    }
}

impl TableReader for TransactionView<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        match self.overlay.get(table, key) {
            Some(written) => Ok(written.map(<[u8]>::to_vec)),
            None => self.below.get(table, key),
        }
    }

    fn inspect(
        &self,
        table: Table,
        key: &[u8],
        look: &mut dyn FnMut(&[u8]),
    ) -> Result<(), StorageError> {
        match self.overlay.get(table, key) {
            Some(written) => written.into_iter().for_each(look),
            None => self.below.inspect(table, key, look)?,
        }
        Ok(())
    }

    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        let below =
            |start: &[u8], visitor: Visitor<'_>| self.below.visit(table, start, to, visitor);
        self.overlay.visit(table, from, to, below, visitor)
    }
}

impl StateView for TransactionView<'_> {
    fn set(&mut self, table: Table, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.overlay.set(table, key, value);
    }

    fn record(&mut self, revision: Recording) {
        self.recording.append(revision, 0);
    }

    fn replaced_bytes(&self) -> usize {
        self.below.replaced_bytes() + self.recording.replaced_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory_storage::MemoryStorage;
    use crate::storage::{Durability, Entry, WriteBatch};
    use proptest::prelude::*;

    /// Writes to few different keys, so that layers overlap.
    fn writes() -> impl Strategy<Value = Vec<(u8, Option<u8>)>> {
        proptest::collection::vec((0u8..12, proptest::option::of(0u8..9)), 0..12)
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_scan_over_layers_equals_a_scan_of_the_merged_layers(
            stored in writes(), block in writes(), inner in writes(),
            from in 0u8..13, to in proptest::option::of(0u8..13), limit in 0usize..14,
        ) {
            let storage = MemoryStorage::new();
            let mut model = BTreeMap::new();
            let mut batch = WriteBatch::default();
            let mut apply = |key: u8, value: Option<u8>| match value {
                Some(value) => { model.insert(vec![key], vec![value]); }
                None => { model.remove(&vec![key]); }
            };
            for (key, value) in stored {
                match value {
                    Some(value) => batch.put(Table::Store, [key], [value]),
                    None => batch.delete(Table::Store, [key]),
                }
                apply(key, value);
            }
            storage.write(batch, Durability::Buffered).unwrap();
            let mut view = BlockView::new(&storage);
            for (key, value) in block {
                view.scan(Table::Store, &[from], None, limit).unwrap();
                view.set(Table::Store, vec![key], value.map(|v| vec![v]));
                apply(key, value);
            }
            let mut nested = TransactionView::new(&mut view);
            for (key, value) in inner {
                // The gaps that a scan remembers have to be correct after the next write.
                nested.scan(Table::Store, &[from], None, limit).unwrap();
                nested.set(Table::Store, vec![key], value.map(|v| vec![v]));
                apply(key, value);
            }
            let to = to.map(|to| vec![to]);
            let expected: Vec<Entry> = model
                .iter()
                .filter(|(key, _)| key[0] >= from && to.as_ref().is_none_or(|to| *key < to))
                .take(limit)
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect();
            let found = nested.scan(Table::Store, &[from], to.as_deref(), limit).unwrap();
            prop_assert_eq!(&found, &expected);
            prop_assert_eq!(
                nested.get(Table::Store, &[from]).unwrap(), model.get(&vec![from]).cloned());
            nested.commit();
            let committed = view.scan(Table::Store, &[from], to.as_deref(), limit).unwrap();
            prop_assert_eq!(committed, expected);
        }
    }
}
