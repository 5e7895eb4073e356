//! The results of governance operations.

use super::denial::Denial;
use super::state::Governance;
use crate::applications::{Answer, DeployRun, Deployments};
use crate::configuration::Configuration;
use crate::membership::{ClientEntry, Member};
use crate::types::{ClientId, Epoch};
use crate::{tagged, wire};
use conclave_crypto::digest::Digest;
use serde::{Deserialize, Serialize};

/// The result of an [`Operation`](super::Operation).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The operation changed nothing, for this reason.
    Denied(Denial),
    /// The operation took effect, or is pending if it changes a voter.
    Done,
    /// A vote was cast or taken back.
    Voted {
        /// The proposal.
        proposal: Digest,
        /// The votes that it has now.
        votes: u32,
        /// The votes that it needs. If it has as many, it has passed.
        quorum: u32,
    },
    /// These clients were revoked.
    Removed(Vec<ClientId>),
    /// The configuration and the state of governance.
    Overview(Box<Overview>),
    /// The evidence of a proposal; empty if it has none.
    Evidence(#[serde(with = "serde_bytes")] Vec<u8>),
    /// A page of the clients.
    Clients {
        /// The clients, in the order of their keys.
        clients: Vec<ClientRow>,
        /// Whether further clients follow.
        more: bool,
    },
    /// The applications.
    Applications(Deployments),
    /// This vote was the last one that a proposal to deploy needed, and the proposal is closed.
    Deployed {
        /// The proposal.
        proposal: Digest,
        /// The result of the application's `deploy`. The version is in force unless that failed.
        answer: Answer,
    },
    /// A part of a recovery was written.
    Recovered {
        /// The proposal that decided the recovery.
        proposal: Digest,
        /// The ascending indices of the rows whose keys existed, belong to a deployed application, or are sealed while their
        /// values are not.
        left_out: Vec<u32>,
    },
    /// The deployments of an application, the oldest first.
    DeployRuns(Vec<DeployRun>),
    /// Those of the requested clients that have a name, with it.
    Names(Vec<(ClientId, String)>),
}

impl Reply {
    /// The result as a block holds it.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::GOVERNANCE, &wire::encode(self))
    }

    /// Reads a result; `None` if it is not one of governance, as when the cluster has not switched.
    #[must_use]
    pub fn decode(result: &[u8]) -> Option<Self> {
        wire::decode(tagged::body(tagged::GOVERNANCE, result)?, wire::FRAME_BYTES_MAX).ok()
    }
}

/// The configuration and the state of governance. It holds neither height nor time, so replicas at different heights
/// give equal replies while nothing changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overview {
    /// The epoch in force.
    pub epoch: Epoch,
    /// Its version, limits and voters.
    pub configuration: Configuration,
    /// Organizations, owners, learners, proposals and pending changes.
    pub governance: Governance,
}

impl Overview {
    /// The voters, and then the learners and observers.
    pub fn replicas(&self) -> impl Iterator<Item = &Member> {
        let learners = self.governance.learners.values().map(|learner| &learner.member);
        self.configuration.members.iter().chain(learners)
    }

    /// Whether this key is an owner's of this organization.
    #[must_use]
    pub fn is_owner_in(&self, key: ClientId, organization: &str) -> bool {
        self.governance.is_owner_in(&self.configuration.members, key, organization)
    }
}

/// A registered client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientRow {
    /// Its key, organization and permissions.
    pub entry: ClientEntry,
    /// The admin or owner that added it; `None` for a client of the genesis.
    pub added_by: Option<ClientId>,
}
