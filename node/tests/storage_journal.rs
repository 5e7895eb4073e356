//! The journal keeps what it reported, and shows when it lost something.

#![allow(clippy::unwrap_used)]

use crate::support;

use conclave_engines::durability_gate::{JournalWrite, WriteNumber};
use conclave_engines::engine::{JournalKey, Record};
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::storage::Storage;
use conclave_node::journal::{
    Journal, JournalError, JournalMetrics, JournalThread, LOG_FILE, Layout, truncated,
};
use conclave_node::storage::SharedResources;
use conclave_protocol::types::Sequence;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use support::{cluster, copy_directory, files, flip};

fn record(sequence: u64, part: u8, bytes: &[u8]) -> Record {
    let key = JournalKey::Sequenced(Sequence(sequence), part);
    Record { key, bytes: bytes.to_vec(), lazy: false }
}

fn named(name: u8, bytes: &[u8]) -> Record {
    Record { key: JournalKey::Named(name), bytes: bytes.to_vec(), lazy: false }
}

fn write(number: u64, records: Vec<Record>) -> JournalWrite {
    JournalWrite { number: WriteNumber(number), records }
}

fn commit(journal: &mut Journal, writes: Vec<JournalWrite>) -> Option<WriteNumber> {
    let mut reported = None;
    journal.write(writes, |number| reported = Some(number)).unwrap();
    reported
}

/// Returns where the log's records start, and how long they are with their padding.
fn log_records(path: &Path) -> Vec<(usize, usize)> {
    let bytes = std::fs::read(path.join(LOG_FILE)).unwrap();
    let starts: Vec<usize> =
        (4096..bytes.len()).step_by(512).filter(|at| bytes[*at..].starts_with(b"CjR1")).collect();
    let length = |at: usize| u32::from_le_bytes(bytes[at + 8..at + 12].try_into().unwrap());
    starts.iter().map(|at| (*at, (28 + length(*at) as usize).next_multiple_of(512))).collect()
}

/// Undoes a part of a write, as if a power loss had kept these sectors from being written.
fn tear(path: &Path, from: usize, bytes: usize) {
    let file = path.join(LOG_FILE);
    let mut content = std::fs::read(&file).unwrap();
    content[from..from + bytes].fill(0);
    std::fs::write(file, content).unwrap();
}

fn create(path: &Path) -> Journal {
    create_as(Layout::Plain, path)
}

fn create_as(layout: Layout, path: &Path) -> Journal {
    let resources = SharedResources::default();
    Journal::create(path, &cluster(), &resources, layout, 0, &[named(0, b"born")]).unwrap()
}

fn open(path: &Path, recorded: u64) -> Result<Journal, JournalError> {
    Journal::open(path, &cluster(), &SharedResources::default(), recorded)
}

fn slots(journal: &mut Journal) -> Vec<JournalKey> {
    journal.load().unwrap().into_iter().map(|(slot, _)| slot).collect()
}

#[test]
fn records_come_back_in_order_of_slots_and_the_last_of_a_slot_counts() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    let mut journal = create(&path);
    let first = write(1, vec![record(300, 1, b"a"), record(300, 0, b"b"), named(9, b"old")]);
    let second = write(2, vec![record(2, 0, b"c"), named(9, b"new"), record(300, 1, b"d")]);
    assert_eq!(commit(&mut journal, vec![first, second]), Some(WriteNumber(2)));
    assert_eq!(commit(&mut journal, vec![]), None);
    drop(journal);
    let loaded = open(&path, 1).unwrap().load().unwrap();
    let expected = [
        (JournalKey::Named(0), b"born".as_slice()),
        (JournalKey::Named(9), b"new"),
        (JournalKey::Sequenced(Sequence(2), 0), b"c"),
        (JournalKey::Sequenced(Sequence(300), 0), b"b"),
        (JournalKey::Sequenced(Sequence(300), 1), b"d"),
    ];
    let expected: Vec<_> = expected.map(|(slot, bytes)| (slot, bytes.to_vec())).into();
    assert_eq!(loaded, expected);
}

#[test]
fn more_records_than_one_reading_step_are_all_loaded() {
    let mut journal = Journal::over(Arc::new(MemoryStorage::new()), 0).unwrap();
    for sequence in 1..=700 {
        let records = vec![record(sequence, 0, b"x"), record(sequence, 1, b"y")];
        commit(&mut journal, vec![write(sequence, records)]);
    }
    assert_eq!(journal.load().unwrap().len(), 1400);
}

#[test]
fn truncation_drops_up_to_the_stable_checkpoint_and_leaves_the_rest() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    let mut journal = create(&path);
    for sequence in 1..=10 {
        commit(&mut journal, vec![write(sequence, vec![record(sequence, 3, b"x")])]);
    }
    journal.truncate(Sequence(4)).unwrap();
    journal.truncate(Sequence(2)).unwrap();
    drop(journal);
    let mut journal = open(&path, 10).unwrap();
    let left = |from: u64| {
        let sequenced = (from..=10).map(|sequence| JournalKey::Sequenced(Sequence(sequence), 3));
        std::iter::once(JournalKey::Named(0)).chain(sequenced).collect::<Vec<_>>()
    };
    assert_eq!(slots(&mut journal), left(5));
    // A record at a truncated sequence that comes late goes with the next process's first truncation.
    commit(&mut journal, vec![write(1, vec![record(2, 3, b"late")])]);
    drop(journal);
    let mut journal = open(&path, 11).unwrap();
    journal.truncate(Sequence(6)).unwrap();
    assert_eq!(slots(&mut journal), left(7));
    drop(journal);
    let said = truncated(&path, &SharedResources::default()).unwrap();
    assert_eq!(said, Sequence(6));
}

#[test]
fn a_kill_loses_nothing_that_was_reported() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    let mut journal = create(&path);
    for sequence in 1..=50 {
        commit(&mut journal, vec![write(sequence, vec![record(sequence, 0, &[1; 3000])])]);
        if sequence % 10 == 0 {
            let copy = directory.path().join(format!("killed-{sequence}"));
            copy_directory(&path, &copy);
            let mut killed = open(&copy, sequence).unwrap();
            assert_eq!(slots(&mut killed).len() as u64, sequence + 1);
        }
    }
}

#[test]
fn a_torn_last_write_is_dropped_whole_unless_the_ledger_recorded_its_number() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    let mut journal = create(&path);
    for sequence in 1..=20 {
        let records = vec![record(sequence, 0, &[1; 3000]), record(sequence, 1, b"y")];
        commit(&mut journal, vec![write(sequence, records)]);
    }
    let (last, length) = log_records(&path).pop().unwrap();
    for (from, bytes) in [(0, 512), (0, length), (512, 1024), (length - 512, 512)] {
        let copy = directory.path().join(format!("torn-{from}-{bytes}"));
        copy_directory(&path, &copy);
        tear(&copy, last + from, bytes);
        let refused = open(&copy, 20).unwrap_err();
        assert!(matches!(refused, JournalError::Cut { found: 19, recorded: 20 }), "{refused}");
        assert!(refused.lost());
        let mut torn = open(&copy, 19).unwrap();
        assert_eq!(slots(&mut torn).len(), 1 + 2 * 19, "only the torn write is gone");
        // The journal goes on, and the next write takes the torn one's number.
        commit(&mut torn, vec![write(1, vec![record(30, 0, b"z")])]);
        drop(torn);
        assert_eq!(slots(&mut open(&copy, 20).unwrap()).len(), 1 + 2 * 19 + 1);
    }
}

#[test]
fn each_write_begins_a_new_block_and_older_packed_logs_are_still_read() {
    let directory = tempfile::tempdir().unwrap();
    let (path, packed) = (directory.path().join("journal"), directory.path().join("packed"));
    let mut journal = create(&path);
    for (sequence, length) in (1..).zip([1, 400, 3000, 4060, 5000, 9]) {
        commit(&mut journal, vec![write(sequence, vec![record(sequence, 0, &vec![7; length])])]);
    }
    let records = log_records(&path);
    assert_eq!(records.len(), 6);
    assert!(records.iter().all(|(start, _)| start.is_multiple_of(4096)), "{records:?}");
    // As the first releases wrote it: each record on the next sector of 512 bytes.
    copy_directory(&path, &packed);
    let whole = std::fs::read(path.join(LOG_FILE)).unwrap();
    let mut log = whole[..4096].to_vec();
    records.iter().for_each(|(start, bytes)| log.extend(&whole[*start..start + bytes]));
    log.resize(whole.len(), 0);
    std::fs::write(packed.join(LOG_FILE), log).unwrap();
    assert_eq!(open(&packed, 6).unwrap().load().unwrap(), journal.load().unwrap());
}

#[test]
fn stamps_tell_a_write_that_was_torn_from_one_that_was_damaged_later() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    let mut journal = create_as(Layout::Stamped, &path);
    for sequence in 1..=5 {
        // Lengths around those at which a record takes one more sector.
        for length in [1, 900, 943, 944, 945, 3000] {
            commit(&mut journal, vec![write(1, vec![record(sequence, 0, &vec![7; length])])]);
        }
        commit(&mut journal, vec![write(1, vec![record(sequence, 1, &[8; 3000])])]);
    }
    let whole = directory.path().join("whole");
    copy_directory(&path, &whole);
    let mut whole = open(&whole, 35).unwrap();
    assert_eq!((slots(&mut whole).len(), whole.damaged()), (1 + 2 * 5, None));
    for (_, bytes) in whole.load().unwrap().into_iter().skip(1).step_by(2) {
        assert_eq!(bytes, [7; 3000]);
    }
    let last = log_records(&path).pop().unwrap().0;
    for sector in 0..6 {
        let torn = directory.path().join(format!("torn-{sector}"));
        copy_directory(&path, &torn);
        tear(&torn, last + sector * 512, 512);
        let mut torn = open(&torn, 34).unwrap();
        assert_eq!((slots(&mut torn).len(), torn.damaged()), (2 * 5, None), "sector {sector}");

        let damaged = directory.path().join(format!("damaged-{sector}"));
        copy_directory(&path, &damaged);
        let file = damaged.join(LOG_FILE);
        let mut content = std::fs::read(&file).unwrap();
        content[last + sector * 512 + 100] ^= 1;
        std::fs::write(file, content).unwrap();
        assert_eq!(open(&damaged, 34).unwrap().damaged(), Some(35), "sector {sector}");
    }
}

#[test]
fn a_garbled_header_of_the_last_write_is_reported_at_every_start() {
    let directory = tempfile::tempdir().unwrap();
    let (path, killed) = (directory.path().join("journal"), directory.path().join("killed"));
    let mut journal = create_as(Layout::Stamped, &path);
    for sequence in 1..=3 {
        commit(&mut journal, vec![write(1, vec![record(sequence, 0, b"x")])]);
    }
    copy_directory(&path, &killed);
    tear(&killed, log_records(&killed).pop().unwrap().0, 32);
    for _ in 0..2 {
        let mut damaged = open(&killed, 2).unwrap();
        assert_eq!(damaged.damaged(), Some(3));
        assert!(damaged.write(vec![write(1, vec![])], drop).is_err());
    }
}

/// The first write after a start has the number and the place of the one that a power failure tore before it. If
/// sectors of that one were left, a second power failure would look like damage to a write that was reported, and the
/// replica could not start.
#[test]
fn a_write_that_is_torn_twice_is_not_damaged() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let mut journal = create_as(Layout::Stamped, &path("first"));
    commit(&mut journal, vec![write(1, vec![record(1, 0, &[7; 3000])])]);
    drop(journal);
    for (from, to, byte) in [("first", "second", 0), ("second", "third", 4)] {
        let mut journal = open(&path(from), 1).unwrap();
        let before = std::fs::read(path(from).join(LOG_FILE)).unwrap();
        commit(&mut journal, vec![write(1, vec![record(2, 0, &[byte; 3000])])]);
        // The power fails: the journal is not closed, and of its sectors the disk kept one from being written.
        copy_directory(&path(from), &path(to));
        let sector = 4096 + usize::from(byte) * 512;
        let mut content = std::fs::read(path(to).join(LOG_FILE)).unwrap();
        content[sector..sector + 512].copy_from_slice(&before[sector..sector + 512]);
        std::fs::write(path(to).join(LOG_FILE), content).unwrap();
    }
    let mut journal = open(&path("third"), 1).unwrap();
    assert_eq!((journal.damaged(), slots(&mut journal).len()), (None, 2));
}

#[test]
fn a_garbled_write_before_the_last_means_a_lost_journal() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    let mut journal = create(&path);
    for sequence in 1..=20 {
        commit(&mut journal, vec![write(sequence, vec![record(sequence, 0, &[1; 1000])])]);
    }
    let records = log_records(&path);
    // In the magic, the checksum, the length, the number, the id and the payload.
    for within in [0, 5, 9, 14, 25, 600] {
        for (start, _) in [records[0], records[9], records[18]] {
            let copy = directory.path().join("garbled");
            copy_directory(&path, &copy);
            flip(&copy.join(LOG_FILE), start + within);
            let refused = open(&copy, 0).unwrap_err();
            assert!(refused.lost(), "{refused}");
            std::fs::remove_dir_all(&copy).unwrap();
        }
    }
}

#[test]
fn a_missing_or_foreign_log_means_a_lost_journal() {
    let directory = tempfile::tempdir().unwrap();
    let (path, other) = (directory.path().join("journal"), directory.path().join("other"));
    for path in [&path, &other] {
        let mut journal = create(path);
        commit(&mut journal, vec![write(1, vec![record(1, 0, b"x")])]);
    }
    std::fs::copy(other.join(LOG_FILE), path.join(LOG_FILE)).unwrap();
    let refused = open(&path, 1).unwrap_err();
    assert!(refused.lost() && refused.to_string().contains("another journal"), "{refused}");
    std::fs::remove_file(path.join(LOG_FILE)).unwrap();
    let refused = open(&path, 1).unwrap_err();
    assert!(refused.lost(), "{refused}");
}

#[test]
fn any_flipped_byte_loses_at_most_the_last_write_or_the_journal_is_lost() {
    let directory = tempfile::tempdir().unwrap();
    let (path, copy) = (directory.path().join("journal"), directory.path().join("flipped"));
    let mut journal = create(&path);
    for sequence in 1..=10 {
        commit(&mut journal, vec![write(sequence, vec![record(sequence, 0, &[1; 700])])]);
    }
    let content = std::fs::read(path.join(LOG_FILE)).unwrap();
    copy_directory(&path, &copy);
    for at in (0..40).step_by(5).chain((4096..4096 + 10 * 1024).step_by(239)) {
        // Opening flushed what it read: begin again from the killed process's files.
        std::fs::remove_dir_all(&copy).unwrap();
        copy_directory(&path, &copy);
        let mut flipped = content.clone();
        flipped[at] ^= 4;
        std::fs::write(copy.join(LOG_FILE), flipped).unwrap();
        match open(&copy, 0) {
            Ok(mut journal) => {
                assert!(slots(&mut journal).len() > 9, "byte {at}: writes are missing")
            }
            Err(error) => assert!(error.lost(), "byte {at}: {error}"),
        }
    }
}

#[test]
fn an_old_copy_of_the_journal_is_seen_to_be_cut() {
    let directory = tempfile::tempdir().unwrap();
    let (path, old) = (directory.path().join("journal"), directory.path().join("old"));
    let mut journal = create(&path);
    commit(&mut journal, vec![write(1, vec![record(1, 0, b"x")])]);
    copy_directory(&path, &old);
    commit(&mut journal, vec![write(2, vec![record(2, 0, b"x")])]);
    let recorded = journal.durable_number().load(Ordering::Acquire);
    assert_eq!(recorded, 2);
    assert!(matches!(open(&old, recorded), Err(JournalError::Cut { found: 1, recorded: 2 })));
}

#[test]
fn a_copy_of_the_lost_journal_is_refused_after_a_rejoin() {
    let directory = tempfile::tempdir().unwrap();
    let (path, lost) = (directory.path().join("journal"), directory.path().join("lost"));
    let mut journal = create(&path);
    for number in 1..=9 {
        commit(&mut journal, vec![write(number, vec![record(number, 0, b"x")])]);
    }
    drop(journal);
    copy_directory(&path, &lost);
    std::fs::remove_dir_all(&path).unwrap();
    // The ledger saw fewer of its writes than it made.
    let refused = open(&path, 4).unwrap_err();
    assert!(refused.lost(), "a missing journal is a lost one: {refused}");
    let records = [named(1, b"rejoining")];
    let number = Journal::next_life(4);
    let resources = SharedResources::default();
    drop(Journal::create(&path, &cluster(), &resources, Layout::Plain, number, &records).unwrap());
    let mut journal = open(&path, 4).unwrap();
    assert_eq!(slots(&mut journal), [JournalKey::Named(1)]);
    commit(&mut journal, vec![write(1, vec![])]);
    let recorded = journal.durable_number().load(Ordering::Acquire);
    assert_eq!(recorded, number + 1);
    drop(journal);
    assert!(
        matches!(open(&lost, recorded), Err(JournalError::Cut { .. })),
        "a copy of the lost journal was accepted"
    );
}

#[test]
fn a_journal_in_use_is_not_a_lost_one() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    let _journal = create(&path);
    let refused = open(&path, 0).unwrap_err();
    assert!(!refused.lost(), "{refused}");
}

/// 150 MiB in 600 writes: the log reuses its segments.
fn fill(journal: &mut Journal) {
    let body = vec![7u8; 256 << 10];
    for sequence in 1..=600 {
        commit(journal, vec![write(sequence, vec![record(sequence, 0, &body)])]);
        if sequence % 16 == 0 {
            journal.truncate(Sequence(sequence - 8)).unwrap();
        }
    }
}

#[test]
fn truncated_records_never_reach_a_table_file_and_the_log_stays_small() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    let mut journal = create(&path);
    fill(&mut journal);
    drop(journal);
    let bytes = |ending: &str| -> u64 {
        files(&path, &[ending]).iter().map(|file| std::fs::metadata(file).unwrap().len()).sum()
    };
    assert!(bytes(LOG_FILE) < 100 << 20, "{} bytes of log", bytes(LOG_FILE));
    assert!(bytes(".log") < 1 << 20, "{} bytes of RocksDB's own log", bytes(".log"));
    assert!(bytes(".sst") < 8 << 20, "{} bytes of table files", bytes(".sst"));
}

#[test]
fn a_kill_after_the_log_has_reused_its_segments_loses_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (path, copy) = (directory.path().join("journal"), directory.path().join("killed"));
    let mut journal = create(&path);
    fill(&mut journal);
    copy_directory(&path, &copy);
    let mut killed = open(&copy, 600).unwrap();
    killed.truncate(Sequence(592)).unwrap();
    let left = (593..=600).map(|sequence| JournalKey::Sequenced(Sequence(sequence), 0));
    assert_eq!(
        slots(&mut killed),
        std::iter::once(JournalKey::Named(0)).chain(left).collect::<Vec<_>>()
    );
}

#[test]
fn a_write_larger_than_the_log_is_durable_all_the_same() {
    let directory = tempfile::tempdir().unwrap();
    let (path, copy) = (directory.path().join("journal"), directory.path().join("killed"));
    let mut journal = create(&path);
    commit(&mut journal, vec![write(1, vec![record(1, 0, b"before")])]);
    let huge = (0..10).map(|part| record(2, part, &vec![part; 4 << 20])).collect();
    assert_eq!(commit(&mut journal, vec![write(2, huge)]), Some(WriteNumber(2)));
    commit(&mut journal, vec![write(3, vec![record(3, 0, b"after")])]);
    copy_directory(&path, &copy);
    assert_eq!(slots(&mut open(&copy, 3).unwrap()).len(), 1 + 1 + 10 + 1);
}

#[test]
fn the_thread_reports_every_write_in_order_and_merges_what_waits() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    let (reports, reported) = mpsc::channel();
    let metrics = JournalMetrics::default();
    let thread = JournalThread::spawn(
        create(&path),
        metrics.clone(),
        move |number| reports.send(number).unwrap(),
        |error| panic!("{error}"),
    )
    .unwrap();
    for number in 1..=500 {
        thread.write(write(number, vec![record(number, 0, &[5; 100])]));
    }
    let mut last = WriteNumber(0);
    while last < WriteNumber(500) {
        let number = reported.recv_timeout(Duration::from_secs(60)).unwrap();
        assert!(number > last, "{number:?} after {last:?}");
        last = number;
    }
    assert!(metrics.syncs.get() < 400, "{} syncs for 500 queued writes", metrics.syncs.get());
    assert_eq!(metrics.bytes.get(), 50_000);
    thread.truncate(Sequence(499));
    let mut journal = thread.stop().unwrap();
    assert_eq!(
        slots(&mut journal),
        [JournalKey::Named(0), JournalKey::Sequenced(Sequence(500), 0)]
    );
}

#[test]
fn a_failed_write_reaches_the_abort_hook_and_reports_nothing() {
    let memory = Arc::new(MemoryStorage::new());
    let storage: Arc<dyn Storage> = Arc::<MemoryStorage>::clone(&memory);
    let journal = Journal::over(storage, 0).unwrap();
    let (events, heard) = mpsc::channel();
    let aborted = events.clone();
    let thread = JournalThread::spawn(
        journal,
        JournalMetrics::default(),
        move |number| events.send(format!("written {}", number.0)).unwrap(),
        move |error| aborted.send(format!("aborted: {}", error.operation)).unwrap(),
    )
    .unwrap();
    thread.write(write(1, vec![record(1, 0, b"x")]));
    assert_eq!(heard.recv_timeout(Duration::from_secs(60)).unwrap(), "written 1");
    memory.fail_at(1);
    thread.write(write(2, vec![record(2, 0, b"x")]));
    assert_eq!(heard.recv_timeout(Duration::from_secs(60)).unwrap(), "aborted: write");
    thread.write(write(3, vec![record(3, 0, b"x")]));
    assert!(thread.stop().is_err(), "a stop reports the failed write");
    assert!(heard.recv().is_err(), "nothing is reported after a failure");
}

#[test]
fn damage_to_the_log_of_an_open_journal_costs_nothing_if_the_journal_is_closed() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    let mut journal = create_as(Layout::Stamped, &path);
    for sequence in 1..=5 {
        commit(
            &mut journal,
            vec![write(1, vec![named(1, b"term"), record(sequence, 0, &[7; 50_000])])],
        );
    }
    let log = path.join(LOG_FILE);
    log_records(&path).into_iter().for_each(|(start, _)| flip(&log, start + 30));
    flip(&log, 3);
    drop(journal);
    let mut journal = open(&path, 5).unwrap();
    assert_eq!((slots(&mut journal).len(), journal.damaged()), (2 + 5, None));
    // From now on the log is needed again.
    commit(&mut journal, vec![write(1, vec![record(6, 0, b"x")])]);
    let killed = directory.path().join("killed");
    copy_directory(&path, &killed);
    flip(&killed.join(LOG_FILE), 3);
    assert!(open(&killed, 5).unwrap_err().lost());
}
