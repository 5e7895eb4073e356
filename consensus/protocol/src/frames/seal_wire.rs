//! The frame by which a replica tells a client which prefixes are sealed, and which versions and expulsions are in force.
//!
//! The replica sends one unasked after its hello, so that it costs no round trip, and another whenever its content has changed.
//!
//! | bytes | content                                       |
//! |-------|-----------------------------------------------|
//! | 1     | `S`                                           |
//! | 80    | the first four fields of a [`SealAnnouncement`] in canonical encoding |
//! | rest  | with the capability [`InForce`](conclave_crypto::versions::Capability::InForce): an [`InForce`] in canonical encoding |

use crate::governance::in_force::InForce;
use crate::types::{Epoch, Sequence};
use crate::wire::{self, CONTROL_BYTES_MAX, WireError};
use conclave_crypto::digest::Digest;
use std::sync::Arc;

/// No other frame begins with this byte.
const MARK: &[u8] = b"S";

/// The bytes of the fields that every announcement has.
const FIXED_BYTES: usize = 80;

/// A replica's statement of what its disk holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealAnnouncement {
    /// The epoch that its ledger has reached.
    pub epoch: Epoch,
    /// The digest of that epoch's voters.
    pub members: Digest,
    /// The height of the last change of the list of seals.
    pub changed: Sequence,
    /// The digest of the list.
    pub seals: Digest,
    /// The versions and the expulsions; `None` on a connection without the capability for them.
    pub in_force: Option<Arc<InForce>>,
}

impl SealAnnouncement {
    /// A value that grows from each announcement of a correct replica to its next one.
    #[must_use]
    pub fn order(&self) -> (Epoch, Sequence, u64) {
        (self.epoch, self.changed, self.in_force.as_ref().map_or(0, |it| it.order()))
    }

    /// Encodes the frame, for a connection with or without the capability `InForce`.
    #[must_use]
    pub fn encode(&self, has_in_force: bool) -> Vec<u8> {
        let fixed = wire::encode(&(self.epoch, self.members, self.changed, self.seals));
        let rest = self.in_force.as_deref().filter(|_| has_in_force).map(wire::encode);
        [MARK, &fixed, &rest.unwrap_or_default()].concat()
    }

    /// Reads a frame.
    ///
    /// # Errors
    /// When the frame holds no announcement.
    pub fn decode(frame: &[u8]) -> Result<Self, WireError> {
        let body = frame.strip_prefix(MARK).unwrap_or_default();
        let (fixed, rest) = body.split_at(body.len().min(FIXED_BYTES));
        let (epoch, members, changed, seals) = wire::decode(fixed, FIXED_BYTES)?;
        let in_force = (!rest.is_empty()).then(|| wire::decode(rest, CONTROL_BYTES_MAX));
        Ok(Self { epoch, members, changed, seals, in_force: in_force.transpose()? })
    }
}

/// Whether a frame is one of this module.
#[must_use]
pub fn is_in(frame: &[u8]) -> bool {
    frame.starts_with(MARK)
}
