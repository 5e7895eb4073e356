//! The services `Lock` and `Election`, which are one recipe: each contender puts the key `NAME/LEASE`, and the oldest
//! key leads. etcdctl and `conclave lock` use the same keys.

use conclave_client_core::watch::{Update, WatchId, WatchOptions};
use conclave_protocol::kv::Relation;
use conclave_protocol::kv::call::{
    Bounds, Compare, Delete, Entry, KeyRange, Op, OpResult, Range, Revision, SortBy, Target, Txn,
};
use conclave_protocol::types::RequestPosition;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use std::future::poll_fn;
use std::sync::Arc;
use tonic::Status;

use crate::caller::Caller;
use crate::cluster::Watches;
use crate::exchange::Exchange;
use crate::gateway::Gateway;
use crate::grpc::Messages;
use crate::kv::{requests, responses};
use crate::messages::election::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, LockResponse,
    ProclaimRequest, UnlockRequest,
};
use crate::messages::kv::{DeleteRangeRequest, PutRequest};
use crate::messages::lease::LeaseGrantRequest;
use crate::messages::{HeaderOnly, ResponseHeader};
use crate::status::{COMPACTED, STOPPED, TOO_MANY_REQUESTS, mismatched_reply};

/// The time to live of the lease that a contender gets if it names none, as in etcd.
const DEFAULT_TTL_S: i64 = 60;

/// A request whose key is written.
struct Contender {
    gateway: Arc<Gateway>,
    caller: Arc<Caller>,
    key: Vec<u8>,
    /// The revisions at which the key was created, and at which this request wrote it.
    created: i64,
    written: i64,
    position: Option<RequestPosition>,
    /// Whether the key is removed when the request ends.
    withdraws: bool,
}

/// The state of one `Observe`.
struct Observer {
    gateway: Arc<Gateway>,
    name: Vec<u8>,
    changes: Option<Box<dyn Watches>>,
    /// The key and the mod revision of the last response.
    reported: Option<(Vec<u8>, Revision)>,
}

impl Gateway {
    pub(crate) async fn lock(
        self: &Arc<Self>,
        request: CampaignRequest,
        exchange: &Exchange,
    ) -> Result<LockResponse, Status> {
        let request = CampaignRequest { value: Vec::new(), ..request };
        let CampaignResponse { header, leader } = self.campaign(request, exchange).await?;
        Ok(LockResponse { header, key: leader.unwrap_or_default().key })
    }

    pub(crate) async fn unlock(
        &self,
        request: UnlockRequest,
        exchange: &Exchange,
    ) -> Result<HeaderOnly, Status> {
        let delete = DeleteRangeRequest { key: request.key, ..Default::default() };
        Ok(HeaderOnly { header: self.delete_range(delete, exchange).await?.header })
    }

    /// Waits until the caller leads.
    pub(crate) async fn campaign(
        self: &Arc<Self>,
        request: CampaignRequest,
        exchange: &Exchange,
    ) -> Result<CampaignResponse, Status> {
        let _waiting = self.metrics.streams.take(exchange.caller.id()).ok_or(TOO_MANY_REQUESTS)?;
        let CampaignRequest { name, mut lease, value } = request;
        if lease == 0 {
            let granting = self.exchange(Arc::clone(&exchange.caller), "LeaseGrant");
            lease =
                self.grant(LeaseGrantRequest { ttl: DEFAULT_TTL_S, id: 0 }, &granting).await?.id;
        }
        let sign = if lease < 0 { "-" } else { "" };
        let key = [&name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat();
        let put =
            PutRequest { key: key.clone(), value, lease, prev_kv: true, ..Default::default() };
        // On a task of its own, so that the key is withdrawn even if the caller hangs up before the put has its reply.
        let own = self.exchange(Arc::clone(&exchange.caller), exchange.method);
        let entry = tokio::spawn(Arc::clone(self).enter(put, own));
        let mut contender = entry.await.map_err(|_| STOPPED)??;
        if let Some(position) = contender.position {
            exchange.position.get_or_init(|| position);
        }
        let (rev, written) = (contender.created, contender.written);
        loop {
            let (header, ahead) = self.next_ahead(&name, &key, rev, written).await?;
            let Some(ahead) = ahead else {
                contender.withdraws = false;
                let leader = Some(LeaderKey { name, key, rev, lease });
                return Ok(CampaignResponse { header: Some(header), leader });
            };
            contender.withdraws = true;
            let mut changes =
                self.changes_after(header, [ahead.key, key.clone()].map(KeyRange::key)).await?;
            tokio::select! {
                change = poll_fn(|context| changes.poll_next(context)) => change.ok_or(STOPPED)?,
                () = self.stopping() => return Err(STOPPED.into()),
            };
        }
    }

    async fn enter(
        self: Arc<Self>,
        put: PutRequest,
        exchange: Exchange,
    ) -> Result<Contender, Status> {
        let (key, _counted) = (
            put.key.clone(),
            self.metrics.streams.take(exchange.caller.id()).ok_or(TOO_MANY_REQUESTS)?,
        );
        let put = self.put(put, &exchange).await?;
        let written = put.header.unwrap_or_default().revision;
        let created = put.prev_kv.map_or(written, |earlier| earlier.create_revision);
        let (caller, position) = (exchange.caller, exchange.position.into_inner());
        // A key that was there before may be that of the holder.
        Ok(Contender {
            gateway: self,
            caller,
            key,
            created,
            written,
            position,
            withdraws: created == written,
        })
    }

    pub(crate) async fn proclaim(
        &self,
        request: ProclaimRequest,
        exchange: &Exchange,
    ) -> Result<HeaderOnly, Status> {
        let LeaderKey { key, rev, lease, .. } = request.leader.ok_or_else(no_leader_key)?;
        let put = requests::put(PutRequest {
            key: key.clone(),
            value: request.value,
            lease,
            ..Default::default()
        })?;
        match self.run(only_if(&key, Target::CreateRevision(rev), put.into()), exchange).await? {
            (header, OpResult::Txn(result)) if result.succeeded => {
                Ok(HeaderOnly { header: Some(header) })
            }
            _ => Err(Status::unknown("election: not leader")),
        }
    }

    pub(crate) async fn resign(
        &self,
        request: ProclaimRequest,
        exchange: &Exchange,
    ) -> Result<HeaderOnly, Status> {
        let LeaderKey { key, rev, .. } = request.leader.ok_or_else(no_leader_key)?;
        let (header, _) =
            self.run(only_if(&key, Target::CreateRevision(rev), delete(&key)), exchange).await?;
        Ok(HeaderOnly { header: Some(header) })
    }

    pub(crate) async fn leader(&self, request: LeaderRequest) -> Result<LeaderResponse, Status> {
        let (header, leader) = self.first_of(oldest(&request.name)).await?;
        let leader = leader.ok_or_else(|| Status::unknown("election: no leader"))?;
        Ok(LeaderResponse { header: Some(header), kv: Some(responses::key_value(leader)) })
    }

    /// Reports the present leader, and then each new leader and each new value.
    pub(crate) fn observe(
        self: Arc<Self>,
        requests: Messages<LeaderRequest>,
    ) -> Messages<LeaderResponse> {
        let observe = move |LeaderRequest { name }| {
            let observer =
                Observer { gateway: Arc::clone(&self), name, changes: None, reported: None };
            stream::try_unfold(observer, |mut observer| async move {
                observer.next().await.map(|response| Some((response, observer)))
            })
        };
        requests.take(1).map_ok(observe).try_flatten().boxed()
    }

    /// The youngest contender that is older than this one. Fails if this one's key is gone, or if a later attempt has
    /// written it: that attempt could withdraw the key after this one has got the lock.
    async fn next_ahead(
        &self,
        name: &[u8],
        key: &[u8],
        created: i64,
        written: i64,
    ) -> Result<(ResponseHeader, Option<Entry>), Status> {
        let older = Bounds { min: None, max: Some(Revision(created.unsigned_abs() - 1)) };
        let ahead = Range { created: older, descending: true, keys_only: true, ..oldest(name) };
        let read = only_if(key, Target::ModRevision(written), ahead.into());
        let (header, OpResult::Txn(mut result)) =
            self.read(read, false, &self.memory.reserve()).await?
        else {
            return Err(mismatched_reply());
        };
        let Some(OpResult::Range(mut ahead)) = result.results.pop() else {
            return Err(Status::unknown("mutex: session is expired"));
        };
        Ok((header, ahead.entries.pop()))
    }

    async fn first_of(&self, range: Range) -> Result<(ResponseHeader, Option<Entry>), Status> {
        let read = self.read(range.into(), false, &self.memory.reserve()).await?;
        let (header, OpResult::Range(mut result)) = read else { return Err(mismatched_reply()) };
        Ok((header, result.entries.pop()))
    }

    async fn changes_after<const N: usize>(
        &self,
        header: ResponseHeader,
        ranges: [KeyRange; N],
    ) -> Result<Box<dyn Watches>, Status> {
        let (watches, start) =
            (self.cluster.watches(), Some(Revision(header.revision.unsigned_abs() + 1)));
        for (id, range) in (0..).zip(ranges) {
            let added = watches.add(
                WatchId(id),
                WatchOptions { range, start, prev_kv: false, progress_notify: false },
            );
            added.await?;
        }
        Ok(watches)
    }
}

impl Observer {
    async fn next(&mut self) -> Result<LeaderResponse, Status> {
        loop {
            let revision = match &mut self.changes {
                None => None,
                Some(changes) => {
                    match poll_fn(|context| changes.poll_next(context)).await.ok_or(STOPPED)? {
                        Update::Events { revision, .. } => Some(revision),
                        Update::Progress { .. } => continue,
                        Update::Compacted { .. } => return Err(COMPACTED.into()),
                    }
                }
            };
            let range = Range { revision, ..oldest(&self.name) };
            let (header, leader) = self.gateway.first_of(range.clone()).await?;
            if self.changes.is_none() {
                self.changes = Some(self.gateway.changes_after(header, [range.keys]).await?);
            }
            let Some(leader) = leader else { continue };
            let state = Some((leader.key.clone(), leader.mod_revision));
            if state != self.reported {
                self.reported = state;
                let header = Some(revision.map_or(header, |at| self.gateway.header(at)));
                return Ok(LeaderResponse { header, kv: Some(responses::key_value(leader)) });
            }
        }
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        if !self.withdraws {
            return;
        }
        // A later attempt with the same lease writes the key again, so a late withdrawal cannot take its lock away.
        let delete = only_if(&self.key, Target::ModRevision(self.written), delete(&self.key));
        let gateway = Arc::clone(&self.gateway);
        let exchange = gateway.exchange(Arc::clone(&self.caller), "Resign");
        // If this fails, the key ends with its lease.
        let counted = gateway.metrics.streams.take(self.caller.id());
        tokio::spawn(async move {
            let _awaited_by_a_stop = counted;
            gateway.run(delete, &exchange).await
        });
    }
}

/// Reads the oldest key of a lock.
fn oldest(name: &[u8]) -> Range {
    let keys = KeyRange { from: [name, b"/"].concat(), to: Some([name, &[b'/' + 1]].concat()) };
    Range { sort_by: SortBy::CreateRevision, limit: 1, ..Range::new(keys) }
}

fn only_if(key: &[u8], target: Target, op: Op) -> Op {
    let compare = Compare { keys: KeyRange::key(key.to_vec()), relation: Relation::Equal, target };
    Txn { compares: vec![compare], then: vec![op], otherwise: Vec::new() }.into()
}

fn delete(key: &[u8]) -> Op {
    Delete { keys: KeyRange::key(key.to_vec()), previous: false }.into()
}

fn no_leader_key() -> Status {
    Status::unknown(r#""leader" field must be provided"#)
}
