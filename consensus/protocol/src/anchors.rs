//! Anchors: hashes of earlier headers in the replicated state, from cluster version 3 on.
//!
//! Replicas cannot attest a block that they have pruned, or that is older than their keys. But each checkpoint certifies
//! the anchors again, and an anchor proves the headers below it by their hashes. So a block can be proven for as long as
//! anybody holds it. Where replicas do not lie nothing is proven, and there are no anchors.
//!
//! | key in the table `coordination` | [`Anchor`], wire encoding |
//! |---|---|
//! | `a` | the lowest one: the parent of the switch, until an owner submits older headers |
//! | `a`, height (8, big endian) | that of each multiple of [`INTERVAL`] from the lowest one on |

use crate::message::BlockHeader;
use crate::types::Sequence;
use conclave_crypto::digest::Digest;
use conclave_crypto::simulation;
use serde::{Deserialize, Serialize};

/// The distance between two anchors, in blocks. A simulated ledger is short, and still needs several.
pub const INTERVAL: u64 = if simulation::ENABLED { 8 } else { 256 };

/// The most headers that one operation submits.
pub const SUBMITTED_MAX: usize = 8192;

/// The key of the lowest anchor.
pub const LOWEST_KEY: &[u8] = b"a";

/// The hash of the header at one height.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Anchor {
    /// The height.
    pub height: Sequence,
    /// The header's hash; the cluster id at height 0.
    pub hash: Digest,
}

impl Anchor {
    /// The anchor that would prove this header.
    #[must_use]
    pub fn of(header: &BlockHeader) -> Self {
        Self { height: header.height, hash: header.hash() }
    }
}

/// The key of the anchor at this height.
pub fn key(height: Sequence) -> Vec<u8> {
    [LOWEST_KEY, &height.0.to_be_bytes()].concat()
}
