//! A bad network between the replicas of a [`Cluster`].

use crate::cluster::Cluster;
use conclave_client::cli::proxy::set_address;
use conclave_config::genesis;
use std::net::SocketAddr;
use std::path::Path;

pub use conclave_client::cli::proxy::{CLIENTS, Link, PacketCounts, Proxies, behind};

/// The port on which replicas behind proxies listen.
const PORT: u16 = 27100;
/// Replica `i` listens on this host plus `i`.
const FIRST_HOST: usize = 100;

/// Puts a proxy in front of each replica of a cluster that does not run yet.
///
/// # Panics
/// If an address is taken, or the cluster runs.
#[must_use]
pub fn before(cluster: &Cluster) -> Proxies {
    for node in &cluster.nodes {
        assert!(!node.is_running(), "{} runs already", node.home.display());
    }
    let homes: Vec<&Path> = cluster.nodes.iter().map(|node| node.home.as_path()).collect();
    let back = |id, _| SocketAddr::from((cluster.network().host(FIRST_HOST + id), PORT));
    Proxies::before(&cluster.genesis(), &homes, &[], back)
        .unwrap_or_else(|it| panic!("{}", it.message))
}

/// Makes a replica listen for clients [`behind`] its address in the genesis. Returns that address, which is then free for a proxy.
///
/// # Panics
/// If the cluster's files cannot be read or changed.
#[must_use]
pub fn free_client_address(cluster: &Cluster, replica: usize) -> SocketAddr {
    let members = genesis::load(cluster.genesis()).expect("a genesis").membership.members;
    let front: SocketAddr = members[replica].client_address.parse().expect("an IP address");
    set_address(&cluster.nodes[replica].home, "client_listen_address", behind(front))
        .unwrap_or_else(|it| panic!("{}", it.message));
    front
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hosts::Network;
    use std::time::Duration;

    /// Two replicas that are plain sockets, and the proxies between them.
    fn two() -> (Network, Proxies, [std::net::UdpSocket; 2], [SocketAddr; 2]) {
        let network = Network::take();
        let address = |host| SocketAddr::from((network.host(host), PORT));
        let (fronts, backs) = ([address(0), address(1)], [address(100), address(101)]);
        let sockets = backs.map(|back| {
            std::net::UdpSocket::bind(back).expect("an address of the test's own network")
        });
        let proxies =
            Proxies::start(&fronts, backs.to_vec()).unwrap_or_else(|it| panic!("{}", it.message));
        (network, proxies, sockets, fronts)
    }

    fn received(socket: &std::net::UdpSocket, within: Duration) -> Option<(u8, SocketAddr)> {
        socket.set_read_timeout(Some(within)).expect("a timeout");
        let mut byte = [0];
        socket.recv_from(&mut byte).ok().map(|(_, source)| (byte[0], source))
    }

    const SOON: Duration = Duration::from_secs(30);

    #[test]
    fn packets_go_both_ways_and_each_direction_can_be_cut_alone() {
        let (_network, proxies, [zero, one], fronts) = two();
        zero.send_to(&[1], fronts[1]).expect("sent");
        let (byte, hidden) = received(&one, SOON).expect("a packet");
        assert_eq!(byte, 1);
        one.send_to(&[2], hidden).expect("sent");
        assert_eq!(
            received(&zero, SOON),
            Some((2, fronts[1])),
            "the answer comes from the address to which the packet was sent"
        );

        proxies.set(0, 1, Link::CUT);
        let lost = proxies.passed().lost;
        zero.send_to(&[3], fronts[1]).expect("sent");
        crate::wait::until("the packet to be lost", || match proxies.passed().lost {
            now if now > lost => Ok(()),
            now => Err(format!("{now} lost")),
        });
        one.send_to(&[4], hidden).expect("sent");
        assert_eq!(received(&zero, SOON), Some((4, fronts[1])), "the other direction still works");
        proxies.set_all(Link::GOOD);
        zero.send_to(&[5], fronts[1]).expect("sent");
        assert_eq!(received(&one, SOON).map(|(byte, _)| byte), Some(5), "packet 3 was lost");
    }

    #[test]
    fn a_delayed_packet_takes_its_time_and_keeps_its_place() {
        let (_network, proxies, [zero, one], fronts) = two();
        let delay = Duration::from_millis(50);
        proxies.set_all(Link { delay, ..Link::GOOD });
        let start = std::time::Instant::now();
        for byte in 0..20 {
            zero.send_to(&[byte], fronts[1]).expect("sent");
        }
        for byte in 0..20 {
            assert_eq!(received(&one, SOON).map(|(byte, _)| byte), Some(byte));
        }
        assert!(start.elapsed() >= delay);
    }

    #[test]
    fn packets_are_lost_repeated_and_overtaken_as_often_as_asked_for() {
        let (_network, proxies, [zero, one], fronts) = two();
        proxies.set_all(Link { repeated: 1.0, ..Link::GOOD });
        zero.send_to(&[1], fronts[1]).expect("sent");
        for _ in 0..2 {
            assert_eq!(received(&one, SOON).map(|(byte, _)| byte), Some(1));
        }
        let delay = Duration::from_secs(2);
        proxies.set_all(Link { reordered: 1.0, delay, ..Link::GOOD });
        zero.send_to(&[2], fronts[1]).expect("sent");
        crate::wait::until("the packet to be taken in", || match proxies.passed().disturbed {
            2 => Ok(()),
            now => Err(format!("{now} disturbed")),
        });
        proxies.set_all(Link::GOOD);
        zero.send_to(&[3], fronts[1]).expect("sent");
        let bytes = [received(&one, SOON), received(&one, SOON)];
        assert_eq!(bytes.map(|it| it.map(|(byte, _)| byte)), [Some(3), Some(2)]);
        proxies.set_all(Link { lost: 1.0, ..Link::GOOD });
        let before = proxies.passed();
        zero.send_to(&[4], fronts[1]).expect("sent");
        crate::wait::until("the packet to be lost", || match proxies.passed().lost {
            now if now == before.lost + 1 => Ok(()),
            now => Err(format!("{now} lost")),
        });
    }

    #[test]
    fn clients_are_told_apart_and_share_the_bandwidth_of_their_replica() {
        let (network, proxies, [replica, _], _) = two();
        let front = SocketAddr::from((network.host(0), PORT + 1));
        let delay = Duration::from_millis(50);
        let ends = (front, replica.local_addr().expect("an address"));
        assert!(proxies.relay_clients([CLIENTS, 0], ends, Link { delay, ..Link::GOOD }).is_ok());
        // Each packet of one byte takes as long again as the delay.
        proxies.limit_bandwidth(vec![0], 20);
        let start = std::time::Instant::now();
        let clients = [1, 2].map(|byte| {
            let client = std::net::UdpSocket::bind((network.host(50), 0)).expect("a socket");
            client.send_to(&[byte], front).expect("sent");
            client
        });
        for _ in &clients {
            let (byte, hidden) = received(&replica, SOON).expect("a packet");
            replica.send_to(&[byte], hidden).expect("sent");
        }
        assert_eq!(clients.map(|it| received(&it, SOON)), [Some((1, front)), Some((2, front))]);
        assert!(start.elapsed() >= 5 * delay);
    }

    #[test]
    fn packets_from_unknown_addresses_are_not_forwarded() {
        let (network, proxies, _sockets, fronts) = two();
        let stranger = std::net::UdpSocket::bind((network.host(50), 0)).expect("a socket");
        stranger.send_to(&[1], fronts[0]).expect("sent");
        crate::wait::until("the stranger to be refused", || match proxies.passed() {
            PacketCounts { refused: 1, sent: 0, .. } => Ok(()),
            passed => Err(format!("{passed:?}")),
        });
    }
}
