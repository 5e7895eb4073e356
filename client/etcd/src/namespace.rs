//! Puts all keys of etcd's clients under one prefix, as the `--namespace` of etcd's proxy does. Clients never see the prefix, so
//! a program with fixed keys can run under that of its organization.

use conclave_client_core::watch::{Update, WatchId, WatchOptions};
use conclave_protocol::frames::lease_timers::TimeToLive;
use conclave_protocol::kv::call::{
    Call, Entry, KeyRange, LeaseId, Op, OpResult, Reply, Response, Revision,
};
use conclave_protocol::kv::prefix_end;
use conclave_protocol::types::RequestPosition;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use crate::cluster::{Cluster, MayHold, Pending, RenewedLease, Watches};

/// A cluster, or a stream of its watches, of which only the keys under a prefix are visible.
pub(crate) struct Namespaced<T: ?Sized> {
    prefix: Prefix,
    inner: Box<T>,
}

#[derive(Clone)]
struct Prefix(Arc<[u8]>);

/// Returns the cluster itself if the prefix is empty.
pub(crate) fn under(prefix: &[u8], inner: Box<dyn Cluster>) -> Box<dyn Cluster> {
    if prefix.is_empty() {
        inner
    } else {
        Box::new(Namespaced { prefix: Prefix(prefix.into()), inner })
    }
}

impl Prefix {
    fn add(&self, key: &mut Vec<u8>) {
        key.splice(..0, self.0.iter().copied());
    }

    fn add_to_range(&self, KeyRange { from, to }: &mut KeyRange) {
        self.add(from);
        match to {
            Some(to) => self.add(to),
            None => *to = prefix_end(&self.0),
        }
    }

    fn add_to_op(&self, op: &mut Op) {
        match op {
            Op::Range(range) => self.add_to_range(&mut range.keys),
            Op::Put(put) => self.add(&mut put.key),
            Op::Delete(delete) => self.add_to_range(&mut delete.keys),
            Op::Txn(txn) => {
                txn.compares.iter_mut().for_each(|compare| self.add_to_range(&mut compare.keys));
                txn.then.iter_mut().chain(&mut txn.otherwise).for_each(|op| self.add_to_op(op));
            }
        }
    }

    fn call(&self, mut call: Call) -> Call {
        if let Call::Op(op) = &mut call {
            self.add_to_op(op);
        }
        call
    }

    /// Returns whether the key had the prefix.
    fn strip(&self, key: &mut Vec<u8>) -> bool {
        key.starts_with(&self.0).then(|| key.drain(..self.0.len())).is_some()
    }

    fn strip_entries<'a>(&self, entries: impl IntoIterator<Item = &'a mut Entry>) {
        for entry in entries {
            self.strip(&mut entry.key);
        }
    }

    fn strip_result(&self, result: &mut OpResult) {
        match result {
            OpResult::Range(range) => self.strip_entries(&mut range.entries),
            OpResult::Put(put) => self.strip_entries(&mut put.previous),
            OpResult::Delete(delete) => self.strip_entries(&mut delete.previous),
            OpResult::Txn(txn) => txn.results.iter_mut().for_each(|it| self.strip_result(it)),
        }
    }

    fn reply(&self, mut reply: Reply) -> Reply {
        if let Response::Op(result) = &mut reply.response {
            self.strip_result(result);
        }
        reply
    }
}

impl Cluster for Namespaced<dyn Cluster> {
    fn call(&self, call: Call) -> Pending<'_, Reply> {
        Box::pin(async { Ok(self.call_with_position(call).await?.0) })
    }

    fn call_with_position(&self, call: Call) -> Pending<'_, (Reply, Option<RequestPosition>)> {
        let called = self.inner.call_with_position(self.prefix.call(call));
        Box::pin(async {
            called.await.map(|(reply, position)| (self.prefix.reply(reply), position))
        })
    }

    fn read<'a>(&'a self, call: Call, may_hold: MayHold<'a>) -> Pending<'a, Reply> {
        let read = self.inner.read(self.prefix.call(call), may_hold);
        Box::pin(async { Ok(self.prefix.reply(read.await?)) })
    }

    fn read_stale<'a>(&'a self, call: Call, may_hold: MayHold<'a>) -> Pending<'a, Reply> {
        let read = self.inner.read_stale(self.prefix.call(call), may_hold);
        Box::pin(async { Ok(self.prefix.reply(read.await?)) })
    }

    fn fault(&self) -> Option<String> {
        self.inner.fault()
    }

    fn barrier(&self) -> Pending<'_, Revision> {
        self.inner.barrier()
    }

    fn renew(&self, lease: LeaseId) -> Pending<'_, Option<RenewedLease>> {
        self.inner.renew(lease)
    }

    fn time_to_live(&self, lease: LeaseId, with_keys: bool) -> Pending<'_, Option<TimeToLive>> {
        Box::pin(async move {
            let mut found = self.inner.time_to_live(lease, with_keys).await?;
            if let Some(lease) = &mut found {
                lease.keys.retain_mut(|key| self.prefix.strip(key));
            }
            Ok(found)
        })
    }

    fn leases(&self) -> Pending<'_, (Vec<LeaseId>, Revision)> {
        self.inner.leases()
    }

    fn watches(&self) -> Box<dyn Watches> {
        Box::new(Namespaced { prefix: self.prefix.clone(), inner: self.inner.watches() })
    }

    fn request_bytes_max(&self) -> usize {
        self.inner.request_bytes_max()
    }
}

impl Watches for Namespaced<dyn Watches> {
    fn add(&self, id: WatchId, mut options: WatchOptions) -> Pending<'static, Revision> {
        self.prefix.add_to_range(&mut options.range);
        self.inner.add(id, options)
    }

    fn cancel(&self, id: WatchId) {
        self.inner.cancel(id);
    }

    fn request_progress(&self) -> Pending<'static, ()> {
        self.inner.request_progress()
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Update>> {
        let mut update = ready!(self.inner.poll_next(context));
        if let Some(Update::Events { events, .. }) = &mut update {
            for event in events.iter_mut().map(Arc::make_mut) {
                self.prefix.strip_entries(event.previous.iter_mut().chain([&mut event.entry]));
            }
        }
        Poll::Ready(update)
    }
}
