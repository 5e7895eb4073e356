//! Accepts connections, and serves gRPC and plain HTTP on each.

use http::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tonic::body::Body;

use crate::authority::Lenient;
use crate::cluster::Cluster;
use crate::gateway::{Gateway, Identity};
use crate::routes::respond;
use crate::tls::Tls;

/// The most requests in flight on one connection. etcd's clients put all of theirs on one.
const REQUESTS_MAX: u32 = 16_384;

/// The longest that a stranger holds a connection.
const HANDSHAKE_TIME: Duration = Duration::from_secs(10);

/// After this silence a client is pinged, and after as long again its connection and watches are dropped.
const PING_INTERVAL: Duration = Duration::from_secs(120);

/// The pause after a connection could not be accepted, as when the process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A port on which the gateway listens.
pub struct Server {
    listener: TcpListener,
    address: SocketAddr,
    tls: Option<TlsAcceptor>,
}

/// The reason why the gateway does not listen.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// Anybody who reaches the port would act with the gateway's key.
    #[error("other machines can reach this address, so it needs mutual TLS")]
    NeedsTls,
    /// The operating system refused.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A connection with or without TLS. One boxed type keeps the HTTP server from being compiled twice.
trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

impl Server {
    /// Listens on an address. Port 0 takes any that is free.
    ///
    /// # Errors
    /// If the port cannot be used, or if the address is not a loopback address and there is no TLS.
    pub async fn bind(address: SocketAddr, tls: Option<Tls>) -> Result<Self, ListenError> {
        if tls.is_none() && !address.ip().is_loopback() {
            return Err(ListenError::NeedsTls);
        }
        let listener = TcpListener::bind(address).await?;
        Ok(Self { address: listener.local_addr()?, listener, tls: tls.map(|tls| tls.0) })
    }

    /// The URL of the address on which it listens.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}://{}", if self.tls.is_some() { "https" } else { "http" }, self.address)
    }

    /// Serves for ever, each connection on a task of its own.
    pub async fn serve(self, cluster: Box<dyn Cluster>, identity: Identity) -> Infallible {
        let gateway = Arc::new(Gateway::new(cluster, identity));
        loop {
            let (socket, from) = match self.listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "a connection could not be accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let Ok(permit) = gateway.metrics.connections.take() else {
                tracing::warn!(%from, "a connection was closed because too many are open");
                continue;
            };
            let (gateway, tls) = (Arc::clone(&gateway), self.tls.clone());
            tokio::spawn(async move {
                let is_authenticated = tls.is_some();
                match open(socket, tls).await {
                    Ok(connection) => serve_connection(gateway, connection, is_authenticated).await,
                    Err(error) => tracing::warn!(%from, %error, "a handshake failed"),
                }
                drop(permit);
            });
        }
    }
}

async fn open(socket: TcpStream, tls: Option<TlsAcceptor>) -> io::Result<Box<dyn Connection>> {
    socket.set_nodelay(true)?;
    let Some(tls) = tls else { return Ok(Box::new(socket)) };
    Ok(Box::new(tokio::time::timeout(HANDSHAKE_TIME, tls.accept(socket)).await??))
}

async fn serve_connection(
    gateway: Arc<Gateway>,
    connection: Box<dyn Connection>,
    is_authenticated: bool,
) {
    let service = service_fn(move |request: Request<Incoming>| {
        let gateway = Arc::clone(&gateway);
        async move {
            Ok::<_, Infallible>(respond(gateway, request.map(Body::new), is_authenticated).await)
        }
    });
    let mut http = Builder::new(TokioExecutor::new());
    http.http1().timer(TokioTimer::new());
    http.http2()
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .max_concurrent_streams(REQUESTS_MAX)
        // A client cancels all its requests at once when a deadline passes, which is not an attack.
        .max_pending_accept_reset_streams(REQUESTS_MAX as usize)
        .max_local_error_reset_streams(None)
        // Larger than the window of a stream, so that one whose requests wait does not stall the others.
        .initial_connection_window_size(4 << 20)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_INTERVAL);
    let connection = TokioIo::new(Lenient::new(connection));
    if let Err(error) = http.serve_connection(connection, service).await {
        tracing::debug!(%error, "a connection failed");
    }
}
