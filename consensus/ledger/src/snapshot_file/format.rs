//! The records of a snapshot, written and read. The parent module has their bytes.

use super::error::{SnapshotError, invalid};
use conclave_crypto::digest::{Digest, digest};
use conclave_protocol::state_trie::replicated;
use conclave_protocol::table::Table;
use conclave_protocol::wire;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::Read;

/// The format of the snapshots that this release writes, and the only one that it reads.
pub const FORMAT: u32 = 1;

const MAGIC: &[u8] = b"conclave snapshot\n";

/// The longest record, except that of a block. Everything in one has travelled in a frame. Bytes.
pub(super) const RECORD_BYTES_MAX: usize = wire::FRAME_BYTES_MAX + (64 << 10);

/// The bytes before the first record.
pub(super) fn beginning() -> Vec<u8> {
    [MAGIC, &FORMAT.to_le_bytes()].concat()
}

/// Appends one record, which consists of these parts.
pub(super) fn put(out: &mut Vec<u8>, parts: &[&[u8]]) {
    out.extend_from_slice(&length_bytes(parts.iter().map(|part| part.len()).sum()));
    parts.iter().for_each(|part| out.extend_from_slice(part));
}

/// Appends a value with its checksum.
pub(super) fn put_value(out: &mut Vec<u8>, value: &impl Serialize) {
    let bytes = wire::encode(value);
    put(out, &[&bytes, checksum(&bytes).as_bytes()]);
}

pub(super) fn put_row(out: &mut Vec<u8>, table: Table, key: &[u8], value: &[u8]) {
    put(out, &[&[table as u8], &length_bytes(key.len()), key, value]);
}

/// The table, key and value in the record of a row.
pub(super) fn row(record: &[u8]) -> Option<(Table, &[u8], &[u8])> {
    let (table, rest) = record.split_first()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (key, value) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    Some((replicated(*table)?, key, value))
}

fn length_bytes(length: usize) -> [u8; 4] {
    u32::try_from(length).expect("a stored value is far below 4 GiB").to_le_bytes()
}

fn checksum(bytes: &[u8]) -> Digest {
    digest("snapshot-record", &[bytes])
}

/// Reads one record after the other into the same buffer.
pub(super) struct Records<R> {
    input: R,
    buffer: Vec<u8>,
    /// The bytes that were read.
    offset: u64,
}

impl<R: Read> Records<R> {
    /// Reads and checks the bytes before the first record.
    pub(super) fn open(input: R) -> Result<Self, SnapshotError> {
        let mut records = Self { input, buffer: Vec::new(), offset: 0 };
        if !MAGIC.starts_with(records.at_most(MAGIC.len())?) {
            return Err(SnapshotError::NotSnapshot);
        }
        match records.number()? {
            FORMAT => Ok(records),
            0 => Err(SnapshotError::NotSnapshot),
            newer => Err(SnapshotError::Newer(format!("format {newer}"))),
        }
    }

    /// The next record.
    pub(super) fn next(&mut self, bytes_max: usize) -> Result<&[u8], SnapshotError> {
        let (offset, length) = (self.offset, self.number()? as usize);
        if length > bytes_max {
            return Err(invalid(format!("the record at byte {offset} claims {length} bytes")));
        }
        self.exactly(length)
    }

    /// The value in the next record, which ends with a checksum.
    pub(super) fn value<T: DeserializeOwned>(
        &mut self,
        bytes_max: usize,
    ) -> Result<T, SnapshotError> {
        let offset = self.offset;
        let record = self.next(bytes_max)?.split_last_chunk();
        let (bytes, _) = record
            .filter(|(bytes, sum)| checksum(bytes).as_bytes() == *sum)
            .ok_or_else(|| invalid(format!("the record at byte {offset} fails its checksum")))?;
        // A length inside a value may claim as much memory as the decoder's limit, so short ones get the lower limit.
        let value = if bytes.len() <= wire::FRAME_BYTES_MAX {
            wire::decode(bytes, wire::FRAME_BYTES_MAX)
        } else {
            wire::decode_stored(bytes)
        };
        value.map_err(|_| invalid(format!("the record at byte {offset} is malformed")))
    }

    /// Checks that nothing follows, and returns the length of the file.
    pub(super) fn end(mut self) -> Result<u64, SnapshotError> {
        if self.at_most(1)?.is_empty() {
            Ok(self.offset)
        } else {
            Err(invalid("bytes follow its last row"))
        }
    }

    fn number(&mut self) -> Result<u32, SnapshotError> {
        Ok(u32::from_le_bytes(self.exactly(4)?.try_into().expect("four bytes were read")))
    }

    fn exactly(&mut self, length: usize) -> Result<&[u8], SnapshotError> {
        if self.at_most(length)?.len() < length {
            return Err(SnapshotError::Cut(self.offset));
        }
        Ok(&self.buffer)
    }

    /// The buffer grows with the bytes that arrive, so a length that is only claimed takes no memory.
    fn at_most(&mut self, length: usize) -> Result<&[u8], SnapshotError> {
        self.buffer.clear();
        let mut input = self.input.by_ref().take(length as u64);
        self.offset += input.read_to_end(&mut self.buffer).map_err(SnapshotError::Read)? as u64;
        Ok(&self.buffer)
    }
}
