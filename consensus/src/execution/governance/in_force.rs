//! The results of votes on which it depends whether a client may send a value.

use super::Deployments;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The applications' versions and the expulsions. Replicas announce them, and no ledger stores them in this form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct InForce {
    /// The version of each application that has one. Its samples say which fields are secret.
    pub versions: BTreeMap<String, u32>,
    /// The organizations that were expelled, for which nobody may encrypt.
    pub expelled: BTreeSet<String>,
}

impl InForce {
    /// The versions of these applications, and these expulsions.
    #[must_use]
    pub fn new(deployments: &Deployments, expelled: BTreeSet<String>) -> Self {
        let versions =
            deployments.0.iter().filter_map(|(name, it)| Some((name.clone(), it.version?)));
        Self { versions: versions.collect(), expelled }
    }

    /// A number that grows with every change, since versions only rise and an expulsion is final.
    #[must_use]
    pub fn order(&self) -> u64 {
        order(self.versions.values().copied(), self.expelled.len())
    }
}

/// As [`InForce::order`], without building the value.
pub(crate) fn order(versions: impl Iterator<Item = u32>, expulsions: usize) -> u64 {
    versions.map(|it| u64::from(it) + 1).sum::<u64>() + expulsions as u64
}
