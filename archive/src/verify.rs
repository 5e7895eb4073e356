//! Checks a whole archive, or what is new in it, and executes nothing.

use crate::error::{ArchiveError, Cause};
use crate::layout::{self, folder_start};
use crate::memory::{CheckedBounds, LAST_CHECK, Memory, first_snapshot};
use crate::reader::{Archive, ListedObject};
use conclave_crypto::digest::{Digest, Hasher};
use conclave_ledger::snapshot_file;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::types::{Sequence, Timestamp};
use serde::{Deserialize, Serialize};
use std::io::{self, BufRead, BufReader, Read};

const BOOKMARK: &str = "the bookmark";

/// What an earlier check has proven, so that the next one need not read it again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bookmark {
    cluster: Digest,
    first_block: Sequence,
    first_snapshot: Option<Sequence>,
    /// The newest snapshot.
    snapshot: Option<ListedObject>,
    /// The hash of the last block of each epoch; `None` in a bookmark of release 0.8.
    ends: Option<Vec<Digest>>,
    /// The snapshots that were compared with their blocks, the oldest first.
    #[serde(default)]
    snapshots: Vec<ListedObject>,
    folders: Vec<Folder>,
}

impl Bookmark {
    /// The bounds of the archive at that check.
    #[must_use]
    pub fn seen(&self) -> CheckedBounds {
        CheckedBounds {
            first_block: self.first_block,
            first_snapshot: self.first_snapshot,
            last_snapshot: self.snapshot.map(|it| it.height),
            last_block: self.folders.last().map(|it| (it.height, it.hash)),
            ends: self.ends.clone().unwrap_or_default(),
        }
    }
}

/// What a check knows of an archive from elsewhere.
#[derive(Clone, Copy, Debug, Default)]
pub struct PriorKnowledge<'a> {
    /// What this user's last check has seen.
    pub memory: Option<&'a Memory>,
    /// What need not be read again.
    pub bookmark: Option<&'a Bookmark>,
    /// Headers that the archive has to have.
    pub pins: &'a [BlockHeader],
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

/// Checks every segment and snapshot above the bookmark, that the older segments are still listed, and that the archive has all that
/// is known of it. `progress` gets the part of the blocks, and then of each snapshot, that is done, and their total.
///
/// # Errors
/// The first object that is missing, damaged or of another history.
pub fn verify(
    archive: &mut Archive,
    genesis: &Genesis,
    PriorKnowledge { memory, bookmark, pins }: PriorKnowledge<'_>,
    progress: &dyn Fn(u64, u64),
) -> Result<Verified, ArchiveError> {
    let (first_block, snapshots) = (archive.first_block(), archive.snapshots()?);
    if let Some(other) = bookmark.map(|it| it.cluster).filter(|it| *it != genesis.cluster()) {
        return Err(Cause::Foreign.because(format!("the bookmark belongs to cluster {other}")));
    }
    let Walked { folders, blocks, bytes } = walk(archive, bookmark, progress)?;
    let last = folders.last().map(|it| (it.height, it.hash));
    // The walk has compared the bookmark's blocks.
    let mut proven = last;
    if let Some(seen) = bookmark.map(Bookmark::seen) {
        seen.check_start(archive, &snapshots, BOOKMARK)?;
        seen.check_end(archive, BOOKMARK, seen.last_block)?;
        proven = seen.last_block;
    }
    memory.map_or(Ok(()), |memory| {
        memory.demand(|seen| {
            seen.check_start(archive, &snapshots, LAST_CHECK)?;
            seen.check_end(archive, LAST_CHECK, proven)
        })
    })?;
    let last = *folders.last().ok_or_else(|| Cause::Gap.because("the archive has no block yet"))?;
    pins.iter().try_for_each(|pin| archive.check_block(pin.height, pin.hash(), "the pin"))?;
    let snapshot = snapshots.last().map(|it| it.height);
    if !archive.gives_state(snapshot) {
        let why = format!(
            "the archive begins with block {first_block} and has no snapshot from there on, so it gives no state"
        );
        return Err(Cause::Damaged.because(why));
    }
    let checked = bookmark.map_or(&[][..], |it| &it.snapshots);
    let new = Vec::from_iter(snapshots.iter().filter(|it| checked.binary_search(it).is_err()));
    for listed in &new {
        let header = check_snapshot(archive, genesis, **listed, progress)?;
        if header.height <= last.height {
            archive.check_state(&header, &layout::snapshot(listed.height))?;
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
            cluster: genesis.cluster(),
            first_block,
            first_snapshot: first_snapshot(archive, &snapshots),
            snapshot: snapshots.last().copied(),
            ends: Some(archive.ends.clone()),
            snapshots: snapshots.iter().copied().filter(|it| it.height <= last.height).collect(),
            folders,
        },
    })
}

/// The folders of an archive, the blocks that were read in them, and the bytes of all their segments.
#[derive(Default)]
struct Walked {
    folders: Vec<Folder>,
    blocks: u64,
    bytes: u64,
}

fn walk(
    archive: &mut Archive,
    bookmark: Option<&Bookmark>,
    progress: &dyn Fn(u64, u64),
) -> Result<Walked, ArchiveError> {
    let (next, claimed) = (archive.first_block(), archive.claimed_height()?.unwrap_or_default());
    let known = bookmark.map_or(&[][..], |it| &it.folders);
    let below = known.last().map_or(Sequence(0), |it| it.height);
    // Without the hashes of the epochs' ends, only the old blocks can show that the members are the same.
    let spares = bookmark.is_some_and(|it| it.ends.is_some());
    let from = if spares { below.0 } else { next.0 - 1 };
    let show =
        |height: Sequence| progress(height.0.saturating_sub(from), claimed.0.saturating_sub(from));
    let mut walk = SegmentWalk { archive, next, spares, done: Walked::default(), show: &show };
    for start in walk.archive.folders()? {
        let index = known.binary_search_by_key(&start, |it| folder_start(it.height));
        walk.folder(start, index.ok().map(|it| &known[it]))?;
    }
    if walk.next <= below {
        let name = layout::segment(walk.next);
        return Err(Cause::Damaged
            .because(format!("{name} is missing, although the bookmark has block {below}")));
    }
    Ok(walk.done)
}

/// Goes through the segments in order.
struct SegmentWalk<'a> {
    archive: &'a mut Archive,
    next: Sequence,
    /// Whether the segments that the bookmark knows are only listed.
    spares: bool,
    done: Walked,
    show: &'a dyn Fn(Sequence),
}

impl SegmentWalk<'_> {
    /// If the segments that the bookmark knows are listed otherwise now, they are read again. A writer may have replaced a lost one.
    fn folder(&mut self, start: Sequence, known: Option<&Folder>) -> Result<(), ArchiveError> {
        let listed = self.archive.segments_from(start)?;
        let Some(lowest) = listed.first() else { return Ok(()) };
        self.expect(lowest.height)?;
        let old = known.map_or(0, |known| listed.partition_point(|it| it.height <= known.height));
        let mut reached =
            known.copied().filter(|it| self.spares && it.listing == listing_digest(&listed[..old]));
        self.next = reached.map_or(self.next, |it| it.height.next());
        for ListedObject { height, .. } in &listed[reached.map_or(0, |_| old)..] {
            self.expect(*height)?;
            let segment = self.archive.segment(*height)?;
            segment
                .check_parent(reached.or(self.done.folders.last().copied()).map(|it| it.hash))?;
            let differs = |it: &&Folder| {
                segment.block(it.height).is_some_and(|block| block.header.hash() != it.hash)
            };
            if let Some(known) = known.filter(differs) {
                return Err(ArchiveError::other_history(&segment.name(), known.height, BOOKMARK));
            }
            let last = segment.last();
            reached = Some(Folder {
                listing: Digest::ZERO,
                height: last.height,
                hash: last.hash(),
                time_ms: last.timestamp,
            });
            self.next = last.height.next();
            self.done.blocks += segment.blocks().len() as u64;
            (self.show)(last.height);
        }
        self.done.bytes =
            listed.iter().fold(self.done.bytes, |sum, it| sum.saturating_add(it.bytes));
        self.done
            .folders
            .extend(reached.map(|it| Folder { listing: listing_digest(&listed), ..it }));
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

fn listing_digest(segments: &[ListedObject]) -> Digest {
    let mut hasher = Hasher::new("archive-listing");
    for ListedObject { height, bytes } in segments {
        hasher.update(&height.0.to_le_bytes()).update(&bytes.to_le_bytes());
    }
    hasher.finish()
}

/// Returns the header of the snapshot's state.
fn check_snapshot(
    archive: &Archive,
    genesis: &Genesis,
    listed: ListedObject,
    progress: &dyn Fn(u64, u64),
) -> Result<BlockHeader, ArchiveError> {
    let (name, bytes) = archive.snapshot(listed);
    let show = |done| progress(done, listed.bytes);
    let input = BufReader::with_capacity(1 << 20, ByteProgress { bytes, count: 0, show: &show });
    let secret = Digest::from_bytes(rand::random());
    let read =
        snapshot_file::read(input, genesis, Some(archive.members().clone()), &secret, &mut |_| {
            Ok(())
        });
    let header = read.map_err(|error| ArchiveError::of_snapshot(&name, error))?.target.header;
    listed.check_height(header.height)?;
    Ok(header)
}

/// Shows how many bytes were read.
struct ByteProgress<'a, R> {
    bytes: R,
    count: u64,
    show: &'a dyn Fn(u64),
}

impl<R: BufRead> Read for ByteProgress<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.bytes.read(buffer)?;
        self.count += read as u64;
        (self.show)(self.count);
        Ok(read)
    }
}
