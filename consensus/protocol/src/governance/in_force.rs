//! The results of votes on which it depends whether a client may send a value.

use conclave_crypto::digest::Digest;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The applications' versions and the expulsions. Replicas announce them, and no ledger stores them in this form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InForce {
    /// The version of each application that has one. Its samples say which fields are secret.
    pub versions: BTreeMap<String, u32>,
    /// The digest of each of those versions that has one. After a restore from backups, other code may get the same number.
    pub digests: BTreeMap<String, Digest>,
    /// The organizations that were expelled, for which nobody may encrypt.
    pub expelled: BTreeSet<String>,
}

impl InForce {
    /// A number that grows with every change, since versions only rise and an expulsion is final.
    #[must_use]
    pub fn order(&self) -> u64 {
        order(self.versions.values().copied(), self.expelled.len())
    }
}

/// As [`InForce::order`], without building the value.
pub fn order(versions: impl Iterator<Item = u32>, expulsions: usize) -> u64 {
    versions.map(|it| u64::from(it) + 1).sum::<u64>() + expulsions as u64
}
