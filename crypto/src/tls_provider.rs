//! The cryptography of every TLS connection: between members, and with gateways' callers, archives and databases.

use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use std::sync::Arc;

/// The provider for connections with other programs, with all key exchanges that those may need.
#[must_use]
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but it is the one provider that deny.toml allows"
)]
pub fn provider() -> Arc<CryptoProvider> {
    // The default begins with P-384, which adds milliseconds to a handshake, and a round trip if the other side begins with X25519.
    let kx_groups = vec![X25519, SECP256R1, SECP384R1];
    Arc::new(CryptoProvider { kx_groups, ..rustls::crypto::ring::default_provider() })
}

/// The provider for replicas and clients. Every release has X25519, whose curve is also that of the members' keys. A server that knew
/// P-384 too would demand it, which adds a round trip and makes a lone write a quarter slower.
#[cfg(feature = "quic")]
pub(crate) fn x25519_provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider { kx_groups: vec![X25519], ..Arc::unwrap_or_clone(provider()) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::NamedGroup;

    #[test]
    fn other_programs_are_offered_x25519_first_and_both_curves_of_nist() {
        let groups = Vec::from_iter(provider().kx_groups.iter().map(|it| it.name()));
        assert_eq!(groups, [NamedGroup::X25519, NamedGroup::secp256r1, NamedGroup::secp384r1]);
    }
}
