//! The state of one request, and the one way by which it writes.

use conclave_protocol::kv::call::{Call, LeaseCall, LeaseResponse, Op, OpResult, Reply, Response};
use conclave_protocol::types::RequestPosition;
use std::sync::{Arc, OnceLock};
use tonic::{Code, Status};

use crate::caller::Caller;
use crate::gateway::Gateway;
use crate::log::{WriteLine, WriteOutcome};
use crate::memory::Reservation;

/// The bytes of a key that the log of writes shows.
const KEY_SHOWN_MAX: usize = 256;

/// A request that is being served.
pub(crate) struct Exchange {
    pub caller: Arc<Caller>,
    /// The method's name in the metrics and the log.
    pub method: &'static str,
    pub memory: Reservation,
    /// The position of its first write in the ledger.
    pub position: OnceLock<RequestPosition>,
}

impl Gateway {
    pub(crate) fn exchange(&self, caller: Arc<Caller>, method: &'static str) -> Exchange {
        Exchange { caller, method, memory: self.memory.reserve(), position: OnceLock::new() }
    }

    /// Orders a call, and logs it.
    pub(crate) async fn write(&self, call: Call, exchange: &Exchange) -> Result<Reply, Status> {
        let mut line = self.write_line(exchange, || subject(&call, None));
        let logged = line.as_ref().map(|_| call.clone());
        let written = self.cluster.call_with_position(call).await.map_err(Status::from);
        if let Some((line, call)) = line.as_mut().zip(logged) {
            line.subject = subject(&call, written.as_ref().ok().map(|(reply, _)| &reply.response));
            line.outcome = match &written {
                Ok((_, position)) => WriteOutcome::Done(*position),
                Err(status) if status.code() == Code::Unavailable => WriteOutcome::Unknown,
                Err(_) => WriteOutcome::Refused,
            };
        }
        let (reply, position) = written?;
        if let Some(position) = position {
            exchange.position.get_or_init(|| position);
        }
        Ok(reply)
    }

    /// Begins the line of a write, if writes are logged.
    pub(crate) fn write_line<'a>(
        &self,
        exchange: &'a Exchange,
        subject: impl FnOnce() -> String,
    ) -> Option<WriteLine<'a>> {
        let (caller, method) = (&*exchange.caller, exchange.method);
        self.options.logs_writes.then(|| WriteLine {
            caller,
            method,
            subject: subject(),
            outcome: WriteOutcome::Unknown,
        })
    }
}

fn subject(call: &Call, response: Option<&Response>) -> String {
    if let Some(Response::Lease(LeaseResponse::Granted { lease, .. })) = response {
        return format!("{:016x}", lease.0);
    }
    match call {
        Call::Op(op) => {
            let result =
                if let Some(Response::Op(result)) = response { Some(result) } else { None };
            let key = first_written(op, result).unwrap_or_default();
            String::from_utf8_lossy(&key[..key.len().min(KEY_SHOWN_MAX)]).into_owned()
        }
        Call::Compact(revision) => revision.0.to_string(),
        Call::Lease(LeaseCall::Revoke(lease)) => format!("{:016x}", lease.0),
        Call::Lease(_) | Call::Barrier => String::new(),
    }
}

/// The first key that it wrote, or without its result the first that it may write.
fn first_written<'a>(op: &'a Op, result: Option<&OpResult>) -> Option<&'a [u8]> {
    match op {
        Op::Range(_) => None,
        Op::Put(put) => Some(&put.key),
        Op::Delete(delete) => Some(&delete.keys.from),
        Op::Txn(txn) => {
            if let Some(OpResult::Txn(result)) = result {
                let branch = if result.succeeded { &txn.then } else { &txn.otherwise };
                branch
                    .iter()
                    .zip(&result.results)
                    .find_map(|(op, result)| first_written(op, Some(result)))
            } else {
                txn.then.iter().chain(&txn.otherwise).find_map(|op| first_written(op, None))
            }
        }
    }
}
