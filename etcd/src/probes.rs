//! The routes for probes and monitoring. None of them reads a key or writes.

use http::{Response, StatusCode, Uri};
use serde_json::json;
use tonic::body::Body;

use crate::body::text_response;
use crate::gateway::Gateway;
use crate::json;
use crate::maintenance::ETCD_VERSION;

/// The route's name in the metrics and its response; `None` for any other path.
pub(crate) async fn respond(
    gateway: &Gateway,
    uri: &Uri,
) -> Option<(&'static str, Response<Body>)> {
    let plain =
        |code, text: &str| text_response(code, "text/plain; charset=utf-8", format!("{text}\n"));
    Some(match uri.path() {
        "/livez" => ("livez", plain(StatusCode::OK, "ok")),
        "/readyz" => match gateway.probe().await {
            Ok(_) => ("readyz", plain(StatusCode::OK, "ok")),
            Err(error) => ("readyz", plain(StatusCode::SERVICE_UNAVAILABLE, &error.to_string())),
        },
        "/health" => ("health", health(gateway, uri).await),
        "/version" => {
            let conclave = env!("CARGO_PKG_VERSION");
            let versions = json!({ "etcdserver": ETCD_VERSION, "etcdcluster": ETCD_VERSION, "conclave": conclave });
            ("version", json::response(StatusCode::OK, versions))
        }
        "/metrics" => {
            let content_type = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            let text = gateway.metrics.text(gateway.probe().await.is_ok());
            ("metrics", text_response(StatusCode::OK, content_type, text))
        }
        _ => return None,
    })
}

/// The gateway is healthy if a linearizable read succeeds. With `serializable=true` a probe asks about the process alone.
async fn health(gateway: &Gateway, uri: &Uri) -> Response<Body> {
    let is_local = uri.query().is_some_and(|it| it.split('&').any(|it| it == "serializable=true"));
    let trouble = if is_local { None } else { gateway.cluster.barrier().await.err() };
    let (code, health, reason) = match trouble {
        None => (StatusCode::OK, "true", String::new()),
        Some(error) => (StatusCode::SERVICE_UNAVAILABLE, "false", error.to_string()),
    };
    json::response(code, json!({ "health": health, "reason": reason }))
}
