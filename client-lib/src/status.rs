//! The status of a replica, as the driver collects it and a caller sees it.

use conclave_protocol::frames::client_wire::{NodeStatus, StatusDetails};
use conclave_protocol::membership::Member;
use conclave_protocol::types::Sequence;

/// One replica's row in the result of `Client::status`.
#[derive(Debug, Clone)]
pub struct ReplicaStatus {
    /// The replica's entry in the newest proven membership.
    pub member: Member,
    /// The status that the replica reports of itself, unproven, or why there is none.
    pub status: Result<Box<NodeStatus>, String>,
    /// The details that the replica has sent with its status.
    pub details: Option<StatusDetails>,
    /// Whether a process answers at the replica's address, but does not fit this client: it has another key, genesis or
    /// release, or does not know this client. The error in `status` says which.
    pub mismatched: bool,
    /// Whether the mismatch is that the replica does not know this client's key.
    pub unknown_key: bool,
    /// Whether the replica is running, but refused this client because it has reached its connection limit.
    pub is_full: bool,
}

/// The height of the switch to version 3 that at least `needed` of these replicas report.
pub fn version_3_height(rows: &[ReplicaStatus], needed: usize) -> Option<Sequence> {
    let reported = || rows.iter().filter_map(|row| row.details.as_ref()?.version_3_height);
    reported().find(|height| reported().filter(|other| other == height).count() >= needed)
}
