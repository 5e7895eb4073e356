//! Decides which segment of the log is filled next, and when RocksDB gets the records of a full one.
//!
//! Most batches are truncated within seconds, and RocksDB never sees them. A segment *retires*
//! once little of it is left, or when the ring is full: RocksDB gets its remaining records together with the number of its
//! last write, and flushes them. A start replays the log from that number on.
//!
//! | rule | without it |
//! |---|---|
//! | Segments retire oldest first. | A number hides earlier writes from the next start, and the replica votes twice. |
//! | A segment is reused only after its flush. | Its records are neither in the log nor in a table file. |
//! | A write that is larger than a segment follows all earlier records into RocksDB. | Its number hides them. |
//! | A full ring spills into RocksDB. | Truncation needs a checkpoint, which needs votes, which need space in the log. |

use super::encoding::{
    KEY_LOG_BYTES, KEY_NUMBER, batch, decode_records, encode_key, encode_payload, payload_bytes,
};
use super::log::{Layout, Log, NEW_BYTES, WritePlace};
use super::{LOG_FILE, log_failed};
use crate::planted::mistake;
use crate::storage::RocksStorage;
use conclave_engines::engine::{JournalKey, Record};
use conclave_ledger::storage::{Durability, Storage as _, WriteBatch};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

/// The most segments, since a start reads them all. A light load uses two.
const SEGMENTS_MAX: u64 = 5;
/// A segment retires when at most one part in so many is left of it. Some records are never truncated.
const REMAINDER: u64 = 16;
/// Smaller records always stay in memory, because the window of the protocol bounds their number. Bytes.
const SMALL_BYTES: usize = if cfg!(test) { 1 << 10 } else { 32 << 10 };
/// The bytes of a segment's large records that stay in memory. All of them would take 160 MiB while checkpoints lag.
const MEMORY_BYTES: usize = if cfg!(test) { 8 << 10 } else { 4 << 20 };

/// A flush, or the wait for its end.
pub(super) type Flush = Box<dyn FnOnce() -> Result<(), StorageError> + Send + Sync>;

/// The log, and the records that only it has made durable.
pub(super) struct Ring {
    pub(super) log: Log,
    storage: Arc<RocksStorage>,
    /// The full segments that have not retired, oldest first.
    full: VecDeque<Segment>,
    current: Segment,
    /// The truncations that RocksDB gets with the next records.
    truncations: WriteBatch,
    /// Waits for the flush of the segments that retired last.
    flushing: Option<Flush>,
    /// Starts a flush. Tests choose when it runs.
    pub(super) start: fn(Flush) -> io::Result<Flush>,
}

#[derive(Default)]
struct Segment {
    index: u64,
    /// The records that are neither truncated nor in RocksDB.
    records: BTreeMap<JournalKey, KeptRecord>,
    /// The number of its last write, until RocksDB has it.
    last: Option<u64>,
}

/// The source from which RocksDB gets a record. Under a light load a record may wait for months. If it is in memory, damage to the
/// log meanwhile costs nothing unless the process is killed.
enum KeptRecord {
    Memory(Vec<u8>),
    /// The place and size of a large record beyond [`MEMORY_BYTES`].
    Log(WritePlace, usize),
}

impl KeptRecord {
    fn bytes(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.len(),
            Self::Log(_, bytes) => *bytes,
        }
    }
}

impl Segment {
    fn bytes(&self) -> u64 {
        self.records.values().map(|kept| kept.bytes() as u64).sum()
    }

    fn keep(&mut self, Record { key, bytes, .. }: Record, place: WritePlace) {
        let in_memory = self.records.values().filter(|kept| matches!(kept, KeptRecord::Memory(_)));
        let has_room =
            || in_memory.map(KeptRecord::bytes).sum::<usize>() + bytes.len() <= MEMORY_BYTES;
        let is_kept = bytes.len() < SMALL_BYTES || has_room();
        self.records.insert(
            key,
            if is_kept { KeptRecord::Memory(bytes) } else { KeptRecord::Log(place, bytes.len()) },
        );
    }

    /// Moves its remaining records into a batch for RocksDB.
    fn move_into(
        &mut self,
        batch: &mut WriteBatch,
        read: impl Fn(WritePlace) -> io::Result<Vec<u8>>,
    ) -> io::Result<()> {
        let mut large: BTreeMap<WritePlace, BTreeSet<JournalKey>> = BTreeMap::new();
        for (key, kept) in std::mem::take(&mut self.records) {
            match kept {
                KeptRecord::Memory(bytes) => batch.put(Table::Journal, encode_key(key), bytes),
                KeptRecord::Log(place, _) => drop(large.entry(place).or_default().insert(key)),
            }
        }
        for (place, keys) in large {
            let records = decode_records(place.number, &read(place)?).map_err(io::Error::other)?;
            for record in records.into_iter().filter(|record| keys.contains(&record.key)) {
                batch.put(Table::Journal, encode_key(record.key), record.bytes);
            }
        }
        if let Some(number) = self.last.take() {
            batch.put(Table::Journal, KEY_NUMBER, number.to_be_bytes());
        }
        Ok(())
    }
}

impl Ring {
    /// Begins with the first segment of a log whose records the storage has flushed.
    pub(super) fn new(log: Log, storage: Arc<RocksStorage>) -> Self {
        let (full, current, truncations, flushing) = Default::default();
        Self { log, storage, full, current, truncations, flushing, start: on_a_thread }
    }

    pub(super) fn storage(&self) -> &Arc<RocksStorage> {
        &self.storage
    }

    /// Whether one sync of the log makes such a payload durable, without any other work.
    pub(super) fn takes_at_once(&self, payload_bytes: usize) -> bool {
        self.log.has_room(payload_bytes) && self.log.is_grown_for(payload_bytes)
    }

    /// Makes one write durable, and returns the last number that this took.
    pub(super) fn write(&mut self, number: u64, records: Vec<Record>) -> Result<u64, StorageError> {
        let bytes = payload_bytes(&records);
        if !self.log.can_hold(bytes) {
            if !mistake("large-write-overtakes") {
                self.drain()?;
            }
            self.storage.write(batch(number, records), Durability::Synced)?;
            // Should RocksDB's files ever lose the large write, the gap before this empty one shows it.
            return self.write(number + 1, Vec::new());
        }
        if !self.log.has_room(bytes) {
            self.begin_segment()?;
        }
        if !self.log.is_grown_for(bytes) {
            self.grow_for(bytes)?;
        }
        let appended = self.log.append(number, bytes, |buffer| encode_payload(buffer, &records));
        let place = appended.map_err(|error| self.failed(&error))?;
        records.into_iter().for_each(|record| self.current.keep(record, place));
        self.current.last = Some(number);
        Ok(number)
    }

    /// Drops the records of every sequence up to `through`. `deletion` does the same in RocksDB.
    pub(super) fn truncate(&mut self, through: Sequence, deletion: WriteBatch) {
        for segment in self.full.iter_mut().chain([&mut self.current]) {
            segment
                .records
                .retain(|key, _| !matches!(key, JournalKey::Sequenced(it, _) if *it <= through));
        }
        self.truncations.writes.extend(deletion.writes);
    }

    /// Writes all records to RocksDB, without a flush.
    pub(super) fn drain(&mut self) -> Result<(), StorageError> {
        self.wait_for_flush()?;
        let mut batch = std::mem::take(&mut self.truncations);
        for segment in self.full.iter_mut().chain([&mut self.current]) {
            let moved = segment.move_into(&mut batch, self.log.reader());
            moved.map_err(|error| log_failed(self.storage.path(), &error))?;
        }
        if batch.writes.is_empty() {
            Ok(())
        } else {
            self.storage.write(batch, Durability::Buffered)
        }
    }

    /// Makes the log long enough for such a payload, and records its length durably, so that a cut is found out.
    pub(super) fn grow_for(&mut self, payload_bytes: usize) -> Result<(), StorageError> {
        let bytes = self.log.grow_for(payload_bytes).map_err(|error| self.failed(&error))?;
        self.record_length(bytes)
    }

    /// Goes on with a new, empty file of this layout.
    ///
    /// # Panics
    /// If this ring was written to.
    pub(super) fn replace_log(&mut self, layout: Layout) -> Result<(), StorageError> {
        assert!(self.full.is_empty() && self.current.last.is_none(), "the log holds no record");
        // The length goes first, because a log may be longer than recorded, but not shorter.
        self.record_length(NEW_BYTES)?;
        let replaced = self.log.replace(&self.storage.path().join(LOG_FILE), layout);
        replaced.map_err(|error| self.failed(&error))
    }

    fn record_length(&self, bytes: u64) -> Result<(), StorageError> {
        let mut batch = WriteBatch::default();
        batch.put(Table::Meta, KEY_LOG_BYTES, bytes.to_be_bytes());
        self.storage.write(batch, Durability::Buffered)?;
        self.storage.flush_table(Table::Meta)
    }

    /// Goes on in the first free segment, and retires others while that one fills.
    fn begin_segment(&mut self) -> Result<(), StorageError> {
        if !mistake("segment-reused-before-flush") {
            self.wait_for_flush()?;
        }
        self.full.push_back(std::mem::take(&mut self.current));
        let free = (0..SEGMENTS_MAX).find(|index| self.full.iter().all(|it| it.index != *index));
        self.current.index =
            free.ok_or_else(|| self.failed(&io::Error::other("no segment is free")))?;
        self.log.begin_segment(self.current.index);

        if mistake("emptiest-segment-retires") {
            self.full.make_contiguous().sort_by_key(Segment::bytes);
        }
        let is_spent = |segment: &&Segment| segment.bytes() <= self.log.segment_bytes() / REMAINDER;
        let is_full =
            self.full.len() as u64 + 1 == SEGMENTS_MAX && !mistake("full-ring-never-spills");
        let retiring = self.full.iter().take_while(is_spent).count().max(is_full.into());
        if retiring > 0 {
            let (storage, mut batch) =
                (Arc::clone(&self.storage), std::mem::take(&mut self.truncations));
            let (mut retired, read) =
                (Vec::from_iter(self.full.drain(..retiring)), self.log.reader());
            let started = (self.start)(Box::new(move || {
                let moved = retired.iter_mut().try_for_each(|it| it.move_into(&mut batch, &read));
                moved.map_err(|error| log_failed(storage.path(), &error))?;
                storage.write(batch, Durability::Synced)
            }));
            self.flushing = Some(started.map_err(|error| self.failed(&error))?);
        }
        Ok(())
    }

    fn wait_for_flush(&mut self) -> Result<(), StorageError> {
        self.flushing.take().map_or(Ok(()), |wait| wait())
    }

    fn failed(&self, error: &io::Error) -> StorageError {
        log_failed(self.storage.path(), error)
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        // Otherwise the directory would stay locked for a moment after the journal is gone. A failure loses nothing:
        // the log still holds what was not flushed.
        if let Err(error) = self.wait_for_flush() {
            tracing::warn!(%error, "the journal's last flush failed");
        }
    }
}

fn on_a_thread(flush: Flush) -> io::Result<Flush> {
    let thread = std::thread::Builder::new().name("journal-flush".to_owned()).spawn(flush)?;
    let panicked = |_| StorageError {
        operation: "flush",
        location: "the journal".to_owned(),
        reason: "its thread panicked".to_owned(),
    };
    Ok(Box::new(move || thread.join().map_err(panicked)?))
}
