//! Finds out who has written the rows of a snapshot, and when. A snapshot has only the height of each row's last write.

use crate::error::{ArchiveError, Cause};
use crate::layout::folder_start;
use crate::reader::Archive;
use crate::segment::ProvenSegment;
use conclave_ledger::blocks::StoredBlock;
use conclave_ledger::past::{Changed, changes_in};
use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::membership::Genesis;
use conclave_protocol::past::{Change, ChangeOrigin, ChangePlace};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read as _, Seek as _, Write as _};

/// The most memory for the origins of rows.
const BYTES_MAX: usize = 4 << 30;

/// The memory for one origin, beside its key.
const ORIGIN_BYTES: usize = 256;

/// Rows that wait in a temporary file for their origins. They come in the order of their keys, and blocks in that of their heights.
pub(crate) struct SpooledRows {
    file: BufWriter<File>,
    count: u64,
    first_block: Sequence,
    origins: Origins,
    bytes: usize,
    failure: Option<ArchiveError>,
}

/// The keys that each block has written last, with the origins that were found.
type Origins = BTreeMap<Sequence, BTreeMap<Vec<u8>, Option<(ChangePlace, Option<ChangeOrigin>)>>>;

impl SpooledRows {
    /// For an archive that begins with this block.
    pub(crate) fn new(first_block: Sequence) -> Result<Self, ArchiveError> {
        let file = BufWriter::new(tempfile::tempfile().map_err(unwritable)?);
        Ok(Self { file, count: 0, first_block, origins: Origins::new(), bytes: 0, failure: None })
    }

    /// Takes the next row. [`Self::finish`] reports a failure.
    pub(crate) fn push(&mut self, row: &Change) {
        if self.failure.is_none() {
            self.failure = self.try_push(row).err();
        }
    }

    fn try_push(&mut self, row: &Change) -> Result<(), ArchiveError> {
        let height = row.place.position.height;
        if row.origin.is_none() && height >= self.first_block {
            self.origins.entry(height).or_default().insert(row.key.clone(), None);
            self.bytes += row.key.len() + ORIGIN_BYTES;
        }
        if self.bytes > BYTES_MAX {
            return Err(Cause::Settings.because(
                "the authors of these keys take more than 4 GiB of memory; read narrower prefixes",
            ));
        }
        let bytes = wire::encode(row);
        self.count += 1;
        self.file
            .write_all(&bytes.len().to_ne_bytes())
            .and_then(|()| self.file.write_all(&bytes))
            .map_err(unwritable)
    }

    /// Reads the blocks that have written the rows, and passes the rows on with their origins.
    pub(crate) fn finish(
        mut self,
        archive: &mut Archive,
        genesis: &Genesis,
        sink: &mut dyn FnMut(Change) -> Result<(), ArchiveError>,
    ) -> Result<(), ArchiveError> {
        self.failure.map_or(Ok(()), Err)?;
        find(&mut self.origins, archive, genesis)?;
        let mut file = BufReader::new(self.file.into_inner().map_err(|it| unwritable(it.into()))?);
        file.rewind().map_err(unwritable)?;
        for _ in 0..self.count {
            let mut row = read_row(&mut file).map_err(unwritable)?;
            let keys = self.origins.get_mut(&row.place.position.height);
            if let Some(found) = keys.and_then(|it| it.remove(&row.key)).flatten() {
                (row.place, row.origin) = found;
            }
            sink(row)?;
        }
        Ok(())
    }
}

/// Lists each folder once, and reads each segment once.
fn find(
    origins: &mut Origins,
    archive: &mut Archive,
    genesis: &Genesis,
) -> Result<(), ArchiveError> {
    let (mut folder, mut held) = ((None, Vec::new()), None::<ProvenSegment>);
    for (height, keys) in origins {
        if folder.0 != Some(folder_start(*height)) {
            folder = (Some(folder_start(*height)), archive.segments_from(folder_start(*height))?);
        }
        held.take_if(|it| it.block(*height).is_none());
        if held.is_none() {
            let below = &folder.1[..folder.1.partition_point(|it| it.height <= *height)];
            held = below.last().map(|it| archive.segment(it.height)).transpose()?;
            held.take_if(|it| it.block(*height).is_none());
        }
        // If the listing has led to no segment, this says which one is missing.
        let segment = held.take().map_or_else(|| archive.segment_with(*height), Ok)?;
        let block = segment.block(*height).expect("the segment has it");
        for change in
            segment.changes(block, &KeyRange::prefix(Vec::new()), genesis).flat_map(|it| it.changes)
        {
            if let Some(found) = keys.get_mut(&change.key) {
                *found = Some((change.place, change.origin));
            }
        }
        held = Some(segment);
    }
    Ok(())
}

fn read_row(file: &mut BufReader<File>) -> io::Result<Change> {
    let mut length = [0; size_of::<usize>()];
    file.read_exact(&mut length)?;
    let mut bytes = vec![0; usize::from_ne_bytes(length)];
    file.read_exact(&mut bytes)?;
    wire::decode(&bytes, wire::FRAME_BYTES_MAX).map_err(io::Error::other)
}

fn unwritable(error: io::Error) -> ArchiveError {
    Cause::File.because(format!("cannot keep the rows in a temporary file: {error}; set TMPDIR to a directory with enough free space"))
}

impl ProvenSegment {
    /// What the requests of one of its blocks did to these keys, with their authors.
    pub(crate) fn changes<'a>(
        &'a self,
        block: &'a StoredBlock,
        keys: &'a KeyRange,
        genesis: &'a Genesis,
    ) -> impl Iterator<Item = Changed> + 'a {
        changes_in(block, keys, |_| true).map(|mut changed| {
            for change in &mut changed.changes {
                let Ok(()) = change.attribute::<Infallible>(&self.events, |client| {
                    let founding = || genesis.clients.iter().find(|it| it.key == *client);
                    Ok(self
                        .state
                        .organization(client)
                        .or_else(|| Some(founding()?.organization.clone())))
                });
            }
            changed
        })
    }
}
