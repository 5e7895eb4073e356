//! The service `Watch`.
//!
//! A stream has no task of its own. The connection asks it for a response when the client has capacity for one, and only
//! then does it take an update or a request. So the gateway holds one revision for a client that does not read, and the
//! rest is bounded by [`Watches`].

#[cfg(test)]
mod tests;

use conclave_client_core::watch::{Update, WatchId, WatchOptions};
use conclave_http::Permit;
use conclave_protocol::kv::call::{self, Revision};
use futures_util::future::FutureExt as _;
use futures_util::stream::{self, Fuse, StreamExt as _};
use prost::Message as _;
use std::collections::{HashMap, VecDeque};
use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

use crate::caller::CallerId;
use crate::cluster::{ClusterError, Pending, Watches};
use crate::gateway::Gateway;
use crate::grpc::Messages;
use crate::kv::requests::key_range;
use crate::kv::responses::key_value;
use crate::messages::watch::{
    Event, EventKind, Filter, Request, WatchCreateRequest, WatchRequest, WatchResponse,
};
use crate::status::{COMPACTED, NO_LEADER, STOPPED, TOO_MANY_REQUESTS};

/// The id in a response that speaks for no single watch.
const NO_WATCH: i64 = -1;

/// The most bytes of events in a fragment that has several; etcd's default limit on requests.
const FRAGMENT_BYTES_MAX: usize = 3 << 19;

/// How often a stream that requires a leader checks that the cluster replies.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The state of one gRPC stream.
struct Session {
    gateway: Arc<Gateway>,
    caller: CallerId,
    requests: Fuse<Messages<WatchRequest>>,
    source: Box<dyn Watches>,
    watches: HashMap<WatchId, Watch>,
    /// The watches by the ids that the client knows. It may reuse those, while old updates are still in the queue.
    by_client_id: HashMap<i64, WatchId>,
    next_id: WatchId,
    next_client_id: i64,
    /// The watch that is being created. No request is read meanwhile, so responses keep the order of the requests.
    creating: Option<Pending<'static, Revision>>,
    requesting_progress: Option<Pending<'static, ()>>,
    /// Whether the client asked again meanwhile; the request in flight may be too old for that.
    wants_progress: bool,
    checking_leader: Option<Pending<'static, ()>>,
    outbox: VecDeque<WatchResponse>,
}

struct Watch {
    client_id: i64,
    no_put: bool,
    no_delete: bool,
    prev_kv: bool,
    fragment: bool,
    _permit: Permit<CallerId>,
}

impl Gateway {
    /// Serves a stream of watches. If it requires a leader, it ends when the cluster stops replying, so that the client
    /// can tell an outage from silence.
    pub(crate) fn watch(
        self: Arc<Self>,
        requests: Messages<WatchRequest>,
        caller: CallerId,
        requires_leader: bool,
    ) -> Messages<WatchResponse> {
        let session = Session {
            requests: requests.fuse(),
            source: self.cluster.watches(),
            watches: HashMap::new(),
            by_client_id: HashMap::new(),
            next_id: WatchId(0),
            next_client_id: 0,
            creating: None,
            requesting_progress: None,
            wants_progress: false,
            checking_leader: requires_leader.then(|| until_unreachable(Arc::clone(&self)).boxed()),
            outbox: VecDeque::new(),
            gateway: self,
            caller,
        };
        let responses = stream::try_unfold(Box::new(session), |mut session| async move {
            session.next().await.map(|response| Some((response, session)))
        });
        responses.boxed()
    }
}

impl Session {
    /// Waits for the next response. Watches go on after the client has sent its last request.
    async fn next(&mut self) -> Result<WatchResponse, Status> {
        loop {
            if let Some(response) = self.outbox.pop_front() {
                return Ok(response);
            }
            if self.requesting_progress.is_none() && std::mem::take(&mut self.wants_progress) {
                self.requesting_progress = Some(self.source.request_progress());
            }
            let reads_requests = self.creating.is_none() && !self.requests.is_done();
            tokio::select! {
                created = finished(&mut self.creating) => self.on_created(created)?,
                // A request for progress may go unanswered, as in etcd. Clients ask again.
                _ = finished(&mut self.requesting_progress) => {}
                _ = finished(&mut self.checking_leader) => return Err(NO_LEADER.into()),
                request = self.requests.next(), if reads_requests => {
                    match request.transpose()?.and_then(|request| request.request) {
                        Some(Request::Create(request)) => self.on_create(request),
                        Some(Request::Cancel(request)) => self.on_cancel(request.watch_id),
                        Some(Request::Progress(_)) => self.wants_progress = true,
                        None => {}
                    }
                }
                update = poll_fn(|context| self.source.poll_next(context)) => {
                    let update = update.ok_or(STOPPED)?;
                    // The client must learn a watch's id before anything else of it.
                    if self.creating.is_some() && is_of_watch(&update, self.next_id) {
                        let created = finished(&mut self.creating).await;
                        self.on_created(created)?;
                    }
                    self.on_update(update);
                }
            }
        }
    }

    fn on_create(&mut self, request: WatchCreateRequest) {
        if let Err(reason) = self.create(request) {
            self.refuse(reason);
        }
    }

    /// Begins to create the watch `next_id`, or returns etcd's reason for refusing it.
    fn create(&mut self, request: WatchCreateRequest) -> Result<(), String> {
        let text = |status: Status| status.message().to_owned();
        let start = u64::try_from(request.start_revision).map_err(|_| text(COMPACTED.into()))?;
        // To etcd an empty key means the least one.
        let key = if request.key.is_empty() { vec![0] } else { request.key };
        let range = key_range(key, request.range_end);
        if range.is_empty() {
            return Err("mvcc: watcher range is empty".to_owned());
        }
        let permit = self.gateway.metrics.watches.take(self.caller.clone());
        let permit = permit.ok_or_else(|| text(TOO_MANY_REQUESTS.into()))?;
        let client_id = match request.watch_id {
            0 => self.unused_client_id(),
            id if id == NO_WATCH || self.by_client_id.contains_key(&id) => {
                return Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned());
            }
            id => id,
        };
        let watch = Watch {
            client_id,
            no_put: request.filters.contains(&(Filter::NoPut as i32)),
            no_delete: request.filters.contains(&(Filter::NoDelete as i32)),
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            _permit: permit,
        };
        self.watches.insert(self.next_id, watch);
        self.by_client_id.insert(client_id, self.next_id);
        let options = WatchOptions {
            range,
            start: (start > 0).then_some(Revision(start)),
            prev_kv: request.prev_kv,
            progress_notify: request.progress_notify,
        };
        self.creating = Some(self.source.add(self.next_id, options));
        Ok(())
    }

    fn unused_client_id(&mut self) -> i64 {
        while self.by_client_id.contains_key(&self.next_client_id) {
            self.next_client_id += 1;
        }
        self.next_client_id += 1;
        self.next_client_id - 1
    }

    /// Without a reply from the cluster the stream fails, upon which clients open another and resume their watches.
    fn on_created(&mut self, created: Result<Revision, ClusterError>) -> Result<(), Status> {
        let id = self.next_id;
        self.next_id.0 += 1;
        match created {
            Ok(revision) => {
                let response = self.response(self.watches[&id].client_id, revision);
                self.outbox.push_back(WatchResponse { created: true, ..response });
            }
            Err(error @ ClusterError::NoReply(_)) => return Err(error.into()),
            Err(error) => {
                self.remove(id);
                self.refuse(Status::from(error).message().to_owned());
            }
        }
        Ok(())
    }

    fn refuse(&mut self, cancel_reason: String) {
        let response = self.cancellation(NO_WATCH);
        self.outbox.push_back(WatchResponse { created: true, cancel_reason, ..response });
    }

    fn on_cancel(&mut self, client_id: i64) {
        if let Some(&id) = self.by_client_id.get(&client_id) {
            self.source.cancel(id);
            self.remove(id);
            self.outbox.push_back(self.cancellation(client_id));
        }
    }

    /// Updates of a watch that was cancelled are dropped.
    fn on_update(&mut self, update: Update) {
        match update {
            Update::Events { watch, revision, events } => {
                let Some(watch) = self.watches.get(&watch) else { return };
                let events = events.into_iter().filter(|event| watch.selects(event));
                let events = events.map(|event| watch.event(event)).collect();
                let response = WatchResponse { events, ..self.response(watch.client_id, revision) };
                if watch.fragment {
                    self.outbox.extend(fragments(response));
                } else if !response.events.is_empty() {
                    self.outbox.push_back(response);
                }
            }
            Update::Progress { watch: Some(watch), revision } => {
                let Some(watch) = self.watches.get(&watch) else { return };
                self.outbox.push_back(self.response(watch.client_id, revision));
            }
            Update::Progress { watch: None, revision } => {
                self.outbox.push_back(self.response(NO_WATCH, revision));
            }
            Update::Compacted { watch, compact_revision } => {
                let Some(watch) = self.remove(watch) else { return };
                let compact_revision = compact_revision.0.cast_signed();
                let response = self.cancellation(watch.client_id);
                self.outbox.push_back(WatchResponse { compact_revision, ..response });
            }
        }
    }

    fn remove(&mut self, id: WatchId) -> Option<Watch> {
        let watch = self.watches.remove(&id)?;
        self.by_client_id.remove(&watch.client_id);
        Some(watch)
    }

    /// Clients resume after the revision in the header, so it is the watch's own and never a later one of the store.
    fn response(&self, watch_id: i64, revision: Revision) -> WatchResponse {
        WatchResponse {
            header: Some(self.gateway.header(revision)),
            watch_id,
            ..Default::default()
        }
    }

    fn cancellation(&self, watch_id: i64) -> WatchResponse {
        let header = Some(self.gateway.latest_header());
        WatchResponse { header, watch_id, canceled: true, ..Default::default() }
    }
}

impl Watch {
    fn selects(&self, event: &call::Event) -> bool {
        match event.kind {
            call::EventKind::Put => !self.no_put,
            call::EventKind::Delete => !self.no_delete,
        }
    }

    fn event(&self, event: Arc<call::Event>) -> Event {
        let kind = match event.kind {
            call::EventKind::Put => EventKind::Put,
            call::EventKind::Delete => EventKind::Delete,
        };
        // Other watches may share the event, and may have asked for the previous entry.
        let (entry, previous) = match Arc::try_unwrap(event) {
            Ok(event) => (event.entry, event.previous.filter(|_| self.prev_kv)),
            Err(event) => {
                (event.entry.clone(), event.previous.as_ref().filter(|_| self.prev_kv).cloned())
            }
        };
        Event { kind: kind as i32, kv: Some(key_value(entry)), prev_kv: previous.map(key_value) }
    }
}

fn is_of_watch(update: &Update, id: WatchId) -> bool {
    match update {
        Update::Events { watch, .. } | Update::Compacted { watch, .. } => *watch == id,
        Update::Progress { watch, .. } => *watch == Some(id),
    }
}

/// Spreads the events of a response over as many as their size needs. All but the last are marked as fragments.
fn fragments(mut response: WatchResponse) -> Vec<WatchResponse> {
    let mut fragments: Vec<WatchResponse> = Vec::new();
    let mut bytes = 0;
    for event in std::mem::take(&mut response.events) {
        bytes += event.encoded_len();
        match fragments.last_mut() {
            Some(last) if bytes <= FRAGMENT_BYTES_MAX => last.events.push(event),
            last => {
                last.into_iter().for_each(|last| last.fragment = true);
                bytes = event.encoded_len();
                fragments.push(WatchResponse { events: vec![event], ..response.clone() });
            }
        }
    }
    fragments
}

/// Returns once the cluster has failed to reply.
async fn until_unreachable(gateway: Arc<Gateway>) -> Result<(), ClusterError> {
    loop {
        tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
        if let Err(error @ ClusterError::NoReply(_)) = gateway.cluster.barrier().await {
            return Err(error);
        }
    }
}

/// Awaits the future in a slot and empties it; never returns if the slot is empty. It is safe to cancel.
async fn finished<T>(slot: &mut Option<Pending<'static, T>>) -> Result<T, ClusterError> {
    let Some(future) = slot else { return pending().await };
    let result = future.await;
    *slot = None;
    result
}
