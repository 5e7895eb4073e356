//! TCP ports.

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::Body;
use socket2::{SockRef, TcpKeepalive};
use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tower::Service;

use crate::BoxError;
use crate::bodies::RequestBody;
use crate::connections::Connections;
use crate::limits::Limits;
use crate::serving::PING_INTERVAL;

/// The pause after a connection could not be accepted, as when the process has too many open files.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves a port without TLS for ever, each connection on a task of its own. Callers are told apart by their address.
pub async fn serve_port<S, B>(
    listener: TcpListener,
    connections_max: usize,
    limits: Limits,
    service: S,
) -> Infallible
where
    S: Service<Request<RequestBody>, Response = Response<B>, Error = Infallible, Future: Send>,
    S: Clone + Send + Sync + 'static,
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let connections = Connections::new(connections_max);
    loop {
        match listener.accept().await {
            Ok((socket, from)) => {
                if let Some(connection) =
                    tune(&socket).ok().and_then(|()| connections.admit(from.ip()))
                {
                    let (io, service) = (Box::new(socket), service.clone());
                    tokio::spawn(connection.serve(io, limits, service, pending()));
                }
                // A displaced connection has to close its socket, and a new one to read its request, before the next one comes.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                tracing::debug!(%error, "a connection could not be accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Sets the options of an accepted socket.
///
/// # Errors
/// If the connection has failed already.
pub fn tune(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let socket = SockRef::from(socket);
    // With megabytes in the system's buffer, a slow reader would seem to have stalled. Some sandboxes lack this option.
    #[cfg(target_os = "linux")]
    let _ = socket.set_tcp_notsent_lowat(128 << 10);
    // HTTP/1 has no pings, and a quiet stream would outlive its caller's host.
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(PING_INTERVAL))
}
