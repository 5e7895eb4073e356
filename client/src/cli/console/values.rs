//! Tells a value that is text from a binary one, of which the page shows only the size and the SHA-256.

use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

/// A value's text, unless it is binary.
pub(super) fn as_text(value: &[u8]) -> Option<&str> {
    str::from_utf8(value).ok().filter(|it| !it.contains('\0'))
}

/// Describes a binary value for `binaryValue` in `page/ledger-parts.js`.
pub(super) fn binary_json(value: &[u8]) -> Value {
    json!({"bytes": value.len(), "sha256": sha256(value)})
}

/// The SHA-256 of a value, as `sha256sum` prints it.
pub(super) fn sha256(value: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(value))
}
