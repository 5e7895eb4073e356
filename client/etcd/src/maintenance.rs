//! The parts of the services `Cluster`, `Maintenance` and `Auth` that tools ask for.
//!
//! The gateway is the only member that it names. The replicas do not speak etcd's protocol, and a client that took them
//! for members would dial them.

use conclave_protocol::kv::call::Revision;
use http::Uri;
use http::header::HOST;
use http::request::Parts;
use http::uri::Authority;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tonic::{Code, Status};

use crate::caller::Caller;
use crate::cluster::ClusterError;
use crate::gateway::Gateway;
use crate::messages::cluster::{
    AlarmAction, AlarmRequest, HealthCheckResponse, Member, MemberListResponse, ServingStatus,
    StatusResponse,
};
use crate::messages::{Empty, HeaderOnly};
use crate::status::{NO_LEADER, own};

/// The release of etcd whose API the gateway follows. Kubernetes chooses by it which features to use.
pub(crate) const ETCD_VERSION: &str = "3.6.0";

/// The longest wait for the cluster of a request that asks how it is.
const PROBE_TIME: Duration = Duration::from_secs(2);

impl Gateway {
    /// Needs no quorum: clients ask for it to find a way out of trouble.
    pub(crate) fn member_list(
        &self,
        _: Empty,
        head: &Parts,
        caller: &Caller,
    ) -> MemberListResponse {
        let urls = std::iter::once(&self.identity.client_url).chain(&self.options.other_urls);
        let member = Member {
            id: self.identity.member_id,
            name: "conclave-gateway".to_owned(),
            client_urls: urls.map(|url| without_wildcard(url, head, caller)).collect(),
        };
        MemberListResponse { header: Some(self.latest_header()), members: vec![member] }
    }

    /// Without a quorum this reports no leader, as a member of etcd does.
    pub(crate) async fn status(&self, _: Empty) -> Result<StatusResponse, Status> {
        let (header, leader, errors) = match self.probe().await {
            Ok(revision) => (self.header(revision), self.identity.member_id, Vec::new()),
            Err(ClusterError::NoReply(_)) => {
                (self.latest_header(), 0, vec![Status::from(NO_LEADER).message().to_owned()])
            }
            Err(error) => return Err(error.into()),
        };
        Ok(StatusResponse {
            header: Some(header),
            version: ETCD_VERSION.to_owned(),
            // The gateway has no database, but etcdctl divides by this number.
            db_size: 1,
            leader,
            index: header.revision.unsigned_abs(),
            term: header.term,
            applied_index: header.revision.unsigned_abs(),
            errors,
        })
    }

    /// Lists or disarms the alarms, of which there are none: no state of a cluster waits for an operator to disarm it.
    pub(crate) async fn alarm(&self, request: AlarmRequest) -> Result<HeaderOnly, Status> {
        if request.action == AlarmAction::Activate as i32 {
            return Err(own(Code::Unimplemented, "alarms cannot be raised"));
        }
        Ok(HeaderOnly { header: Some(self.current_header().await?) })
    }

    /// The response of an etcd that has no users or roles, and nothing to defragment.
    pub(crate) fn nothing(&self, _: Empty) -> HeaderOnly {
        HeaderOnly { header: Some(self.latest_header()) }
    }

    /// gRPC's own health check.
    pub(crate) async fn serving(&self) -> HealthCheckResponse {
        let serves = self.cluster.fault().is_none() && self.probe().await.is_ok();
        let status = if serves { ServingStatus::Serving } else { ServingStatus::NotServing };
        HealthCheckResponse { status: status as i32 }
    }

    /// A linearizable read that gives up soon.
    pub(crate) async fn probe(&self) -> Result<Revision, ClusterError> {
        let late = |_| {
            ClusterError::NoReply(format!(
                "no quorum has replied within {PROBE_TIME:?}, or no replica of own-replicas; see `conclave doctor`"
            ))
        };
        tokio::time::timeout(PROBE_TIME, self.cluster.barrier()).await.map_err(late)?
    }
}

/// Nobody can dial a wildcard address. In its place goes the name that this client has dialled, which the gateway's
/// certificate is known to have, or else the address that it has reached.
fn without_wildcard(url: &str, head: &Parts, caller: &Caller) -> String {
    let address = |url: Uri| url.host()?.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let is_wildcard = url.parse().ok().and_then(address).is_some_and(|it| it.is_unspecified());
    let (true, Caller::Certified { to, .. }) = (is_wildcard, caller) else { return url.to_owned() };
    let host = || Authority::try_from(head.headers.get(HOST)?.as_bytes()).ok();
    match head.uri.authority().cloned().or_else(host) {
        Some(name) => format!("https://{}:{}", name.host(), name.port_u16().unwrap_or(to.port())),
        None => format!("https://{}", SocketAddr::new(to.ip().to_canonical(), to.port())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Request;

    #[test]
    fn a_wildcard_is_advertised_as_what_the_client_has_dialled() {
        let to = "192.0.2.1:2379".parse().unwrap();
        let caller = Caller::Certified { from: to, to, names: Vec::new() };
        for (url, dialled, advertised) in [
            ("https://0.0.0.0:2379", "https://gateway:99/", "https://gateway:99"),
            ("https://[::]:2379", "https://gateway/", "https://gateway:2379"),
            ("https://0.0.0.0:2379", "/", "https://192.0.2.1:2379"),
            ("https://named:1", "https://gateway/", "https://named:1"),
        ] {
            let (head, ()) = Request::post(dialled).body(()).unwrap().into_parts();
            assert_eq!(without_wildcard(url, &head, &caller), advertised);
        }
    }
}
