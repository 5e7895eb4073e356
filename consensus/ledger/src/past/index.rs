//! A replica's index of all changes by key and height. It is built upwards from block 1, beside the executor.
//!
//! | key in [`Table::Meta`]                          | value                                                                |
//! |-------------------------------------------------|----------------------------------------------------------------------|
//! | `past/k/`, escaped key, inverted height (8)     | the block's last change: empty for a delete, or else a [`Put`], wire |
//! | `past/l/`, lease (8), height (8), index (4)     | empty; that vote ended the lease in a full block                     |
//! | `past/p/`, height (8), index (4), step (4)      | a put that a listing has read ahead: its [`Change`], wire            |
//! | `past/through`                                  | the height and hash of the last indexed block, wire                  |
//!
//! No root covers these rows. A ledger that was pruned keeps none.
//!
//! Rows are listed by key, but lie in blocks in the order of writing. A listing therefore leaves here the puts of each block that it will
//! need for later pages, or each row would cost a whole block. All listings share them, and none displaces those of another.

use super::changes_in;
use crate::blocks::{LedgerHandle, StoredBlock, lowest};
use crate::history::escaping::{escaped, unescaped};
use crate::rows::{parse, read};
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_crypto::{Digest, mistake};
use conclave_protocol::kv::call::{KeyRange, LeaseId, PutLease};
use conclave_protocol::past::{Change, ChangePlace};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{RequestPosition, Sequence};
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

const ALL: (&[u8], &[u8]) = (b"past/", b"past0");
const KEYS: (&[u8], &[u8]) = (b"past/k/", b"past/k0");
const LEASES: (&[u8], &[u8]) = (b"past/l/", b"past/l0");
const READ_AHEAD: (&[u8], &[u8]) = (b"past/p/", b"past/p0");
const THROUGH: &[u8] = b"past/through";

/// After passing over this many rows of one key, a scan seeks.
const SKIPPED_MAX: usize = 8;

/// The work for a row beyond its length, and for a seek, in bytes.
const ROW_BYTES: usize = 128;
const SEEK_BYTES: usize = 2 << 10;

/// Indexes a ledger one block at a time. One per storage.
pub struct Index<S, I = S> {
    ledger: LedgerHandle<S>,
    storage: Arc<I>,
    last: Option<(Sequence, Digest)>,
    unwritten: Option<Unwritten>,
}

/// What the next [write](Index::write) does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum IndexStep {
    /// Nothing, since the index has all blocks that it can have now.
    None,
    /// It adds a block.
    Add,
    /// It removes all rows, since their blocks were pruned or replaced.
    Clear,
}

/// The rows of a step, and the last indexed block after them.
type Unwritten = (WriteBatch, Option<(Sequence, Digest)>);

/// A put, within its block.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Put {
    index: u32,
    step: u32,
    lease: Option<LeaseId>,
}

/// The keys that existed after a block, as far as one scan has come.
#[derive(Debug, Default)]
pub struct Scanned {
    /// Each with the place of its last put.
    pub keys: Vec<(Vec<u8>, ChangePlace)>,
    /// The first key that was not looked at.
    pub next: Option<Vec<u8>>,
    /// The work that the scan has taken, in bytes.
    pub work_bytes: usize,
}

impl<S: Storage, I: Storage> Index<S, I> {
    /// Continues the index of this ledger in `storage`, which is usually the ledger's own.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn open(ledger: LedgerHandle<S>, storage: Arc<I>) -> Result<Self, StorageError> {
        Ok(Self { ledger, last: read(&*storage, Table::Meta, THROUGH)?, storage, unwritten: None })
    }

    /// The last indexed block.
    #[must_use]
    pub fn through(&self) -> Sequence {
        self.last.map_or(Sequence(0), |(height, _)| height)
    }

    /// Reads the next block. The step writes nothing; it is lost unless the caller then calls [`Self::write`].
    ///
    /// # Errors
    /// When a read fails.
    pub fn step(&mut self) -> Result<IndexStep, StorageError> {
        self.unwritten = None;
        let is_obsolete = if lowest(self.ledger.storage())? > Sequence(1) {
            // A gap may still be filled with the same blocks.
            self.last.is_some() && self.ledger.floor()? > Sequence(1)
        } else if let Some(block) = self.ledger.block(self.through().next())?
            && self.last.is_none_or(|(_, hash)| hash == block.header.parent)
        {
            self.unwritten = Some(self.add(&block)?);
            return Ok(IndexStep::Add);
        } else {
            !self.is_same_chain()?
        };
        if !is_obsolete {
            return Ok(IndexStep::None);
        }
        let mut write = WriteBatch::default();
        write.delete_range(Table::Meta, ALL.0, ALL.1);
        self.unwritten = Some((write, None));
        Ok(IndexStep::Clear)
    }

    /// Writes the rows of the last step, or the puts that the last query has read ahead.
    ///
    /// # Errors
    /// When the storage fails; the replica then stops.
    pub fn write(&mut self) -> Result<(), StorageError> {
        let Some((write, last)) = self.unwritten.take() else { return Ok(()) };
        self.storage.write(write, Durability::Buffered)?;
        if last.is_none() {
            self.storage.reclaim(Table::Meta, ALL.0, ALL.1);
        }
        self.last = last;
        Ok(())
    }

    /// Frees the disk space of all puts that were read ahead. A listing that goes on reads its blocks once more.
    ///
    /// # Errors
    /// When the storage fails; the replica then stops.
    pub fn drop_read_ahead(&mut self) -> Result<(), StorageError> {
        let (from, to) = READ_AHEAD;
        if self.has_rows(from, to)? {
            let mut write = WriteBatch::default();
            write.delete_range(Table::Meta, from, to);
            self.storage.write(write, Durability::Buffered)?;
            self.storage.reclaim(Table::Meta, from, to);
        }
        Ok(())
    }

    /// Prepares the rows for these puts of indexed blocks. They are lost unless the caller then calls [`Self::write`].
    pub fn keep_read_ahead(&mut self, puts: impl Iterator<Item = Change>) {
        let mut write = WriteBatch::default();
        puts.for_each(|put| write.put(Table::Meta, read_ahead_row(put.place), wire::encode(&put)));
        self.unwritten = (!write.writes.is_empty()).then_some((write, self.last));
    }

    /// The put at this place, if a listing has read it ahead.
    pub fn read_ahead(&self, place: ChangePlace) -> Result<Option<Change>, StorageError> {
        read(&*self.storage, Table::Meta, &read_ahead_row(place))
    }

    /// Whether the ledger still has the blocks that were indexed. A repair or a restore may have replaced them.
    pub fn is_same_chain(&self) -> Result<bool, StorageError> {
        let Some((height, hash)) = self.last else { return Ok(true) };
        Ok(self.ledger.header(height)?.is_some_and(|header| header.hash() == hash))
    }

    fn add(&self, block: &StoredBlock) -> Result<Unwritten, StorageError> {
        let (height, mut write) = (block.header.height, WriteBatch::default());
        let mut puts = BTreeMap::<Vec<u8>, Option<Put>>::new();
        for changed in changes_in(block, &KeyRange::prefix([]), |_| true) {
            for lease in changed.unlisted {
                write.put(Table::Meta, lease_row(lease, changed.position), []);
            }
            for change in changed.changes {
                let lease = match (change.lease, puts.get(&change.key)) {
                    (PutLease::None, _) => None,
                    (PutLease::Attach(lease), _) => Some(lease),
                    (PutLease::Keep, Some(before)) => before.and_then(|it| it.lease),
                    (PutLease::Keep, None) => self.lease_of(&change.key)?,
                };
                let put = Put { index: changed.position.index, step: change.place.step, lease };
                if change.put.is_some() || !mistake!("index-ignores-deletes") {
                    puts.insert(change.key, change.put.map(|_| put));
                }
            }
        }
        for (key, put) in puts {
            let row = at_height(escaped(KEYS.0, &key), height);
            write.put(Table::Meta, row, put.as_ref().map(wire::encode).unwrap_or_default());
        }
        let last = (height, block.header.hash());
        write.put(Table::Meta, THROUGH, wire::encode(&last));
        Ok((write, Some(last)))
    }

    /// The lease of a key after its last indexed put.
    fn lease_of(&self, key: &[u8]) -> Result<Option<LeaseId>, StorageError> {
        let name = escaped(KEYS.0, key);
        let newest = self.storage.scan(Table::Meta, &name, Some(&behind(&name)), 1)?.pop();
        let newest = newest.filter(|(_, value)| !value.is_empty());
        newest.map_or(Ok(None), |(row, value)| Ok(parse::<Put>(Table::Meta, &row, &value)?.lease))
    }

    /// The first keys of a range that existed after the block `at`, which has to be indexed. The scan ends with the key at which it
    /// has done `work_bytes_max`.
    pub fn scan(
        &self,
        keys: &KeyRange,
        at: Sequence,
        limit: usize,
        work_bytes_max: usize,
    ) -> Result<Scanned, StorageError> {
        let end = keys.to.as_ref().map_or_else(|| KEYS.1.to_vec(), |to| escaped(KEYS.0, to));
        let (mut scanned, mut found) = (Scanned::default(), Vec::new());
        // The rows of a key begin with its newest, so the first one at or below `at` settles it.
        let (mut current, mut is_settled) = (Vec::new(), false);
        let mut seek = Some(at_height(escaped(KEYS.0, &keys.from), at));
        while let Some(from) = seek.take().filter(|from| *from < end) {
            let mut skipped = 0;
            scanned.work_bytes += SEEK_BYTES;
            self.storage.visit(Table::Meta, &from, Some(&end), &mut |row, value| {
                let Some((name, inverted)) = row.split_last_chunk() else {
                    return ControlFlow::Continue(());
                };
                if name != current {
                    let is_full = found.len() >= limit || scanned.work_bytes >= work_bytes_max;
                    if is_full && !current.is_empty() {
                        scanned.next = Some(unescaped(KEYS.0, name));
                        return ControlFlow::Break(());
                    }
                    name.clone_into(&mut current);
                    (is_settled, skipped) = (false, 0);
                }
                scanned.work_bytes += ROW_BYTES + row.len();
                let height = Sequence(!u64::from_be_bytes(*inverted));
                if !is_settled && height <= at {
                    is_settled = true;
                    found.extend(
                        (!value.is_empty()).then(|| (row.to_vec(), height, value.to_vec())),
                    );
                } else if skipped == SKIPPED_MAX {
                    seek =
                        Some(if is_settled { behind(name) } else { at_height(name.to_vec(), at) });
                    return ControlFlow::Break(());
                } else {
                    skipped += 1;
                }
                ControlFlow::Continue(())
            })?;
        }
        let has_full_votes = self.has_rows(LEASES.0, LEASES.1)?;
        for (row, height, value) in found {
            let Put { index, step, lease } = parse(Table::Meta, &row, &value)?;
            let position = RequestPosition { height, index };
            if let Some(lease) = lease.filter(|_| has_full_votes) {
                scanned.work_bytes += SEEK_BYTES;
                let last = RequestPosition { height: at, index: u32::MAX };
                if self.has_rows(&lease_row(lease, position), &lease_row(lease, last))? {
                    continue;
                }
            }
            scanned.keys.push((unescaped(KEYS.0, &row), ChangePlace { position, step }));
        }
        Ok(scanned)
    }

    fn has_rows(&self, from: &[u8], to: &[u8]) -> Result<bool, StorageError> {
        Ok(!self.storage.scan(Table::Meta, from, Some(to), 1)?.is_empty())
    }
}

/// The row of an escaped key at this height.
fn at_height(mut name: Vec<u8>, height: Sequence) -> Vec<u8> {
    name.extend((!height.0).to_be_bytes());
    name
}

/// A bound above all rows of an escaped key. No block has the height 0.
fn behind(name: &[u8]) -> Vec<u8> {
    at_height(name.to_vec(), Sequence(0))
}

fn lease_row(lease: LeaseId, RequestPosition { height, index }: RequestPosition) -> Vec<u8> {
    [LEASES.0, &lease.0.to_be_bytes(), &height.0.to_be_bytes(), &index.to_be_bytes()].concat()
}

fn read_ahead_row(
    ChangePlace { position: RequestPosition { height, index }, step }: ChangePlace,
) -> Vec<u8> {
    [READ_AHEAD.0, &height.0.to_be_bytes(), &index.to_be_bytes(), &step.to_be_bytes()].concat()
}
