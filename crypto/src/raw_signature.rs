//! A signature's 64 bytes, and how many of them this process made and checked.

use crate::hex::fixed_bytes;
use std::sync::atomic::{AtomicU64, Ordering};

/// An Ed25519 signature as it travels: 64 bytes that may or may not verify.
///
/// Shape: the encoded point `R`, then the scalar `S`, 32 bytes each (RFC 8032 §5.1.6).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Signature([u8; 64]);

fixed_bytes!(Signature, 64);

/// A signature that does not verify. The error does not say which check failed, which would only help an attacker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the signature does not verify under this key")]
pub struct SignatureError;

static MADE: AtomicU64 = AtomicU64::new(0);
static CHECKED: AtomicU64 = AtomicU64::new(0);

/// Signatures that this process made, excluding TLS handshakes and those of external keys.
#[must_use]
pub fn made() -> u64 {
    MADE.load(Ordering::Relaxed)
}

/// Signatures that this process checked.
#[must_use]
pub fn checked() -> u64 {
    CHECKED.load(Ordering::Relaxed)
}

pub(crate) fn count_made() {
    MADE.fetch_add(1, Ordering::Relaxed);
}

pub(crate) fn count_checked(signatures: u64) {
    CHECKED.fetch_add(signatures, Ordering::Relaxed);
}
