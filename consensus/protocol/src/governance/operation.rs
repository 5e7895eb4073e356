//! The operations of governance. A variant is only ever added at the end, with a new version of the cluster.

use super::recovery::RecoveryPart;
use crate::applications::Deploy;
use crate::join::Join;
use crate::membership::{ClientEntry, Role};
use crate::message::BlockHeader;
use crate::types::{ClientId, ReplicaId};
use crate::version::ClusterVersion;
use crate::{tagged, wire};
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_crypto::signature::Signed;
use serde::{Deserialize, Serialize};

/// An operation of governance. It takes effect as a whole, or is denied and changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// A replica's notice, signed with its own key.
    Notice(Notice),
    /// Opens a proposal with its proposer's vote. The digest of this request names the proposal.
    Propose {
        /// The decision that is asked for.
        motion: Motion,
        /// An evidence file against the replica that the motion removes, or nothing. Execution only keeps it: each
        /// owner verifies it before voting. A [`Motion::DeployModule`] has its module here.
        #[serde(with = "serde_bytes")]
        evidence: Vec<u8>,
    },
    /// Votes for a proposal, once for each voter that the sender owns.
    Approve(Digest),
    /// Closes the sender's proposal, or takes back its vote for another's.
    Withdraw(Digest),
    /// Gives a replica that the sender owns another key or other addresses, without a vote.
    ChangeReplica {
        /// The replica.
        replica: ReplicaId,
        /// Its next key.
        key: Option<Signed<Join>>,
        /// Its next address for peers.
        address: Option<String>,
        /// Its next address for clients.
        client_address: Option<String>,
    },
    /// The present owner's decision on a replica's notice of another owner.
    DecideOwner {
        /// The replica.
        replica: ReplicaId,
        /// The key that the notice names, so that a later notice is not confirmed in its place.
        owner: ClientId,
        /// Whether that key becomes the owner at once; if not, the notice is dropped.
        confirm: bool,
    },
    /// Registers a client of the sender's organization.
    AddClient {
        /// Its key and organization.
        join: Signed<Join>,
        /// Its permissions.
        role: Role,
        /// The keys that it may write start with this.
        #[serde(with = "serde_bytes")]
        prefix: Vec<u8>,
    },
    /// Revokes a client of the sender's organization.
    RemoveClient {
        /// Its key.
        key: ClientId,
        /// Whether the clients that this key added are revoked too.
        with_added: bool,
    },
    /// Reads the configuration and the state of governance.
    Show,
    /// Reads the evidence of an open proposal.
    ShowEvidence(Digest),
    /// Reads a page of the clients, in the order of their keys.
    ListClients {
        /// The last key of the page before.
        after: Option<ClientId>,
    },
    /// Reads the applications.
    ListApplications,
    /// Reads each deployment of this application; from cluster version 3 on.
    ListDeployRuns(String),
    /// An owner adds [anchors](crate::anchors) for blocks from before cluster version 3. The headers are
    /// consecutive, the lowest first, and end with that of the lowest anchor.
    Anchor(Vec<BlockHeader>),
    /// An owner submits the next part of the state that a [`Motion::Recover`] has decided.
    Recover(RecoveryPart),
    /// Names a client of the sender's organization; from cluster version 3 on.
    NameClient {
        /// Its key.
        key: ClientId,
        /// Its name, which outlasts a revocation. An empty one removes the name.
        name: String,
    },
    /// Reads the names of up to a page of clients; from cluster version 3 on.
    ListNames(Vec<ClientId>),
}

impl Operation {
    /// The operations of a request that carries this.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::GOVERNANCE, &wire::encode(self))
    }

    /// Reads a request's operations; `None` if they are not governance, or are malformed.
    #[must_use]
    pub fn decode(operations: &[u8]) -> Option<Self> {
        wire::decode(tagged::body(tagged::GOVERNANCE, operations)?, wire::FRAME_BYTES_MAX).ok()
    }

    /// The first cluster version that knows it. Earlier ones deny it as malformed.
    #[must_use]
    pub fn since(&self) -> ClusterVersion {
        let is_new = matches!(
            self,
            Self::Propose {
                motion: Motion::DeployBuild { .. }
                    | Motion::AddOrganization { .. }
                    | Motion::Recover { .. }
                    | Motion::Compact { .. },
                ..
            } | Self::Anchor(_)
                | Self::ListDeployRuns(_)
                | Self::Recover(_)
                | Self::NameClient { .. }
                | Self::ListNames(_)
        );
        let is_module = matches!(self, Self::Propose { motion, .. } if motion.module().is_some());
        if is_new || (is_module && !mistake!("module-before-switch")) {
            ClusterVersion::THIRD
        } else {
            ClusterVersion::GOVERNED
        }
    }

    /// Whether it changes nothing, and so need not be ordered.
    #[must_use]
    pub fn is_read(&self) -> bool {
        matches!(
            self,
            Self::Show
                | Self::ShowEvidence(_)
                | Self::ListClients { .. }
                | Self::ListApplications
                | Self::ListNames(_)
                | Self::ListDeployRuns(_)
        )
    }
}

/// A statement of a replica. Notices have no session, because executing one again changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Notice {
    /// Names the replica's owner. The first such notice takes effect at once; a later one waits, since a thief of the
    /// replica's key may have sent it.
    Owner {
        /// Higher than that of each earlier notice of this replica.
        number: u64,
        /// The owner's key.
        owner: Box<Signed<Join>>,
    },
    /// This learner is near the end of the log and has its whole journal.
    Ready,
}

/// A decision that needs a quorum of votes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Motion {
    /// Admits a replica as a learner. If its organization is new, it is admitted too, without prefixes.
    AddReplica {
        /// Its key, organization, id and addresses.
        join: Signed<Join>,
        /// The place that it takes once it is ready.
        seating: Seating,
        /// Whether an organization may come to have more than f voters by this.
        concentrates: bool,
    },
    /// Removes a voter, a learner or an observer for good.
    RemoveReplica {
        /// The replica.
        replica: ReplicaId,
        /// Whether an organization may come to have more than f voters by this.
        concentrates: bool,
    },
    /// Admits an organization, or changes one. A field that is `None` stays as it is.
    SetOrganization {
        /// Its name.
        name: String,
        /// The prefixes under which its clients may write. Its clients outside them are revoked.
        #[serde(serialize_with = "wire::as_optional_byte_strings")]
        prefixes: Option<Vec<Vec<u8>>>,
        /// The most clients that it may have.
        quota: Option<u32>,
        /// A key that manages its clients and has no vote.
        owner: Option<Signed<Join>>,
    },
    /// Removes an organization that has no replicas, with all its clients. Its name never returns.
    RemoveOrganization {
        /// Its name.
        name: String,
    },
    /// Changes a limit.
    SetLimit {
        /// Its key in the genesis.
        name: String,
        /// Its next value.
        value: u64,
    },
    /// Gives a replica another owner.
    SetOwner {
        /// The replica.
        replica: ReplicaId,
        /// The owner's key.
        owner: Signed<Join>,
    },
    /// Closes a prefix to writers for good, so that an application can be deployed on the keys that it has.
    ReservePrefix {
        /// The application's name.
        application: String,
        /// Its prefix.
        prefix: String,
    },
    /// Deploys or upgrades an application.
    Deploy(Deploy),
    /// Suspends an application, or resumes it. Its rows stay readable and closed to writers.
    Suspend {
        /// The application's name.
        application: String,
        /// Whether its calls and queries are refused from now on.
        suspended: bool,
    },
    /// As [`Self::Deploy`], for the WebAssembly module that is the proposal's evidence; from cluster version 3 on.
    DeployModule {
        /// The deployment.
        deploy: Deploy,
        /// The module's SHA-256.
        digest: Digest,
    },
    /// As [`Self::Deploy`], for one build of the version; from cluster version 3 on.
    DeployBuild {
        /// The deployment.
        deploy: Deploy,
        /// The [digest](crate::applications::Build) of the version's source.
        digest: Digest,
    },
    /// Lets the owners write the keys of an earlier cluster, and ends any earlier recovery; from cluster version 3 on.
    Recover {
        /// The [digest](RecoveryPart::digest) of the first part.
        state: Digest,
        /// The number of keys, for people. Each owner checks it before voting.
        keys: u64,
    },
    /// Discards the revisions below one; from cluster version 3 on.
    Compact {
        /// The oldest revision that can be read afterwards.
        revision: u64,
    },
    /// As [`Self::AddReplica`], for a new organization that can write and vote at once; from cluster version 3 on.
    AddOrganization {
        /// Its replica's key, id and addresses.
        join: Signed<Join>,
        /// The place that the replica takes once it is ready.
        seating: Seating,
        /// Whether an organization may come to have more than f voters by this.
        concentrates: bool,
        /// Its owner, first client and prefix.
        keys: Box<FirstKeys>,
    },
}

/// The keys with which an organization begins, beside that of its replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstKeys {
    /// The owner of its replica.
    pub owner: Signed<Join>,
    /// A writer.
    pub client: Signed<Join>,
    /// The prefix of the organization, and of that writer.
    pub prefix: String,
}

impl FirstKeys {
    /// The entry of the writer.
    #[must_use]
    pub fn client_entry(&self) -> ClientEntry {
        let Join { key, organization, .. } = self.client.value.clone();
        ClientEntry {
            key,
            organization,
            role: Role::Writer,
            prefix: self.prefix.clone().into_bytes(),
        }
    }
}

impl Motion {
    /// Whether it deploys this application with another setup than this one. An empty setup sets nothing, and so undoes nothing.
    #[must_use]
    pub fn undoes(&self, application: &str, setup: &str) -> bool {
        let harmless = ["", "null", "{}", setup.trim_ascii()];
        self.deployment().is_some_and(|(it, _)| {
            it.application == application && !harmless.contains(&it.setup.trim_ascii())
        })
    }

    /// The join file of the owner that it names.
    #[must_use]
    pub fn owner_join(&self) -> Option<&Signed<Join>> {
        let of_newcomer = self.first_keys().map(|keys| &keys.owner);
        of_newcomer.or(self.join().filter(|_| self.admission().is_none()))
    }

    /// The join file and the place of the replica that it admits.
    #[must_use]
    pub fn admission(&self) -> Option<(&Signed<Join>, Seating)> {
        let (Self::AddReplica { join, seating, .. } | Self::AddOrganization { join, seating, .. }) =
            self
        else {
            return None;
        };
        Some((join, *seating))
    }

    /// The owner, client and prefix that it admits together with a replica.
    #[must_use]
    pub fn first_keys(&self) -> Option<&FirstKeys> {
        if let Self::AddOrganization { keys, .. } = self { Some(keys) } else { None }
    }

    /// The statements of all keys that it names.
    pub fn joins(&self) -> impl Iterator<Item = &Signed<Join>> {
        self.first_keys()
            .into_iter()
            .flat_map(|keys| [&keys.owner, &keys.client])
            .chain(self.join())
    }

    /// The join file that it carries.
    #[must_use]
    pub fn join(&self) -> Option<&Signed<Join>> {
        match self {
            Self::AddReplica { join, .. }
            | Self::AddOrganization { join, .. }
            | Self::SetOwner { owner: join, .. } => Some(join),
            Self::SetOrganization { owner, .. } => owner.as_ref(),
            Self::RemoveReplica { .. }
            | Self::RemoveOrganization { .. }
            | Self::SetLimit { .. }
            | Self::ReservePrefix { .. }
            | Self::Deploy(_)
            | Self::Suspend { .. }
            | Self::Recover { .. }
            | Self::Compact { .. }
            | Self::DeployModule { .. }
            | Self::DeployBuild { .. } => None,
        }
    }

    /// The SHA-256 of the module that it deploys.
    #[must_use]
    pub fn module(&self) -> Option<Digest> {
        if let Self::DeployModule { digest, .. } = self { Some(*digest) } else { None }
    }

    /// The deployment that it asks for, with the digest of the source or the module if it names one.
    #[must_use]
    pub fn deployment(&self) -> Option<(&Deploy, Option<Digest>)> {
        match self {
            Self::Deploy(deploy) => Some((deploy, None)),
            Self::DeployBuild { deploy, digest } | Self::DeployModule { deploy, digest } => {
                Some((deploy, Some(*digest)))
            }
            Self::AddReplica { .. }
            | Self::AddOrganization { .. }
            | Self::RemoveReplica { .. }
            | Self::SetOrganization { .. }
            | Self::RemoveOrganization { .. }
            | Self::SetLimit { .. }
            | Self::SetOwner { .. }
            | Self::ReservePrefix { .. }
            | Self::Suspend { .. }
            | Self::Recover { .. }
            | Self::Compact { .. } => None,
        }
    }
}

/// The place that a new replica takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Seating {
    /// It votes beside the present voters.
    Voter,
    /// It votes in place of this voter, which is removed.
    Replacing(ReplicaId),
    /// It holds the ledger and never votes.
    Observer,
}
