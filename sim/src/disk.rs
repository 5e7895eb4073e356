//! The two disks of a simulated replica: a journal that is synced write by write, and a ledger that is not.
//!
//! A power failure takes what was not synced. Of the journal's writes under way a prefix survives, and the next one is
//! torn, which its checksum shows, so that it counts as never written. Of the ledger's batches a prefix survives
//! ([`MemoryStorage::crash`]). A journal counts as lost if it is garbled or missing, or ends before the number that the
//! ledger recorded, as it does for the real node.

use conclave_application::host;
use conclave_consensus::host::journals;
use conclave_engines::durability_gate::JournalWrite;
use conclave_engines::engine::{JournalKey, Record};
use conclave_engines::tendermint::record::{POSITION, Position};
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::state_trie;
use conclave_ledger::storage::{
    Durability, Entry, Snapshot, Storage, TableReader, Visitor, WriteBatch,
};
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Write numbers of a journal that replaces a lost one begin at the next multiple of two to this power, above all
/// numbers that the lost one could reach.
const LIFE_BITS: u32 = 40;

/// The key under which the ledger records the journal's number, in a table that is not replicated.
const RECORDED: &[u8] = b"simulated journal number";

/// The contents of the journal's disk.
#[derive(Clone, Debug)]
pub struct JournalDisk {
    records: BTreeMap<JournalKey, Vec<u8>>,
    /// Writes so far.
    number: u64,
    /// Whether the journal is missing or garbled, so that nothing in it counts.
    lost: bool,
}

impl JournalDisk {
    /// The journal that `conclave-node init` makes.
    #[must_use]
    pub fn initial(protocol: EngineKind) -> Self {
        Self::of(&journals::initial_records(protocol))
    }

    /// A new journal with these records.
    pub(crate) fn of(records: &[Record]) -> Self {
        let records = records.iter().map(|record| (record.key, record.bytes.clone())).collect();
        Self { records, number: 0, lost: false }
    }

    /// Makes a write durable.
    pub fn write(&mut self, write: JournalWrite) {
        self.number += 1;
        for record in write.records {
            self.records.insert(record.key, record.bytes);
        }
    }

    /// Drops the records of this sequence number and below.
    pub fn truncate(&mut self, through: Sequence) {
        let above = self.records.split_off(&JournalKey::Sequenced(through.next(), 0));
        self.records.retain(|slot, _| matches!(slot, JournalKey::Named(_)));
        self.records.extend(above);
    }

    /// The record with this key.
    #[must_use]
    pub fn record(&self, key: JournalKey) -> Option<&[u8]> {
        self.records.get(&key).map(Vec::as_slice)
    }

    /// The position in a journal of Tendermint.
    #[must_use]
    pub fn position(&self) -> Option<Position> {
        wire::decode(self.record(POSITION)?, wire::FRAME_BYTES_MAX).ok()
    }

    /// Marks the journal as garbled or missing.
    pub fn lose(&mut self) {
        self.lost = true;
    }

    /// Records on the disk.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether it holds no record.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The number of the last write.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the records that a process reads at its start.
    ///
    /// # Errors
    /// When the journal is lost or ends before the write that the ledger recorded.
    pub fn read(&self, recorded: u64) -> Result<Vec<(JournalKey, Vec<u8>)>, &'static str> {
        if self.lost {
            return Err("the journal is lost");
        }
        if self.number < recorded {
            return Err("the journal ends before what the ledger recorded");
        }
        Ok(self.records.clone().into_iter().collect())
    }

    /// Replaces a lost journal by one that holds only the record of a replica that has to rejoin.
    pub(crate) fn begin_again(&mut self, recorded: u64, marker: Record) {
        let number = ((recorded.max(self.number) >> LIFE_BITS) + 1) << LIFE_BITS;
        let records = BTreeMap::from([(marker.key, marker.bytes)]);
        *self = Self { records, number, lost: false };
    }
}

/// The ledger's disk: a [`MemoryStorage`] that can be full and that records the journal's number with each batch.
#[derive(Debug)]
pub struct LedgerDisk {
    memory: MemoryStorage,
    journal: Arc<AtomicU64>,
    recorded: AtomicU64,
    full: AtomicBool,
    /// Whether the next read of an application fails.
    unreadable: AtomicBool,
}

impl LedgerDisk {
    /// An empty disk. `journal` is the number of the last durable write to the journal beside it.
    #[must_use]
    pub fn new(journal: Arc<AtomicU64>) -> Self {
        Self::over(MemoryStorage::new(), journal)
    }

    fn over(memory: MemoryStorage, journal: Arc<AtomicU64>) -> Self {
        let recorded = memory.get(Table::Meta, RECORDED).ok().flatten();
        let recorded =
            recorded.and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_be_bytes);
        let (full, unreadable) = (AtomicBool::new(false), AtomicBool::new(false));
        Self { memory, journal, recorded: AtomicU64::new(recorded), full, unreadable }
    }

    /// A copy of this disk as it is.
    #[must_use]
    pub fn copy(&self) -> Self {
        self.beside(Arc::clone(&self.journal))
    }

    /// A copy of this disk beside another journal.
    pub(crate) fn beside(&self, journal: Arc<AtomicU64>) -> Self {
        Self::over(self.memory.copy(), journal)
    }

    /// The journal's number in the last batch.
    #[must_use]
    pub fn recorded(&self) -> u64 {
        self.recorded.load(Ordering::Relaxed)
    }

    /// Batches that a power loss may take.
    #[must_use]
    pub fn unsynced(&self) -> usize {
        self.memory.unsynced()
    }

    /// Simulates a power failure: of the batches that were not synced the first `keep` survive.
    pub fn crash(&self, keep: usize) {
        self.memory.crash(keep);
        let recorded = self.memory.get(Table::Meta, RECORDED).ok().flatten();
        let recorded =
            recorded.and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_be_bytes);
        self.recorded.store(recorded, Ordering::Relaxed);
    }

    /// Lets `writes` more writes succeed and the next one fail, so that the process dies there.
    pub(crate) fn fail_after(&self, writes: u64) {
        self.memory.fail_at(self.memory.writes() + writes);
    }

    /// Lets the next read of an application fail.
    pub(crate) fn fail_application_read(&self) {
        self.unreadable.store(true, Ordering::Relaxed);
    }

    /// Lets all further reads and writes succeed.
    pub(crate) fn fail_never(&self) {
        self.unreadable.store(false, Ordering::Relaxed);
        self.memory.fail_at(u64::MAX);
    }

    /// The height of the highest block.
    #[must_use]
    pub fn height(&self) -> Sequence {
        let last = self.memory.last(Table::Blocks, None).ok().flatten();
        let height = last.and_then(|(key, _)| key.get(..8)?.try_into().ok());
        Sequence(height.map_or(0, u64::from_be_bytes))
    }

    /// The height of the highest block, and the proof that it was decided.
    pub(crate) fn last_proof(&self) -> (Sequence, Vec<u8>) {
        let height = self.height();
        let proof = self.memory.get(Table::Commits, &height.0.to_be_bytes()).ok().flatten();
        (height, proof.unwrap_or_default())
    }

    /// Sets whether the disk is full.
    pub(crate) fn set_full(&self, full: bool) {
        self.full.store(full, Ordering::Relaxed);
    }

    /// Changes one bit of a value in the store, unnoticed by any checksum. Returns whether there was a value.
    pub(crate) fn flip_a_bit(&self, choice: u64) -> bool {
        let Ok(rows) = self.memory.scan(Table::Store, b"", None, 64) else { return false };
        if rows.is_empty() {
            return false;
        }
        let (key, mut value) = rows[choice as usize % rows.len()].clone();
        let Some(last) = value.last_mut() else { return false };
        *last ^= 1;
        let mut batch = WriteBatch::default();
        batch.put(Table::Store, key, value);
        self.memory.write(batch, Durability::Synced).is_ok()
    }

    /// Whether a row has another value than the state trie says.
    pub(crate) fn differs_from_trie(&self) -> bool {
        let differences = self.memory.snapshot().and_then(|now| state_trie::differences(&*now));
        differences.is_ok_and(|rows| !rows.is_empty())
    }

    fn room(&self, operation: &'static str) -> Result<(), StorageError> {
        if self.full.load(Ordering::Relaxed) {
            let (location, reason) = ("the ledger".to_owned(), "no space left".to_owned());
            return Err(StorageError { operation, location, reason });
        }
        Ok(())
    }
}

impl TableReader for LedgerDisk {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        if host::is_running() && self.unreadable.swap(false, Ordering::Relaxed) {
            let (location, reason) = ("the ledger".to_owned(), "a bad sector".to_owned());
            return Err(StorageError { operation: "read", location, reason });
        }
        self.memory.get(table, key)
    }

    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        self.memory.visit(table, from, to, visitor)
    }
}

impl Storage for LedgerDisk {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        self.memory.snapshot()
    }

    fn last(&self, table: Table, below: Option<&[u8]>) -> Result<Option<Entry>, StorageError> {
        self.memory.last(table, below)
    }

    fn write(&self, mut batch: WriteBatch, durability: Durability) -> Result<(), StorageError> {
        self.room("write")?;
        let number = self.journal.load(Ordering::Relaxed);
        if number != self.recorded() {
            batch.put(Table::Meta, RECORDED, number.to_be_bytes());
        }
        self.memory.write(batch, durability)?;
        self.recorded.store(number, Ordering::Relaxed);
        Ok(())
    }

    fn sync(&self) -> Result<(), StorageError> {
        self.room("sync")?;
        self.memory.sync()
    }

    /// A real ledger changes its mode with the load.
    fn syncs_by_flushing(&self) -> bool {
        !self.memory.syncs().is_multiple_of(3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_engines::durability_gate::WriteNumber;

    fn write(key: JournalKey) -> JournalWrite {
        let record = Record { key, bytes: vec![1], lazy: false };
        JournalWrite { number: WriteNumber(1), records: vec![record] }
    }

    #[test]
    fn a_journal_that_ends_before_what_the_ledger_recorded_is_lost() {
        let mut journal = JournalDisk::initial(EngineKind::Pbft);
        journal.write(write(JournalKey::Named(1)));
        assert!(journal.read(1).is_ok());
        assert!(journal.read(2).is_err());
        journal.begin_again(2, write(JournalKey::Named(1)).records.remove(0));
        assert!(journal.read(2).is_ok() && journal.number() > 2);
        journal.lose();
        assert!(journal.read(0).is_err());
    }

    #[test]
    fn truncation_keeps_named_records_and_those_above_its_sequence() {
        let mut journal = JournalDisk::initial(EngineKind::Pbft);
        let before = journal.len();
        for n in 1..=5 {
            journal.write(write(JournalKey::Sequenced(Sequence(n), 0)));
        }
        journal.truncate(Sequence(3));
        assert_eq!(journal.len(), before + 2);
    }

    #[test]
    fn the_ledger_records_the_journals_number_and_forgets_it_with_the_batch() {
        let number = Arc::new(AtomicU64::new(7));
        let disk = LedgerDisk::new(Arc::clone(&number));
        let batch = |key: &str| {
            let mut batch = WriteBatch::default();
            batch.put(Table::Store, key, "value");
            batch
        };
        disk.write(batch("a"), Durability::Synced).unwrap();
        number.store(8, Ordering::Relaxed);
        disk.write(batch("b"), Durability::Buffered).unwrap();
        assert_eq!(disk.recorded(), 8);
        disk.crash(0);
        assert_eq!(disk.recorded(), 7);
        disk.set_full(true);
        assert!(disk.write(batch("c"), Durability::Buffered).is_err());
        disk.set_full(false);
        assert!(disk.flip_a_bit(3));
    }
}
