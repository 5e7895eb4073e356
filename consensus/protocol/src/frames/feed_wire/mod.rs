//! The frames of feeds. A feed is the stream of changes that one replica pushes to one client, for all of that
//! client's watchers.
//!
//! | frame      | bytes                                           |
//! |------------|-------------------------------------------------|
//! | to replica | `W`, and a [`Request`] in canonical encoding    |
//! | to client  | `W`, and a [`FeedReport`] in canonical encoding |

mod filter;

use crate::kv::call::{Entry, Event, Position, Revision};
use crate::wire::{self, WireError};
use serde::{Deserialize, Serialize};

pub use filter::Filter;
pub(crate) use filter::{BOUND_BYTES_MAX, RANGES_MAX};

/// The first byte of these frames, and of no others.
const TAG: &[u8] = b"W";

/// The feeds of one connection: the live one, its successor with other ranges, and four for late or slow watchers.
pub const FEEDS_MAX: u8 = 6;

/// A replica adds a change to a feed only while fewer [bytes](FeedChange::bytes) than this are not acknowledged.
pub const CREDIT_BYTES: u64 = 1 << 20;

/// The longest time for which a replica leaves a feed without a report, milliseconds.
pub const HEARTBEAT_MS: u64 = 1000;

/// The most revisions that a replica passes without a report, if none of them matches.
pub const UNREPORTED_MAX: u64 = 256;

/// The longest frame to a replica, bytes.
const REQUEST_BYTES_MAX: usize = RANGES_MAX * 2 * (BOUND_BYTES_MAX + 16) + 64;

/// The name of a feed on its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedId {
    /// Below [`FEEDS_MAX`]. A feed that is opened replaces the one with the same channel.
    pub channel: u8,
    /// Tells it from the earlier feeds of that channel, whose frames may still be in flight.
    pub serial: u64,
}

/// A frame from a client about one of its feeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The feed.
    pub feed: FeedId,
    /// The demand.
    pub demand: FeedDemand,
}

/// The kinds of [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedDemand {
    /// Opens the feed.
    Open {
        /// The changes that it carries.
        filter: Filter,
        /// Its start, inclusive. The replica may not have reached it yet.
        from: Position,
    },
    /// Returns credit: the client is done with this many bytes of changes since the feed was opened.
    Acknowledge(u64),
    /// Asks for a report as soon as the replica has looked at this revision.
    Probe(Revision),
    /// Closes the feed.
    Close,
}

/// A frame from a replica about a feed. It is that replica's word alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedReport {
    /// The feed.
    pub feed: FeedId,
    /// The `until` of the report before it, or the start of the feed. A lost report shows here.
    pub from: Position,
    /// All changes in `from..until` that pass the filter, in order.
    pub changes: Vec<FeedChange>,
    /// How far the replica has looked, exclusive.
    pub until: Position,
    /// Whether the replica lacks the changes at `until`, which ends the feed.
    pub lacks: bool,
}

/// A change as feeds carry it. Correct replicas agree on all of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedChange {
    /// The event; with the previous entry only if the filter asks for it.
    pub event: Event,
    /// Whether the filter asks for a previous entry that was too large to be kept.
    pub previous_omitted: bool,
}

impl Request {
    /// Encodes the frame.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        [TAG, &wire::encode(self)].concat()
    }

    /// Reads a frame.
    ///
    /// # Errors
    /// When the frame holds no request.
    pub fn decode(frame: &[u8]) -> Result<Self, WireError> {
        wire::decode(frame.strip_prefix(TAG).unwrap_or_default(), REQUEST_BYTES_MAX)
    }

    /// Whether a correct client may send it.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.feed.channel < FEEDS_MAX
            && match &self.demand {
                FeedDemand::Open { filter, .. } => filter.is_valid(),
                FeedDemand::Acknowledge(_) | FeedDemand::Probe(_) | FeedDemand::Close => true,
            }
    }
}

impl FeedReport {
    /// Encodes the frame.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        [TAG, &wire::encode(self)].concat()
    }

    /// Reads a frame.
    ///
    /// # Errors
    /// When the frame holds no report.
    pub fn decode(frame: &[u8]) -> Result<Self, WireError> {
        wire::decode(frame.strip_prefix(TAG).unwrap_or_default(), wire::FRAME_BYTES_MAX)
    }
}

impl FeedChange {
    /// The credit that it takes, which is no less than its encoding.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let bytes = |entry: &Entry| (entry.key.len() + entry.value.len()) as u64 + 64;
        bytes(&self.event.entry) + self.event.previous.as_ref().map_or(0, bytes)
    }
}

/// Whether a frame is one of this module.
#[must_use]
pub fn is_in(frame: &[u8]) -> bool {
    frame.starts_with(TAG)
}

/// The position before all changes of a revision.
#[must_use]
pub const fn start_of(revision: Revision) -> Position {
    Position { revision, index: 0 }
}
