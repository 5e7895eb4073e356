//! Bytes that no correct peer or client sends, on connections that passed the handshake.

use conclave_crypto::keys::SecretKey;
use conclave_crypto::quic::framing::{CloseCode, Hello, Role};
use conclave_tests::quic::{BODY_STREAM, RawConnection, To, block_on, frame};
use conclave_tests::{Cluster, audit, wait};
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use std::net::SocketAddr;

/// One endpoint of replica 1, with a key that it admits there.
struct Target {
    to: To,
    address: SocketAddr,
    key: SecretKey,
    hello: Hello,
    expected: conclave_crypto::keys::PublicKey,
}

impl Target {
    /// Takes replica 0's key for the endpoint for replicas, and client 0's for that for clients.
    fn new(cluster: &Cluster, to: To) -> Self {
        let genesis = conclave_config::genesis::load(cluster.genesis()).expect("a genesis");
        let member = &genesis.membership.members[1];
        let (address, home) = match to {
            To::Peers => (&member.address, cluster.nodes[0].home.clone()),
            To::Clients => (&member.client_address, cluster.client_home(0)),
        };
        Self {
            to,
            address: address.parse().expect("an address"),
            key: SecretKey::read_pem(home.join("key")).expect("a key"),
            hello: to.hello(genesis.cluster(), member.id),
            expected: member.key,
        }
    }

    async fn connect(&self) -> RawConnection {
        RawConnection::connect(self.to, self.address, &self.key, self.expected)
            .await
            .expect("a known key is admitted")
    }

    /// Says hello, sends these bytes on the same stream, and returns the code with which the replica closes the
    /// connection.
    async fn thrown_out_for(&self, hello: &Hello, bytes: &[u8]) -> Option<CloseCode> {
        let stranger = self.connect().await;
        // The replica may close the connection before all is written, which is what the test expects.
        if let Ok((mut send, _receive)) = stranger.hello(self.to, hello).await {
            let _ = send.write_all(bytes).await;
            return stranger.closed().await.0;
        }
        stranger.closed().await.0
    }
}

/// Returns the header of a frame that claims this many bytes.
fn claim(length: u32) -> Vec<u8> {
    length.to_le_bytes().to_vec()
}

#[test]
fn bad_first_frames_and_lengths_end_the_connection_with_their_code() {
    let mut cluster = Cluster::start();
    // The test connects in the place of replica 0.
    cluster.nodes[0].kill();
    for to in [To::Peers, To::Clients] {
        let target = Target::new(&cluster, to);
        let hello = target.hello;
        let other_cluster =
            Hello { cluster: conclave_crypto::Digest::from_bytes([9; 32]), ..hello };
        let other_role =
            Hello { role: if to == To::Peers { Role::Client } else { Role::Peer }, ..hello };
        for (what, hello, bytes, code) in [
            ("another cluster", other_cluster, vec![], CloseCode::Cluster),
            ("a newer version", Hello { version: 999, ..hello }, vec![], CloseCode::Version),
            ("another replica's id", Hello { from: 2, ..hello }, vec![], CloseCode::Identity),
            ("for another replica", Hello { to: 3, ..hello }, vec![], CloseCode::Identity),
            ("the wrong role", other_role, vec![], CloseCode::Malformed),
            ("a frame of 4 GiB", hello, claim(u32::MAX), CloseCode::TooLong),
            ("a frame of 64 MiB", hello, claim(64 << 20), CloseCode::TooLong),
            ("an empty frame", hello, claim(0), CloseCode::Malformed),
        ] {
            let found = block_on(target.thrown_out_for(&hello, &bytes));
            assert_eq!(found, Some(code), "{what} at the endpoint for {to:?}");
        }
    }
    still_works(&mut cluster);
}

#[test]
fn well_framed_noise_is_refused_and_counted_and_nothing_else_happens() {
    let mut cluster = Cluster::start();
    cluster.nodes[0].kill();
    cluster.conclave(1, &["put", "before", "1"]).succeeds();
    let mut noise = rand::rngs::StdRng::seed_from_u64(20_260_722);
    for to in [To::Peers, To::Clients] {
        let target = Target::new(&cluster, to);
        block_on(async {
            for round in 0..8 {
                let stranger = target.connect().await;
                let Ok((mut send, _receive)) = stranger.hello(to, &target.hello).await else {
                    continue;
                };
                for _ in 0..64 {
                    // Small ones mostly, and sometimes as large as a batch.
                    let length = match noise.random_range(0..16) {
                        0 => noise.random_range(1..200_000),
                        _ => noise.random_range(1..400),
                    };
                    let mut payload = vec![0; length];
                    noise.fill_bytes(&mut payload);
                    // A right discriminant leads deeper into the decoder.
                    let variant = noise.random_range(0..16_u32).to_le_bytes();
                    let count = payload.len().min(4);
                    payload[..count].copy_from_slice(&variant[..count]);
                    if send.write_all(&frame(&payload)).await.is_err() {
                        break;
                    }
                }
                if to == To::Peers
                    && round % 2 == 0
                    && let Ok(mut body) = stranger.connection.open_uni().await
                {
                    // The connection may be closed already.
                    let _ = body.write_all(&[BODY_STREAM]).await;
                    let _ = body.write_all(&frame(&[0xff; 70_000])).await;
                }
                stranger.leave().await;
            }
        });
    }
    wait::until("the noise to be counted against the peer that sent it", || {
        let refused = cluster.nodes[1].metric("conclave_peer_messages_refused_total")?;
        if refused > 0.0 { Ok(()) } else { Err(format!("{refused} refused")) }
    });
    still_works(&mut cluster);
}

#[test]
fn frames_that_never_end_hold_up_nobody() {
    let mut cluster = Cluster::start();
    cluster.nodes[0].kill();
    block_on(async {
        let mut open = Vec::new();
        for to in [To::Peers, To::Clients] {
            let target = Target::new(&cluster, to);
            let stranger = target.connect().await;
            let (mut send, receive) =
                stranger.hello(to, &target.hello).await.expect("a good hello");
            send.write_all(&[claim(1_000_000), vec![7; 10]].concat())
                .await
                .expect("the stream is open");
            open.push((stranger, send, receive));
        }
        cluster.conclave(0, &["put", "beside", "them"]).succeeds();
    });
    still_works(&mut cluster);
}

#[test]
fn a_connection_gets_no_more_streams_than_agreed() {
    let mut cluster = Cluster::start();
    cluster.nodes[0].kill();
    for to in [To::Peers, To::Clients] {
        let target = Target::new(&cluster, to);
        block_on(async {
            let stranger = target.connect().await;
            let _streams = stranger.hello(to, &target.hello).await.expect("a good hello");
            let mut opened = Vec::new();
            let opening = async {
                loop {
                    let Ok(mut stream) = stranger.connection.open_uni().await else { break };
                    let _ = stream.write_all(&[BODY_STREAM]).await;
                    opened.push(stream);
                }
            };
            // Either no further stream is granted, or the connection is closed.
            let _ = tokio::time::timeout(std::time::Duration::from_secs(3), opening).await;
            assert!(opened.len() <= 3, "{} streams at the endpoint for {to:?}", opened.len());
            stranger.leave().await;
        });
    }
    still_works(&mut cluster);
}

/// Asserts that the three other replicas answer, and after its return replica 0 as well.
fn still_works(cluster: &mut Cluster) {
    cluster.conclave(1, &["put", "after", "1"]).succeeds();
    cluster.start_all();
    cluster.wait_ready();
    cluster.conclave(1, &["put", "after all", "1"]).succeeds();
    for node in &cluster.nodes {
        audit::no_panic(node);
    }
}
