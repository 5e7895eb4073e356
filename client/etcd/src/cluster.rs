//! The gateway's needs of a cluster. They are traits because the client, whose program contains the gateway, depends on
//! this crate.

use conclave_client_core::watch::{Update, WatchId, WatchOptions};
use conclave_protocol::frames::lease_timers::TimeToLive;
use conclave_protocol::kv::call::{Call, CallError, LeaseId, Reply, Revision};
use conclave_protocol::types::RequestPosition;
use futures_util::future::BoxFuture;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

/// A result that the cluster has yet to give.
pub type Pending<'a, T> = BoxFuture<'a, Result<T, ClusterError>>;

/// Takes the bytes of the entries that a read holds by now, and returns whether it may go on.
pub type MayHold<'a> = &'a (dyn Fn(usize) -> bool + Sync);

/// A client of a cluster. Every result is linearizable, and confirmed by as many replicas as the protocol needs.
pub trait Cluster: Send + Sync {
    /// Runs a call at most once.
    fn call(&self, call: Call) -> Pending<'_, Reply>;

    /// As [`Self::call`], and says where the ledger has the call.
    fn call_with_position(&self, call: Call) -> Pending<'_, (Reply, Option<RequestPosition>)> {
        Box::pin(async move { Ok((self.call(call).await?, None)) })
    }

    /// Runs a call that changes nothing, and whose ranges may have any size. It fails as soon as `may_hold` says no.
    fn read<'a>(&'a self, call: Call, may_hold: MayHold<'a>) -> Pending<'a, Reply>;

    /// As [`Self::read`], but needs no quorum, and its result may be old.
    fn read_stale<'a>(&'a self, call: Call, may_hold: MayHold<'a>) -> Pending<'a, Reply> {
        self.read(call, may_hold)
    }

    /// Returns the current revision, however many calls are waiting.
    fn barrier(&self) -> Pending<'_, Revision>;

    /// Renews a lease, however many calls are waiting; `None` if it does not exist.
    fn renew(&self, lease: LeaseId) -> Pending<'_, Option<RenewedLease>>;

    /// Reads a lease, with its keys if they are wanted; `None` if it does not exist.
    fn time_to_live(&self, lease: LeaseId, with_keys: bool) -> Pending<'_, Option<TimeToLive>>;

    /// Lists all leases, with the current revision.
    fn leases(&self) -> Pending<'_, (Vec<LeaseId>, Revision)>;

    /// Opens a stream without watches. Dropping it cancels those that were added.
    fn watches(&self) -> Box<dyn Watches>;

    /// The size above which the cluster refuses a request.
    fn request_bytes_max(&self) -> usize;

    /// Why this client cannot serve, although it may reach the cluster.
    fn fault(&self) -> Option<String> {
        None
    }
}

/// Watches whose updates share one ordered queue, which stays bounded while nobody reads it.
pub trait Watches: Send {
    /// Begins a watch under an id that this stream has never used, and returns the current revision.
    fn add(&self, id: WatchId, options: WatchOptions) -> Pending<'static, Revision>;

    /// Ends a watch. Updates that are in the queue may still come.
    fn cancel(&self, id: WatchId);

    /// Asks for an [`Update::Progress`] that speaks for all watches of the stream.
    fn request_progress(&self) -> Pending<'static, ()>;

    /// Takes the next update; `None` once the client is closed.
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Update>>;
}

/// A lease that was renewed.
#[derive(Clone, Copy, Debug)]
pub struct RenewedLease {
    /// The time to live that was granted.
    pub ttl: Duration,
    /// The end of that time, counted from when the renewal was sent.
    pub valid_until: Instant,
    /// The revision of the store.
    pub revision: Revision,
}

/// The reason why the cluster gave no result.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClusterError {
    /// The cluster refused the call, which changed nothing.
    #[error(transparent)]
    Refused(CallError),
    /// No confirmed reply came. A write may have taken effect, or may still.
    #[error("{0}")]
    NoReply(String),
    /// The replicas do not accept the gateway's key.
    #[error("{0}")]
    Rejected(String),
    /// The gateway's client failed, and the call changed nothing.
    #[error("{0}")]
    Failed(String),
}
