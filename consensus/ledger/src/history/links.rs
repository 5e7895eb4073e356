//! Writes and reads the links and the index of deletes.

use super::escaping::{escaped, unescaped};
use crate::blocks::height_key;
use crate::rows::read;
use crate::storage::{Storage, WriteBatch};
use conclave_protocol::kv::StoredValue;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use serde_bytes::ByteBuf;
use std::cell::RefCell;

const DELETED: &[u8] = b"deleted/";
/// The first key above all that start with [`DELETED`].
const DELETED_END: &[u8] = b"deleted0";

/// The rows of the store that a block read from the storage, each with the height of its last change. The operations
/// of one batch bound their number.
#[derive(Debug, Default)]
pub(crate) struct Replaced(RefCell<Vec<(ByteBuf, Sequence)>>);

impl Replaced {
    /// Notes a row that the block read and may replace.
    pub(crate) fn note(&self, table: Table, key: &[u8], row: &[u8]) {
        let mut rows = self.0.borrow_mut();
        if table == Table::Store
            && rows.last().is_none_or(|(last, _)| last.as_slice() != key)
            && let Ok(stored) = StoredValue::parse(row)
        {
            rows.push((ByteBuf::from(key), Sequence(stored.mod_revision)));
        }
    }

    /// Adds the links and the deletes of a block to `write`. A block without links has an empty row of them, by which
    /// the indexer knows that nothing is missing.
    pub(crate) fn write<'a>(
        &self,
        write: &mut WriteBatch,
        height: Sequence,
        removed: impl Iterator<Item = &'a [u8]>,
        is_changed: impl Fn(&[u8]) -> bool,
    ) {
        let mut links = self.0.take();
        links.retain(|(key, _)| is_changed(key));
        write.put(Table::Commits, links_key(height), wire::encode(&links));
        for key in removed {
            put_delete(write, key, height);
        }
    }
}

/// The key of a block's row of links in [`Table::Commits`].
pub fn links_key(height: Sequence) -> [u8; 9] {
    let mut key = [1; 9];
    key[..8].copy_from_slice(&height_key(height));
    key
}

/// Whether the executor wrote the links of this block.
pub(super) fn has_links(storage: &impl Storage, height: Sequence) -> Result<bool, StorageError> {
    let mut found = false;
    storage.inspect(Table::Commits, &links_key(height), &mut |_| found = true)?;
    Ok(found)
}

/// The height of the last change of a key before the block at `height`, which changed it again.
pub fn link(
    storage: &impl Storage,
    key: &[u8],
    height: Sequence,
) -> Result<Option<Sequence>, StorageError> {
    let links: Option<Vec<(ByteBuf, Sequence)>> =
        read(storage, Table::Commits, &links_key(height))?;
    let written = links.into_iter().flatten().find(|(linked, _)| linked.as_slice() == key);
    let before = match written {
        Some((_, before)) => Some(before),
        None => storage.get(Table::Commits, &derived_key(key, height))?.and_then(parse_height),
    };
    Ok(before.filter(|before| *before < height))
}

/// Adds a link that the indexer derived to `write`.
pub(super) fn put_link(write: &mut WriteBatch, key: &[u8], height: Sequence, before: Sequence) {
    write.put(Table::Commits, derived_key(key, height), height_key(before));
}

/// Adds a row of the index of deletes to `write`.
pub(super) fn put_delete(write: &mut WriteBatch, key: &[u8], height: Sequence) {
    write.put(Table::Meta, delete_key(key, height), []);
}

/// The highest block below `height` that changed a key and left it absent.
pub fn delete_below(
    storage: &impl Storage,
    key: &[u8],
    height: Sequence,
) -> Result<Option<Sequence>, StorageError> {
    let row = storage.last(Table::Meta, Some(&delete_key(key, height)))?;
    Ok(row.and_then(|(row, _)| {
        row.strip_prefix(escaped(DELETED, key).as_slice()).and_then(parse_height)
    }))
}

/// The height of the block that a row of [`Table::Meta`] names, if that row belongs to the index of deletes.
pub(crate) fn deleted_at(row: &[u8]) -> Option<Sequence> {
    row.strip_prefix(DELETED)?.last_chunk::<8>().and_then(parse_height)
}

/// The lowest key from `from` on that has ever been deleted.
pub fn next_deleted(storage: &impl Storage, from: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
    let row = storage.scan(Table::Meta, &escaped(DELETED, from), Some(DELETED_END), 1)?.pop();
    Ok(row.map(|(row, _)| unescaped(DELETED, &row)))
}

/// Adds to `write` the removal of the deletes below `floor` among the next `rows_max` rows of the index, from the row
/// `from` on. Returns the row after them, if there may be one.
pub(super) fn sweep_deletes(
    storage: &impl Storage,
    (from, rows_max): (&[u8], usize),
    floor: Sequence,
    write: &mut WriteBatch,
) -> Result<Option<Vec<u8>>, StorageError> {
    let rows = storage.scan(Table::Meta, from.max(DELETED), Some(DELETED_END), rows_max + 1)?;
    let mut rows = rows.into_iter().map(|(row, _)| row);
    for row in rows.by_ref().take(rows_max) {
        if row.last_chunk::<8>().and_then(parse_height).is_some_and(|height| height < floor) {
            write.delete(Table::Meta, row);
        }
    }
    Ok(rows.next())
}

/// Parses a height in big-endian order.
pub(super) fn parse_height(bytes: impl AsRef<[u8]>) -> Option<Sequence> {
    Some(Sequence(u64::from_be_bytes(bytes.as_ref().try_into().ok()?)))
}

fn derived_key(key: &[u8], height: Sequence) -> Vec<u8> {
    [&height_key(height)[..], &[2], key].concat()
}

fn delete_key(key: &[u8], height: Sequence) -> Vec<u8> {
    let mut row = escaped(DELETED, key);
    row.extend_from_slice(&height_key(height));
    row
}
