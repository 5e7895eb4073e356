//! The one rule by which a signature is accepted, for one and for many.
//!
//! Strict verification (Chalkias, Garillot and Nikolaenko, "Taming the many EdDSAs", 2020): `S` is reduced, `R` is the
//! canonical encoding of `[S]B − [k]A` and not of small order, and neither is the key, which a
//! [`VerifyingKey`] stands for.
//!
//! ed25519-dalek's `verify_strict` decodes `R` to see its order, which takes a sixth of the time. That is unnecessary:
//! an accepted `R` equals the canonical encoding of the computed point, and the eight canonical encodings of points of
//! small order are known. This module accepts and refuses the same signatures as `verify_strict`, and the tests compare
//! both.
//!
//! [`verify_each`] is no batch verification: it judges each signature by itself, by the same equation. The computed
//! points share one inversion when they are encoded, which saves another sixth.

use crate::cpu_time::Purpose;
use crate::equation::{computed_r, holds, is_r_of};
use crate::keys::{PublicKey, VerifyingKey};
use crate::raw_signature::{Signature, count_checked};
use curve25519_dalek::edwards::EdwardsPoint;

/// A signature for [`verify_each`] to check.
#[derive(Debug, Clone, Copy)]
pub struct SignatureClaim<'a> {
    /// The key that is said to have signed.
    pub key: VerifyingKey,
    /// The message that is said to be signed: the bytes of these parts one after another.
    pub message: [&'a [u8]; 2],
    /// The signature.
    pub signature: Signature,
}

/// Whether these bytes are a key and its signature of this message. Unlike [`VerifyingKey::verify`], it also computes in
/// simulations, because it judges signatures from outside the cluster.
#[must_use]
pub fn verify_bytes(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let (Ok(key), Ok(signature)) = (key.try_into(), signature.try_into()) else { return false };
    VerifyingKey::try_from(&PublicKey::from_bytes(key))
        .is_ok_and(|key| holds(key.dalek(), &[message], &Signature::from_bytes(signature)))
}

/// Returns for each claim whether [`VerifyingKey::verify`] accepts it. Many claims together cost less than one by one.
#[must_use]
pub fn verify_each(claims: &[SignatureClaim<'_>]) -> Vec<bool> {
    #[cfg(feature = "simulation")]
    if crate::simulation::simulates_signatures() {
        return claims
            .iter()
            .map(|claim| claim.key.verify_parts(&claim.message, &claim.signature).is_ok())
            .collect();
    }
    let _time = Purpose::Verifying.begin_long();
    count_checked(claims.len() as u64);
    let compute = |claim: &SignatureClaim<'_>| {
        computed_r(claim.key.dalek(), &claim.message, &claim.signature)
    };
    let computed: Vec<Option<EdwardsPoint>> = claims.iter().map(compute).collect();
    let points: Vec<EdwardsPoint> =
        computed.iter().copied().map(Option::unwrap_or_default).collect();
    let encoded = EdwardsPoint::compress_batch_alloc(&points);
    let claims = claims.iter().zip(computed).zip(encoded);
    claims
        .map(|((claim, computed), encoded)| {
            computed.is_some() && is_r_of(&encoded, &claim.signature)
        })
        .collect()
}
