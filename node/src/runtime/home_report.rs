//! The state of the home and of this replica's identity, which the home thread reports to the other threads.

use conclave_crypto::{Digest, PublicKey};
use conclave_protocol::frames::client_wire::HomeStatus;
use conclave_protocol::types::ReplicaId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// The findings of the home thread's last look.
#[derive(Clone, Default)]
pub(crate) struct HomeReport {
    pub status: HomeStatus,
    /// The key that has replaced the one with which this replica runs.
    pub replaced_by: Option<PublicKey>,
    /// The peers that refuse this replica's key, if they are so many that one of them is correct.
    pub refused_by: Vec<ReplicaId>,
    /// The peers whose key two processes use.
    pub twins: BTreeMap<ReplicaId, [SocketAddr; 2]>,
    /// The findings in its ledger.
    pub(crate) survey: Findings,
}

/// The things in a ledger on which an operator has to act. `StatusDetails` describes the fields.
#[derive(Clone, Default)]
pub(crate) struct Findings {
    pub(crate) left_behind: BTreeSet<ReplicaId>,
    pub(crate) unfinished_recovery: Option<Digest>,
    pub(crate) long_key_bytes: Option<u64>,
}

impl HomeReport {
    /// Why this replica's key keeps it out of the cluster, if it does.
    pub(crate) fn key_trouble(&self) -> Option<String> {
        if let Some(key) = self.replaced_by {
            return Some(format!(
                "a rotation has replaced this replica's key; put the private key of {key} into the home as `next-key`"
            ));
        }
        let ids: Vec<String> = self.refused_by.iter().map(ToString::to_string).collect();
        (!ids.is_empty()).then(|| {
            format!(
                "its peers ({}) refuse this replica's key; if that is from before a rotation, put the present one into \
                 the home as `next-key`, and if the replica was removed, stop it for good",
                ids.join(", ")
            )
        })
    }
}
