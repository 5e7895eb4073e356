//! Hands the calls of the library to the core, and turns their outcomes into results and errors.

use conclave_client_core::client_core::{CallTime, Callers, Failure, Proven, RequestToOrder};
use conclave_client_core::page_reader::{Freshness, Paged};
use conclave_client_core::quorum_reader::Agreed;
use conclave_protocol::frames::page_wire::PageQuery;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::call::CallError;
use conclave_protocol::outcome::State;
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::Driver;
use crate::call_failure::CallFailure;
use crate::error::ClientError;

/// The library's callers, each of which waits on a channel. One that gave up has dropped its end, so a failed send is no
/// error.
pub(super) struct Channels;

impl Callers for Channels {
    type Order = OrderCaller;
    type Read = ReadCaller;
    type Page = PageRead;

    fn has_left(caller: &OrderCaller) -> bool {
        caller.reply.is_closed()
    }
}

/// The caller of a request that is ordered.
#[derive(Debug)]
pub(crate) struct OrderCaller {
    /// Whether the request can write. Only then is its outcome unknown if no reply comes.
    pub(crate) writes: bool,
    pub(crate) called: Instant,
    pub(crate) deadline: Instant,
    pub(crate) reply: oneshot::Sender<Result<Proven, ClientError>>,
}

/// One read, with the channel to the caller that waits for it.
#[derive(Debug)]
pub(crate) struct ReadCall {
    pub(crate) consistency: Consistency,
    pub(crate) operations: Vec<u8>,
    pub(crate) called: Instant,
    pub(crate) deadline: Instant,
    /// Gets `None` if the read has to be ordered: no quorum agrees, or this client cannot connect to the leader.
    pub(crate) reply: oneshot::Sender<Result<Option<State>, ClientError>>,
}

/// The caller of a [`ReadCall`].
pub(super) struct ReadCaller {
    consistency: Consistency,
    called: Instant,
    reply: oneshot::Sender<Result<Option<State>, ClientError>>,
}

/// The read of one page, with the channel to the caller that waits for it.
#[derive(Debug)]
pub(crate) struct PageRead {
    pub(crate) query: PageQuery,
    pub(crate) freshness: Freshness,
    pub(crate) called: Instant,
    pub(crate) deadline: Instant,
    /// Gets `None` if a barrier has to be ordered.
    pub(crate) reply: oneshot::Sender<Result<Option<Paged>, CallFailure>>,
    pub(crate) _permit: OwnedSemaphorePermit,
}

impl Driver {
    pub(super) fn order(&mut self, order: RequestToOrder, caller: OrderCaller, now_ms: u64) {
        if self.observes {
            let text = "an observer only serves stale reads; send this request to the voters";
            let _ = caller.reply.send(Err(ClientError::Invalid(text.to_owned())));
        } else {
            let time = self.call_time(caller.called, caller.deadline);
            self.core.order(caller, order, time, now_ms);
        }
    }

    pub(super) fn read(&mut self, read: ReadCall, now_ms: u64) {
        let ReadCall { consistency, operations, called, deadline, reply } = read;
        let (caller, time) =
            (ReadCaller { consistency, called, reply }, self.call_time(called, deadline));
        self.core.read(Some(caller), operations, consistency, time, now_ms);
    }

    pub(super) fn read_page(&mut self, read: PageRead) {
        let (query, freshness) = (read.query.clone(), read.freshness);
        let time = self.call_time(read.called, read.deadline);
        self.core.read_page(read, query, freshness, time);
    }

    pub(super) fn on_ordered(&mut self, caller: OrderCaller, result: Result<Box<Proven>, Failure>) {
        if let Ok(proven) = &result {
            let proof = &proven.completion.proof;
            if proof.request.key().number.is_salted() {
                self.proven.inherited(proof.block.header.height);
            } else {
                self.proven.ordered(proof.block.header.height);
            }
        }
        let result = match self.unless_went_back(result) {
            Ok(proven) => Ok(*proven),
            Err(Failure::TimedOut { was_sent: false }) if self.files.is_crowded() => {
                Err(ClientError::HomeBusy(self.sessions_max()))
            }
            Err(failure) => Err(self.error(failure, caller.called, caller.writes)),
        };
        let _ = caller.reply.send(result);
    }

    pub(super) fn on_read(&mut self, caller: ReadCaller, result: Result<Option<Agreed>, Failure>) {
        if let Ok(Some(Agreed { state, ceiling })) = &result
            && caller.consistency != Consistency::Stale
            && !self.observes
        {
            if self.faults.replicas_may_lie() {
                self.proven.quorum_read(state.height, *ceiling);
            } else {
                self.proven.read(state.height);
            }
        }
        let result = self.unless_went_back(result);
        let result = result.map_err(|failure| self.error(failure, caller.called, false));
        let _ = caller.reply.send(result.map(|agreed| agreed.map(|it| it.state)));
    }

    pub(super) fn on_page(
        &mut self,
        read: PageRead,
        result: Result<Option<Result<Paged, CallError>>, Failure>,
    ) {
        if let (Freshness::Linearizable, Ok(Some(Ok(paged)))) = (read.freshness, &result) {
            self.proven.read(paged.tip.height);
        }
        let _ = read.reply.send(match self.unless_went_back(result) {
            Ok(outcome) => outcome.transpose().map_err(CallFailure::from),
            Err(failure) => Err(self.error(failure, read.called, false).into()),
        });
    }

    /// Withholds a result from a ledger that went back, which this very result may have shown.
    fn unless_went_back<T>(&mut self, result: Result<T, Failure>) -> Result<T, Failure> {
        self.halt_after_loss();
        if self.halted.is_some() && result.is_ok() {
            return Err(Failure::Aborted { was_sent: true });
        }
        result
    }

    /// Milliseconds are rounded down, and a call must not end before its deadline.
    fn call_time(&self, called: Instant, deadline: Instant) -> CallTime {
        CallTime { called_ms: self.ms_at(called), deadline_ms: self.ms_at(deadline) + 1 }
    }

    fn error(&self, failure: Failure, called: Instant, writes: bool) -> ClientError {
        match failure {
            Failure::TimedOut { was_sent } => self.unreachable(called, was_sent && writes),
            Failure::Aborted { was_sent } => self.why_aborted(was_sent && writes),
            Failure::NotSent => ClientError::NotSent,
            Failure::TooLarge { bytes, limit } => ClientError::Invalid(format!(
                "the request has {bytes} bytes; at most {limit} are allowed"
            )),
            Failure::SessionClosed(_) => ClientError::SessionClosed,
            Failure::Refused(refusal) => ClientError::Refused(refusal),
            Failure::Signing(error) => error.into(),
            Failure::NotReadOnly => ClientError::unreadable("a read that changes something"),
        }
    }

    fn why_aborted(&self, is_unknown: bool) -> ClientError {
        let error = match (&self.halted, &self.rejection) {
            (Some(why), _) => why.clone().into(),
            (None, Some(rejection)) => rejection.error(),
            (None, None) if is_unknown => {
                return ClientError::Answer(
                    "the client was closed before the reply arrived; the request may have taken effect or may still"
                        .to_owned(),
                );
            }
            (None, None) => ClientError::Stopped,
        };
        if is_unknown { error.in_flight() } else { error }
    }
}
