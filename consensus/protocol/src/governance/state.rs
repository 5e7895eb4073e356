//! The replicated state of governance.

use super::operation::{Motion, Seating};
use crate::membership::Member;
use crate::roster::{Learner, LearnerStage};
use crate::types::{ClientId, ReplicaId, Timestamp};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::PublicKey;
use conclave_crypto::mistake;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The state of governance. Its maps are encoded in the order of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Governance {
    /// The organizations, by name.
    pub organizations: BTreeMap<String, Organization>,
    /// The owner of each voter, learner and observer.
    pub ownerships: BTreeMap<ReplicaId, Ownership>,
    /// The learners and observers.
    pub learners: BTreeMap<ReplicaId, Admitted>,
    /// The open proposals, the oldest first.
    pub proposals: Vec<Proposal>,
    /// The latest closed proposals, the oldest first.
    pub closed: Vec<Closed>,
    /// The changes that wait to be ordered, the oldest first.
    pub pending: Vec<PendingChange>,
    /// How many changes have become pending so far.
    pub pending_count: u64,
    /// The voters that the last change of members removed, and the former entries of those that it altered.
    pub leavers: Vec<Member>,
    /// The ids of removed replicas.
    pub former_ids: BTreeSet<ReplicaId>,
    /// The names of removed organizations.
    pub former_names: BTreeSet<String>,
}

impl Governance {
    /// The owner of a replica.
    #[must_use]
    pub fn owner_of(&self, replica: ReplicaId) -> Option<ClientId> {
        self.ownerships.get(&replica)?.owner
    }

    /// Whether this key owns an organization, or one of its replicas. `voters` are the cluster's.
    #[must_use]
    pub fn is_owner_in(&self, voters: &[Member], key: ClientId, organization: &str) -> bool {
        let replicas = voters.iter().chain(self.learners.values().map(|it| &it.member));
        let mut own = replicas.filter(|member| member.organization == organization);
        own.any(|member| self.owner_of(member.id) == Some(key))
            || self.organizations.get(organization).is_some_and(|it| it.owner == Some(key))
    }

    /// The keys of all owners, of replicas and of organizations.
    #[must_use]
    pub fn owners(&self) -> BTreeSet<ClientId> {
        let of_replicas = self.ownerships.values().filter_map(|it| it.owner);
        of_replicas.chain(self.organizations.values().filter_map(|it| it.owner)).collect()
    }

    /// The number of votes for a proposal: one for each of these voters whose present owner has approved it. Otherwise
    /// a thief could collect a quorum with one owner after another.
    #[must_use]
    pub fn votes(&self, proposal: &Proposal<impl Sized>, voters: &[Member]) -> usize {
        if mistake!("former-owners-vote") {
            return proposal.approvals.len();
        }
        voters.iter().filter(|voter| self.has_voted(proposal, voter.id)).count()
    }

    /// The number of votes with which a proposal passes, given the `quorum` of these voters. A deployment also waits for
    /// every voter that it does not name: a quorum alone could put code into force that stops the other replicas.
    #[must_use]
    pub fn votes_needed(&self, proposal: &Proposal, voters: &[Member], quorum: usize) -> usize {
        let Some((deploy, _)) = proposal.motion.deployment() else { return quorum };
        if mistake!("deployment-by-quorum-alone") {
            return quorum;
        }
        let is_awaited =
            |id: &ReplicaId| !deploy.without.contains(id) && !self.has_voted(proposal, *id);
        let awaited = voters.iter().map(|voter| voter.id).filter(is_awaited).count();
        quorum.max(self.votes(proposal, voters) + awaited)
    }

    /// Whether the present owner of this replica has approved the proposal.
    #[must_use]
    pub fn has_voted(&self, proposal: &Proposal<impl Sized>, replica: ReplicaId) -> bool {
        self.owner_of(replica).is_some_and(|owner| proposal.approvals.contains(&owner))
    }
}

/// An organization.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Organization {
    /// The prefixes under which its clients may write.
    #[serde(serialize_with = "crate::wire::as_byte_strings")]
    pub prefixes: Vec<Vec<u8>>,
    /// The most clients that it may have.
    pub quota: u32,
    /// A key that manages its clients, beside the owners of its replicas. It has no vote.
    pub owner: Option<ClientId>,
}

impl Organization {
    /// Whether this prefix lies within one of the organization's.
    #[must_use]
    pub fn covers(&self, prefix: &[u8]) -> bool {
        self.prefixes.iter().any(|own| prefix.starts_with(own))
    }
}

/// The owner of a replica, and the last changes that it made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ownership {
    /// The key that votes for the replica and changes it.
    pub owner: Option<ClientId>,
    /// The number of the replica's last owner notice.
    pub last_notice: u64,
    /// The number of its last owner notice that took effect.
    pub accepted_notice: u64,
    /// Its notice of another owner.
    pub waiting: Option<WaitingOwner>,
    /// When its key last changed.
    pub rotated: Option<Timestamp>,
    /// When its addresses last changed, and when before that.
    pub moved: [Option<Timestamp>; 2],
}

/// A notice of another owner, which the present one may confirm or refuse.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingOwner {
    /// The next owner.
    pub owner: ClientId,
    /// When the notice takes effect by itself.
    pub due: Timestamp,
}

/// A replica that was admitted and does not vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admitted {
    /// Its id, key and addresses.
    pub member: Member,
    /// The place that it takes.
    pub seating: Seating,
    /// Whether its organization may come to have more than f voters by it.
    pub concentrates: bool,
    /// When it is removed unless it is ready; `None` for an observer, and once it is ready.
    pub expires: Option<Timestamp>,
}

impl Admitted {
    /// The replica with its stage.
    #[must_use]
    pub fn learner(&self) -> Learner {
        let stage = match (self.seating, self.expires) {
            (Seating::Observer, _) => LearnerStage::Observing,
            (Seating::Voter | Seating::Replacing(_), Some(_)) => LearnerStage::CatchingUp,
            (Seating::Voter | Seating::Replacing(_), None) => LearnerStage::Ready,
        };
        Learner { member: self.member.clone(), stage }
    }
}

/// An open proposal. Those of cluster version 4 have [another type of motion](super::extended::Proposals).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal<M = Motion> {
    /// The digest of the request that opened it.
    pub id: Digest,
    /// The decision that it asks for.
    pub motion: M,
    /// The owner that opened it.
    pub proposer: ClientId,
    /// The owners that have approved it.
    pub approvals: BTreeSet<ClientId>,
    /// Whether it comes with evidence.
    pub has_evidence: bool,
    /// When it is closed unless it has passed.
    pub expires: Timestamp,
}

/// A proposal that is no longer open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closed<M = Motion> {
    /// The proposal as it was last.
    pub proposal: Proposal<M>,
    /// How it ended.
    pub closing: Closing,
    /// When it ended.
    pub at: Timestamp,
}

/// How a proposal ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Closing {
    /// A quorum approved it.
    Passed,
    /// Its proposer withdrew it.
    Withdrawn,
    /// No quorum approved it in time.
    Expired,
    /// Another change made it impossible, or its proposer no longer owns a voter.
    Void,
    /// It had its votes, but the application could not be deployed or configured.
    Failed,
}

impl fmt::Display for Closing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Passed => "it has passed",
            Self::Withdrawn => "it was withdrawn",
            Self::Expired => "it has expired",
            Self::Void => "another change made it void",
            Self::Failed => "its deployment or configuration failed",
        })
    }
}

/// A decided change of the voters or the limits, which the leader has yet to order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingChange {
    /// The number by which a [`Configure`](crate::message::Configure) names it.
    pub number: u64,
    /// The change.
    pub step: ConfigStep,
}

/// A change of the voters or the limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigStep {
    /// This learner takes the place for which it was admitted.
    Promote(ReplicaId),
    /// A voter leaves.
    Remove {
        /// The voter.
        replica: ReplicaId,
        /// Whether an organization may come to have more than f voters by this.
        concentrates: bool,
    },
    /// A voter gets another key or other addresses.
    Update {
        /// The voter.
        replica: ReplicaId,
        /// Its next key.
        key: PublicKey,
        /// Its next address for peers.
        address: String,
        /// Its next address for clients.
        client_address: String,
    },
    /// A limit changes.
    Limit {
        /// Its key in the genesis.
        name: String,
        /// Its next value.
        value: u64,
    },
}
