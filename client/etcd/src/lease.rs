//! The service `Lease`.

use conclave_protocol::kv::call::{self, Call, LeaseCall, Response};
use futures_util::stream::{StreamExt as _, TryStreamExt as _};
use std::sync::Arc;
use std::time::Instant;
use tonic::Status;

use crate::cluster::RenewedLease;
use crate::exchange::Exchange;
use crate::gateway::Gateway;
use crate::grpc::Messages;
use crate::kv::requests::lease_id;
use crate::messages::lease::{
    LeaseGrantRequest, LeaseLeasesResponse, LeaseName, LeaseResponse, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use crate::messages::{Empty, HeaderOnly};
use crate::status::{LEASE_NOT_FOUND, TIMEOUT, mismatched_reply};

/// The most renewals of one stream in flight. One stream carries all leases of a client, so they cannot take turns.
const RENEWALS_MAX: usize = 4096;

/// How often a lease is renewed again because its time to live passed before the reply came.
const REPEATS_MAX: usize = 2;

impl Gateway {
    pub(crate) async fn grant(
        &self,
        request: LeaseGrantRequest,
        exchange: &Exchange,
    ) -> Result<LeaseResponse, Status> {
        // The cluster raises a short time to live to the least one.
        let ttl_s = u64::try_from(request.ttl).unwrap_or(0);
        let grant = LeaseCall::Grant { lease: lease_id(request.id), ttl_s };
        let reply = self.write(Call::Lease(grant), exchange).await?;
        let Response::Lease(call::LeaseResponse::Granted { lease, ttl_s }) = reply.response else {
            return Err(mismatched_reply());
        };
        let header = Some(self.header(reply.revision));
        Ok(LeaseResponse { header, id: lease.0.cast_signed(), ttl: ttl_s.cast_signed() })
    }

    pub(crate) async fn revoke(
        &self,
        request: LeaseName,
        exchange: &Exchange,
    ) -> Result<HeaderOnly, Status> {
        let lease = lease_id(request.id).ok_or(LEASE_NOT_FOUND)?;
        let reply = self.write(Call::Lease(LeaseCall::Revoke(lease)), exchange).await?;
        Ok(HeaderOnly { header: Some(self.header(reply.revision)) })
    }

    /// Responds to renewals in the order of the requests.
    pub(crate) fn keep_alive(
        self: Arc<Self>,
        requests: Messages<LeaseName>,
    ) -> Messages<LeaseResponse> {
        let gateway = Arc::clone(&self);
        let renewals = requests.map_ok(move |LeaseName { id }| {
            let gateway = Arc::clone(&gateway);
            async move { gateway.renew(id).await.map(|renewal| (id, renewal)) }
        });
        let responses = renewals.try_buffered(RENEWALS_MAX).and_then(move |(id, renewal)| {
            let gateway = Arc::clone(&self);
            async move { gateway.confirm(id, renewal).await }
        });
        responses.boxed()
    }

    /// A missing lease has the time to live -1.
    pub(crate) async fn time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, Status> {
        let LeaseTimeToLiveRequest { id, keys } = request;
        let found = match lease_id(id) {
            Some(lease) => self.cluster.time_to_live(lease, keys).await?,
            None => None,
        };
        let Some(lease) = found else {
            let header = Some(self.current_header().await?);
            return Ok(LeaseTimeToLiveResponse { header, id, ttl: -1, ..Default::default() });
        };
        let granted_ttl = lease.granted.as_secs().cast_signed();
        Ok(LeaseTimeToLiveResponse {
            header: Some(self.header(lease.revision)),
            id,
            // etcd rounds down, so it never reports the whole time. The replicas' timers may not have ticked yet.
            ttl: lease.remaining.as_secs().cast_signed().min(granted_ttl - 1),
            granted_ttl,
            keys: lease.keys,
        })
    }

    pub(crate) async fn leases(&self, _: Empty) -> Result<LeaseLeasesResponse, Status> {
        let (leases, revision) = self.cluster.leases().await?;
        let leases = leases.into_iter().map(|lease| LeaseName { id: lease.0.cast_signed() });
        Ok(LeaseLeasesResponse { header: Some(self.header(revision)), leases: leases.collect() })
    }

    async fn renew(&self, id: i64) -> Result<Option<RenewedLease>, Status> {
        let Some(lease) = lease_id(id) else { return Ok(None) };
        Ok(self.cluster.renew(lease).await?)
    }

    /// etcd's clients count the time to live from the response, so the seconds that have passed are taken off. If none
    /// are left, the lease is renewed again, because 0 would say that it does not exist.
    async fn confirm(
        &self,
        id: i64,
        mut renewal: Option<RenewedLease>,
    ) -> Result<LeaseResponse, Status> {
        let mut repeats = 0;
        while let Some(renewed) = renewal {
            let ttl = seconds_left(&renewed, Instant::now()).cast_signed();
            if ttl > 0 {
                return Ok(LeaseResponse { header: Some(self.header(renewed.revision)), id, ttl });
            }
            if repeats == REPEATS_MAX {
                return Err(TIMEOUT.into());
            }
            repeats += 1;
            renewal = self.renew(id).await?;
        }
        Ok(LeaseResponse { header: Some(self.latest_header()), id, ttl: 0 })
    }
}

/// The time to live, less the whole seconds since the renewal was sent. The replicas wait one second beyond the time to
/// live, which covers the fraction.
fn seconds_left(renewal: &RenewedLease, now: Instant) -> u64 {
    let passed = renewal.ttl.saturating_sub(renewal.valid_until.saturating_duration_since(now));
    renewal.ttl.as_secs() - passed.as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{Script, gateway};
    use conclave_protocol::kv::call::Revision;
    use futures_util::stream;
    use std::time::Duration;

    /// A renewal for a day, of which these milliseconds are left at `now`.
    fn renewal(now: Instant, left_ms: u64) -> RenewedLease {
        let valid_until = now + Duration::from_millis(left_ms);
        RenewedLease { ttl: Duration::from_secs(86_400), valid_until, revision: Revision(7) }
    }

    async fn keep_alive(
        renewals: Vec<Option<RenewedLease>>,
        ids: &[i64],
    ) -> Vec<Result<i64, String>> {
        let script = Script::default();
        script.lock().renewals = renewals.into();
        let requests: Vec<_> = ids.iter().map(|id| Ok(LeaseName { id: *id })).collect();
        let responses = gateway(&script).keep_alive(stream::iter(requests).boxed());
        let ttls = responses.map_ok(|it| it.ttl).map_err(|error| error.message().to_owned());
        let ttls = ttls.collect().await;
        assert!(script.lock().renewals.is_empty());
        ttls
    }

    #[test]
    fn the_whole_seconds_that_a_renewal_took_are_taken_off() {
        let now = Instant::now();
        for (left_ms, seconds) in [(86_399_001, 86_400), (86_399_000, 86_399), (1, 1), (0, 0)] {
            assert_eq!(seconds_left(&renewal(now, left_ms), now), seconds, "{left_ms}");
        }
    }

    #[tokio::test]
    async fn a_renewal_that_outlasted_its_lease_is_repeated_and_never_confirmed() {
        let now = Instant::now();
        let (late, good) = (Some(renewal(now, 0)), Some(renewal(now, 3_600_000)));
        assert!(matches!(keep_alive(vec![late, good], &[1]).await[..], [Ok(1..=3600)]));
        assert_eq!(keep_alive(vec![late, None], &[1]).await, [Ok(0)]);
        let timed_out = Err("etcdserver: request timed out".to_owned());
        assert_eq!(keep_alive(vec![late; 3], &[1]).await, [timed_out]);
    }

    #[tokio::test]
    async fn a_missing_lease_has_no_time_to_live() {
        assert_eq!(keep_alive(vec![None], &[0, 5]).await, [Ok(0), Ok(0)]);
        let request = LeaseTimeToLiveRequest { id: 5, keys: true };
        let response = gateway(&Script::default()).time_to_live(request).await.unwrap();
        assert_eq!((response.id, response.ttl), (5, -1));
    }
}
