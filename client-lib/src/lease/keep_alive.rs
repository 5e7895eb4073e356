//! Renews a lease in the background, and tells its holder when it is lost.

use conclave_protocol::kv::call::LeaseId;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::Lease;
use super::clock::sleep_while;
use crate::call_failure::CallFailure;
use crate::error::ClientError;

/// Renews a lease after each third of its time to live, until it is lost or this is dropped. Dropping it does not revoke
/// the lease.
///
/// A process may be paused at any moment, also just after it has checked its lease. So a system that the holder writes
/// to needs a fencing token as well.
#[derive(Debug)]
pub struct KeepAlive {
    held: watch::Receiver<HeldLease>,
    task: JoinHandle<()>,
}

/// The reason why a holder can no longer rely on its lease. A loss is final.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaseLost {
    /// The cluster no longer has it.
    #[error("the lease has expired or was revoked")]
    Ended,
    /// Its time to live passed before a renewal was confirmed. The cluster may end it at any moment.
    #[error("the lease could not be renewed within its time to live")]
    Expired,
    /// This client cannot renew it, for this reason.
    #[error("the lease cannot be renewed: {0}")]
    Refused(String),
}

#[derive(Debug)]
struct HeldLease {
    lease: Lease,
    lost: Option<LeaseLost>,
}

impl KeepAlive {
    /// The lease as of its last renewal.
    #[must_use]
    pub fn lease(&self) -> Lease {
        self.held.borrow().lease
    }

    /// Whether the lease is lost. This reads the clock, so it is right even just after the process was paused.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.held.borrow().check().is_err()
    }

    /// Waits until the lease is lost, which is at [`Lease::valid_until`] at the latest. Cancel safe.
    pub async fn lost(&self) -> LeaseLost {
        let mut held = self.held.clone();
        let lost = held.wait_for(|held| held.check().is_err()).await;
        lost.ok().and_then(|held| held.check().err()).unwrap_or(LeaseLost::Expired)
    }

    /// Waits for the next renewal. Cancel safe.
    ///
    /// # Errors
    /// When the lease is lost.
    pub async fn renewed(&mut self) -> Result<Lease, LeaseLost> {
        let is_kept = self.held.changed().await.is_ok();
        let lease = self.held.borrow_and_update().check()?;
        if is_kept { Ok(lease) } else { Err(LeaseLost::Expired) }
    }

    /// Waits for a renewal after `known`. Never returns if the lease is lost. Cancel safe.
    #[doc(hidden)]
    pub async fn renewal_after(&self, known: Lease) -> Lease {
        if self.held.clone().wait_for(|held| held.lease != known).await.is_err() {
            std::future::pending::<()>().await;
        }
        self.lease()
    }

    pub(super) fn start<F>(lease: Lease, renew: impl Fn(LeaseId) -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<Option<Lease>, CallFailure>> + Send + 'static,
    {
        let (sender, held) = watch::channel(HeldLease { lease, lost: None });
        Self { held, task: tokio::spawn(keep(sender, renew)) }
    }
}

impl Drop for KeepAlive {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl HeldLease {
    fn check(&self) -> Result<Lease, LeaseLost> {
        match &self.lost {
            Some(lost) => Err(lost.clone()),
            None if self.lease.remaining().is_zero() => Err(LeaseLost::Expired),
            None => Ok(self.lease),
        }
    }
}

async fn keep<F>(held: watch::Sender<HeldLease>, renew: impl Fn(LeaseId) -> F)
where
    F: Future<Output = Result<Option<Lease>, CallFailure>>,
{
    loop {
        let Ok(lease) = held.borrow().check() else { break };
        sleep_while(|| lease.remaining().saturating_sub(lease.ttl * 2 / 3)).await;
        if lease.remaining().is_zero() {
            break;
        }
        let renewed = tokio::select! {
            renewed = renew(lease.id) => renewed,
            () = sleep_while(|| lease.remaining()) => break,
        };
        let renewed = match renewed {
            Ok(renewed) => renewed.ok_or(LeaseLost::Ended),
            // The gathering of renewals paces the attempts.
            Err(failure) if is_temporary(&failure) => continue,
            Err(failure) => Err(LeaseLost::Refused(failure.to_string())),
        };
        // The holder may have seen the loss already, so a late renewal must not undo it.
        held.send_modify(|held| match held.check().and(renewed) {
            Ok(lease) => held.lease = lease,
            Err(lost) => held.lost = Some(lost),
        });
    }
    held.send_modify(|held| held.lost = held.lost.take().or(Some(LeaseLost::Expired)));
}

/// The least time that a holder waits for one renewal: a third of the time to live, rounded up to a power of two.
///
/// The session resends a renewal until it is answered, so each further attempt only adds to the load during an outage.
/// The rounding leaves few different timeouts, and renewals with the same one share a call.
pub(super) fn renewal_timeout(ttl: Duration) -> Duration {
    Duration::from_secs(ttl.as_secs().div_ceil(3).next_power_of_two())
}

fn is_temporary(failure: &CallFailure) -> bool {
    matches!(
        failure,
        CallFailure::Client(
            ClientError::Unreachable { .. }
                | ClientError::NotSent
                | ClientError::SessionClosed
                | ClientError::Answer(_)
                | ClientError::HomeBusy(_)
        )
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lease::clock::tests::PRETENDED;
    use conclave_protocol::kv::call::Revision;
    use std::collections::BTreeSet;
    use std::future::{pending, ready};
    use std::sync::Mutex;
    use std::time::Instant;

    /// A lease of an hour whose renewal is due, and which is valid for this long.
    fn due(valid_for: Duration, revision: u64) -> Lease {
        let (ttl, valid_until) = (Duration::from_secs(3_600), Instant::now() + valid_for);
        Lease { id: LeaseId(7), ttl, valid_until, revision: Revision(revision) }
    }

    const LONG: Duration = Duration::from_secs(600);

    #[test]
    fn leases_of_many_lengths_have_few_timeouts_and_two_attempts_at_most() {
        let ttls = (2..=3_600).map(Duration::from_secs);
        assert!(ttls.clone().all(|ttl| (ttl / 3..=ttl * 2 / 3).contains(&renewal_timeout(ttl))));
        let timeouts: BTreeSet<_> = ttls.map(renewal_timeout).collect();
        assert_eq!(timeouts.len(), 12);
    }

    #[tokio::test]
    async fn a_holder_renews_through_temporary_failures_until_its_lease_has_ended() {
        let outcomes = [Err(ClientError::SessionClosed.into()), Ok(Some(due(LONG, 2))), Ok(None)];
        let outcomes = Mutex::new(outcomes.into_iter());
        let renew = move |_| ready(outcomes.lock().unwrap().next().unwrap());
        let mut keep_alive = KeepAlive::start(due(LONG, 1), renew);
        assert_eq!(keep_alive.lost().await, LeaseLost::Ended);
        assert_eq!((keep_alive.lease().revision, keep_alive.is_lost()), (Revision(2), true));
        assert_eq!(keep_alive.renewed().await, Err(LeaseLost::Ended));
    }

    #[tokio::test]
    async fn a_holder_that_gets_no_reply_loses_its_lease_by_its_own_clock() {
        let lease = due(Duration::from_millis(5), 1);
        assert_eq!(KeepAlive::start(lease, |_| pending()).lost().await, LeaseLost::Expired);
        assert!(lease.remaining().is_zero());
    }

    #[tokio::test]
    async fn a_lease_runs_out_while_the_machine_is_suspended() {
        // The holder waits for the reply to a renewal, or for the time of the next one.
        for valid_for in [LONG, 6 * LONG] {
            PRETENDED.set(Duration::ZERO);
            let mut keep_alive = KeepAlive::start(due(valid_for, 1), |_| pending());
            tokio::task::yield_now().await;
            PRETENDED.set(valid_for);
            assert!(keep_alive.is_lost());
            assert_eq!(keep_alive.renewed().await, Err(LeaseLost::Expired));
        }
    }

    #[tokio::test]
    async fn a_renewal_that_is_confirmed_too_late_does_not_undo_the_loss() {
        let lease = due(Duration::from_millis(50), 1);
        let paused = move |_| async move {
            std::thread::sleep(lease.remaining());
            Ok(Some(due(LONG, 2)))
        };
        let mut keep_alive = KeepAlive::start(lease, paused);
        assert_eq!(keep_alive.renewed().await, Err(LeaseLost::Expired));
        assert_eq!(keep_alive.lease(), lease);
    }
}
