//! Conclave's own routes, as `openapi.json` describes them.

mod applications;
mod document;
mod entry;
mod events;
mod extract;
mod ledger;
mod pages;
mod parameters;
mod past;
mod present;
mod problem;
mod schemas;
mod sealed;

use axum::http::header::ALLOW;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use bytes::Bytes;
use conclave_client_lib::Client;
use conclave_client_lib::browse::HistoryCursor;
use conclave_config::genesis::assemble::fingerprint;
use conclave_etcd::{EventStream, OwnResponse, OwnRoutes, Route};
use conclave_protocol::applications::RequestKind;
use conclave_protocol::receipt::{Demand, RECEIPT_BYTES_MAX};
use conclave_protocol::types::{RequestPosition, Sequence};
use conclave_verdict::demand;
use futures_util::future::BoxFuture;
use serde_json::value::RawValue;
use std::sync::Arc;
use tokio::sync::Semaphore;

use super::backend::Backend;
use parameters::{Parameters, number};
use problem::{Problem, ProblemKind};

/// The most histories and blocks that are fetched at once, and files that are verified. Each may take much memory.
const LARGE_MAX: usize = 4;

/// The most receipts and proofs that are fetched at once. Each has one request or value, and may wait for a checkpoint.
const PROVING_MAX: usize = 64;

/// The most extracts that are made or sent at once. Each is a temporary file that may be as large as the ledger.
const EXTRACTS_MAX: usize = 2;

/// The most present values of single keys that are read at once.
const SINGLE_MAX: usize = 64;

/// The most streams of events. Each may hold several megabytes for a slow reader.
const STREAMS_MAX: usize = 128;

/// The most bytes of JSON whose envelopes are opened. That is more than any reply has.
const OPENED_BYTES_MAX: usize = 5 << 20;

/// The most changes of a history and requests of a block in one response, and their number by default.
const LIMIT_MAX: u32 = 1000;
const LIMIT_DEFAULT: u32 = 100;

/// The routes, with the client that they use.
#[derive(Clone)]
pub(super) struct Api {
    client: Client,
    /// The client for streams of events, which must not wait behind calls.
    watching: Client,
    streams: Arc<Semaphore>,
    allows_calls: bool,
    large: Arc<Semaphore>,
    extracts: Arc<Semaphore>,
    proving: Arc<Semaphore>,
    single: Arc<Semaphore>,
}

impl OwnRoutes for Api {
    fn route(&self, head: &Parts) -> Result<Route<'_>, OwnResponse> {
        let segments = segments(head);
        let found = self.find(&segments, head);
        let methods = match segments[..] {
            ["applications", _, "call" | "query"] | ["verify" | "endorse" | "wrap" | "open"] => {
                "POST"
            }
            ["entry"] => "GET, PUT, DELETE",
            _ => "GET",
        };
        if methods.split(", ").all(|it| head.method != it)
            && !found.as_ref().is_err_and(|it| it.cause == ProblemKind::NotFound)
        {
            let problem =
                ProblemKind::WrongMethod.because(format!("this route takes only {methods}"));
            let header = Some(Box::new((ALLOW, HeaderValue::from_static(methods))));
            return Err(OwnResponse { header, ..problem.into() });
        }
        Ok(found?)
    }

    fn events<'a>(
        &'a self,
        head: &'a Parts,
    ) -> Option<BoxFuture<'a, Result<EventStream, OwnResponse>>> {
        let ["applications", name, "events"] = segments(head)[..] else { return None };
        let stream = async move { Ok(self.stream(name, head).await?) };
        (head.method == "GET").then(|| Box::pin(stream) as _)
    }

    fn is_listing(&self, head: &Parts) -> bool {
        matches!(
            events::follows(&mut Parameters::of(head.uri.query().unwrap_or_default())),
            Ok(false)
        )
    }
}

impl Api {
    pub(super) fn new(backend: &Backend, allows_calls: bool) -> Self {
        Self {
            client: backend.calls.clone(),
            watching: backend.control.clone(),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            allows_calls,
            large: Arc::new(Semaphore::new(LARGE_MAX)),
            extracts: Arc::new(Semaphore::new(EXTRACTS_MAX)),
            proving: Arc::new(Semaphore::new(PROVING_MAX)),
            single: Arc::new(Semaphore::new(SINGLE_MAX)),
        }
    }

    fn find(&self, segments: &[&str], head: &Parts) -> Result<Route<'_>, Problem> {
        self.require_own_cluster(head)?;
        let mut query = Parameters::of(head.uri.query().unwrap_or_default());
        let route = match *segments {
            ["openapi.json"] => reading("openapi", |_| self.document()),
            ["entry"] => self.entry(&mut query, head)?,
            ["applications"] => reading("applications", |_| self.applications()),
            ["applications", name, "call"] => {
                self.invocation(RequestKind::Call, name, &mut query, head)?
            }
            ["applications", name, "query"] => {
                self.invocation(RequestKind::Query, name, &mut query, head)?
            }
            ["applications", name, "lookup"] => self.lookup(name, &mut query)?,
            ["applications", _, "events"] => {
                return Err(ProblemKind::WrongMethod.because("this route takes only GET"));
            }
            ["wrap"] => {
                let (prefix, about) = (query.text("prefix")?, query.text("about")?);
                let client = self.with_readers_of(&mut query)?;
                let body_bytes_max = self.client.transaction_bytes_max();
                Route {
                    body_bytes_max,
                    ..reading("wrap", |body| sealed::wrap(client, prefix, about, body))
                }
            }
            ["open"] => {
                let discloses = query.flag("disclose")?;
                Route {
                    body_bytes_max: OPENED_BYTES_MAX,
                    ..reading("open", move |body| {
                        sealed::open(self.client.clone(), body, discloses)
                    })
                }
            }
            ["keys"] if query.has("at") => {
                let asked = past::PastPageRequest::rows(&mut query)?;
                reading("keys", move |_| self.past(asked))
            }
            ["keys"] => {
                let asked = past::PastPageRequest::rows(&mut query)?;
                reading("keys", move |_| async move {
                    // Before cluster version 2 the store has no revisions, so only blocks keep the pages together.
                    if self.client.has_switched().await {
                        self.present(asked.paging).await
                    } else {
                        self.past(asked).await
                    }
                })
            }
            ["changes"] => {
                let asked = past::PastPageRequest::period(&mut query)?;
                reading("changes", move |_| self.past(asked))
            }
            ["extract"] => {
                let request = self.extract_request(&mut query)?;
                responding("extract", |_| self.extract(request))
            }
            ["history"] if query.has("prefix") => {
                return Err(ProblemKind::Malformed
                    .because("the history of a prefix is at /conclave/v1/changes"));
            }
            ["history"] => {
                let (key, deleted) = (query.key()?, query.flag("deleted")?);
                let limit = query.number("limit", 1..=LIMIT_MAX)?.unwrap_or(LIMIT_DEFAULT);
                let after =
                    query.parsed("after", "the `next` of the page before", HistoryCursor::parse)?;
                reading("history", move |_| self.history(key, limit, deleted, after))
            }
            ["blocks", height] => {
                let height = Sequence(number("height", height, 1..=u64::MAX)?);
                let from = query.number("from", 0..=u32::MAX)?.unwrap_or(0);
                let limit = query.number("limit", 1..=LIMIT_MAX)?.unwrap_or(LIMIT_DEFAULT);
                reading("block", move |_| self.block(height, from, limit))
            }
            ["receipts", height, index] => {
                let height = Sequence(number("height", height, 1..=u64::MAX)?);
                let index = number("index", index, 0..=u32::MAX)?;
                // Every receipt has at most this version, and JavaScript can parse it.
                query.number("version", 4..=4)?;
                let position = RequestPosition { height, index };
                match query.disclosure()? {
                    None => reading("receipt", move |_| self.receipt(position)),
                    Some(labels) => {
                        let key = query.bytes("key").unwrap_or_default();
                        reading("receipt", move |_| self.disclosed_receipt(position, key, labels))
                    }
                }
            }
            ["proof"] => {
                let (key, disclosure) = (query.key()?, query.disclosure()?);
                reading("proof", |_| self.proof(key, disclosure))
            }
            ["verify"] => {
                let demand = self.demand(&mut query)?;
                Route {
                    body_bytes_max: RECEIPT_BYTES_MAX,
                    ..reading("verify", |file| self.verify(file, demand))
                }
            }
            ["endorse"] => Route {
                body_bytes_max: RECEIPT_BYTES_MAX,
                ..reading("endorse", |file| self.endorse(file))
            },
            _ => {
                return Err(ProblemKind::NotFound
                    .because("there is no such route; /conclave/v1/openapi.json lists them"));
            }
        };
        query.finish().map(|()| route)
    }

    /// Refuses a request that names another cluster, whose caller would learn of its mistake only from the receipt.
    fn require_own_cluster(&self, head: &Parts) -> Result<(), Problem> {
        let own = self.client.cluster();
        match head.headers.get("conclave-cluster") {
            Some(named) if *named != own.to_string() => Err(ProblemKind::OtherCluster.because(format!(
                "this gateway's cluster has the fingerprint {}, and the caller's genesis another; nothing was sent",
                fingerprint(&own)
            ))),
            Some(_) | None => Ok(()),
        }
    }

    fn demand(&self, query: &mut Parameters<'_>) -> Result<Demand, Problem> {
        let count = query.parsed("signers", "quorum", |text| text.parse().ok())?;
        demand(count, &query.texts("signed_by")?, self.client.genesis())
            .map_err(|error| ProblemKind::Malformed.because(error))
    }
}

fn segments(head: &Parts) -> Vec<&str> {
    head.uri.path().strip_prefix("/conclave/v1/").unwrap_or_default().split('/').collect()
}

/// The JSON of a body.
fn json_in(body: &[u8]) -> Result<String, Problem> {
    let malformed = |error: &dyn std::error::Error| {
        ProblemKind::Malformed.because(format!("the body is not JSON: {error}"))
    };
    let text = conclave_config::text::decode(body).map_err(|it| malformed(&it))?;
    serde_json::from_str(&text).map(|it| RawValue::get(it).to_owned()).map_err(|it| malformed(&it))
}

/// A route that takes no body and changes nothing. Its handler returns JSON.
fn reading<'a, F>(method: &'static str, handler: impl FnOnce(Bytes) -> F + Send + 'a) -> Route<'a>
where
    F: Future<Output = Result<String, Problem>> + Send + 'a,
{
    responding(method, |body| async { Ok(OwnResponse::new(StatusCode::OK, handler(body).await?)) })
}

/// As [`reading`], for a handler that makes the whole response.
fn responding<'a, F>(
    method: &'static str,
    handler: impl FnOnce(Bytes) -> F + Send + 'a,
) -> Route<'a>
where
    F: Future<Output = Result<OwnResponse, Problem>> + Send + 'a,
{
    let respond = |body| async { handler(body).await.unwrap_or_else(Problem::into) };
    Route {
        method,
        body_bytes_max: 0,
        writes: None,
        handler: Box::new(|body| Box::pin(respond(body))),
    }
}
