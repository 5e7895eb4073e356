//! The marker, without which a place is no archive. So a folder whose disk is not mounted never becomes a second one.

use crate::error::{ArchiveError, Cause};
use crate::layout::{BLOCKS, FORMAT, MARKER};
use crate::store::Store;
use conclave_consensus::common::types::Sequence;
use conclave_crypto::Digest;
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
                "{MARKER} is missing; check the archive's place and that its disk is mounted, or begin one with `conclave-node archive init`"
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
}

/// Begins an archive with this block, and returns its first block. An archive that has blocks already stays as it is.
///
/// # Errors
/// If the place has another archive, or its store would let two writers overwrite each other.
pub fn init(
    store: &Store,
    cluster: Digest,
    first_block: Sequence,
) -> Result<Sequence, ArchiveError> {
    let has_blocks = !store.folders(BLOCKS)?.is_empty();
    let present = match Marker::read(store, &cluster) {
        Err(error) if error.cause() == Cause::NoMarker => None,
        read => Some(read?),
    };
    check_creation(store)?;
    match present {
        Some(marker) if has_blocks || marker.first_block == first_block => {
            return Ok(marker.first_block);
        }
        // The replica may have pruned that block before it got its `archive` setting.
        Some(_) => store.delete(MARKER)?,
        None if has_blocks => {
            let why = format!(
                "there are blocks but no {MARKER}; restore that file, or choose an empty place"
            );
            return Err(Cause::Damaged.because(why));
        }
        None => {}
    }
    let marker =
        Marker { format: FORMAT, cluster, first_block, id: Digest::from_bytes(rand::random()) };
    let text =
        serde_json::to_string_pretty(&marker).expect("it has only numbers and strings") + "\n";
    store.create(MARKER, text.into_bytes())?;
    Ok(Marker::read(store, &cluster)?.first_block)
}

/// Some stores ignore the condition of a write.
fn check_creation(store: &Store) -> Result<(), ArchiveError> {
    let name = format!("probe-{:016x}", rand::random::<u64>());
    let created = [store.create(&name, vec![1])?, store.create(&name, vec![2])?];
    // The credentials need not allow deleting, and readers ignore this object.
    let _ = store.delete(&name);
    if created == [true, false] {
        return Ok(());
    }
    Err(Cause::Settings.because(
        "the store replaces an object although it was told not to, so two writers could overlap; use one that supports If-None-Match",
    ))
}
