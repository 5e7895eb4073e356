//! Serves the page over HTTP, only to browsers on this machine.
//!
//! Other pages in the same browser can reach this port too, so there are three guards. Every path begins with a token
//! that only the printed address has. The `Host` header must be `localhost` or a loopback address, because another
//! page could otherwise read this one through a name that resolves to the address. A write must come from the page
//! itself, as its `Origin` header shows.

use axum::body::{Body, HttpBody as _};
use axum::extract::{Path, Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, HOST, ORIGIN, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{self, Next};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use conclave_client_lib::Client;
use conclave_config::ExitCode;
use conclave_http::{Limits, fitting_connections, offload, serve_port};
use conclave_protocol::types::ReplicaId;
use conclave_system::process::open_files_max;
use futures_util::stream::Stream;
use serde_json::Value;
use std::convert::Infallible;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use tempfile::NamedTempFile;
use tokio::net::TcpListener;

use super::demonstration::{Ask, Demonstration};
use super::site::{Owner, Reply, Site};
use super::{
    applications, assets, chain, ledger, ledger_changes, ledger_receipts, members, recordings,
    replay, tables,
};
use crate::cli::output::Failure;

/// The page loads nothing but its own files, and talks to nobody but this server.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
     img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The reply to a path without the token.
const EXPIRED: &str =
    "this address changes at each start; open the one that the command has printed\n";

/// The most open connections. A browser opens six.
const CONNECTIONS_MAX: usize = 256;

/// A page that opens only under the address with its token.
pub struct Page {
    listener: TcpListener,
    address: SocketAddr,
    token: String,
    /// The file that leads a browser to the page. It is removed when the page ends.
    redirect: OnceLock<NamedTempFile>,
    pub(super) owner: Option<Owner>,
}

impl Page {
    /// Listens on an address that no other machine can reach, because anybody who opens the page can write with the
    /// user's key.
    pub async fn bind(address: SocketAddr) -> Result<Self, Failure> {
        if !address.ip().is_loopback() {
            return Err(Failure::invalid(format!(
                "{address} can be reached from other machines, and the page writes with your key: listen on 127.0.0.1, and \
                 forward the port by SSH where you need it elsewhere"
            )));
        }
        let failed =
            |error| Failure::new(ExitCode::Io, format!("cannot listen on {address}: {error}"));
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(Self {
            listener,
            address,
            token: format!("{:032x}", rand::random::<u128>()),
            redirect: OnceLock::new(),
            owner: None,
        })
    }

    /// The page's address, with its token.
    pub fn url(&self) -> String {
        format!("http://{}/{}/", self.address, self.token)
    }

    /// Opens the page in this machine's browser.
    pub fn open(&self) -> Result<(), Failure> {
        self.start_browser().map_err(|error| {
            Failure::new(
                ExitCode::Io,
                format!(
                    "cannot start a browser ({error}): open {} yourself, without --open",
                    self.url()
                ),
            )
        })
    }

    /// Every user of this machine can read the command line of a process, so the token must not be on the browser's. The
    /// browser gets a file that only this user can read, and that redirects it to the page.
    fn start_browser(&self) -> io::Result<()> {
        let url = self.url();
        let mut file =
            tempfile::Builder::new().prefix("conclave-view-").suffix(".html").tempfile()?;
        writeln!(
            file,
            "<!doctype html><meta charset=\"utf-8\"><meta http-equiv=\"refresh\" content=\"0; url={url}\">\
             <title>Conclave</title><a href=\"{url}\">Open the page of Conclave</a>"
        )?;
        open::that_detached(self.redirect.get_or_init(|| file).path())
    }

    /// Serves until the process is interrupted.
    pub async fn serve(
        self,
        client: Client,
        demonstration: Option<Demonstration>,
    ) -> Result<(), Failure> {
        let site = Site {
            client: Arc::new(client),
            calls: Arc::default(),
            feed: Arc::default(),
            signers: Arc::default(),
            owner: self.owner.map(Arc::new),
            demonstration,
        };
        let (token, recordings) = (&self.token, Arc::<recordings::Recordings>::default());
        let router = Router::new()
            .route(&format!("/{token}/"), get(assets::index))
            .nest(&format!("/{token}"), routes().merge(recordings::routes(recordings.clone())))
            .fallback(async || (StatusCode::NOT_FOUND, EXPIRED))
            .layer(middleware::from_fn(guard))
            .with_state(site.clone());
        let connections_max = fitting_connections(CONNECTIONS_MAX, open_files_max());
        let record = async {
            if let Some(Demonstration { board, .. }) = &site.demonstration {
                recordings.record(&site.client, board.clone()).await;
            }
        };
        tokio::select! {
            never = serve_port(self.listener, connections_max, Limits::default(), router) => match never {},
            _ = async { tokio::join!(site.feed.run(&site.client), record) } => Ok(()),
        }
    }
}

/// The routes below the token that share the site. A screen that needs routes of its own merges them here.
fn routes() -> Router<Site> {
    Router::new()
        .route("/page/{name}", get(assets::file))
        .route("/events", get(events))
        .route("/ask", post(ask))
        .route("/proof/{replica}", get(proof))
        .merge(applications::routes())
        .merge(tables::routes())
        .merge(chain::routes())
        .merge(members::routes())
        .merge(replay::routes())
        .merge(ledger::routes())
        .merge(ledger_changes::routes())
        .merge(ledger_receipts::routes())
}

/// Whether a request comes from the page itself, or from a user who opens it.
fn is_own(request: &Request<Body>) -> bool {
    let header = |name| request.headers().get(name).and_then(|value| value.to_str().ok());
    let Some(host) = header(HOST).filter(|host| is_loopback(host)) else { return false };
    let origin = header(ORIGIN).and_then(|origin| origin.strip_prefix("http://"));
    request.method().is_safe() || origin == Some(host)
}

/// Whether a `Host` header names the browser's own machine, in a way that no DNS server can change. The port may be any,
/// because behind SSH forwarding the browser uses another one than this server.
fn is_loopback(host: &str) -> bool {
    let with_port = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    let name = with_port.map_or(host, |(name, _)| name);
    name.eq_ignore_ascii_case("localhost")
        || format!("{name}:0").parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
}

async fn guard(request: Request<Body>, next: Next) -> Response {
    if !is_own(&request) {
        let advice = "use the address that `conclave view` printed; behind SSH forwarding, use localhost and the forwarded port\n";
        return (StatusCode::FORBIDDEN, advice).into_response();
    }
    // A body that does not state its length may be large.
    let bytes = request.body().size_hint().upper().and_then(|it| usize::try_from(it).ok());
    let mut response = offload(bytes.unwrap_or(usize::MAX), next.run(request)).await;
    let headers = response.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    // nginx would otherwise hold the events back.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

/// Sends each new picture to the browser, as long as it listens.
async fn events(State(site): State<Site>) -> Sse<impl Stream<Item = Result<Event, Infallible>>> {
    let board = site.demonstration.map(|demonstration| demonstration.board);
    Sse::new(site.feed.events(board)).keep_alive(KeepAlive::default())
}

/// Replies with the proof that a replica lied.
async fn proof(State(site): State<Site>, Path(replica): Path<u16>) -> Reply {
    Ok(Json(site.feed.liars.proof(ReplicaId(replica), site.client.genesis())?))
}

/// Passes a pressed button on to the demonstration, which takes one at a time.
async fn ask(State(site): State<Site>, Json(ask): Json<Ask>) -> Reply {
    let demonstration = site.demonstration.ok_or("only a demonstration has buttons")?;
    demonstration.asked.try_send(ask).map_err(|_| "the last button's work is not done yet")?;
    Ok(Json(Value::Null))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(method: &str, host: &str, origin: &str) -> bool {
        let request = Request::builder().method(method).header(HOST, host).header(ORIGIN, origin);
        is_own(&request.body(Body::empty()).unwrap())
    }

    #[test]
    fn the_page_opens_under_every_loopback_name_and_any_forwarded_port() {
        for host in [
            "127.0.0.1:8080",
            "127.0.0.1:9000",
            "localhost:9000",
            "localhost",
            "[::1]:9000",
            "[::1]",
        ] {
            assert!(
                allows("GET", host, "") && allows("POST", host, &format!("http://{host}")),
                "{host}"
            );
        }
    }

    #[test]
    fn other_names_are_refused_and_so_are_writes_from_other_pages_of_this_machine() {
        for host in [
            "",
            "example.com",
            "localhost.example.com:80",
            "127.0.0.1.example.com",
            "192.0.2.1:80",
            "a@localhost",
        ] {
            assert!(
                !allows("GET", host, "") && !allows("POST", host, &format!("http://{host}")),
                "{host}"
            );
        }
        for origin in
            ["http://localhost:3000", "http://localhost", "http://127.0.0.1:9000", "null", ""]
        {
            assert!(!allows("POST", "localhost:9000", origin), "{origin}");
        }
    }
}
