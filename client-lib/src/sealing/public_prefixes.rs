//! A home with an encryption key writes secrets, so it sends a plain value only where it has said that values are public.

use conclave_protocol::sealing::Outgoing;

use crate::client::Client;
use crate::error::ClientError;

#[doc(hidden)]
impl Client {
    /// Whether the client withholds plain values outside its public prefixes.
    #[must_use]
    pub fn has_encryption_key(&self) -> bool {
        self.seal_state().has_key()
    }

    /// Fails if this value is plain, and the home has a key but no public prefix for it.
    pub(super) fn check_public(&self, value: Outgoing<'_>) -> Result<(), ClientError> {
        let state = self.seal_state();
        let check = |must_read| {
            let of_home = state.public_prefixes(must_read);
            let added = self.public_prefixes.iter().map(Vec::as_slice);
            value.check_public(of_home.iter().map(String::as_bytes).chain(added))
        };
        if state.has_key() { Ok(check(false).or_else(|_| check(true))?) } else { Ok(()) }
    }
}
