//! Compares the socket on which a node listens with its address in the ledger.

use conclave_config::Address;
use std::net::SocketAddr;

/// Whether a node that listens on this socket may get the packets for an address without any forwarding.
pub(crate) fn serves(socket: SocketAddr, address: &str) -> bool {
    address.parse::<Address>().is_ok_and(|address| {
        address.port() == socket.port()
            && (socket.ip().is_unspecified() || address.socket().is_none_or(|it| it == socket))
    })
}
