//! Files of journal and ledger that were cut short. A journal then is refused or has lost nothing; a ledger is refused
//! or is a whole ledger of fewer blocks.

#![allow(clippy::unwrap_used, reason = "a test that cannot set its stage fails")]

use crate::ledger_commands::{Cluster, VERIFY, json, start};
use crate::support::{cluster, copy_directory, files};
use conclave_config::ExitCode;
use conclave_engines::durability_gate::{JournalWrite, WriteNumber};
use conclave_engines::engine::{JournalKey, Record};
use conclave_ledger::storage::{Durability, Storage as _, WriteBatch};
use conclave_node::journal::{Journal, JournalError, LOG_FILE, Layout};
use conclave_node::storage::{Kind, RocksStorage, SharedResources};
use conclave_protocol::table::Table;
use conclave_protocol::types::Sequence;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The layouts that the journals of all protocols have.
const LAYOUTS: [Layout; 2] = [Layout::Plain, Layout::Stamped];
const BLOCK: u64 = 4096;
const STEP: u64 = 4 << 20;

fn create(path: &Path, layout: Layout) -> Journal {
    Journal::create(path, &cluster(), &SharedResources::default(), layout, 0, &[]).unwrap()
}

/// Opens a journal beside a ledger that has recorded none of its writes, and so cannot help to find a cut.
fn open(path: &Path) -> Result<Journal, JournalError> {
    Journal::open(path, &cluster(), &SharedResources::default(), 0)
}

fn write(journal: &mut Journal, sequence: u64, bytes: usize) {
    let key = JournalKey::Sequenced(Sequence(sequence), 0);
    let records = vec![Record { key, bytes: vec![7; bytes], lazy: false }];
    journal.write(vec![JournalWrite { number: WriteNumber(sequence), records }], drop).unwrap();
}

fn set_length(file: &Path, bytes: u64) {
    fs::File::options().write(true).open(file).unwrap().set_len(bytes).unwrap();
}

/// Replaces `to` by a copy of `from` in which one file has another length.
fn copy_and_cut(from: &Path, to: &Path, file: &Path, bytes: u64) {
    if to.exists() {
        fs::remove_dir_all(to).unwrap();
    }
    copy_directory(from, to);
    set_length(&to.join(file.file_name().unwrap()), bytes);
}

/// Each file that holds data, with each length to which it is cut: nothing, half, all but a byte, and in RocksDB's logs
/// and manifests the end of each record.
fn cuts(directory: &Path) -> Vec<(PathBuf, u64)> {
    let mut cuts = Vec::new();
    for file in files(directory, &[".sst", ".blob", ".log", "MANIFEST", "CURRENT", LOG_FILE]) {
        let content = fs::read(&file).unwrap();
        let mut lengths = BTreeSet::from([0, content.len() / 2, content.len().saturating_sub(1)]);
        if files(directory, &[".log", "MANIFEST"]).contains(&file) {
            lengths.extend(record_ends(&content));
        }
        lengths.retain(|length| *length < content.len());
        cuts.extend(lengths.into_iter().map(|length| (file.clone(), length as u64)));
    }
    cuts
}

/// RocksDB writes blocks of 32 KiB, and in them records with a checksum (4), a length (2) and a type (1).
fn record_ends(content: &[u8]) -> Vec<usize> {
    let mut ends = Vec::new();
    for (index, block) in content.chunks(32 << 10).enumerate() {
        let mut at = 0;
        while let Some(header) = block.get(at..at + 7) {
            at += 7 + usize::from(u16::from_le_bytes([header[4], header[5]]));
            ends.push((index << 15) + at);
        }
    }
    ends
}

fn names(directory: &Path) -> Vec<PathBuf> {
    files(directory, &[".sst", ".blob", "MANIFEST"])
}

#[test]
fn a_log_that_was_cut_at_any_kind_of_boundary_is_refused() {
    for layout in LAYOUTS {
        let directory = tempfile::tempdir().unwrap();
        let (path, copy) = (directory.path().join("journal"), directory.path().join("cut"));
        let mut journal = create(&path, layout);
        // Each write takes 64 blocks, so that one of them ends where the file's first step does.
        let bytes = if layout == Layout::Plain { 262_000 } else { 257_900 };
        (1..=20).for_each(|sequence| write(&mut journal, sequence, bytes));
        let log = path.join(LOG_FILE);
        // Such large writes make the file grow by the rest of a segment.
        let (record, whole) = (64 * BLOCK, BLOCK + 8 * STEP);
        assert_eq!(fs::metadata(&log).unwrap().len(), whole);
        assert!(fs::read(&log).unwrap()[(BLOCK + STEP) as usize..].starts_with(b"CjR1"));
        let in_header = [0, 39, 40, BLOCK];
        let in_records = [14, 512, BLOCK, record, STEP, STEP + 512, STEP + record, 20 * record - 1];
        let in_zeros = [BLOCK + 20 * record, whole - 1];
        for length in in_header.into_iter().chain(in_records.map(|at| BLOCK + at)).chain(in_zeros) {
            copy_and_cut(&path, &copy, &log, length);
            let refused = open(&copy).expect_err(&format!("{layout:?}, cut to {length}"));
            assert!(refused.lost(), "{layout:?}, cut to {length}: {refused}");
        }
    }
}

#[test]
fn a_log_whose_growth_was_interrupted_is_whole() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    write(&mut create(&path, Layout::Stamped), 1, 100);
    set_length(&path.join(LOG_FILE), BLOCK + STEP + 12_345);
    let mut journal = open(&path).unwrap();
    write(&mut journal, 2, 5 << 20);
    drop(journal);
    assert_eq!(open(&path).unwrap().load().unwrap().len(), 2);
}

#[test]
fn a_log_of_an_earlier_release_is_refused_if_it_ends_among_its_records() {
    let directory = tempfile::tempdir().unwrap();
    let (path, copy) = (directory.path().join("journal"), directory.path().join("cut"));
    let mut journal = create(&path, Layout::Stamped);
    (1..=20).for_each(|sequence| write(&mut journal, sequence, 257_900));
    drop(journal);
    let resources = SharedResources::default();
    let storage = RocksStorage::open(Kind::Journal, &path, &cluster(), &resources).unwrap();
    let mut batch = WriteBatch::default();
    batch.delete(Table::Meta, b"log_bytes".as_slice());
    storage.write(batch, Durability::Synced).unwrap();
    drop(storage);
    let log = path.join(LOG_FILE);
    for length in [60 << 10, BLOCK + STEP + 512, BLOCK + STEP + 64 * BLOCK] {
        copy_and_cut(&path, &copy, &log, length);
        assert!(open(&copy).unwrap_err().lost(), "cut to {length}");
    }
    // The first start records the length, and from then on every cut shows.
    assert_eq!(open(&path).unwrap().load().unwrap().len(), 20);
    set_length(&log, BLOCK + STEP);
    assert!(open(&path).unwrap_err().lost());
}

/// Cuts each file of a journal of so many records in each way.
fn assert_whole_or_refused_untouched(path: &Path, records: usize, cuts: Vec<(PathBuf, u64)>) {
    let copy = path.with_file_name("cut");
    for (file, length) in cuts {
        copy_and_cut(path, &copy, &file, length);
        let (what, before) = (format!("{} cut to {length}", file.display()), names(&copy));
        match open(&copy).and_then(|mut journal| journal.load()) {
            Ok(found) => assert_eq!(found.len(), records, "{what}"),
            Err(error) => {
                assert!(error.lost(), "{what}: {error}");
                assert_eq!(names(&copy), before, "{what}: {error}");
            }
        }
    }
}

#[test]
fn a_journal_with_any_file_cut_is_whole_or_is_refused_and_keeps_its_files() {
    for layout in LAYOUTS {
        let directory = tempfile::tempdir().unwrap();
        let (path, killed) = (directory.path().join("journal"), directory.path().join("killed"));
        let mut journal = create(&path, layout);
        // Each start moves the log's records into a table file, and the log starts over.
        for sequence in 1..=9 {
            if sequence % 3 == 0 {
                drop(journal);
                journal = open(&path).unwrap();
            }
            write(&mut journal, sequence, 3000);
        }
        copy_directory(&path, &killed);
        assert_whole_or_refused_untouched(&killed, 9, cuts(&killed));
    }
}

#[test]
fn a_journal_with_any_sector_of_rocksdb_zeroed_or_flipped_is_whole_or_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let [path, killed, copy] = ["journal", "killed", "copy"].map(|it| directory.path().join(it));
    write(&mut create(&path, Layout::Stamped), 1, 700);
    let mut journal = open(&path).unwrap();
    write(&mut journal, 2, 700);
    copy_directory(&path, &killed);
    for file in files(&killed, &[".sst", "MANIFEST", "CURRENT"]) {
        let content = fs::read(&file).unwrap();
        for (start, mask) in (0..content.len()).step_by(512).flat_map(|it| [(it, 0), (it, 0xff)]) {
            let mut changed = content.clone();
            changed[start..].iter_mut().take(512).for_each(|byte| *byte &= mask);
            changed[start.midpoint(content.len().min(start + 512))] ^= 4;
            copy_and_cut(&killed, &copy, &file, 0);
            fs::write(copy.join(file.file_name().unwrap()), changed).unwrap();
            if let Ok(found) = open(&copy).and_then(|mut journal| journal.load()) {
                assert_eq!(found.len(), 2, "{} at {start}, {mask}", file.display());
            }
        }
    }
}

#[test]
fn a_cut_manifest_does_not_hide_a_write_that_was_too_large_for_the_log() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("journal");
    let mut journal = create(&path, Layout::Stamped);
    write(&mut journal, 1, 33 << 20);
    drop(journal);
    let manifest = files(&path, &["MANIFEST"]).pop().unwrap();
    let ends = record_ends(&fs::read(&manifest).unwrap());
    let cuts = ends.iter().rev().take(4).map(|end| (manifest.clone(), *end as u64));
    assert_whole_or_refused_untouched(&path, 1, cuts.collect());
}

#[test]
fn a_ledger_with_any_file_cut_is_refused_or_is_a_whole_ledger_of_fewer_blocks() {
    let cluster = Cluster::new();
    let path = cluster.ledger_path(0);
    let (killed, stopped) = (cluster.path().join("killed"), cluster.path().join("stopped"));
    let storage = cluster.fill(0, 7, "k");
    copy_directory(&path, &killed);
    storage.flush().unwrap();
    drop(storage);
    copy_directory(&path, &stopped);
    let mut wrong = Vec::new();
    for source in [killed, stopped] {
        for (file, length) in cuts(&source) {
            copy_and_cut(&source, &path, &file, length);
            let before = files(&path, &[".sst", ".blob"]);
            let said = start(&cluster, 0).to_string();
            let what = format!("{} cut to {length}: {said}", file.display());
            if said.starts_with("started at") {
                let (code, report) = json(cluster.path(), VERIFY);
                wrong.extend((code != ExitCode::Ok).then(|| format!("{what}: {report}")));
            } else if !said.contains("move") {
                wrong.push(format!("{what}: no advice"));
            } else if !before.iter().all(|file| file.exists()) {
                wrong.push(format!("{what}: files were deleted"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
