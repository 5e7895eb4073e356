//! The events of modules, from cluster version 4 on. They are rows of the store, under a
//! [prefix of their own](crate::governance::EventPrefixes).
//!
//! | key after the prefix      | value, in the canonical encoding |
//! |---------------------------|----------------------------------|
//! | a number of twenty digits | that [`EventRecord`]             |
//! | `head`                    | the [`EventHead`]                |
//!
//! Each record names the id of the one before it. A restored cluster may use numbers and positions again, but never ids.

use crate::types::{ClientId, RequestPosition, Timestamp};
use crate::wire;
use conclave_crypto::digest::digest;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The name of an event. Its text is its number, `-`, and 16 hexadecimal digits of its digest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EventId {
    /// The application's first event has the number 1.
    pub number: u64,
    /// The first bytes of `digest("event", record)`.
    pub digest: [u8; 8],
}

/// An event as the ledger has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRecord {
    /// The event before it.
    pub previous: EventId,
    /// The call that emitted it, or the last vote for the deployment or configuration that did.
    pub position: RequestPosition,
    /// The time of that block.
    pub time: Timestamp,
    /// The organization and the key that called; `None` for a deployment or a configuration.
    pub caller: Option<(String, ClientId)>,
    /// Its kind.
    pub kind: String,
    /// Its data. That is JSON if the module is well made.
    pub data: String,
}

/// The ends of an application's events. The row is absent until the first one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventHead {
    /// The number of the last event that was forgotten.
    pub forgotten: u64,
    /// The newest event, even if that is forgotten.
    pub newest: EventId,
}

/// A text that is not an [`EventId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an event's id is like 41-9f2c07d1e4b8a635, or 0 for the beginning")]
pub struct BadEventId;

impl EventId {
    /// The id that the first event names as the one before it. Its text is `0`.
    pub const BEGINNING: Self = Self { number: 0, digest: [0; 8] };

    /// The key of the event with this number, under the prefix of an application's events.
    #[must_use]
    pub fn key(prefix: &str, number: u64) -> Vec<u8> {
        format!("{prefix}{number:020}").into_bytes()
    }
}

impl EventRecord {
    /// Reads the value of a row, and returns it with its id; `None` if it is not an event.
    #[must_use]
    pub fn decode(value: &[u8]) -> Option<(EventId, Self)> {
        let record: Self = wire::decode(value, wire::FRAME_BYTES_MAX).ok()?;
        Some((id_after(record.previous, value), record))
    }
}

impl EventHead {
    /// The key of its row. That sorts after all events.
    #[must_use]
    pub fn key(prefix: &str) -> Vec<u8> {
        format!("{prefix}head").into_bytes()
    }
}

/// The id of the event with this encoded record.
#[must_use]
pub fn id_after(previous: EventId, record: &[u8]) -> EventId {
    let whole = digest("event", &[record]);
    let digest = std::array::from_fn(|at| whole.as_bytes()[at]);
    EventId { number: previous.number.saturating_add(1), digest }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::BEGINNING {
            return f.write_str("0");
        }
        write!(f, "{}-{:016x}", self.number, u64::from_be_bytes(self.digest))
    }
}

impl FromStr for EventId {
    type Err = BadEventId;

    fn from_str(text: &str) -> Result<Self, BadEventId> {
        let (number, digits) = text.split_once('-').unwrap_or((text, "0"));
        let digest = u64::from_str_radix(digits, 16).map_err(|_| BadEventId)?.to_be_bytes();
        let id = Self { number: number.parse().map_err(|_| BadEventId)?, digest };
        Some(id).filter(|id| id.to_string().eq_ignore_ascii_case(text)).ok_or(BadEventId)
    }
}
