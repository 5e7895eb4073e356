//! Covers the sealed values of an import by its progress digest.
//!
//! That digest is public, and anybody could confirm a guess of a price by it. So the values under each seal are chained apart, and
//! only a digest of that chain together with a key of the seal's recipients goes into the progress.

use conclave_crypto::{Digest, digest};
use std::collections::BTreeMap;

/// The most combinations of earlier keys that a resumed import tries.
const ATTEMPTS_MAX: usize = 100_000;

/// The chain of the values under each seal. It must not be published.
#[derive(Default)]
pub(super) struct SealedDigest(BTreeMap<String, Chain>);

/// A seal's prefix, with its [keys](conclave_client_lib::Client::digest_keys).
pub(super) type Keyed<'a> = (&'a str, &'a [Digest]);

struct Chain {
    values: Digest,
    keys: Vec<Digest>,
}

impl SealedDigest {
    pub(super) fn add(&mut self, (seal, keys): Keyed<'_>, value: &[u8]) {
        let empty = Chain { values: Digest::ZERO, keys: Vec::new() };
        let chain = self.0.entry(seal.to_owned()).or_insert(empty);
        chain.values = digest("import-sealed-values", &[chain.values.as_bytes(), value]);
        keys.clone_into(&mut chain.keys);
    }

    pub(super) fn seals(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The digest to publish, given that of the keys and plain values. It uses the newest keys, which removed recipients lack.
    pub(super) fn publish(&self, plain: Digest) -> Digest {
        self.attempt(plain, 0)
    }

    /// Whether this digest was published for these values, perhaps before a seal got a new secret.
    pub(super) fn matches(&self, plain: Digest, published: Digest) -> bool {
        let count = self.0.values().fold(1, |count, it| it.keys.len().saturating_mul(count));
        (0..count.min(ATTEMPTS_MAX)).any(|number| self.attempt(plain, number) == published)
    }

    /// Each digit of `number` says how many keys back to go for one seal.
    fn attempt(&self, plain: Digest, mut number: usize) -> Digest {
        self.0.values().fold(plain, |covered, Chain { values, keys }| {
            let key = keys[keys.len() - 1 - number % keys.len()];
            number /= keys.len();
            digest("import-sealed", &[key.as_bytes(), values.as_bytes(), covered.as_bytes()])
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each seal has so many keys, and one value.
    fn of(seals: &[(&str, u8, &str)]) -> SealedDigest {
        let mut sealed = SealedDigest::default();
        for (seal, keys, value) in seals {
            let keys =
                Vec::from_iter((0..*keys).map(|it| digest("key", &[seal.as_bytes(), &[it]])));
            sealed.add((seal, &keys), value.as_bytes());
        }
        sealed
    }

    #[test]
    fn the_same_values_match_after_new_secrets_and_no_others_do() {
        let published = of(&[("a/", 1, "410"), ("b/", 2, "7")]).publish(Digest::ZERO);
        assert!(of(&[("a/", 3, "410"), ("b/", 4, "7")]).matches(Digest::ZERO, published));
        assert!(!of(&[("a/", 3, "390"), ("b/", 4, "7")]).matches(Digest::ZERO, published));
    }

    #[test]
    fn a_right_guess_is_not_confirmed_without_the_newest_key_of_each_seal() {
        let published = of(&[("a/", 1, "410"), ("b/", 2, "7")]).publish(Digest::ZERO);
        assert!(!of(&[("a/", 1, "410"), ("b/", 1, "7")]).matches(Digest::ZERO, published));
    }
}
