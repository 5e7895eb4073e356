//! The parts of the services `Cluster` and `Maintenance` that tools ask for.
//!
//! The gateway is the only member that it names. The replicas do not speak etcd's protocol, and a client that took them
//! for members would dial them.

use tonic::{Code, Status};

use crate::gateway::Gateway;
use crate::messages::cluster::{
    AlarmAction, AlarmRequest, Member, MemberListResponse, StatusResponse,
};
use crate::messages::{Empty, HeaderOnly};
use crate::status::own;

/// The release of etcd whose API the gateway follows. Kubernetes chooses by it which features to use.
pub(crate) const ETCD_VERSION: &str = "3.6.0";

impl Gateway {
    pub(crate) async fn member_list(&self, _: Empty) -> Result<MemberListResponse, Status> {
        let member = Member {
            id: self.identity.member_id,
            name: "conclave-gateway".to_owned(),
            client_urls: vec![self.identity.client_url.clone()],
        };
        Ok(MemberListResponse { header: Some(self.current_header().await?), members: vec![member] })
    }

    pub(crate) async fn status(&self, _: Empty) -> Result<StatusResponse, Status> {
        Ok(StatusResponse {
            header: Some(self.current_header().await?),
            version: ETCD_VERSION.to_owned(),
            // The gateway has no database, but etcdctl divides by this number.
            db_size: 1,
            leader: self.identity.member_id,
        })
    }

    /// Lists the alarms, of which there are none: no state of a cluster waits for an operator to disarm it.
    pub(crate) async fn alarm(&self, request: AlarmRequest) -> Result<HeaderOnly, Status> {
        if request.action != AlarmAction::Get as i32 {
            return Err(own(Code::Unimplemented, "alarms cannot be raised or disarmed"));
        }
        Ok(HeaderOnly { header: Some(self.current_header().await?) })
    }
}
