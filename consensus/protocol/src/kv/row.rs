//! A key's row in [`Table::Store`], under the key itself. Numbers have their least significant byte first.
//!
//! | bytes | content                                                                    |
//! |-------|----------------------------------------------------------------------------|
//! | 8     | height that created it; the top bit is set if the next three fields follow |
//! | 8     | height that last modified it                                               |
//! | 8     | version: modifications since creation, from 1                              |
//! | 8     | revision that created it                                                   |
//! | 8     | revision that last modified it                                             |
//! | 8     | its lease, or 0                                                            |
//! | rest  | the value                                                                  |
//!
//! A row that was written before the cluster switched to version 2 lacks the two revisions and the lease, and its
//! heights serve as its revisions. All later revisions lie above those heights.

use super::call::{Entry, LeaseId, Revision};
use crate::table::{StorageError, Table};
use crate::types::Sequence;

/// The bit of the first number that marks a row with revisions. No height is that high.
const HAS_REVISIONS: u64 = 1 << 63;

/// A row of [`Table::Store`] in either format, parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row<'a> {
    /// The height that created the key.
    pub create_height: Sequence,
    /// The height that last modified it.
    pub mod_height: Sequence,
    /// Modifications since creation, from 1.
    pub version: u64,
    /// The revision that created it.
    pub create_revision: Revision,
    /// The revision that last modified it.
    pub mod_revision: Revision,
    /// The lease with which it ends.
    pub lease: Option<LeaseId>,
    /// The value.
    pub value: &'a [u8],
}

/// The part of a [`Row`] that transactions see. They call its heights revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredValue<'a> {
    /// The height that created the key.
    pub create_revision: u64,
    /// The height that last modified it.
    pub mod_revision: u64,
    /// Modifications since creation, from 1.
    pub version: u64,
    /// The value.
    pub value: &'a [u8],
}

impl<'a> Row<'a> {
    /// Parses a row.
    ///
    /// # Errors
    /// [`StorageError`] when the stored row is damaged.
    pub fn parse(row: &'a [u8]) -> Result<Self, StorageError> {
        let too_short = || StorageError {
            operation: "decode",
            location: Table::Store.name().to_owned(),
            reason: format!("a row of {} bytes is too short", row.len()),
        };
        let ([first, modified, version], rest) = numbers(row).ok_or_else(too_short)?;
        let ([create_revision, mod_revision, lease], value) = if first & HAS_REVISIONS == 0 {
            ([first, modified, 0], rest)
        } else {
            numbers(rest).ok_or_else(too_short)?
        };
        Ok(Self {
            create_height: Sequence(first & !HAS_REVISIONS),
            mod_height: Sequence(modified),
            version,
            create_revision: Revision(create_revision),
            mod_revision: Revision(mod_revision),
            lease: (lease != 0).then_some(LeaseId(lease)),
            value,
        })
    }

    /// The entry of this row under its key.
    #[must_use]
    pub fn entry(&self, key: &[u8]) -> Entry {
        Entry { value: self.value.to_vec(), ..self.key_entry(key) }
    }

    /// As [`Self::entry`], without the value.
    #[must_use]
    pub fn key_entry(&self, key: &[u8]) -> Entry {
        let Self { create_revision, mod_revision, version, lease, .. } = *self;
        let (key, value) = (key.to_vec(), Vec::new());
        Entry { key, value, create_revision, mod_revision, version, lease }
    }

    /// The bytes of the row in cluster version 2.
    pub fn encode(&self) -> Vec<u8> {
        let numbers = [
            self.create_height.0 | HAS_REVISIONS,
            self.mod_height.0,
            self.version,
            self.create_revision.0,
            self.mod_revision.0,
            self.lease.map_or(0, |lease| lease.0),
        ];
        [numbers.map(u64::to_le_bytes).as_flattened(), self.value].concat()
    }

    /// The bytes of the row in cluster version 1.
    pub fn encode_without_revisions(&self) -> Vec<u8> {
        let numbers = [self.create_height.0, self.mod_height.0, self.version];
        [numbers.map(u64::to_le_bytes).as_flattened(), self.value].concat()
    }
}

impl<'a> StoredValue<'a> {
    /// Parses a row.
    ///
    /// # Errors
    /// [`StorageError`] when the stored row is damaged.
    pub fn parse(row: &'a [u8]) -> Result<Self, StorageError> {
        let Row { create_height, mod_height, version, value, .. } = Row::parse(row)?;
        Ok(Self { create_revision: create_height.0, mod_revision: mod_height.0, version, value })
    }
}

/// The three numbers with which these bytes begin, and the bytes after them.
fn numbers(bytes: &[u8]) -> Option<([u64; 3], &[u8])> {
    let (first, rest) = bytes.split_first_chunk()?;
    let (second, rest) = rest.split_first_chunk()?;
    let (third, rest) = rest.split_first_chunk()?;
    Some(([*first, *second, *third].map(u64::from_le_bytes), rest))
}
