//! Crashes after each write of a journal with tiny segments. Its log and its flushes are synced, so a power loss leaves the
//! same files as a kill.

use super::ring::Flush;
use super::*;
use crate::planted::{assert_catches, killed};
use std::collections::BTreeMap;

/// Two batches fill a segment.
const SEGMENT_BYTES: u64 = 16 << 10;
const BATCH_BYTES: usize = 6000;

/// The size of each write's batch, and the truncation that follows it: a ring that stays small, one that spills, writes
/// larger than a segment, and small writes behind batches that are not truncated.
fn script(sequence: u64) -> (usize, Option<u64>) {
    match sequence {
        ..=8 => (BATCH_BYTES, Some(sequence - 1)),
        21 | 40 => (3 * BATCH_BYTES, None),
        24 => (BATCH_BYTES, Some(22)),
        27..=38 => (10, None),
        _ => (BATCH_BYTES, None),
    }
}

fn crash_after_each_write(
    layout: Layout,
    start: fn(Flush) -> std::io::Result<Flush>,
) -> Result<(), String> {
    let (directory, resources) = (tempfile::tempdir().expect("room"), SharedResources::default());
    let path = directory.path().join("journal");
    let made =
        Journal::create_with(&path, &Digest::ZERO, &resources, (layout, SEGMENT_BYTES), 0, &[]);
    let mut journal = made.expect("a new directory");
    journal.ring.as_mut().expect("it has a log").start = start;
    let mut expected = BTreeMap::new();
    for sequence in 1..=44_u8 {
        let (bytes, truncation) = script(sequence.into());
        let records = [
            (JournalKey::Sequenced(Sequence(sequence.into()), 0), vec![sequence; bytes]),
            (JournalKey::Named(sequence % 16), vec![sequence]),
        ];
        expected.extend(records.clone());
        let records = records.map(|(key, bytes)| Record { key, bytes, lazy: false }).into();
        let write = JournalWrite { number: WriteNumber(sequence.into()), records };
        journal.write(vec![write], drop).map_err(|error| error.to_string())?;
        journal.truncate(Sequence(truncation.unwrap_or(0))).expect("it only changes memory");

        let crashed = killed(&path);
        let started = Journal::open(crashed.path(), &Digest::ZERO, &resources, journal.number);
        let found = started.and_then(|mut it| it.load()).map_err(|error| error.to_string())?;
        let is_live = |(key, _): &(JournalKey, Vec<u8>)| !matches!(key, JournalKey::Sequenced(it, _) if *it <= journal.truncated);
        if found.into_iter().filter(is_live).ne(expected.clone().into_iter().filter(is_live)) {
            return Err(format!("a crash after write {sequence} loses records"));
        }
    }
    Ok(())
}

#[test]
fn no_crash_loses_a_record_if_flushes_end_at_once() {
    let mistakes = ["emptiest-segment-retires", "large-write-overtakes", "full-ring-never-spills"];
    assert_catches(&mistakes, || {
        crash_after_each_write(Layout::Plain, |flush| {
            let flushed = flush();
            Ok(Box::new(move || flushed))
        })
    });
}

#[test]
fn no_crash_loses_a_record_if_flushes_end_as_late_as_they_may() {
    assert_catches(&["segment-reused-before-flush"], || {
        crash_after_each_write(Layout::Stamped, Ok)
    });
}
