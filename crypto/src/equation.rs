//! The equation that a signature has to satisfy; the rule is that of [`crate::strict`].

use crate::busy_keys;
use crate::cpu_time::Purpose;
use crate::raw_signature::{Signature, count_checked};
use curve25519_dalek::constants::EIGHT_TORSION;
use curve25519_dalek::edwards::{CompressedEdwardsY, EdwardsPoint};
use curve25519_dalek::scalar::Scalar;
use ed25519_dalek::VerifyingKey;
use sha2::Digest as _;
use std::sync::LazyLock;

/// The canonical encodings of the points whose order divides 8.
static SMALL_ORDER: LazyLock<[CompressedEdwardsY; 8]> =
    LazyLock::new(|| EIGHT_TORSION.map(|point| point.compress()));

/// Whether a key that is not weak made this signature over this message.
pub(crate) fn holds(key: &VerifyingKey, message: &[&[u8]], signature: &Signature) -> bool {
    let _time = Purpose::Verifying.begin();
    count_checked(1);
    computed_r(key, message, signature).is_some_and(|point| is_r_of(&point.compress(), signature))
}

/// `[S]B − [k]A` with `k = SHA-512(R ‖ A ‖ M)` (RFC 8032 §5.1.7); none where `S` is not reduced.
pub(crate) fn computed_r(
    key: &VerifyingKey,
    message: &[&[u8]],
    signature: &Signature,
) -> Option<EdwardsPoint> {
    let signature = ed25519_dalek::Signature::from_bytes(signature.as_bytes());
    let s = Option::<Scalar>::from(Scalar::from_canonical_bytes(*signature.s_bytes()))?;
    let hash = sha2::Sha512::new().chain_update(signature.r_bytes()).chain_update(key.as_bytes());
    let k: [u8; 64] =
        message.iter().fold(hash, |hash, part| hash.chain_update(part)).finalize().into();
    Some(busy_keys::difference(&s, &Scalar::from_bytes_mod_order_wide(&k), key))
}

/// Whether the computed point is the signature's `R`, and not of small order.
pub(crate) fn is_r_of(computed: &CompressedEdwardsY, signature: &Signature) -> bool {
    signature.as_bytes().starts_with(computed.as_bytes()) && !SMALL_ORDER.contains(computed)
}
