//! Signers that keep the private key outside this process, such as `ssh-agent`.

use crate::raw_signature::Signature;
use std::panic::RefUnwindSafe;

/// The holder of an [external](crate::SecretKey::external) key.
pub trait ExternalSigner: Send + Sync + RefUnwindSafe {
    /// Signs exactly these bytes with Ed25519. It blocks its caller, so it has to give up after a few seconds.
    ///
    /// # Errors
    /// When the holder cannot be reached, or refuses.
    fn sign(&self, message: &[u8]) -> Result<Signature, SigningError>;
}

/// Why an external key did not sign, as a sentence for its user. A later attempt may succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SigningError(pub String);
