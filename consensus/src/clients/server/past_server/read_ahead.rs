//! The puts that a listing of rows has come across, and will probably need for its next pages.
//!
//! Rows are listed by key, but lie in blocks in the order of writing. Without this, keys that were written in random order would cost
//! a whole block each.

use crate::execution::kv::call::KeyRange;
use crate::execution::past::{Change, Place};
use conclave_crypto::Digest;
use std::collections::BTreeMap;

/// The memory for one listing. Above it, the highest keys go, since they are needed last.
const BYTES_MAX: usize = if cfg!(test) { 16 << 10 } else { 32 << 20 };

/// Puts of one listing, by key.
pub(super) struct ReadAhead {
    /// The hash of the listing's block, which fixes all blocks below it.
    block: Digest,
    /// The keys that are still to be listed.
    keys: KeyRange,
    puts: BTreeMap<(Vec<u8>, Place), Change>,
    bytes: usize,
}

impl ReadAhead {
    pub(super) fn new(block: Digest, keys: &KeyRange) -> Self {
        Self { block, keys: keys.clone(), puts: BTreeMap::new(), bytes: 0 }
    }

    /// Whether a listing of these keys is the rest of this one.
    pub(super) fn is_continued_by(&self, block: Digest, keys: &KeyRange) -> bool {
        self.block == block && self.keys.to == keys.to && self.keys.from <= keys.from
    }

    /// Forgets the puts below this key. Those of the last page stay until then, since the client may have accepted only its beginning.
    pub(super) fn advance(&mut self, from: &[u8]) {
        from.clone_into(&mut self.keys.from);
        while let Some(first) = self.puts.first_entry().filter(|it| it.key().0 < self.keys.from) {
            self.bytes -= bytes(&first.remove());
        }
    }

    pub(super) fn get(&self, key: &[u8], place: Place) -> Option<Change> {
        self.puts.get(&(key.to_vec(), place)).cloned()
    }

    pub(super) fn add(&mut self, put: Change) {
        self.bytes += bytes(&put);
        let known = self.puts.insert((put.key.clone(), put.place), put);
        self.bytes -= known.as_ref().map_or(0, bytes);
        while self.bytes > BYTES_MAX
            && let Some((_, last)) = self.puts.pop_last()
        {
            self.bytes -= bytes(&last);
        }
    }
}

/// A put's memory, with its share of the map.
fn bytes(put: &Change) -> usize {
    put.bytes() + put.key.len() + size_of::<Change>()
}
