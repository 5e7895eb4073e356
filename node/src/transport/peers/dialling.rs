//! Connects to a peer's host, from a socket that reaches it.
//!
//! For most peers this is the socket on which the replica listens. But a socket of one address family reaches no host
//! of the other, and one that is bound to loopback reaches no other machine: for those peers another socket is opened
//! when it is first needed.

use parking_lot::Mutex;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use conclave_config::dial::{ATTEMPT_DELAY, Host, connect_first, in_turn};
use conclave_crypto::quic::tls;
use conclave_crypto::quic::transport_limits::MTU_MAX;
use quinn::{Connection, Endpoint, EndpointConfig};
use tokio::time::{sleep, timeout};

use super::super::Port;
use super::super::thread::{EndpointSlot, ThreadCore};
use super::Mesh;
use super::handshake_failures::describe_failure;

/// The sockets from which peers are dialled.
pub(super) struct Dialling {
    listening: EndpointSlot,
    /// Further sockets, for IPv4 and for IPv6.
    others: Mutex<[Option<EndpointSlot>; 2]>,
}

impl Dialling {
    pub(super) fn new(listening: EndpointSlot) -> Self {
        Self { listening, others: Mutex::default() }
    }

    /// The endpoint from which to reach an address.
    pub(super) fn endpoint(
        &self,
        thread: &Arc<ThreadCore>,
        to: SocketAddr,
    ) -> Result<Endpoint, String> {
        let slot = if reaches(self.listening.address.ip(), to.ip()) {
            self.listening.clone()
        } else {
            let mut others = self.others.lock();
            let slot = &mut others[usize::from(to.is_ipv6())];
            match slot {
                Some(slot) => slot.clone(),
                None => slot.insert(open(thread, to.is_ipv6())?).clone(),
            }
        };
        slot.endpoint().ok_or_else(|| "the node stops".to_owned())
    }

    /// Closes all connections, dialled and accepted, and tells the peers so.
    pub(super) fn close(&self) {
        self.listening.close();
        let others = self.others.lock();
        others.iter().flatten().for_each(EndpointSlot::close);
    }
}

fn open(thread: &Arc<ThreadCore>, v6: bool) -> Result<EndpointSlot, String> {
    let any: IpAddr = if v6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    let port = Port::bind((any, 0).into()).map_err(|error| error.to_string())?;
    let mut config = EndpointConfig::default();
    config.max_udp_payload_size(MTU_MAX).map_err(|error| error.to_string())?;
    thread.endpoint(config, None, port.into_parts().1).map_err(|error| error.to_string())
}

/// Whether packets from a socket that is bound to `from` can get to `to`.
fn reaches(from: IpAddr, to: IpAddr) -> bool {
    let to = to.to_canonical();
    let same_family = from.is_ipv4() == to.is_ipv4();
    (same_family && (to.is_loopback() || !from.is_loopback()))
        || from == IpAddr::V6(Ipv6Addr::UNSPECIFIED)
}

/// Looks a host up and connects to one of its addresses, without a hello.
pub(super) async fn reach(
    mesh: &Arc<Mesh>,
    host: &mut Host,
    mut config: quinn::ClientConfig,
) -> Result<Connection, String> {
    let found = timeout(mesh.limits.hello_time, host.addresses(sleep(ATTEMPT_DELAY)))
        .await
        .map_err(|_| "no name server responds".to_owned())?
        .map_err(|error| format!("its host is not found: {error}"))?;
    let addresses = in_turn(&found, Some(mesh.endpoint.address.ip()));
    config.transport_config(mesh.limits.transport.config());
    let connect = |address| connect(mesh, config.clone(), address);
    let connected = connect_first(addresses, connect, || sleep(ATTEMPT_DELAY)).await;
    connected.map_err(|reasons| told_once(&reasons))
}

async fn connect(
    mesh: &Arc<Mesh>,
    config: quinn::ClientConfig,
    address: SocketAddr,
) -> Result<Connection, String> {
    let endpoint = mesh.dialling.endpoint(&mesh.thread, address)?;
    let connecting = endpoint
        .connect_with(config, address, tls::SERVER_NAME)
        .map_err(|error| error.to_string())?;
    match timeout(mesh.limits.hello_time, connecting).await {
        Ok(connected) => connected.map_err(|error| describe_failure(&error)),
        Err(_) => Err("no reply".to_owned()),
    }
}

/// Joins the reasons why several addresses failed; equal ones are named once.
fn told_once(reasons: &[String]) -> String {
    let mut reasons = reasons.to_vec();
    reasons.sort();
    reasons.dedup();
    reasons.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_reaches_its_own_family_and_loopback_only_itself() {
        let table = [
            ("0.0.0.0", "192.0.2.1", true),
            ("0.0.0.0", "2001:db8::1", false),
            ("192.0.2.7", "192.0.2.1", true),
            ("192.0.2.7", "127.0.0.1", true),
            ("127.0.0.1", "127.0.0.2", true),
            ("127.0.0.1", "192.0.2.1", false),
            ("127.0.0.1", "::1", false),
            ("::", "192.0.2.1", true),
            ("::", "2001:db8::1", true),
            ("::1", "::1", true),
            ("::1", "127.0.0.1", false),
            ("::1", "2001:db8::1", false),
            ("2001:db8::7", "2001:db8::1", true),
            ("2001:db8::7", "::ffff:192.0.2.1", false),
        ];
        for (from, to, expected) in table {
            assert_eq!(
                reaches(from.parse().unwrap(), to.parse().unwrap()),
                expected,
                "{from} {to}"
            );
        }
    }
}
