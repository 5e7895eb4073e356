//! Derives the links and the index of deletes for blocks that lack them.
//!
//! A pass goes down from the tip. The first change of a key in a block without links leaves a note, unless it creates
//! the key. The next lower block that changes the key turns the note into a link. So only keys that were overwritten
//! cost a write. The pass ends when it has reached the blocks that were indexed before and no note is left.
//!
//! Each step is written atomically with the progress, so a pass goes on after a restart. It waits at a block that a
//! state transfer has not filled in yet.
//!
//! A pass ends at the ledger's floor. The links of pruned blocks go with those blocks, and whenever the floor has moved
//! the indexer sweeps their rows out of the index of deletes. Until then such a row leads to a block that is reported as
//! pruned, which is true.

use super::links::{has_links, parse_height, put_delete, put_link, sweep_deletes};
use crate::blocks::{LedgerHandle, StoredBlock, height_key};
use crate::rows::read;
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_protocol::key_changes::{KeyChange, changes};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const META_INDEXED: &[u8] = b"indexed";
const UNLINKED: &[u8] = b"unlinked/";
/// The first key above all that start with [`UNLINKED`].
const UNLINKED_END: &[u8] = b"unlinked0";

/// The most blocks with links that one step passes.
const SKIPPED_MAX: u64 = 8192;

/// The progress is saved when the indexed blocks have grown by this many. After a restart they are only looked at
/// again.
const UNSAVED_MAX: u64 = 1024;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct IndexProgress {
    /// All blocks up to this one are indexed.
    through: Sequence,
    /// The highest block that was looked at, with its hash. If the ledger has another block there, its blocks were set
    /// aside and replaced, and everything is looked at again.
    top: Option<(Sequence, Digest)>,
    /// The block that the pass takes next; `None` between passes.
    next: Option<Sequence>,
    /// The number of notes.
    notes: u64,
}

/// Indexes a ledger in small steps, beside its executor. One per storage.
pub struct Indexer<S> {
    ledger: LedgerHandle<S>,
    progress: IndexProgress,
    saved: Sequence,
    unwritten: WriteBatch,
    /// The floor at which the last sweep began, and the row at which it goes on if it has not ended.
    sweep: (Sequence, Option<Vec<u8>>),
    /// The most rows of the index of deletes that one step looks at.
    swept_max: usize,
}

impl<S: Storage> Indexer<S> {
    /// Continues where the last run stopped.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn open(ledger: LedgerHandle<S>, swept_max: usize) -> Result<Self, StorageError> {
        let progress: IndexProgress =
            read(ledger.storage(), Table::Meta, META_INDEXED)?.unwrap_or_default();
        let (unwritten, sweep) = (WriteBatch::default(), (Sequence(1), None));
        Ok(Self { ledger, saved: progress.through, progress, unwritten, sweep, swept_max })
    }

    /// Whether a pass is in progress.
    #[must_use]
    pub fn is_passing(&self) -> bool {
        self.progress.next.is_some()
    }

    /// Does a bounded piece of work, which reads one block at most, and returns whether more can be done at once. The
    /// step writes nothing; the caller must call [`Self::write`] before the next one.
    ///
    /// # Errors
    /// When a read fails. The indexer is unchanged then.
    pub fn step(&mut self) -> Result<bool, StorageError> {
        let (mut progress, mut write) = (self.progress.clone(), WriteBatch::default());
        let is_sweeping = self.sweep(&mut write)?;
        let more = if !self.is_same_chain()? {
            progress = IndexProgress::default();
            write.delete_range(Table::Meta, UNLINKED, UNLINKED_END);
            true
        } else if let Some(next) = progress.next {
            self.descend(&mut progress, next, &mut write)?
        } else {
            self.ascend(&mut progress)?
        };
        if !write.writes.is_empty() || progress.through >= self.saved.plus(UNSAVED_MAX) {
            write.put(Table::Meta, META_INDEXED, wire::encode(&progress));
            self.saved = progress.through;
        }
        (self.progress, self.unwritten) = (progress, write);
        Ok(more || is_sweeping)
    }

    /// Takes a step of the sweep, if one is due, and returns whether further steps follow.
    fn sweep(&mut self, write: &mut WriteBatch) -> Result<bool, StorageError> {
        let floor = self.ledger.floor()?;
        if self.sweep.1.is_none() && self.sweep.0 < floor {
            self.sweep = (floor, Some(Vec::new()));
        }
        if let Some(from) = &self.sweep.1 {
            self.sweep.1 =
                sweep_deletes(self.ledger.storage(), (from, self.swept_max), floor, write)?;
        }
        Ok(self.sweep.1.is_some())
    }

    /// Writes the rows of the last step.
    ///
    /// # Errors
    /// When the storage fails; the replica then stops.
    pub fn write(&mut self) -> Result<(), StorageError> {
        if self.unwritten.writes.is_empty() {
            return Ok(());
        }
        self.ledger.storage().write(std::mem::take(&mut self.unwritten), Durability::Buffered)
    }

    /// Whether all blocks up to this one are indexed.
    pub fn reaches(&mut self, height: Sequence) -> Result<bool, StorageError> {
        if !self.is_same_chain()? {
            return Ok(false);
        }
        if self.progress.through < height && !self.is_passing() {
            let mut progress = self.progress.clone();
            self.ascend(&mut progress)?;
            self.progress = progress;
        }
        Ok(self.progress.through >= height)
    }

    fn is_same_chain(&self) -> Result<bool, StorageError> {
        let Some((height, _)) = self.progress.top else { return Ok(true) };
        Ok(self.anchor(height)? == self.progress.top || height < self.ledger.floor()?)
    }

    fn anchor(&self, height: Sequence) -> Result<Option<(Sequence, Digest)>, StorageError> {
        Ok(self.ledger.header(height)?.map(|header| (height, header.hash())))
    }

    /// Moves up over blocks that have their links, and begins a pass at the first one that lacks them.
    fn ascend(&self, progress: &mut IndexProgress) -> Result<bool, StorageError> {
        let tip = self.ledger.height()?;
        progress.through = progress.through.max(self.ledger.floor()?.minus(1));
        let end = tip.min(progress.through.plus(SKIPPED_MAX));
        while progress.through < end {
            if !has_links(self.ledger.storage(), progress.through.next())? {
                (progress.top, progress.next) = (self.anchor(tip)?, Some(tip));
                return Ok(true);
            }
            progress.through = progress.through.next();
        }
        progress.top = self.anchor(progress.through)?;
        Ok(progress.through < tip)
    }

    /// Continues the pass at this block.
    fn descend(
        &self,
        progress: &mut IndexProgress,
        mut height: Sequence,
        write: &mut WriteBatch,
    ) -> Result<bool, StorageError> {
        let floor = self.ledger.floor()?;
        for _ in 0..SKIPPED_MAX {
            if height < floor || (height <= progress.through && progress.notes == 0) {
                if progress.notes > 0 {
                    write.delete_range(Table::Meta, UNLINKED, UNLINKED_END);
                }
                let through = progress.top.map_or(progress.through, |(top, _)| top);
                *progress = IndexProgress { through, top: progress.top, next: None, notes: 0 };
                write.put(Table::Meta, META_INDEXED, wire::encode(&*progress));
                return Ok(true);
            }
            let is_indexed =
                height <= progress.through || has_links(self.ledger.storage(), height)?;
            if !is_indexed || progress.notes > 0 {
                let Some(block) = self.ledger.block(height)? else { return Ok(false) };
                self.take(&block, is_indexed, &mut progress.notes, write)?;
                progress.next = Some(height.minus(1));
                // Blocks that only create keys leave no rows, and a restart must not read all of them again.
                if height.0.is_multiple_of(UNSAVED_MAX) {
                    write.put(Table::Meta, META_INDEXED, wire::encode(&*progress));
                }
                return Ok(true);
            }
            height = height.minus(1);
            progress.next = Some(height);
        }
        Ok(true)
    }

    /// Turns the notes for the keys that a block changed into links, and indexes the block if it is not yet.
    fn take(
        &self,
        block: &StoredBlock,
        is_indexed: bool,
        notes: &mut u64,
        write: &mut WriteBatch,
    ) -> Result<(), StorageError> {
        let (height, has_notes) = (block.header.height, *notes > 0);
        for (key, Presence { before, after }) in changed_keys(block) {
            let note = [UNLINKED, &key].concat();
            if has_notes
                && let Some(above) =
                    self.ledger.storage().get(Table::Meta, &note)?.and_then(parse_height)
            {
                put_link(write, &key, above, height);
                write.delete(Table::Meta, note.clone());
                *notes = notes.saturating_sub(1);
            }
            if !is_indexed && before {
                write.put(Table::Meta, note, height_key(height));
                *notes += 1;
            }
            if !is_indexed && !after {
                put_delete(write, &key, height);
            }
        }
        Ok(())
    }
}

/// Whether a key existed before and after a block.
struct Presence {
    before: bool,
    after: bool,
}

fn changed_keys(block: &StoredBlock) -> BTreeMap<Vec<u8>, Presence> {
    let mut keys = BTreeMap::new();
    for (request, result) in block.batch.requests.iter().zip(&block.results) {
        for (key, change) in changes(request, &result.outcome) {
            let first = Presence { before: !change.creates(), after: true };
            keys.entry(key).or_insert(first).after = change != KeyChange::Delete;
        }
    }
    keys
}
