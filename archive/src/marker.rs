//! The marker, without which a place is no archive. So a folder whose disk is not mounted never becomes a second one.

use crate::error::{ArchiveError, Cause};
use crate::layout::{self, BLOCKS, FORMAT, MARKER, SEGMENT_ENDING, height_in};
use crate::segment::{HEAD_BYTES, Head};
use crate::store::Store;
use conclave_crypto::Digest;
use conclave_protocol::types::Sequence;
use serde::{Deserialize, Serialize};

const BYTES_MAX: u64 = 4096;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Marker {
    format: u32,
    cluster: Digest,
    pub(crate) first_block: Sequence,
    /// A random number, by which a writer notices that the archive was begun again.
    id: Digest,
}

#[derive(Deserialize)]
struct AnyFormat {
    format: u32,
}

impl Marker {
    pub(crate) fn read(store: &Store, cluster: &Digest) -> Result<Self, ArchiveError> {
        let bytes = store.get(MARKER, BYTES_MAX)?.ok_or_else(|| {
            Cause::NoMarker.because(format!(
                "{MARKER} is missing; check the archive's name, and for a folder that its disk is mounted; only a new archive needs `conclave-node archive init`"
            ))
        })?;
        let malformed = |_| ArchiveError::damaged(MARKER, "it is malformed");
        let AnyFormat { format } = serde_json::from_slice(&bytes).map_err(malformed)?;
        if format != FORMAT {
            let why = format!(
                "{MARKER} has format {format}, which this release does not know; use a newer one"
            );
            return Err(Cause::Foreign.because(why));
        }
        let marker: Self = serde_json::from_slice(&bytes).map_err(malformed)?;
        if marker.cluster != *cluster {
            let why = format!(
                "{MARKER} belongs to cluster {}, and the genesis to {cluster}",
                marker.cluster
            );
            return Err(Cause::Foreign.because(why));
        }
        if !(1..=1 << 62).contains(&marker.first_block.0) {
            return Err(ArchiveError::damaged(MARKER, "it names no block"));
        }
        Ok(marker)
    }

    fn read_if_present(store: &Store, cluster: &Digest) -> Result<Option<Self>, ArchiveError> {
        match Self::read(store, cluster) {
            Err(error) if error.cause() == Cause::NoMarker => Ok(None),
            read => read.map(Some),
        }
    }

    /// Keeps a marker that is there, and returns the first block of the one that counts.
    fn write(
        store: &Store,
        cluster: Digest,
        first_block: Sequence,
    ) -> Result<Sequence, ArchiveError> {
        let marker =
            Self { format: FORMAT, cluster, first_block, id: Digest::from_bytes(rand::random()) };
        let text =
            serde_json::to_string_pretty(&marker).expect("it has only numbers and strings") + "\n";
        store.create(MARKER, text.into_bytes())?;
        Ok(Self::read(store, &cluster)?.first_block)
    }
}

/// What a place has of a cluster's archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchivePresence {
    /// No block.
    Nothing,
    /// An archive that begins with this block.
    Archive(Sequence),
    /// Blocks from this one on, but no marker. That is the oldest object, so older blocks may be lost with it.
    Unmarked(Sequence),
}

/// Looks at a place, and writes nothing.
///
/// # Errors
/// If it has another archive.
pub fn find(store: &Store, cluster: Digest) -> Result<ArchivePresence, ArchiveError> {
    let marker = Marker::read_if_present(store, &cluster)?;
    let mut folders =
        Vec::from_iter(store.folders(BLOCKS)?.iter().filter_map(|it| height_in(it, "")));
    folders.sort_unstable();
    // A cleaning job leaves empty folders.
    let lowest_in = |folder| {
        let listed = store.list(&layout::folder(folder), "0")?;
        Ok::<_, ArchiveError>(
            listed.iter().filter_map(|(name, _)| height_in(name, SEGMENT_ENDING)).min(),
        )
    };
    let Some(first) =
        folders.iter().copied().map(lowest_in).find_map(Result::transpose).transpose()?
    else {
        return Ok(ArchivePresence::Nothing);
    };
    if let Some(marker) = marker {
        return Ok(ArchivePresence::Archive(marker.first_block));
    }
    let start = store.get_start(&layout::segment(first), HEAD_BYTES as u64)?;
    Head::decode(&start.unwrap_or_default(), &cluster, first)?;
    Ok(ArchivePresence::Unmarked(first))
}

/// Begins an archive with this block, where [`find`] has found none or no marker. Returns its first block, which is another if a second
/// writer was quicker.
///
/// # Errors
/// If the place has another archive, or its store would let two writers overwrite each other.
pub fn init(
    store: &Store,
    cluster: Digest,
    first_block: Sequence,
) -> Result<Sequence, ArchiveError> {
    let present = Marker::read_if_present(store, &cluster)?;
    check_creation(store)?;
    // The replica may have pruned that block before it got its `archive` setting.
    if present.is_some_and(|it| it.first_block != first_block) {
        store.delete(MARKER)?;
    }
    Marker::write(store, cluster, first_block)
}

/// Some stores ignore the condition of a write.
fn check_creation(store: &Store) -> Result<(), ArchiveError> {
    let name = format!("probe-{:016x}", rand::random::<u64>());
    // The first write finds its own object if its reply was lost and it was repeated.
    store.create(&name, vec![1])?;
    let is_replaced = store.create(&name, vec![2])?;
    // The credentials need not allow deleting, and readers ignore this object.
    let _ = store.delete(&name);
    if !is_replaced {
        return Ok(());
    }
    Err(Cause::Settings.because(
        "the store replaces an object although it was told not to, so two writers could overlap; use one that supports If-None-Match",
    ))
}
