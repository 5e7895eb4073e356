//! Why a snapshot cannot be used.

use conclave_crypto::digest::Digest;
use conclave_protocol::table::StorageError;
use std::io;

/// Why a snapshot cannot be used. The texts about the file continue a sentence that begins with its name.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The file does not begin as a snapshot does.
    #[error("is not a snapshot; `conclave-node snapshot save` writes one")]
    NotSnapshot,
    /// It has a format or a cluster version that this release does not know.
    #[error("has {0}, which this release does not know; use a newer one")]
    Newer(String),
    /// It belongs to another genesis.
    #[error("belongs to cluster {found}, and the genesis to {expected}")]
    OtherCluster {
        /// The cluster that the snapshot names.
        found: Digest,
        /// The cluster of the genesis.
        expected: Digest,
    },
    /// It ends too early.
    #[error("is incomplete: it ends after {0} bytes")]
    Cut(u64),
    /// Its content is not what the genesis proves.
    #[error("is damaged or forged: {0}")]
    Invalid(String),
    /// Its bytes cannot be read.
    #[error("cannot be read: {0}")]
    Read(io::Error),
    /// Its parts cannot be written where they go.
    #[error("cannot be unpacked: {0}")]
    Storage(#[from] StorageError),
}

pub(super) fn invalid(reason: impl ToString) -> SnapshotError {
    SnapshotError::Invalid(reason.to_string())
}
