//! Histories of clients' operations and their results: one record per key that an operation touched.

use std::fmt;

/// An operation as the client asked for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientAction {
    /// Sets the key.
    Put(Vec<u8>),
    /// Reads the key.
    Get,
    /// Removes the key.
    Delete,
    /// Sets the key if it has the expected value (`None`: if it is absent); reads it otherwise.
    Swap {
        /// The expected value.
        expected: Option<Vec<u8>>,
        /// The new value.
        new: Vec<u8>,
    },
}

/// The answer to an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientResult {
    /// The key was set.
    Put,
    /// The key had this value.
    Get(Option<Vec<u8>>),
    /// Whether the key was there.
    Delete(bool),
    /// The key had the expected value and was set.
    Swapped,
    /// The key had this value, not the expected one, and keeps it.
    Kept(Option<Vec<u8>>),
    /// The operation took effect, but its result is lost.
    Forgotten,
    /// The operation was refused and changed nothing.
    Refused,
}

/// One operation on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The number of the client.
    pub client: u16,
    /// The key.
    pub key: Vec<u8>,
    /// The operation that the client asked for.
    pub action: ClientAction,
    /// When the client asked.
    pub called: u64,
    /// When the answer came, and the answer; `None` while the outcome is unknown.
    pub returned: Option<(u64, ClientResult)>,
}

impl fmt::Display for Operation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = String::from_utf8_lossy(&self.key);
        write!(out, "c{} {} {key} {:?}", self.client, self.called, self.action)?;
        match &self.returned {
            Some((at, found)) => write!(out, " -> {at} {found:?}"),
            None => write!(out, " -> nothing yet"),
        }
    }
}

/// All operations of a run, in the order in which clients asked for them.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The operations.
    pub operations: Vec<Operation>,
}
