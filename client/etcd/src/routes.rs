//! Maps each request that is admitted to its handler, and counts it.

use crate::own::PREFIX;
use conclave_http::LongLived;
use futures_util::StreamExt as _;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_ORIGIN, ALLOW, CONTENT_TYPE,
};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Request, Response, StatusCode, Version};
use std::sync::Arc;
use std::time::Instant;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::body::stream_response;
use crate::caller::Caller;
use crate::exchange::Exchange;
use crate::gateway::Gateway;
use crate::log::position_text;
use crate::methods::{Codec, Method, Unread};
use crate::own::{EventStream, OwnResponse, OwnRoutes};
use crate::status::own;
use crate::{admission, json, probes};

/// The header, or in gRPC the metadata, that says where the ledger has a write.
const POSITION: HeaderName = HeaderName::from_static("conclave-position");

/// The beginnings of etcd's JSON routes. Libraries still use those of its releases before 3.4.
const JSON_PREFIXES: [&str; 3] = ["/v3/", "/v3beta/", "/v3alpha/"];

/// Responds to a request.
pub(crate) async fn respond(
    gateway: Arc<Gateway>,
    request: Request<Body>,
    caller: Arc<Caller>,
) -> Response<Body> {
    let (began, (head, mut body)) = (Instant::now(), request.into_parts());
    let refusal = admission::refusal(&gateway, &head, &caller);
    let page =
        admission::allowed_page(&gateway, &head).and_then(|it| HeaderValue::try_from(it).ok());
    if refusal.is_some() {
        gateway.budget.discard(std::mem::take(&mut body)).await;
    }
    let mut exchange = gateway.exchange(caller, "other");
    let routes = gateway.options.own_routes.as_deref();
    let (mut response, failure) = if let Some(routes) =
        routes.filter(|_| head.uri.path().starts_with(PREFIX))
    {
        match (refusal, routes.events(&head)) {
            (Some(why), _) => {
                own_response(OwnResponse::error(StatusCode::FORBIDDEN, "forbidden", why))
            }
            (None, Some(events)) => {
                exchange.method = "events";
                gateway.budget.discard(body).await;
                // The stream ends when the gateway stops, and its client then resumes elsewhere.
                let ending = |it: EventStream| {
                    if routes.is_listing(&head) {
                        it
                    } else {
                        it.take_until(gateway.stopping()).boxed()
                    }
                };
                events.await.map_or_else(own_response, |it| {
                    let mut response = stream_response("text/event-stream", ending(it));
                    response.extensions_mut().insert(LongLived);
                    (response, None)
                })
            }
            // A browser may ask whether it may send `Last-Event-ID`.
            (None, None) if page.is_some() && head.method == http::Method::OPTIONS => {
                (Response::default(), None)
            }
            (None, None) => {
                own_response(serve_own(&gateway, routes, &head, body, &mut exchange).await)
            }
        }
    } else {
        let codec = codec(&head);
        let served = match refusal {
            Some(why) => Err(own(Code::PermissionDenied, why)),
            None => {
                serve_etcd(Unread { gateway: &gateway, codec, body }, &head, &mut exchange).await
            }
        };
        let failure = served.as_ref().err().map(Status::code);
        (served.unwrap_or_else(|status| error_response(status, codec)), failure)
    };
    gateway.metrics.record(exchange.method, began, failure);
    if let Some(origin) = page {
        let resuming = HeaderValue::from_static("last-event-id");
        response.headers_mut().extend([
            (ACCESS_CONTROL_ALLOW_ORIGIN, origin),
            (ACCESS_CONTROL_ALLOW_HEADERS, resuming),
        ]);
    }
    if let Some(Ok(mut position)) =
        exchange.position.get().map(|it| HeaderValue::try_from(position_text(*it)))
    {
        // That keeps it out of HTTP/2's table of headers, where each one would displace another.
        position.set_sensitive(true);
        response.headers_mut().insert(POSITION, position);
    }
    exchange.memory.hold_until_sent(response)
}

/// Responds to a request at the port for probes.
pub(crate) async fn respond_to_probe(gateway: &Gateway, head: &Parts) -> Response<Body> {
    let other = || {
        error_response(own(Code::NotFound, "this port serves only probes and metrics"), Codec::Json)
    };
    probes::respond(gateway, &head.uri).await.map_or_else(other, |(_, response)| response)
}

fn codec(head: &Parts) -> Codec {
    let names_grpc = |value: &HeaderValue| value.as_bytes().starts_with(b"application/grpc");
    let is_grpc =
        head.version == Version::HTTP_2 && head.headers.get(CONTENT_TYPE).is_some_and(names_grpc);
    if is_grpc { Codec::Grpc } else { Codec::Json }
}

async fn serve_etcd(
    request: Unread<'_>,
    head: &Parts,
    exchange: &mut Exchange,
) -> Result<Response<Body>, Status> {
    let path = head.uri.path();
    let route = JSON_PREFIXES.iter().find_map(|it| path.strip_prefix(it));
    let is_post = head.method == http::Method::POST;
    let method = match request.codec {
        Codec::Grpc => Method::of_grpc(path),
        Codec::Json => route.filter(|_| is_post).and_then(Method::of_json),
    };
    if let Some(method) = method {
        exchange.method = method.name();
        return request.serve(method, head, exchange).await;
    }
    if request.codec == Codec::Json {
        request.gateway.budget.discard(request.body).await;
    }
    match (request.codec, route) {
        (Codec::Json, Some(_)) if !is_post => Ok(only_post()),
        (Codec::Json, None) => {
            let missing = || own(Code::NotFound, format_args!("{path} is not a route"));
            let (name, response) =
                probes::respond(request.gateway, &head.uri).await.ok_or_else(missing)?;
            exchange.method = name;
            Ok(response)
        }
        (Codec::Grpc, _) | (Codec::Json, Some(_)) => {
            Err(own(Code::Unimplemented, format_args!("the gateway does not serve {path}")))
        }
    }
}

async fn serve_own(
    gateway: &Gateway,
    routes: &dyn OwnRoutes,
    head: &Parts,
    body: Body,
    exchange: &mut Exchange,
) -> OwnResponse {
    let busy = |why| OwnResponse::error(StatusCode::TOO_MANY_REQUESTS, "busy", why);
    let route = match routes.route(head) {
        Ok(route) => route,
        Err(response) => {
            gateway.budget.discard(body).await;
            return response;
        }
    };
    exchange.method = route.method;
    let (bytes, _permit) = match gateway.budget.read(body, route.body_bytes_max).await {
        Ok(read) => read,
        Err(status) if status.code() == Code::ResourceExhausted => {
            return busy("too many requests are in flight");
        }
        Err(status) if status.code() == Code::InvalidArgument => {
            let why = format!("the body has more than {} bytes", route.body_bytes_max);
            return OwnResponse::error(StatusCode::PAYLOAD_TOO_LARGE, "too_large", why);
        }
        Err(status) => {
            return OwnResponse::error(StatusCode::BAD_REQUEST, "malformed", status.message());
        }
    };
    let writes = route.writes.is_some();
    let mut line = route.writes.and_then(|subject| gateway.write_line(exchange, || subject));
    let response = (route.handler)(bytes).await;
    if let Some(line) = &mut line {
        line.outcome = response.outcome;
    }
    // The result of a write is never withheld.
    if exchange.memory.resize(response.json.len()) || writes {
        response
    } else {
        busy("the gateway has no memory for this response; ask for less, or later")
    }
}

/// The response, and the gRPC code under which the metrics count its failure.
fn own_response(
    OwnResponse { status, json, file, header, .. }: OwnResponse,
) -> (Response<Body>, Option<Code>) {
    if let Some((length, parts)) = file {
        let mut response = stream_response("application/octet-stream", parts);
        response.headers_mut().insert(http::header::CONTENT_LENGTH, length.into());
        return (response, None);
    }
    // The text may have many megabytes, so it is not copied.
    let text = if status == StatusCode::NOT_MODIFIED { String::new() } else { json + "\n" };
    let mut response = crate::body::text_response(status, "application/json", text);
    response.headers_mut().extend(header.map(|it| *it));
    let failure = match status.as_u16() {
        ..400 => None,
        403 => Some(Code::PermissionDenied),
        404 => Some(Code::NotFound),
        409 | 410 | 412 | 422 => Some(Code::FailedPrecondition),
        429 => Some(Code::ResourceExhausted),
        500.. => Some(Code::Unavailable),
        _ => Some(Code::InvalidArgument),
    };
    (response, failure)
}

fn error_response(status: Status, codec: Codec) -> Response<Body> {
    if codec == Codec::Grpc {
        return status.into_http();
    }
    let (code, body) = json::error(&status);
    json::response(code, body)
}

fn only_post() -> Response<Body> {
    let (_, body) = json::error(&own(Code::Unimplemented, "this route takes only POST"));
    let mut response = json::response(StatusCode::METHOD_NOT_ALLOWED, body);
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::ClusterError;
    use crate::fixture::{Script, gateway, local};
    use bytes::Bytes;
    use http_body_util::{BodyExt as _, Full};

    fn post(path: &str, headers: &[(&str, &str)]) -> Request<Body> {
        let mut request = Request::post(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(Body::new(Full::new(Bytes::from(r#"{"key":"YQ=="}"#)))).unwrap()
    }

    async fn text(gateway: &Arc<Gateway>, request: Request<Body>) -> (u16, String) {
        let response = respond(Arc::clone(gateway), request, local()).await;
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
        for method in ["KV/RangeStream", "Auth/AuthEnable", "Maintenance/Snapshot"] {
            let path = format!("/etcdserverpb.{method}");
            let mut request = post(&path, &[("content-type", "application/grpc")]);
            *request.version_mut() = Version::HTTP_2;
            let response = respond(Arc::clone(&gateway), request, local()).await;
            assert_eq!(response.headers()["grpc-status"], "12", "{method}");
        }
        assert_eq!(text(&gateway, post("/v3/auth/enable", &[])).await.0, 501);
    }
}
