//! `POST /snapshot`: the operator takes the newest certified state, as the bytes of a snapshot file.
//!
//! The node writes no file for it. Other threads read the ledger, at the pace at which the operator takes the response.

use super::operator_order::OperatorOrder;
use super::{CurrentRun, Refused};
use crate::runtime::snapshot_source::SnapshotStream;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use conclave_http::LongLived;
use conclave_protocol::kind;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::Sequence;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;

/// The path to which the request is posted.
pub(crate) const PATH: &str = "/snapshot";

/// The header with the highest block that may have been acknowledged when the request came, as far as the replica knows.
pub(crate) const DECIDED_HEADER: &str = "conclave-decided-height";

/// The header that says whether the replica was ready. One that is not may not know of the last blocks.
pub(crate) const READY_HEADER: &str = "conclave-ready";

/// The longest wait for a checkpoint. Seconds.
pub(crate) const WAIT_MAX_S: u64 = 3600;

/// A transfer ends when one chunk takes this long, so that a stopped receiver does not pin the state for ever.
pub(crate) const STALL_MAX: Duration = Duration::from_secs(60);

/// Other replicas may acknowledge a write before this one knows that it is decided. A ready replica learns it within a
/// round trip, or with Raft by its leader's next heartbeat.
pub(crate) const NEWS_DELAY_MAX: Duration = Duration::from_millis(500);

/// The request for a snapshot.
#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    #[serde(flatten)]
    pub(crate) order: OperatorOrder<{ kind::SAVE_SNAPSHOT }>,
    /// How long to wait until the replica is ready, and has a checkpoint that covers all blocks that are decided now.
    pub(crate) wait_s: u64,
}

pub(super) async fn save(
    State(current_run): State<CurrentRun>,
    Json(request): Json<Request>,
) -> Result<Response, Refused> {
    let shared = current_run.get()?;
    request.order.check(&shared)?;
    let wait = Duration::from_secs(request.wait_s.min(WAIT_MAX_S));
    let end = Instant::now() + wait;
    // A replica that has just started knows only its own blocks, and may offer the state of its pruning snapshot.
    let was_ready = wait_until(end, || shared.not_ready().is_none()).await;
    tokio::time::sleep_until(end.min(Instant::now() + NEWS_DELAY_MAX).into()).await;
    let decided = shared.decided_height();
    wait_until(end, || shared.snapshots.height() >= Some(decided)).await;
    let is_ready = was_ready && shared.not_ready().is_none();
    let stream = match spawn_blocking(move || shared.snapshots.begin()).await {
        Ok(Ok(Some(stream))) => stream,
        Ok(Ok(None)) => return Err((StatusCode::CONFLICT, why_none(decided).to_owned())),
        Ok(Err(error)) => return Err((StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n"))),
        Err(error) => return Err((StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n"))),
    };
    tracing::info!("the operator saves a snapshot");
    let chunks = futures_util::stream::unfold(stream, |stream| async {
        Some((next_chunk(Arc::clone(&stream)).await?, stream))
    });
    let headers = [(DECIDED_HEADER, decided.to_string()), (READY_HEADER, is_ready.to_string())];
    let bytes = [(CONTENT_TYPE, "application/octet-stream")];
    Ok((bytes, headers, Extension(LongLived), Body::from_stream(chunks)).into_response())
}

/// Returns whether the condition came to hold before `end`.
async fn wait_until(end: Instant, holds: impl Fn() -> bool) -> bool {
    while !holds() {
        if Instant::now() >= end {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    true
}

async fn next_chunk(stream: Arc<SnapshotStream>) -> Option<Result<Vec<u8>, StorageError>> {
    let chunk = spawn_blocking(move || stream.next_chunk()).await.ok()??;
    Some(chunk.inspect_err(|error| tracing::error!(%error, "could not read a snapshot")))
}

fn why_none(decided: Sequence) -> &'static str {
    if decided == Sequence(0) {
        "the replica has no blocks yet, so there is nothing to save\n"
    } else {
        "the replica has made no stable checkpoint since it started; `conclave doctor` says what the cluster lacks\n"
    }
}
