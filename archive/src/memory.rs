//! What the last passed check has seen of an archive, kept outside of it.
//!
//! A store can drop its oldest or newest objects, and what is left is still a valid archive. Former members can even sign another end
//! for it. So every reader compares the archive with this memory.

use crate::error::{ArchiveError, Cause};
use crate::layout::{self, MARKER};
use crate::reading::{Archive, Listed};
use conclave_config::files::{directory_of, write_whole};
use conclave_consensus::common::types::Sequence;
use conclave_crypto::digest::{Digest, digest};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read as _};
use std::path::{Path, PathBuf};

/// A memory grows by 67 bytes with each epoch.
const BYTES_MAX: u64 = 16 << 20;

/// The file in which this user's checks remember one archive.
#[derive(Clone, Debug)]
pub struct Memory {
    path: PathBuf,
    /// `None` before the first check.
    seen: Option<Seen>,
}

/// The bounds of an archive at a passed check. A bookmark of release 0.8 has only the first two fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    pub(crate) cluster: Digest,
    first_block: Sequence,
    /// The snapshot from which the oldest states follow, unless they follow from the genesis.
    first_snapshot: Option<Sequence>,
    last_snapshot: Option<Sequence>,
    /// The height and the hash of the last block.
    pub(crate) last_block: Option<(Sequence, Digest)>,
    /// The hash of the last block of each epoch.
    #[serde(default)]
    ends: Vec<Digest>,
}

impl Memory {
    /// Reads the memory of this archive from the user's directory of state; `None` if the user has no such directory.
    ///
    /// # Errors
    /// If the file is there and cannot be read.
    pub fn of(archive: &Archive) -> Result<Option<Self>, ArchiveError> {
        let Some(state) = conclave_system::places::state() else { return Ok(None) };
        let place = digest("archive-place", &[archive.store.place().as_bytes()]);
        let folder = state.join("conclave/archives").join(archive.members().cluster().to_string());
        Self::in_file(folder.join(format!("{place}.json"))).map(Some)
    }

    pub(crate) fn in_file(path: PathBuf) -> Result<Self, ArchiveError> {
        let read = || -> io::Result<Seen> {
            Ok(serde_json::from_reader(BufReader::new(File::open(&path)?.take(BYTES_MAX)))?)
        };
        let seen = match read() {
            Ok(seen) => Some(seen),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                None
            }
            Err(error) => {
                return Err(Cause::File.because(format!(
                    "cannot read {}, the memory of the last check: {error}; without that file, the next check counts as the first",
                    path.display()
                )));
            }
        };
        Ok(Self { path, seen })
    }

    /// Where it is kept.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// What the last check has seen, if there was one.
    #[must_use]
    pub fn seen(&self) -> Option<&Seen> {
        self.seen.as_ref()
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
        check: impl FnOnce(&Seen) -> Result<(), ArchiveError>,
    ) -> Result<(), ArchiveError> {
        self.seen.as_ref().map_or(Ok(()), check).map_err(|error| {
            if !matches!(error.cause(), Cause::Damaged | Cause::Fork | Cause::Gap) {
                return error;
            }
            let path = self.path.display();
            error.advising(format!(
                "to accept that the archive is no longer as the last check saw it, remove {path}"
            ))
        })
    }

    /// Replaces it, after a check has passed.
    ///
    /// # Errors
    /// When the file system refuses.
    pub fn keep(&mut self, seen: &Seen) -> io::Result<()> {
        fs::create_dir_all(directory_of(&self.path))?;
        write_whole(&self.path, &serde_json::to_vec(seen)?)?;
        self.seen = Some(seen.clone());
        Ok(())
    }
}

/// How a message names the source of a memory.
pub(crate) const LAST_CHECK: &str = "the last check";

impl Seen {
    pub(crate) fn new(
        archive: &Archive,
        snapshots: &[Listed],
        last_block: (Sequence, Digest),
    ) -> Self {
        Self {
            cluster: archive.members().cluster(),
            first_block: archive.first_block(),
            first_snapshot: first_snapshot(archive, snapshots),
            last_snapshot: snapshots.last().map(|it| it.height),
            last_block: Some(last_block),
            ends: archive.ends.clone(),
        }
    }

    /// The height of the last block.
    #[must_use]
    pub fn height(&self) -> Option<Sequence> {
        self.last_block.map(|(height, _)| height)
    }

    /// Checks that the archive reaches as far back as before, and has lost neither its first snapshot nor its last.
    pub(crate) fn check_start(
        &self,
        archive: &Archive,
        snapshots: &[Listed],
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

fn first_snapshot(archive: &Archive, snapshots: &[Listed]) -> Option<Sequence> {
    let mut heights = snapshots.iter().map(|it| it.height);
    heights.find(|it| archive.gives_state(Some(*it))).filter(|_| !archive.gives_state(None))
}
