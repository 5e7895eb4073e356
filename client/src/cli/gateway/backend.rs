//! The cluster as the gateway needs it, implemented with [`Client`].

use conclave_client_core::watch::{Update, WatchId, WatchOptions};
use conclave_client_lib::internal::{WatchControl, WatchStream};
use conclave_client_lib::lease::Lease;
use conclave_client_lib::{Called, Client, ClientError};
use conclave_crypto::envelope::is_marked;
use conclave_etcd::{Cluster, ClusterError, MayHold, Pending, RenewedLease, Watches};
use conclave_protocol::frames::lease_timers::TimeToLive;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::HasEntries as _;
use conclave_protocol::kv::call::{Call, Entry, LeaseId, Op, OpResult, Reply, Response, Revision};
use conclave_protocol::outcome::Refusal;
use conclave_protocol::types::RequestPosition;
use parking_lot::Mutex;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::cluster_error::cluster_error;
use super::namespace::Namespace;
use super::refusals::Refusals;
use crate::cli::output::warn;

const EXAMINATION_PAUSE: Duration = Duration::from_secs(1);

/// Two clients of one home, each with its own session and connections.
#[derive(Clone)]
pub(super) struct Backend {
    pub calls: Client,
    /// For renewals, barriers and watches. A lock would be lost if its renewal had to wait behind a flood of calls.
    pub control: Client,
    pub namespace: Arc<Namespace>,
    refusals: Arc<Refusals>,
    fault: Arc<Mutex<Option<String>>>,
}

struct Stream(WatchControl, WatchStream);

impl Backend {
    pub(super) fn new(calls: Client, control: Client, namespace: Namespace) -> Self {
        Self {
            calls,
            control,
            namespace: Arc::new(namespace),
            refusals: Arc::default(),
            fault: Arc::default(),
        }
    }

    /// Keeps [`Cluster::fault`] up to date. A gateway that is not ready gets no requests, so it has to notice a repair by itself.
    pub(super) async fn examine(&self) -> Infallible {
        loop {
            let (keys, calls, renewals) = tokio::join!(
                self.calls.fault_of_keys(),
                self.calls.fault_of_writes(),
                self.control.fault_of_writes()
            );
            *self.fault.lock() = keys.or(calls).or(renewals);
            tokio::time::sleep(EXAMINATION_PAUSE).await;
        }
    }

    /// Fails a read that has envelopes while a key of the home cannot be read, and one that asks for a single key and gets an
    /// envelope. Callers would take them for values.
    async fn decrypted(&self, call: &Call, mut called: Called) -> Result<Reply, ClusterError> {
        let mut has_envelope = false;
        called.response.for_each_entry(&mut |_, value| has_envelope |= is_marked(value));
        if has_envelope && let Some(why) = self.calls.fault_of_keys().await {
            return Err(ClusterError::Failed(why));
        }
        self.open_single_keys(call, &mut called.response).await.map_err(cluster_error)?;
        Ok(reply(called))
    }

    /// Decrypts the envelopes that are left in the results of reads of one key, or fails with the reason why it cannot.
    async fn open_single_keys(
        &self,
        call: &Call,
        response: &mut Response,
    ) -> Result<(), ClientError> {
        let (Call::Op(op), Response::Op(result)) = (call, response) else { return Ok(()) };
        for entry in single_envelopes(op, result) {
            if let Some(opening) = Box::pin(self.calls.open(&entry.key, &entry.value)).await? {
                entry.value = opening.value;
            }
        }
        Ok(())
    }

    /// Has both clients refuse all calls once one of them has noticed that the ledger went back.
    ///
    /// The gateway does not exit then. Once it was started again, etcd's clients would resume their watches at revisions
    /// of the lost history, and skip events. A refusal ends those watches.
    pub(super) async fn guard(&self) -> Infallible {
        let (why, other) = tokio::select! {
            why = self.calls.halted() => (why, &self.control),
            why = self.control.halted() => (why, &self.calls),
        };
        other.halt(why.clone()).await;
        warn(&format!("the gateway refuses all requests: {why}"));
        std::future::pending().await
    }
}

impl Cluster for Backend {
    fn call(&self, call: Call) -> Pending<'_, Reply> {
        Box::pin(async { Ok(self.call_with_position(call).await?.0) })
    }

    fn call_with_position(&self, call: Call) -> Pending<'_, (Reply, Option<RequestPosition>)> {
        Box::pin(async move {
            if let Some(mistake) =
                self.namespace.mistake(&self.control).await.map_err(cluster_error)?
            {
                return Err(ClusterError::Refused(Refusal::Malformed(mistake).into()));
            }
            let called = self.calls.call(&call).await;
            let called =
                called.inspect_err(|it| self.refusals.note_sealed(it)).map_err(cluster_error);
            if let Err(error) = &called {
                Box::pin(self.refusals.explain(&self.calls, &call, error)).await;
            }
            let mut called = called?;
            let position = called.position();
            self.open_single_keys(&call, &mut called.response).await.map_err(|error| {
                // A refusal would tell the caller that nothing was written.
                ClusterError::Failed(format!(
                    "the transaction was executed, but its read failed: {error}"
                ))
            })?;
            Ok((reply(called), position))
        })
    }

    fn read<'a>(&'a self, call: Call, may_hold: MayHold<'a>) -> Pending<'a, Reply> {
        Box::pin(async move {
            self.decrypted(
                &call,
                self.calls.query_within(&call, may_hold).await.map_err(cluster_error)?,
            )
            .await
        })
    }

    fn read_stale<'a>(&'a self, call: Call, may_hold: MayHold<'a>) -> Pending<'a, Reply> {
        let client = self.calls.clone().with_consistency(Consistency::Stale);
        Box::pin(async move {
            self.decrypted(
                &call,
                client.query_within(&call, may_hold).await.map_err(cluster_error)?,
            )
            .await
        })
    }

    fn barrier(&self) -> Pending<'_, Revision> {
        Box::pin(async move { Ok(self.control.barrier().await.map_err(cluster_error)?.revision) })
    }

    fn renew(&self, lease: LeaseId) -> Pending<'_, Option<RenewedLease>> {
        Box::pin(async move {
            let renewed = self.control.renew_lease(lease).await.map_err(cluster_error)?;
            Ok(renewed.map(|lease @ Lease { ttl, revision, .. }| RenewedLease {
                ttl,
                valid_until: std::time::Instant::now() + lease.remaining(),
                revision,
            }))
        })
    }

    fn time_to_live(&self, lease: LeaseId, with_keys: bool) -> Pending<'_, Option<TimeToLive>> {
        Box::pin(
            async move { self.calls.time_to_live(lease, with_keys).await.map_err(cluster_error) },
        )
    }

    fn leases(&self) -> Pending<'_, (Vec<LeaseId>, Revision)> {
        Box::pin(async move { self.calls.leases().await.map_err(cluster_error) })
    }

    fn watches(&self) -> Box<dyn Watches> {
        let (control, stream) = self.control.watch_stream();
        Box::new(Stream(control, stream))
    }

    fn fault(&self) -> Option<String> {
        self.fault.lock().clone()
    }

    fn request_bytes_max(&self) -> usize {
        self.calls.limits().request_bytes_max as usize
    }
}

impl Watches for Stream {
    fn add(&self, id: WatchId, options: WatchOptions) -> Pending<'static, Revision> {
        let control = self.0.clone();
        Box::pin(async move { control.add(id, options).await.map_err(cluster_error) })
    }

    fn cancel(&self, id: WatchId) {
        self.0.cancel(id);
    }

    fn request_progress(&self) -> Pending<'static, ()> {
        let control = self.0.clone();
        Box::pin(async move { control.request_progress().await.map_err(cluster_error) })
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Update>> {
        self.1.poll_next(context)
    }
}

/// The entries with envelopes that an operation has read as single keys, also within transactions.
fn single_envelopes<'a>(op: &Op, result: &'a mut OpResult) -> Vec<&'a mut Entry> {
    match (op, result) {
        (Op::Range(range), OpResult::Range(read)) => {
            let single = read.entries.first_mut().filter(|_| range.keys.single().is_some());
            Vec::from_iter(single.filter(|it| is_marked(&it.value)))
        }
        (Op::Txn(txn), OpResult::Txn(ran)) => {
            let branch = if ran.succeeded { &txn.then } else { &txn.otherwise };
            let pairs = branch.iter().zip(&mut ran.results);
            pairs.flat_map(|(op, result)| single_envelopes(op, result)).collect()
        }
        _ => Vec::new(),
    }
}

fn reply(Called { revision, response, .. }: Called) -> Reply {
    Reply { revision, response }
}
