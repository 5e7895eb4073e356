//! The frames by which a client reads the past from one replica.
//!
//! Each is the byte `P`,
//! with which no other frame begins, and a [`Frame`] in canonical encoding.
//!
//! Nothing proves that a page lacks no change, so a client takes only what f+1 replicas state alike.

use super::browse_wire::{Frame, Unavailable};
use crate::past::{Page, Selection};
use crate::types::{Sequence, Timestamp};
use crate::wire::{self, WireError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The most changes in a page.
pub const CHANGES_MAX: u32 = 4096;

const MARK: &[u8] = b"P";

/// A client's query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Asks for the first page of a selection.
    Page {
        /// The selection.
        selection: Selection,
        /// The most changes.
        limit: u32,
    },
    /// Asks for the last block before a time.
    Before {
        /// The time.
        time: Timestamp,
        /// A block that is not before that time.
        later: Sequence,
    },
}

/// A replica's reply to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The replica cannot reply now; another one may.
    Unavailable(Unavailable),
    /// Its index is not far enough yet.
    Indexing {
        /// The last indexed block.
        through: Sequence,
        /// Whether the index waits for space on the disk.
        is_paused: bool,
    },
    /// The page.
    Page(Page),
    /// The height of that block; 0 if there is none.
    Before(Sequence),
}

/// The bytes of a frame.
#[must_use]
pub fn encode<T: Serialize>(frame: &Frame<T>) -> Vec<u8> {
    [MARK, &wire::encode(frame)].concat()
}

/// Reads a frame.
///
/// # Errors
/// When the bytes are not such a frame, or more than `limit`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8], limit: usize) -> Result<Frame<T>, WireError> {
    wire::decode(bytes.strip_prefix(MARK).unwrap_or_default(), limit)
}

/// Whether these bytes are meant to be such a frame.
#[must_use]
pub fn is_in(frame: &[u8]) -> bool {
    frame.starts_with(MARK)
}
