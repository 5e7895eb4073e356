//! The part of the replicated state that agreement and the transport need.

use super::configuration::Configuration;
use super::membership::{Genesis, Member};
use super::message::Configure;
use super::types::{ClientId, Epoch, ReplicaId, Sequence};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The participants of a cluster and the changes that wait to be ordered, as of one block.
///
/// The ledger's owner publishes a roster when it starts, after it installed a state, and after each block that changed
/// the roster, before it reports that block as executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    /// The block after which it holds.
    pub height: Sequence,
    /// The epoch in force after that block.
    pub epoch: Epoch,
    /// The configuration of that epoch.
    pub configuration: Arc<Configuration>,
    /// The keys that may connect as clients: those of clients and of owners.
    pub clients: Arc<BTreeSet<ClientId>>,
    /// The keys whose requests are ordered: `clients`, and after the switch the replicas' keys, which sign notices.
    pub senders: Arc<BTreeSet<ClientId>>,
    /// The replicas that follow the log without a vote, in id order.
    pub learners: Vec<Learner>,
    /// The voters that the last change of members removed, and the former entries of those that it altered.
    pub leavers: Vec<Member>,
    /// The changes that execution would accept as the next block, the oldest first. With crash faults a replacement
    /// has two entries of the same number, for either of its two steps.
    pub pending: Vec<Configure>,
    /// The number of each replica's last owner notice.
    pub owner_notices: BTreeMap<ReplicaId, u64>,
}

/// A replica that follows the log without a vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Learner {
    /// Its id, key and addresses.
    pub member: Member,
    /// How it gets a vote, if ever.
    pub stage: LearnerStage,
}

/// The stage of a [`Learner`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LearnerStage {
    /// It fetches the ledger, and reports when it is ready to vote.
    CatchingUp,
    /// It is ready, and its promotion waits to be ordered.
    Ready,
    /// It never votes.
    Observing,
}

impl Roster {
    /// The roster before the first block.
    #[must_use]
    pub fn of_genesis(genesis: &Genesis) -> Self {
        let clients: Arc<BTreeSet<_>> = Arc::new(genesis.clients.iter().map(|it| it.key).collect());
        Self {
            height: Sequence(0),
            epoch: genesis.membership.epoch,
            configuration: Arc::new(Configuration::of_genesis(genesis)),
            senders: Arc::clone(&clients),
            clients,
            learners: Vec::new(),
            leavers: Vec::new(),
            pending: Vec::new(),
            owner_notices: BTreeMap::new(),
        }
    }

    /// Whether this is the key of a voter, learner or observer.
    #[must_use]
    pub fn has_replica_key(&self, key: &ClientId) -> bool {
        let learners = self.learners.iter().map(|learner| &learner.member);
        self.configuration.members.iter().chain(learners).any(|member| member.key == *key)
    }

    /// Whether this key may connect to the port for clients. A replica's may, so that its operator can ask for the status.
    #[must_use]
    pub fn admits(&self, key: &ClientId) -> bool {
        self.clients.contains(key) || self.has_replica_key(key)
    }

    /// The learner or observer of this id.
    #[must_use]
    pub fn learner(&self, id: ReplicaId) -> Option<&Learner> {
        self.learners.iter().find(|learner| learner.member.id == id)
    }

    /// The voters, learners and observers, and the entries that pending changes will give them. An id comes twice
    /// while its key or address changes.
    #[must_use]
    pub fn replicas(&self) -> Vec<Member> {
        let mut all = self.configuration.members.clone();
        all.extend(self.learners.iter().map(|learner| learner.member.clone()));
        for next in self.pending.iter().flat_map(|configure| &configure.members) {
            if !all.contains(next) {
                all.push(next.clone());
            }
        }
        all
    }
}
