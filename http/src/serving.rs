//! Serves one connection with hyper.

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Incoming};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::convert::Infallible;
use std::io::{self, Cursor};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tower::{Service, ServiceExt as _};

use crate::BoxError;
use crate::activity::Activity;
use crate::bodies::{BoxBody, RequestBody, Unanswered};
use crate::connections::Connection;
use crate::limits::Limits;

/// The most requests in flight on one connection. etcd's clients put all of theirs on one.
const REQUESTS_MAX: u32 = 16_384;

/// After this silence a client of HTTP/2 is pinged, and after as long again its connection and watches are dropped.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(120);

/// The most bytes of a head in HTTP/1, of which a URL may have half.
const HEAD_BYTES_MAX: usize = 128 << 10;

/// The first bytes of HTTP/2 (RFC 9113, §3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A connection of any kind.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

type Responding = BoxFuture<'static, Result<Response<BoxBody>, Infallible>>;
type Handler = Box<dyn Fn(Request<RequestBody>) -> Responding + Send + Sync>;

impl Connection {
    /// Serves requests until the caller leaves, stalls or is displaced. After `stop`, it only finishes those in flight.
    pub async fn serve<S, B>(
        mut self,
        io: Box<dyn Io>,
        limits: Limits,
        service: S,
        stop: impl Future<Output = ()> + Send + 'static,
    ) where
        S: Service<Request<RequestBody>, Response = Response<B>, Error = Infallible, Future: Send>,
        S: Clone + Send + Sync + 'static,
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let boxed =
            |response: Response<B>| response.map(|it| it.map_err(io::Error::other).boxed_unsync());
        let handler: Handler = Box::new(move |request| {
            service.clone().oneshot(request).map(move |it| it.map(boxed)).boxed()
        });
        let activity = Arc::clone(&self.activity);
        let ended = tokio::select! {
            biased;
            served = run(io, limits, handler, Arc::clone(&activity), stop.boxed()) => served,
            () = activity.stalled(limits) => Err("its caller has stalled".into()),
            () = self.displaced() => Err("it gave way to a new one".into()),
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "a connection failed");
        }
    }
}

/// An `async fn` is compiled in the crate that polls it. The boxes keep hyper in this crate, which is optimized also where the
/// command line is not.
#[inline(never)]
fn run(
    mut io: Box<dyn Io>,
    limits: Limits,
    handler: Handler,
    activity: Arc<Activity>,
    mut stop: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), BoxError>> {
    Box::pin(async move {
        let first = tokio::select! {
            first = tokio::time::timeout(limits.stall, first_bytes(&mut io)) => first??,
            () = &mut stop => return Ok(()),
        };
        Ok(with_hyper((first, io), limits, handler, activity, stop).await?)
    })
}

/// Serves the protocol that the first bytes name.
fn with_hyper(
    (first, io): (Vec<u8>, Box<dyn Io>),
    limits: Limits,
    handler: Handler,
    activity: Arc<Activity>,
    stop: BoxFuture<'static, ()>,
) -> BoxFuture<'static, hyper::Result<()>> {
    let service = service_fn(move |request: Request<Incoming>| {
        let unanswered = Arc::new(Unanswered(activity.begin_request()));
        let responding = handler(request.map(|it| RequestBody::new(it, &unanswered)));
        responding.map(move |it| it.map(|response| unanswered.answer(response)))
    });
    let is_http2 = limits.serves_http2 && first.starts_with(PREFACE);
    let (reader, writer) = tokio::io::split(io);
    let io = TokioIo::new(tokio::io::join(Cursor::new(first).chain(reader), writer));
    if is_http2 {
        let serving = http2().serve_connection(io, service);
        finishing(serving, stop, http2::Connection::graceful_shutdown).boxed()
    } else {
        let serving = http1(limits).serve_connection(io, service);
        finishing(serving, stop, http1::Connection::graceful_shutdown).boxed()
    }
}

/// Drives a connection to its end, and tells it when the server stops.
async fn finishing<C: Future>(
    serving: C,
    stop: BoxFuture<'static, ()>,
    shut_down: fn(Pin<&mut C>),
) -> C::Output {
    let mut serving = pin!(serving);
    tokio::select! {
        biased;
        served = &mut serving => served,
        () = stop => {
            shut_down(serving.as_mut());
            serving.await
        }
    }
}

/// Reads until the protocol is known. hyper-util's detection would wait for that without a deadline.
async fn first_bytes(io: &mut Box<dyn Io>) -> io::Result<Vec<u8>> {
    let mut first = Vec::with_capacity(1024);
    while first.len() < PREFACE.len() && PREFACE.starts_with(&first) {
        if io.read_buf(&mut first).await? == 0 {
            break;
        }
    }
    Ok(first)
}

fn http1(limits: Limits) -> http1::Builder {
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(limits.stall)
        .max_header_size(HEAD_BYTES_MAX)
        .max_buf_size(HEAD_BYTES_MAX)
        // Otherwise hyper may copy the pieces of a response, which would then seem to be written.
        .writev(true);
    http
}

fn http2() -> http2::Builder<TokioExecutor> {
    let mut http = http2::Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new())
        .auto_date_header(false)
        .max_concurrent_streams(REQUESTS_MAX)
        // A client cancels all its requests at once when a deadline passes, which is not an attack.
        .max_pending_accept_reset_streams(REQUESTS_MAX as usize)
        .max_local_error_reset_streams(None)
        // Larger than the window of a stream, so that one whose requests wait does not stall the others.
        .initial_connection_window_size(4 << 20)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_INTERVAL);
    http
}
