//! The operations of governance from cluster version 4 on, and their results.
//!
//! They have the tag [`EXTENDED_GOVERNANCE`](tagged::EXTENDED_GOVERNANCE). A cluster of an earlier version refuses them as it refuses
//! any malformed transaction. A variant is only ever added at the end.

use super::seals::{
    GENERATIONS_MAX, Generation, OWN_SEALS_MAX, PREFIX_BYTES_MAX, RECIPIENTS_MAX, Recipient,
    SEALS_MAX, Seals,
};
use super::{Closed, EventPrefixes, Proposal};
use crate::join::Join;
use crate::membership::Role;
use crate::types::ClientId;
use crate::version::ClusterVersion;
use crate::{tagged, wire};
use conclave_crypto::signature::Signed;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The most applications to which a client can be limited, so that a page of clients fits into a reply.
pub const CALLABLE_MAX: usize = 32;

/// An operation. It takes effect as a whole, or is denied and changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Seals a prefix, changes its recipients, or takes it over. The generation's signer sends it.
    AddGeneration(Box<Signed<Generation>>),
    /// Reads the list of seals.
    ListSeals,
    /// Reads a generation.
    ShowGeneration {
        /// Its prefix.
        prefix: String,
        /// Its number.
        number: u32,
    },
    /// Asks whether an organization could seal a prefix now. The reply is that which its first generation would get.
    CheckPrefix {
        /// The prefix.
        prefix: String,
        /// The organization.
        organization: String,
    },
    /// Opens a proposal with its proposer's vote. Its result is a [reply](super::Reply) of the original kind, and the
    /// original operations approve and withdraw it.
    Propose(Motion),
    /// Reads those proposals.
    ListProposals,
    /// Reads the prefixes of events.
    ListEventPrefixes,
    /// Replaces an organization's encryption key. The recipient's signer sends it.
    PublishKey(Box<Signed<Recipient>>),
    /// Reads the key that this organization has last published.
    ShowKey(String),
    /// Registers a client that may call only some applications. Its result is a [reply](super::Reply) of the original kind.
    AddLimitedClient(Box<LimitedClient>),
    /// Reads the applications of those of these clients that are limited.
    ListCallable(Vec<ClientId>),
}

/// A new client, and the applications that it may call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitedClient {
    /// Its join file.
    pub join: Signed<Join>,
    /// Its role.
    pub role: Role,
    /// The prefix of the keys that it may write.
    #[serde(with = "serde_bytes")]
    pub prefix: Vec<u8>,
    /// The names of the applications, which need not be deployed yet.
    pub applications: Vec<String>,
}

/// A decision that needs a quorum of votes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Motion {
    /// Runs a module's `configure`.
    Configure {
        /// The application's name.
        application: String,
        /// The input, as JSON.
        setup: String,
    },
}

/// The encoding of a [`Motion`] after its length, so that a client can list one that it does not know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedMotion(ByteBuf);

/// The proposals of extended motions. The state keeps them in a list of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposals {
    /// The open ones, the oldest first.
    pub open: Vec<Proposal<ListedMotion>>,
    /// The latest closed ones, the oldest first.
    pub closed: Vec<Closed<ListedMotion>>,
}

/// The result of an [`Operation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The operation changed nothing, for this reason.
    Denied(Denial),
    /// The operation took effect.
    Done,
    /// The list of seals.
    Seals(Seals),
    /// A generation.
    Generation(Box<Signed<Generation>>),
    /// The proposals.
    Proposals(Proposals),
    /// The prefixes of events.
    EventPrefixes(EventPrefixes),
    /// An organization's published key, if it has one.
    Key(Option<Box<Signed<Recipient>>>),
    /// The applications of each limited client.
    Callable(BTreeMap<ClientId, BTreeSet<String>>),
}

/// Why an operation changed nothing. Its encoding holds no sentence, so the wording may change between releases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Denial {
    /// The bytes are not an operation, or a part of it is missing.
    #[error("the operation is malformed")]
    Malformed,
    /// Earlier replies have used up the capacity of the block.
    #[error("other reads have used up the capacity of this block; try again")]
    BlockFull,
    /// The sender is not the signer, or not an owner in this organization.
    #[error("only an owner of {0:?} can do this")]
    NotOwnerIn(String),
    /// The prefix is empty, too long or has control characters.
    #[error("a sealed prefix has 1 to {PREFIX_BYTES_MAX} bytes and no control characters")]
    InvalidPrefix,
    /// The prefix does not lie within one of the organization's.
    #[error("the prefix lies outside the prefixes of {0:?}")]
    ForeignPrefix(String),
    /// The prefix has keys.
    #[error("the prefix has keys, and only an empty one can be sealed")]
    PrefixHasKeys,
    /// The prefix overlaps this one, of a seal or an application.
    #[error("the prefix overlaps {0:?}, which is sealed or belongs to an application")]
    Overlaps(String),
    /// The generation does not follow the newest one, which has this number.
    #[error("another change came first, and made generation {0}; try again")]
    OutOfOrder(u32),
    /// The organization or the cluster has as many seals as it may.
    #[error("an organization seals at most {OWN_SEALS_MAX} prefixes, and a cluster {SEALS_MAX}")]
    TooManySeals,
    /// The prefix has as many generations as it may.
    #[error(
        "the recipients of a prefix change at most {GENERATIONS_MAX} times; seal another prefix"
    )]
    TooManyGenerations,
    /// The generation has too many recipients.
    #[error("a prefix has at most {RECIPIENTS_MAX} recipients")]
    TooManyRecipients,
    /// No owner of this organization has signed its recipient.
    #[error("no present owner of {0:?} has signed its recipient file; ask for a new one")]
    RecipientNotSigned(String),
    /// The recipient's key has a successor.
    #[error(
        "{organization:?} has replaced this key by its key {newest}; ask for its present recipient file"
    )]
    KeyReplaced {
        /// The recipient's organization.
        organization: String,
        /// The number of its newest key.
        newest: u32,
    },
    /// The key of this organization's recipient has an unknown algorithm, or an impossible size or number.
    #[error("the recipient file of {0:?} has no valid key; ask for a new one")]
    InvalidKey(String),
    /// There is no such generation.
    #[error("the prefix has no such generation")]
    UnknownGeneration,
    /// The seal's organization is still a member, so only it can take over, and only from an owner that was replaced.
    #[error(
        "the seal belongs to {0:?}; it can be taken over by that organization once its signer is no longer an owner, or by another once it is expelled"
    )]
    NotAbandoned(String),
    /// This recipient may write under the prefix, and so has the first claim to it.
    #[error("{0:?} is a recipient and holds the prefix, so only a recipient can take it over")]
    RecipientComesFirst(String),
}

impl Operation {
    /// The operations of a request that carries this.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::EXTENDED_GOVERNANCE, &wire::encode(self))
    }

    /// Reads a request's operations; `None` if they have another tag, or are malformed.
    #[must_use]
    pub fn decode(operations: &[u8]) -> Option<Self> {
        let body = tagged::body(tagged::EXTENDED_GOVERNANCE, operations)?;
        wire::decode(body, wire::FRAME_BYTES_MAX).ok()
    }

    /// Whether it changes nothing, and so need not be ordered.
    #[must_use]
    pub fn is_read(&self) -> bool {
        match self {
            Self::AddGeneration(_)
            | Self::Propose(_)
            | Self::PublishKey(_)
            | Self::AddLimitedClient(_) => false,
            Self::ListSeals
            | Self::ShowGeneration { .. }
            | Self::CheckPrefix { .. }
            | Self::ListProposals
            | Self::ListEventPrefixes
            | Self::ShowKey(_)
            | Self::ListCallable(_) => true,
        }
    }

    /// The first cluster version that executes it. Earlier ones deny it as malformed.
    #[must_use]
    pub fn since(&self) -> ClusterVersion {
        match self {
            Self::AddGeneration(_)
            | Self::ListSeals
            | Self::ShowGeneration { .. }
            | Self::CheckPrefix { .. }
            | Self::Propose(_)
            | Self::ListProposals
            | Self::ListEventPrefixes => ClusterVersion::FOURTH,
            Self::PublishKey(_)
            | Self::ShowKey(_)
            | Self::AddLimitedClient(_)
            | Self::ListCallable(_) => ClusterVersion::FIFTH,
        }
    }
}

impl LimitedClient {
    /// The operation that would add it without a limit.
    #[must_use]
    pub fn unlimited(&self) -> super::Operation {
        let Self { join, role, prefix, .. } = self.clone();
        super::Operation::AddClient { join, role, prefix }
    }
}

impl ListedMotion {
    /// The motion; `None` if it is one of a later release.
    #[must_use]
    pub fn decode(&self) -> Option<Motion> {
        wire::decode(&self.0, wire::FRAME_BYTES_MAX).ok()
    }
}

impl From<&Motion> for ListedMotion {
    fn from(motion: &Motion) -> Self {
        Self(wire::encode(motion).into())
    }
}

impl Reply {
    /// The result as a block holds it.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::EXTENDED_GOVERNANCE, &wire::encode(self))
    }

    /// Reads a result; `None` if it has another tag, as before the switch to version 4.
    #[must_use]
    pub fn decode(result: &[u8]) -> Option<Self> {
        wire::decode(tagged::body(tagged::EXTENDED_GOVERNANCE, result)?, wire::FRAME_BYTES_MAX).ok()
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddGeneration(signed) => {
                let Generation { prefix, number, .. } = &signed.value;
                let names = Vec::from_iter(signed.value.recipients().map(|it| &it.organization));
                let verb = if signed.value.is_takeover() { "take over" } else { "seal" };
                write!(out, "{verb} {prefix:?} for {names:?}, as generation {number}")
            }
            Self::ListSeals => write!(out, "list the sealed prefixes"),
            Self::ShowGeneration { prefix, number } => {
                write!(out, "show generation {number} of {prefix:?}")
            }
            Self::CheckPrefix { prefix, organization } => {
                write!(out, "check whether {organization:?} can seal {prefix:?}")
            }
            Self::Propose(motion) => write!(out, "propose to {motion}"),
            Self::ListProposals => write!(out, "list the proposals to configure"),
            Self::ListEventPrefixes => write!(out, "list the prefixes of events"),
            Self::PublishKey(signed) => write!(
                out,
                "publish key {} of {:?}",
                signed.value.number, signed.value.organization
            ),
            Self::ShowKey(organization) => write!(out, "show the key of {organization:?}"),
            Self::AddLimitedClient(client) => client.fmt(out),
            Self::ListCallable(_) => write!(out, "list the applications that clients may call"),
        }
    }
}

impl fmt::Display for LimitedClient {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.applications[..] {
            [] => write!(out, "{}, which may call no application", self.unlimited()),
            names => write!(out, "{}, which may call only {names:?}", self.unlimited()),
        }
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Denied(denial) => write!(out, "denied: {denial}"),
            Self::Done => write!(out, "done"),
            Self::Seals(seals) => write!(out, "sealed prefixes: {}", seals.prefixes.len()),
            Self::Generation(signed) => write!(out, "fingerprint {}", signed.value.fingerprint()),
            Self::Proposals(listed) => write!(out, "open proposals: {}", listed.open.len()),
            Self::EventPrefixes(listed) => write!(out, "prefixes of events: {}", listed.0.len()),
            Self::Key(Some(signed)) => write!(out, "key {}", signed.value.number),
            Self::Key(None) => write!(out, "no key"),
            Self::Callable(listed) => write!(out, "limited clients: {}", listed.len()),
        }
    }
}
