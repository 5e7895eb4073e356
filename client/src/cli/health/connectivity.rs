//! Works out from the replicas' status which of them are connected well enough to decide together.
//!
//! That a quorum runs is not enough: a replica whose link to the others is cut still replies to clients, and may still
//! call itself a backup.

use conclave_client_lib::internal::ReplicaStatus;
use conclave_protocol::engine_status::ReplicaRole;
use conclave_protocol::frames::client_wire::NodeStatus;
use conclave_protocol::quorum::{Faults, Quorums};

/// The connections between the replicas, as they report them.
pub(crate) struct Connectivity<'a> {
    rows: &'a [ReplicaStatus],
    sizes: Quorums,
    faults: Faults,
}

impl<'a> Connectivity<'a> {
    /// `rows` has a row for each replica of the cluster.
    pub(crate) fn new(rows: &'a [ReplicaStatus], faults: Faults) -> Self {
        Self { rows, sizes: faults.of(rows.len()), faults }
    }

    /// The size of the largest group that can decide together, among the replicas that replied and meet the condition;
    /// `None` if no such group is a quorum.
    pub(crate) fn group(
        &self,
        counts: impl Fn(&ReplicaStatus, &NodeStatus) -> bool,
    ) -> Option<usize> {
        self.largest_group(|row| row.status.as_ref().is_ok_and(|it| counts(row, it)))
    }

    /// Whether the replicas that vote would be a quorum with those that did not reply to this client but are connected to
    /// others.
    pub(crate) fn has_quorum_out_of_reach(&self) -> bool {
        let counts = |row: &ReplicaStatus| match &row.status {
            Ok(status) => status.engine.normal,
            Err(_) => self.is_reached_by_others(row),
        };
        // A candidate may still report connections to peers that have just died. If those peers had a leader, the candidate would
        // hear it.
        let mut replies = self.rows.iter().filter_map(|row| row.status.as_ref().ok());
        !replies.all(|status| status.engine.has_role(ReplicaRole::Candidate))
            && self.largest_group(counts).is_some()
    }

    /// Whether so many replicas report a connection with this one that one of them tells the truth.
    pub(crate) fn is_reached_by_others(&self, replica: &ReplicaStatus) -> bool {
        let reports = |row: &&ReplicaStatus| {
            let disconnected = row.details.as_ref().and_then(|it| it.disconnected.as_ref());
            disconnected.is_some_and(|it| !it.contains(&replica.member.id))
        };
        let needed = if self.faults.replicas_may_lie() { self.sizes.f_plus_one() } else { 1 };
        self.rows.iter().filter(reports).count() >= needed
    }

    /// Tries each replica as the leader of those that it is connected to. Where replicas may lie they also vote to each
    /// other, so each member of the group needs a quorum of connections within it.
    fn largest_group(&self, counts: impl Fn(&ReplicaStatus) -> bool) -> Option<usize> {
        let all = self.able_to_vote(self.rows.iter().filter(|row| counts(row)).collect());
        let mut largest = 0;
        for leader in &all {
            let followers = all.iter().copied().filter(|row| are_connected(leader, row)).collect();
            largest = largest.max(self.able_to_vote(followers).len());
            if largest == all.len() {
                break;
            }
        }
        (largest >= self.sizes.quorum()).then_some(largest)
    }

    /// Removes the replicas that have too few connections, until none is left that has. Each round removes one at least.
    fn able_to_vote(&self, mut group: Vec<&'a ReplicaStatus>) -> Vec<&'a ReplicaStatus> {
        let quorum = self.sizes.quorum();
        // A follower needs only itself and its leader.
        let needed = if self.faults.replicas_may_lie() { quorum } else { quorum.min(2) };
        loop {
            let has_enough = |row: &&ReplicaStatus| {
                let peers_up = row.status.as_ref().map_or(u32::MAX, |it| it.peers_up);
                (peers_up as usize).saturating_add(1) >= needed
                    && group.iter().filter(|other| are_connected(row, other)).count() >= needed
            };
            let kept: Vec<_> = group.iter().copied().filter(has_enough).collect();
            if kept.len() == group.len() {
                return kept;
            }
            group = kept;
        }
    }
}

/// Whether neither of the two reports that it misses the other. A replica that lies thus removes only its own connections.
fn are_connected(one: &ReplicaStatus, other: &ReplicaStatus) -> bool {
    let misses = |row: &ReplicaStatus, peer: &ReplicaStatus| {
        let disconnected = row.details.as_ref().and_then(|details| details.disconnected.as_ref());
        disconnected.is_some_and(|ids| ids.contains(&peer.member.id))
    };
    one.member.id == other.member.id || !(misses(one, other) || misses(other, one))
}
