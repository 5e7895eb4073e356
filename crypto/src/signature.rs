//! The bytes that a signature covers, and values that carry a signature.
//!
//! The signed bytes of every message are:
//!
//! | bytes | content                                             |
//! |-------|-----------------------------------------------------|
//! | 11    | `conclave/v1`                                       |
//! | 32    | the cluster: the digest of its genesis              |
//! | 8     | the epoch, least significant byte first             |
//! | 1     | the kind of the message                             |
//! | rest  | the body, in the canonical encoding of that kind    |
//!
//! All fields before the body have a fixed width, so no two tuples share an encoding. A signature is therefore of no
//! use in another cluster, another epoch or as another kind of message; what else it must not be confused with (view,
//! sequence) is the body's matter.

use crate::digest::Digest;
use crate::external::SigningError;
use crate::keys::{SecretKey, VerifyingKey};
use crate::mistake;
use serde::{Deserialize, Serialize};

pub use crate::raw_signature::{Signature, SignatureError, checked, made};

const PREFIX: &[u8] = b"conclave/v1";

/// The bytes that a signature of this kind covers; the table in the module's description shows them.
pub fn signing_bytes(cluster: &Digest, epoch: u64, kind: u8, body: &[u8]) -> Vec<u8> {
    let mut bytes = signing_prefix(cluster, epoch, kind, body.len());
    bytes.extend_from_slice(body);
    bytes
}

/// The bytes that [`signing_bytes`] puts in front of the body, in a vector with room for `room` bytes more. With
/// [`VerifyingKey::verify_parts`] a large body need not be copied behind them to be verified.
pub fn signing_prefix(cluster: &Digest, epoch: u64, kind: u8, room: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(PREFIX.len() + 32 + 8 + 1 + room);
    bytes.extend_from_slice(PREFIX);
    bytes.extend_from_slice(signed_cluster(cluster));
    bytes.extend_from_slice(&epoch.to_le_bytes());
    bytes.push(kind);
    bytes
}

/// A signature covers the cluster id, so that it counts in no other cluster.
fn signed_cluster(cluster: &Digest) -> &[u8] {
    if mistake!("cluster-not-signed") {
        return &[];
    }
    cluster.as_bytes()
}

/// A value that is signed as one kind of message.
///
/// Invariant: no two implementations that are signed with the same keys share a `KIND`, and
/// [`body`](Self::body) is injective: equal bytes mean equal values.
pub trait Signable {
    /// The kind of message, which no other type has.
    const KIND: u8;

    /// The epoch that the message belongs to; 0 for kinds that no epoch bounds.
    fn epoch(&self) -> u64;

    /// The canonical encoding of what is signed.
    fn body(&self) -> Vec<u8>;
}

/// A value with a signature beside it.
///
/// A `Signed` may carry a wrong signature; only [`verify`](Self::verify) checks it. The value or its context names the
/// signer, so the type does not repeat it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signed<T> {
    /// The signed value.
    pub value: T,
    /// The signature over its [`signing_bytes`].
    pub signature: Signature,
}

impl<T: Signable> Signed<T> {
    /// Signs `value` for one cluster. Deterministic: the same value and key give the same signature.
    pub fn sign(value: T, key: &SecretKey, cluster: &Digest) -> Self {
        let signature = key.sign(&covered(&value, cluster));
        Self { value, signature }
    }

    /// As [`Self::sign`], for a key that may be external.
    ///
    /// # Errors
    /// When an external key does not sign.
    pub fn try_sign(value: T, key: &SecretKey, cluster: &Digest) -> Result<Self, SigningError> {
        Ok(Self { signature: key.try_sign(&covered(&value, cluster))?, value })
    }

    /// Checks the signature strictly.
    ///
    /// # Errors
    /// When `key` did not sign this value for this cluster.
    pub fn verify(&self, key: &VerifyingKey, cluster: &Digest) -> Result<(), SignatureError> {
        key.verify(&covered(&self.value, cluster), &self.signature)
    }
}

fn covered<T: Signable>(value: &T, cluster: &Digest) -> Vec<u8> {
    signing_bytes(cluster, value.epoch(), T::KIND, &value.body())
}
