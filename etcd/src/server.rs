//! Accepts connections, and serves gRPC and plain HTTP on each.

use conclave_system::users::check_connections_are_named;
use futures_util::future::{BoxFuture, FutureExt as _, select_all};
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tonic::body::Body;

use crate::authority::Lenient;
use crate::caller::{Caller, CallerId};
use crate::capped::Permit;
use crate::cluster::Cluster;
use crate::gateway::{Gateway, Identity, Options};
use crate::listener::{Accepted, Connection, Listener, Opened};
use crate::log::is_news;
use crate::probes;
use crate::routes::{respond, respond_to_probe};
use crate::tls::Tls;

/// The most requests in flight on one connection. etcd's clients put all of theirs on one.
const REQUESTS_MAX: u32 = 16_384;

/// After this silence a client is pinged, and after as long again its connection and watches are dropped.
const PING_INTERVAL: Duration = Duration::from_secs(120);

/// The most connections at the port for probes, which anybody may reach, and the longest that each lasts.
const PROBES_MAX: usize = 256;
const PROBE_CONNECTION_TIME: Duration = Duration::from_secs(30);

/// The places at which a gateway listens.
pub struct Server {
    listeners: Vec<Listener>,
    probes: Option<Listener>,
    url: String,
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
        let url = format!(
            "{}://{}",
            if tls.is_some() { "https" } else { "http" },
            listener.local_addr()?
        );
        Ok(Self { listeners: vec![Listener::Tcp(listener, tls)], probes: None, url })
    }

    /// Listens on a Unix socket, which this user and its group may open.
    ///
    /// # Errors
    /// If the socket cannot be made, or another program listens on it.
    pub async fn bind_unix(path: &Path) -> io::Result<Self> {
        let url = format!("unix://{}", std::path::absolute(path)?.display());
        let socket = conclave_system::unix_socket::Listener::bind(path).await?;
        Ok(Self { listeners: vec![Listener::Unix(socket)], probes: None, url })
    }

    /// Also listens where the other one does.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.listeners.extend(other.listeners);
        Self { probes: self.probes.or(other.probes), ..self }
    }

    /// Opens a port that serves only probes and metrics, without TLS. Returns its address.
    ///
    /// # Errors
    /// If the port cannot be used.
    pub async fn bind_probes(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?;
        self.probes = Some(Listener::Tcp(listener, None));
        Ok(address)
    }

    /// Checks that the system names the user of each connection that has no TLS.
    ///
    /// # Errors
    /// The reason why it does not.
    pub fn check_users_are_named(&self) -> io::Result<()> {
        self.listeners.iter().try_for_each(|listener| match listener {
            Listener::Tcp(port, None) => check_connections_are_named(port.local_addr()?.ip()),
            Listener::Tcp(_, Some(_)) | Listener::Unix(_) => Ok(()),
        })
    }

    /// The URL of the first place at which it listens.
    #[must_use]
    pub fn url(&self) -> String {
        self.url.clone()
    }

    /// Serves for ever, each connection on a task of its own.
    pub async fn serve(self, cluster: Box<dyn Cluster>, identity: Identity) -> Infallible {
        self.serve_with(cluster, identity, Options::default()).await
    }

    /// As [`Self::serve`], with options.
    pub async fn serve_with(
        self,
        cluster: Box<dyn Cluster>,
        identity: Identity,
        options: Options,
    ) -> Infallible {
        self.serve_until(cluster, identity, options, pending(), Duration::ZERO).await
    }

    /// As [`Self::serve_with`], until `stop` ends, and returns its output. Then it accepts nothing new, ends the streams and the
    /// waits for locks, and finishes the other requests that are in flight, for no longer than `patience`.
    pub async fn serve_until<T>(
        self,
        cluster: Box<dyn Cluster>,
        identity: Identity,
        options: Options,
        stop: impl Future<Output = T>,
        patience: Duration,
    ) -> T {
        let Self { listeners, probes, .. } = self;
        let mut gateway = Gateway::new(cluster, identity, options);
        gateway.needs = listeners.iter().filter_map(Listener::need).collect();
        let gateway = Arc::new(gateway);
        let probes = probes.iter().map(|it| serve_probes(&gateway, it).boxed());
        let serving = async {
            let clients = listeners.iter().map(|it| serve_clients(&gateway, it));
            let stopped = tokio::select! {
                (never, ..) = select_all(clients) => match never {},
                stopped = stop => stopped,
            };
            drop(listeners);
            gateway.is_stopping.send_replace(true);
            let finished = async {
                gateway.metrics.connections.released().await;
                // Requests that were waiting for locks remove their keys in separate tasks.
                gateway.metrics.streams.released().await;
            };
            if tokio::time::timeout(patience, finished).await.is_err() {
                tracing::warn!(
                    "the gateway stops although some clients have not got their responses"
                );
            }
            stopped
        };
        tokio::select! {
            (never, ..) = select_all(probes.chain([probes::watch(&gateway).boxed()])) => match never {},
            stopped = serving => stopped,
        }
    }
}

/// An `async fn` is compiled in the crate that polls it. The box keeps the whole server in this crate, which is optimized
/// also where the command line is not.
#[inline(never)]
fn serve_clients<'a>(
    gateway: &'a Arc<Gateway>,
    listener: &'a Listener,
) -> BoxFuture<'a, Infallible> {
    accept_clients(gateway, listener).boxed()
}

async fn accept_clients(gateway: &Arc<Gateway>, listener: &Listener) -> Infallible {
    loop {
        let accepted = listener.accept().await;
        if let Some(permit) = accepted.caller().and_then(|caller| count_connection(gateway, caller))
        {
            tokio::spawn(serve_client(Arc::clone(gateway), accepted, permit));
        }
    }
}

async fn serve_client(gateway: Arc<Gateway>, accepted: Accepted, permit: Permit) {
    let opened = tokio::select! {
        opened = accepted.open() => opened,
        () = gateway.stopping() => None,
    };
    let Some(Opened { connection, caller, admitted }) = opened else { return };
    let Some(admitted) = admitted else {
        return serve_connection(gateway, connection, Arc::new(caller)).await;
    };
    // From now on the connection counts for its certificate, since many callers may share an address, and one may have many.
    drop(permit);
    if let Some(_permit) = count_connection(&gateway, caller.id()) {
        tokio::select! {
            () = serve_connection(gateway, connection, Arc::new(caller)) => {}
            () = admitted.distrusted() => {}
        }
    }
}

fn count_connection(gateway: &Gateway, caller: CallerId) -> Option<Permit> {
    let permit = gateway.metrics.connections.take(caller.clone()).ok();
    if permit.is_none() && is_news("connections") {
        let open = gateway.metrics.connections.count();
        tracing::warn!(
            "a connection of {caller} was closed: {open} are open, and it has its share of the limit, which `ulimit -Hn` may lower"
        );
    }
    permit
}

async fn serve_probes(gateway: &Arc<Gateway>, listener: &Listener) -> Infallible {
    let permits = Arc::new(Semaphore::new(PROBES_MAX));
    loop {
        let opened = listener.accept().await.open().await;
        let (Some(Opened { connection, .. }), Ok(permit)) =
            (opened, Arc::clone(&permits).try_acquire_owned())
        else {
            continue;
        };
        let gateway = Arc::clone(gateway);
        tokio::spawn(async move {
            let gateway = &*gateway;
            let service = service_fn(|request: Request<Incoming>| async move {
                Ok::<_, Infallible>(respond_to_probe(gateway, &request.into_parts().0).await)
            });
            let served = http1::Builder::new()
                .keep_alive(false)
                .serve_connection(TokioIo::new(connection), service);
            let _ = tokio::time::timeout(PROBE_CONNECTION_TIME, served).await;
            drop(permit);
        });
    }
}

async fn serve_connection(
    gateway: Arc<Gateway>,
    connection: Box<dyn Connection>,
    caller: Arc<Caller>,
) {
    let stopping = gateway.stopping();
    let service = service_fn(move |request: Request<Incoming>| {
        // hyper and tokio move this future several times, and it has kilobytes.
        Box::pin(respond(Arc::clone(&gateway), request.map(Body::new), Arc::clone(&caller)))
            .map(Ok::<_, Infallible>)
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
    let mut serving = pin!(http.serve_connection(connection, service));
    let served = tokio::select! {
        served = &mut serving => served,
        () = stopping => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = served {
        tracing::debug!(%error, "a connection failed");
    }
}
