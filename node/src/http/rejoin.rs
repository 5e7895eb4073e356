//! `POST /rejoin`: the operator lets this replica echo the survivors, and asks how far it has come.

use super::operator_order::OperatorOrder;
use super::{CurrentRun, Refused};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use conclave_engines::lost_journals::{EchoOrder, EchoState};
use conclave_protocol::kind;
use serde::{Deserialize, Serialize};

/// The path to which the order is posted.
pub(crate) const PATH: &str = "/rejoin";

/// The signed order.
pub(crate) type Rejoin = OperatorOrder<{ kind::ECHO_SURVIVORS }, EchoOrder>;

/// The response to an order that is not refused.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RejoinProgress {
    /// The dry run has passed, and these are the survivors' names.
    Survivors(Vec<String>),
    /// The replica waits for this.
    Awaits(String),
    /// The block of its Rejoin.
    Rejoined(u64),
}

pub(super) async fn order(
    State(current_run): State<CurrentRun>,
    Json(order): Json<Rejoin>,
) -> Result<Json<RejoinProgress>, Refused> {
    let shared = current_run.get()?;
    order.check(&shared)?;
    let name = |id| format!("{} ({id})", shared.members.organization(id).unwrap_or_default());
    Ok(Json(match shared.echo_orders.give(order.details).await {
        Some(Ok(EchoState::Possible(survivors))) => {
            RejoinProgress::Survivors(survivors.into_iter().map(name).collect())
        }
        Some(Ok(EchoState::Waiting(awaited))) => RejoinProgress::Awaits(awaited.to_string()),
        Some(Ok(EchoState::Rejoined(block))) => RejoinProgress::Rejoined(block.0),
        Some(Err(refusal)) => return Err((StatusCode::CONFLICT, format!("{refusal}\n"))),
        None => {
            return Err((StatusCode::SERVICE_UNAVAILABLE, "the replica is stopping\n".to_owned()));
        }
    }))
}
