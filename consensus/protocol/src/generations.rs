//! A map of recent values by digest, in bounded memory.
#![allow(
    clippy::disallowed_types,
    reason = "entries are asked for and never listed, so that their order plays no part"
)]

use conclave_crypto::digest::Digest;
use std::collections::HashMap;

/// A map that forgets old entries. It has two generations of at most `MOST` entries each; when the young one is full,
/// it takes the place of the old one. So an entry is found at least until `MOST` others were inserted after it.
#[derive(Debug)]
pub struct Generations<V, const MOST: usize> {
    young: HashMap<Digest, V>,
    old: HashMap<Digest, V>,
}

impl<V, const MOST: usize> Default for Generations<V, MOST> {
    fn default() -> Self {
        Self { young: HashMap::new(), old: HashMap::new() }
    }
}

impl<V: Copy, const MOST: usize> Generations<V, MOST> {
    /// The value that was last inserted under this digest, unless it is forgotten.
    #[must_use]
    pub fn get(&self, digest: &Digest) -> Option<V> {
        self.young.get(digest).or_else(|| self.old.get(digest)).copied()
    }

    /// Inserts a value, in place of an earlier one under the same digest.
    pub fn insert(&mut self, digest: Digest, value: V) {
        if self.young.len() >= MOST {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
        }
        self.young.insert(digest, value);
    }

    /// Forgets a value.
    pub fn remove(&mut self, digest: &Digest) {
        self.young.remove(digest);
        self.old.remove(digest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(n: u64) -> Digest {
        conclave_crypto::digest::digest("test", &[&n.to_le_bytes()])
    }

    #[test]
    fn an_entry_is_kept_for_at_least_one_generation_and_memory_is_bounded() {
        let mut seen = Generations::<_, 100>::default();
        (0..=100).for_each(|n| seen.insert(name(n), n));
        assert_eq!(seen.get(&name(0)), Some(0), "of the generation before");
        for n in 1_000..1_300 {
            seen.insert(name(n), n);
            assert!(seen.young.len() + seen.old.len() <= 200);
        }
        assert_eq!(seen.get(&name(0)), None);
    }

    #[test]
    fn the_latest_value_of_a_key_is_found_and_none_after_its_removal() {
        let mut seen = Generations::<_, 2>::default();
        (0..3).for_each(|n| seen.insert(name(n), n));
        seen.insert(name(0), 9);
        assert_eq!(seen.get(&name(0)), Some(9));
        seen.remove(&name(0));
        assert_eq!(seen.get(&name(0)), None);
    }
}
