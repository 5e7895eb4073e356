//! The list of missing rows, which the staging table sorts by key. [`super::table`] has its bytes.

use super::sorted::{Covered, read_sorted, successor};
use super::table::has_digest;
use crate::state_trie::root;
use crate::storage::{Snapshot, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_protocol::state_trie::{self, Leaf, Position, replicated};
use conclave_protocol::table::{StorageError, Table};
use std::ops::ControlFlow;

const SEAL: &[u8] = b"k";
const LIST: &[u8] = b"l";
const LIST_END: &[u8] = b"m";
const ROWS: &[u8] = b"r";
const ROWS_END: &[u8] = b"s";

/// The number of entries that are read at a time: enough for a full request. It is small in tests, so that a list takes
/// many reads.
const WINDOW_ROWS: usize = if cfg!(test) { 24 } else { 1024 };

/// No more rows are read from the list, queued or put into a request once their keys have this many bytes. A key may
/// have 64 KiB.
pub(crate) const KEYS_BYTES_MAX: usize = 256 << 10;

/// A row that a proven page of the target lists, and that this replica's state lacks.
#[derive(Clone, Debug)]
pub(crate) struct ListedRow {
    pub(crate) table: Table,
    pub(crate) key: Vec<u8>,
    /// The digest of its leaf.
    pub(crate) digest: Digest,
    /// The depth of its page.
    depth: u8,
    /// Its index in that page.
    index: u8,
}

impl ListedRow {
    /// Adds the leaf at `index` of the page at `position` to the list.
    pub(crate) fn list(batch: &mut WriteBatch, position: &Position, index: u8, leaf: &Leaf) {
        let place = [position.depth() as u8, index];
        let entry = [leaf.digest.as_bytes().as_slice(), &place].concat();
        batch.put(Table::Staging, [LIST, &[leaf.table], &leaf.key].concat(), entry);
    }

    fn decode(key: &[u8], entry: &[u8]) -> Option<Self> {
        let (table, key) = key.strip_prefix(LIST)?.split_first()?;
        let (digest, &[depth, index]) = entry.split_first_chunk()? else { return None };
        let (table, digest) = (replicated(*table)?, Digest::from_bytes(*digest));
        let fits = usize::from(depth) <= state_trie::DEPTH_MAX
            && usize::from(index) < state_trie::PAGE_LEAVES_MAX;
        fits.then(|| Self { table, key: key.to_vec(), digest, depth, index })
    }

    /// Whether this is the value that the row's leaf proves.
    pub(crate) fn has_value(&self, value: &[u8]) -> bool {
        has_digest(self.table as u8, &self.key, value, &self.digest)
    }

    /// The key under which the row's value is staged.
    pub(crate) fn staged_key(&self) -> Vec<u8> {
        [ROWS, &[self.table as u8], &self.key].concat()
    }

    /// The position of the row's page in the trie, and the row's index in that page.
    pub(crate) fn place(&self) -> (Position, u8) {
        let path = state_trie::path(self.table, &self.key);
        let position = (0..self.depth)
            .fold(Position::default(), |above, _| above.child(above.next_nibble(&path)));
        (position, self.index)
    }
}

/// Walks through the list, beside the values that are staged for it.
pub(crate) struct ListCursor {
    from: Vec<u8>,
    /// The number of rows that the list has from here on.
    left: u64,
}

impl ListCursor {
    /// Begins at the first entry of a list that has this many.
    pub(crate) fn new(rows: u64) -> Self {
        Self { from: LIST.to_vec(), left: rows }
    }

    /// Begins at the first entry of the list that leads from the reader's state to the one with this root, if such a
    /// list is sealed.
    pub(crate) fn sealed(
        reader: &dyn Snapshot,
        target: &Digest,
    ) -> Result<Option<Self>, StorageError> {
        let Some(seal) = reader.get(Table::Staging, SEAL)? else { return Ok(None) };
        let rows = seal.strip_prefix(roots(reader, target)?.as_slice());
        let rows = rows.and_then(|rows| rows.try_into().ok());
        Ok(rows.map(|rows| Self::new(u64::from_le_bytes(rows))))
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.left == 0
    }

    /// Returns the next rows, at least one, each with its value if the proven one is staged. Reads about `bytes_max`
    /// bytes of values at most.
    #[allow(clippy::type_complexity, reason = "each part is named above")]
    pub(crate) fn advance(
        &mut self,
        reader: &dyn Snapshot,
        bytes_max: usize,
    ) -> Result<Vec<(ListedRow, Option<Vec<u8>>)>, StorageError> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        reader.visit(Table::Staging, &self.from, Some(LIST_END), &mut |key, entry| {
            entries.push((key.to_vec(), entry.to_vec()));
            bytes += key.len();
            let is_full = entries.len() >= WINDOW_ROWS || bytes >= KEYS_BYTES_MAX;
            if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        let rows = entries.iter().map(|(key, entry)| Some((ListedRow::decode(key, entry)?, None)));
        let mut rows: Vec<_> = rows.collect::<Option<_>>().ok_or_else(damaged)?;
        let keys: Vec<_> = rows.iter().map(|(row, _)| row.staged_key()).collect();
        let Covered { keys: covered, .. } =
            read_sorted(reader, Table::Staging, &keys, bytes_max, |index, value| {
                let (row, staged) = &mut rows[index];
                // Another value is left over from an older target.
                *staged = row.has_value(value).then(|| value.to_vec());
            })?;
        rows.truncate(covered);
        let (last, _) = entries[..covered].last().ok_or_else(damaged)?;
        self.from = successor(last);
        self.left = self.left.checked_sub(covered as u64).ok_or_else(damaged)?;
        Ok(rows)
    }
}

/// Records that the list has this many rows, which are all that the reader's state lacks of the one with this root, and
/// that their values are staged.
pub(crate) fn seal(
    batch: &mut WriteBatch,
    reader: &dyn Snapshot,
    target: &Digest,
    rows: u64,
) -> Result<(), StorageError> {
    batch.put(Table::Staging, SEAL, [&roots(reader, target)?[..], &rows.to_le_bytes()].concat());
    Ok(())
}

/// The two states between which a list leads. A swap replaces the top of the trie in its last batch, so these are the
/// same when it is resumed.
fn roots(reader: &dyn Snapshot, target: &Digest) -> Result<Vec<u8>, StorageError> {
    Ok([*root(reader)?.as_bytes(), *target.as_bytes()].concat())
}

/// Deletes the list of an earlier transfer, if there is one. The values stay, since most are of use again.
pub(crate) fn discard(batch: &mut WriteBatch, reader: &dyn Snapshot) -> Result<(), StorageError> {
    if !reader.scan(Table::Staging, SEAL, Some(LIST_END), 1)?.is_empty() {
        batch.delete_range(Table::Staging, SEAL, LIST_END);
    }
    Ok(())
}

/// Whether a value is staged under its key.
pub(crate) fn has_values(reader: &dyn Snapshot) -> Result<bool, StorageError> {
    Ok(!reader.scan(Table::Staging, ROWS, Some(ROWS_END), 1)?.is_empty())
}

fn damaged() -> StorageError {
    StorageError {
        operation: "read of the list of missing rows",
        location: Table::Staging.name().to_owned(),
        reason: "it is not the list that was written".to_owned(),
    }
}
