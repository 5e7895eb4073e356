//! The routes for probes and monitoring. None of them reads a key or writes.

use http::{Response, StatusCode, Uri};
use serde_json::json;
use std::convert::Infallible;
use std::time::Duration;
use tonic::body::Body;

use crate::body::text_response;
use crate::gateway::Gateway;
use crate::json;
use crate::listener::Need;
use crate::log::is_news;
use crate::maintenance::ETCD_VERSION;

/// The interval at which the gateway checks what its listeners need.
const WATCH_PAUSE: Duration = Duration::from_secs(5);

/// The route's name in the metrics and its response; `None` for any other path.
pub(crate) async fn respond(
    gateway: &Gateway,
    uri: &Uri,
) -> Option<(&'static str, Response<Body>)> {
    let plain =
        |code, text: &str| text_response(code, "text/plain; charset=utf-8", format!("{text}\n"));
    Some(match uri.path() {
        "/livez" => ("livez", plain(StatusCode::OK, "ok")),
        "/readyz" => match not_ready(gateway).await {
            None => ("readyz", plain(StatusCode::OK, "ok")),
            Some(reason) => ("readyz", plain(StatusCode::SERVICE_UNAVAILABLE, &reason)),
        },
        "/health" => ("health", health(gateway, uri).await),
        "/version" => {
            let conclave = env!("CARGO_PKG_VERSION");
            let versions = json!({ "etcdserver": ETCD_VERSION, "etcdcluster": ETCD_VERSION, "conclave": conclave });
            ("version", json::response(StatusCode::OK, versions))
        }
        "/metrics" => {
            let content_type = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            let expires = gateway.needs.iter().find_map(|need| match need {
                Need::Certificate(tls) => Some(tls.expires()),
                Need::SocketFile(..) => None,
            });
            let text = gateway.metrics.text(not_ready(gateway).await.is_none(), expires);
            ("metrics", text_response(StatusCode::OK, content_type, text))
        }
        _ => return None,
    })
}

/// Logs why the gateway cannot serve, even if nobody probes it.
pub(crate) async fn watch(gateway: &Gateway) -> Infallible {
    loop {
        if let Some(reason) = own_trouble(gateway) {
            log(&reason);
        }
        tokio::time::sleep(WATCH_PAUSE).await;
    }
}

/// Why the gateway cannot serve a new client, if it cannot.
async fn not_ready(gateway: &Gateway) -> Option<String> {
    if *gateway.is_stopping.borrow() {
        return Some("the gateway is stopping".to_owned());
    }
    let trouble = match own_trouble(gateway) {
        Some(trouble) => trouble,
        None => gateway.probe().await.err()?.to_string(),
    };
    log(&trouble);
    Some(trouble)
}

fn own_trouble(gateway: &Gateway) -> Option<String> {
    let is_full = gateway.metrics.connections.is_full();
    let full = is_full.then(|| "the gateway has as many connections as it allows".to_owned());
    gateway.needs.iter().find_map(Need::trouble).or_else(|| gateway.cluster.fault()).or(full)
}

fn log(reason: &str) {
    if is_news("not ready") {
        tracing::warn!(reason, "the gateway is not ready");
    }
}

/// The gateway is healthy if its client works and a linearizable read succeeds. With `serializable=true` a probe asks about the process alone.
async fn health(gateway: &Gateway, uri: &Uri) -> Response<Body> {
    let is_local = uri.query().is_some_and(|it| it.split('&').any(|it| it == "serializable=true"));
    let trouble = if is_local {
        None
    } else {
        gateway
            .cluster
            .barrier()
            .await
            .err()
            .map(|it| it.to_string())
            .or_else(|| gateway.cluster.fault())
    };
    let (code, health, reason) = match trouble {
        None => (StatusCode::OK, "true", String::new()),
        Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, "false", reason),
    };
    json::response(code, json!({ "health": health, "reason": reason }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::caller::CallerId;
    use crate::fixture::{Script, gateway};
    use conclave_http::{Connections, Limits};
    use std::future::pending;
    use std::sync::Arc;
    use tokio::io::AsyncWriteExt as _;
    use tokio::sync::Notify;

    #[tokio::test]
    async fn a_gateway_whose_connections_are_all_busy_is_not_ready() {
        let mut gateway = Arc::into_inner(gateway(&Script::default())).unwrap();
        gateway.metrics.connections = Connections::new(1);
        let connection = gateway.metrics.connections.admit(CallerId::User(1)).unwrap();
        assert_eq!(not_ready(&gateway).await, None, "a quiet connection would give way");
        let ((mut caller, io), began) = (tokio::io::duplex(100), Arc::new(Notify::new()));
        let begins = Arc::clone(&began);
        let never = tower::service_fn(move |_| {
            begins.notify_one();
            pending::<Result<Response<Body>, Infallible>>()
        });
        let serving =
            tokio::spawn(connection.serve(Box::new(io), Limits::default(), never, pending()));
        caller.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        began.notified().await;
        assert!(not_ready(&gateway).await.is_some_and(|reason| reason.contains("connections")));
        drop(caller);
        serving.await.unwrap();
        assert_eq!(not_ready(&gateway).await, None);
    }
}
