//! Appending blocks to the changelog, and dropping the oldest.

use super::{BlockChanges, Header, Size, changes_key, find_header, replaced_key};
use crate::recording::Recording;
use crate::revisions::Revisions;
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_crypto::mistake;
use conclave_protocol::kv::call::Revision;
use conclave_protocol::message::Batch;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use std::sync::Arc;

/// The most that the changelog holds, unless its newest block alone has more.
const SIZE_MAX: Size = Size { changes: 1 << 20, bytes: 1 << 30 };

/// A full changelog drops one part in so many at once, since each drop costs a search and a range delete.
const DROPPED_PARTS: u64 = 16;

/// The bytes of an encoded [`Header`].
const HEADER_BYTES: usize = 56;

/// The bytes of an encoded change whose value lies in the batch, with a short key.
const USUAL_CHANGE_BYTES: usize = 96;

/// The writer of a ledger's changelog.
#[derive(Debug)]
pub(crate) struct Log {
    /// The revisions after the last block.
    revisions: Option<Revisions>,
    /// The size of all blocks before the oldest one that is kept.
    start: Size,
    /// The size of all blocks.
    end: Size,
    /// The compaction up to which blocks were dropped.
    compacted: Revision,
    size_max: Size,
}

impl Log {
    /// Continues the changelog of a ledger.
    pub(crate) fn open(storage: &impl Storage) -> Result<Self, StorageError> {
        let revisions = Revisions::load(storage)?;
        let (start, end) = (Size::default(), Size::default());
        let mut log = Self { revisions, start, end, compacted: Revision(0), size_max: SIZE_MAX };
        if let Some(Revisions { current, .. }) = revisions
            && let Some(first) = find_header(storage, Revision(0))?
            && let Some(last) = find_header(storage, current)?
        {
            (log.start, log.end) = (first.start, last.end);
        }
        Ok(log)
    }

    pub(crate) fn revisions(&self) -> Option<Revisions> {
        self.revisions
    }

    /// Adds a block's changes to its write batch, and returns them if there are any. `revisions` are those after it.
    pub(crate) fn append(
        &mut self,
        write: &mut WriteBatch,
        (height, batch): (Sequence, &Arc<Batch>),
        revisions: Revisions,
        Recording { changes, replaced }: Recording,
    ) -> Option<BlockChanges> {
        let last = revisions.current;
        let after = self.revisions.replace(revisions).map_or(last.previous(), |it| it.current);
        if after == last {
            return None;
        }
        let mut row = Vec::with_capacity(HEADER_BYTES + changes.len() * USUAL_CHANGE_BYTES);
        row.resize(HEADER_BYTES, 0);
        changes.iter().for_each(|change| wire::append(&mut row, change));
        let start = self.end;
        self.end.changes += changes.len() as u64;
        self.end.bytes += (row.len() + replaced.len()) as u64;
        let header = Header { height, after, last, start, end: self.end };
        row[..HEADER_BYTES].copy_from_slice(&wire::encode(&header));
        write.put(Table::Changelog, changes_key(last), row);
        if !replaced.is_empty() {
            write.put(Table::Changelog, replaced_key(last), replaced.as_slice());
        }
        let has_changes = !changes.is_empty();
        has_changes.then(|| BlockChanges::executed(header, changes, replaced, Arc::clone(batch)))
    }

    /// Drops the blocks below a new compaction, and the oldest ones of a full changelog. Called after each block.
    pub(crate) fn trim(&mut self, storage: &impl Storage) -> Result<(), StorageError> {
        let Some(Revisions { current, compacted }) = self.revisions else { return Ok(()) };
        if compacted > self.compacted {
            self.compacted = compacted;
            let oldest = Self::oldest_kept(compacted);
            self.drop_while(storage, |block| block.last < oldest)?;
        }
        let (end, Size { changes, bytes }) = (self.end, self.size_max);
        let exceeds = |start: Size, (changes, bytes): (u64, u64)| {
            end.changes.saturating_sub(start.changes) > changes
                || end.bytes.saturating_sub(start.bytes) > bytes
        };
        if exceeds(self.start, (changes, bytes)) {
            let kept = (changes - changes / DROPPED_PARTS, bytes - bytes / DROPPED_PARTS);
            self.drop_while(storage, |block| block.last < current && exceeds(block.start, kept))?;
        }
        Ok(())
    }

    /// A watch may begin at the revision of a compaction, so its block stays.
    fn oldest_kept(compacted: Revision) -> Revision {
        if mistake!("compacted-revision-dropped") {
            return compacted.next();
        }
        compacted
    }

    /// Drops the blocks below a height, whose batches are about to be pruned, and frees their disk space.
    pub(crate) fn prune(
        &mut self,
        storage: &impl Storage,
        floor: Sequence,
    ) -> Result<(), StorageError> {
        if let Some(end) = self.drop_while(storage, |block| block.height < floor)? {
            storage.reclaim(Table::Changelog, &[], &changes_key(end));
        }
        Ok(())
    }

    /// Adds the removal of all blocks to a write batch that replaces the state. The log has to be opened again after it.
    pub(crate) fn clear(&self, write: &mut WriteBatch) {
        if self.revisions.is_some() {
            write.delete_range(Table::Changelog, [], [u8::MAX; 10]);
        }
    }

    /// Drops the oldest blocks for as long as `is_old` holds. Returns the revision after them, if there were any.
    fn drop_while(
        &mut self,
        storage: &impl Storage,
        is_old: impl Fn(&Header) -> bool,
    ) -> Result<Option<Revision>, StorageError> {
        let Some(Revisions { current, .. }) = self.revisions else { return Ok(None) };
        let Some(first) = find_header(storage, Revision(0))?.filter(&is_old) else {
            return Ok(None);
        };
        // A binary search over revisions. No block that ends above `high` is old.
        let (mut old, mut high) = (first, current);
        while old.last < high {
            let middle = Revision(old.last.next().0.midpoint(high.0));
            match find_header(storage, middle)?.filter(&is_old) {
                Some(block) => old = block,
                None => high = middle.previous(),
            }
        }
        let mut write = WriteBatch::default();
        write.delete_range(Table::Changelog, changes_key(first.last), changes_key(old.last.next()));
        storage.write(write, Durability::Buffered)?;
        self.start = old.end;
        Ok(Some(old.last.next()))
    }

    #[cfg(any(test, feature = "fixture"))]
    pub(crate) fn limit(&mut self, changes: u64, bytes: u64) {
        self.size_max = Size { changes, bytes };
    }
}
