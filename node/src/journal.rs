//! The journal: an engine's records, numbered writes, one sync each.
//!
//! | table     | key                            | value                                        |
//! |-----------|--------------------------------|----------------------------------------------|
//! | `journal` | `00`                           | number of the last write, u64 big endian     |
//! | `journal` | `00 01`                        | highest truncated sequence, u64 big endian   |
//! | `journal` | `00 02`                        | the number at a clean stop, u64 big endian, until the next start |
//! | `journal` | `01`, name (1)                 | the record in [`JournalKey::Named`]                |
//! | `journal` | `02`, sequence (8 BE), part (1)| the record in [`JournalKey::Sequenced`]            |
//! | `meta`    | `log`                          | the random id of its write-ahead log, 8 bytes|
//! | `meta`    | `log_bytes`                    | that log's least length, u64 big endian; optional |
//!
//! The number lies in the records' own table and changes with each write, in the same batch. It counts for the
//! journal's whole life, unlike the [`WriteNumber`]s, which name the writes of one process. The ledger records the last
//! durable one, so that a journal that lost writes is found out.
//!
//! A write becomes durable in the file [`LOG_FILE`] beside RocksDB's own (the `log` module says why). One record of
//! this file is one write: for each journal record the key's length (1), the key, the value's length (4, LE) and the
//! value. RocksDB gets only the records that outlive their segment of this file (`ring`).
//!
//! A journal can also lie in any other [`Storage`], such as a simulated disk. Then it has no log of its own, and each
//! write is one synced batch.

#[cfg(test)]
mod crash_tests;
mod disk;
mod encoding;
mod inspect;
mod log;
mod ring;
mod set_aside;
mod thread;

pub use disk::JournalDisk;
pub(crate) use inspect::{Inspected, inspect};
pub use log::Layout;
pub(crate) use set_aside::{remove_surplus, set_aside};
pub(crate) use thread::JournalHelp;
pub use thread::{JournalMetrics, JournalThread};

use crate::storage::{Kind, Layered, OpenError, RocksStorage, SharedResources, StorageCause};
use conclave_crypto::digest::Digest;
use conclave_engines::durability_gate::{JournalWrite, WriteNumber};
use conclave_engines::engine::{JournalKey, Record};
use conclave_ledger::storage::{Durability, Storage, TableReader, WriteBatch};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use encoding::{
    KEY_CLOSED, KEY_END, KEY_LOG, KEY_LOG_BYTES, KEY_NAMED, KEY_NUMBER, KEY_TRUNCATED, batch,
    decode_key, decode_payload, encode_key, payload_bytes,
};
use log::{ExpectedLog, Format, Log, Replay};
use rand::RngExt as _;
use ring::Ring;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The write-ahead log's name in the journal's directory.
pub const LOG_FILE: &str = crate::storage::place::LOG_FILE;

/// A journal makes fewer writes than 2 to this power: at 10,000 a second that takes 13 years.
const LIFE_BITS: u32 = 42;

/// Records read at once while loading.
const LOAD_STEP: usize = 256;

/// The records of a journal, in the order of their keys.
pub type Records = Vec<(JournalKey, Vec<u8>)>;

/// Why a journal cannot be used.
#[derive(Debug, Clone, thiserror::Error)]
pub enum JournalError {
    /// The journal cannot be opened; [`JournalError::lost`] tells whether a Rejoin is due.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The journal holds fewer writes than the ledger has seen durable: it was cut or rolled back.
    #[error("the journal ends at write {found}, and the ledger has seen write {recorded}")]
    Cut {
        /// The number it ends at.
        found: u64,
        /// The number the ledger recorded.
        recorded: u64,
    },
    /// A key or number in the journal is not of this format.
    #[error("the journal holds data that this build does not write: {0}")]
    Malformed(String),
    /// The journal was opened, and then the storage failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl JournalError {
    /// The message for a replica that has run before. The advice of [`OpenError::Missing`] to create a journal is left
    /// out: it is for new replicas.
    pub(crate) fn without_advice(&self) -> String {
        if let JournalError::Open(OpenError::Missing { path, .. }) = self {
            return format!("there is no journal at {}", path.display());
        }
        self.to_string()
    }

    /// Whether the journal cannot be trusted any more: the replica may vote again only after its ordered Rejoin. The
    /// operator has to resolve the other errors.
    #[must_use]
    pub fn lost(&self) -> bool {
        match self {
            JournalError::Cut { .. } | JournalError::Malformed(_) => true,
            JournalError::Open(error) => {
                matches!(error, OpenError::Missing { .. } | OpenError::Corrupt { .. })
            }
            JournalError::Storage(error) => StorageCause::of(&error.reason) == StorageCause::Damage,
        }
    }
}

/// Work that has to succeed between a write's sync and its report.
type BeforeReport = Box<dyn FnOnce() -> Result<(), StorageError> + Send + Sync>;

/// A replica's journal.
///
/// Invariant: every record that a [`Journal::write`] reported is on the disk.
pub struct Journal {
    storage: Arc<dyn Storage>,
    /// `None` in another storage than RocksDB.
    ring: Option<Ring>,
    durable: Arc<AtomicU64>,
    number: u64,
    truncated: Sequence,
    /// The last truncation by this process, where the next one starts.
    swept: Sequence,
    /// A write failed or has not ended: then dropping the journal writes nothing more.
    failed: bool,
    /// The write that was found damaged when this was opened.
    damaged: Option<u64>,
    /// The work for the next write of this record.
    before_report: Option<(JournalKey, BeforeReport)>,
}

impl std::fmt::Debug for Journal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Journal")
            .field("number", &self.number)
            .field("truncated", &self.truncated)
            .finish_non_exhaustive()
    }
}

impl Journal {
    /// Creates a journal that starts with these records; atomic, and durable on return.
    ///
    /// `number` is the number it starts from: 0 for a new replica, and [`Self::next_life`] of the
    /// ledger's [`RocksStorage::recorded_journal_number`] for one that lost its journal.
    ///
    /// # Errors
    /// [`OpenError::Exists`] where there is one, [`OpenError::Io`] where the disk refuses.
    pub fn create(
        path: &Path,
        cluster: &Digest,
        resources: &SharedResources,
        layout: Layout,
        number: u64,
        records: &[Record],
    ) -> Result<Self, JournalError> {
        Self::create_with(path, cluster, resources, (layout, log::SEGMENT_BYTES), number, records)
    }

    fn create_with(
        path: &Path,
        cluster: &Digest,
        resources: &SharedResources,
        (layout, segment_bytes): (Layout, u64),
        number: u64,
        records: &[Record],
    ) -> Result<Self, JournalError> {
        let id: [u8; 8] = rand::rng().random();
        let storage =
            RocksStorage::create_with(Kind::Journal, path, cluster, resources, |storage| {
                let file = storage.path().join(LOG_FILE);
                Log::create(&file, id, Format { layout, segment_bytes })
                    .map_err(|error| log_failed(&file, &error))?;
                let mut batch = batch(number, records.to_vec());
                batch.put(Table::Meta, KEY_LOG, id);
                batch.put(Table::Meta, KEY_LOG_BYTES, log::NEW_BYTES.to_be_bytes());
                storage.write(batch, Durability::Synced)
            })?;
        Self::with_log(storage, path, number)
    }

    /// Returns the first number of the journal that replaces a lost one, of which the ledger had recorded the write
    /// `recorded`. It is so much higher that a copy of the lost journal, should one come back, counts as cut once the
    /// ledger has recorded a write of the new one.
    #[must_use]
    pub fn next_life(recorded: u64) -> u64 {
        ((recorded >> LIFE_BITS) + 1) << LIFE_BITS
    }

    /// Opens the journal of a replica; never creates one.
    ///
    /// `recorded` is the ledger's [`RocksStorage::recorded_journal_number`].
    ///
    /// # Errors
    /// A [`JournalError`]; where it is [`JournalError::lost`] the replica has to rejoin.
    pub fn open(
        path: &Path,
        cluster: &Digest,
        resources: &SharedResources,
        recorded: u64,
    ) -> Result<Self, JournalError> {
        inspect::refuse_if_lost(path, cluster, resources, recorded)?;
        let storage = RocksStorage::open(Kind::Journal, path, cluster, resources)?;
        Self::with_log(storage, path, recorded)
    }

    /// Opens a journal that lies in any storage, a simulated one included.
    ///
    /// # Errors
    /// [`JournalError::Cut`] when it ends before the write `recorded`.
    pub fn over(storage: Arc<dyn Storage>, recorded: u64) -> Result<Self, JournalError> {
        let number = number_of(&*storage)?;
        if number < recorded {
            return Err(JournalError::Cut { found: number, recorded });
        }
        let truncated = truncated_of(&*storage)?;
        let durable = Arc::new(AtomicU64::new(number));
        Ok(Self {
            storage,
            ring: None,
            durable,
            number,
            truncated,
            swept: Sequence(0),
            failed: false,
            damaged: None,
            before_report: None,
        })
    }

    fn with_log(storage: RocksStorage, path: &Path, recorded: u64) -> Result<Self, JournalError> {
        let expected = expected_log(&storage)?;
        let (file, refused) = (path.join(LOG_FILE), |error| log_refused(path, &error));
        let Replay { writes, damaged, format, is_reusable } =
            Replay::read(&file, expected).map_err(refused)?;
        if damaged.is_some() {
            // The files stay as they are, so that every later start finds the same damage.
            return Self::in_memory(storage, writes, damaged, recorded);
        }
        let log = Log::open(&file, expected.id, format).map_err(refused)?;
        let storage = Arc::new(storage);
        if !writes.is_empty() {
            replay(&*storage, writes)?;
            // The log starts over, so what it held has to be durable without it.
            storage.flush()?;
        }
        let mut journal = Self::over(Arc::<RocksStorage>::clone(&storage), recorded)?;
        let is_recorded = expected.bytes == Some(log.bytes());
        let mut ring = Ring::new(log, storage);
        if !is_reusable {
            tracing::warn!(path = %file.display(), "the journal's log has damage in parts that are not needed, or a torn write; a new file takes its place");
            ring.replace_log(format.layout)?;
        } else if !is_recorded {
            // An earlier release wrote the log, or the process ended while the log grew.
            ring.grow_for(0)?;
        }
        // Only now is it safe for a later start to depend on the log again.
        if expected.is_closed {
            let mut opening = WriteBatch::default();
            opening.delete(Table::Journal, KEY_CLOSED);
            journal.storage.write(opening, Durability::Synced)?;
        }
        journal.ring = Some(ring);
        Ok(journal)
    }

    /// A journal for reading, which has the writes of its log only in memory.
    fn in_memory(
        storage: RocksStorage,
        writes: Vec<(u64, Vec<u8>)>,
        damaged: Option<u64>,
        recorded: u64,
    ) -> Result<Self, JournalError> {
        let storage = Layered::over(storage);
        replay(&storage, writes)?;
        let mut journal = Self::over(Arc::new(storage), recorded)?;
        journal.damaged = damaged;
        Ok(journal)
    }

    /// The number of the write after the last intact one, if it may have been reported as durable and is damaged or
    /// unreadable. Only a journal of the [stamped](Layout::Stamped) layout can tell a damaged write from one that a power
    /// failure tore. Such a journal can only be read.
    #[must_use]
    pub fn damaged(&self) -> Option<u64> {
        self.damaged
    }

    /// Changes to the [stamped](Layout::Stamped) layout. The journal must not have been written since it was opened.
    pub(crate) fn use_stamps(&mut self) -> Result<(), StorageError> {
        let ring = self.ring.as_mut().filter(|ring| ring.log.layout() != Layout::Stamped);
        ring.map_or(Ok(()), |ring| ring.replace_log(Layout::Stamped))
    }

    /// The number of the last write.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Goes on with a higher number, in one write with these records. The journal must not have been written since it was opened.
    pub(crate) fn renumber(
        &mut self,
        number: u64,
        records: Vec<Record>,
    ) -> Result<(), StorageError> {
        assert!(number > self.number, "numbers only rise");
        self.storage.write(batch(number, records), Durability::Synced)?;
        self.number = number;
        self.durable.store(number, Ordering::Release);
        Ok(())
    }

    /// Does this work when the record with this key is next written, after the sync and before the report.
    pub(crate) fn before_reporting(&mut self, key: JournalKey, work: BeforeReport) {
        self.before_report = Some((key, work));
    }

    /// The RocksDB instance that holds it; `None` for a journal in another storage.
    pub(crate) fn instance(&self) -> Option<Arc<RocksStorage>> {
        self.ring.as_ref().map(|ring| Arc::clone(ring.storage()))
    }

    /// Returns every record in the order of keys: the named ones, then by sequence and part.
    ///
    /// # Errors
    /// When the storage fails or holds a key that is none of ours.
    pub fn load(&mut self) -> Result<Records, JournalError> {
        self.drain()?;
        let mut records = Vec::new();
        let mut from = vec![KEY_NAMED];
        loop {
            let entries = self.storage.scan(Table::Journal, &from, Some(KEY_END), LOAD_STEP)?;
            let full = entries.len() == LOAD_STEP;
            for (key, bytes) in entries {
                records.push((decode_key(&key)?, bytes));
                from = key;
            }
            if !full {
                return Ok(records);
            }
            // The least key above the last one read.
            from.push(0);
        }
    }

    /// Makes these writes durable together, with one sync, and reports the last one's number at the moment it is safe
    /// to act on it. Without writes nothing is reported.
    ///
    /// # Errors
    /// When the storage fails. The process has to stop then: what the disk holds is unknown, and
    /// writing again could vote twice.
    pub fn write(
        &mut self,
        writes: Vec<JournalWrite>,
        report: impl FnOnce(WriteNumber),
    ) -> Result<(), StorageError> {
        let Some(last) = writes.last().map(|write| write.number) else { return Ok(()) };
        if let Some(number) = self.damaged {
            let (location, reason) =
                ("the journal".to_owned(), format!("write {number} is damaged"));
            return Err(StorageError { operation: "write", location, reason });
        }
        // Cleared when this write has succeeded.
        self.failed = true;
        self.number += 1;
        let records: Vec<_> = writes.into_iter().flat_map(|write| write.records).collect();
        let due = self.before_report.take_if(|(key, _)| records.iter().any(|it| it.key == *key));
        match &mut self.ring {
            Some(ring) => self.number = ring.write(self.number, records)?,
            None => self.storage.write(batch(self.number, records), Durability::Synced)?,
        }
        self.durable.store(self.number, Ordering::Release);
        due.map_or(Ok(()), |(_, work)| work())?;
        report(last);
        self.failed = false;
        Ok(())
    }

    /// Whether one sync of the log makes these writes durable, without any other work.
    fn takes_at_once(&self, writes: &[JournalWrite]) -> bool {
        let bytes = payload_bytes(writes.iter().flat_map(|write| &write.records));
        self.ring.as_ref().is_some_and(|ring| ring.takes_at_once(bytes))
    }

    /// Writes to the storage the records that only the log has.
    fn drain(&mut self) -> Result<(), StorageError> {
        self.ring.as_mut().map_or(Ok(()), Ring::drain).inspect_err(|_| self.failed = true)
    }

    /// Moves all records to the storage, and notes there that the log has nothing more.
    fn close(&mut self) -> Result<(), StorageError> {
        self.drain()?;
        if self.ring.is_none() {
            return Ok(());
        }
        // In the records' own table it cannot become durable before them.
        let mut closing = WriteBatch::default();
        closing.put(Table::Journal, KEY_CLOSED, self.number.to_be_bytes());
        self.storage.write(closing, Durability::Buffered)
    }

    /// Drops the records of every sequence up to and including `through`.
    ///
    /// Not synced by itself: losing it costs the next start some reading and nothing else.
    ///
    /// # Errors
    /// When the storage fails; the process has to stop then.
    pub fn truncate(&mut self, through: Sequence) -> Result<(), StorageError> {
        if through <= self.truncated {
            return Ok(());
        }
        // The range begins at the last truncation, because ranges that do not overlap stay cheap to merge. The first
        // range of a process begins at zero and removes records that came late to an earlier process.
        let from = encode_key(JournalKey::Sequenced(self.swept, 0));
        let to = encode_key(JournalKey::Sequenced(through.next(), 0));
        let mut deletion = WriteBatch::default();
        deletion.delete_range(Table::Journal, from, to);
        deletion.put(Table::Journal, KEY_TRUNCATED, through.0.to_be_bytes());
        match &mut self.ring {
            Some(ring) => ring.truncate(through, deletion),
            None => self.storage.write(deletion, Durability::Buffered)?,
        }
        self.truncated = through;
        self.swept = through;
        Ok(())
    }

    /// The number of the last write that is on the disk, kept current: what the ledger records.
    #[must_use]
    pub fn durable_number(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.durable)
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        if self.failed {
            return;
        }
        // A failure loses nothing, because the log has the records.
        if let Err(error) = self.close() {
            tracing::warn!(%error, "the journal's last records did not reach its storage");
        }
    }
}

/// Returns the height up to which a journal dropped its records, because the ledger held these blocks durably.
///
/// For inspection without a node; 0 if nothing was dropped. If the journal's process was killed the height can be too
/// low, but it is never too high.
///
/// # Errors
/// A [`JournalError`], when there is none or it is in use.
pub fn truncated(path: &Path, resources: &SharedResources) -> Result<Sequence, JournalError> {
    let (storage, _) = RocksStorage::open_read_only(Kind::Journal, path, resources)?;
    truncated_of(&storage)
}

fn replay(storage: &dyn Storage, writes: Vec<(u64, Vec<u8>)>) -> Result<(), JournalError> {
    for (number, payload) in writes {
        storage.write(decode_payload(number, &payload)?, Durability::Buffered)?;
    }
    Ok(())
}

fn number_of(storage: &dyn Storage) -> Result<u64, JournalError> {
    Ok(stored_u64(storage, Table::Journal, KEY_NUMBER)?.unwrap_or(0))
}

fn truncated_of(storage: &dyn Storage) -> Result<Sequence, JournalError> {
    Ok(Sequence(stored_u64(storage, Table::Journal, KEY_TRUNCATED)?.unwrap_or(0)))
}

fn stored_u64(
    storage: &dyn Storage,
    table: Table,
    key: &[u8],
) -> Result<Option<u64>, JournalError> {
    let Some(bytes) = storage.get(table, key)? else { return Ok(None) };
    <[u8; 8]>::try_from(bytes.as_slice())
        .map(|bytes| Some(u64::from_be_bytes(bytes)))
        .map_err(|_| JournalError::Malformed("a number that is not 8 bytes".to_owned()))
}

fn expected_log(storage: &RocksStorage) -> Result<ExpectedLog, JournalError> {
    let id = storage.get(Table::Meta, KEY_LOG)?;
    let id = id.and_then(|id| <[u8; 8]>::try_from(id.as_slice()).ok());
    let id = id.ok_or_else(|| JournalError::Malformed("no id of its log".to_owned()))?;
    let bytes = stored_u64(storage, Table::Meta, KEY_LOG_BYTES)?;
    let flushed = number_of(storage)?;
    let is_closed = stored_u64(storage, Table::Journal, KEY_CLOSED)? == Some(flushed);
    Ok(ExpectedLog { id, flushed, bytes, is_closed })
}

/// Turns an error in reading the log into that of the journal at `path`.
fn log_refused(path: &Path, error: &std::io::Error) -> JournalError {
    let (kind, path, reason) = (Kind::Journal.name(), path.to_owned(), error.to_string());
    let what = error.kind();
    JournalError::Open(if what == ErrorKind::NotFound || what == ErrorKind::InvalidData {
        OpenError::Corrupt { kind, path, reason: format!("{LOG_FILE}: {reason}") }
    } else if what == ErrorKind::Unsupported {
        OpenError::NewerFormat { kind, path, found: reason }
    } else {
        OpenError::Io { kind, path, reason }
    })
}

fn log_failed(path: &Path, error: &std::io::Error) -> StorageError {
    StorageError {
        operation: "write of the journal's log",
        location: path.display().to_string(),
        reason: error.to_string(),
    }
}
