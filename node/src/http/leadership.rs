//! `POST /transfer-leadership`: the operator lets another replica lead.

use super::operator_order::OperatorOrder;
use super::{CurrentRun, Refused};
use crate::runtime::NodeState;
use crate::runtime::leadership::HandOverCause;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use conclave_protocol::kind;
use conclave_protocol::types::ReplicaId;
use std::time::Duration;

/// The path to which the order is posted.
pub(crate) const PATH: &str = "/transfer-leadership";

/// The path of an order that names the successor. An earlier release refuses it, instead of letting any replica lead.
pub(crate) const NAMED_PATH: &str = "/transfer-leadership/to";

/// How long the leader waits for another one. With the default limits of the genesis a transfer takes less.
const PATIENCE: Duration = Duration::from_secs(5);

/// The order to let another replica lead.
pub(crate) type Transfer = OperatorOrder<{ kind::TRANSFER_LEADERSHIP }>;

/// The order to let this replica lead.
pub(crate) type NamedTransfer = OperatorOrder<{ kind::TRANSFER_LEADERSHIP }, ReplicaId>;

pub(super) async fn transfer(
    State(current_run): State<CurrentRun>,
    Json(order): Json<Transfer>,
) -> Result<String, Refused> {
    let shared = current_run.get()?;
    hand_over(&shared, order.check(&shared), None).await
}

pub(super) async fn transfer_to(
    State(current_run): State<CurrentRun>,
    Json(order): Json<NamedTransfer>,
) -> Result<String, Refused> {
    let shared = current_run.get()?;
    hand_over(&shared, order.check(&shared), Some(order.details)).await
}

async fn hand_over(
    shared: &NodeState,
    checked: Result<(), Refused>,
    to: Option<ReplicaId>,
) -> Result<String, Refused> {
    let conflict = |reason: &str| Err((StatusCode::CONFLICT, format!("{reason}\n")));
    if shared.protocol.rotates() {
        return conflict(
            "the replicas of this cluster propose in turn, so there is nothing to hand over",
        );
    }
    let Some(leadership) = &shared.leadership else {
        return conflict("this replica hands nothing over");
    };
    checked?;
    if let Some(reason) =
        shared.members.why_no_vote().filter(|_| shared.leader() != Some(shared.replica))
    {
        return conflict(reason);
    }
    match shared.leader() {
        Some(leader) if leader == shared.replica => {}
        Some(leader) if to == Some(leader) => return Ok(format!("replica {leader} leads\n")),
        Some(leader) => return conflict(&format!("replica {leader} leads, not this one")),
        None => return conflict("no replica leads"),
    }
    let stays = to == Some(shared.replica);
    if shared.members.voters() == 1 && !stays {
        return conflict("this replica is the only voter, so no other can lead");
    }
    if let Some(reason) =
        shared.not_ready().filter(|_| shared.voters_up() < shared.members.quorum())
    {
        return conflict(&format!("no other replica can be elected: {reason}"));
    }
    let outcome = leadership.hand_over(HandOverCause::Transfer(to));
    if let Ok(Ok(Err(refusal))) = tokio::time::timeout(PATIENCE, outcome).await {
        return conflict(&refusal.to_string());
    }
    let reason = match (if stays { shared.leader() } else { shared.successor() }, to) {
        (Some(leader), Some(to)) if leader != to => {
            format!(
                "replica {leader} has taken over in place of replica {to}; its operator can transfer the lead further"
            )
        }
        (Some(leader), _) => return Ok(format!("replica {leader} leads\n")),
        (None, _) => {
            "no other replica has taken over yet: see whether a quorum is up and has caught up"
                .to_owned()
        }
    };
    Err((StatusCode::GATEWAY_TIMEOUT, format!("{reason}\n")))
}
