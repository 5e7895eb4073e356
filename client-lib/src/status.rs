//! The status of a replica, as the driver collects it and a caller sees it.

use conclave_consensus::clients::frames::client_wire::{NodeStatus, StatusDetails};
use conclave_consensus::common::membership::Member;

/// One replica's row in the result of [`Client::status`](crate::Client::status).
#[derive(Debug, Clone)]
pub struct ReplicaStatus {
    /// The replica's entry in the newest proven membership.
    pub member: Member,
    /// The status that the replica reports of itself, unproven, or why there is none.
    pub status: Result<Box<NodeStatus>, String>,
}

/// A [`ReplicaStatus`] with details that the first release does not report.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct DetailedStatus {
    /// The status that every release reports.
    pub replica: ReplicaStatus,
    /// The details; `None` if the replica does not answer or runs the first release.
    pub details: Option<StatusDetails>,
    /// Whether a process answers at the replica's address, but does not fit this client: it has another key, genesis or
    /// release, or does not know this client. The error in `replica.status` says which.
    pub mismatched: bool,
    /// Whether the mismatch is that the replica does not know this client's key.
    #[doc(hidden)]
    pub unknown_key: bool,
    /// Whether the replica is running, but refused this client because it has reached its connection limit.
    pub is_full: bool,
}

impl DetailedStatus {
    /// The row of a replica that fits this client, for tests of code that processes such rows.
    #[doc(hidden)]
    #[must_use]
    pub fn without_details(replica: ReplicaStatus) -> Self {
        Self { replica, details: None, mismatched: false, unknown_key: false, is_full: false }
    }
}
