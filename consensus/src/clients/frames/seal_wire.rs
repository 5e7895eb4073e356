//! The frame by which a replica tells a client which prefixes are sealed.
//!
//! It goes only where a connection has the capability [`Seals`](conclave_crypto::versions::Capability::Seals). The replica sends
//! one unasked after its hello, so that it costs no round trip, and another whenever the seals or the voters have changed.
//!
//! | bytes | content                                       |
//! |-------|-----------------------------------------------|
//! | 1     | `S`                                           |
//! | 80    | a [`SealAnnouncement`] in canonical encoding  |

use crate::common::types::{Epoch, Sequence};
use crate::common::wire::{self, WireError};
use crate::execution::registry::Registry;
use conclave_crypto::digest::Digest;
use serde::{Deserialize, Serialize};

/// No other frame begins with this byte.
const MARK: &[u8] = b"S";

/// A replica's statement of the list of seals that its disk holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SealAnnouncement {
    /// The epoch that its ledger has reached.
    pub epoch: Epoch,
    /// The digest of that epoch's voters.
    pub members: Digest,
    /// The height of the last change of the list.
    pub changed: Sequence,
    /// The digest of the list.
    pub seals: Digest,
}

impl SealAnnouncement {
    /// The announcement of a ledger with this registry.
    #[must_use]
    pub fn of(registry: &Registry) -> Self {
        Self {
            epoch: registry.membership().epoch,
            members: registry.membership_digest(),
            changed: registry.seals().changed,
            seals: registry.seals_digest(),
        }
    }

    /// Encodes the frame.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        [MARK, &wire::encode(self)].concat()
    }

    /// Reads a frame.
    ///
    /// # Errors
    /// When the frame holds no announcement.
    pub fn decode(frame: &[u8]) -> Result<Self, WireError> {
        wire::decode(frame.strip_prefix(MARK).unwrap_or_default(), wire::CONTROL_BYTES_MAX)
    }
}

/// Whether a frame is one of this module.
#[must_use]
pub fn is_in(frame: &[u8]) -> bool {
    frame.starts_with(MARK)
}
