//! A host gives each run its rows, its block and its limits.

use crate::Refused;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// The last write of each key; `None` removes it.
pub type Writes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// An event as an application emits it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Emitted {
    /// Its kind, which has the form of an application's name.
    pub kind: String,
    /// Its data, as JSON.
    pub data: String,
}

/// A function that is called with each key and value until it returns `ControlFlow::Break`.
pub type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// The state before a run. Keys are relative to the application's prefix.
///
/// The application may ignore an error, so a host whose storage fails has to remember that itself.
pub trait Rows {
    /// The value of a key.
    ///
    /// # Errors
    /// When the storage fails.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Refused>;

    /// Calls `visitor` for each row in `from..to`, in key order. `to` is greater than `from`.
    ///
    /// # Errors
    /// When the storage fails.
    fn visit(&self, from: &[u8], to: Option<&[u8]>, visitor: Visitor<'_>) -> Result<(), Refused>;

    /// Whether the cluster has an organization of this name.
    fn is_organization(&self, name: &str) -> bool;
}

/// The block and the limits of a run.
#[derive(Clone, Copy, Debug)]
pub struct Environment {
    /// The block's height.
    pub height: u64,
    /// The block's time, milliseconds since 1970.
    pub time_ms: u64,
    /// The longest key that may be written, without the prefix.
    pub key_bytes_max: usize,
    /// The largest value that may be written.
    pub value_bytes_max: usize,
    /// The fuel that the run may use.
    pub fuel: u64,
}

/// Whether an application may have this name.
#[must_use]
pub fn is_valid_name(name: &str) -> bool {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    (1..=64).contains(&name.len()) && name.bytes().all(is_allowed)
}
