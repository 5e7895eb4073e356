//! Accepts connections, and serves gRPC and plain HTTP on each.

use conclave_http::{Connection, Io, Limits, RequestBody, serve_port};
use conclave_system::users::check_connections_are_named;
use futures_util::future::{BoxFuture, FutureExt as _, select_all};
use http::header::CONNECTION;
use http::{HeaderValue, Request};
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tonic::body::Body;
use tower::service_fn;

use crate::authority::Lenient;
use crate::caller::{Caller, CallerId};
use crate::cluster::Cluster;
use crate::gateway::{Gateway, Identity, Options};
use crate::listener::{AcceptedConnection, IdentifiedConnection, Listener};
use crate::log::is_news;
use crate::probes;
use crate::routes::{respond, respond_to_probe};
use crate::tls::Tls;

/// The places at which a gateway listens.
pub struct Server {
    listeners: Vec<Listener>,
    probes: Option<TcpListener>,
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
        self.probes = Some(listener);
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

    /// Serves each connection on a task of its own, until `stop` ends, and returns its output. Then it accepts nothing new, ends the
    /// streams and the waits for locks, and finishes the other requests that are in flight, for no longer than `patience`.
    pub async fn serve<T>(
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
        let probes = probes.into_iter().map(|it| serve_probes(Arc::clone(&gateway), it).boxed());
        let serving = async {
            let clients = listeners.iter().map(|it| serve_clients(&gateway, it));
            let stopped = tokio::select! {
                (never, ..) = select_all(clients) => match never {},
                stopped = stop => stopped,
            };
            drop(listeners);
            gateway.is_stopping.send_replace(true);
            let finished = async {
                gateway.metrics.connections.closed().await;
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
        if let Some(counted) = accepted.caller().and_then(|it| count_connection(gateway, it)) {
            tokio::spawn(serve_client(Arc::clone(gateway), accepted, counted));
        }
        // A displaced connection has to close its socket before the next one comes.
        tokio::task::yield_now().await;
    }
}

async fn serve_client(
    gateway: Arc<Gateway>,
    accepted: AcceptedConnection,
    mut counted: Connection,
) {
    let opened = tokio::select! {
        opened = accepted.open() => opened,
        () = counted.displaced() => None,
        () = gateway.stopping() => None,
    };
    let Some(IdentifiedConnection { connection, caller, admitted }) = opened else { return };
    let Some(admitted) = admitted else {
        return serve_connection(gateway, counted, connection, Arc::new(caller)).await;
    };
    // From now on the connection counts for its certificate, since many callers may share an address, and one may have many.
    drop(counted);
    if let Some(counted) = count_connection(&gateway, caller.id()) {
        tokio::select! {
            () = serve_connection(gateway, counted, connection, Arc::new(caller)) => {}
            () = admitted.distrusted() => {}
        }
    }
}

fn count_connection(gateway: &Gateway, caller: CallerId) -> Option<Connection> {
    let counted = gateway.metrics.connections.admit(caller.clone());
    if counted.is_none() && is_news("connections") {
        let open = gateway.metrics.connections.count();
        tracing::warn!(
            "a connection of {caller} was closed: {open} are open, and it has its share of the limit, which `ulimit -Hn` may lower"
        );
    }
    counted
}

async fn serve_probes(gateway: Arc<Gateway>, listener: TcpListener) -> Infallible {
    let (_, connections_max) = gateway.options.connections_max();
    let service = service_fn(move |request: Request<RequestBody>| {
        let (gateway, (head, _)) = (Arc::clone(&gateway), request.into_parts());
        async move {
            let mut response = respond_to_probe(&gateway, &head).await;
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            Ok(response)
        }
    });
    serve_port(listener, connections_max, Limits::default(), service).await
}

async fn serve_connection(
    gateway: Arc<Gateway>,
    counted: Connection,
    connection: Box<dyn Io>,
    caller: Arc<Caller>,
) {
    let stopping = gateway.stopping();
    let service = service_fn(move |request: Request<RequestBody>| {
        // This future is moved several times, and has kilobytes.
        Box::pin(respond(Arc::clone(&gateway), request.map(Body::new), Arc::clone(&caller))).map(Ok)
    });
    let limits = Limits { serves_http2: true, ..Limits::default() };
    counted.serve(Box::new(Lenient::new(connection)), limits, service, stopping).await;
}
