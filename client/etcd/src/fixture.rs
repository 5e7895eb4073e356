//! A cluster for tests, which follows a script and records what it is asked.

use conclave_client_core::watch::{Update, WatchId, WatchOptions};
use conclave_protocol::frames::lease_timers::TimeToLive;
use conclave_protocol::kv::call::{Call, CallError, LeaseId, Reply, Revision};
use conclave_system::users::ROOT;
use futures_util::future::FutureExt as _;
use std::collections::VecDeque;
use std::future::{poll_fn, ready};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};

use crate::caller::Caller;
use crate::cluster::{Cluster, ClusterError, MayHold, Pending, RenewedLease, Watches};
use crate::gateway::{Gateway, Identity, Options};

/// It wakes nobody: tests of watches poll by hand after each step.
#[derive(Clone, Default)]
pub(crate) struct Script(Arc<Mutex<Steps>>);

#[derive(Default)]
pub(crate) struct Steps {
    pub calls: Vec<Call>,
    pub replies: VecDeque<Result<Reply, ClusterError>>,
    /// The bytes that each read holds.
    pub read_bytes: usize,
    pub renewals: VecDeque<Option<RenewedLease>>,
    pub added: Vec<WatchOptions>,
    /// The results of adding watches. While there is none, adding waits.
    pub created: VecDeque<Result<Revision, ClusterError>>,
    pub cancelled: Vec<WatchId>,
    pub progress_requests: usize,
    pub updates: VecDeque<Update>,
}

pub(crate) fn gateway(script: &Script) -> Arc<Gateway> {
    let identity = Identity { cluster_id: 1, member_id: 2, client_url: String::new() };
    Arc::new(Gateway::new(Box::new(script.clone()), identity, Options::default()))
}

pub(crate) fn local() -> Arc<Caller> {
    Arc::new(Caller::Loopback { from: ([127, 0, 0, 1], 1).into(), uid: Some(ROOT) })
}

impl Script {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Steps> {
        self.0.lock().unwrap()
    }
}

impl Cluster for Script {
    fn call(&self, call: Call) -> Pending<'_, Reply> {
        self.lock().calls.push(call);
        ready(self.lock().replies.pop_front().unwrap()).boxed()
    }

    fn read<'a>(&'a self, call: Call, may_hold: MayHold<'a>) -> Pending<'a, Reply> {
        if !may_hold(self.lock().read_bytes) {
            return ready(Err(ClusterError::Refused(CallError::TooMuchWork))).boxed();
        }
        self.call(call)
    }

    fn barrier(&self) -> Pending<'_, Revision> {
        ready(Ok(Revision(1))).boxed()
    }

    fn renew(&self, _: LeaseId) -> Pending<'_, Option<RenewedLease>> {
        ready(Ok(self.lock().renewals.pop_front().unwrap())).boxed()
    }

    fn time_to_live(&self, _: LeaseId, _: bool) -> Pending<'_, Option<TimeToLive>> {
        ready(Ok(None)).boxed()
    }

    fn leases(&self) -> Pending<'_, (Vec<LeaseId>, Revision)> {
        ready(Ok((Vec::new(), Revision(1)))).boxed()
    }

    fn watches(&self) -> Box<dyn Watches> {
        Box::new(self.clone())
    }

    fn request_bytes_max(&self) -> usize {
        1 << 20
    }
}

impl Watches for Script {
    fn add(&self, _: WatchId, options: WatchOptions) -> Pending<'static, Revision> {
        self.lock().added.push(options);
        let script = self.clone();
        poll_fn(move |_| script.lock().created.pop_front().map_or(Poll::Pending, Poll::Ready))
            .boxed()
    }

    fn cancel(&self, id: WatchId) {
        self.lock().cancelled.push(id);
    }

    fn request_progress(&self) -> Pending<'static, ()> {
        self.lock().progress_requests += 1;
        ready(Ok(())).boxed()
    }

    fn poll_next(&mut self, _: &mut Context<'_>) -> Poll<Option<Update>> {
        self.lock().updates.pop_front().map_or(Poll::Pending, |update| Poll::Ready(Some(update)))
    }
}
