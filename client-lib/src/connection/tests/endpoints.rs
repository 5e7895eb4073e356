//! Tests with real endpoints: which address of a name is used, and which error a client reports when a replica refuses
//! it.

use super::super::*;
use crate::connection::{ConnectTarget, Down, Inbound, Link, Mismatch, Reporter, open};
use crate::socket::Sockets;
use conclave_config::dial::{Host, system_resolver};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::{PublicKey, SecretKey};
use conclave_crypto::quic::framing::{FRAME_HEADER, Hello, PROTOCOL_VERSION, Role, frame_header};
use conclave_crypto::quic::tls::{client_config, server_config};
use conclave_protocol::types::ReplicaId;
use std::net::{Ipv4Addr, Ipv6Addr};

/// The versions that release 0.8 speaks.
const ALPN_PEER: &[u8] = b"conclave-peer/6";
const ALPN_CLIENT: &[u8] = b"conclave-client/13";

const REPLICA: u8 = 1;
const CLIENT: u8 = 2;
const STRANGER: u8 = 3;

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed([seed; 32])
}

fn cluster(number: u8) -> Digest {
    Digest::from_bytes([number; 32])
}

/// A replica that greets its clients and does nothing else, unless it is on a slow link.
struct Replica {
    alpn: &'static [u8],
    version: u16,
    cluster: Digest,
    slow: Option<Slow>,
}

/// The direction in which a replica transfers a few bytes at a time.
#[derive(Clone, Copy, Debug)]
enum Slow {
    Reads,
    Writes,
}

impl Replica {
    const RIGHT: Self =
        Self { alpn: ALPN_CLIENT, version: PROTOCOL_VERSION, cluster: Digest::ZERO, slow: None };

    fn listen(self) -> SocketAddr {
        let client = key(CLIENT).public();
        let peers = self.alpn == ALPN_PEER;
        let allowed = Arc::new(move |key: &PublicKey| !peers && *key == client);
        let server = server_config(&key(REPLICA), allowed, self.alpn).unwrap();
        let endpoint = quinn::Endpoint::server(server, (Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let address = endpoint.local_addr().unwrap();
        let expected = Hello {
            version: self.version,
            role: Role::Client,
            cluster: self.cluster,
            from: Hello::NO_REPLICA,
            to: 0,
        };
        // The task ends with the test's runtime.
        tokio::spawn(async move {
            while let Some(incoming) = endpoint.accept().await {
                if let Ok(connection) = incoming.await {
                    greet(&connection, &expected, self.slow).await;
                }
            }
        });
        address
    }
}

async fn greet(connection: &Connection, expected: &Hello, slow: Option<Slow>) {
    let Ok((mut send, mut receive)) = connection.accept_bi().await else { return };
    let mut frame = [0; FRAME_HEADER + Hello::SIZE];
    receive.read_exact(&mut frame).await.unwrap();
    if let Err(fault) = expected.require(&frame[FRAME_HEADER..]) {
        connection.close(fault.close_code().code(), fault.to_string().as_bytes());
    } else {
        let answer = Hello { role: Role::Node, from: 0, to: Hello::NO_REPLICA, ..*expected };
        let answer = [&frame_header(Hello::SIZE)[..], &answer.encode()].concat();
        send.write_all(&answer).await.unwrap();
        if let Some(Slow::Writes) = slow {
            send.write_all(&frame_header(1 << 20)).await.unwrap();
        }
        while let Some(slow) = slow {
            let moved = match slow {
                Slow::Reads => receive.read_exact(&mut [0; 16 << 10]).await.is_ok(),
                Slow::Writes => send.write_all(&[0; 16]).await.is_ok(),
            };
            if !moved {
                return;
            }
            sleep(Duration::from_millis(10)).await;
        }
    }
    connection.closed().await;
}

fn target(address: &str, client: u8, replica: u8) -> ConnectTarget {
    let config = |alpn| client_config(&key(client), key(replica).public(), alpn).unwrap();
    ConnectTarget {
        replica: ReplicaId(0),
        address: address.to_owned(),
        resolver: system_resolver(),
        cluster: Digest::ZERO,
        config: config(ALPN_CLIENT),
        peer_config: config(ALPN_PEER),
        is_new: false,
        stranger: None,
    }
}

async fn connected(target: &ConnectTarget) -> Result<(), Down> {
    let mut host = Host::new(&target.address, Arc::clone(&target.resolver));
    open(target, &Sockets::default(), &mut host).await.map(|_| ())
}

#[tokio::test]
async fn each_refusal_is_told_with_its_cause() {
    let right = Replica::RIGHT;
    let cases = [
        (
            Replica { ..right },
            STRANGER,
            REPLICA,
            "does not know this client's key",
            Mismatch::UnknownKey,
        ),
        (
            Replica { ..right },
            CLIENT,
            STRANGER,
            "does not have the key that this client knows",
            Mismatch::OtherKey,
        ),
        (
            Replica { alpn: ALPN_PEER, ..right },
            CLIENT,
            REPLICA,
            "`client_address` are mixed up",
            Mismatch::OtherService,
        ),
        (
            Replica { alpn: b"conclave-client/12", ..right },
            CLIENT,
            REPLICA,
            "upgrade it to 0.8 or later",
            Mismatch::OtherService,
        ),
        (
            Replica { version: 999, ..right },
            CLIENT,
            REPLICA,
            "protocol version 999",
            Mismatch::OtherService,
        ),
        (
            Replica { cluster: cluster(9), ..right },
            CLIENT,
            REPLICA,
            "compare the genesis files",
            Mismatch::OtherService,
        ),
    ];
    for (replica, client, expected, text, mismatch) in cases {
        let address = replica.listen().to_string();
        let down = connected(&target(&address, client, expected)).await.unwrap_err();
        let Down::Rejected { reason, cause } = &down else { panic!("{text}: {down:?}") };
        assert!(reason.contains(text) && reason.contains(&address), "{text}: {reason}");
        assert_eq!(*cause, mismatch, "{reason}");
    }
}

#[tokio::test]
async fn a_replica_is_found_if_any_address_of_its_name_is_right() {
    let address = Replica::RIGHT.listen();
    let dead = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let found = [
        SocketAddr::from((Ipv6Addr::LOCALHOST, address.port())),
        dead.local_addr().unwrap(),
        address,
    ];
    let mut target = target("replica.example:1", CLIENT, REPLICA);
    target.resolver = Arc::new(move |name: &str| {
        assert_eq!(name, "replica.example:1");
        Ok(found.to_vec())
    });
    assert_eq!(connected(&target).await, Ok(()));
}

#[tokio::test]
async fn a_link_notices_a_transfer_that_takes_long_in_either_direction() {
    for slow in [Slow::Reads, Slow::Writes] {
        let address = Replica { slow: Some(slow), ..Replica::RIGHT }.listen().to_string();
        let (sender, mut inbound) = mpsc::channel(8);
        let link = Link::start(
            target(&address, CLIENT, REPLICA),
            Arc::default(),
            Reporter { link: 0, sender },
        );
        assert!(matches!(inbound.recv().await, Some((_, Inbound::Connected(..)))));
        assert_eq!(link.long_transfer_at(), None);
        if let Slow::Reads = slow {
            link.queue(&[0; 8 << 20], None);
            link.flush();
        }
        let noticed = async {
            while link.long_transfer_at().is_none() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        assert!(timeout(Duration::from_secs(60), noticed).await.is_ok(), "{slow:?}");
    }
}
