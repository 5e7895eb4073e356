//! The keys of an earlier cluster, which enter this one by a vote.
//!
//! The rows are cut into parts, and the digest of each part covers that of the next. So the owners vote on one digest,
//! any of them submits the parts in order, and a replica checks each part before it writes a row.

use conclave_crypto::digest::{Digest, Hasher, digest};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// Some rows of a recovered state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPart {
    /// The keys with their values.
    pub rows: Vec<(ByteBuf, ByteBuf)>,
    /// The digest of the next part; [`Digest::ZERO`] in the last one.
    pub next: Digest,
}

impl RecoveryPart {
    /// The most rows of a part.
    pub const ROWS_MAX: usize = 4096;

    /// The digest of this part and all later ones.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Self::chain(&self.digest_of_rows(), &self.next)
    }

    /// The digest of the rows alone.
    #[must_use]
    pub fn digest_of_rows(&self) -> Digest {
        let mut hasher = Hasher::new("recovered-rows");
        for (key, value) in &self.rows {
            hasher.update_delimited(key).update_delimited(value);
        }
        hasher.finish()
    }

    /// The digest of a part, from that of its rows and that of the next part.
    #[must_use]
    pub fn chain(rows: &Digest, next: &Digest) -> Digest {
        digest("recovered-part", &[rows.as_bytes(), next.as_bytes()])
    }

    /// The rows that were written, given the ascending indices of the others.
    pub fn written(self, left_out: &[u32]) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let rows = (0..).zip(self.rows).filter(|(index, _)| left_out.binary_search(index).is_err());
        rows.map(|(_, (key, value))| (key.into_vec(), value.into_vec()))
    }
}
