//! Maps each request to its handler, once it is clear that no web page sent it.

use bytes::Bytes;
use futures_util::stream::StreamExt as _;
use http::header::{ALLOW, CONTENT_TYPE, HOST, ORIGIN};
use http::uri::Authority;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use http_body_util::Full;
use prost::Message;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::gateway::Gateway;
use crate::grpc::{self, Messages};
use crate::json::{self, FromJson, ToJson};
use crate::maintenance::ETCD_VERSION;
use crate::memory::Reservation;
use crate::status::own;

/// A method's name in the metrics, and its response.
type Served = (&'static str, Result<Response<Body>, Status>);

/// Responds to a request. `is_authenticated` says whether the client showed a certificate.
pub(crate) async fn respond(
    gateway: Arc<Gateway>,
    request: Request<Body>,
    is_authenticated: bool,
) -> Response<Body> {
    let began = Instant::now();
    let (is_grpc, memory) = (is_grpc(&request), gateway.memory.reserve());
    let (method, response) = if may_be_from_a_page(&request, is_authenticated) {
        let sentence = "the gateway serves no web pages: send no Origin header, and without TLS \
                        call it by localhost or a loopback address";
        ("other", Err(own(Code::PermissionDenied, sentence)))
    } else if is_grpc {
        serve_grpc(&gateway, request, &memory).await
    } else {
        // Boxed, so that gRPC's requests do not pay for the size of this future.
        Box::pin(serve_http(&gateway, request, &memory)).await
    };
    gateway.metrics.record(method, began, response.as_ref().err().map(Status::code));
    response.map(|response| memory.hold_until_sent(response)).unwrap_or_else(|status| {
        if is_grpc {
            return status.into_http();
        }
        let (code, body) = json::error(&status);
        json_response(code, &body)
    })
}

fn is_grpc(request: &Request<Body>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE);
    request.version() == Version::HTTP_2
        && content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// Any page in the user's browser can send requests to a loopback port, or to a server for which the browser has a
/// certificate. The browser names the page in `Origin` whenever it posts. A page can also get its own DNS name to resolve
/// to loopback and then read responses; `Host` shows that. Without TLS browsers never speak HTTP/2.
fn may_be_from_a_page(request: &Request<Body>, is_authenticated: bool) -> bool {
    let headers = request.headers();
    let may_be_rebound = !is_authenticated
        && request.version() != Version::HTTP_2
        && headers.get(HOST).is_some_and(|host| !is_loopback(host));
    may_be_rebound || headers.contains_key(ORIGIN)
}

fn is_loopback(host: &HeaderValue) -> bool {
    Authority::try_from(host.as_bytes()).is_ok_and(|authority| {
        let name = authority.host().trim_matches(['[', ']']);
        name.eq_ignore_ascii_case("localhost")
            || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    })
}

async fn serve_grpc(
    gateway: &Arc<Gateway>,
    request: Request<Body>,
    memory: &Reservation,
) -> Served {
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    let g = &**gateway;
    match path.strip_prefix("/etcdserverpb.").unwrap_or_default() {
        "KV/Range" => ("Range", unary(g, body, |it| g.range(it, memory)).await),
        "KV/Put" => ("Put", unary(g, body, |it| g.put(it)).await),
        "KV/DeleteRange" => ("DeleteRange", unary(g, body, |it| g.delete_range(it)).await),
        "KV/Txn" => ("Txn", unary(g, body, |it| g.txn(it, memory)).await),
        "KV/Compact" => ("Compact", unary(g, body, |it| g.compact(it)).await),
        "Watch/Watch" => {
            let requires_leader = head.headers.get("hasleader").is_some_and(|it| it == "true");
            ("Watch", streaming(gateway, body, |gateway, it| gateway.watch(it, requires_leader)))
        }
        "Lease/LeaseGrant" => ("LeaseGrant", unary(g, body, |it| g.grant(it)).await),
        "Lease/LeaseRevoke" => ("LeaseRevoke", unary(g, body, |it| g.revoke(it)).await),
        "Lease/LeaseKeepAlive" => ("LeaseKeepAlive", streaming(gateway, body, Gateway::keep_alive)),
        "Lease/LeaseTimeToLive" => {
            ("LeaseTimeToLive", unary(g, body, |it| g.time_to_live(it)).await)
        }
        "Lease/LeaseLeases" => ("LeaseLeases", unary(g, body, |it| g.leases(it)).await),
        "Cluster/MemberList" => ("MemberList", unary(g, body, |it| g.member_list(it)).await),
        "Maintenance/Status" => ("Status", unary(g, body, |it| g.status(it)).await),
        "Maintenance/Alarm" => ("Alarm", unary(g, body, |it| g.alarm(it)).await),
        _ => unimplemented(path),
    }
}

async fn serve_http(gateway: &Gateway, request: Request<Body>, memory: &Reservation) -> Served {
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    // Releases of etcd before 3.4 had the routes under /v3beta, and libraries still use it.
    let route = ["/v3/", "/v3beta/"].iter().find_map(|prefix| path.strip_prefix(prefix));
    let g = gateway;
    match (route, path) {
        (Some(_), _) if head.method != Method::POST => ("other", Ok(only_post())),
        (Some("kv/range"), _) => ("Range", posted(g, body, |it| g.range(it, memory)).await),
        (Some("kv/put"), _) => ("Put", posted(g, body, |it| g.put(it)).await),
        (Some("kv/deleterange"), _) => {
            ("DeleteRange", posted(g, body, |it| g.delete_range(it)).await)
        }
        (Some("kv/txn"), _) => ("Txn", posted(g, body, |it| g.txn(it, memory)).await),
        (Some(_), _) => unimplemented(path),
        (None, "/health") => ("health", Ok(health(gateway).await)),
        (None, "/version") => {
            let conclave = env!("CARGO_PKG_VERSION");
            let versions = json!({ "etcdserver": ETCD_VERSION, "etcdcluster": ETCD_VERSION, "conclave": conclave });
            ("version", Ok(json_response(StatusCode::OK, &versions)))
        }
        (None, "/metrics") => {
            let content_type = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            ("metrics", Ok(text_response(StatusCode::OK, content_type, gateway.metrics.text())))
        }
        (None, _) => ("other", Err(own(Code::NotFound, format_args!("{path} is not a route")))),
    }
}

async fn unary<
    Q: Message + Default,
    R: Message + 'static,
    F: Future<Output = Result<R, Status>>,
>(
    gateway: &Gateway,
    body: Body,
    handler: impl FnOnce(Q) -> F,
) -> Result<Response<Body>, Status> {
    let (bytes, _permit) = gateway.budget.read(body, gateway.cluster.request_bytes_max()).await?;
    let request = grpc::decode(&bytes)?;
    drop(bytes);
    handler(request).await.map(grpc::encode)
}

fn streaming<Q: Message + Default + 'static, R: Message + 'static>(
    gateway: &Arc<Gateway>,
    body: Body,
    handler: impl FnOnce(Arc<Gateway>, Messages<Q>) -> Messages<R>,
) -> Result<Response<Body>, Status> {
    let permit = gateway.metrics.streams.take()?;
    let responses = handler(Arc::clone(gateway), grpc::decode_stream(body));
    Ok(grpc::encode_stream(responses.map(move |response| {
        let _held_until_the_stream_ends = &permit;
        response
    })))
}

async fn posted<Q: FromJson, R: ToJson, F: Future<Output = Result<R, Status>>>(
    gateway: &Gateway,
    body: Body,
    handler: impl FnOnce(Q) -> F,
) -> Result<Response<Body>, Status> {
    // Base64 and the names of fields make a request larger.
    let bytes_max = 2 * gateway.cluster.request_bytes_max();
    let (bytes, _permit) = gateway.budget.read(body, bytes_max).await?;
    let request = Q::from_json(&bytes)?;
    drop(bytes);
    Ok(json_response(StatusCode::OK, &handler(request).await?.to_json()))
}

/// The gateway is healthy if a linearizable read succeeds.
async fn health(gateway: &Gateway) -> Response<Body> {
    let (code, health, reason) = match gateway.cluster.barrier().await {
        Ok(_) => (StatusCode::OK, "true", String::new()),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, "false", error.to_string()),
    };
    json_response(code, &json!({ "health": health, "reason": reason }))
}

fn unimplemented(path: &str) -> Served {
    ("other", Err(own(Code::Unimplemented, format_args!("the gateway does not serve {path}"))))
}

fn only_post() -> Response<Body> {
    let (_, body) = json::error(&own(Code::Unimplemented, "this route takes only POST"));
    let mut response = json_response(StatusCode::METHOD_NOT_ALLOWED, &body);
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
    response
}

fn json_response(code: StatusCode, body: &Value) -> Response<Body> {
    text_response(code, "application/json", format!("{body}\n"))
}

fn text_response(code: StatusCode, content_type: &'static str, text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(Bytes::from(text))));
    *response.status_mut() = code;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::ClusterError;
    use crate::fixture::{Script, gateway};
    use http_body_util::BodyExt as _;

    fn post(path: &str, headers: &[(&str, &str)]) -> Request<Body> {
        let mut request = Request::post(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(Body::new(Full::new(Bytes::from(r#"{"key":"YQ=="}"#)))).unwrap()
    }

    async fn text(gateway: &Arc<Gateway>, request: Request<Body>) -> (u16, String) {
        let response = respond(Arc::clone(gateway), request, false).await;
        let code = response.status().as_u16();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (code, String::from_utf8(body.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn a_web_page_reaches_neither_the_cluster_nor_the_metrics() {
        let script = Script::default();
        for headers in [
            &[("host", "127.0.0.1:2379"), ("origin", "https://example.com")][..],
            &[("host", "localhost:2379"), ("origin", "null")],
            &[("host", "example.com:2379")],
            &[("host", "localhost.example.com")],
            &[("host", "127.0.0.1.example.com")],
        ] {
            for path in ["/v3/kv/put", "/metrics"] {
                assert_eq!(
                    text(&gateway(&script), post(path, headers)).await.0,
                    403,
                    "{headers:?}"
                );
            }
        }
        assert!(script.lock().calls.is_empty());
        for host in ["localhost", "LOCALHOST:1", "127.0.0.2:2379", "[::1]:2379"] {
            assert!(!may_be_from_a_page(&post("/", &[("host", host)]), false), "{host}");
        }
        assert!(!may_be_from_a_page(&post("/", &[("host", "example.com")]), true));
        assert!(may_be_from_a_page(&post("/", &[("origin", "https://example.com")]), true));
    }

    #[tokio::test]
    async fn a_write_without_a_reply_times_out_and_is_not_sent_again() {
        let script = Script::default();
        script.lock().replies.push_back(Err(ClusterError::NoReply(String::new())));
        let gateway = gateway(&script);
        let (code, body) = text(&gateway, post("/v3/kv/put", &[])).await;
        assert!(code == 503 && body.contains("etcdserver: request timed out"), "{code}: {body}");
        assert_eq!(script.lock().calls.len(), 1);
        let (_, metrics) = text(&gateway, post("/metrics", &[])).await;
        let counted = r#"conclave_gateway_failures_total{method="Put",code="Unavailable"} 1"#;
        assert!(metrics.contains(counted), "{metrics}");
    }

    #[tokio::test]
    async fn a_range_that_is_too_large_is_refused_with_advice() {
        let script = Script::default();
        script.lock().read_bytes = (256 << 20) + 1;
        let (code, body) = text(&gateway(&script), post("/v3/kv/range", &[])).await;
        assert!(
            code == 429 && body.contains("larger than 256 MiB; read it with"),
            "{code}: {body}"
        );
    }

    #[tokio::test]
    async fn other_methods_of_etcd_are_unimplemented() {
        let gateway = gateway(&Script::default());
        for method in ["KV/RangeStream", "Auth/Authenticate", "Maintenance/Snapshot"] {
            let path = format!("/etcdserverpb.{method}");
            let mut request = post(&path, &[("content-type", "application/grpc")]);
            *request.version_mut() = Version::HTTP_2;
            let response = respond(Arc::clone(&gateway), request, false).await;
            assert_eq!(response.headers()["grpc-status"], "12", "{method}");
        }
        assert_eq!(text(&gateway, post("/v3/auth/enable", &[])).await.0, 501);
    }
}
