//! A UDP socket without the options that quinn sets on Windows, which Wine refuses.
//!
//! It has neither ECN nor batches. Since its packets may be fragmented, quinn does not probe for a larger size.

use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::ReadBuf;
use tokio::net::UdpSocket;

#[derive(Debug)]
pub(crate) struct PlainUdp(UdpSocket);

/// Lets a connection write at any time. See [`PlainUdp::try_send`].
#[derive(Debug)]
struct AlwaysWritable;

impl PlainUdp {
    /// Must be called within a tokio runtime.
    pub(crate) fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        UdpSocket::from_std(socket).map(Self)
    }
}

impl AsyncUdpSocket for PlainUdp {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    /// A packet that cannot be sent, as when the buffer is full, is lost like any other.
    fn try_send(&self, packet: &Transmit<'_>) -> io::Result<()> {
        let _ =
            socket2::SockRef::from(&self.0).send_to(packet.contents, &packet.destination.into());
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        about: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        /// Windows reports a datagram that is larger than the buffer, and any stranger can send one.
        const TOO_LARGE: i32 = 10040;
        loop {
            let mut buffer = ReadBuf::new(&mut buffers[0]);
            let addr = match ready!(self.0.poll_recv_from(context, &mut buffer)) {
                Err(error) if error.raw_os_error() == Some(TOO_LARGE) => continue,
                received => received?,
            };
            let len = buffer.filled().len();
            about[0] = RecvMeta { addr, len, stride: len, ecn: None, dst_ip: None };
            return Poll::Ready(Ok(1));
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
