//! Reading the changelog, from a snapshot or from a storage that is being written.

use super::{Header, find, find_header, replaced_key, take};
use crate::blocks::height_key;
use crate::recording::{Previous, RecordedChange, Span, Value, WrittenKey};
use crate::revisions::Revisions;
use crate::rows::damaged;
use crate::storage::TableReader;
use conclave_protocol::kv::Row;
use conclave_protocol::kv::call::{Entry, Event, Revision};
use conclave_protocol::message::Batch;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use std::sync::{Arc, OnceLock};

/// Why changes cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// This replica never had them, has dropped them, or did not keep the replaced row. Another one may have them.
    #[error("this replica does not have these changes")]
    Dropped,
    /// The storage failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// The changes of one block: one or more whole revisions. Values and replaced rows are read when they are first needed,
/// unless the block comes from the executor, which has them in memory.
#[derive(Debug)]
pub struct BlockChanges {
    header: Header,
    changes: Vec<RecordedChange>,
    executed: Option<Arc<Batch>>,
    stored_batch: OnceLock<Vec<u8>>,
    replaced: OnceLock<Vec<u8>>,
}

/// The revision after which this replica has all changes.
///
/// # Errors
/// When the storage fails.
pub fn oldest(state: &(impl TableReader + ?Sized)) -> Result<Revision, StorageError> {
    let current = current(state)?;
    Ok(find_header(state, Revision(0))?.map_or(current, |first| first.after))
}

/// The first block that changed a key after this revision; it may also have earlier changes. `None` if there is none yet.
///
/// # Errors
/// [`ReadError::Dropped`] if `after` lies below [`oldest`], and when the storage fails.
pub fn next(
    state: &(impl TableReader + ?Sized),
    after: Revision,
) -> Result<Option<BlockChanges>, ReadError> {
    // The counter is read first, since a block may be written between the two reads.
    if after >= current(state)? {
        return Ok(None);
    }
    // A block behind a gap is not decoded, since nobody is charged for it.
    let block = find(state, after.next(), |header, changes| {
        (header.after <= after).then(|| BlockChanges::decode(header, changes)).transpose()
    })?;
    let block = block.flatten().ok_or(ReadError::Dropped)?;
    // Only the block of the switch has no changes.
    if block.changes.is_empty() { next(state, block.last()) } else { Ok(Some(block)) }
}

fn current(state: &(impl TableReader + ?Sized)) -> Result<Revision, StorageError> {
    Ok(Revisions::load(state)?.map_or(Revision(0), |revisions| revisions.current))
}

impl BlockChanges {
    pub(super) fn executed(
        header: Header,
        changes: Vec<RecordedChange>,
        replaced: Vec<u8>,
        batch: Arc<Batch>,
    ) -> Self {
        let (executed, stored_batch) = (Some(batch), OnceLock::new());
        Self { header, changes, executed, stored_batch, replaced: replaced.into() }
    }

    fn decode(header: Header, mut bytes: &[u8]) -> Result<Self, StorageError> {
        let mut changes = Vec::new();
        while !bytes.is_empty() {
            changes.push(take(&mut bytes)?);
        }
        let (stored_batch, replaced) = (OnceLock::new(), OnceLock::new());
        Ok(Self { header, changes, executed: None, stored_batch, replaced })
    }

    /// The block's height.
    #[must_use]
    pub fn height(&self) -> Sequence {
        self.header.height
    }

    /// Its first revision.
    #[must_use]
    pub fn first(&self) -> Revision {
        self.header.after.next()
    }

    /// Its last revision.
    #[must_use]
    pub fn last(&self) -> Revision {
        self.header.last
    }

    /// Its changes, in order.
    #[must_use]
    pub fn changes(&self) -> &[RecordedChange] {
        &self.changes
    }

    /// About how much memory it holds now, which is also what was read for it. Bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let change_bytes = |change: &RecordedChange| match &change.written {
            Some(WrittenKey { value: Value::Copied(value), .. }) => change.key.len() + value.len(),
            Some(WrittenKey { value: Value::Sent(_), .. }) | None => change.key.len(),
        };
        // A batch holds each request twice: parsed, and in its encoding.
        self.executed.as_ref().map_or(0, |batch| 2 * batch.bytes().len())
            + self.stored_batch.get().map_or(0, Vec::len)
            + self.replaced.get().map_or(0, Vec::len)
            + size_of_val(self.changes.as_slice())
            + self.changes.iter().map(change_bytes).sum::<usize>()
    }

    /// The event of one of this block's changes.
    ///
    /// # Errors
    /// [`ReadError::Dropped`] if the block's batch was pruned, and as [`Self::previous_row`] if that is asked for.
    pub fn event(
        &self,
        state: &(impl TableReader + ?Sized),
        change: &RecordedChange,
        with_previous: bool,
    ) -> Result<Event, ReadError> {
        let (key, mod_revision) = (change.key.clone(), change.position.revision);
        let entry = match change.written {
            Some(WrittenKey { create_revision, version, lease, ref value }) => {
                let value = self.value(state, value)?.to_vec();
                Entry { key, value, create_revision, mod_revision, version, lease }
            }
            None => Entry { key, mod_revision, ..Entry::default() },
        };
        let previous = if with_previous { self.previous(state, change)? } else { None };
        Ok(Event { index: change.position.index, kind: change.kind(), entry, previous })
    }

    /// As [`Self::previous_row`], as an entry.
    ///
    /// # Errors
    /// As [`Self::previous_row`].
    pub fn previous(
        &self,
        state: &(impl TableReader + ?Sized),
        change: &RecordedChange,
    ) -> Result<Option<Entry>, ReadError> {
        Ok(self.previous_row(state, change)?.map(|row| row.entry(&change.key)))
    }

    /// The row that one of this block's changes replaced; `None` if the key was absent.
    ///
    /// # Errors
    /// [`ReadError::Dropped`] if the block replaced too many bytes to keep this row, or has been dropped meanwhile.
    pub fn previous_row(
        &self,
        state: &(impl TableReader + ?Sized),
        change: &RecordedChange,
    ) -> Result<Option<Row<'_>>, ReadError> {
        let span = match change.previous {
            Previous::Absent => return Ok(None),
            Previous::Omitted => return Err(ReadError::Dropped),
            Previous::Kept(span) => span,
        };
        let rows = load(&self.replaced, state, Table::Changelog, &replaced_key(self.last()))?;
        Ok(Some(Row::parse(self.part(span, rows)?)?))
    }

    fn value<'a>(
        &'a self,
        state: &(impl TableReader + ?Sized),
        value: &'a Value,
    ) -> Result<&'a [u8], ReadError> {
        let span = match value {
            Value::Copied(value) => return Ok(value),
            Value::Sent(span) => *span,
        };
        let batch = match &self.executed {
            Some(batch) => batch.bytes(),
            None => load(&self.stored_batch, state, Table::Bodies, &height_key(self.height()))?,
        };
        Ok(self.part(span, batch)?)
    }

    fn part<'a>(&self, span: Span, bytes: &'a [u8]) -> Result<&'a [u8], StorageError> {
        span.of(bytes).ok_or_else(|| {
            let key = self.last().0.to_be_bytes();
            damaged(Table::Changelog, &key, "a change refers to bytes that are not there")
        })
    }
}

/// A row of the storage, which is read only once.
fn load<'a>(
    cell: &'a OnceLock<Vec<u8>>,
    state: &(impl TableReader + ?Sized),
    table: Table,
    key: &[u8],
) -> Result<&'a [u8], ReadError> {
    if let Some(row) = cell.get() {
        return Ok(row);
    }
    let row = state.get(table, key)?.ok_or(ReadError::Dropped)?;
    Ok(cell.get_or_init(|| row))
}
