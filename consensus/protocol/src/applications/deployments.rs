//! The applications of a cluster, as proposals have decided them.

use crate::types::{ReplicaId, RequestPosition};
use conclave_crypto::digest::Digest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The applications, by name. None is ever removed, and none changes its prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployments(pub BTreeMap<String, Deployment>);

/// One application of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    /// The prefix of its keys, under which nothing else writes. It ends in `/` and overlaps no other.
    pub prefix: String,
    /// The version in force; `None` while the prefix is only reserved.
    pub version: Option<u32>,
    /// Whether its calls and queries are refused.
    pub suspended: bool,
}

/// A motion to put a version of an application into force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deploy {
    /// The application's name.
    pub application: String,
    /// The version, which is higher than the one in force.
    pub version: u32,
    /// The application's prefix. It has no keys, unless it is this application's already.
    pub prefix: String,
    /// The input of the application's `deploy`, as JSON.
    pub setup: String,
    /// The voters whose votes are not waited for. A replica stops if it lacks the code, so all others have to approve.
    pub without: Vec<ReplicaId>,
}

/// One run of an application's `deploy`, as the registry records it from cluster version 3 on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeployRun {
    /// The version.
    pub version: u32,
    /// The module's SHA-256, or the digest of its source if the motion named one.
    pub digest: Option<Digest>,
    /// The last vote. For a version that was in force at the switch, index 0 of the switch's block.
    pub position: RequestPosition,
    /// Whether the version came into force.
    pub succeeded: bool,
    /// Whether it is a module.
    pub is_module: bool,
    /// The organization of each voter whose owner approved it; empty for a version that was in force at the switch.
    pub approved_by: Vec<String>,
    /// Why it failed, in the words of a receipt; empty if it succeeded.
    pub reason: String,
}

impl Deployments {
    /// The prefixes of all applications.
    pub fn prefixes(&self) -> impl Iterator<Item = &[u8]> {
        self.0.values().map(|deployment| deployment.prefix.as_bytes())
    }

    /// Whether this key belongs to an application.
    #[must_use]
    pub fn guards(&self, key: &[u8]) -> bool {
        self.prefixes().any(|prefix| key.starts_with(prefix))
    }

    /// The application to which this key belongs, if a version of it is in force.
    #[must_use]
    pub fn in_force_at(&self, key: &[u8]) -> Option<&str> {
        let owns = |it: &Deployment| it.version.is_some() && key.starts_with(it.prefix.as_bytes());
        self.0.iter().find(|(_, deployment)| owns(deployment)).map(|(name, _)| name.as_str())
    }

    /// Whether a key with this prefix could belong to an application.
    #[must_use]
    pub fn overlaps(&self, prefix: &[u8]) -> bool {
        self.prefixes().any(|own| prefix.starts_with(own) || own.starts_with(prefix))
    }
}
