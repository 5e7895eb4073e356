//! The frames by which a client follows changes of members and limits.
//!
//! A client sends [`FOLLOW`] first. The replica replies with an [`Announcement`], and sends another whenever an epoch has ended,
//! before any reply of the next epoch.
//!
//! | frame        | bytes                                            |
//! |--------------|--------------------------------------------------|
//! | follow       | `M`                                              |
//! | announcement | `M`, and an [`Announcement`] in canonical encoding |

use super::client_wire::NodeFrame;
use crate::configuration::GOVERNANCE_BYTES_MAX;
use crate::epoch_chain::EpochLink;
use crate::membership::Limits;
use crate::message::{Batch, EpochEnd};
use crate::rules::Rules;
use crate::types::Epoch;
use crate::version::ClusterVersion;
use crate::wire::{self, WireError};
use conclave_crypto::digest::Digest;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The frame with which a client asks for announcements on its connection. No other frame begins with this byte.
pub const FOLLOW: &[u8] = b"M";

/// The most ends of epochs in one [`NodeFrame::EpochEnds`].
pub const EPOCH_ENDS_MAX: usize = 64;

/// A replica's statement of the epoch that its ledger has reached. Only `end` proves anything.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// The epoch, with its version and limits.
    pub settings: Settings,
    /// The digest by which its headers name the voters.
    pub members: Digest,
    /// The end of the epoch before it. The reply to [`FOLLOW`] leaves it out, since most clients know the members.
    pub end: Option<EpochLink>,
}

/// The version and limits of an epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// The epoch.
    pub epoch: Epoch,
    /// Its version.
    pub version: ClusterVersion,
    /// Its limits.
    pub limits: Arc<Limits>,
}

impl Settings {
    /// The most bytes of a request with these operations.
    #[must_use]
    pub fn request_bytes_max(&self, operations: &[u8]) -> usize {
        if Rules::of(self.version).governs(operations) {
            GOVERNANCE_BYTES_MAX
        } else {
            self.limits.request_bytes_max as usize
        }
    }
}

impl Announcement {
    /// Encodes the frame.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        [FOLLOW, &wire::encode(self)].concat()
    }

    /// Reads a frame.
    ///
    /// # Errors
    /// When the frame holds no announcement.
    pub fn decode(frame: &[u8]) -> Result<Self, WireError> {
        wire::decode(frame.strip_prefix(FOLLOW).unwrap_or_default(), wire::FRAME_BYTES_MAX)
    }
}

/// Whether a frame is one of this module.
#[must_use]
pub fn is_in(frame: &[u8]) -> bool {
    frame.starts_with(FOLLOW)
}

/// The reply to [`ClientFrame::EpochEnds`](super::client_wire::ClientFrame::EpochEnds). No client reads the
/// batches, so the null batch takes their place.
#[must_use]
pub fn ends_frame(mut ends: Vec<EpochEnd>) -> NodeFrame {
    for end in &mut ends {
        end.batch = Arc::new(Batch::null());
    }
    NodeFrame::EpochEnds(ends)
}
