//! The client's UDP sockets: one per address family, shared by all its connections.

use conclave_crypto::quic::transport_limits::MTU_MAX;
use parking_lot::Mutex;
use quinn::{Endpoint, EndpointConfig, TokioRuntime};
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

/// The buffer size requested from the kernel for each direction, in bytes; the kernel may grant less. All replicas may
/// answer a full window of requests at once.
const SOCKET_BUFFER: usize = 4 << 20;

/// Endpoints, each opened when the first address of its family is used.
#[derive(Debug, Default)]
pub(crate) struct Sockets {
    /// The endpoint for IPv4, then the one for IPv6.
    endpoints: Mutex<[Option<Endpoint>; 2]>,
}

impl Sockets {
    /// The endpoint from which to reach `address`. Must be called within a tokio runtime.
    pub(crate) fn endpoint(&self, address: SocketAddr) -> io::Result<Endpoint> {
        let mut endpoints = self.endpoints.lock();
        let slot = &mut endpoints[usize::from(address.is_ipv6())];
        if let Some(endpoint) = slot {
            return Ok(endpoint.clone());
        }
        let endpoint = open(address.is_ipv6())?;
        *slot = Some(endpoint.clone());
        Ok(endpoint)
    }

    /// All endpoints that were opened.
    pub(crate) fn opened(&self) -> Vec<Endpoint> {
        let endpoints = self.endpoints.lock();
        endpoints.iter().flatten().cloned().collect()
    }
}

fn open(v6: bool) -> io::Result<Endpoint> {
    let any: SocketAddr =
        if v6 { (Ipv6Addr::UNSPECIFIED, 0).into() } else { (Ipv4Addr::UNSPECIFIED, 0).into() };
    let socket = Socket::new(Domain::for_address(any), Type::DGRAM, Some(Protocol::UDP))?;
    // The kernel may cap the size; a smaller buffer only costs retransmissions.
    let _ = socket.set_recv_buffer_size(SOCKET_BUFFER);
    let _ = socket.set_send_buffer_size(SOCKET_BUFFER);
    socket.bind(&any.into())?;
    let mut config = EndpointConfig::default();
    config.max_udp_payload_size(MTU_MAX).map_err(io::Error::other)?;
    let runtime = Arc::new(TokioRuntime);
    let socket = std::net::UdpSocket::from(socket);
    #[cfg(windows)]
    if let Err(error) = quinn::udp::UdpSocketState::new((&socket).into()) {
        tracing::debug!(%error, "the system refuses an option of UDP, so packets stay small");
        let plain = crate::plain_udp::PlainUdp::new(socket)?;
        return Endpoint::new_with_abstract_socket(config, None, Arc::new(plain), runtime);
    }
    Endpoint::new(config, None, socket, runtime)
}
