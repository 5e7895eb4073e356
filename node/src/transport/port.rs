//! A UDP port that is bound before any endpoint listens on it.
//!
//! Binding is apart from listening, so that a node can take all its ports before it opens a database or starts a
//! thread: later steps then cannot fail for want of a port.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Once;

use conclave_crypto::quic::transport_limits::REPLICA_SOCKET_BUFFER as SOCKET_BUFFER;
use socket2::{Domain, Protocol, Socket, Type};

use super::TransportError;

/// A bound UDP port. Dropping it frees the port.
#[derive(Debug)]
pub struct Port {
    address: SocketAddr,
    socket: UdpSocket,
    small_buffers: Option<u64>,
}

impl Port {
    /// Binds the port; port 0 takes a free one.
    ///
    /// # Errors
    /// [`TransportError::PortInUse`] where another socket has it, [`TransportError::Bind`] for all else.
    pub fn bind(address: SocketAddr) -> Result<Self, TransportError> {
        match bind(address) {
            Ok((socket, given)) => {
                tell_of_small_buffers(given);
                Ok(Self { address, socket, small_buffers: small(given) })
            }
            Err(source) if source.kind() == io::ErrorKind::AddrInUse => {
                Err(TransportError::PortInUse { address })
            }
            Err(source) => Err(TransportError::Bind { address, source }),
        }
    }

    /// Size of the socket's buffers, bytes, if the kernel gave less than half of what it was asked for.
    #[must_use]
    pub(crate) fn small_buffers(&self) -> Option<u64> {
        self.small_buffers
    }

    /// The parts from which an endpoint is made: the address that was asked for, and the socket.
    pub(super) fn into_parts(self) -> (SocketAddr, UdpSocket) {
        (self.address, self.socket)
    }
}

/// Binds a socket. Returns it with the size of the smaller of its buffers, as the kernel tells it.
fn bind(address: SocketAddr) -> io::Result<(UdpSocket, usize)> {
    let everywhere = address.ip() == IpAddr::V6(Ipv6Addr::UNSPECIFIED);
    open(address).or_else(|error| {
        if !everywhere || error.kind() == io::ErrorKind::AddrInUse {
            return Err(error);
        }
        // On a machine without IPv6, this covers all its addresses.
        open((Ipv4Addr::UNSPECIFIED, address.port()).into()).map_err(|_| error)
    })
}

/// Warns of small buffers once in a process: it has several sockets, and the same limit applies to all.
fn tell_of_small_buffers(given: usize) {
    static TOLD: Once = Once::new();
    if let Some(advice) = advice(given) {
        TOLD.call_once(|| tracing::warn!("{advice}"));
    }
}

/// Returns the size that the kernel gave, if that is less than half of what it was asked for. Linux counts its own
/// overhead, and so tells twice the size that it gives.
fn small(given: usize) -> Option<u64> {
    (given < SOCKET_BUFFER).then_some(given as u64 / 2)
}

fn advice(given: usize) -> Option<String> {
    small(given).map(|limit| {
        format!(
            "the kernel limits socket buffers to {limit} bytes, so packets are lost under load: \
             sysctl -w net.core.rmem_max={SOCKET_BUFFER} net.core.wmem_max={SOCKET_BUFFER}"
        )
    })
}

fn open(address: SocketAddr) -> io::Result<(UdpSocket, usize)> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_nonblocking(true)?;
    // Best effort: a smaller buffer costs packets under load, which are sent again.
    let _ = socket.set_recv_buffer_size(SOCKET_BUFFER);
    let _ = socket.set_send_buffer_size(SOCKET_BUFFER);
    let given = socket.recv_buffer_size()?.min(socket.send_buffer_size()?);
    if address.ip() == IpAddr::V6(Ipv6Addr::UNSPECIFIED) {
        // The socket serves IPv4 as well, whatever the system's default is.
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    Ok((socket.into(), given))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_that_the_kernel_cut_are_named_with_the_sysctl_to_set() {
        // The sizes that Linux tells with its default limits, and with limits of 1 MiB.
        for (given, limit) in [(425_984, "212992"), (2 << 20, "1048576")] {
            let advice = advice(given).expect("small buffers cause advice");
            assert!(advice.contains(limit), "{advice}");
            assert!(advice.contains("sysctl -w net.core.rmem_max=8388608"), "{advice}");
        }
        assert_eq!(advice(2 * SOCKET_BUFFER), None);
    }
}
