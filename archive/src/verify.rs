//! Checks a whole archive, or what is new in it, and executes nothing.
//!
//! A store can drop its newest objects, and what is left is still a valid archive. Former members can even sign another end for it. Only
//! knowledge from elsewhere rules that out: a bookmark, a pin, or the age of the last block.

use crate::error::{ArchiveError, Cause};
use crate::layout::{self, MARKER, folder_start};
use crate::reading::{Archive, Listed};
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::common::message::BlockHeader;
use conclave_consensus::common::types::{Epoch, Sequence, Timestamp};
use conclave_consensus::execution::snapshot_file;
use conclave_crypto::digest::{Digest, Hasher};
use serde::{Deserialize, Serialize};
use std::io::{self, BufRead, BufReader, Read};

/// What an earlier check has proven.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bookmark {
    cluster: Digest,
    first_block: Sequence,
    /// The epoch up to which the ends were there.
    epoch: Epoch,
    /// The newest snapshot that was compared with its block.
    snapshot: Option<Listed>,
    folders: Vec<Folder>,
}

/// The segments of one folder, up to a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Folder {
    /// A digest of their names and sizes.
    listing: Digest,
    height: Sequence,
    hash: Digest,
    time_ms: Timestamp,
}

/// The result of a check that has found nothing wrong.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Verified {
    /// The height of the last block.
    pub height: Sequence,
    /// The hash of its header.
    pub hash: Digest,
    /// Its time.
    pub timestamp: Timestamp,
    /// The height of the newest snapshot.
    pub snapshot: Option<Sequence>,
    /// The blocks that this check has read.
    pub blocks_checked: u64,
    /// The snapshots that it has read.
    pub snapshots_checked: u64,
    /// The bytes of the segments, also of those that it has only listed.
    pub segment_bytes: u64,
    /// The bookmark for the next check.
    pub bookmark: Bookmark,
}

/// Checks every segment and snapshot above the bookmark, that the older segments are still listed, and that the archive has these
/// headers. `progress` gets the part of the blocks, and then of each snapshot, that is done, and their total.
///
/// # Errors
/// The first object that is missing, damaged or of another history.
pub fn verify(
    archive: &mut Archive,
    genesis: &Genesis,
    bookmark: Option<&Bookmark>,
    pins: &[BlockHeader],
    progress: &dyn Fn(u64, u64),
) -> Result<Verified, ArchiveError> {
    let (cluster, first_block) = (genesis.cluster(), archive.first_block());
    if let Some(known) = bookmark {
        known.check_start(archive)?;
    }
    let (snapshots, claimed) =
        (archive.snapshots()?, archive.claimed_height()?.unwrap_or_default());
    let known = bookmark.map_or(&[][..], |it| &it.folders);
    let below = known.last().map_or(first_block.minus(1), |it| it.height);
    let show = |height: Sequence| {
        progress(height.0.saturating_sub(below.0), claimed.0.saturating_sub(below.0))
    };
    let mut walk =
        Walk { archive, next: first_block, folders: Vec::new(), blocks: 0, bytes: 0, show: &show };
    for start in walk.archive.folders()? {
        let index = known.binary_search_by_key(&start, |it| folder_start(it.height));
        walk.folder(start, index.ok().map(|it| &known[it]))?;
    }
    let Walk { next, folders, blocks, bytes, .. } = walk;
    if next <= below {
        let why = format!(
            "{} is missing, although the bookmark has block {below}",
            layout::segment(next)
        );
        return Err(Cause::Damaged.because(why));
    }
    let last = *folders.last().ok_or_else(|| Cause::Gap.because("the archive has no block yet"))?;
    pins.iter().try_for_each(|pin| archive.check_header(pin, "the pin"))?;
    let (checked, snapshot) =
        (bookmark.and_then(|it| it.snapshot), snapshots.last().map(|it| it.height));
    if let Some(lost) = checked.filter(|it| snapshot < Some(it.height)) {
        return Err(ArchiveError::missing(&layout::snapshot(lost.height)));
    }
    if !archive.gives_state(snapshot) {
        let why = format!(
            "the archive begins with block {first_block} and has no snapshot from there on, so it gives no state"
        );
        return Err(Cause::Damaged.because(why));
    }
    let is_new =
        |it: &&Listed| checked.is_none_or(|known| it.height >= known.height && **it != known);
    let new = Vec::from_iter(snapshots.iter().filter(is_new).copied());
    for listed in &new {
        let header = check_snapshot(archive, genesis, *listed, progress)?;
        if (first_block..=last.height).contains(&header.height) {
            archive.check_header(&header, &layout::snapshot(listed.height))?;
        }
    }
    Ok(Verified {
        height: last.height,
        hash: last.hash,
        timestamp: last.time_ms,
        snapshot,
        blocks_checked: blocks,
        snapshots_checked: new.len() as u64,
        segment_bytes: bytes,
        bookmark: Bookmark {
            cluster,
            first_block,
            epoch: archive.members().newest(),
            snapshot: snapshots.into_iter().rfind(|it| it.height <= last.height),
            folders,
        },
    })
}

impl Bookmark {
    fn check_start(&self, archive: &Archive) -> Result<(), ArchiveError> {
        let (members, first_block) = (archive.members(), archive.first_block());
        if self.cluster != members.cluster() {
            return Err(
                Cause::Foreign.because(format!("the bookmark belongs to cluster {}", self.cluster))
            );
        }
        if self.first_block != first_block {
            let why = format!(
                "{MARKER} begins with block {first_block}, and the bookmark with block {}",
                self.first_block
            );
            return Err(Cause::Damaged.because(why));
        }
        if members.newest() < self.epoch {
            return Err(ArchiveError::missing(&layout::epoch_end(members.newest())));
        }
        Ok(())
    }
}

/// Goes through the segments in order.
struct Walk<'a> {
    archive: &'a mut Archive,
    next: Sequence,
    folders: Vec<Folder>,
    blocks: u64,
    bytes: u64,
    show: &'a dyn Fn(Sequence),
}

impl Walk<'_> {
    /// If the segments that the bookmark knows are listed otherwise now, they are read again. A writer may have replaced a lost one.
    fn folder(&mut self, start: Sequence, known: Option<&Folder>) -> Result<(), ArchiveError> {
        let listed = self.archive.segments_from(start)?;
        let Some(lowest) = listed.first() else { return Ok(()) };
        self.expect(lowest.height)?;
        let old = known.map_or(0, |known| listed.partition_point(|it| it.height <= known.height));
        let mut reached = known.copied().filter(|it| it.listing == listing_digest(&listed[..old]));
        self.next = reached.map_or(self.next, |it| it.height.next());
        for Listed { height, .. } in &listed[reached.map_or(0, |_| old)..] {
            self.expect(*height)?;
            let segment = self.archive.segment(*height)?;
            segment.check_parent(reached.or(self.folders.last().copied()).map(|it| it.hash))?;
            let differs = |it: &&Folder| {
                segment.block(it.height).is_some_and(|block| block.header.hash() != it.hash)
            };
            if let Some(known) = known.filter(differs) {
                return Err(other_history(&segment.name(), known.height, "the bookmark"));
            }
            let last = segment.last();
            reached = Some(Folder {
                listing: Digest::ZERO,
                height: last.height,
                hash: last.hash(),
                time_ms: last.timestamp,
            });
            self.next = last.height.next();
            self.blocks += segment.blocks().len() as u64;
            (self.show)(last.height);
        }
        self.bytes = listed.iter().fold(self.bytes, |sum, it| sum.saturating_add(it.bytes));
        self.folders.extend(reached.map(|it| Folder { listing: listing_digest(&listed), ..it }));
        Ok(())
    }

    fn expect(&self, first: Sequence) -> Result<(), ArchiveError> {
        match first.cmp(&self.next) {
            std::cmp::Ordering::Equal => Ok(()),
            std::cmp::Ordering::Greater => Err(ArchiveError::missing(&layout::segment(self.next))),
            std::cmp::Ordering::Less => {
                let why = format!("it overlaps the blocks below {}", self.next);
                Err(ArchiveError::damaged(&layout::segment(first), why))
            }
        }
    }
}

fn listing_digest(segments: &[Listed]) -> Digest {
    let mut hasher = Hasher::new("archive-listing");
    for Listed { height, bytes } in segments {
        hasher.update(&height.0.to_le_bytes()).update(&bytes.to_le_bytes());
    }
    hasher.finish()
}

impl Archive {
    /// Checks that it has this header. `source` says where that is from.
    ///
    /// # Errors
    /// If it has another block at that height, or none.
    pub fn check_header(&mut self, header: &BlockHeader, source: &str) -> Result<(), ArchiveError> {
        let segment = self.segment_with(header.height).map_err(|error| {
            if error.cause() == Cause::Gap {
                Cause::Gap.because(format!("{error} of {source}"))
            } else {
                error
            }
        })?;
        if segment.block(header.height).is_some_and(|it| it.header == *header) {
            return Ok(());
        }
        Err(other_history(&segment.name(), header.height, source))
    }
}

pub(crate) fn other_history(object: &str, height: Sequence, source: &str) -> ArchiveError {
    Cause::Fork.because(format!(
        "{object} is of another history: its block {height} is not that of {source}"
    ))
}

/// Returns the header of the snapshot's state.
fn check_snapshot(
    archive: &Archive,
    genesis: &Genesis,
    listed: Listed,
    progress: &dyn Fn(u64, u64),
) -> Result<BlockHeader, ArchiveError> {
    let (name, bytes) = archive.snapshot(listed);
    let show = |done| progress(done, listed.bytes);
    let input = BufReader::with_capacity(1 << 20, Counted { bytes, count: 0, show: &show });
    let secret = Digest::from_bytes(rand::random());
    let read = snapshot_file::read_against(
        input,
        genesis,
        archive.members().clone(),
        &secret,
        &mut |_| Ok(()),
    );
    let header = read.map_err(|error| ArchiveError::of_snapshot(&name, error))?.target.header;
    if header.height != listed.height {
        return Err(ArchiveError::damaged(
            &name,
            format!("it has the state of block {}", header.height),
        ));
    }
    Ok(header)
}

/// Shows how many bytes were read.
struct Counted<'a, R> {
    bytes: R,
    count: u64,
    show: &'a dyn Fn(u64),
}

impl<R: BufRead> Read for Counted<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.bytes.read(buffer)?;
        self.count += read as u64;
        (self.show)(self.count);
        Ok(read)
    }
}
