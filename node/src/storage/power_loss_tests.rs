//! A power loss can leave a ledger's newest write-ahead log on the disk, but not the end of an older one.

use super::families::Database;
use super::options::{self, OpenMode};
use super::{Kind, OpenError, RocksStorage, SharedResources};
use conclave_crypto::Digest;
use conclave_ledger::storage::{TableReader as _, WriteBatch};
use conclave_protocol::table::Table;
use rocksdb::ColumnFamilyDescriptor;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

const WRITES: u64 = 300;

/// The log in which each write ended, and the log's length then.
type Ends = Vec<(PathBuf, u64)>;

fn newest_log(ledger: &Path) -> PathBuf {
    let files = fs::read_dir(ledger).expect("a directory").map(|file| file.expect("a file").path());
    files.filter(|path| path.extension().is_some_and(|e| e == "log")).max().expect("a log")
}

/// Writes rows as the product does, but into small memtables that nothing flushes: so the rows lie in several logs.
fn write_several_logs(ledger: &Path) -> (RocksStorage, Ends) {
    let resources = SharedResources::default();
    drop(RocksStorage::create(Kind::Ledger, ledger, &Digest::ZERO, &resources).expect("a ledger"));
    let families = std::iter::once(None).chain(Kind::Ledger.tables().iter().copied().map(Some));
    let families = families.map(|table| {
        let mut family = options::column_family(table, &resources);
        family.set_write_buffer_size(64 << 10);
        family.set_max_write_buffer_number(100);
        family.set_min_write_buffer_number_to_merge(99);
        ColumnFamilyDescriptor::new(table.map_or(super::FACTS, Table::name), family)
    });
    let mut database = options::database(Kind::Ledger, OpenMode::Serve, &resources, ledger);
    // An atomic flush would not wait for so many memtables.
    database.set_atomic_flush(false);
    let db = Database::open_cf_descriptors(&database, ledger, families)
        .expect("the ledger can be opened");
    let storage = RocksStorage::over(db, Kind::Ledger, ledger.to_owned(), &resources, true);
    let mut ends = Ends::new();
    for number in 0..WRITES {
        let mut batch = WriteBatch::default();
        batch.put(Table::Store, number.to_be_bytes(), vec![7; 2000]);
        storage.put_batch(&batch).expect("room");
        let log = newest_log(ledger);
        let length = fs::metadata(&log).expect("a log").len();
        ends.push((log, length));
    }
    (storage, ends)
}

/// How the end of a log can be lost.
#[derive(Clone, Copy, Debug)]
enum Loss {
    /// The file is shorter.
    Cut,
    /// The file has its length, and zeros.
    Zeroed,
}

fn lose_end(log: &Path, from: u64, loss: Loss) {
    let length = fs::metadata(log).expect("a log").len();
    let file = File::options().write(true).open(log).expect("a log");
    file.set_len(from).expect("the log can be cut");
    if matches!(loss, Loss::Zeroed) {
        file.set_len(length).expect("room");
    }
}

#[test]
fn no_write_outlives_an_earlier_one_whichever_log_loses_its_end() {
    let directory = tempfile::tempdir().expect("a directory");
    let (ledger, copy) = (directory.path().join("ledger"), directory.path().join("copy"));
    let (storage, ends) = write_several_logs(&ledger);
    let mut logs: Vec<&PathBuf> = ends.iter().map(|(log, _)| log).collect();
    logs.dedup();
    assert!(logs.len() >= 4, "{} logs are too few for the test", logs.len());
    let (_, older) = logs.split_last().expect("the ledger has logs");
    for log in older {
        let in_log = ends.iter().filter(|(of, _)| of == *log).map(|(_, end)| *end);
        let in_log: Vec<u64> = std::iter::once(0).chain(in_log).collect();
        let before = ends.iter().position(|(of, _)| of == *log).expect("the log has writes");
        for (kept, loss) in [
            (0, Loss::Cut),
            (in_log.len() / 2, Loss::Cut),
            (in_log.len() / 2, Loss::Zeroed),
            (in_log.len() - 2, Loss::Cut),
            (in_log.len() - 2, Loss::Zeroed),
        ] {
            fs::create_dir(&copy).expect("a new directory");
            for file in fs::read_dir(&ledger).expect("a directory") {
                let file = file.expect("a file");
                fs::copy(file.path(), copy.join(file.file_name())).expect("room");
            }
            lose_end(&copy.join(log.file_name().expect("a name")), in_log[kept], loss);
            let what = format!("{loss:?} after write {} of {}", before + kept, log.display());
            let resources = SharedResources::default();
            let inspected = RocksStorage::open_read_only(Kind::Ledger, &copy, &resources);
            assert!(matches!(inspected, Err(OpenError::Corrupt { .. })), "{what}: {inspected:?}");
            let opened = RocksStorage::open(Kind::Ledger, &copy, &Digest::ZERO, &resources);
            let rows = opened
                .expect(&what)
                .scan(Table::Store, b"", None, 1000)
                .expect("the ledger can be read");
            let keys: Vec<u64> = rows.iter().map(|(key, _)| be(key)).collect();
            let expected: Vec<u64> = (0..(before + kept) as u64).collect();
            assert_eq!(keys, expected, "{what}");
            fs::remove_dir_all(&copy).expect("the copy can be removed");
        }
    }
    drop(storage);
}

fn be(key: &[u8]) -> u64 {
    u64::from_be_bytes(key.try_into().expect("8 bytes"))
}
