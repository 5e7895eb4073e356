//! Reads a log back at a start, and tells a write that a power failure tore from one that was damaged later.
//!
//! Records are read in order, starting after the last flushed one, until one is missing. Only one write is in
//! flight at a time, so only the very last can be torn, and a torn write was never reported. A missing write counts as
//! damaged in these cases:
//!
//! | sign | why no power failure explains it |
//! |---|---|
//! | A later write is intact. | That one began after this one was synced. |
//! | Each of its sectors has its stamp, or the first has the stamp and a wrong header. | A disk writes a sector whole or not at all. |
//! | A block in which it may lie is unreadable. | Nothing shows that it was never written. |
//!
//! Nothing tells a torn write from a last write that seems to lack a sector: one that has lost its content together with its
//! stamp or its length, as when a sector is zeroed. In the plain layout that holds for all damage to the last write.
//!
//! After a clean stop no record is needed, so unreadable blocks and a damaged header do no harm then.

use super::image::Image;
use super::{
    BLOCK_BYTES, Format, HEADER_BYTES, Layout, NEW_BYTES, RECORD_HEADER_BYTES, RECORD_MAGIC,
    RecordHeader, SECTOR_BYTES, SEGMENT_BYTES, STEP_BYTES, invalid,
};
use crate::planted::mistake;
use std::collections::BTreeMap;
use std::io::Result;
use std::ops::Range;
use std::path::Path;

/// The facts that the journal's storage has about its log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExpectedLog {
    /// The log's id.
    pub(crate) id: [u8; 8],
    /// The last record that the storage holds without the log.
    pub(crate) flushed: u64,
    /// The least length of the file. Earlier releases recorded none.
    pub(crate) bytes: Option<u64>,
    /// Whether the journal was closed after the write `flushed`, and not opened since.
    pub(crate) is_closed: bool,
}

/// The records that were read back from a log, and the state of its file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Replay {
    /// Payloads by number, in order, without gaps.
    pub(crate) writes: Vec<(u64, Vec<u8>)>,
    /// The number of the write after them, if it is damaged.
    pub(crate) damaged: Option<u64>,
    pub(crate) format: Format,
    /// Whether the file can be filled again. It cannot if a part of it is unreadable, or if sectors of a torn write are left.
    /// The next write has the same number. If it were torn too, they would stand in for its missing sectors, and it would look
    /// complete and damaged.
    pub(crate) is_reusable: bool,
}

impl Replay {
    /// Reads back what follows the flushed records, and changes nothing in the file.
    ///
    /// # Errors
    /// `InvalidData` where the file is not this log, was cut, or a write before the last is damaged, `Unsupported`
    /// where a later build wrote it; else what the file system says.
    pub(crate) fn read(path: &Path, expected: ExpectedLog) -> Result<Self> {
        Self::of(&Image::read(path)?, expected)
    }

    pub(super) fn of(image: &Image, expected: ExpectedLog) -> Result<Self> {
        let format = Format::of_file(&image.bytes, expected.id)?;
        check_length(&image.bytes, expected.bytes)?;
        let unknown = |layout| Format { layout, segment_bytes: SEGMENT_BYTES };
        let is_closed = |layout| Scan::new(image, unknown(layout), expected).is_closed();
        match format {
            Some(format) => Scan::new(image, format, expected).follow(),
            None if [Layout::Plain, Layout::Stamped].into_iter().all(is_closed) => {
                let format = unknown(Layout::Plain);
                Ok(Self { writes: Vec::new(), damaged: None, format, is_reusable: false })
            }
            None => Err(invalid("the log's header is damaged".to_owned())),
        }
    }
}

/// Refuses a file that was cut short. It may be longer than recorded, if the process ended while the file grew.
fn check_length(bytes: &[u8], recorded: Option<u64>) -> Result<()> {
    let length = bytes.len() as u64;
    let least = recorded.unwrap_or(NEW_BYTES);
    if length < least {
        return Err(invalid(format!("the log was cut from at least {least} to {length} bytes")));
    }
    // Without a recorded length only the file's end shows a cut: a step that was not finished ends in zeros.
    let ends_in_zeros = || bytes.iter().rev().take(BLOCK_BYTES).all(|byte| *byte == 0);
    if recorded.is_none() && !(length - HEADER_BYTES).is_multiple_of(STEP_BYTES) && !ends_in_zeros()
    {
        return Err(invalid(format!("the log was cut to {length} bytes, among its records")));
    }
    Ok(())
}

/// The records that one pass over a file finds.
struct Scan<'a> {
    image: &'a Image,
    format: Format,
    expected: ExpectedLog,
    /// The payloads of the intact records above the flushed one.
    intact: BTreeMap<u64, Vec<u8>>,
    /// The bytes that the headers of the other records claim.
    broken: Vec<(u64, Range<usize>)>,
    /// The number and the end of the newest intact record, flushed or not.
    newest: Option<(u64, usize)>,
}

impl<'a> Scan<'a> {
    fn new(image: &'a Image, format: Format, expected: ExpectedLog) -> Self {
        let (intact, broken, newest) = Default::default();
        let mut scan = Self { image, format, expected, intact, broken, newest };
        let mut position = HEADER_BYTES as usize;
        while let Some(header) = image.bytes.get(position..).and_then(RecordHeader::read) {
            let is_record = header.magic == RECORD_MAGIC && header.id == expected.id;
            position += if is_record { scan.take(header, position) } else { SECTOR_BYTES };
        }
        scan
    }

    /// Notes the record at this position, and returns the distance to the next place where one may begin.
    fn take(&mut self, header: RecordHeader, position: usize) -> usize {
        let taken = self.format.layout.record_bytes(header.length as usize);
        let Some(payload) = header.payload(&self.image.bytes[position..], self.format.layout)
        else {
            self.broken.push((header.number, position..position.saturating_add(taken)));
            return SECTOR_BYTES;
        };
        self.newest = self.newest.max(Some((header.number, position + taken)));
        if header.number > self.expected.flushed {
            self.intact.insert(header.number, payload);
        }
        taken
    }

    /// Whether nothing was written since a clean stop. The storage's note is not enough, since earlier releases do not remove it.
    fn is_closed(&self) -> bool {
        self.expected.is_closed
            && self.newest.is_none_or(|(number, _)| number <= self.expected.flushed)
    }

    /// The places at which the write after the newest record may begin.
    fn starts(&self) -> impl Iterator<Item = usize> {
        let segments = (HEADER_BYTES as usize..self.image.bytes.len())
            .step_by(self.format.segment_bytes as usize);
        segments.chain(self.newest.map(|(_, end)| end.next_multiple_of(BLOCK_BYTES)))
    }

    /// Takes the records after the flushed one, in order, up to the first that is not there.
    fn follow(mut self) -> Result<Replay> {
        let (mut writes, mut next) = (Vec::new(), self.expected.flushed + 1);
        while let Some(payload) = self.intact.remove(&next).or_else(|| self.repair(next)) {
            writes.push((next, payload));
            next += 1;
        }
        if let Some(later) = self.intact.keys().next() {
            let reason = format!("write {next} is damaged or missing, and write {later} is there");
            return Err(invalid(reason));
        }
        let remains = self.stamped(next);
        let is_damaged =
            remains.iter().any(|(start, run)| self.was_written_whole(*start, run, next))
                || self.may_be_unreadable(next);
        Ok(Replay {
            writes,
            damaged: is_damaged.then_some(next),
            format: self.format,
            is_reusable: self.image.is_whole() && remains.is_empty(),
        })
    }

    /// The runs of neighbouring sectors that have the stamp of this write: the position of each, and its bytes without the stamps.
    fn stamped(&self, number: u64) -> Vec<(usize, Vec<u8>)> {
        let mut runs: Vec<Range<usize>> = Vec::new();
        let sectors =
            self.image.bytes.as_chunks::<SECTOR_BYTES>().0.iter().zip((0..).step_by(SECTOR_BYTES));
        for (sector, start) in sectors.skip(HEADER_BYTES as usize / SECTOR_BYTES) {
            if self.format.layout == Layout::Stamped && sector.ends_with(&number.to_le_bytes()) {
                let run = runs.pop_if(|run| run.end == start);
                runs.push(run.map_or(start, |run| run.start)..start + SECTOR_BYTES);
            }
        }
        let gathered =
            |run: Range<usize>| Layout::Stamped.gather(&self.image.bytes[run]).into_owned();
        runs.into_iter().map(|run| (run.start, gathered(run))).collect()
    }

    /// The payload of a write whose header is damaged outside of its checksum.
    fn repair(&self, number: u64) -> Option<Vec<u8>> {
        let repaired = |run: Vec<u8>| {
            let header = RecordHeader { number, id: self.expected.id, ..RecordHeader::read(&run)? };
            let bytes = &run[RECORD_HEADER_BYTES..];
            // The payload ends somewhere in the last sector.
            let least = bytes.len().saturating_sub(Layout::Stamped.sector_holds());
            let mut payload = crc32fast::Hasher::new();
            payload.update(&bytes[..least]);
            for length in least..=bytes.len() {
                let mut whole = RecordHeader { length: length.try_into().ok()?, ..header }.hasher();
                whole.combine(&payload);
                if whole.finalize() == header.checksum {
                    return Some(bytes[..length].to_vec());
                }
                payload.update(bytes.get(length..=length)?);
            }
            None
        };
        // A later sector of a torn write is not tried, since a checksum proves little after so many attempts.
        let begins_record = |run: &Vec<u8>| {
            RecordHeader::read(run)
                .is_some_and(|it| it.id == self.expected.id || it.magic == RECORD_MAGIC)
        };
        let mut runs = self.stamped(number).into_iter().map(|(_, run)| run).filter(begins_record);
        runs.find_map(repaired).filter(|_| !mistake("damaged-header-passes-for-torn"))
    }

    /// Whether a run of sectors with this write's stamp shows that the write was not torn.
    fn was_written_whole(&self, start: usize, run: &[u8], number: u64) -> bool {
        let Some(header) = RecordHeader::read(run) else { return false };
        if header.id != self.expected.id {
            // No client knows the id, so this is a later sector of the write, unless it lies where only the first can. After a
            // start the log is filled from its beginning again, so a flushed record may end in the middle of this write.
            let is_stale = self.newest.is_some_and(|(newest, _)| newest <= self.expected.flushed);
            let begins_segment =
                (start as u64 - HEADER_BYTES).is_multiple_of(self.format.segment_bytes);
            return self.starts().any(|it| it == start) && (begins_segment || !is_stale);
        }
        // A lower number is that of an older record, whose stamp is damaged.
        let fits = header.length as usize <= run.len() - RECORD_HEADER_BYTES;
        header.magic != RECORD_MAGIC || header.number > number || (header.number == number && fits)
    }

    /// Whether an unreadable block may hold a part of this write.
    fn may_be_unreadable(&self, number: u64) -> bool {
        if self.is_closed() || mistake("unreadable-write-passes-for-torn") {
            return false;
        }
        let headers = self.starts().map(|start| start..start + RECORD_HEADER_BYTES);
        let claimed = self.broken.iter().filter(|it| it.0 == number).map(|it| it.1.clone());
        headers.chain(claimed).any(|bytes| self.image.lacks(bytes))
    }
}
