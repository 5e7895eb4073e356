//! Gathers a client's renewals into few calls.
//!
//! Every renewal has to be ordered, and stays in the ledger. In a shared call it takes 8 bytes instead of a signed
//! request. A renewal leaves at once, unless another call left within the last 100 ms.

use conclave_client_core::client_core::RequestToOrder;
use conclave_config::ConfigError;
use conclave_crypto::KeyError;
use conclave_protocol::kv::call::{
    Call, LeaseCall, LeaseId, LeaseResponse, Renewal, Response, Revision,
};
use conclave_protocol::kv::limits::RENEWALS_MAX;
use conclave_protocol::outcome::Refusal;
use std::io;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

use super::{Lease, clock, mismatch};
use crate::call_failure::CallFailure;
use crate::client::Client;
use crate::driver::{Command, OrderCaller};
use crate::error::ClientError;
use crate::gathering::Collector;
use crate::renewal::WaitingRenewal;
use crate::store::Called;

/// The time for which renewals gather after a call has left.
const GATHERING: Duration = Duration::from_millis(100);

/// The most by which the deadlines of the renewals in one call differ. All of them wait until the latest.
const DEADLINE_SPREAD_MAX: Duration = Duration::from_secs(1);

#[doc(hidden)]
impl Client {
    /// Restarts the timers of a lease once; `None` if it does not exist.
    ///
    /// Concurrent renewals with the same timeout share a call, which goes ahead of this client's other requests that
    /// wait to be sent.
    ///
    /// # Errors
    /// As [`Self::call`]. The cluster refuses a reader, and a client whose prefix does not cover that of the lease.
    pub async fn renew_lease(&self, id: LeaseId) -> Result<Option<Lease>, CallFailure> {
        let (sent, (reply, outcome)) = (clock::now(), oneshot::channel());
        let waiting = WaitingRenewal { lease: id, deadline: sent + self.timeout(), reply };
        if let Some(collector) = self.renewals().add(waiting) {
            tokio::spawn(self.clone().send_renewals(collector));
        }
        match outcome.await.map_err(|_| ClientError::Stopped)?? {
            (Renewal::Renewed { ttl_s }, revision) => {
                Ok(Some(Lease::new(id, ttl_s, sent, revision)))
            }
            (Renewal::NotFound, _) => Ok(None),
            (Renewal::Foreign, _) => Err(Refusal::Prefix.into()),
        }
    }

    /// Sends the waiting renewals until none has come for a while. No call waits for the reply to an earlier one.
    async fn send_renewals(self, mut collector: Collector<WaitingRenewal>) {
        while let Some(waiting) = collector.take() {
            let spare = self.transaction_bytes_max().saturating_sub(renewal(&[]).encode().len());
            let leases_max = (spare / size_of::<LeaseId>()).clamp(1, RENEWALS_MAX);
            for gathered in divide(waiting, leases_max) {
                tokio::spawn(self.clone().renew_gathered(gathered));
            }
            tokio::time::sleep(GATHERING).await;
        }
    }

    async fn renew_gathered(self, gathered: Vec<WaitingRenewal>) {
        // A caller that gave up has dropped its end of the channel.
        match self.order_renewals(&gathered).await {
            Ok((outcomes, revision)) => {
                for (waiting, outcome) in gathered.into_iter().zip(outcomes) {
                    let _ = waiting.reply.send(Ok((outcome, revision)));
                }
            }
            Err(failure) => {
                for waiting in gathered {
                    let _ = waiting.reply.send(Err(copy_failure(&failure)));
                }
            }
        }
    }

    async fn order_renewals(
        &self,
        gathered: &[WaitingRenewal],
    ) -> Result<(Vec<Renewal>, Revision), CallFailure> {
        let (called, (reply, proven)) = (Instant::now(), oneshot::channel());
        let deadline = gathered.iter().map(|waiting| waiting.deadline).fold(called, Instant::max);
        let operations = renewal(gathered).encode();
        // A renewal may run twice, so the driver can treat it like a read and repeat it in another session.
        let order = RequestToOrder { operations, writes: false, is_renewal: true };
        let caller = OrderCaller { writes: false, called, deadline, reply };
        self.send_urgent(Command::Order(order, caller)).await?;
        let proven = self.outcome(proven).await?;
        let Called { response, revision, .. } = Called::new(proven, false)?;
        let Response::Lease(LeaseResponse::Renewed(outcomes)) = response else {
            return Err(mismatch());
        };
        Ok((outcomes, revision))
    }
}

/// Divides renewals into calls, so that no caller waits much longer than its own timeout.
fn divide(mut waiting: Vec<WaitingRenewal>, leases_max: usize) -> Vec<Vec<WaitingRenewal>> {
    waiting.sort_by_key(|it| it.deadline);
    let mut calls = Vec::new();
    while let Some(latest) = waiting.last().map(|it| it.deadline) {
        let sooner = waiting.partition_point(|it| latest - it.deadline > DEADLINE_SPREAD_MAX);
        calls.push(waiting.split_off(waiting.len().saturating_sub(leases_max).max(sooner)));
    }
    calls
}

fn renewal(gathered: &[WaitingRenewal]) -> Call {
    Call::Lease(LeaseCall::Renew(gathered.iter().map(|waiting| waiting.lease).collect()))
}

/// The failure of a call, for one of the callers that shared it.
fn copy_failure(failure: &CallFailure) -> CallFailure {
    match failure {
        CallFailure::Client(error) => copy_error(error).into(),
        CallFailure::Refused(error) => CallFailure::Refused(error.clone()),
        CallFailure::NotSwitched => CallFailure::NotSwitched,
    }
}

/// Errors of the operating system cannot be cloned, so their copies keep only kind and text.
fn copy_error(error: &ClientError) -> ClientError {
    let copy_io = |error: &io::Error| io::Error::new(error.kind(), error.to_string());
    match *error {
        ClientError::Unreachable { answered, of, needed, unknown, ref why } => {
            ClientError::Unreachable { answered, of, needed, unknown, why: why.clone() }
        }
        ClientError::NotSent => ClientError::NotSent,
        ClientError::Sealed(ref error) => error.clone().into(),
        ClientError::Withheld(ref why) => ClientError::withheld(why),
        ClientError::WentBack(ref loss) => loss.clone().into(),
        ClientError::SessionClosed => ClientError::SessionClosed,
        ClientError::Refused(ref refusal) => ClientError::Refused(refusal.clone()),
        ClientError::Rejected { ref reason, foreign, unknown } => {
            ClientError::Rejected { reason: reason.clone(), foreign, unknown }
        }
        ClientError::Config(ConfigError::Key(KeyError::Signing(ref error))) => error.clone().into(),
        ClientError::Invalid(_) | ClientError::Config(_) => ClientError::Invalid(error.to_string()),
        ClientError::Answer(ref text) => ClientError::Answer(text.clone()),
        ClientError::Home { ref path, ref source } => {
            ClientError::Home { path: path.clone(), source: copy_io(source) }
        }
        ClientError::HomeBusy(processes) => ClientError::HomeBusy(processes),
        ClientError::Socket(ref source) => ClientError::Socket(copy_io(source)),
        ClientError::Stopped => ClientError::Stopped,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewals_share_a_call_if_they_fit_and_their_deadlines_are_close() {
        let now = Instant::now();
        // Each lease is named after its timeout in milliseconds.
        let waiting = [10_020, 200, 64_000, 10_000, 65_000, 10_030, 10_010].map(|ms| {
            let deadline = now + Duration::from_millis(ms);
            WaitingRenewal { lease: LeaseId(ms), deadline, reply: oneshot::channel().0 }
        });
        let leases = |call: &Vec<WaitingRenewal>| call.iter().map(|it| it.lease.0).collect();
        let calls: Vec<Vec<_>> = divide(waiting.into(), 3).iter().map(leases).collect();
        assert_eq!(calls, [&[64_000, 65_000][..], &[10_010, 10_020, 10_030], &[10_000], &[200]]);
    }
}
