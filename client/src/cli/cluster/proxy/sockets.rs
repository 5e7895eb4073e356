//! The tasks that read the proxies' sockets, and put what arrives on the links.

use socket2::SockRef;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::links::Links;

/// The largest UDP payload, and the most bytes of one read from a stream.
const PACKET_MAX: usize = 65_535;
/// The buffer that a socket asks for, so that a busy machine loses no packets. Bytes.
const SOCKET_BUFFER: usize = 4 << 20;
/// A sender's socket is closed when the replica has sent nothing for this time, by which the connection has timed out.
const IDLE: Duration = Duration::from_secs(12);
/// The most reads in flight in one direction of a stream. Beyond that the proxy stops reading.
const READS_MAX: usize = 8_192;

pub(super) fn bind(address: SocketAddr) -> io::Result<Arc<UdpSocket>> {
    let socket = std::net::UdpSocket::bind(address)?;
    socket.set_nonblocking(true)?;
    // The kernel may refuse the size; a smaller buffer only costs retransmissions.
    let _ = SockRef::from(&socket).set_recv_buffer_size(SOCKET_BUFFER);
    Ok(Arc::new(UdpSocket::from_std(socket)?))
}

/// Relays between those who send to `front`, and the host `to`, which listens on `back`. `host_of` knows the senders.
pub(super) async fn relay_packets(
    links: Arc<Links>,
    front: Arc<UdpSocket>,
    (to, back): (usize, SocketAddr),
    host_of: impl Fn(SocketAddr) -> Option<usize>,
) {
    let (mut sockets, mut buffer) = (BTreeMap::<_, Weak<_>>::new(), vec![0; PACKET_MAX]);
    loop {
        // An error concerns a single packet, such as one that was sent to a port on which nobody listens.
        let Ok((length, sender)) = front.recv_from(&mut buffer).await else { continue };
        let route = host_of(sender).and_then(|from| {
            if let Some(known) = sockets.get(&sender).and_then(Weak::upgrade) {
                return Some((from, known));
            }
            let own = bind((sender.ip(), 0).into()).ok()?;
            sockets.retain(|_, socket| socket.strong_count() > 0);
            sockets.insert(sender, Arc::downgrade(&own));
            let sockets = [Arc::clone(&own), Arc::clone(&front)];
            tokio::spawn(relay_replies(Arc::clone(&links), [to, from], sockets, sender));
            Some((from, own))
        });
        match route {
            Some((from, own)) => send(&links, [from, to], &buffer[..length], own, back),
            None => links.state.lock().counts.refused += 1,
        }
    }
}

async fn relay_replies(
    links: Arc<Links>,
    hosts: [usize; 2],
    [own, front]: [Arc<UdpSocket>; 2],
    receiver: SocketAddr,
) {
    let mut buffer = vec![0; PACKET_MAX];
    loop {
        match timeout(IDLE, own.recv(&mut buffer)).await {
            Ok(Ok(length)) => send(&links, hosts, &buffer[..length], Arc::clone(&front), receiver),
            // While packets are in flight the socket stays in use, so it has to be read.
            Err(_) if Arc::strong_count(&own) == 1 => return,
            _ => {}
        }
    }
}

fn send(links: &Links, hosts: [usize; 2], bytes: &[u8], from: Arc<UdpSocket>, to: SocketAddr) {
    let packet = bytes.to_vec();
    // If the buffer is full or the replica is down, the packet is lost, as on a real network.
    links.carry(hosts, bytes.len(), move || {
        drop(SockRef::from(&*from).send_to(&packet, &to.into()))
    });
}

/// Relays the TCP connections to `front`, each way after `delay`.
pub(super) async fn relay_streams(
    links: Arc<Links>,
    front: std::net::TcpListener,
    back: SocketAddr,
    delay: Duration,
) -> io::Result<()> {
    let front = TcpListener::from_std(front)?;
    loop {
        let (client, _) = front.accept().await?;
        // A server that does not listen yet closes the connection.
        let Ok(server) = TcpStream::connect(back).await else { continue };
        client.set_nodelay(true).and(server.set_nodelay(true))?;
        let (client, server) = (client.into_split(), server.into_split());
        relay_stream(Arc::clone(&links), client.0, server.1, delay);
        relay_stream(Arc::clone(&links), server.0, client.1, delay);
    }
}

fn relay_stream(
    links: Arc<Links>,
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    delay: Duration,
) {
    let (sender, mut arrived) = mpsc::channel::<Vec<u8>>(READS_MAX);
    tokio::spawn(async move {
        let mut buffer = vec![0; PACKET_MAX];
        while let Ok(length @ 1..) = from.read(&mut buffer).await
            && let Ok(permit) = sender.clone().reserve_owned().await
        {
            let (bytes, due) = (buffer[..length].to_vec(), Instant::now() + delay);
            links.schedule(&mut links.state.lock(), due, move || drop(permit.send(bytes)));
        }
    });
    tokio::spawn(async move {
        while let Some(bytes) = arrived.recv().await
            && to.write_all(&bytes).await.is_ok()
        {}
    });
}
