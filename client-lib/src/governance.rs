//! Operations of governance: proposals, votes, and changes of replicas and clients.

pub use conclave_crypto::signature::Signed;
pub use conclave_protocol::governance::extended::LimitedClient;
pub use conclave_protocol::governance::{Denial, Motion, Operation, Reply};
pub use conclave_protocol::join::Join;
pub use conclave_protocol::membership::Role;

use conclave_client_core::client_core::Proven;
use conclave_config::ExitCode;
use conclave_protocol::configuration::GOVERNANCE_BYTES_MAX;
use conclave_protocol::frames::introduction::Introduction;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::{Overview, extended};
use conclave_protocol::membership::{ClientEntry, Member};
use conclave_protocol::message::SignedRequest;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::Receipt;
use conclave_protocol::types::{ClientId, Sequence, Timestamp};
use conclave_protocol::version::ClusterVersion;
use std::time::{Duration, Instant};

use crate::call_failure::NOT_SWITCHED;
use crate::client::Client;
use crate::error::ClientError;
use crate::screening::check_unopened;

/// The result of an operation of governance that was not denied.
#[derive(Debug)]
pub struct Governed {
    /// The cluster's reply; never [`Reply::Denied`].
    pub reply: Reply,
    /// The height of the block that executed the operation, or of the ledger that an unordered read saw.
    pub height: Sequence,
    /// That block's time.
    pub timestamp: Timestamp,
    receipt: Option<Box<Receipt>>,
}

impl Governed {
    /// The text of a receipt file, as [`Committed::receipt`](crate::Committed::receipt).
    #[must_use]
    pub fn receipt(&self) -> Option<Vec<u8>> {
        Some(self.receipt.as_ref()?.to_json().into_bytes())
    }

    fn new(result: &[u8], height: Sequence, timestamp: Timestamp) -> Result<Self, GovernError> {
        let reply = Reply::decode(result).ok_or(GovernError::NotSwitched)?;
        if let Reply::Denied(denial) = reply {
            return Err(GovernError::Denied(denial));
        }
        Ok(Self { reply, height, timestamp, receipt: None })
    }
}

/// The reason why an operation of governance has no result.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GovernError {
    /// The cluster is at version 1, and has changed nothing.
    #[error("{NOT_SWITCHED}")]
    NotSwitched,
    /// The cluster denied the operation, and has changed nothing.
    #[error("{0}")]
    Denied(Denial),
    /// The cluster denied a change of a sealed prefix, and has changed nothing.
    #[error("{0}")]
    SealDenied(extended::Denial),
    /// As for a transaction.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl GovernError {
    /// The exit code of a process that ends with this error.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::NotSwitched | Self::Denied(_) | Self::SealDenied(_) => ExitCode::Refused,
            Self::Client(error) => error.exit_code(),
        }
    }
}

/// # Govern
///
/// The module [`governance`](crate::governance) has the operations.
impl Client {
    /// Has an operation ordered and executed; returns when it is final and proven. A read is ordered too. The last vote for an
    /// upgrade or an expulsion returns once a quorum announces it, so that no client that starts afterwards can miss it.
    ///
    /// # Errors
    /// [`GovernError::Denied`] or [`GovernError::NotSwitched`] when the cluster said no; otherwise as
    /// [`Self::transact`]. [`ClientError::Invalid`] for two operations that leave more rights than they seem to:
    ///
    /// - [`Operation::AddClient`] with a prefix that is narrower than its organization's, since the client could still call every
    ///   application. [`Self::add_limited_client`] names those that it may call.
    /// - [`Operation::RemoveClient`] without `with_added`, for an admin that has added clients. If the admin has added none, the
    ///   operation is sent with `with_added`, so that it cannot add one in the meantime.
    pub async fn govern(&self, operation: &Operation) -> Result<Governed, GovernError> {
        let instead = Box::pin(self.check_rights(operation)).await?;
        self.govern_unchecked(instead.as_ref().unwrap_or(operation)).await
    }

    /// As [`Self::govern`], but a new client may call every application that this one may, whatever its prefix, and the clients
    /// that a revoked admin has added stay unless `with_added` is set.
    ///
    /// # Errors
    /// As [`Self::govern`], apart from these two cases.
    pub async fn govern_unchecked(&self, operation: &Operation) -> Result<Governed, GovernError> {
        let called = Instant::now();
        if let Operation::Recover(part) = operation {
            self.check_rows(part, called).await?;
        }
        if let Operation::Propose { motion, .. } = operation
            && let Some((deploy, _)) = motion.deployment()
        {
            check_unopened(&deploy.setup)?;
        }
        let motion = self.motion_of(operation, called).await?;
        let governed =
            self.order_governance(operation.encode(), !operation.is_read(), called).await?;
        if let Some(motion) = motion {
            self.until_vote_is_announced(&motion, &governed, called).await?;
        }
        Ok(governed)
    }

    /// Registers a client that may call only its applications. An admin that is limited itself grants only its own.
    ///
    /// # Errors
    /// As [`Self::govern`], and before cluster version 5.
    pub async fn add_limited_client(&self, client: LimitedClient) -> Result<Governed, GovernError> {
        let operations = extended::Operation::AddLimitedClient(Box::new(client)).encode();
        match self.order_governance(operations, true, Instant::now()).await {
            Err(GovernError::NotSwitched) => {
                Err(needs_version("a limited client", ClusterVersion::FIFTH).into())
            }
            result => result,
        }
    }

    /// Opens a proposal for a motion of cluster version 4. [`Self::govern`] approves and withdraws it like any other.
    ///
    /// # Errors
    /// As [`Self::govern`].
    #[doc(hidden)]
    pub async fn propose_extended(
        &self,
        motion: &extended::Motion,
    ) -> Result<Governed, GovernError> {
        let called = Instant::now();
        let extended::Motion::Configure { setup, .. } = motion;
        check_unopened(setup)?;
        if !self.has_version_4().await
            && !self.overview().await?.configuration.has(ClusterVersion::FOURTH)
        {
            return Err(
                ClientError::Invalid("this proposal needs cluster version 4".to_owned()).into()
            );
        }
        self.order_governance(extended::Operation::Propose(motion.clone()).encode(), true, called)
            .await
    }

    /// Reads those proposals, which an [`Overview`] does not have. There are none before cluster version 4.
    ///
    /// # Errors
    /// As [`Self::transact`].
    #[doc(hidden)]
    pub async fn extended_proposals(
        &self,
        consistency: Consistency,
    ) -> Result<extended::Proposals, ClientError> {
        let reply = self
            .read_extended(&extended::Operation::ListProposals, consistency, Instant::now())
            .await?;
        Ok(if let Some(extended::Reply::Proposals(listed)) = reply {
            listed
        } else {
            extended::Proposals::default()
        })
    }

    /// The consistency of [`Self::inquire`]. A stale read needs only f+1 replicas, so owners can still inspect a cluster that has
    /// lost its quorum.
    #[doc(hidden)]
    #[must_use]
    pub fn consistency_of_inquiries(&self) -> Consistency {
        if self.genesis().faults().replicas_may_lie() {
            Consistency::Stale
        } else {
            self.consistency()
        }
    }

    pub(crate) async fn order_governance(
        &self,
        operations: Vec<u8>,
        writes: bool,
        called: Instant,
    ) -> Result<Governed, GovernError> {
        let (bytes, limit) =
            (operations.len(), GOVERNANCE_BYTES_MAX - SignedRequest::OVERHEAD_BYTES);
        if bytes > limit {
            let text = format!("the operation has {bytes} bytes; at most {limit} are allowed");
            return Err(ClientError::Invalid(text).into());
        }
        let Proven { completion, links } = self.order(operations, writes, called).await?;
        let header = &completion.proof.block.header;
        let governed = match &completion.outcome {
            Outcome::Executed(result) => Governed::new(result, header.height, header.timestamp)?,
            Outcome::Refused(refusal) => return Err(ClientError::Refused(refusal.clone()).into()),
            Outcome::Duplicate { height, .. } => {
                return Err(ClientError::answer_gone(*height).into());
            }
            Outcome::Opened { .. } => {
                return Err(ClientError::unreadable("a session instead of a result").into());
            }
        };
        let is_provable = self.has_receipts() && completion.proof.is_attested();
        let receipt = is_provable.then(|| Box::new(Receipt::new(&completion.proof, &links)));
        Ok(Governed { receipt, ..governed })
    }

    /// Runs an operation that [only reads](Operation::is_read) without ordering it, so that it needs no session and
    /// leaves no block. Any other operation is ordered as by [`Self::govern`].
    ///
    /// With PBFT the reply is one that f+1 replicas give, and may lag a moment behind the last write. With Raft it has
    /// the client's [consistency](Self::with_consistency).
    ///
    /// # Errors
    /// As [`Self::govern`].
    #[doc(hidden)]
    pub async fn inquire(&self, operation: &Operation) -> Result<Governed, GovernError> {
        if !operation.is_read() {
            return self.govern(operation).await;
        }
        self.inquire_as(self.consistency_of_inquiries(), operation).await
    }

    /// As [`Self::inquire`], for an operation that only reads.
    #[doc(hidden)]
    pub async fn inquire_as(
        &self,
        consistency: Consistency,
        read: &Operation,
    ) -> Result<Governed, GovernError> {
        if let Some(state) = self.read_unordered(read.encode(), consistency, Instant::now()).await?
        {
            return Governed::new(&state.answer, state.height, state.timestamp);
        }
        self.order_governance(read.encode(), false, Instant::now()).await
    }

    /// Reads the version, members, limits, owners, learners, proposals and pending changes, as [`Self::inquire`] does.
    ///
    /// # Errors
    /// As [`Self::govern`].
    #[doc(hidden)]
    pub async fn overview(&self) -> Result<Overview, GovernError> {
        let Reply::Overview(overview) = self.inquire(&Operation::Show).await?.reply else {
            return Err(ClientError::wrong_result().into());
        };
        Ok(*overview)
    }

    /// Asks a replica that waits to be admitted which keys are its organization's. The handshake proves that the reply is its own.
    ///
    /// # Errors
    /// The reason why it gave no reply within `patience`.
    #[doc(hidden)]
    pub async fn introduction_of(
        &self,
        newcomer: Member,
        patience: Duration,
    ) -> Result<Introduction, String> {
        let client = self.of_observer(newcomer).map_err(|error| error.to_string())?;
        let rows = client.into_status(patience).await;
        let row = rows.ok().and_then(|rows| rows.into_iter().next()).ok_or("no reply in time")?;
        match (row.status, row.details.and_then(|it| it.home)) {
            (Ok(_), Some(home)) => Ok(Introduction::new(home.owner, None)),
            (Ok(_), None) => Err("it does not tell".to_owned()),
            (Err(_), _) if row.unknown_key => Err("it does not tell".to_owned()),
            (Err(reason), _) => Introduction::parse(&reason).ok_or(reason),
        }
    }

    /// The entry of a client; `None` if the cluster has no such client, or has not switched.
    #[doc(hidden)]
    pub async fn entry_of(&self, key: ClientId) -> Result<Option<ClientEntry>, ClientError> {
        self.entry_as(self.consistency_of_inquiries(), key).await
    }

    pub(crate) async fn entry_as(
        &self,
        consistency: Consistency,
        key: ClientId,
    ) -> Result<Option<ClientEntry>, ClientError> {
        match self.inquire_as(consistency, &Operation::ListClients { after: key_before(key) }).await
        {
            Ok(Governed { reply: Reply::Clients { clients, .. }, .. }) => {
                Ok(clients.into_iter().map(|row| row.entry).find(|entry| entry.key == key))
            }
            Err(GovernError::Client(error)) => Err(error),
            Ok(_) | Err(_) => Ok(None),
        }
    }
}

/// The error for something that needs a later cluster version.
pub(crate) fn needs_version(what: &str, version: ClusterVersion) -> ClientError {
    ClientError::Invalid(version.is_needed_by(what))
}

/// The highest bytes that sort before this key, so that a page of clients begins with it.
fn key_before(key: ClientId) -> Option<ClientId> {
    let mut bytes = *key.as_bytes();
    let last = bytes.iter().rposition(|byte| *byte > 0)?;
    bytes[last] -= 1;
    bytes[last + 1..].fill(u8::MAX);
    Some(ClientId::from_bytes(bytes))
}
