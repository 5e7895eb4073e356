//! Loopback addresses that no other cluster uses.
//!
//! All of 127.0.0.0/8 is this machine, so each cluster takes a network 127.x.y.0/24 of its own and may then use the
//! ports that users see. A network is taken while a socket is bound to its host 254, which the kernel gives to one
//! process only, whatever it is and however it ends. macOS has only 127.0.0.1, so there a cluster takes a range of its ports in
//! the same way.

use conclave_config::testnet::BASE_PORT;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};

/// The port that marks a network as taken.
const MARK_PORT: u16 = 27099;

/// Networks 127.1.0.0/24 to 127.250.255.0/24; the others are left to programs that need fixed addresses.
const NETWORKS: u32 = 250 * 256;

/// The ranges of ports on 127.0.0.1, which end below those that the system hands out. The first port of each marks it as taken.
const RANGES: std::ops::Range<u16> = 20_000..27_000;
const RANGE_PORTS: usize = 500;

/// The most networks that are tried.
const ATTEMPTS: usize = 1000;

/// A loopback network that no other process uses while this value lives.
#[derive(Debug)]
pub struct Network {
    x: u8,
    y: u8,
    base_port: u16,
    _mark: Option<TcpListener>,
}

impl Network {
    /// Takes a free network. On a system whose only loopback address is 127.0.0.1, that is its first host.
    #[must_use]
    pub fn take() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        // Each process begins its search at a number of its own, so that two seldom try the same network.
        let offset = std::process::id().wrapping_mul(2_654_435_761) >> 8;
        let take_next = |_| {
            let number = offset.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)) % NETWORKS;
            let [.., x, y] = number.to_be_bytes();
            Self::take_at(1 + x, y).ok()
        };
        (0..ATTEMPTS).find_map(take_next).unwrap_or_else(Self::take_ports)
    }

    fn take_ports() -> Self {
        let take = |port| Some((port + 10, TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok()?));
        let (base_port, mark) = RANGES.step_by(RANGE_PORTS).find_map(take).unzip();
        Self { x: 0, y: 0, base_port: base_port.unwrap_or(BASE_PORT), _mark: mark }
    }

    /// The first of the ports that are the cluster's own.
    pub(super) fn base_port(&self) -> u16 {
        self.base_port
    }

    /// Takes the network 127.x.y.0/24.
    ///
    /// # Errors
    /// If it is taken.
    pub fn take_at(x: u8, y: u8) -> io::Result<Self> {
        let mark = TcpListener::bind((Ipv4Addr::new(127, x, y, 254), MARK_PORT))?;
        Ok(Self { x, y, base_port: BASE_PORT, _mark: Some(mark) })
    }

    /// Host `1 + index` of this network.
    ///
    /// # Panics
    /// If the network has no such host.
    #[must_use]
    pub fn host(&self, index: usize) -> Ipv4Addr {
        let last = u8::try_from(1 + index).expect("a network has 253 hosts for us");
        assert!(last < 254, "host 254 marks the network");
        Ipv4Addr::new(127, self.x, self.y, last)
    }
}

#[cfg(test)]
mod tests {
    use super::Network;

    #[test]
    fn two_clusters_never_share_an_address() {
        let (one, two) = (Network::take(), Network::take());
        assert_ne!((one.x, one.y), (two.x, two.y));
        assert_ne!(one.host(0), two.host(0));
    }

    #[test]
    fn two_clusters_on_the_only_loopback_address_never_share_a_port() {
        let (one, two) = (Network::take_ports(), Network::take_ports());
        assert!(one.base_port().abs_diff(two.base_port()) >= 500);
    }
}
