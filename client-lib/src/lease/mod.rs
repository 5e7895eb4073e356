//! Leases: keys that are removed when their holder stops renewing them.
//!
//! ```no_run
//! # async fn example(client: conclave_client_lib::Client) -> Result<(), conclave_client_lib::CallFailure> {
//! use conclave_client_lib::store::{Put, PutLease};
//!
//! let lease = client.grant_lease(std::time::Duration::from_secs(10), None).await?;
//! let put = Put { lease: PutLease::Attach(lease.id), ..Put::new("workers/7", "ready") };
//! client.call(&put.into()).await?;
//! let lost = client.keep_alive(lease).lost().await;
//! eprintln!("no longer registered: {lost}");
//! # Ok(())
//! # }
//! ```

pub(crate) mod clock;
mod keep_alive;
mod renewals;

use conclave_protocol::frames::lease_timers::{Median, TimeToLive, TimerQuery};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::call::{
    Call, CallError, LeaseCall, LeaseId, LeaseResponse, Reply, Response, Revision,
};
use conclave_protocol::types::Sequence;
use serde_bytes::ByteBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;

use crate::call_failure::CallFailure;
use crate::client::Client;
use crate::driver::{Command, Survey};
use crate::error::{ClientError, unreachable_advice};
use crate::store::Called;

pub use keep_alive::{KeepAlive, LeaseLost};

/// The replicas are asked for their timers again after this time, since some may have been behind or not connected.
const SURVEY_INTERVAL: Duration = Duration::from_millis(200);

/// A lease as of its grant or of one renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Its id.
    pub id: LeaseId,
    /// Its time to live.
    pub ttl: Duration,
    /// The lease does not expire before this instant, though it may be revoked. The time counts from before the request was sent: a
    /// reply may be late, and the replicas' timers have been running meanwhile.
    ///
    /// An `Instant` does not count the time for which the machine is suspended, so prefer [`Self::remaining`].
    pub valid_until: Instant,
    /// The revision of the store at the grant or renewal.
    pub revision: Revision,
}

impl Lease {
    /// The remaining time in which the lease is guaranteed not to expire. It also runs out while the machine is suspended.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        let sent = self.valid_until.checked_sub(self.ttl).unwrap_or(self.valid_until);
        let remaining = self.valid_until.saturating_duration_since(Instant::now());
        remaining.saturating_sub(clock::suspended_since(sent))
    }

    fn new(id: LeaseId, ttl_s: u64, sent: Instant, revision: Revision) -> Self {
        let ttl = Duration::from_secs(ttl_s);
        Self { id, ttl, valid_until: sent + ttl, revision }
    }
}

/// # Let keys expire
///
/// The module [`lease`](crate::lease) has an example.
impl Client {
    /// Begins a lease, with this id or one that the cluster chooses. The time to live is rounded up to whole seconds,
    /// and to at least two. Nothing renews the lease until [`Self::keep_alive`] is called.
    ///
    /// # Errors
    /// As [`Self::call`]. The cluster refuses a reader, an id that is in use, and more than 65,536 leases of a client.
    pub async fn grant_lease(
        &self,
        ttl: Duration,
        id: Option<LeaseId>,
    ) -> Result<Lease, CallFailure> {
        let ttl_s = ttl.as_secs().saturating_add(u64::from(ttl.subsec_nanos() > 0));
        let sent = clock::now();
        let called = self.call(&Call::Lease(LeaseCall::Grant { lease: id, ttl_s })).await?;
        let Response::Lease(LeaseResponse::Granted { lease, ttl_s }) = called.response else {
            return Err(mismatch());
        };
        Ok(Lease::new(lease, ttl_s, sent, called.revision))
    }

    /// Starts to keep a lease alive. Must be called within a tokio runtime.
    #[must_use = "the renewals stop when this is dropped"]
    pub fn keep_alive(&self, lease: Lease) -> KeepAlive {
        let client =
            self.clone().with_timeout(self.timeout().max(keep_alive::renewal_timeout(lease.ttl)));
        KeepAlive::start(lease, move |id| {
            let client = client.clone();
            async move { client.renew_lease(id).await }
        })
    }

    /// Ends a lease, and removes its keys in one revision.
    ///
    /// # Errors
    /// As [`Self::call`]. The cluster refuses a lease that does not exist, or whose prefix this client's does not cover.
    pub async fn revoke_lease(&self, id: LeaseId) -> Result<Called, CallFailure> {
        self.call(&Call::Lease(LeaseCall::Revoke(id))).await
    }

    /// Reads a lease and the replicas' timers of it; `None` if it does not exist.
    ///
    /// # Errors
    /// When no quorum replies in time.
    #[doc(hidden)]
    pub async fn time_to_live(
        &self,
        id: LeaseId,
        with_keys: bool,
    ) -> Result<Option<TimeToLive>, CallFailure> {
        let inspect = LeaseCall::Inspect { lease: id, keys: with_keys };
        let Called { response, revision, height, .. } = match self.read_leases(inspect).await {
            Err(CallFailure::Refused(CallError::LeaseNotFound(_))) => return Ok(None),
            other => other?,
        };
        let Response::Lease(LeaseResponse::Inspected { ttl_s, keys }) = response else {
            return Err(mismatch());
        };
        let Median::Remaining(remaining_ms) = self.median_timer(id, height).await? else {
            return Ok(None);
        };
        Ok(Some(TimeToLive {
            granted: Duration::from_secs(ttl_s),
            remaining: Duration::from_millis(remaining_ms),
            keys: keys.into_iter().map(ByteBuf::into_vec).collect(),
            revision,
        }))
    }

    /// Lists all leases in the order of their ids, with the revision of the store. More than 1,024 are read in pages,
    /// and a lease that begins or ends meanwhile may or may not be listed.
    ///
    /// # Errors
    /// When no quorum replies in time.
    #[doc(hidden)]
    pub async fn leases(&self) -> Result<(Vec<LeaseId>, Revision), CallFailure> {
        let mut all = Vec::new();
        loop {
            let page = self.read_leases(LeaseCall::List { after: all.last().copied() }).await?;
            let Response::Lease(LeaseResponse::Listed { leases, more }) = page.response else {
                return Err(mismatch());
            };
            all.extend(leases);
            if !more {
                return Ok((all, page.revision));
            }
        }
    }

    /// Runs a linearizable read, without a block if the replicas agree in time.
    async fn read_leases(&self, call: LeaseCall) -> Result<Called, CallFailure> {
        let call = Call::Lease(call);
        let read = self.read_unordered(call.encode(), Consistency::Linearizable, Instant::now());
        let Some(state) = read.await? else { return self.call(&call).await };
        let Reply { revision, response } =
            Reply::decode(&state.answer).map_err(ClientError::unreadable)??;
        Ok(Called { response, revision, height: state.height, index: None, proof: None })
    }

    async fn median_timer(&self, id: LeaseId, height: Sequence) -> Result<Median, ClientError> {
        let (start, voters) = (Instant::now(), Arc::clone(self.epochs().members()));
        let (sizes, own) = (voters.sizes(), voters.own());
        // Two liars can choose the median of three timers.
        let needed = if own.are_demanded() { 1 } else { sizes.quorum() };
        let now_ms = || u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
        let mut query = TimerQuery::new(id, height);
        let (sender, mut replies) = mpsc::channel(sizes.n());
        let mut rounds = tokio::time::interval(SURVEY_INTERVAL);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while start.elapsed() < self.timeout() {
            tokio::select! {
                _ = rounds.tick() => {
                    let survey = Survey { operations: query.operations(), replies: sender.clone() };
                    self.send_urgent(Command::Survey(survey)).await?;
                }
                Some((replica, state)) = replies.recv() => {
                    if own.are_met_by([replica]) {
                        query.on_reply(replica, &state, now_ms());
                    }
                }
            }
            if let Some(median) = query.median(needed, now_ms()) {
                return Ok(median);
            }
        }
        let answered = query.replies();
        let why = unreachable_advice(answered, needed);
        Err(ClientError::Unreachable { answered, of: sizes.n(), needed, unknown: false, why })
    }
}

fn mismatch() -> CallFailure {
    ClientError::wrong_result().into()
}
