//! `POST /transfer-leadership`: the operator lets another replica lead.

use super::order::Order;
use super::{CurrentRun, Refused};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use conclave_consensus::common::message::kind;
use std::time::{Duration, Instant};

/// The path to which the order is posted.
pub(crate) const PATH: &str = "/transfer-leadership";

/// How long the leader waits for another one. With the default limits of the genesis a transfer takes less. If it
/// fails, this replica goes on leading.
const PATIENCE: Duration = Duration::from_secs(5);

/// The order to let another replica lead.
pub(crate) type Transfer = Order<{ kind::TRANSFER_LEADERSHIP }>;

pub(super) async fn transfer(
    State(current_run): State<CurrentRun>,
    Json(order): Json<Transfer>,
) -> Result<String, Refused> {
    let shared = current_run.get()?;
    let refuse = |code, reason: String| Err((code, format!("{reason}\n")));
    let Some(leadership) = &shared.leadership else {
        let reason = if shared.protocol.rotates() {
            "the replicas of this cluster propose in turn, so there is nothing to hand over"
        } else {
            "a primary of this cluster is replaced when it stops, and hands nothing over"
        };
        return refuse(StatusCode::CONFLICT, reason.to_owned());
    };
    order.check(&shared)?;
    match shared.leader() {
        Some(leader) if leader == shared.replica => {}
        Some(leader) => {
            let reason = format!("replica {leader} leads, not this one");
            return refuse(StatusCode::CONFLICT, reason);
        }
        None => return refuse(StatusCode::CONFLICT, "no replica leads".to_owned()),
    }
    if shared.members.voters() == 1 {
        let reason = "this replica is the only voter, so no other can lead";
        return refuse(StatusCode::CONFLICT, reason.to_owned());
    }
    if let Some(reason) =
        shared.not_ready().filter(|_| shared.voters_up() < shared.members.quorum())
    {
        return refuse(StatusCode::CONFLICT, format!("no other replica can be elected: {reason}"));
    }
    (leadership.transfer)();
    let start = Instant::now();
    while start.elapsed() < PATIENCE {
        tokio::time::sleep(Duration::from_millis(5)).await;
        if let Some(leader) = shared.leader().filter(|leader| *leader != shared.replica) {
            return Ok(format!("replica {leader} leads\n"));
        }
    }
    let reason = format!(
        "no other replica took over within {} s: see whether a majority is up and has caught up",
        PATIENCE.as_secs()
    );
    refuse(StatusCode::GATEWAY_TIMEOUT, reason)
}
