//! The journal's write-ahead log: one file whose blocks are written again and again.
//!
//! A vote waits for one sync, and the cost of a sync depends on the file. A file that grows also has to record its new
//! size in the file system's own journal, where it waits for the data of all other files; a block that was written
//! before is simply written again. Measured on ext4: 130 µs against 280 µs for 32 KiB, and 410 µs through RocksDB's own
//! log, which cannot reuse its files and still tell a torn last record from a garbled one. So RocksDB keeps the
//! records, without a log of its own, and this file makes them durable.
//!
//! The file is a header of 4,096 bytes and segments of equal size, which `ring` fills in any order. It grows by whole steps
//! of zeros. The file is seldom read, so writes bypass the page cache where the file system allows that.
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
//! began records on any 512-byte sector; such logs are read all the same. In the
//! [stamped](Layout::Stamped) layout the last 8 bytes of each sector of a record repeat the record's number. The log id
//! is random, so that neither the remains of an older log nor a payload that looks like a record is taken for one.
//!
//! `replay` reads a log back, and tells a torn write from a damaged one.
//!
//! A file that was cut short looks like one whose later records were never written. So the file's length is durable,
//! and recorded outside the file, before a record goes into a new step ([`ExpectedLog::bytes`]).

mod image;
mod replay;
#[cfg(test)]
mod tests;

pub(super) use replay::{ExpectedLog, Replay};

use conclave_config::files::sync_parent;
use std::borrow::Cow;
use std::fs::{self, File};
use std::io::{Error, ErrorKind, Result};
use std::os::unix::fs::FileExt as _;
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

    /// The bytes that lie in these sectors, without the stamps.
    fn gather(self, sectors: &[u8]) -> Cow<'_, [u8]> {
        match self {
            Self::Plain => Cow::Borrowed(sectors),
            Self::Stamped => {
                let parts = sectors
                    .as_chunks::<SECTOR_BYTES>()
                    .0
                    .iter()
                    .map(|it| &it[..self.sector_holds()]);
                Cow::Owned(parts.collect::<Vec<_>>().concat())
            }
        }
    }
}

/// The part of a file's header that says how to read the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Format {
    pub(super) layout: Layout,
    pub(super) segment_bytes: u64,
}

impl Format {
    fn header(self, id: [u8; 8]) -> Vec<u8> {
        let mut header = HEADER_MAGIC.to_vec();
        header.extend_from_slice(&self.layout.format().to_le_bytes());
        header.extend_from_slice(&self.segment_bytes.to_le_bytes());
        header.extend_from_slice(&id);
        header.extend_from_slice(&crc32fast::hash(&header).to_le_bytes());
        header.resize(HEADER_BYTES as usize, 0);
        header
    }

    /// Reads the header of the log with this id; `None` if it is damaged.
    fn of_file(bytes: &[u8], id: [u8; 8]) -> Result<Option<Self>> {
        let Some((header, checksum)) = bytes.get(..40).and_then(<[u8]>::split_last_chunk::<4>)
        else {
            return Err(invalid("the log is shorter than its header".to_owned()));
        };
        if crc32fast::hash(header) != u32::from_le_bytes(*checksum)
            || !header.starts_with(HEADER_MAGIC)
        {
            return Ok(None);
        }
        let format = u32::from_le_bytes(array(&header[16..20]));
        let layouts = [Layout::Plain, Layout::Stamped];
        let Some(layout) = layouts.into_iter().find(|layout| layout.format() == format) else {
            return Err(Error::new(ErrorKind::Unsupported, format!("a log of format {format}")));
        };
        if header[28..36] != id {
            return Err(invalid("the log belongs to another journal".to_owned()));
        }
        Ok(Some(Self { layout, segment_bytes: u64::from_le_bytes(array(&header[20..28])) }))
    }
}

/// The header of a record.
#[derive(Clone, Copy)]
struct RecordHeader {
    magic: [u8; 4],
    checksum: u32,
    length: u32,
    number: u64,
    id: [u8; 8],
}

impl RecordHeader {
    fn read(record: &[u8]) -> Option<Self> {
        let header = record.get(..RECORD_HEADER_BYTES)?;
        Some(Self {
            magic: array(&header[..4]),
            checksum: u32::from_le_bytes(array(&header[4..8])),
            length: u32::from_le_bytes(array(&header[8..12])),
            number: u64::from_le_bytes(array(&header[12..20])),
            id: array(&header[20..]),
        })
    }

    fn write(self, record: &mut [u8]) {
        record[..4].copy_from_slice(&self.magic);
        record[4..8].copy_from_slice(&self.checksum.to_le_bytes());
        record[8..12].copy_from_slice(&self.length.to_le_bytes());
        record[12..20].copy_from_slice(&self.number.to_le_bytes());
        record[20..RECORD_HEADER_BYTES].copy_from_slice(&self.id);
    }

    /// The checksum over this header's fields, which the payload continues.
    fn hasher(self) -> crc32fast::Hasher {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&self.length.to_le_bytes());
        hasher.update(&self.number.to_le_bytes());
        hasher.update(&self.id);
        hasher
    }

    fn checksum_with(self, payload: &[u8]) -> u32 {
        let mut hasher = self.hasher();
        hasher.update(payload);
        hasher.finalize()
    }

    /// The payload of the record with this header that begins with these sectors, if it is intact.
    fn payload(self, sectors: &[u8], layout: Layout) -> Option<Vec<u8>> {
        let length = self.length as usize;
        let record = layout.gather(sectors.get(..layout.record_bytes(length))?);
        let payload = &record[RECORD_HEADER_BYTES..][..length];
        (self.checksum_with(payload) == self.checksum).then(|| payload.to_vec())
    }
}

/// The open log.
pub(super) struct Log {
    file: Arc<File>,
    /// The same file, opened for writes that bypass the page cache.
    direct: Option<File>,
    id: [u8; 8],
    format: Format,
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
pub(super) struct WritePlace {
    pub(super) number: u64,
    position: u64,
    bytes: usize,
}

impl Log {
    /// Puts an empty log at this path, durably and in one step. A log that was there must have no record that is needed.
    pub(super) fn create(path: &Path, id: [u8; 8], format: Format) -> Result<()> {
        let draft = path.with_extension("new");
        let file = File::create(&draft)?;
        file.write_all_at(&format.header(id), 0)?;
        file.write_all_at(&vec![0; STEP_BYTES as usize], HEADER_BYTES)?;
        file.sync_all()?;
        fs::rename(draft, path)?;
        sync_parent(path)
    }

    /// Opens a log whose records the storage has flushed, to fill it from its start.
    pub(super) fn open(path: &Path, id: [u8; 8], format: Format) -> Result<Self> {
        let file = File::options().read(true).write(true).open(path)?;
        Ok(Self {
            grown: file.metadata()?.len(),
            file: Arc::new(file),
            direct: conclave_system::files::open_direct(File::options().write(true), path),
            id,
            format,
            position: HEADER_BYTES,
            end: HEADER_BYTES + format.segment_bytes,
            buffer: Vec::new(),
        })
    }

    /// Replaces this log, at this path, by an empty one of this layout.
    pub(super) fn replace(&mut self, path: &Path, layout: Layout) -> Result<()> {
        let format = Format { layout, ..self.format };
        Self::create(path, self.id, format)?;
        *self = Self::open(path, self.id, format)?;
        Ok(())
    }

    pub(super) fn layout(&self) -> Layout {
        self.format.layout
    }

    /// Whether an empty segment has room for such a payload.
    pub(super) fn can_hold(&self, payload_bytes: usize) -> bool {
        self.taken(payload_bytes) <= self.format.segment_bytes
    }

    /// Bytes that a record with such a payload takes of the file.
    fn taken(&self, payload_bytes: usize) -> u64 {
        self.layout().record_bytes(payload_bytes).next_multiple_of(BLOCK_BYTES) as u64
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
        self.format.segment_bytes
    }

    /// Goes on at the start of a segment. All records that it made durable must have been flushed.
    pub(super) fn begin_segment(&mut self, index: u64) {
        self.position = HEADER_BYTES + index * self.format.segment_bytes;
        self.end = self.position + self.format.segment_bytes;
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
    ) -> Result<WritePlace> {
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
        let header = RecordHeader { magic: RECORD_MAGIC, checksum: 0, length, number, id: self.id };
        let checksum = header.checksum_with(&record[RECORD_HEADER_BYTES..filled]);
        RecordHeader { checksum, ..header }.write(record);
        self.format.layout.lay_out(record, filled, number);
        self.write_buffer(start, self.position)?;
        self.file.sync_data()?;
        let place = WritePlace { number, position: self.position, bytes: taken };
        self.position += taken as u64;
        // One huge record must not hold its memory for ever.
        self.buffer.shrink_to(STEP_BYTES as usize);
        Ok(place)
    }

    /// Returns a function with which any thread reads the payload of a record, until its segment is reused.
    pub(super) fn reader(&self) -> impl Fn(WritePlace) -> Result<Vec<u8>> + use<> {
        let (file, id, layout) = (Arc::clone(&self.file), self.id, self.layout());
        move |WritePlace { number, position, bytes }| {
            let mut blocks = vec![0; bytes];
            file.read_exact_at(&mut blocks, position)?;
            let header =
                RecordHeader::read(&blocks).filter(|it| (it.number, it.id) == (number, id));
            let payload = header.and_then(|header| header.payload(&blocks, layout));
            payload.ok_or_else(|| invalid(format!("write {number} is damaged")))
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

fn invalid(reason: String) -> Error {
    Error::new(ErrorKind::InvalidData, reason)
}

fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let mut array = [0; N];
    array.copy_from_slice(bytes);
    array
}
