//! One record, or the reason why it cannot be read: the readers of all layouts produce these.

use conclave_client_lib::text::printable;
use conclave_config::text::NotText;
use conclave_crypto::envelope::sealed_bytes;
use std::io;

/// The longest record read, bytes; longer than any that a cluster accepts.
pub const RECORD_BYTES_MAX: usize = 16 << 20;

/// One record to import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The line it starts on, from 1.
    pub line: u64,
    /// Its key.
    pub key: Vec<u8>,
    /// Its value.
    pub value: Vec<u8>,
}

/// A record that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct RecordError {
    /// The line it starts on, from 1.
    pub line: u64,
    /// The reason, for the user.
    pub reason: String,
}

impl RecordError {
    /// A reason may quote the file, which somebody else may have written, so its control characters are escaped.
    pub fn new(line: u64, reason: impl Into<String>) -> Self {
        Self { line, reason: printable(&reason.into()) }
    }
}

/// A mistake in a text, for readers that can only fail with an [`io::Error`].
pub(super) fn invalid_data(error: RecordError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

impl From<io::Error> for RecordError {
    fn from(error: io::Error) -> Self {
        if let Some(NotText { line, reason }) = error.get_ref().and_then(|it| it.downcast_ref()) {
            return Self::new(*line, *reason);
        }
        let found = error.get_ref().and_then(|inner| inner.downcast_ref::<Self>());
        found.cloned().unwrap_or_else(|| Self::new(1, format!("cannot read further: {error}")))
    }
}

impl From<csv::Error> for RecordError {
    fn from(error: csv::Error) -> Self {
        let line = error.position().map_or(1, csv::Position::line);
        let reason = error.to_string();
        if let csv::ErrorKind::Io(error) = error.into_kind() {
            error.into()
        } else {
            Self::new(line, reason)
        }
    }
}

/// A record with the details that an import needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParsedRecord {
    pub record: Record,
    /// Whether the record is written. One that is left out still counts in the progress of the import, whose digest
    /// covers the whole file.
    pub is_data: bool,
    /// Whether the record is an entry that `get` or `ledger export` printed, with its revisions. Its key is then the
    /// complete one.
    pub is_entry: bool,
    /// Whether its value must only be stored encrypted: the file says so, or its key lies under a seal.
    pub is_sealed: bool,
    /// Whether its key had a lease. Such a record is left out, since the key would never expire.
    pub is_leased: bool,
    /// Whether it may be an entry of etcd in base64, but was read as it is written.
    pub is_ambiguous: bool,
    /// A note about the record for the user.
    pub note: Option<String>,
}

impl ParsedRecord {
    pub fn new(record: Record) -> Self {
        Self {
            record,
            is_data: true,
            is_entry: false,
            is_sealed: false,
            is_leased: false,
            is_ambiguous: false,
            note: None,
        }
    }

    /// The size of its value in the ledger.
    pub fn stored_bytes(&self) -> usize {
        let bytes = self.record.value.len();
        if self.is_sealed { sealed_bytes(bytes) } else { bytes }
    }

    /// Puts `prefix` before the key.
    pub fn prefix(&mut self, prefix: &[u8]) {
        self.record.key.splice(0..0, prefix.iter().copied());
    }
}

pub(super) fn too_long() -> String {
    format!("a record is longer than {} MiB", RECORD_BYTES_MAX >> 20)
}
