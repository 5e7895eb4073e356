//! An in-memory Bloom filter that rules out keys which the store does not have.
//!
//! Every put first looks for its key. If keys are random, RocksDB asks the filters of a dozen files or more before it knows that
//! one is new, which takes longer than the rest of the put's execution. One Bloom filter over all keys answers at once.
//!
//! The filter gets each key before RocksDB does. It answers only after a thread has also added the keys that were there at the
//! start. That thread has to read their values too, so it begins only when lookups of new keys have cost about as much.
//! Removed keys stay in the filter until the next start. A filter that is too full saves less time, but is never wrong.

use super::families::{Database, table_handle};
use super::reclaiming::file_bytes;
use crate::planted::mistake;
use conclave_ledger::storage::{Write, WriteBatch};
use conclave_protocol::table::Table;
use fastbloom::AtomicBloomFilter;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};

/// With 16 MiB and four hashes, the false positive rate is one in 200 at ten million keys, and one in four at forty million.
const BITS: usize = 128 << 20;
const HASHES: u32 = 4;

/// The filter has so many parts, each allocated with its first key. Allocating all would take a quarter of a replica's start.
const SHARDS: usize = 1024;

/// Looking for a new key in RocksDB takes about as long as reading so many bytes of the store in order.
const BYTES_PER_MISS: u64 = 4 << 10;

/// The keys that the store of one ledger may have.
pub(super) struct KeyFilter {
    shared: Arc<KeyFilterState>,
    db: Arc<Database>,
    /// How often RocksDB was asked in vain, and at which count the older keys are read.
    misses: AtomicU64,
    misses_max: u64,
    reader: OnceLock<JoinHandle<()>>,
}

struct KeyFilterState {
    filter: ShardedFilter,
    /// Whether the filter also has the keys that were there at the start.
    is_complete: AtomicBool,
    is_dropped: AtomicBool,
}

struct ShardedFilter {
    hasher: RandomState,
    shards: Vec<OnceLock<AtomicBloomFilter>>,
}

impl KeyFilter {
    /// Begins with a ledger that was just opened, and that only this process writes.
    pub(super) fn of(db: &Arc<Database>) -> Self {
        let shared = KeyFilterState {
            filter: ShardedFilter::new(),
            is_complete: mistake("older-keys-unknown").into(),
            is_dropped: false.into(),
        };
        Self {
            shared: Arc::new(shared),
            db: Arc::clone(db),
            misses: AtomicU64::new(0),
            misses_max: file_bytes(db, Table::Store) / BYTES_PER_MISS,
            reader: OnceLock::new(),
        }
    }

    /// Notes the keys of a batch. Call this before anybody can read them.
    pub(super) fn add(&self, batch: &WriteBatch) {
        for write in batch.writes.iter().filter(|_| !mistake("written-keys-unknown")) {
            if let Write::Put(Table::Store, key, _) = write {
                self.shared.filter.insert(key.as_slice());
            }
        }
    }

    /// Whether the store certainly has no such key.
    pub(super) fn lacks(&self, key: &[u8]) -> bool {
        self.shared.is_complete.load(Ordering::Acquire) && !self.shared.filter.contains(key)
    }

    /// Notes that RocksDB was asked for a key that it does not have.
    pub(super) fn count_miss(&self) {
        if self.misses.fetch_add(1, Ordering::Relaxed) != self.misses_max {
            return;
        }
        let (shared, db) = (Arc::clone(&self.shared), Arc::clone(&self.db));
        match thread::Builder::new().name("keys".into()).spawn(move || shared.read_all(&db)) {
            Ok(thread) => drop(self.reader.set(thread)),
            Err(error) => {
                tracing::warn!(%error, "puts of new keys are slower until the next start")
            }
        }
    }
}

impl KeyFilterState {
    /// If a row cannot be read, the filter stays incomplete and lookups keep asking RocksDB, which reports the damage.
    fn read_all(&self, db: &Database) {
        let Ok(store) = table_handle(db, Table::Store) else { return };
        let mut options = super::options::range(None);
        options.fill_cache(false);
        let mut rows = db.raw_iterator_cf_opt(&store, options);
        rows.seek_to_first();
        while let Some(key) = rows.key() {
            if self.is_dropped.load(Ordering::Relaxed) {
                return;
            }
            self.filter.insert(key);
            rows.next();
        }
        self.is_complete.store(rows.status().is_ok(), Ordering::Release);
    }
}

/// The low bits of a key's hash choose its shard, and a shard places it by the high ones.
impl ShardedFilter {
    fn new() -> Self {
        Self { hasher: RandomState::new(), shards: (0..SHARDS).map(|_| OnceLock::new()).collect() }
    }

    fn insert(&self, key: &[u8]) {
        let hash = self.hasher.hash_one(key);
        let empty = || AtomicBloomFilter::with_num_bits(BITS / SHARDS).hashes(HASHES);
        self.shards[hash as usize % SHARDS].get_or_init(empty).insert_hash(hash);
    }

    fn contains(&self, key: &[u8]) -> bool {
        let hash = self.hasher.hash_one(key);
        self.shards[hash as usize % SHARDS].get().is_some_and(|it| it.contains_hash(hash))
    }
}

impl Drop for KeyFilter {
    /// The database stays locked for as long as the thread has it.
    fn drop(&mut self) {
        self.shared.is_dropped.store(true, Ordering::Relaxed);
        let _ = self.reader.take().map(JoinHandle::join);
    }
}

#[cfg(test)]
mod tests {
    use crate::planted::{assert_catches, killed};
    use crate::storage::{Kind, RocksStorage, SharedResources};
    use conclave_crypto::Digest;
    use conclave_ledger::storage::{Durability, Storage as _, TableReader as _, WriteBatch};
    use conclave_protocol::table::Table;
    use std::ops::Range;

    /// A single row waits in memory, and many go to RocksDB at once. The longer values lie in blob files.
    fn put(storage: &RocksStorage, numbers: Range<u32>) {
        let mut batch = WriteBatch::default();
        for number in numbers {
            batch.put(Table::Store, number.to_le_bytes(), vec![1; number as usize % 500]);
        }
        storage.write(batch, Durability::Buffered).expect("room");
    }

    fn has(storage: &RocksStorage, number: u32) -> bool {
        let (key, mut is_seen) = (number.to_le_bytes(), false);
        storage.inspect(Table::Store, &key, &mut |_| is_seen = true).expect("a read");
        assert_eq!(storage.get(Table::Store, &key).expect("a read").is_some(), is_seen);
        is_seen
    }

    fn has_exactly(storage: &RocksStorage, count: u32) -> Result<(), String> {
        let wrong = (0..2 * count).find(|number| has(storage, *number) != (*number < count));
        wrong.map_or(Ok(()), |number| Err(format!("key {number} of {count}")))
    }

    /// Looks for new keys until the filter answers.
    fn await_filter(storage: &RocksStorage) {
        while !storage.key_filter.as_ref().expect("a ledger").lacks(&u32::MAX.to_le_bytes()) {
            assert!(!has(storage, u32::MAX));
        }
    }

    #[test]
    fn a_filter_grows_with_its_keys_and_rules_out_others() {
        let filter = super::ShardedFilter::new();
        let allocated = || filter.shards.iter().filter_map(|it| it.get()).count();
        filter.insert(b"first");
        assert_eq!(allocated(), 1);
        let found = |keys: Range<u32>| keys.filter(|it| filter.contains(&it.to_le_bytes())).count();
        (0..100_000_u32).for_each(|it| filter.insert(&it.to_le_bytes()));
        assert_eq!((allocated(), found(0..100_000)), (super::SHARDS, 100_000));
        assert!(found(100_000..200_000) < 10);
    }

    #[test]
    fn no_key_is_taken_for_new_wherever_it_lay_when_the_process_was_killed() {
        assert_catches(&["older-keys-unknown", "written-keys-unknown"], || {
            let (directory, resources) =
                (tempfile::tempdir().expect("room"), SharedResources::default());
            let path = directory.path().join("ledger");
            let first = RocksStorage::create(Kind::Ledger, &path, &Digest::ZERO, &resources);
            let first = first.expect("room");
            put(&first, 0..2_000);
            first.flush().expect("room");
            put(&first, 2_000..3_000);
            first.sync().expect("room");

            let files = killed(&path);
            let again = RocksStorage::open(Kind::Ledger, files.path(), &Digest::ZERO, &resources);
            let again = again.expect("a ledger");
            put(&again, 3_000..4_000);
            has_exactly(&again, 4_000)?;
            await_filter(&again);
            put(&again, 4_000..5_000);
            put(&again, 5_000..5_001);
            has_exactly(&again, 5_001)
        });
    }
}
