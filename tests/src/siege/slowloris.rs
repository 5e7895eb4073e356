//! Connections that take places and do nothing with them (slowloris), at both endpoints of every replica:
//!
//! - handshakes that begin and never end, from several addresses;
//! - clients with a good key that send a frame byte by byte, or open every stream and stay silent;
//! - the same among replicas, by the one of four that is faulty.

use super::{Siege, SiegePlan, SiegeReport};
use crate::cluster::Cluster;
use crate::quic::{BODY_STREAM, RawConnection, To};
use conclave_crypto::keys::SecretKey;
use conclave_crypto::quic::framing::{Hello, PROTOCOL_VERSION, Role};
use conclave_crypto::{Digest, PublicKey};
use conclave_protocol::membership::Member;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The replica whose key the attack uses towards the other replicas. It has the lowest id and therefore dials all
/// others.
const FAULTY: usize = 0;
/// Slow connections to each endpoint for clients: almost as many as one key may have.
const SLOW_CLIENTS: usize = 60;
/// Slow connections to each endpoint for replicas.
const SLOW_PEERS: usize = 12;
/// Addresses from which handshakes begin.
const SOURCES: usize = 4;
/// Number of the first of these hosts in the cluster's network.
const FIRST_HOST: usize = 200;
/// Time between two handshakes that never end, at each endpoint.
const HANDSHAKE_EVERY: Duration = Duration::from_millis(20);
/// Time between two bytes of a slow frame.
const BYTE_EVERY: Duration = Duration::from_secs(1);
/// Length that a slow frame claims, in bytes. Every stream accepts it, and at this speed it takes a week and a half.
const FRAME_BYTES: u32 = 1_000_000;
/// Time between the end of a connection and the next attempt.
const AGAIN: Duration = Duration::from_millis(200);
/// Clients that connect during the attack and make one write each.
const NEWCOMERS: usize = 3;

/// Counters of the attack.
#[derive(Default)]
struct Done {
    /// Handshakes begun.
    begun: AtomicU64,
    /// Connections that were made.
    made: AtomicU64,
    /// Connections that the other side closed.
    thrown_out: AtomicU64,
}

/// One endpoint, with the key and the hello for it.
#[derive(Clone)]
struct SlowlorisTarget {
    to: To,
    address: SocketAddr,
    expected: PublicKey,
    key: Arc<SecretKey>,
    hello: Hello,
    done: Arc<Done>,
}

/// The attack, until this is dropped.
struct Slow {
    done: Arc<Done>,
    runtime: Option<tokio::runtime::Runtime>,
}

impl Slow {
    fn start(cluster: &Cluster, client: usize) -> Self {
        let genesis = conclave_config::genesis::load(cluster.genesis()).expect("testnet wrote it");
        let done = Arc::new(Done::default());
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let key = |home: &std::path::Path| {
            Arc::new(SecretKey::read_pem(home.join("key")).expect("testnet wrote it"))
        };
        let (client, peer) = (key(&cluster.client_home(client)), key(&cluster.nodes[FAULTY].home));
        let cluster_id = genesis.cluster();
        let _entered = runtime.enter();
        for member in genesis.membership.members.iter().skip(1) {
            for (to, key) in [(To::Clients, &client), (To::Peers, &peer)] {
                let target = SlowlorisTarget::new(to, member, key, cluster_id, &done);
                let slow = match to {
                    To::Clients => SLOW_CLIENTS,
                    To::Peers => SLOW_PEERS,
                };
                for number in 0..slow {
                    tokio::spawn(target.clone().linger(number));
                }
                for source in 0..SOURCES {
                    let host = cluster.network().host(FIRST_HOST + source);
                    tokio::spawn(target.clone().begin_and_never_end(host));
                }
            }
        }
        drop(_entered);
        Self { done, runtime: Some(runtime) }
    }
}

impl Drop for Slow {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl SlowlorisTarget {
    fn new(
        to: To,
        member: &Member,
        key: &Arc<SecretKey>,
        cluster: Digest,
        done: &Arc<Done>,
    ) -> Self {
        let (address, role, from) = match to {
            To::Clients => (&member.client_address, Role::Client, Hello::NO_REPLICA),
            To::Peers => (&member.address, Role::Peer, FAULTY as u16),
        };
        let hello = Hello { version: PROTOCOL_VERSION, role, cluster, from, to: member.id.0 };
        Self {
            to,
            address: address.parse().expect("a testnet's address"),
            expected: member.key,
            key: Arc::clone(key),
            hello,
            done: Arc::clone(done),
        }
    }

    /// Connects again and again, and each time does as little as it can for as long as it may.
    async fn linger(self, number: usize) {
        loop {
            if let Ok(stranger) =
                RawConnection::connect(self.to, self.address, &self.key, self.expected).await
            {
                self.done.made.fetch_add(1, Ordering::Relaxed);
                match number % 6 {
                    // Opens no stream, and waits for the replica to close the connection.
                    0 => _ = stranger.connection.closed().await,
                    1 => self.hold_streams(&stranger).await,
                    _ => self.byte_by_byte(&stranger).await,
                }
                self.done.thrown_out.fetch_add(1, Ordering::Relaxed);
                stranger.leave().await;
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    /// A good hello, then a frame that takes for ever.
    async fn byte_by_byte(&self, stranger: &RawConnection) {
        let Ok((mut stream, _answers)) = stranger.hello(self.to, &self.hello).await else { return };
        if stream.write_all(&FRAME_BYTES.to_le_bytes()).await.is_err() {
            return;
        }
        while stream.write_all(&[0]).await.is_ok() {
            tokio::time::sleep(BYTE_EVERY).await;
        }
    }

    /// A good hello, then every stream that is granted, each with its first byte.
    async fn hold_streams(&self, stranger: &RawConnection) {
        let Ok(_first) = stranger.hello(self.to, &self.hello).await else { return };
        let mut held = Vec::new();
        let open = async {
            while let Ok(mut stream) = stranger.connection.open_uni().await {
                let _ = stream.write_all(&[BODY_STREAM]).await;
                held.push(stream);
            }
        };
        tokio::select! {
            () = open => {}
            _ = stranger.connection.closed() => {}
        }
    }

    /// Begins handshakes through a relay that carries nothing back, so that each stays half open.
    async fn begin_and_never_end(self, host: Ipv4Addr) {
        let stop = Arc::new(AtomicBool::new(false));
        let _guard = StopWhenDropped(Arc::clone(&stop));
        let relay = one_way(host, self.address, stop);
        loop {
            let (to, key, done) = (self.to, Arc::clone(&self.key), Arc::clone(&self.done));
            let expected = self.expected;
            tokio::spawn(async move {
                done.begun.fetch_add(1, Ordering::Relaxed);
                // The attempt never succeeds. It is given up after its first packet was sent a few times.
                let attempt = RawConnection::connect(to, relay, &key, expected);
                let _ = tokio::time::timeout(Duration::from_secs(2), attempt).await;
            });
            tokio::time::sleep(HANDSHAKE_EVERY * SOURCES as u32).await;
        }
    }
}

struct StopWhenDropped(Arc<AtomicBool>);

impl Drop for StopWhenDropped {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Returns an address. Packets that are sent to it are forwarded to `target`, and no answer comes back.
fn one_way(host: Ipv4Addr, target: SocketAddr, stop: Arc<AtomicBool>) -> SocketAddr {
    let inner = UdpSocket::bind((host, 0)).expect("an address of ours");
    let outer = UdpSocket::bind((host, 0)).expect("an address of ours");
    let address = inner.local_addr().expect("a bound socket");
    inner.set_read_timeout(Some(Duration::from_millis(100))).expect("a timeout");
    std::thread::spawn(move || {
        let mut buffer = [0; 65_535];
        while !stop.load(Ordering::Relaxed) {
            if let Ok(length) = inner.recv(&mut buffer) {
                // A packet that the target's socket does not take is lost.
                let _ = outer.send_to(&buffer[..length], target);
            }
        }
    });
    address
}

/// Measures four replicas, then stops the faulty one, measures the other three, and attacks these in its place. The
/// stopped replica starts again at the end.
///
/// # Panics
/// If a check of the siege fails.
#[must_use]
pub fn slowloris(order: &SiegePlan) -> SiegeReport {
    let cluster = Cluster::start_with(&order.setup(1));
    let mut siege = Siege::begin("slowloris", order, cluster);
    siege.cluster.nodes[FAULTY].kill();
    siege.wait_for_more(super::WRITES_AFTER);
    let three = siege.measure(order.calm).per_second();
    siege.note(format!("one down      {three:.0} writes/s without the attack"));
    let slow = Slow::start(&siege.cluster, order.clients);
    let done = Arc::clone(&slow.done);
    crate::wait::until("connections to be made", || match done.made.load(Ordering::Relaxed) {
        0 => Err("none".to_owned()),
        _ => Ok(()),
    });
    siege.disturb(|siege| {
        for number in 0..NEWCOMERS {
            let key = format!("newcomer/{number}");
            siege.cluster.conclave(0, &["--timeout", "30s", "put", &key, "1"]).succeeds();
        }
        siege.rest(order.time);
    });
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    siege.note(format!(
        "attack        {} handshakes begun and left, {} connections made, {} of them over",
        count(&done.begun),
        count(&done.made),
        count(&done.thrown_out)
    ));
    siege.note(format!("newcomers     {NEWCOMERS} clients connected and wrote meanwhile"));
    drop(slow);
    siege.cluster.start_all();
    siege.end()
}
