//! Reading many keys of a table in one pass.

use crate::storage::Snapshot;
use conclave_protocol::table::{StorageError, Table};
use std::ops::ControlFlow;

/// After this many rows in a row that are not wanted, a new seek is cheaper than reading on.
const PASSED_MAX: usize = 8;

/// A seek counts as this many bytes, the size of the block that a storage reads for it.
pub(crate) const SEEK_BYTES: usize = 4096;

/// How far [`read_sorted`] came.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Covered {
    /// The number of keys, from the first on, that were looked up.
    pub(crate) keys: usize,
    /// The bytes that were read for them, including rows that were passed.
    pub(crate) bytes: usize,
}

/// Looks up strictly ascending keys, and passes the index and value of each one that exists to `found`. Stops once it
/// has read `bytes_max` bytes, but not before the first key.
pub(crate) fn read_sorted<K: AsRef<[u8]>>(
    reader: &dyn Snapshot,
    table: Table,
    keys: &[K],
    bytes_max: usize,
    mut found: impl FnMut(usize, &[u8]),
) -> Result<Covered, StorageError> {
    let Some(last) = keys.last() else { return Ok(Covered::default()) };
    let end = successor(last.as_ref());
    let (mut next, mut bytes) = (0, 0);
    // Ends, because the first row that a seek finds settles the key that was sought.
    while next < keys.len() && (next == 0 || bytes < bytes_max) {
        bytes += SEEK_BYTES;
        let (mut passed, mut stopped) = (0, false);
        reader.visit(table, keys[next].as_ref(), Some(&end), &mut |key, value| {
            bytes += key.len() + value.len();
            next += keys[next..].iter().take_while(|absent| absent.as_ref() < key).count();
            if keys.get(next).is_some_and(|wanted| wanted.as_ref() == key) {
                found(next, value);
                (next, passed) = (next + 1, 0);
            } else {
                passed += 1;
            }
            stopped = next == keys.len() || bytes >= bytes_max || passed > PASSED_MAX;
            if stopped { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if !stopped {
            next = keys.len();
        }
    }
    Ok(Covered { keys: next, bytes })
}

/// The smallest key above this one.
pub(crate) fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory_storage::MemoryStorage;
    use crate::storage::{Durability, Storage, WriteBatch};

    /// Looks these keys up among the even ones below 200, whose values have 99 bytes.
    fn read(keys: &[u8], bytes_max: usize) -> (Vec<u8>, Covered) {
        let (storage, mut batch) = (MemoryStorage::new(), WriteBatch::default());
        (0..200).step_by(2).for_each(|key| batch.put(Table::Store, [key], [key; 99]));
        storage.write(batch, Durability::Buffered).unwrap();
        let keys: Vec<[u8; 1]> = keys.iter().map(|key| [*key]).collect();
        let mut found = Vec::new();
        let covered = read_sorted(&storage, Table::Store, &keys, bytes_max, |index, value| {
            assert_eq!(keys[index][0], value[0]);
            found.push(value[0]);
        });
        (found, covered.unwrap())
    }

    #[test]
    fn neighbours_take_one_seek_and_a_wide_gap_is_not_read() {
        let covered = Covered { keys: 5, bytes: SEEK_BYTES + 400 };
        assert_eq!(read(&[1, 2, 4, 5, 8], usize::MAX), (vec![2, 4, 8], covered));
        let covered = Covered { keys: 3, bytes: 2 * SEEK_BYTES + (PASSED_MAX + 3) * 100 };
        assert_eq!(read(&[0, 198, 250], usize::MAX), (vec![0, 198], covered));
    }

    #[test]
    fn reading_stops_at_the_limit_but_covers_at_least_one_key() {
        assert_eq!(read(&[0, 2, 4], 0).0, [0]);
        assert_eq!(read(&[0, 2, 4], SEEK_BYTES + 101).0, [0, 2]);
    }
}
