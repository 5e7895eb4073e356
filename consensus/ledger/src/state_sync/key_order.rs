//! Fetching the rows of a state in the order of their keys.
//!
//! The trie orders rows by hash. A transfer that takes values along with their pages therefore reads and writes each row
//! at a random place, which is slow once the state is larger than the caches. So a replica that lacks most of a state
//! fetches it in two passes:
//!
//! 1. It fetches the trie without values, and lists each missing row with its proven digest in the staging table, which
//!    sorts the list.
//! 2. It asks for the listed rows in the list's order, and checks each value against its digest before it stages it.
//!
//! Both sides then read and write in sequence, and so does the swap. As in a transfer of one pass, nothing is staged
//! that is not proven, and a false part exposes its sender at once.

use super::message::{ROWS_MAX, TRANSFER_BYTES_MAX};
use super::task::MissingPart;
use crate::staging::row_list::{self, KEYS_BYTES_MAX, ListCursor, ListedRow};
use crate::staging::table;
use crate::storage::{Snapshot, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_crypto::reached;
use conclave_protocol::state_trie::{Leaf, Position};
use conclave_protocol::table::StorageError;
use std::sync::Arc;

#[derive(Default)]
enum Pass {
    /// The transfer of a target has not begun.
    #[default]
    New,
    /// Values come with their pages, or the top of the trie is not known yet.
    Single,
    /// The trie is fetched, and missing rows are listed.
    Trie,
    /// The listed rows are fetched.
    Rows(ListCursor),
}

/// The two passes of one transfer.
#[derive(Default)]
pub(super) struct KeyOrder {
    /// The storage itself, which unlike a snapshot shows the list. Without it there is only the single pass.
    pub(super) storage: Option<Arc<dyn Snapshot>>,
    pass: Pass,
    listed: u64,
    /// Changes to the list that are not handed to the caller yet.
    writes: WriteBatch,
    /// The bytes of the keys among them.
    key_bytes: usize,
}

impl KeyOrder {
    /// Forgets the passes of an earlier target.
    pub(super) fn restart(&mut self) {
        *self = Self { storage: self.storage.take(), ..Self::default() };
    }

    /// Discards the list of an earlier transfer, before anything else is done for a target.
    pub(super) fn begin(&mut self, reader: &dyn Snapshot) -> Result<(), StorageError> {
        if matches!(self.pass, Pass::New) {
            self.pass = Pass::Single;
            row_list::discard(&mut self.writes, reader)?;
        }
        Ok(())
    }

    /// Decides between one pass and two, once the top of the trie is known. Values that an earlier attempt staged count
    /// only for the same kind of transfer, so they weigh more than whether two passes `pay`.
    pub(super) fn choose(&mut self, reader: &dyn Snapshot, pay: bool) -> Result<(), StorageError> {
        if self.storage.is_some()
            && (row_list::has_values(reader)? || (pay && !table::has_values(reader)?))
        {
            self.pass = Pass::Trie;
        }
        Ok(())
    }

    /// Whether missing rows are listed instead of fetched with their pages.
    pub(super) fn is_listing(&self) -> bool {
        matches!(self.pass, Pass::Trie)
    }

    /// Lists the leaf at `index` of the page at `position`.
    pub(super) fn list(&mut self, position: &Position, index: u8, leaf: &Leaf) {
        ListedRow::list(&mut self.writes, position, index, leaf);
        self.listed += 1;
        self.key_bytes += leaf.key.len();
    }

    /// Whether the changes to the list have to be written before more pages are looked at.
    pub(super) fn is_full(&self) -> bool {
        self.key_bytes >= TRANSFER_BYTES_MAX
    }

    /// Whether [`Self::refill`] has rows to look at for this queue.
    pub(super) fn can_refill(&self, queue: &[MissingPart]) -> bool {
        let key_bytes = queue.iter().filter_map(MissingPart::row).map(|row| row.key.len());
        matches!(&self.pass, Pass::Rows(cursor) if !cursor.is_at_end())
            && queue.len() < ROWS_MAX
            && key_bytes.sum::<usize>() < KEYS_BYTES_MAX
    }

    /// Adds the next listed rows to a queue that is taken from its end. Returns how many of them were staged before, and
    /// are left out.
    pub(super) fn refill(&mut self, queue: &mut Vec<MissingPart>) -> Result<u64, StorageError> {
        let (true, Pass::Rows(cursor), Some(storage)) =
            (self.can_refill(queue), &mut self.pass, &self.storage)
        else {
            return Ok(0);
        };
        let mut rows = cursor.advance(&**storage, 4 * TRANSFER_BYTES_MAX)?;
        let listed = rows.len();
        rows.retain(|(_, staged)| staged.is_none());
        let skipped = listed - rows.len();
        queue.splice(0..0, rows.into_iter().rev().map(|(row, _)| MissingPart::Row(row)));
        Ok(skipped as u64)
    }

    /// Goes on when every part that is known so far has arrived. Returns whether the state with this root is complete.
    /// The caller has to write [`Self::take_writes`] before it calls [`Self::refill`] again.
    pub(super) fn advance(
        &mut self,
        reader: &dyn Snapshot,
        root: &Digest,
    ) -> Result<bool, StorageError> {
        match &self.pass {
            Pass::New | Pass::Single => Ok(true),
            Pass::Trie if self.listed > 0 => {
                reached!("rows are fetched in key order");
                self.pass = Pass::Rows(ListCursor::new(self.listed));
                Ok(false)
            }
            Pass::Rows(cursor) if !cursor.is_at_end() => Ok(false),
            Pass::Trie | Pass::Rows(_) => {
                row_list::seal(&mut self.writes, reader, root, self.listed)?;
                Ok(true)
            }
        }
    }

    /// The changes to the list since the last call, if there are any.
    pub(super) fn take_writes(&mut self) -> Option<WriteBatch> {
        self.key_bytes = 0;
        (!self.writes.writes.is_empty()).then(|| std::mem::take(&mut self.writes))
    }
}
