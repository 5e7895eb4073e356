//! The types that a core takes from its driver and gives back to it.

use crate::client_session::{ClientConfig, Completion, Misbehaviour, SessionState};
use crate::continuity::Loss;
use crate::page_reader::Paged;
use crate::quorum_reader::Agreed;
use crate::watch;
use conclave_crypto::SigningError;
use conclave_protocol::epoch_chain::{EpochChain, EpochLink, MemberKeys};
use conclave_protocol::frames::browse_wire::{Frame, Reply};
use conclave_protocol::frames::client_wire::{NodeStatus, StatusDetails};
use conclave_protocol::frames::past_wire;
use conclave_protocol::frames::read_wire::ReadAnswer;
use conclave_protocol::in_flight::Transmission;
use conclave_protocol::kv::call::CallError;
use conclave_protocol::membership::Limits;
use conclave_protocol::outcome::Refusal;
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;

/// The types by which a driver knows its callers. Each comes back in exactly one effect, unless its caller has left.
pub trait Callers {
    /// The caller of a request that is ordered.
    type Order;
    /// The caller of a read that is not ordered.
    type Read;
    /// The caller of the read of a page.
    type Page;

    /// Whether this caller no longer waits, so that its request need not be sent.
    fn has_left(caller: &Self::Order) -> bool;
}

/// The configuration of a core.
pub struct CoreConfig {
    /// That of its sessions.
    pub session: ClientConfig,
    /// The limits of the genesis.
    pub limits: Arc<Limits>,
    /// The members that are proven already.
    pub chain: EpochChain,
    /// The one replica to connect to and to trust, in place of the voters.
    pub observer: Option<Arc<MemberKeys>>,
    /// The heartbeat of the replicas' feeds.
    pub heartbeat_ms: u64,
    /// A random number, so that clients prefer different replicas for their reads.
    pub spread: usize,
}

/// When a call was made, and when its caller stops waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallTime {
    /// The beginning.
    pub called_ms: u64,
    /// The end; `u64::MAX` if there is none.
    pub deadline_ms: u64,
}

/// A request to be ordered.
#[derive(Debug)]
pub struct RequestToOrder {
    /// Its operations.
    pub operations: Vec<u8>,
    /// Whether it matters if it runs twice. If not, it is repeated when its session was closed.
    pub writes: bool,
    /// Whether it renews leases, and therefore goes before all others.
    pub is_renewal: bool,
}

/// A completed request, and the changes of members before its epoch.
#[derive(Debug)]
pub struct Proven {
    /// The request with its outcome.
    pub completion: Completion,
    /// The changes, as a receipt needs them; none if the client wants no receipts.
    pub links: Vec<EpochLink>,
}

/// The reason why a call has no result. A request that `was_sent` may have been executed, or may still be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The deadline has passed.
    TimedOut {
        /// Whether the request has a number.
        was_sent: bool,
    },
    /// The core was [aborted](super::ClientCore::abort) or [halted](super::ClientCore::halt).
    Aborted {
        /// Whether the request has a number.
        was_sent: bool,
    },
    /// The replicas are connected, but earlier requests take so long that this one would not be answered in time.
    NotSent,
    /// The operations exceed the cluster's limit.
    TooLarge {
        /// Their bytes.
        bytes: usize,
        /// The most bytes of operations.
        limit: usize,
    },
    /// This refusal shows that the session has forgotten whether the request was executed.
    SessionClosed(Refusal),
    /// The cluster refuses to open a session.
    Refused(Refusal),
    /// An external key did not sign.
    Signing(SigningError),
    /// A replica that is trusted says that the read would change something.
    NotReadOnly,
}

/// The reason to close the connection to a replica.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// It sent a frame that cannot be decoded.
    #[error("a frame that cannot be decoded: {0}")]
    Undecodable(String),
    /// It sent something that only a faulty replica sends.
    #[error(transparent)]
    Misbehaved(Misbehaviour),
}

/// A frame for one replica.
#[derive(Debug)]
pub struct Outgoing {
    /// Its contents, which the copies for other replicas share.
    pub bytes: Arc<Vec<u8>>,
    /// To be kept until the replica has acknowledged the frame, or the frame is dropped.
    pub transmission: Option<Transmission>,
}

/// The transactions that a client has signed so far, and the signatures that it made for them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Signing {
    /// The transactions.
    pub requests: u64,
    /// The signatures.
    pub signatures: u64,
}

/// An instruction or a piece of news for the driver.
pub enum Effect<C: Callers> {
    /// Send this frame. It may be lost when the connection ends.
    Send(ReplicaId, Outgoing),
    /// Close this connection, and connect again later.
    Reset(ReplicaId, Fault),
    /// Connect to the new [members](super::ClientCore::members) and to no others. A connection stays if its replica has
    /// kept its key and address. Pass on nothing more from any other.
    Members,
    /// The epochs, the settings, the seals or the replicas that may still announce them have changed.
    Learned,
    /// A session is open. Keep this state for the next process.
    Opened(SessionState),
    /// An ordered request has ended.
    Ordered(C::Order, Result<Box<Proven>, Failure>),
    /// A read has ended; with `None` if it has to be ordered.
    Read(C::Read, Result<Option<Agreed>, Failure>),
    /// The read of a page has ended; with `None` if a barrier has to be ordered.
    Page(C::Page, Result<Option<Result<Paged, CallError>>, Failure>),
    /// Carry out this action of the watches.
    Watch(watch::WatchAction),
    /// The ledger went back, and the core has halted.
    WentBack(Loss),
    /// The reply to the driver's own question for a status, with its token.
    Status(ReplicaId, u64, Box<NodeStatus>),
    /// The details of the status that follows.
    Details(ReplicaId, Box<StatusDetails>),
    /// The reply to the driver's own query.
    QueryReply(ReplicaId, Box<Frame<Reply>>),
    /// The reply to the driver's own query about the past.
    PastReply(ReplicaId, Box<Frame<past_wire::Reply>>),
    /// The reply to the driver's own read.
    Answer(ReplicaId, ReadAnswer),
}
