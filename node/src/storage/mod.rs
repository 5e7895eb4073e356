//! The storage on RocksDB: the journal, whose writes are durable one by one, and the ledger.
//!
//! Both are directories of one RocksDB instance each and share a block cache and the memory of unflushed writes
//! ([`SharedResources`]). They are two instances because a sync of one must not carry the other's bytes to the disk: a
//! vote waits for the journal alone. The ledger's batches, the small ones many at once (`write_buffer`), go into
//! RocksDB's own log and reach the disk when that is synced, except under bulk load (`logging`).
//! The journal has a log of its own ([`crate::journal`]) and uses none of RocksDB's, so that a durable write through
//! this module is a flush.
//!
//! | column family     | journal             | ledger                                      |
//! |-------------------|---------------------|---------------------------------------------|
//! | `default`         | facts (below)       | facts, `journal_number` and `journal_life` (u64 big endian), `journal_nonce` (32), `replica` (32, a public key) |
//! | [`Table::name`]   | `meta`, `journal`   | all other tables, and a `meta` of its own   |
//!
//! A ledger of cluster version 1 lacks the column families of version 2 ([`Kind::later_tables`]). They are created by the first
//! write to them, and read as empty until then.
//!
//! | fact      | bytes                                               |
//! |-----------|-----------------------------------------------------|
//! | `kind`    | `journal` or `ledger`                               |
//! | `format`  | u32 big endian, [`FORMAT`], or from [`CONSENTED_FORMAT`] to [`NEWEST_FORMAT`] |
//! | `cluster` | 32, the cluster id                                  |
//!
//! A new instance is filled in another directory (`place`), so that a directory either holds a whole instance or none.
//! Opening never creates one: a journal that is missing means a disk that was lost, and a replica that made itself a
//! fresh one could vote twice.
//!
//! `journal_number` is the number of the last journal write that was durable when a ledger batch was
//! written. A journal that later knows fewer writes than its ledger has been cut or rolled back. `journal_life` is the highest
//! number with which a journal of this replica began, and `journal_nonce` the nonce of the newest one that asked to rejoin
//! (`server/journal_choice.rs`). `replica` is the key of
//! the replica that wrote the ledger, so that a copy of another replica's ledger says nothing of this one's journal. In
//! ledgers of earlier releases it is missing until their replica starts.

#[cfg(target_os = "macos")]
const _: () = assert!(
    option_env!("CXXFLAGS_aarch64_apple_darwin").is_some()
        && option_env!("CXXFLAGS_x86_64_apple_darwin").is_some(),
    "on macOS, build conclave-node in a checkout: only its .cargo/config.toml makes RocksDB's syncs durable"
);

mod cause;
mod disk;
mod families;
mod key_filter;
mod layered;
mod lengths;
mod logging;
#[cfg(test)]
mod logging_tests;
mod open;
mod options;
mod pinned;
pub(crate) mod place;
#[cfg(test)]
mod power_loss_tests;
mod presence;
mod reclaiming;
pub(crate) mod replacement;
mod snapshot;
mod write_buffer;

pub(crate) use cause::StorageCause;
pub use disk::LedgerDisk;
pub(crate) use disk::{does_not_answer, free_bytes};
pub(crate) use layered::Layered;
pub use open::{OpenError, holder};
pub use options::SharedResources;

use conclave_crypto::cpu_time::Purpose;
use conclave_crypto::{Digest, PublicKey};
use conclave_ledger::storage::{
    Durability, Entry, Snapshot, Storage, TableReader, Visitor, Write, WriteBatch,
};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::version::ClusterVersion;
use families::{Database, Families, Handle, existing_handle, facts_handle, table_handle};
use key_filter::KeyFilter;
use logging::Logging;
use parking_lot::{Mutex, RwLock};
use reclaiming::Reclaimer;
use rocksdb::DBRawIteratorWithThreadMode;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use write_buffer::WriteBuffer;

/// The format with which both instances are created, and which every release reads.
pub const FORMAT: u32 = 1;

/// The format of both instances once their operator has consented to cluster version 2. Only the number differs: it makes
/// earlier releases refuse data in which they would take a switch for damage.
pub const CONSENTED_FORMAT: u32 = conclave_ledger::blocks::CONSENTED_FORMAT;

/// The format of both instances once their operator has consented to the newest cluster version.
pub const NEWEST_FORMAT: u32 = conclave_ledger::blocks::NEWEST_FORMAT;

/// The column family of an instance's own facts.
const FACTS: &str = rocksdb::DEFAULT_COLUMN_FAMILY_NAME;
const FACT_KIND: &[u8] = b"kind";
/// The most that RocksDB adds to a record of a batch: its kind, its table and two lengths. Bytes.
const RECORD_BYTES: usize = 16;
const FACT_FORMAT: &[u8] = b"format";
const FACT_CLUSTER: &[u8] = b"cluster";
const FACT_JOURNAL_NUMBER: &[u8] = b"journal_number";
const FACT_JOURNAL_LIFE: &[u8] = b"journal_life";
const FACT_JOURNAL_NONCE: &[u8] = b"journal_nonce";
const FACT_REPLICA: &[u8] = b"replica";

/// One of a replica's two instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Votes and certificates; synced.
    Journal,
    /// Blocks and state; what a power failure takes from them comes again from the journal or from peers.
    Ledger,
}

impl Kind {
    /// The instance's name in its facts and in messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Kind::Journal => "journal",
            Kind::Ledger => "ledger",
        }
    }

    /// The tables that it holds from its creation on.
    #[must_use]
    pub const fn tables(self) -> &'static [Table] {
        match self {
            Kind::Journal => &[Table::Meta, Table::Journal],
            Kind::Ledger => &[
                Table::Meta,
                Table::Blocks,
                Table::Bodies,
                Table::Commits,
                Table::Checkpoints,
                Table::Store,
                Table::Sessions,
                Table::Registry,
                Table::Trie,
                Table::Dirty,
                Table::Staging,
                Table::Evidence,
            ],
        }
    }

    /// The tables that it holds once they have been written.
    #[must_use]
    pub const fn later_tables(self) -> &'static [Table] {
        match self {
            Kind::Journal => &[],
            Kind::Ledger => &[Table::Coordination, Table::Changelog],
        }
    }

    /// The instance's directory below a node's data directory.
    #[must_use]
    pub fn directory(self, data: &Path) -> PathBuf {
        data.join(self.name())
    }
}

/// One RocksDB instance.
///
/// Invariant: at most one process has it open for writing.
pub struct RocksStorage {
    db: Arc<Database>,
    kind: Kind,
    resources: SharedResources,
    path: PathBuf,
    /// Its lock file when it was opened, unless it is only read.
    lock: presence::Identity,
    /// The journal's log when it was first checked.
    log: OnceLock<presence::Identity>,
    journal_number: OnceLock<Arc<AtomicU64>>,
    disk: LedgerDisk,
    /// Small writes that wait. `None` in the journal, which keeps its own, and where nothing is written.
    behind: Option<RwLock<WriteBuffer>>,
    /// `None` where `behind` is.
    key_filter: Option<KeyFilter>,
    logging: Logging,
    /// Held by a flush and by the creation of a table, so that no flush leaves out a new table.
    tables: Mutex<()>,
    /// The first write that failed: none is tried after it.
    broken: OnceLock<StorageError>,
    opened: Instant,
    /// Starts when the first rows are to be reclaimed.
    reclaimer: OnceLock<Reclaimer>,
    /// Whether the instance is not in its place yet. A crash then discards all of it, so its writes need no log.
    is_draft: bool,
    /// The files that `db` reads, if another process writes the instance. They are dropped after it.
    pinned: Option<pinned::PinnedFiles>,
}

impl std::fmt::Debug for RocksStorage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RocksStorage")
            .field("kind", &self.kind)
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl RocksStorage {
    /// Whether the ledger needs what is left of its disk.
    pub(crate) fn is_nearly_full(&self) -> bool {
        disk::is_nearly_full(&self.path)
    }

    fn over(
        db: Database,
        kind: Kind,
        path: PathBuf,
        resources: &SharedResources,
        writable: bool,
    ) -> Self {
        let behind = (writable && kind == Kind::Ledger).then(RwLock::default);
        let (db, broken) = (Arc::new(db), OnceLock::new());
        let key_filter = behind.is_some().then(|| KeyFilter::of(&db));
        let opened = Instant::now();
        let disk = LedgerDisk::default();
        let reclaimer = OnceLock::new();
        Self {
            db,
            kind,
            resources: resources.clone(),
            lock: presence::identity(&path.join(presence::LOCK)).filter(|_| writable),
            log: OnceLock::new(),
            path,
            journal_number: OnceLock::new(),
            disk,
            behind,
            key_filter,
            logging: Logging::default(),
            tables: Mutex::default(),
            broken,
            opened,
            reclaimer,
            is_draft: false,
            pinned: None,
        }
    }

    /// The kind of this instance.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Its directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Makes each batch from now on record this number as well, which is that of the last durable journal write.
    ///
    /// Called for a ledger, before it is shared.
    pub fn record_journal_number(&mut self, number: Arc<AtomicU64>) {
        self.journal_number = number.into();
    }

    /// As [`Self::record_journal_number`] for a ledger that is in use. The present number is durable on return.
    pub(crate) fn bind_journal(&self, number: Arc<AtomicU64>) -> Result<(), StorageError> {
        assert!(self.journal_number.set(number).is_ok(), "a run has one journal");
        self.write(WriteBatch::default(), Durability::Synced)
    }

    /// Records durably that a journal begins with this number.
    pub(crate) fn record_journal_life(&self, first: u64) -> Result<(), StorageError> {
        let mut native = rocksdb::WriteBatch::default();
        native.put(FACT_JOURNAL_LIFE, first.to_be_bytes());
        self.put(native)?;
        self.sync()
    }

    /// The number that [`Self::record_journal_life`] recorded last; 0 if none.
    pub(crate) fn recorded_journal_life(&self) -> Result<u64, StorageError> {
        self.number(FACT_JOURNAL_LIFE)
    }

    /// Records the nonce of a new journal. It is durable with that journal's life.
    pub(crate) fn record_journal_nonce(&self, nonce: Digest) -> Result<(), StorageError> {
        let mut native = rocksdb::WriteBatch::default();
        native.put(FACT_JOURNAL_NONCE, nonce.as_bytes());
        self.put(native)
    }

    /// The nonce that [`Self::record_journal_nonce`] recorded last.
    pub(crate) fn recorded_journal_nonce(&self) -> Result<Option<Digest>, StorageError> {
        let value = self.db.get(FACT_JOURNAL_NONCE).map_err(|e| self.failed("read", &e))?;
        Ok(value.and_then(|it| it.try_into().ok()).map(Digest::from_bytes))
    }

    /// Lets `disk` know of every write from now on. Called before the storage is shared.
    pub fn watch(&mut self, disk: LedgerDisk) {
        self.disk = disk;
    }

    /// The journal number that the last batch recorded; 0 where none did.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn recorded_journal_number(&self) -> Result<u64, StorageError> {
        self.drain_buffer()?;
        self.number(FACT_JOURNAL_NUMBER)
    }

    fn number(&self, fact: &[u8]) -> Result<u64, StorageError> {
        let value = self.db.get(fact).map_err(|e| self.failed("read", &e))?;
        let Some(value) = value else { return Ok(0) };
        let bytes = <[u8; 8]>::try_from(value.as_slice()).map_err(|_| StorageError {
            operation: "read",
            location: self.path.display().to_string(),
            reason: "the recorded journal number is not 8 bytes".to_owned(),
        })?;
        Ok(u64::from_be_bytes(bytes))
    }

    /// Whether another replica than the one with this key wrote this ledger.
    ///
    /// # Errors
    /// When the storage fails.
    pub(crate) fn is_copied(&self, replica: &PublicKey) -> Result<bool, StorageError> {
        let writer = self.db.get(FACT_REPLICA).map_err(|e| self.failed("read", &e))?;
        Ok(writer.is_some_and(|writer| writer != replica.as_bytes()))
    }

    /// Takes over the facts of the instance that this one is to replace: its format, its replica and its journal's number.
    pub(crate) fn copy_facts(&self, old: &Self) -> Result<(), StorageError> {
        old.drain_buffer()?;
        let mut native = rocksdb::WriteBatch::default();
        for fact in old.db.iterator(rocksdb::IteratorMode::Start) {
            let (name, value) = fact.map_err(|e| old.failed("read", &e))?;
            native.put(name, value);
        }
        self.put(native)
    }

    /// Records that the replica with this key writes this ledger from now on.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn record_replica(&self, replica: &PublicKey) -> Result<(), StorageError> {
        let mut native = rocksdb::WriteBatch::default();
        native.put(FACT_REPLICA, replica.as_bytes());
        self.put(native)
    }

    /// Raises the format, durably, so that releases without this cluster version refuse the instance.
    ///
    /// # Errors
    /// When the storage fails.
    pub(crate) fn raise_format(&self, version: ClusterVersion) -> Result<(), StorageError> {
        let format = conclave_ledger::blocks::format_of(version).to_be_bytes();
        let found = self.db.get(FACT_FORMAT).map_err(|e| self.failed("read", &e))?;
        if found.is_some_and(|found| found[..] >= format[..]) {
            return Ok(());
        }
        let mut native = rocksdb::WriteBatch::default();
        native.put(FACT_FORMAT, format);
        self.put(native)?;
        self.flush()
    }

    /// Moves everything into table files and syncs them: the last act of a graceful stop, after
    /// which opening replays no log.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn flush(&self) -> Result<(), StorageError> {
        self.drain_buffer()?;
        self.flush_memtables()
    }

    fn flush_memtables(&self) -> Result<(), StorageError> {
        self.check_place()?;
        let _tables = self.tables.lock();
        let handles = self.handles()?;
        let (handles, options) = (Vec::from_iter(&handles), rocksdb::FlushOptions::default());
        self.attempt("flush", || self.db.flush_cfs_opt(&handles, &options))
    }

    /// Ends a bulk load if nothing was written since the last call, so that a kill does not take its last blocks, and
    /// other processes see them.
    pub(crate) fn resume_log_if_idle(&self) -> Result<(), StorageError> {
        if !self.logging.is_off() {
            return Ok(());
        }
        self.drain_buffer()?;
        self.disk.write(true, || self.logging.resume_if_idle(|| self.flush_memtables()))
    }

    /// Moves one table of the journal into a table file and syncs it.
    ///
    /// # Errors
    /// When the storage fails.
    pub(crate) fn flush_table(&self, table: Table) -> Result<(), StorageError> {
        assert_eq!(self.kind, Kind::Journal, "a ledger flushes all tables together");
        self.check_place()?;
        self.db.flush_cf(&table_handle(&self.db, table)?).map_err(|e| self.failed("flush", &e))
    }

    /// Memory and disk in use, for metrics.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn usage(&self) -> Result<StorageUsage, StorageError> {
        let mut usage = StorageUsage::default();
        for handle in self.handles()? {
            for (property, total) in [
                ("rocksdb.cur-size-all-mem-tables", &mut usage.memtable_bytes),
                ("rocksdb.live-sst-files-size", &mut usage.table_file_bytes),
                ("rocksdb.live-blob-file-size", &mut usage.blob_file_bytes),
            ] {
                let value = self.db.property_int_value_cf(&handle, property);
                *total += value.map_err(|e| self.failed("inspection", &e))?.unwrap_or(0);
            }
        }
        Ok(usage)
    }

    /// Every column family that exists.
    fn handles(&self) -> Result<Vec<Handle<'_>>, StorageError> {
        let mut handles = vec![facts_handle(&self.db)?];
        for table in self.kind.tables().iter().chain(self.kind.later_tables()) {
            handles.extend(existing_handle(&self.db, *table)?);
        }
        Ok(handles)
    }

    /// Creates the later tables in which this batch is the first to put a row. Only the ledger's owner writes them.
    fn create_tables(&self, batch: &WriteBatch) -> Result<(), StorageError> {
        for table in self.kind.later_tables() {
            let fills = |write: &Write| matches!(write, Write::Put(into, ..) if into == table);
            if self.db.cf_handle(table.name()).is_none() && batch.writes.iter().any(fills) {
                let options = options::column_family(Some(*table), &self.resources);
                let _tables = self.tables.lock();
                let created = self.db.create_cf(table.name(), &options);
                created.map_err(|e| self.failed("creation of a table", &e))?;
            }
        }
        Ok(())
    }

    /// Writes the buffered changes to RocksDB. Readers wait meanwhile, so that they find each key in one place or the
    /// other.
    fn drain_buffer(&self) -> Result<(), StorageError> {
        let Some(behind) = &self.behind else { return Ok(()) };
        if behind.read().is_empty() {
            return Ok(());
        }
        self.drain_locked(&mut behind.write())
    }

    fn drain_locked(&self, behind: &mut WriteBuffer) -> Result<(), StorageError> {
        if behind.is_empty() {
            return Ok(());
        }
        let mut native = rocksdb::WriteBatch::default();
        let mut families = Families::of(&self.db);
        for (table, key, value) in behind.iter() {
            families.change(&mut native, table, key, value)?;
        }
        self.put(native)?;
        behind.clear();
        Ok(())
    }

    fn put_batch(&self, batch: &WriteBatch) -> Result<(), StorageError> {
        // Reserves room for the whole batch: if it had to grow, the values of large blocks would be copied once more.
        let bytes: usize = batch.writes.iter().map(|write| write.bytes() + RECORD_BYTES).sum();
        let mut native = rocksdb::WriteBatch::with_capacity_bytes(bytes + 4 * RECORD_BYTES);
        let mut families = Families::of(&self.db);
        for write in &batch.writes {
            match write {
                Write::Put(table, key, value) => {
                    families.change(&mut native, *table, key, Some(value))?;
                }
                Write::Delete(table, key) => families.change(&mut native, *table, key, None)?,
                // RocksDB refuses a range that ends before it starts; it holds no key.
                Write::DeleteRange(_, from, to) if from >= to => {}
                Write::DeleteRange(table, from, to) => {
                    if let Some(handle) = families.get(*table)? {
                        native.delete_range_cf(handle, from, to);
                    }
                }
            }
        }
        self.put(native)
    }

    fn put(&self, mut native: rocksdb::WriteBatch) -> Result<(), StorageError> {
        let _time = Purpose::Storage.begin_long();
        if let Some(number) = self.journal_number.get() {
            native.put(FACT_JOURNAL_NUMBER, number.load(Ordering::Acquire).to_be_bytes());
        }
        let bytes = native.size_in_bytes();
        let write = |is_logged| {
            self.attempt("write", || self.db.write_opt(native, &options::write(is_logged)))
        };
        self.disk.write(false, || {
            if self.may_log() { self.logging.write(bytes, write) } else { write(false) }
        })
    }

    /// The journal has a log of its own, and a draft needs none.
    fn may_log(&self) -> bool {
        self.kind == Kind::Ledger && !self.is_draft
    }

    /// Changes the files, unless an earlier change has failed.
    fn attempt(
        &self,
        operation: &'static str,
        change: impl FnOnce() -> Result<(), rocksdb::Error>,
    ) -> Result<(), StorageError> {
        if let Some(error) = self.broken.get() {
            return Err(error.clone());
        }
        change().map_err(|error| self.broken.get_or_init(|| self.failed(operation, &error)).clone())
    }

    fn failed(&self, operation: &'static str, error: &rocksdb::Error) -> StorageError {
        StorageError {
            operation,
            location: self.path.display().to_string(),
            reason: error.to_string(),
        }
    }
}

/// Memory and disk space that an instance takes. Bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StorageUsage {
    /// Unflushed writes, in memory.
    pub memtable_bytes: u64,
    /// Table files.
    pub table_file_bytes: u64,
    /// Blob files, which hold batch bodies and large values.
    pub blob_file_bytes: u64,
}

impl TableReader for RocksStorage {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        let mut found = None;
        self.inspect(table, key, &mut |value| found = Some(value.to_vec()))?;
        Ok(found)
    }

    fn inspect(
        &self,
        table: Table,
        key: &[u8],
        look: &mut dyn FnMut(&[u8]),
    ) -> Result<(), StorageError> {
        let _time = Purpose::Storage.begin();
        let key_filter = self.key_filter.as_ref().filter(|_| table == Table::Store);
        if key_filter.is_some_and(|filter| filter.lacks(key)) {
            return Ok(());
        }
        if let Some(behind) = &self.behind
            && let Some(value) = behind.read().get(table, key)
        {
            value.as_deref().into_iter().for_each(look);
            return Ok(());
        }
        let Some(handle) = existing_handle(&self.db, table)? else { return Ok(()) };
        match self.db.get_pinned_cf(&handle, key).map_err(|e| self.failed("read", &e))? {
            Some(value) => look(&value),
            None => key_filter.into_iter().for_each(KeyFilter::count_miss),
        }
        Ok(())
    }

    fn visit(
        &self,
        table: Table,
        from: &[u8],
        to: Option<&[u8]>,
        visitor: Visitor<'_>,
    ) -> Result<(), StorageError> {
        let _time = Purpose::Storage.begin();
        self.drain_buffer()?;
        let Some(handle) = existing_handle(&self.db, table)? else { return Ok(()) };
        let iterator = self.db.raw_iterator_cf_opt(&handle, options::range(to));
        visit_entries(iterator, table, from, to, visitor)
    }
}

impl Storage for RocksStorage {
    fn clock_ns(&self) -> u64 {
        u64::try_from(self.opened.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn approximate_bytes(&self, table: Table) -> u64 {
        reclaiming::file_bytes(&self.db, table)
    }

    fn free_bytes(&self) -> u64 {
        disk::free_bytes(&self.path).unwrap_or(u64::MAX)
    }

    fn reclaim(&self, table: Table, from: &[u8], to: &[u8]) {
        self.reclaimer.get_or_init(|| Reclaimer::start(Arc::clone(&self.db))).push(table, from, to);
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StorageError> {
        self.drain_buffer()?;
        Ok(Arc::new(snapshot::RocksSnapshot::new(Arc::clone(&self.db))))
    }

    fn last(&self, table: Table, below: Option<&[u8]>) -> Result<Option<Entry>, StorageError> {
        let _time = Purpose::Storage.begin();
        self.drain_buffer()?;
        let Some(handle) = existing_handle(&self.db, table)? else { return Ok(None) };
        let mut iterator = self.db.raw_iterator_cf_opt(&handle, options::range(None));
        match below {
            None => iterator.seek_to_last(),
            Some(below) => {
                iterator.seek_for_prev(below);
                // RocksDB looks at or below the key; this trait's end is exclusive.
                if iterator.key() == Some(below) {
                    iterator.prev();
                }
            }
        }
        iterator.status().map_err(|e| self.failed("read", &e))?;
        Ok(iterator.item().map(|(key, value)| (key.to_vec(), value.to_vec())))
    }

    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), StorageError> {
        self.create_tables(&batch)?;
        self.key_filter.iter().for_each(|filter| filter.add(&batch));
        if let Some(behind) = &self.behind
            && WriteBuffer::takes(&batch, durability)
        {
            let mut behind = behind.write();
            return if behind.add(batch) { self.drain_locked(&mut behind) } else { Ok(()) };
        }
        // The buffered writes go first, so that no write can be there without an earlier one.
        self.drain_buffer()?;
        self.put_batch(&batch)?;
        // A write with RocksDB's own sync would hold up all other writers meanwhile.
        if durability == Durability::Synced { self.sync() } else { Ok(()) }
    }

    fn sync(&self) -> Result<(), StorageError> {
        let _time = Purpose::Storage.begin_long();
        self.drain_buffer()?;
        match self.kind {
            Kind::Journal => self.flush(),
            Kind::Ledger => {
                let sync_log = || self.attempt("sync", || self.db.flush_wal(true));
                self.disk.write(true, || self.logging.sync(sync_log, || self.flush_memtables()))
            }
        }
    }

    fn syncs_by_flushing(&self) -> bool {
        self.logging.is_off()
    }
}

impl Drop for RocksStorage {
    fn drop(&mut self) {
        if self.check_place().is_err() {
            // It stays open until the process ends; see `presence`.
            std::mem::forget(Arc::clone(&self.db));
        }
        // A failure loses nothing, because the journal or peers have these batches. One that was reported before is not reported
        // again.
        if self.broken.get().is_none()
            && let Err(error) = self.drain_buffer()
        {
            tracing::warn!(%error, "the last blocks did not reach the ledger; the next start brings them");
        }
    }
}

fn visit_entries(
    mut iterator: DBRawIteratorWithThreadMode<'_, Database>,
    table: Table,
    from: &[u8],
    to: Option<&[u8]>,
    visitor: Visitor<'_>,
) -> Result<(), StorageError> {
    if to.is_some_and(|to| from >= to) {
        return Ok(());
    }
    iterator.seek(from);
    while let Some((key, value)) = iterator.item() {
        if visitor(key, value).is_break() {
            return Ok(());
        }
        iterator.next();
    }
    iterator.status().map_err(|error| StorageError {
        operation: "scan",
        location: table.name().to_owned(),
        reason: error.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_storage_refuses_every_operation_after_a_failed_write() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("ledger");
        let (cluster, resources) = (Digest::ZERO, SharedResources::default());
        let storage = RocksStorage::create(Kind::Ledger, &path, &cluster, &resources)
            .expect("a new directory");
        let put = |value: &[u8]| {
            let mut batch = WriteBatch::default();
            batch.put(Table::Store, b"k", value);
            batch
        };
        storage
            .write(put(b"waits"), Durability::Buffered)
            .expect("a buffered write only waits in memory");
        let full =
            StorageError { operation: "write", location: "a disk".into(), reason: "full".into() };
        storage.broken.set(full).expect("no write has failed before");
        let reason = |result: Result<(), StorageError>| result.map_err(|error| error.reason);
        assert_eq!(reason(storage.sync()), Err("full".to_owned()));
        assert_eq!(reason(storage.write(put(b"s"), Durability::Synced)), Err("full".to_owned()));
        assert_eq!(reason(storage.snapshot().map(drop)), Err("full".to_owned()));
        drop(storage);
        let again = RocksStorage::open(Kind::Ledger, &path, &cluster, &resources)
            .expect("the ledger is there");
        assert_eq!(again.get(Table::Store, b"k").expect("the ledger can be read"), None);
    }
}
