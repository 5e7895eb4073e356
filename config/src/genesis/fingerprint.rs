//! The short form of a cluster id.

use conclave_crypto::Digest;

/// The hexadecimal digits of a fingerprint. A founder who searches for two geneses with one fingerprint needs 2^64 tries.
const FINGERPRINT_DIGITS: usize = 32;

/// The beginning of a cluster id in groups of four digits, which people can read to each other.
#[must_use]
pub fn fingerprint(cluster: &Digest) -> String {
    let digits = cluster.to_string();
    let groups = (0..FINGERPRINT_DIGITS).step_by(4).map(|at| &digits[at..at + 4]);
    groups.collect::<Vec<_>>().join(" ")
}
