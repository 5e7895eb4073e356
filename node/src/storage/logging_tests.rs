//! Kills and power losses after each step of a ledger that turns its log off and on.

use super::logging::BULK_BYTES;
use super::*;
use crate::planted::{assert_catches, killed};
use conclave_crypto::Digest;
use conclave_protocol::version::ClusterVersion;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};

#[derive(Clone, Copy, Debug)]
enum Step {
    Block(usize),
    SyncedBlock(usize),
    Sync,
    Idle,
    RaiseFormat,
}

/// The steps, each with whether the log is off afterwards.
const SCRIPT: [(Step, bool); 18] = {
    use Step::{Block, Idle, RaiseFormat, Sync, SyncedBlock};
    const SMALL: usize = 20_000;
    // It fills the memtable of one table, which RocksDB flushes at the next write.
    const HUGE: usize = 5 << 20;
    [
        (SyncedBlock(SMALL), false),
        (Block(SMALL), false),
        (Block(BULK_BYTES), true),
        (Sync, true),
        (Block(HUGE), true),
        (Block(SMALL), true),
        (SyncedBlock(SMALL), true),
        (Block(1), true),
        (Sync, false),
        (Block(SMALL), false),
        (Block(BULK_BYTES), true),
        (RaiseFormat, true),
        (Block(SMALL), true),
        (Idle, true),
        (Block(1), true),
        (Idle, true),
        (Idle, false),
        (Block(SMALL), false),
    ]
};

/// From this block on, the blocks also fill a table that is created while the log is off.
const LATER: usize = 3;

fn block(height: usize, bytes: usize) -> WriteBatch {
    let mut batch = WriteBatch::default();
    batch.put(Table::Commits, height.to_be_bytes(), vec![7; bytes]);
    batch.put(
        if height < LATER { Table::Store } else { Table::Changelog },
        height.to_be_bytes(),
        [],
    );
    batch
}

/// The number of blocks in a ledger, if they are whole and without a gap.
fn whole_blocks(path: &Path) -> Option<usize> {
    let ledger =
        RocksStorage::open(Kind::Ledger, path, &Digest::ZERO, &SharedResources::default()).ok()?;
    let keys = |table| {
        ledger.scan(table, b"", None, 100).expect("it can be read").into_iter().map(|row| row.0)
    };
    let heights = (0..keys(Table::Commits).len()).map(usize::to_be_bytes);
    let rows = keys(Table::Store).chain(keys(Table::Changelog));
    (keys(Table::Commits).eq(heights.clone()) && rows.eq(heights.clone())).then_some(heights.len())
}

fn log_lengths(path: &Path) -> BTreeMap<OsString, u64> {
    let files = fs::read_dir(path).expect("a directory").flatten();
    let logs = files.filter(|file| file.path().extension().is_some_and(|it| it == "log"));
    logs.filter_map(|log| Some((log.file_name(), log.metadata().ok()?.len()))).collect()
}

fn wait_for_flushes(ledger: &RocksStorage) {
    let unflushed = |table: &Handle<'_>| {
        ledger.db.property_int_value_cf(table, "rocksdb.num-immutable-mem-table")
    };
    while ledger
        .handles()
        .expect("it has tables")
        .iter()
        .any(|table| unflushed(table) != Ok(Some(0)))
    {
        std::thread::yield_now();
    }
}

fn crash_after_each_step() -> Result<(), String> {
    let directory = tempfile::tempdir().expect("room");
    let path = &directory.path().join("ledger");
    let ledger =
        RocksStorage::create(Kind::Ledger, path, &Digest::ZERO, &SharedResources::default())
            .expect("room");
    let (mut written, mut durable, mut synced_logs) = (0, 0, BTreeMap::new());
    for (index, (step, is_off)) in SCRIPT.into_iter().enumerate() {
        match step {
            Step::Block(bytes) => ledger.write(block(written, bytes), Durability::Buffered),
            Step::SyncedBlock(bytes) => ledger.write(block(written, bytes), Durability::Synced),
            Step::Sync => ledger.sync(),
            Step::Idle => ledger.resume_log_if_idle(),
            Step::RaiseFormat => ledger.raise_format(ClusterVersion::GOVERNED),
        }
        .expect("room");
        assert_eq!(ledger.syncs_by_flushing(), is_off, "step {index}");
        wait_for_flushes(&ledger);
        written += usize::from(matches!(step, Step::Block(_) | Step::SyncedBlock(_)));
        if !matches!((step, is_off), (Step::Block(_), _) | (Step::Idle, true)) {
            (durable, synced_logs) = (written, log_lengths(path));
        }
        let (kill, power_loss) = (killed(path), killed(path));
        for name in log_lengths(power_loss.path()).keys() {
            let log = File::options().write(true).open(power_loss.path().join(name));
            log.and_then(|log| log.set_len(synced_logs.get(name).copied().unwrap_or(0)))
                .expect("our own file");
        }
        let found = [kill, power_loss].map(|crashed| whole_blocks(crashed.path()));
        if found.iter().any(|blocks| *blocks < Some(durable)) {
            return Err(format!(
                "after step {index} a kill and a power loss leave {found:?} of {durable} durable blocks"
            ));
        }
    }
    Ok(())
}

#[test]
fn every_crash_leaves_whole_blocks_and_all_that_were_synced() {
    let mistakes = ["flush-not-atomic", "log-resumes-without-flush", "sync-without-flush"];
    assert_catches(&mistakes, crash_after_each_step);
}
