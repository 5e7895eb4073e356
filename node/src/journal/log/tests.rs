//! Damages a small log in every way that one bit of a header, or one sector, can be damaged.

use super::image::Image;
use super::*;
use crate::planted::assert_catches;
use std::ops::Range;

const ID: [u8; 8] = *b"log's id";
const SEGMENT_BYTES: usize = 6 * BLOCK_BYTES;
const FILE_BYTES: usize = HEADER_BYTES as usize + 2 * SEGMENT_BYTES;
/// The writes that RocksDB has, and the payloads of all writes but the last. The fourth begins a segment.
const FLUSHED: u64 = 2;
const LENGTHS: [usize; 4] = [9000, 100, 476, 600];

/// A log, and the bytes in it that its last write took.
struct Sample {
    bytes: Vec<u8>,
    last: Range<usize>,
    writes: Vec<(u64, Vec<u8>)>,
    expected: ExpectedLog,
    layout: Layout,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    FlippedBit(usize),
    /// The first bytes of the sector are zeros.
    Garbled,
    /// The sector has what it had before the write, or zeros.
    Lost,
    Unreadable,
}

impl Sample {
    fn new(layout: Layout, last_length: usize, last_begins_segment: bool, is_closed: bool) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("log");
        let format = Format { layout, segment_bytes: SEGMENT_BYTES as u64 };
        Log::create(&path, ID, format).expect("room");
        let mut log = Log::open(&path, ID, format).expect("it was just made");
        let (mut writes, mut last) = (Vec::new(), 0..0);
        for (number, length) in (1..).zip(LENGTHS.into_iter().chain([last_length])) {
            if number == 4 + u64::from(last_begins_segment) {
                log.begin_segment(1);
            }
            let payload = vec![number as u8; length];
            let place = log.append(number, length, |it| it.extend(&payload)).expect("room");
            last = place.position as usize..place.position as usize + layout.record_bytes(length);
            writes.push((number, payload));
        }
        let flushed = if is_closed { writes.len() as u64 } else { FLUSHED };
        writes.retain(|(number, _)| *number > flushed);
        let bytes = fs::read(&path).expect("our own file")[..FILE_BYTES].to_vec();
        let expected = ExpectedLog { id: ID, flushed, bytes: Some(FILE_BYTES as u64), is_closed };
        Self { bytes, last, writes, expected, layout }
    }

    /// Every damage to try, with its offset: the bits of all headers and stamps, a bit of each sector, and the sectors.
    fn damages(&self) -> Vec<(usize, Damage)> {
        let mut damages = Vec::new();
        for (index, sector) in self.bytes.chunks(SECTOR_BYTES).enumerate() {
            let start = index * SECTOR_BYTES;
            let is_header = index == 0 || sector.starts_with(&RECORD_MAGIC);
            let header = (0..40).chain(SECTOR_BYTES - STAMP_BYTES..SECTOR_BYTES);
            for at in header.filter(|_| is_header) {
                damages.extend((0..8).map(|bit| (start + at, Damage::FlippedBit(bit))));
            }
            damages.push((start + 50, Damage::FlippedBit(0)));
            damages.extend(
                [Damage::Garbled, Damage::Lost, Damage::Unreadable].map(|damage| (start, damage)),
            );
        }
        damages
    }

    fn replay(&self, at: usize, damage: Damage) -> Result<Replay> {
        let mut bytes = self.bytes.clone();
        match damage {
            Damage::FlippedBit(bit) => bytes[at] ^= 1 << bit,
            Damage::Garbled => bytes[at..at + 32].fill(0),
            Damage::Lost => bytes[at..at + SECTOR_BYTES].fill(0),
            Damage::Unreadable => {}
        }
        let image = Image::read_by(bytes.len(), |buffer, from| {
            let range = from..from + buffer.len();
            if damage == Damage::Unreadable && range.contains(&at) {
                return Err(Error::from_raw_os_error(libc::EIO));
            }
            buffer.copy_from_slice(&bytes[range]);
            Ok(())
        });
        Replay::of(&image?, self.expected)
    }

    /// Whether a power failure during the last write could have left the same bytes.
    fn looks_torn(&self, at: usize, damage: Damage) -> bool {
        let is_hidden = match damage {
            Damage::FlippedBit(_) | Damage::Garbled => self.layout == Layout::Plain,
            Damage::Lost => true,
            Damage::Unreadable => false,
        };
        is_hidden && self.last.contains(&at) && !self.expected.is_closed
    }

    /// Whether nothing that a start needs lies here: the log was closed, or this is inside the first write, or far behind the
    /// last.
    fn is_spent(&self, at: usize) -> bool {
        let block = at / BLOCK_BYTES;
        self.expected.is_closed || [2, 3, FILE_BYTES / BLOCK_BYTES - 1].contains(&block)
    }

    fn check(&self) -> std::result::Result<(), String> {
        for (at, damage) in self.damages() {
            let found = self.replay(at, damage);
            let has = |writes: &[(u64, Vec<u8>)]| {
                found.as_ref().is_ok_and(|it| it.writes == writes && it.damaged.is_none())
            };
            let is_reported = match &found {
                Ok(replay) => replay.damaged.is_some(),
                Err(error) => error.kind() == ErrorKind::InvalidData,
            };
            let is_right = if self.looks_torn(at, damage) {
                has(&self.writes) || has(&self.writes[..self.writes.len() - 1])
            } else {
                has(&self.writes) || (is_reported && !self.is_spent(at))
            };
            let keeps_bad_file =
                damage == Damage::Unreadable && found.as_ref().is_ok_and(|it| it.is_reusable);
            if !is_right || keeps_bad_file {
                let found = found.map(|it| (it.writes.len(), it.damaged, it.is_reusable));
                let (layout, last) = (self.layout, &self.last);
                return Err(format!(
                    "{layout:?}, last write {last:?}, {damage:?} at {at}: {found:?}"
                ));
            }
        }
        Ok(())
    }
}

/// All protocols share the two layouts.
#[test]
fn a_start_has_every_synced_write_or_reports_damage_and_ignores_what_is_spent() {
    let mut samples = Vec::new();
    for layout in [Layout::Stamped, Layout::Plain] {
        for (length, begins_segment) in [(0, false), (476, true), (700, false), (9000, true)] {
            samples.push(Sample::new(layout, length, begins_segment, false));
        }
        samples.push(Sample::new(layout, 700, false, true));
    }
    let mistakes = ["damaged-header-passes-for-torn", "unreadable-write-passes-for-torn"];
    assert_catches(&mistakes, || samples.iter().try_for_each(Sample::check));
}

#[test]
fn no_set_of_sectors_that_a_power_failure_left_passes_for_damage() {
    let sample = Sample::new(Layout::Stamped, 4500, false, false);
    let sectors = sample.last.len() / SECTOR_BYTES;
    for missing in 1..1_u32 << sectors {
        let mut image = Image::default();
        image.bytes.clone_from(&sample.bytes);
        let written = image.bytes[sample.last.clone()].chunks_mut(SECTOR_BYTES).enumerate();
        written.filter(|(index, _)| missing >> index & 1 == 1).for_each(|(_, it)| it.fill(0));
        let replay = Replay::of(&image, sample.expected).expect("only the last write is torn");
        assert_eq!((replay.writes.len(), replay.damaged), (2, None), "{missing:b}");
        assert_eq!(replay.is_reusable, missing.count_ones() as usize == sectors);
    }
}

#[test]
fn a_clean_stop_excuses_nothing_if_an_earlier_release_has_written_since() {
    for layout in [Layout::Stamped, Layout::Plain] {
        let mut sample = Sample::new(layout, 700, false, false);
        sample.expected.is_closed = true;
        assert!(sample.replay(3, Damage::FlippedBit(0)).is_err());
        let replay = sample.replay(sample.last.start, Damage::Unreadable);
        assert_eq!(replay.expect("the earlier writes are intact").damaged, Some(5));
    }
}

#[test]
fn a_torn_first_write_after_a_start_is_not_damaged_where_an_older_record_ends() {
    let mut sample = Sample::new(Layout::Stamped, 700, false, true);
    sample.expected.is_closed = false;
    let later = sample.last.end.next_multiple_of(BLOCK_BYTES) + SECTOR_BYTES;
    sample.bytes[later - STAMP_BYTES..later].copy_from_slice(&6_u64.to_le_bytes());
    assert_eq!(sample.replay(100, Damage::FlippedBit(0)).expect("nothing is lost").damaged, None);
}

#[test]
fn a_file_of_which_nothing_can_be_read_is_not_called_damaged() {
    let gone = Image::read_by(FILE_BYTES, |_, _| Err(Error::from_raw_os_error(libc::EIO)));
    assert!(gone.is_err_and(|error| error.kind() != ErrorKind::InvalidData));
}
