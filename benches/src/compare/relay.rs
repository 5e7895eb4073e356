//! Relays that make the servers of one machine distant from each other and from their clients.
//!
//! A relay listens on the address under which a server is known, and passes everything on to the server and back, each way
//! after [`DELAY`]. It loses nothing and limits no rate. TCP ends at the relay, so its slow start and its windows do not see
//! the distance, while those of QUIC do.

use bytes::Bytes;
use conclave_client::cli::output::Failure;
use conclave_client::cli::proxy::behind;
use conclave_config::ExitCode;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// The time from any host to any other.
pub(super) const DELAY: Duration = Duration::from_millis(25);

/// The most bytes of one read, which is the largest datagram.
const READ_BYTES: usize = 1 << 16;

/// The most chunks in flight in one direction. Beyond that the relay stops reading.
const IN_FLIGHT_MAX: usize = 8_192;

/// The relays of one cluster, until this is dropped. They have a thread of their own, so that a busy load adds no delay.
pub(super) struct Relays(Option<Runtime>);

impl Relays {
    /// Relays for a distant cluster. A near one gets none, and its servers listen where they are known.
    pub(super) fn new(is_distant: bool) -> Result<Self, Failure> {
        let runtime = || Builder::new_multi_thread().worker_threads(1).enable_all().build();
        Ok(Self(is_distant.then(runtime).transpose().map_err(failed)?))
    }

    /// Returns the address on which a server of TCP has to listen, if it is known as `front`.
    pub(super) fn tcp(&self, front: SocketAddr) -> Result<SocketAddr, Failure> {
        let Some(runtime) = &self.0 else { return Ok(front) };
        let listener = std::net::TcpListener::bind(front).map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        runtime.spawn(relay_connections(listener, behind(front)));
        Ok(behind(front))
    }

    /// The same for a server of UDP.
    pub(super) fn udp(&self, front: SocketAddr) -> Result<SocketAddr, Failure> {
        let Some(runtime) = &self.0 else { return Ok(front) };
        let socket = std::net::UdpSocket::bind(front).map_err(failed)?;
        socket.set_nonblocking(true).map_err(failed)?;
        runtime.spawn(relay_datagrams(socket, behind(front)));
        Ok(behind(front))
    }
}

impl Drop for Relays {
    /// A runtime that is simply dropped blocks, which the caller's own runtime forbids.
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

fn failed(error: io::Error) -> Failure {
    Failure::new(ExitCode::Io, format!("cannot place a relay: {error}"))
}

/// One direction of a link: what is sent comes out in order, after the delay.
fn link() -> (Sender, Receiver) {
    let (sender, receiver) = mpsc::channel(IN_FLIGHT_MAX);
    (Sender(sender), Receiver(receiver))
}

struct Sender(mpsc::Sender<(Instant, Bytes)>);

impl Sender {
    async fn send(&self, bytes: &[u8]) -> io::Result<()> {
        let sent = self.0.send((Instant::now() + DELAY, Bytes::copy_from_slice(bytes))).await;
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

struct Receiver(mpsc::Receiver<(Instant, Bytes)>);

impl Receiver {
    async fn next(&mut self) -> Option<Bytes> {
        let (due, bytes) = self.0.recv().await?;
        sleep_until(due).await;
        Some(bytes)
    }
}

async fn relay_connections(listener: std::net::TcpListener, back: SocketAddr) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        let (client, _) = listener.accept().await?;
        // A server that does not listen yet closes the connection.
        let Ok(server) = TcpStream::connect(back).await else { continue };
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (client, server) = (client.into_split(), server.into_split());
        relay_stream(client.0, server.1);
        relay_stream(server.0, client.1);
    }
}

fn relay_stream(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sender, mut receiver) = link();
    tokio::spawn(async move {
        let mut buffer = vec![0; READ_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer).await
            && sender.send(&buffer[..length]).await.is_ok()
        {}
    });
    tokio::spawn(async move {
        while let Some(bytes) = receiver.next().await
            && to.write_all(&bytes).await.is_ok()
        {}
    });
}

/// Each client gets a socket of its own towards the server, as behind a NAT.
async fn relay_datagrams(front: std::net::UdpSocket, back: SocketAddr) -> io::Result<()> {
    let front = Arc::new(UdpSocket::from_std(front)?);
    let (mut clients, mut buffer) = (BTreeMap::new(), vec![0; READ_BYTES]);
    loop {
        let (length, client) = front.recv_from(&mut buffer).await?;
        let to_server = match clients.entry(client) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let own = Arc::new(UdpSocket::bind((back.ip(), 0)).await?);
                tokio::spawn(relay_replies(Arc::clone(&own), link_to(Arc::clone(&front), client)));
                new.insert(link_to(own, back))
            }
        };
        to_server.send(&buffer[..length]).await?;
    }
}

async fn relay_replies(socket: Arc<UdpSocket>, to_client: Sender) -> io::Result<()> {
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let (length, _) = socket.recv_from(&mut buffer).await?;
        to_client.send(&buffer[..length]).await?;
    }
}

fn link_to(socket: Arc<UdpSocket>, address: SocketAddr) -> Sender {
    let (sender, mut receiver) = link();
    tokio::spawn(async move {
        while let Some(bytes) = receiver.next().await {
            // A datagram that cannot be sent is lost, as on any network.
            let _ = socket.send_to(&bytes, address).await;
        }
    });
    sender
}
