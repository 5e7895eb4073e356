//! RocksDB's settings, and why each differs from RocksDB's own choice.

use super::Kind;
use crate::planted::mistake;
use conclave_config::home::node_config::NodeConfig;
use conclave_protocol::table::Table;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType,
    DBRecoveryMode, LogLevel, LruCacheOptions, Options, ReadOptions, WriteBufferManager,
    WriteOptions,
};
use std::path::Path;

/// One memtable of the journal: larger than a segment of its write-ahead log, which is flushed at once. Bytes.
const JOURNAL_BUFFER_BYTES: usize = 48 << 20;
/// One memtable of a busy ledger table. Bytes.
const LEDGER_BUFFER_BYTES: usize = 16 << 20;
/// Batches and rows of the changelog from this size on live in blob files, so that compactions do not copy them. Bytes.
const BODY_BLOB_BYTES_MIN: u64 = 1 << 10;
/// The same for values of the store. They are written at random places, so that compactions would copy each of them more
/// often the larger the state is. Bytes.
const VALUE_BLOB_BYTES_MIN: u64 = 256;
/// A compaction moves the live values out of this share of the store's blob files, the oldest. It is small because most
/// values are never overwritten, and moving them gains nothing.
const OLDEST_VALUE_FILES: f64 = 0.05;
/// Once this share of the oldest blob files is overwritten, they are compacted without waiting for further writes.
const OVERWRITTEN_VALUES: f64 = 0.5;
/// The share of the store's memtables that their Bloom filters take.
const MEMTABLE_FILTER: f64 = 0.005;
/// Up to this size the trie has one level below the flushed files, so that a compaction copies each node once. Bytes.
const TRIE_LEVEL_BYTES: u64 = 2 << 30;
/// The store's first level below the flushed files has at most so many bytes, and each further one so many times as much. With
/// random keys a compaction rewrites that whole level, and RocksDB's own 256 MiB and ten took twice the CPU time.
const STORE_LEVELS: (u64, f64) = (64 << 20, 4.0);
/// One table file: small, so that one compaction does not hold up the next for long. Bytes.
const TABLE_FILE_BYTES: u64 = 16 << 20;
/// Flushed files that one compaction merges into the level below. A compaction rewrites that level, so the fewer
/// compactions the better; filters make the files that wait for one cheap to read. The journal keeps RocksDB's own
/// number, because there a compaction mostly drops truncated records.
const LEVEL_ZERO_FILES: i32 = 16;
/// RocksDB compacts a table file early if, among this many consecutive entries (first number), at least this many are
/// deletions (second number), or if half of all its entries are.
const REMOVED_ROWS: (usize, usize) = (4096, 3072);
/// The version of RocksDB's table format. Every release reads this one. RocksDB's own choice rises over time, and then
/// the release before could not read the files of a new one.
const TABLE_FORMAT_VERSION: i32 = 7;
/// The fewest and the most files that an instance keeps open; the default keeps every file open for ever.
const OPEN_FILES: (u64, u64) = (256, 32_768);

/// The resources that the journal and the ledger of one process share: the block cache and the memory of unflushed
/// writes. Clones share them, too.
#[derive(Clone)]
pub struct SharedResources {
    cache: Cache,
    write_buffers: WriteBufferManager,
}

impl SharedResources {
    /// A block cache for both instances, with their indexes and filters, and the most memory that the unflushed writes
    /// of both may take together. Units: MiB, as in `node.toml`.
    #[must_use]
    pub fn new(block_cache_mb: u64, write_buffer_mb: u64) -> Self {
        let bytes = |mb: u64| usize::try_from(mb << 20).unwrap_or(usize::MAX);
        let mut cache = LruCacheOptions::default();
        cache.set_capacity(bytes(block_cache_mb));
        // By default a cache of this size has 64 shards, too small for what is kept in them.
        cache.set_num_shard_bits(2);
        let cache = Cache::new_lru_cache_opts(&cache);
        // Without stalls: a replica that is over budget flushes earlier, and never stops voting.
        let write_buffers =
            WriteBufferManager::new_write_buffer_manager(bytes(write_buffer_mb), false);
        Self { cache, write_buffers }
    }
}

impl Default for SharedResources {
    fn default() -> Self {
        Self::new(NodeConfig::BLOCK_CACHE_MB, NodeConfig::WRITE_BUFFER_MB)
    }
}

impl std::fmt::Debug for SharedResources {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedResources").finish_non_exhaustive()
    }
}

/// How an instance is opened, as far as RocksDB's settings differ by it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OpenMode {
    Create,
    Serve,
    Inspect,
    Salvage,
}

/// Settings of a whole instance that lies in this directory, or will.
pub(super) fn database(
    kind: Kind,
    how: OpenMode,
    resources: &SharedResources,
    directory: &Path,
) -> Options {
    let mut options = match kind {
        Kind::Ledger => chained_logs(),
        // RocksDB writes no log for it.
        Kind::Journal => Options::default(),
    };
    // The files that the journal flushes are read only at a start, and copying them through the page cache took a
    // twentieth of a loaded node's time. The ledger's files are read again soon, from the page cache if they fit there.
    let past_the_cache = kind == Kind::Journal && matches!(how, OpenMode::Create | OpenMode::Serve);
    options.set_use_direct_io_for_flush_and_compaction(
        past_the_cache && passes_the_page_cache(directory),
    );
    options.create_if_missing(how == OpenMode::Create);
    options.create_missing_column_families(how == OpenMode::Create);
    options.set_error_if_exists(how == OpenMode::Create);
    options.set_paranoid_checks(true);
    options.set_atomic_flush(kind == Kind::Ledger && !mistake("flush-not-atomic"));
    options.set_write_buffer_manager(&resources.write_buffers);
    options.set_wal_recovery_mode(recovery(kind, how));
    options.set_track_and_verify_wals_in_manifest(true);
    // A recycled log cannot tell a torn last record from a garbled one.
    options.set_recycle_log_file_num(0);
    // One flush and one compaction at a time: two cores carry the whole replica.
    options.set_max_background_jobs(2);
    options.set_max_file_opening_threads(1);
    options.set_max_open_files(open_files(kind, crate::process::open_files_max()));
    // Ranges, transfers and checkpoints read files in order, which the kernel speeds up only if it may read ahead.
    options.set_advise_random_on_open(false);
    // Flushes and compactions reach the disk in small steps, between which the journal's syncs go.
    options.set_bytes_per_sync(512 << 10);
    options.set_wal_bytes_per_sync(512 << 10);
    options.set_max_total_wal_size(8 * LEDGER_BUFFER_BYTES as u64);
    options.set_allow_concurrent_memtable_write(false);
    options.set_max_manifest_file_size(4 << 20);
    // RocksDB's own log: small, and only what an operator would act on.
    options.set_log_level(LogLevel::Warn);
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(1 << 20);
    // No periodic statistics: they only wake an idle process.
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options
}

/// How many files an instance keeps open, in a process that may open `limit`. A ledger has a file for each 16 MiB, and
/// a read takes ten times as long if its file has to be opened again.
fn open_files(kind: Kind, limit: u64) -> i32 {
    let (least, most) = OPEN_FILES;
    let files = match kind {
        Kind::Journal => least,
        Kind::Ledger => (limit / 2).clamp(least, most),
    };
    i32::try_from(files).expect("the most is far below 2^31")
}

/// Settings with which each write-ahead log records where the one before it ended.
///
/// Several logs may be unsynced when the power fails, and the newest may have reached the disk while the end of an
/// older one did not. Where the older one then ends between two records, only this shows that something is missing.
fn chained_logs() -> Options {
    setting("track_and_verify_wals=true")
}

/// Settings with which a file of the last level has to be ten minutes old before it is rewritten only to drop the old rows
/// that a view held. Under load the next compaction of the trie drops them sooner.
fn late_cleanup() -> Options {
    setting("bottommost_file_compaction_delay=600")
}

/// RocksDB's defaults with a setting for which the crate has no function.
fn setting(text: &str) -> Options {
    Options::default().get_options_from_string(text).expect("RocksDB knows this setting")
}

/// Whether files there can be written past the page cache; a file system in memory, say, has nothing else.
fn passes_the_page_cache(directory: &Path) -> bool {
    let probe = directory.join("direct-io-probe");
    let mut how = std::fs::OpenOptions::new();
    how.write(true).create(true).truncate(true);
    let opened = conclave_system::files::open_direct(&mut how, &probe).is_some();
    // It is empty, and where it could not be made there is none.
    let _ = std::fs::remove_file(&probe);
    opened
}

/// How RocksDB treats a damaged write-ahead log.
///
/// The journal's instance writes none: in one that is there, only an unfinished last record is tolerated. The ledger's
/// log is not synced with each write, so after a power loss it may end in a hole. It is cut there, and the missing
/// blocks are executed again from the journal. An inspection of a ledger reports such a hole instead.
fn recovery(kind: Kind, how: OpenMode) -> DBRecoveryMode {
    match (kind, how) {
        (Kind::Ledger, OpenMode::Create | OpenMode::Serve | OpenMode::Salvage) => {
            DBRecoveryMode::PointInTime
        }
        (Kind::Journal, _) | (Kind::Ledger, OpenMode::Inspect) => {
            DBRecoveryMode::TolerateCorruptedTailRecords
        }
    }
}

/// The column families of an instance with these tables: one per table, and `default` for the instance's own facts.
pub(super) fn column_families(
    tables: &[Table],
    resources: &SharedResources,
) -> Vec<ColumnFamilyDescriptor> {
    let facts = ColumnFamilyDescriptor::new(super::FACTS, column_family(None, resources));
    let tables = tables.iter().map(|table| {
        ColumnFamilyDescriptor::new(table.name(), column_family(Some(*table), resources))
    });
    std::iter::once(facts).chain(tables).collect()
}

/// Settings of one table, or of the instance's own facts.
pub(super) fn column_family(table: Option<Table>, resources: &SharedResources) -> Options {
    let mut options = if table == Some(Table::Trie) { late_cleanup() } else { Options::default() };
    let mut blocks = BlockBasedOptions::default();
    blocks.set_format_version(TABLE_FORMAT_VERSION);
    blocks.set_block_cache(&resources.cache);
    // Indexes and filters count against the cache, or they would grow with the ledger.
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    if table == Some(Table::Trie) {
        // Only nodes that exist are read, so the last level needs no filters. The others are small, and quicker whole.
        options.set_optimize_filters_for_hits(true);
    } else {
        // They are cut into blocks: whole ones are as large as a shard of the cache and would be read for each key.
        blocks.set_pin_top_level_index_and_filter(true);
        blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        blocks.set_partition_filters(true);
    }
    blocks.set_bloom_filter(10.0, false);
    blocks.set_optimize_filters_for_memory(true);
    options.set_block_based_table_factory(&blocks);
    options.set_compression_per_level(&compression(table));
    if table != Some(Table::Journal) {
        // A checkpoint writes the trie in order, so that few of its files overlap.
        let files =
            if table == Some(Table::Trie) { 3 * LEVEL_ZERO_FILES } else { LEVEL_ZERO_FILES };
        options.set_level_zero_file_num_compaction_trigger(files);
        // Writes slow down and stop only well above that, because agreement goes on and hands over further blocks.
        options.set_level_zero_slowdown_writes_trigger(5 * files / 2);
        options.set_level_zero_stop_writes_trigger(4 * files);
        // With two memtables, every write to the ledger would wait whenever one fills before the other is flushed.
        options.set_max_write_buffer_number(3);
    }
    options.set_target_file_size_base(TABLE_FILE_BYTES);
    options.set_write_buffer_size(match table {
        Some(Table::Journal) => JOURNAL_BUFFER_BYTES,
        // All of one checkpoint's rows fit: they are deleted before they are flushed.
        Some(Table::Dirty) => 2 * LEDGER_BUFFER_BYTES,
        Some(
            Table::Bodies
            | Table::Store
            | Table::Blocks
            | Table::Trie
            | Table::Staging
            | Table::Changelog,
        ) => LEDGER_BUFFER_BYTES,
        Some(
            Table::Meta
            | Table::Commits
            | Table::Checkpoints
            | Table::Sessions
            | Table::Registry
            | Table::Evidence
            | Table::Coordination,
        )
        | None => LEDGER_BUFFER_BYTES / 4,
    });
    if table == Some(Table::Store) {
        // Reading a range passes each removed row until a compaction drops it, and a queue that is kept in the store
        // removes every row that it ever held.
        options.add_compact_on_deletion_collector_factory(REMOVED_ROWS.0, REMOVED_ROWS.1, 0.5);
        options.set_max_bytes_for_level_base(STORE_LEVELS.0);
        options.set_max_bytes_for_level_multiplier(STORE_LEVELS.1);
        options.set_enable_blob_files(true);
        options.set_min_blob_size(VALUE_BLOB_BYTES_MIN);
        options.set_blob_file_size(TABLE_FILE_BYTES);
        options.set_enable_blob_gc(true);
        options.set_blob_gc_age_cutoff(OLDEST_VALUE_FILES);
        options.set_blob_gc_force_threshold(OVERWRITTEN_VALUES);
        // A key that is looked for is seldom in a memtable.
        options.set_memtable_whole_key_filtering(true);
        options.set_memtable_prefix_bloom_ratio(MEMTABLE_FILTER);
    }
    if table == Some(Table::Trie) {
        options.set_max_bytes_for_level_base(TRIE_LEVEL_BYTES);
    }
    if matches!(table, Some(Table::Bodies | Table::Changelog)) {
        options.set_enable_blob_files(true);
        options.set_min_blob_size(BODY_BLOB_BYTES_MIN);
        options.set_blob_file_size(64 << 20);
    }
    // A batch compresses well. The values of the store would be compressed one by one, and the changelog is bounded.
    if table == Some(Table::Bodies) {
        options.set_blob_compression_type(DBCompressionType::Lz4);
    }
    options
}

/// How the levels of a table are compressed, from the first on. Files of the first two are merged away soon. Nodes of
/// the trie are mostly hashes, and rows marked as changed are gone after one checkpoint.
fn compression(table: Option<Table>) -> [DBCompressionType; 7] {
    use DBCompressionType::{Lz4, None as Plain};
    match table {
        Some(Table::Trie | Table::Dirty | Table::Journal) => [Plain; 7],
        _ => [Plain, Plain, Lz4, Lz4, Lz4, Lz4, Lz4],
    }
}

/// How a batch is written.
pub(super) fn write(is_logged: bool) -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(!is_logged);
    options
}

/// How a range is read; `to` is exclusive.
pub(super) fn range(to: Option<&[u8]>) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_verify_checksums(true);
    if let Some(to) = to {
        options.set_iterate_upper_bound(to);
    }
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ledger_keeps_half_of_the_files_open_that_the_process_may() {
        let files = [100, 1_024, 20_000, u64::MAX].map(|limit| open_files(Kind::Ledger, limit));
        assert_eq!(files, [256, 512, 10_000, 32_768]);
        assert_eq!(open_files(Kind::Journal, u64::MAX), 256);
    }

    #[test]
    fn the_probe_for_direct_io_leaves_no_file_and_is_false_for_an_absent_directory() {
        let directory = tempfile::tempdir().expect("a directory");
        passes_the_page_cache(directory.path());
        assert_eq!(std::fs::read_dir(directory.path()).expect("the directory is there").count(), 0);
        assert!(!passes_the_page_cache(&directory.path().join("absent")));
    }
}
