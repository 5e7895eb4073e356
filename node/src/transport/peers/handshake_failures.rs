//! Says why a connection to a peer was not made.

use super::Mesh;
use conclave_crypto::quic::TlsRefusal;
use quinn::{Connection, ConnectionError};
use std::net::SocketAddr;

pub(super) fn log_failed_handshake(mesh: &Mesh, address: SocketAddr, reason: &str) {
    if let Some(others) = mesh.warnings.pass() {
        tracing::warn!(%address, reason, others, "a peer's connection was not made");
    }
}

pub(super) fn closed_because(connection: &Connection) -> String {
    connection.close_reason().map_or_else(String::new, |error| describe_failure(&error))
}

/// Why a connection was not made, and what to do about it.
pub(super) fn describe_failure(error: &ConnectionError) -> String {
    let told = match TlsRefusal::of(error) {
        Some(TlsRefusal::OwnKey) => {
            "it does not accept this replica's key: compare the genesis files of both, and see `conclave members --current`"
        }
        Some(TlsRefusal::OtherKey) => {
            "it does not have the key of this replica's entry for it: it runs with a key from before a rotation, or another \
             replica or another cluster is at this address"
        }
        Some(TlsRefusal::Protocol) => {
            "it does not speak the protocol between replicas: the ports for replicas and for \
             clients are mixed up, or it is older than release 0.8; then upgrade all replicas to 0.8 first, or stop \
             them all and start the new release on their homes"
        }
        Some(TlsRefusal::Other(_)) | None => return error.to_string(),
    };
    told.to_owned()
}
