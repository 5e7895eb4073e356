//! Values that only chosen organizations can read. They need cluster version 4.
//!
//! An owner seals a prefix for some recipients, with `conclave sealed`. From then on every call of this library encrypts the values
//! that it writes there, and decrypts those that it reads, with the key that the client's home has. Replicas hold only envelopes.
//!
//! - A write fails with [`ErrorKind::Sealed`](crate::ErrorKind::Sealed) if the client cannot encrypt it, and nothing is sent. So
//!   does a request that compares or sorts sealed values. [`Client::compare_and_swap`] works, because it compares in the client.
//! - A value outside all seals is public. So a home with an encryption key sends one only under a
//!   [public prefix](Client::with_public_prefix), and a mistyped key publishes nothing.
//! - [`Client::with_sealed_for`] names the readers, so that no seal with further recipients is used.
//! - If a read cannot decrypt a value, it returns the envelope, so that one such value does not fail a whole listing or watch.
//!   [`Client::protection`] tells an envelope from a plain value, and [`Client::open`] says why decryption failed.
//!
//! ```no_run
//! use conclave_client_lib::sealing::Protection;
//!
//! # async fn example(client: conclave_client_lib::Client) -> Result<(), conclave_client_lib::ClientError> {
//! let client = client.with_sealed_for(["Carrier"]);
//! client.put(b"Harbor/deals/7", b"410").await?;
//! for entry in client.prefixed(b"Harbor/deals/", 0).await?.0 {
//!     if client.protection(&entry.key, &entry.value, None) != Protection::Unreadable {
//!         println!("{}", entry.value.escape_ascii());
//!     }
//! }
//! # Ok(())
//! # }
//! ```

mod decrypting;
mod encrypting;
mod handing_out;
mod inputs;
mod keyring_reads;
mod owner;
mod permission;
mod public_prefixes;
mod recipients;
#[cfg(test)]
mod tests;

pub use conclave_client_core::secrets::decryption::Protection;
pub use conclave_crypto::envelope::Opening;
#[doc(hidden)]
pub use conclave_protocol::governance::seals::{Generation, Recipient, Seal, Seals};
#[doc(hidden)]
pub use conclave_protocol::sealing::Draft;
#[doc(hidden)]
pub use conclave_protocol::sealing::inputs::Wrapped;
#[doc(hidden)]
pub use handing_out::HandedOut;
#[doc(hidden)]
pub use owner::SealChange;
#[doc(hidden)]
pub use recipients::PartnerKey;

use conclave_client_core::secrets::decryption;
use conclave_crypto::envelope::Envelope;
use conclave_protocol::kv::call::Revision;
use std::sync::Arc;
use std::time::Instant;

use crate::client::Client;
use crate::error::ClientError;

/// # Seal values
///
/// The module [`sealing`](crate::sealing) has the rules.
impl Client {
    /// The same client, which sends a value only if it is [sealed](crate::sealing) for no others than these organizations and its
    /// own. The input of each call of an application then needs such an [envelope](Self::with_wrap). A second call can only narrow the readers.
    #[must_use]
    pub fn with_sealed_for(
        mut self,
        organizations: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let is_allowed = |name: &String| self.sealed_for().is_none_or(|it| it.contains(name));
        let readers = organizations.into_iter().map(Into::into).filter(is_allowed).collect();
        self.sealed_for = Some(Arc::new(readers));
        self
    }

    /// The same client, which sends plain values under this prefix although its home has an encryption key, as it does under the
    /// `public_prefixes` of its `client.toml`. **Every organization can read them.** A seal within the prefix still applies.
    #[must_use]
    pub fn with_public_prefix(mut self, prefix: impl Into<Vec<u8>>) -> Self {
        self.public_prefixes =
            self.public_prefixes.iter().cloned().chain([prefix.into()]).collect();
        self
    }

    /// The same client, with encryption and decryption turned off. Its reads return [sealed](crate::sealing) values as their envelopes,
    /// and it writes only envelopes under a sealed prefix.
    #[must_use]
    pub fn with_envelopes(mut self) -> Self {
        self.keeps_envelopes = true;
        self
    }

    /// The protection of a value that this client has read. For a past value, `modified` is the revision that wrote it, which
    /// matters because a key may have had plain values before its prefix was emptied and sealed.
    #[must_use]
    pub fn protection(&self, key: &[u8], value: &[u8], modified: Option<Revision>) -> Protection {
        decryption::protection(self.seal_state().keyring.read().list(), key, value, modified)
    }

    /// Decrypts the stored value of a key, and returns it with the blinding factor that a disclosure needs. `None` if the value is
    /// not sealed.
    ///
    /// # Errors
    /// [`ErrorKind::Sealed`](crate::ErrorKind::Sealed) if the client lacks the key or the envelope is damaged, and otherwise as [`Self::transact`].
    pub async fn open(&self, key: &[u8], stored: &[u8]) -> Result<Option<Opening>, ClientError> {
        if Envelope::parse(stored).is_none() {
            return Ok(None);
        }
        self.fetch_to_read(&[(key.to_vec(), stored.to_vec())], Instant::now()).await?;
        Ok(self.seal_state().keyring.read().open(key, stored)?)
    }
}
