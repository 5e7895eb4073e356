//! What an engine reports about itself, in a replica's status and its metrics.

use super::types::{Epoch, ReplicaId, Sequence, Timestamp};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Why a replica wants to leave a view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Reason {
    /// Requests wait, and nothing was decided for a timeout.
    Stalled,
    /// As [`Self::Stalled`], and the primary said nothing at all in that time.
    Silent,
    /// One client's request waits although others are decided.
    RequestOverdue,
    /// The primary takes much longer than earlier ones to propose requests.
    SlowPrimary,
    /// The primary is proven to have signed what no correct replica signs.
    Contradiction,
    /// The primary is known to be unable to vote, and so to propose: it lost its journal and has not rejoined yet.
    PrimaryRejoining,
    /// A replica asks to rejoin, and the primary does not propose its request in time.
    RejoinOverdue,
    /// After a restart this replica may not vote on the next batch.
    Abstaining,
    /// This replica is the primary, and its proposal became too old before a quorum accepted it: too few replicas
    /// answer, or its clock differs from theirs.
    ClockApart,
    /// f+1 other replicas want to leave the view.
    Joined,
    /// The primary itself wants to leave the view.
    PrimaryAsks,
    /// A view change did not end in time.
    ViewChangeOverdue,
    /// A switch or a change of members or limits is pending, and the primary does not propose it in time.
    ChangeOverdue,
}

impl Reason {
    /// The reason as one word, for metrics and JSON. Words that were released never change.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Stalled => "stalled",
            Self::Silent => "silent",
            Self::RequestOverdue => "request_overdue",
            Self::SlowPrimary => "slow_primary",
            Self::Contradiction => "contradiction",
            Self::PrimaryRejoining => "primary_rejoining",
            Self::RejoinOverdue => "rejoin_overdue",
            Self::Abstaining => "abstaining",
            Self::ClockApart => "clock_apart",
            Self::Joined => "joined",
            Self::PrimaryAsks => "primary_asks",
            Self::ViewChangeOverdue => "view_change_overdue",
            Self::ChangeOverdue => "change_overdue",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stalled => "requests wait and nothing was decided for a timeout",
            Self::Silent => "requests wait and the primary has been silent for a timeout",
            Self::RequestOverdue => "a client's request is overdue while others are decided",
            Self::SlowPrimary => "the primary is much slower than earlier ones",
            Self::Contradiction => "the primary is proven to lie",
            Self::PrimaryRejoining => "the primary is rejoining and cannot propose",
            Self::RejoinOverdue => "a replica's request to rejoin is overdue",
            Self::Abstaining => "this replica restarted and may not vote on the next batch",
            Self::ClockApart => {
                "too few replicas accepted this primary's proposal before it was too old, or its clock differs from theirs"
            }
            Self::Joined => "f+1 other replicas want to leave the view",
            Self::PrimaryAsks => "the primary itself wants to leave the view",
            Self::ViewChangeOverdue => "the change to this view did not end in time",
            Self::ChangeOverdue => "a change of the version, the members or the limits is overdue",
        })
    }
}

/// A replica's wish to leave a view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspicion {
    /// The reason.
    pub reason: Reason,
    /// The epoch of the view.
    pub epoch: Epoch,
    /// The view or term that it wants to leave.
    pub view: u64,
    /// The time on this replica's wall clock.
    pub at: Timestamp,
}

/// The part that a replica plays in its protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaRole {
    /// PBFT: it proposes the batches of its view.
    Primary,
    /// PBFT: it votes on the primary's proposals.
    Backup,
    /// PBFT: it lost its journal, and with it the record of its votes. It signs nothing but its Rejoin.
    Rejoining,
    /// PBFT: its journal is proven to be an old copy. It is about to start again and rejoin.
    RolledBack,
    /// It is no longer a member.
    Removed,
    /// Raft: it replicates its log.
    Leader,
    /// Raft: it takes entries from a leader, or waits for one.
    Follower,
    /// Raft: it asks for votes or pre-votes.
    Candidate,
    /// It follows the log without a vote, and gets one when it has caught up.
    Learner,
    /// It follows the log and never votes.
    Observer,
    /// Tendermint: it has the turn to propose in its current round.
    Proposer,
    /// Tendermint: it votes, and another replica has the turn to propose.
    Validator,
}

impl ReplicaRole {
    /// The text that stands for the role in [`EngineStatus::role`].
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Backup => "backup",
            Self::Rejoining => "rejoining",
            Self::RolledBack => "rolled back",
            Self::Removed => "removed",
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Learner => "learner",
            Self::Observer => "observer",
            Self::Proposer => "proposer",
            Self::Validator => "validator",
        }
    }
}

/// The state of an engine, for people and metrics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EngineStatus {
    /// The epoch in force.
    pub epoch: Epoch,
    /// View or term.
    pub view: u64,
    /// The name of a [`ReplicaRole`]. It is text because a replica of a later release may report a role that this one
    /// does not know; code asks [`Self::has_role`].
    pub role: String,
    /// The primary or leader, when known.
    pub primary: Option<ReplicaId>,
    /// Whether this replica takes part in agreement. With PBFT it does not while it changes views, asks its peers for
    /// its earlier votes or rejoins; with Raft, while it knows no leader.
    pub normal: bool,
    /// Highest decided sequence without gaps.
    pub decided: Sequence,
    /// The height of the stable checkpoint.
    pub stable: Sequence,
    /// The height up to which this replica knows the log to be decided. It may still lack some of these batches.
    pub proven: Sequence,
    /// Requests waiting to be ordered.
    pub pending: usize,
    /// View changes since the start of the process. With PBFT, a primary's hand-over does not count.
    pub view_changes: u64,
    /// The last time that this replica wanted to leave a view, and why. Not part of the encoding, which never
    /// changes.
    #[serde(skip)]
    pub suspicion: Option<Suspicion>,
}

impl EngineStatus {
    /// Whether the replica has this role.
    #[must_use]
    pub fn has_role(&self, role: ReplicaRole) -> bool {
        self.role == role.name()
    }

    /// Whether this replica is one of several that propose in turn. Its `view` is then a round, which begins at 0 with
    /// each height, and its `primary` is the proposer of that round.
    #[must_use]
    pub fn takes_turns(&self) -> bool {
        self.has_role(ReplicaRole::Proposer) || self.has_role(ReplicaRole::Validator)
    }

    /// The current round, where replicas [take turns](Self::takes_turns).
    #[must_use]
    pub fn round(&self) -> Option<u64> {
        self.takes_turns().then_some(self.view)
    }

    /// The proposer of that round.
    #[must_use]
    pub fn proposer(&self) -> Option<ReplicaId> {
        self.primary.filter(|_| self.takes_turns())
    }

    /// Whether this replica lost its journal, and signs nothing but its Rejoin until that is ordered.
    #[must_use]
    pub fn is_rejoining(&self) -> bool {
        self.has_role(ReplicaRole::Rejoining)
    }
}
