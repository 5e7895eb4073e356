//! A few keys of a file that stand for all of them when seals and permissions are checked.

use conclave_client_lib::sealing::Seals;
use std::collections::BTreeMap;

/// The number of a file's records, and some of their full keys.
#[derive(Debug, Default)]
pub(super) struct Samples {
    pub(super) records: u64,
    /// The number of records that are left out for their lease.
    pub(super) leased: u64,
    pub(super) first: Option<Vec<u8>>,
    /// The first key under each seal, and the first under none.
    by_seal: BTreeMap<Option<String>, Vec<u8>>,
    /// The lowest and the highest key. If both have a prefix, all have.
    ends: Option<[Vec<u8>; 2]>,
}

impl Samples {
    pub(super) fn add(&mut self, key: &[u8], seals: &Seals) {
        self.records += 1;
        self.first.get_or_insert_with(|| key.to_vec());
        self.by_seal
            .entry(seals.over(key).map(|it| it.prefix.clone()))
            .or_insert_with(|| key.to_vec());
        let [lowest, highest] = self.ends.get_or_insert_with(|| [key.to_vec(), key.to_vec()]);
        if key < lowest.as_slice() {
            key.clone_into(lowest);
        } else if key > highest.as_slice() {
            key.clone_into(highest);
        }
    }

    /// One key for each group of readers.
    pub(super) fn by_seal(&self) -> impl Iterator<Item = &[u8]> {
        self.by_seal.values().map(Vec::as_slice)
    }

    /// The keys that a client can write only if it can write all.
    pub(super) fn all(&self) -> impl Iterator<Item = &[u8]> {
        self.by_seal().chain(self.ends.iter().flatten().map(Vec::as_slice))
    }
}
