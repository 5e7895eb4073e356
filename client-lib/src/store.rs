//! Store calls: the requests that follow etcd's data model, with revisions and leases. They need cluster version 2.
//!
//! A [`Put`], [`Delete`], [`Range`] or [`Txn`] converts into the [`Call`] that [`Client::call`] takes. The [`lease`](crate::lease)
//! module has an example.

pub use conclave_protocol::frames::page_wire::Tip;
pub use conclave_protocol::kv::Relation;
pub use conclave_protocol::kv::call::{
    Bounds, Call, CallError, Compare, Delete, DeleteResult, Entry, Event, EventKind, KeyRange,
    LeaseCall, LeaseId, LeaseResponse, Op, OpResult, Put, PutLease, PutResult, Range, RangeResult,
    Response, Revision, SortBy, Target, Txn, TxnResult,
};

use conclave_client_core::client_core::Proven;
use conclave_client_core::client_session::Completion;
use conclave_protocol::epoch_chain::EpochLink;
use conclave_protocol::frames::page_wire::PageQuery;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::call::Reply;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::{Proof, Receipt};
use conclave_protocol::types::{RequestPosition, Sequence};
use conclave_protocol::version::ClusterVersion;
use std::borrow::Cow;
use std::time::Instant;

use crate::call_failure::CallFailure;
use crate::client::Client;
use crate::crowded_out::ATTEMPTS_MAX;
use crate::error::ClientError;

/// The result of a call.
#[derive(Debug)]
pub struct Called {
    /// The part that depends on the kind of call.
    pub response: Response,
    /// The revision of the store after the call.
    pub revision: Revision,
    /// The height of the block that executed the call, or of the ledger that an unordered read saw.
    pub height: Sequence,
    pub(crate) index: Option<u32>,
    pub(crate) proof: Option<Box<(Proof, Vec<EpochLink>)>>,
}

/// The result of [`Client::list`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The entries, and the number of keys in the range.
    pub result: RangeResult,
    /// The current revision of the store, even if a past one was read.
    pub revision: Revision,
}

impl Called {
    /// The request's place in the ledger, by which a [`Browser`](crate::browse::Browser) fetches its receipt; `None` if
    /// it was not ordered.
    #[must_use]
    pub fn position(&self) -> Option<RequestPosition> {
        self.index.map(|index| RequestPosition { height: self.height, index })
    }

    /// The text of a receipt file, as [`Committed::receipt`](crate::Committed::receipt) returns it for a transaction.
    #[must_use]
    pub fn receipt(&self) -> Option<Vec<u8>> {
        let (proof, links) = self.proof.as_deref()?;
        Some(Receipt::new(proof, links).to_json().into_bytes())
    }

    pub(crate) fn new(proven: Proven, provable: bool) -> Result<Self, CallFailure> {
        let Proven { completion: Completion { outcome, proof, .. }, links } = proven;
        let Reply { revision, response } = match outcome {
            Outcome::Executed(result) => {
                Reply::decode(&result).map_err(ClientError::unreadable)??
            }
            Outcome::Refused(refusal) => return Err(ClientError::Refused(refusal).into()),
            Outcome::Duplicate { height, .. } => {
                return Err(ClientError::answer_gone(height).into());
            }
            Outcome::Opened { .. } => {
                return Err(ClientError::unreadable("a session instead of a result").into());
            }
        };
        let (height, index) = (proof.block.header.height, Some(proof.path.index));
        let provable = provable && proof.is_attested();
        Ok(Self {
            response,
            revision,
            height,
            index,
            proof: provable.then(|| Box::new((proof, links))),
        })
    }
}

/// # Use revisions
///
/// [Store calls](crate::store) follow etcd's data model, and listings have any size.
impl Client {
    /// Orders one atomic call, even one that only reads, and returns when it is final and f+1 replicas have proven it.
    /// Use [`Self::query`] to read without adding a block.
    ///
    /// A call is submitted again only if it was refused because others had used up the budget of its block.
    ///
    /// # Errors
    /// [`CallFailure::is_unknown`] says whether the call may have run all the same.
    pub async fn call(&self, call: &Call) -> Result<Called, CallFailure> {
        let began = Instant::now();
        let mut operations = call.encode();
        self.check_size(&operations).await?;
        if !call.is_read() {
            self.expect_write();
        }
        let sealed = self.seal_request(call, began).await.map_err(|error| {
            // The client has refused in the store's place.
            if let ClientError::Refused(refusal) = error {
                refusal.into()
            } else {
                CallFailure::Client(error)
            }
        })?;
        if let Cow::Owned(sealed) = &sealed {
            operations = sealed.encode();
            self.check_size(&operations).await?;
        }
        let result = self.call_as_it_is(&sealed, operations, began).await;
        if let Err(CallFailure::Refused(CallError::Refused(refusal))) = &result {
            self.on_refused(refusal, began).await;
        }
        let mut called = result?;
        self.open_result(&mut called.response, call.is_read(), began).await?;
        Ok(called)
    }

    /// Reads a range of any size at one revision, as etcd's Range does, with the client's
    /// [consistency](Self::with_consistency). There is no receipt; [`Self::call`] has one.
    ///
    /// # Errors
    /// As [`Self::barrier`], and when the revision is compacted or lies in the future.
    pub async fn list(&self, range: &Range) -> Result<Listed, CallFailure> {
        let (result, tip) = self.list_from_start(range, &|_| true).await?;
        Ok(Listed { result, revision: tip.revision })
    }

    /// As [`Self::call`], but a call that only reads keys is not ordered. It has no receipt then, and may read ranges of
    /// any size and past revisions.
    ///
    /// # Errors
    /// As [`Self::call`] and [`Self::list`].
    pub async fn query(&self, call: &Call) -> Result<Called, CallFailure> {
        self.query_within(call, &|_| true).await
    }

    /// Returns the store's height, revision and compacted revision, proven by f+1 replicas. They cover everything that was
    /// decided before this call. The barrier is linearizable whatever the client's [consistency](Self::with_consistency), and as a rule
    /// takes one round trip, which concurrent callers share.
    ///
    /// # Errors
    /// When no proof came in time, or the cluster has not switched to version 2.
    pub async fn barrier(&self) -> Result<Tip, CallFailure> {
        let client = self.clone().with_consistency(Consistency::Linearizable);
        Ok(client.first_page(&PageQuery::barrier()).await?.tip)
    }

    async fn call_as_it_is(
        &self,
        call: &Call,
        mut operations: Vec<u8>,
        called: Instant,
    ) -> Result<Called, CallFailure> {
        for _ in 1..ATTEMPTS_MAX {
            match self.call_once(operations, call, called).await {
                Err(CallFailure::Refused(CallError::BlockFull)) => operations = call.encode(),
                result => return result,
            }
        }
        self.call_once(operations, call, called).await
    }

    /// Fails unless the cluster has switched to version 2.
    pub(crate) async fn require_switch(&self) -> Result<(), CallFailure> {
        let called = Instant::now();
        if !self.has_switched().await {
            // The reply tells a cluster that has not switched from one that has not announced it.
            self.order_barrier(called).await?;
        }
        Ok(())
    }

    /// Orders a call that does nothing, and returns the state at its place in the log.
    pub(crate) async fn order_barrier(&self, called: Instant) -> Result<Tip, CallFailure> {
        let barrier = self.call_once(Call::Barrier.encode(), &Call::Barrier, called).await?;
        let Called { response: Response::Barrier { compacted }, revision, height, .. } = barrier
        else {
            return Err(ClientError::unreadable("a result that is not that of a barrier").into());
        };
        Ok(Tip { height, revision, compacted })
    }

    /// Whether the replicas have announced version 2. Waits for them for half of the timeout at most.
    #[doc(hidden)]
    pub async fn has_switched(&self) -> bool {
        if self.cluster_version() < ClusterVersion::GOVERNED {
            let mut known = self.known();
            let announced = async { drop(known.wait_for(|known| known.has_version).await) };
            let _ = tokio::time::timeout(self.timeout() / 2, announced).await;
        }
        self.cluster_version() >= ClusterVersion::GOVERNED
    }

    async fn call_once(
        &self,
        operations: Vec<u8>,
        call: &Call,
        called: Instant,
    ) -> Result<Called, CallFailure> {
        Called::new(self.order(operations, !call.is_read(), called).await?, self.has_receipts())
    }
}
