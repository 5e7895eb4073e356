//! Gives the disk space of deleted rows back, on a thread of its own.
//!
//! RocksDB frees a row only when a compaction passes it, and a blob file only when all its rows are freed. Blocks are
//! written in the order of their heights, so no compaction would ever pass the pruned ones.

use super::families::{Database, table_handle};
use conclave_protocol::table::Table;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The most ranges that wait. Further ones are dropped; a later range of the same table covers them.
const WAITING_MAX: usize = 256;

/// The time between two looks at the ranges that wait and at the tables of the state.
const PAUSE: Duration = Duration::from_secs(1);

/// The tables in which overwritten rows pile up.
const OVERWRITTEN: [Table; 3] = [Table::Store, Table::Sessions, Table::Trie];

/// One of these tables is compacted whole when it has grown to twice its last compacted size and this much more. Bytes.
const SLACK_BYTES: u64 = 32 << 20;

/// A larger table is left to RocksDB, whose own slack is small beside it. Bytes.
const COMPACTED_BYTES_MAX: u64 = 2 << 30;

/// A range of deleted rows.
struct Deleted {
    table: Table,
    from: Vec<u8>,
    to: Vec<u8>,
    /// RocksDB's sequence number after the deletion.
    sequence: u64,
}

/// The running thread. Dropping it ends all background work of the database.
pub(super) struct Reclaimer {
    db: Arc<Database>,
    running: Option<(SyncSender<Deleted>, JoinHandle<()>)>,
}

impl Reclaimer {
    pub(super) fn start(db: Arc<Database>) -> Self {
        let (sender, receiver) = sync_channel(WAITING_MAX);
        let own = Arc::clone(&db);
        let thread =
            thread::Builder::new().name("reclaim".into()).spawn(move || run(&own, &receiver));
        let thread = thread.inspect_err(|error| {
            tracing::warn!(%error, "the space of pruned blocks cannot be freed until the next start");
        });
        Self { db, running: thread.ok().map(|thread| (sender, thread)) }
    }

    /// Queues a range whose deletion has been written.
    pub(super) fn push(&self, table: Table, from: &[u8], to: &[u8]) {
        let Some((sender, _)) = &self.running else { return };
        let sequence = self.db.latest_sequence_number();
        let _ = sender.try_send(Deleted { table, from: from.to_vec(), to: to.to_vec(), sequence });
    }
}

impl Drop for Reclaimer {
    fn drop(&mut self) {
        let Some((sender, thread)) = self.running.take() else { return };
        drop(sender);
        // A compaction may take minutes, and the database stays locked for as long as the thread has it.
        self.db.cancel_all_background_work(false);
        let _ = thread.join();
    }
}

fn run(db: &Database, queue: &Receiver<Deleted>) {
    let mut waiting: Vec<Deleted> = Vec::new();
    let mut compacted = [0; OVERWRITTEN.len()];
    loop {
        match queue.recv_timeout(PAUSE) {
            Ok(deleted) if waiting.len() < WAITING_MAX => waiting.push(deleted),
            Ok(_) | Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        // A compaction keeps every row that an older view of the database can still see, such as a state that is served.
        let oldest = db.property_int_value("rocksdb.oldest-snapshot-sequence").ok().flatten();
        let oldest = oldest.filter(|oldest| *oldest > 0).unwrap_or(u64::MAX);
        for Deleted { table, from, to, .. } in waiting.extract_if(.., |it| it.sequence <= oldest) {
            compact(db, table, Some(&from), Some(&to));
        }
        for (table, compacted) in OVERWRITTEN.into_iter().zip(&mut compacted) {
            if (2 * *compacted + SLACK_BYTES..COMPACTED_BYTES_MAX).contains(&file_bytes(db, table))
            {
                compact(db, table, None, None);
                *compacted = file_bytes(db, table);
            }
        }
    }
}

/// A compaction that fails makes RocksDB refuse the next write, which reports the cause.
fn compact(db: &Database, table: Table, from: Option<&[u8]>, to: Option<&[u8]>) {
    if let Ok(handle) = table_handle(db, table) {
        db.compact_range_cf(&handle, from, to);
    }
}

/// The size of a table's files.
pub(super) fn file_bytes(db: &Database, table: Table) -> u64 {
    let Ok(handle) = table_handle(db, table) else { return 0 };
    let size = |property: &str| db.property_int_value_cf(&handle, property).ok().flatten();
    ["rocksdb.live-sst-files-size", "rocksdb.live-blob-file-size"]
        .into_iter()
        .filter_map(size)
        .sum()
}
