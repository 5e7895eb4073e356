//! What the last passed check has seen of an archive, kept outside of it.
//!
//! A store can drop its oldest or newest objects, and what is left is still a valid archive. Former members can even sign another end
//! for it. So every reader compares the archive with this memory.

use crate::error::{ArchiveError, Cause};
use crate::layout::{self, MARKER};
use crate::reader::{Archive, ListedObject};
use conclave_config::bounded;
use conclave_config::files::{directory_of, write_whole};
use conclave_crypto::digest::{Digest, digest};
use conclave_protocol::types::Sequence;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// A memory grows by 67 bytes with each epoch.
const BYTES_MAX: u64 = 16 << 20;

/// The files in which this user's checks remember one archive, one for each of its names.
#[derive(Clone, Debug)]
pub struct Memory {
    /// A file has seen nothing before the first check.
    files: Vec<(PathBuf, Option<CheckedBounds>)>,
}

/// The bounds of an archive at a passed check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedBounds {
    pub(crate) first_block: Sequence,
    /// The snapshot from which the oldest states follow, unless they follow from the genesis.
    pub(crate) first_snapshot: Option<Sequence>,
    pub(crate) last_snapshot: Option<Sequence>,
    /// The height and the hash of the last block.
    pub(crate) last_block: Option<(Sequence, Digest)>,
    /// The hash of the last block of each epoch.
    pub(crate) ends: Vec<Digest>,
}

impl Memory {
    /// Reads the memory of this archive from the user's directory of state; `None` if the user has no such directory.
    ///
    /// # Errors
    /// If the file is there and cannot be read.
    pub fn of(archive: &Archive) -> Result<Option<Self>, ArchiveError> {
        let Some(state) = conclave_system::places::state() else { return Ok(None) };
        let folder = state.join("conclave/archives").join(archive.members().cluster().to_string());
        let file = |place: &String| {
            folder.join(format!("{}.json", digest("archive-place", &[place.as_bytes()])))
        };
        Self::in_files(archive.store.places().iter().map(file)).map(Some)
    }

    pub(crate) fn in_files(paths: impl IntoIterator<Item = PathBuf>) -> Result<Self, ArchiveError> {
        let files = paths.into_iter().map(|path| read(&path).map(|seen| (path, seen)));
        Ok(Self { files: files.collect::<Result<_, _>>()? })
    }

    /// The height of the last block that a check has seen; `None` before the first check.
    #[must_use]
    pub fn height(&self) -> Option<Sequence> {
        self.seen().filter_map(CheckedBounds::height).max()
    }

    fn seen(&self) -> impl Iterator<Item = &CheckedBounds> {
        self.files.iter().filter_map(|(_, seen)| seen.as_ref())
    }

    /// Checks that the archive still leads to the remembered block, through the same members.
    ///
    /// # Errors
    /// If it has lost its end, or has another history.
    pub fn check_end(&self, archive: &mut Archive) -> Result<(), ArchiveError> {
        self.demand(|seen| seen.check_end(archive, LAST_CHECK, None))
    }

    pub(crate) fn demand(
        &self,
        check: impl FnMut(&CheckedBounds) -> Result<(), ArchiveError>,
    ) -> Result<(), ArchiveError> {
        let mut distinct = Vec::from_iter(self.seen());
        distinct.dedup();
        distinct.into_iter().try_for_each(check).map_err(|error| {
            if !matches!(error.cause(), Cause::Damaged | Cause::Fork | Cause::Gap) {
                return error;
            }
            let kept = self.files.iter().filter(|(_, seen)| seen.is_some());
            let paths =
                Vec::from_iter(kept.map(|(path, _)| path.display().to_string())).join(" and ");
            error.advising(format!(
                "to accept that the archive is no longer as the last check saw it, remove {paths}"
            ))
        })
    }

    /// Replaces it, after a check has passed. Returns its directory.
    ///
    /// # Errors
    /// When the file system refuses.
    pub fn keep(self, seen: &CheckedBounds) -> Result<PathBuf, ArchiveError> {
        let mut directory = PathBuf::new();
        for (path, _) in self.files {
            directory = directory_of(&path).to_owned();
            let write = || {
                fs::create_dir_all(&directory)?;
                write_whole(&path, &serde_json::to_vec(seen)?)
            };
            write().map_err(|error| {
                Cause::File.because(format!("cannot write {}: {error}", path.display()))
            })?;
        }
        Ok(directory)
    }
}

fn read(path: &Path) -> Result<Option<CheckedBounds>, ArchiveError> {
    match bounded::read_file(path, BYTES_MAX).and_then(|it| Ok(serde_json::from_slice(&it)?)) {
        Ok(seen) => Ok(Some(seen)),
        // After `su`, HOME may be another user's.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied) => Ok(None),
        Err(error) => Err(Cause::File.because(format!(
            "cannot read {}, the memory of the last check: {error}; without that file, the next check counts as the first",
            path.display()
        ))),
    }
}

/// How a message names the source of a memory.
pub(crate) const LAST_CHECK: &str = "the last check";

impl CheckedBounds {
    /// The height of the last block.
    #[must_use]
    pub fn height(&self) -> Option<Sequence> {
        self.last_block.map(|(height, _)| height)
    }

    /// Checks that the archive reaches as far back as before, and has lost neither its first snapshot nor its last.
    pub(crate) fn check_start(
        &self,
        archive: &Archive,
        snapshots: &[ListedObject],
        source: &str,
    ) -> Result<(), ArchiveError> {
        let (first, known) = (archive.first_block(), self.first_block);
        if first > known {
            let why =
                format!("{MARKER} begins with block {first}, and {source} with block {known}");
            return Err(Cause::Damaged.because(why));
        }
        let is_lost = |known: &Sequence| {
            !archive.gives_state(None)
                && first_snapshot(archive, snapshots).is_none_or(|it| it > *known)
        };
        let last =
            self.last_snapshot.filter(|it| snapshots.last().is_none_or(|now| now.height < *it));
        let lost = self.first_snapshot.filter(is_lost).or(last);
        lost.map_or(Ok(()), |it| Err(ArchiveError::missing(&layout::snapshot(it))))
    }

    /// `proven` is a block that the caller has found in the archive, so that it need not be read again.
    pub(crate) fn check_end(
        &self,
        archive: &mut Archive,
        source: &str,
        proven: Option<(Sequence, Digest)>,
    ) -> Result<(), ArchiveError> {
        archive.check_ends(&self.ends, source)?;
        if archive.ends.len() < self.ends.len() {
            return Err(ArchiveError::missing(&layout::epoch_end(archive.members().newest())));
        }
        if let Some((height, hash)) = self.last_block.filter(|it| Some(*it) != proven) {
            archive.check_block(height, hash, source)?;
        }
        // Above a gap, a snapshot is all that the archive has of the newest writes.
        match self.last_snapshot {
            Some(known) if archive.newest_state()? < Some(known) => {
                Err(ArchiveError::missing(&layout::snapshot(known)))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// The snapshot from which the oldest states follow; `None` if they follow from the genesis, or from nothing.
pub(crate) fn first_snapshot(archive: &Archive, snapshots: &[ListedObject]) -> Option<Sequence> {
    let mut heights = snapshots.iter().map(|it| it.height);
    heights.find(|it| archive.gives_state(Some(*it))).filter(|_| !archive.gives_state(None))
}
