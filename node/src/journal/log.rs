//! The journal's write-ahead log: one file whose blocks are written again and again.
//!
//! A vote waits for one sync, and the cost of a sync depends on the file. A file that grows also has to record its new
//! size in the file system's own journal, where it waits for the data of all other files; a block that was written
//! before is simply written again. Measured on ext4: 130 µs against 280 µs for 32 KiB, and 410 µs through RocksDB's own
//! log, which cannot reuse its files and still tell a torn last record from a garbled one. So RocksDB keeps the
//! records, without a log of its own, and this file makes them durable.
//!
//! The file is a header of 4,096 bytes and segments of equal size, which `ring` fills in any order. It grows by whole steps
//! of zeros. Earlier releases fill only the first two segments, but read all of them. The file is seldom read, so
//! writes bypass the page cache where the file system allows that.
//!
//! | header             | bytes |   | record             | bytes                        |
//! |--------------------|-------|---|--------------------|------------------------------|
//! | `conclave journal` | 16    |   | magic              | 4                            |
//! | format, LE         | 4     |   | CRC-32, LE         | 4, over all that follows     |
//! | segment, bytes, LE | 8     |   | payload length, LE | 4                            |
//! | log id             | 8     |   | number, LE         | 8                            |
//! | CRC-32, LE         | 4     |   | log id             | 8                            |
//! |                    |       |   | payload            | length, then zeros to a block|
//!
//! A record starts on a block of 4,096 bytes and is padded with zeros to the next. Most disks with sectors of 512 bytes
//! rewrite a whole block at once, and a power failure meanwhile must not damage an earlier record. The first releases
//! began records on any 512-byte sector; such logs are read all the same, and those releases read this one. In the
//! [stamped](Layout::Stamped) layout the last 8 bytes of each sector of a record repeat the record's number. The log id
//! is random, so that neither the remains of an older log nor a payload that looks like a record is taken for one.
//!
//! A log is read back from the record after the last flushed one, number by number, until one is not there. Only one
//! write is under way at a time, so only the very last record can be torn. If an intact record with a higher number
//! exists, the missing one was damaged after it was reported. For the very last record only stamps show the difference:
//! a sector that a power failure kept from being written does not have the record's number.
//!
//! A file that was cut short looks like one whose later records were never written. So the file's length is durable,
//! and recorded outside the file, before a record goes into a new step ([`Expected::bytes`]).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Error, ErrorKind, Result};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;

const HEADER_BYTES: u64 = 4096;
const HEADER_MAGIC: &[u8; 16] = b"conclave journal";
const RECORD_MAGIC: [u8; 4] = *b"CjR1";
const RECORD_HEADER_BYTES: usize = 28;
/// Bytes that a disk writes completely or not at all.
const SECTOR_BYTES: usize = 512;
/// Bytes that a disk, or the system's page cache, may write again when one sector of them is written.
const BLOCK_BYTES: usize = 4096;
const STAMP_BYTES: usize = 8;
/// The file grows by this much at a time. Bytes.
const STEP_BYTES: u64 = 4 << 20;
/// The least payload that is a sign of a heavy load. Bytes.
const LARGE_BYTES: usize = 32 << 10;
/// One segment of a new log. Bytes.
pub(super) const SEGMENT_BYTES: u64 = 32 << 20;
/// The length of a new file. Bytes.
pub(super) const NEW_BYTES: u64 = HEADER_BYTES + STEP_BYTES;

/// How a record lies in its sectors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The record's bytes, one after the other; every release reads this layout. If the last record is there only in
    /// part, nothing shows whether it was ever durable.
    Plain,
    /// Each sector ends with the record's number, so that a write which a power failure tore is told from one that was
    /// damaged after it was reported.
    Stamped,
}

impl Layout {
    /// The log's format number.
    const fn format(self) -> u32 {
        match self {
            Self::Plain => 1,
            Self::Stamped => 2,
        }
    }

    /// How many bytes of a record a sector holds.
    const fn sector_holds(self) -> usize {
        match self {
            Self::Plain => SECTOR_BYTES,
            Self::Stamped => SECTOR_BYTES - STAMP_BYTES,
        }
    }

    /// Bytes that a record with such a payload takes.
    const fn record_bytes(self, payload_bytes: usize) -> usize {
        (RECORD_HEADER_BYTES + payload_bytes).div_ceil(self.sector_holds()) * SECTOR_BYTES
    }

    /// Spreads the first `length` bytes of a record's blocks over their sectors.
    fn lay_out(self, record: &mut [u8], length: usize, number: u64) {
        if self == Self::Plain {
            return;
        }
        let holds = self.sector_holds();
        for sector in (0..length.div_ceil(holds)).rev() {
            let (from, to) = (sector * holds, length.min((sector + 1) * holds));
            let start = sector * SECTOR_BYTES;
            record.copy_within(from..to, start);
            record[start + (to - from)..start + holds].fill(0);
            record[start + holds..start + SECTOR_BYTES].copy_from_slice(&number.to_le_bytes());
        }
    }

    /// The record that lies in these sectors, or `None` where one of them is not of this write.
    fn gather(self, sectors: &[u8], length: usize, number: u64) -> Option<Cow<'_, [u8]>> {
        match self {
            Self::Plain => sectors.get(..length).map(Cow::Borrowed),
            Self::Stamped => {
                let mut record = Vec::with_capacity(sectors.len());
                for sector in sectors.chunks_exact(SECTOR_BYTES) {
                    let (part, stamp) = sector.split_at(self.sector_holds());
                    if stamp != number.to_le_bytes() {
                        return None;
                    }
                    record.extend_from_slice(part);
                }
                record.truncate(length);
                Some(Cow::Owned(record))
            }
        }
    }
}

/// The open log.
pub(super) struct Log {
    file: Arc<File>,
    /// The same file, opened for writes that bypass the page cache.
    direct: Option<File>,
    id: [u8; 8],
    layout: Layout,
    segment_bytes: u64,
    /// The file is written up to here.
    grown: u64,
    /// Where the next record goes.
    position: u64,
    /// The end of the segment that is being filled.
    end: u64,
    /// The next record is built here; kept for its memory.
    buffer: Vec<u8>,
}

/// The place of one write in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) number: u64,
    position: u64,
    bytes: usize,
}

/// The facts that the journal's storage has about its log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expected {
    /// The log's id.
    pub(super) id: [u8; 8],
    /// The last record that the storage holds without the log.
    pub(super) flushed: u64,
    /// The least length of the file. Earlier releases recorded none.
    pub(super) bytes: Option<u64>,
}

/// The records that were read back from a log.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Replay {
    /// Payloads by number, in order, without gaps.
    pub(super) writes: Vec<(u64, Vec<u8>)>,
    /// The number of the write after them, if all of it is there but damaged. Only the stamped layout can tell.
    pub(super) damaged: Option<u64>,
}

impl Replay {
    /// Reads back what follows the flushed records, and changes nothing in the file.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub(super) fn read(path: &Path, expected: Expected) -> Result<Self> {
        parse(&std::fs::read(path)?, expected).map(|(_, _, replay)| replay)
    }
}

impl Log {
    /// Creates the file; durable once its directory is synced.
    pub(super) fn create(
        path: &Path,
        id: [u8; 8],
        layout: Layout,
        segment_bytes: u64,
    ) -> Result<()> {
        let file = File::create_new(path)?;
        let mut header = Vec::with_capacity(40);
        header.extend_from_slice(HEADER_MAGIC);
        header.extend_from_slice(&layout.format().to_le_bytes());
        header.extend_from_slice(&segment_bytes.to_le_bytes());
        header.extend_from_slice(&id);
        header.extend_from_slice(&crc32fast::hash(&header).to_le_bytes());
        header.resize(HEADER_BYTES as usize, 0);
        file.write_all_at(&header, 0)?;
        file.write_all_at(&vec![0; STEP_BYTES as usize], HEADER_BYTES)?;
        file.sync_all()
    }

    /// Opens the file and reads back what follows the flushed records.
    ///
    /// # Errors
    /// `InvalidData` where the file is not this log, was cut, or a reported record is damaged, `Unsupported`
    /// where a later build wrote it; else what the file system says.
    pub(super) fn open(path: &Path, expected: Expected) -> Result<(Self, Replay)> {
        let Expected { id, flushed, .. } = expected;
        let file = File::options().read(true).write(true).open(path)?;
        let bytes = std::fs::read(path)?;
        let (layout, segment_bytes, replay) = parse(&bytes, expected)?;
        if layout == Layout::Stamped && replay.damaged.is_none() {
            let next = replay.writes.last().map_or(flushed, |(number, _)| *number) + 1;
            erase(&file, &bytes, next)?;
        }
        let log = Self {
            file: Arc::new(file),
            direct: File::options().write(true).custom_flags(libc::O_DIRECT).open(path).ok(),
            id,
            layout,
            segment_bytes,
            grown: bytes.len() as u64,
            position: HEADER_BYTES,
            end: HEADER_BYTES + segment_bytes,
            buffer: Vec::new(),
        };
        Ok((log, replay))
    }

    /// Whether an empty segment has room for such a payload.
    pub(super) fn can_hold(&self, payload_bytes: usize) -> bool {
        self.taken(payload_bytes) <= self.segment_bytes
    }

    /// Bytes that a record with such a payload takes of the file.
    fn taken(&self, payload_bytes: usize) -> u64 {
        self.layout.record_bytes(payload_bytes).next_multiple_of(BLOCK_BYTES) as u64
    }

    /// Whether the segment that is being filled has room for such a payload.
    pub(super) fn has_room(&self, payload_bytes: usize) -> bool {
        self.position + self.taken(payload_bytes) <= self.end
    }

    /// Whether the file is long enough for such a payload.
    pub(super) fn is_grown_for(&self, payload_bytes: usize) -> bool {
        self.position + self.taken(payload_bytes) <= self.grown
    }

    /// Adds zeros, by whole steps, until the file is long enough for such a payload. Returns its length, which is
    /// durable.
    pub(super) fn grow_for(&mut self, payload_bytes: usize) -> Result<u64> {
        // Written zeros make the syncs of small records quick. Beside large ones they would only double the work.
        if payload_bytes >= LARGE_BYTES && self.allocate_segment() {
            self.grown = self.end;
        }
        while !self.is_grown_for(payload_bytes) {
            let start = self.clear_buffer(STEP_BYTES as usize);
            self.buffer.resize(start + STEP_BYTES as usize, 0);
            self.write_buffer(start, self.grown)?;
            self.grown += STEP_BYTES;
        }
        self.file.sync_data()?;
        Ok(self.grown)
    }

    /// The file's length. Bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.grown
    }

    pub(super) fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    /// Goes on at the start of a segment. All records that it made durable must have been flushed.
    pub(super) fn begin_segment(&mut self, index: u64) {
        self.position = HEADER_BYTES + index * self.segment_bytes;
        self.end = self.position + self.segment_bytes;
    }

    /// Writes one record and syncs it. `fill` appends the payload.
    ///
    /// # Panics
    /// If the segment or the file is too short for it; see [`Self::has_room`] and [`Self::is_grown_for`].
    pub(super) fn append(
        &mut self,
        number: u64,
        payload_bytes: usize,
        fill: impl FnOnce(&mut Vec<u8>),
    ) -> Result<Place> {
        assert!(self.has_room(payload_bytes), "the caller begins a segment first");
        assert!(self.is_grown_for(payload_bytes), "the caller grows the file first");
        let (taken, filled) =
            (self.taken(payload_bytes) as usize, RECORD_HEADER_BYTES + payload_bytes);
        let start = self.clear_buffer(taken);
        self.buffer.resize(start + RECORD_HEADER_BYTES, 0);
        fill(&mut self.buffer);
        assert_eq!(self.buffer.len(), start + filled, "the payload has its stated size");
        self.buffer.resize(start + taken, 0);
        let record = &mut self.buffer[start..];
        let length = u32::try_from(payload_bytes).expect("less than a segment");
        record[..4].copy_from_slice(&RECORD_MAGIC);
        record[8..12].copy_from_slice(&length.to_le_bytes());
        record[12..20].copy_from_slice(&number.to_le_bytes());
        record[20..28].copy_from_slice(&self.id);
        let checksum = crc32fast::hash(&record[8..filled]);
        record[4..8].copy_from_slice(&checksum.to_le_bytes());
        self.layout.lay_out(record, filled, number);
        self.write_buffer(start, self.position)?;
        self.file.sync_data()?;
        let place = Place { number, position: self.position, bytes: taken };
        self.position += taken as u64;
        // One huge record must not hold its memory for ever.
        self.buffer.shrink_to(STEP_BYTES as usize);
        Ok(place)
    }

    /// Returns a function with which any thread reads the payload of a record, until its segment is reused.
    pub(super) fn reader(&self) -> impl Fn(Place) -> Result<Vec<u8>> + use<> {
        let (file, id, layout) = (Arc::clone(&self.file), self.id, self.layout);
        move |Place { number, position, bytes }| {
            let mut blocks = vec![0; bytes];
            file.read_exact_at(&mut blocks, position)?;
            let record = records(&blocks, id, layout, 0).intact.remove(&number);
            let record = record.ok_or_else(|| invalid(format!("write {number} is damaged")))?;
            Ok(record[RECORD_HEADER_BYTES..].to_vec())
        }
    }

    /// Extends the file to the end of the present segment without writing it; false if the file system cannot.
    fn allocate_segment(&self) -> bool {
        let missing = self.end.saturating_sub(self.grown);
        rustix::fs::fallocate(&self.file, rustix::fs::FallocateFlags::empty(), self.grown, missing)
            .is_ok()
    }

    /// Makes room for so many bytes at an address that suits a direct write, and returns their offset in the buffer.
    fn clear_buffer(&mut self, bytes: usize) -> usize {
        self.buffer.clear();
        self.buffer.reserve(BLOCK_BYTES + bytes);
        self.buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES
    }

    #[cfg(test)]
    pub(super) fn fill_the_disk(&mut self) {
        self.direct = File::options().write(true).open("/dev/full").ok();
    }

    fn write_buffer(&self, start: usize, position: u64) -> Result<()> {
        let write = |file: &File| file.write_all_at(&self.buffer[start..], position);
        match self.direct.as_ref().map(write) {
            // The disk has larger blocks, or a crash has left the file with an odd length.
            Some(Err(error)) if error.kind() == ErrorKind::InvalidInput => write(&self.file),
            Some(written) => written,
            None => write(&self.file),
        }
    }
}

/// Checks a file's content, and returns its layout, the size of a segment, and the records after the flushed ones.
fn parse(bytes: &[u8], expected: Expected) -> Result<(Layout, u64, Replay)> {
    let Expected { id, flushed, bytes: recorded } = expected;
    let (layout, segment_bytes) = check_header(bytes, id)?;
    check_length(bytes, recorded)?;
    let replay = follow(records(bytes, id, layout, flushed), flushed)?;
    Ok((layout, segment_bytes, replay))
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

/// Erases the sectors that a power failure left of a write that was never reported. The next write has the same number,
/// and may have the same place. If a power failure tore that one as well, sectors of the first attempt would stand in
/// for its missing ones, and it would look complete and damaged.
fn erase(file: &File, bytes: &[u8], number: u64) -> Result<()> {
    let mut erased = false;
    for (index, sector) in bytes.chunks_exact(SECTOR_BYTES).enumerate() {
        if index * SECTOR_BYTES >= HEADER_BYTES as usize && sector.ends_with(&number.to_le_bytes())
        {
            file.write_all_at(&[0; SECTOR_BYTES], (index * SECTOR_BYTES) as u64)?;
            erased = true;
        }
    }
    if erased { file.sync_data() } else { Ok(()) }
}

fn invalid(reason: String) -> Error {
    Error::new(ErrorKind::InvalidData, reason)
}

/// Checks the header and returns the layout and the size of a segment.
fn check_header(bytes: &[u8], id: [u8; 8]) -> Result<(Layout, u64)> {
    let Some((header, checksum)) =
        bytes.get(..40).and_then(|header| header.split_last_chunk::<4>())
    else {
        return Err(invalid("the log is shorter than its header".to_owned()));
    };
    if crc32fast::hash(header) != u32::from_le_bytes(*checksum) || !header.starts_with(HEADER_MAGIC)
    {
        return Err(invalid("the log's header is damaged".to_owned()));
    }
    let format = u32::from_le_bytes(array(&header[16..20]));
    let layouts = [Layout::Plain, Layout::Stamped];
    let Some(layout) = layouts.into_iter().find(|layout| layout.format() == format) else {
        return Err(Error::new(ErrorKind::Unsupported, format!("a log of format {format}")));
    };
    if header[28..36] != id {
        return Err(invalid("the log belongs to another journal".to_owned()));
    }
    Ok((layout, u64::from_le_bytes(array(&header[20..28]))))
}

fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let mut array = [0; N];
    array.copy_from_slice(bytes);
    array
}

/// The records above `flushed`, by number.
#[derive(Default)]
struct Records<'a> {
    /// The intact ones, with their headers.
    intact: BTreeMap<u64, Cow<'a, [u8]>>,
    /// The numbers of records of which every sector is there, but not as it was written.
    damaged: BTreeSet<u64>,
}

fn records(bytes: &[u8], id: [u8; 8], layout: Layout, flushed: u64) -> Records<'_> {
    let mut records = Records::default();
    let mut position = 0;
    while let Some(header) = bytes.get(position..position + RECORD_HEADER_BYTES) {
        let mut step = SECTOR_BYTES;
        if header[..4] == RECORD_MAGIC && header[20..28] == id {
            let checksum = u32::from_le_bytes(array(&header[4..8]));
            let length = u32::from_le_bytes(array(&header[8..12])) as usize;
            let number = u64::from_le_bytes(array(&header[12..20]));
            let taken = layout.record_bytes(length);
            let sectors = bytes.get(position..position.saturating_add(taken));
            let record = sectors
                .and_then(|sectors| layout.gather(sectors, RECORD_HEADER_BYTES + length, number));
            match record {
                Some(record) if crc32fast::hash(&record[8..]) == checksum => {
                    if number > flushed {
                        records.intact.insert(number, record);
                    }
                    step = taken;
                }
                Some(_) if layout == Layout::Stamped && number > flushed => {
                    records.damaged.insert(number);
                }
                Some(_) | None => {}
            }
        }
        position += step;
    }
    records
}

/// The records after `flushed`, in order, up to the first that is not there.
fn follow(records: Records<'_>, flushed: u64) -> Result<Replay> {
    let Records { mut intact, mut damaged } = records;
    let mut writes = Vec::with_capacity(intact.len());
    let mut next = flushed + 1;
    while let Some(record) = intact.remove(&next) {
        writes.push((next, record[RECORD_HEADER_BYTES..].to_vec()));
        next += 1;
    }
    match intact.first_key_value() {
        None => Ok(Replay { writes, damaged: damaged.take(&next) }),
        Some((later, _)) => {
            Err(invalid(format!("write {next} is damaged or missing, and write {later} is there")))
        }
    }
}
