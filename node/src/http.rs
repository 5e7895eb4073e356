//! `/livez`, `/readyz`, `/metrics`, `/status` and the operator's orders over HTTP, on a thread of their own. That thread
//! touches no file of the replica, so that it answers while the disk hangs.

mod exposition;
pub(crate) mod leadership;
pub(crate) mod operator_order;
pub(crate) mod rejoin;
pub(crate) mod snapshot;

use crate::metrics::text_while_starting;
use crate::runtime::NodeState;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::header::{CONNECTION, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use conclave_http::{Limits, serve_port};
use exposition::Format;
use parking_lot::Mutex;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

/// Connections at once. They must leave descriptors to the storage.
const CONNECTIONS_MAX: usize = 64;

const LIMITS: Limits =
    Limits { stall: Duration::from_secs(10), backlog: snapshot::STALL_MAX, serves_http2: false };

/// The most bytes of an order, which has a few hundred. Anybody may send one.
const BODY_BYTES_MAX: usize = 64 << 10;

/// Why the node is not ready while there is no run.
const STARTING: &str = "the node is starting";

/// The run that HTTP reports on; there is none while the node starts.
#[derive(Clone, Default)]
pub struct CurrentRun(Arc<Mutex<Option<Arc<NodeState>>>>);

impl CurrentRun {
    /// Shows this run from now on, or none.
    pub fn show(&self, shared: Option<&Arc<NodeState>>) {
        *self.0.lock() = shared.cloned();
    }

    fn get(&self) -> Result<Arc<NodeState>, (StatusCode, String)> {
        let current_run = self.0.lock().clone();
        current_run.ok_or((StatusCode::SERVICE_UNAVAILABLE, format!("{STARTING}\n")))
    }
}

/// Serves on a bound socket until the process ends.
///
/// # Errors
/// When the system refuses the socket's mode or gives no thread.
pub fn serve(listener: TcpListener, current_run: CurrentRun) -> Result<(), std::io::Error> {
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::Builder::new().name("http".into()).spawn(move || {
        runtime.block_on(async move {
            let listener = match tokio::net::TcpListener::from_std(listener) {
                Ok(listener) => listener,
                Err(error) => {
                    tracing::error!(%error, "HTTP stopped");
                    return;
                }
            };
            match serve_port(listener, CONNECTIONS_MAX, LIMITS, router(current_run)).await {}
        });
    })?;
    Ok(())
}

fn router(current_run: CurrentRun) -> Router {
    Router::new()
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .route("/status", get(status))
        .route(leadership::PATH, post(leadership::transfer))
        .route(leadership::NAMED_PATH, post(leadership::transfer_to))
        .route(rejoin::PATH, post(rejoin::order))
        .route(snapshot::PATH, post(snapshot::save))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(map_response(|mut response: Response| async {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            response
        }))
        .with_state(current_run)
}

type Refused = (StatusCode, String);

async fn ready(State(current_run): State<CurrentRun>) -> Result<&'static str, Refused> {
    match current_run.get()?.not_ready() {
        None => Ok("ok\n"),
        Some(reason) => Err((StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"))),
    }
}

/// Responds with 200 also while the node starts, which may take minutes: Prometheus takes any other status for a process
/// that is down.
async fn metrics(State(current_run): State<CurrentRun>, headers: HeaderMap) -> impl IntoResponse {
    let format = Format::accepted(&headers);
    let text = current_run.get().map_or_else(|_| text_while_starting(), |run| run.metrics_text());
    ([(CONTENT_TYPE, format.media_type())], format.write(text))
}

async fn status(State(current_run): State<CurrentRun>) -> (StatusCode, Json<serde_json::Value>) {
    match current_run.get() {
        Ok(run) => (StatusCode::OK, Json(run.status_json())),
        Err((code, _)) => {
            let version = env!("CARGO_PKG_VERSION");
            let status =
                serde_json::json!({ "ready": false, "not_ready": STARTING, "version": version });
            (code, Json(status))
        }
    }
}
