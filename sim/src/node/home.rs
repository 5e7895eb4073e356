//! The files that an operator keeps in a replica's home, and the replica's standing in the cluster.

use crate::keys;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::Signed;
use conclave_protocol::join::Join;
use conclave_protocol::membership::Member;
use conclave_protocol::version::{ClusterVersion, Consent};
use std::sync::Arc;

/// Whether an operator runs a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatorStanding {
    /// It has never been started.
    Spare,
    /// It is started again whenever it ends.
    Serving,
    /// It has exited after its removal.
    Retired,
}

/// A replica's home. Faults of its disks leave it alone.
pub struct Home {
    /// Whether the replica is run.
    pub standing: OperatorStanding,
    /// The key with which it runs.
    pub key: Arc<SecretKey>,
    /// The keys that its owner has offered as its next one.
    pub next_keys: Vec<Arc<SecretKey>>,
    /// The operator's consent to a version.
    pub consent: Option<Signed<Consent>>,
    /// Its owner, and the number of that notice.
    pub owner: Option<(u64, Signed<Join>)>,
    /// The newest replicas in its members file.
    pub members: Vec<Member>,
    /// Whether the replica is independent.
    pub is_independent: bool,
}

impl Home {
    /// The home of a replica whose operator has not consented to a version.
    #[must_use]
    pub fn new(id: u16) -> Self {
        Self {
            standing: OperatorStanding::Serving,
            key: keys::replica(id),
            next_keys: Vec::new(),
            consent: None,
            owner: None,
            members: Vec::new(),
            is_independent: false,
        }
    }

    /// The highest version to which its operator has consented.
    #[must_use]
    pub fn consented(&self) -> ClusterVersion {
        self.consent.as_ref().map_or(ClusterVersion::FIRST, |consent| consent.value.version)
    }
}
