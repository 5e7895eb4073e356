//! The changes of a request or a block, as they gather during execution.

use conclave_protocol::kv::call::{EventKind, LeaseId, Position, Revision};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most bytes of replaced rows that a block keeps. An operation of a few bytes can replace a row of a megabyte.
const REPLACED_BYTES_MAX: usize = if cfg!(test) { 8 << 20 } else { 64 << 20 };

/// Rows up to this size are kept for a quarter more, so that one client's large rows do not displace everybody's. Bytes.
const SMALL_ROW_BYTES: usize = 4 << 10;

/// Changes in their order, with the rows that they replaced.
#[derive(Debug, Default)]
pub struct Recording {
    pub(crate) changes: Vec<RecordedChange>,
    pub(crate) replaced: Vec<u8>,
}

/// The change of one key. [`BlockChanges`](crate::changelog::BlockChanges) turns it into an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedChange {
    /// Its place among all changes.
    pub position: Position,
    /// The key.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// `None` for a delete.
    pub(crate) written: Option<WrittenKey>,
    pub(crate) previous: Previous,
}

/// The key after a put.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WrittenKey {
    pub(crate) create_revision: Revision,
    pub(crate) version: u64,
    pub(crate) lease: Option<LeaseId>,
    pub(crate) value: Value,
}

/// The value of a put.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Value {
    /// The request does not have it.
    Copied(#[serde(with = "serde_bytes")] Vec<u8>),
    /// Its place in the batch; in the request's operations until the block takes the change.
    Sent(Span),
}

/// The key before a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Previous {
    Absent,
    /// It existed, and its row was not kept.
    Omitted,
    /// The place of its row among the replaced ones.
    Kept(Span),
}

/// A part of a batch or of the replaced rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    offset: u32,
    length: u32,
}

impl Recording {
    pub(crate) fn changes(&self) -> &[RecordedChange] {
        &self.changes
    }

    pub(crate) fn replaced_bytes(&self) -> usize {
        self.replaced.len()
    }

    /// Copies a row that is about to be replaced, if it fits beside the bytes that its block has kept elsewhere.
    pub(crate) fn keep(&mut self, row: &[u8], kept_bytes: usize) -> Previous {
        let reserve = if row.len() <= SMALL_ROW_BYTES { REPLACED_BYTES_MAX / 4 } else { 0 };
        if kept_bytes + self.replaced.len() + row.len() > REPLACED_BYTES_MAX + reserve {
            return Previous::Omitted;
        }
        let span = Span::new(self.replaced.len(), row.len());
        self.replaced.extend_from_slice(row);
        Previous::Kept(span)
    }

    /// Adds a change to the recording of one revision.
    pub(crate) fn push(
        &mut self,
        revision: Revision,
        key: &[u8],
        written: Option<WrittenKey>,
        previous: Previous,
    ) {
        let position = Position { revision, index: narrow(self.changes.len()) };
        self.changes.push(RecordedChange { position, key: key.to_vec(), written, previous });
    }

    /// Leaves one change for each key in the recording of one revision: from its first state to its last. A key that was
    /// created and removed again has none.
    pub(crate) fn merge_repeated_keys(&mut self) {
        if self.changes.len() < 2 {
            return;
        }
        let mut firsts = BTreeMap::new();
        let first_of = |(index, change): (usize, &RecordedChange)| {
            *firsts.entry(change.key.clone()).or_insert(index)
        };
        let firsts: Vec<usize> = self.changes.iter().enumerate().map(first_of).collect();
        for (index, first) in firsts.into_iter().enumerate().filter(|(index, first)| index != first)
        {
            self.changes[first].written = self.changes[index].written.take();
            self.changes[index].previous = Previous::Absent;
        }
        self.changes.retain(|change| change.written.is_some() || change.has_previous());
        (0..).zip(&mut self.changes).for_each(|(index, change)| change.position.index = index);
    }

    /// Appends later changes, whose values lie `offset` bytes further on than they say.
    pub(crate) fn append(&mut self, later: Self, offset: usize) {
        for mut change in later.changes {
            if let Some(WrittenKey { value: Value::Sent(span), .. }) = &mut change.written {
                span.offset += narrow(offset);
            }
            if let Previous::Kept(span) = &mut change.previous {
                span.offset += narrow(self.replaced.len());
            }
            self.changes.push(change);
        }
        self.replaced.extend_from_slice(&later.replaced);
    }
}

impl RecordedChange {
    /// Whether the key was set or removed.
    #[must_use]
    pub fn kind(&self) -> EventKind {
        if self.written.is_some() { EventKind::Put } else { EventKind::Delete }
    }

    /// Whether the key existed before.
    #[must_use]
    pub fn has_previous(&self) -> bool {
        self.previous != Previous::Absent
    }

    /// Whether the key existed before, and no replica has kept its row.
    #[must_use]
    pub fn is_previous_omitted(&self) -> bool {
        self.previous == Previous::Omitted
    }
}

impl Value {
    /// A value that lies at this offset in its request's operations, if it lies there.
    pub(crate) fn new(value: &[u8], offset: Option<usize>) -> Self {
        match offset {
            Some(offset) => Self::Sent(Span::new(offset, value.len())),
            None => Self::Copied(value.to_vec()),
        }
    }
}

impl Span {
    fn new(offset: usize, length: usize) -> Self {
        Self { offset: narrow(offset), length: narrow(length) }
    }

    /// That part of these bytes, if they are long enough.
    pub(crate) fn of(self, bytes: &[u8]) -> Option<&[u8]> {
        bytes.get(self.offset as usize..)?.get(..self.length as usize)
    }
}

fn narrow(number: usize) -> u32 {
    u32::try_from(number).expect("a batch and the rows that a block keeps are far below 4 GiB")
}
