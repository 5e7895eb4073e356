//! An organization's encryption key, and the wraps by which it receives the secrets of sealed prefixes.
//!
//! A wrap is HPKE (RFC 9180) in its base mode, with X-Wing, HKDF-SHA256 and ChaCha20-Poly1305. Rivals keep a ledger for ever, so
//! the wrap has to resist a later quantum computer, and X-Wing keeps the security of X25519 if ML-KEM is broken.
//!
//! | bytes    | content                 |
//! |----------|-------------------------|
//! | 1,120    | the encapsulated key    |
//! | 32 × *n* | the secrets, encrypted  |
//! | 16       | the tag                 |

use crate::digest::{Digest, Hasher};
use crate::envelope::Secret;
use crate::keys::SecretKey;
use hpke::aead::ChaCha20Poly1305;
use hpke::kdf::HkdfSha256;
use hpke::kem::XWingRejectNonContrib as XWing;
use hpke::{Deserializable as _, Kem, OpModeR, OpModeS, Serializable as _};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::fmt;
use zeroize::Zeroizing;

/// The number by which a recipient names the algorithms of this module.
pub const ALGORITHM: u8 = 1;

/// The size of a public key.
pub const PUBLIC_KEY_BYTES: usize = 1216;

const ENCAPSULATED_BYTES: usize = 1120;
const TAG_BYTES: usize = 16;

/// A private encryption key. It follows from an ordinary [`SecretKey`], so that it needs no file format of its own.
pub struct EncryptionKey {
    source: SecretKey,
    private: <XWing as Kem>::PrivateKey,
    public: Vec<u8>,
}

/// The size of the wrap of so many secrets.
#[must_use]
pub const fn wrap_bytes(secrets: usize) -> usize {
    ENCAPSULATED_BYTES + 32 * secrets + TAG_BYTES
}

/// Encrypts secrets for the holder of a public key; `None` if that is not a valid key. `context` has to be the same when they are
/// unwrapped, and `entropy` has to be random.
#[must_use]
pub fn wrap(
    public: &[u8],
    context: &[u8],
    secrets: &[Secret],
    entropy: [u8; 32],
) -> Option<Vec<u8>> {
    let public = <XWing as Kem>::PublicKey::from_bytes(public).ok()?;
    let mut plaintext = Zeroizing::new(Vec::with_capacity(32 * secrets.len()));
    secrets.iter().for_each(|secret| plaintext.extend_from_slice(secret.as_bytes()));
    let (encapsulated, ciphertext) =
        hpke::single_shot_seal_with_rng::<ChaCha20Poly1305, HkdfSha256, XWing>(
            &OpModeS::Base,
            &public,
            context,
            &plaintext,
            &[],
            &mut StdRng::from_seed(entropy),
        )
        .ok()?;
    Some([&encapsulated.to_bytes()[..], &ciphertext].concat())
}

impl EncryptionKey {
    /// The key that a key file holds; `None` for a key in an agent, which would give another result than its file.
    #[must_use]
    pub fn new(source: SecretKey) -> Option<Self> {
        if source.is_external() {
            return None;
        }
        let (private, public) = XWing::derive_keypair(&*source.derive("x-wing"));
        Some(Self { source, private, public: public.to_bytes().to_vec() })
    }

    /// An owner's key of this number; `None` as for [`Self::new`]. It reveals neither the owner's key nor another number's.
    /// It depends on the cluster, because numbers begin again after a recovery, and a revoked client must not get its key back.
    #[must_use]
    pub fn of_owner(owner: &SecretKey, cluster: &Digest, number: u32) -> Option<Self> {
        if owner.is_external() {
            return None;
        }
        let mut hasher = Hasher::new("encryption-key");
        hasher.update(&*owner.derive("encryption-keys"));
        hasher.update(cluster.as_bytes()).update_u64(number.into());
        Self::new(SecretKey::from_seed(*hasher.finish().as_bytes()))
    }

    /// The key to write to its file.
    #[must_use]
    pub fn source(&self) -> &SecretKey {
        &self.source
    }

    /// The public key.
    #[must_use]
    pub fn public(&self) -> &[u8] {
        &self.public
    }

    /// Decrypts the result of [`wrap`]; `None` if it is damaged, or for another key or context.
    #[must_use]
    pub fn unwrap(&self, context: &[u8], wrap: &[u8]) -> Option<Vec<Secret>> {
        let (encapsulated, ciphertext) = wrap.split_at_checked(ENCAPSULATED_BYTES)?;
        let plaintext = hpke::single_shot_open::<ChaCha20Poly1305, HkdfSha256, XWing>(
            &OpModeR::Base,
            &self.private,
            &<XWing as Kem>::EncappedKey::from_bytes(encapsulated).ok()?,
            context,
            ciphertext,
            &[],
        );
        let plaintext = Zeroizing::new(plaintext.ok()?);
        let (secrets, rest) = plaintext.as_chunks();
        rest.is_empty().then(|| secrets.iter().copied().map(Secret::new).collect())
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("EncryptionKey").field(&self.source.public()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::digest;

    fn key(number: u32) -> EncryptionKey {
        EncryptionKey::of_owner(&SecretKey::from_seed([1; 32]), &Digest::ZERO, number).unwrap()
    }

    #[test]
    fn a_wrap_opens_only_whole_with_its_key_and_its_context() {
        let secrets = [Secret::new([1; 32]), Secret::new([2; 32])];
        let wrapped = wrap(key(1).public(), b"context", &secrets, [3; 32]).unwrap();
        assert_eq!((key(1).public().len(), wrapped.len()), (PUBLIC_KEY_BYTES, wrap_bytes(2)));
        let ids = |secrets: &[Secret]| Vec::from_iter(secrets.iter().map(Secret::id));
        assert_eq!(ids(&key(1).unwrap(b"context", &wrapped).unwrap()), ids(&secrets));
        assert!(key(2).unwrap(b"context", &wrapped).is_none());
        assert!(key(1).unwrap(b"another", &wrapped).is_none());
        assert!(key(1).unwrap(b"context", &wrapped[1..]).is_none());
        assert!(key(1).unwrap(b"context", &[]).is_none());
        assert!(wrap(&[0xff; PUBLIC_KEY_BYTES], b"context", &secrets, [3; 32]).is_none());
    }

    /// An owner's key file is the only backup of its encryption keys, so no update of a library may change them.
    #[test]
    fn the_keys_of_an_owner_never_change() {
        assert_eq!(
            digest("test", &[key(1).public()]).to_string(),
            "a701a08091c7cd0c603236f3a9361ee24f954c5cd988b702ed6aa447c5a8e9d9"
        );
        let from_file = EncryptionKey::new(key(1).source().share()).unwrap();
        assert_eq!(from_file.public(), key(1).public());
    }
}
