//! UDP proxies that simulate a bad network between replicas: they delay, lose, repeat and reorder packets, and can cut
//! each direction by itself.
//!
//! A proxy listens on the address that the genesis names for a replica, and the replica itself on another one
//! (`listen_address` in its `node.toml`). A replica sends from the socket on which it listens, so the proxy knows the
//! sender by a packet's source address. Each pair of replicas has a socket of its own, which hides the sender from the
//! receiver as a NAT does:
//!
//! ```text
//! replica 0 ──► address of replica 1 in the genesis ═ proxy ═ socket of (0, 1) ──► replica 1
//!           ◄──                                              ◄──
//! ```
//!
//! Each direction of each pair is a [`Link`] that can be changed at any time. By default clients
//! reach the replicas directly.

use conclave_config::{ExitCode, genesis};
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt as _;
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use crate::cli::output::Failure;

/// The largest UDP payload. Bytes.
const PACKET_MAX: usize = 65_535;
/// Packets in flight on one link; more are lost, as on any wire.
const UNDER_WAY_MAX: usize = 8_192;
/// The extra delay of a packet that is reordered, and of the second copy of one that is repeated.
const OVERTAKEN: Duration = Duration::from_millis(15);
/// The longest time for which a packet waits for bandwidth; it is dropped otherwise, as by a router whose buffer is full.
const QUEUE_TIME_MAX: Duration = Duration::from_millis(100);
/// A client's socket is closed when its replica has sent nothing for this time, by which the connection has timed out.
const CLIENT_IDLE: Duration = Duration::from_secs(12);
/// The number that stands for all clients at one end of a link.
const CLIENTS: usize = usize::MAX;

/// One direction between two replicas.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Link {
    /// Whether any packets pass.
    pub up: bool,
    /// The least time that each packet takes.
    pub delay: Duration,
    /// The greatest random addition to `delay`. It does not reorder packets.
    pub jitter: Duration,
    /// The share of packets that are lost. 0 to 1.
    pub lost: f64,
    /// The share of packets that come so late that others overtake them. 0 to 1.
    pub reordered: f64,
    /// The share of packets that come twice. 0 to 1.
    pub repeated: f64,
}

impl Link {
    /// A link without faults.
    pub const GOOD: Self = Self {
        up: true,
        delay: Duration::ZERO,
        jitter: Duration::ZERO,
        lost: 0.0,
        reordered: 0.0,
        repeated: 0.0,
    };
    /// A link on which nothing arrives.
    pub const CUT: Self = Self { up: false, ..Self::GOOD };
}

/// Counts of the packets that the proxies received, by what became of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PacketCounts {
    /// Sent on to their receivers.
    pub sent: u64,
    /// Lost on purpose or on a cut link, or because sending them failed.
    pub lost: u64,
    /// Reordered or repeated.
    pub disturbed: u64,
    /// Dropped because their sender is unknown, or because the link held too many.
    pub refused: u64,
}

#[derive(Default)]
struct Counters {
    sent: AtomicU64,
    lost: AtomicU64,
    disturbed: AtomicU64,
    refused: AtomicU64,
}

fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

/// An address for a replica of a testnet whose proxy has taken the one in the genesis.
#[must_use]
pub fn behind(front: SocketAddr) -> SocketAddr {
    SocketAddr::new(front.ip(), front.port() + 500)
}

/// Proxies in front of all replicas of a cluster, until this is dropped.
pub struct Proxies {
    replicas: usize,
    wires: Arc<SharedLinks>,
    runtime: Handle,
    _stop: oneshot::Sender<()>,
}

#[derive(Default)]
struct SharedLinks {
    links: Mutex<BTreeMap<(usize, usize), Link>>,
    bottlenecks: Mutex<BTreeMap<LinkEnd, Bottleneck>>,
    counters: Counters,
}

/// A replica as the sender or the receiver of packets.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum LinkEnd {
    Sender(usize),
    Receiver(usize),
}

/// The bandwidth that all packets from a replica share, or all packets to it.
struct Bottleneck {
    bytes_per_second: u32,
    busy_until: Instant,
}

impl Proxies {
    /// Puts a proxy in front of each replica of a cluster that does not run yet, and at the addresses of the `joiners`,
    /// which join later. From a replica's number and its address, `back` returns the address on which the replica itself
    /// is to listen.
    ///
    /// # Errors
    /// If an address in the genesis is not an IP address, if an address is in use, or if a `node.toml` cannot be
    /// changed.
    pub fn before(
        genesis: &Path,
        homes: &[&Path],
        joiners: &[SocketAddr],
        back: impl Fn(usize, SocketAddr) -> SocketAddr,
    ) -> Result<Self, Failure> {
        let members = genesis::load(genesis)?.membership.members;
        let fronts: Result<Vec<SocketAddr>, _> =
            members.iter().map(|member| member.address.parse()).collect();
        let mut fronts = fronts.map_err(|error| {
            Failure::new(ExitCode::Error, format!("a proxy needs an IP address: {error}"))
        })?;
        fronts.extend(joiners);
        let backs: Vec<_> = fronts.iter().enumerate().map(|(id, front)| back(id, *front)).collect();
        for (home, back) in homes.iter().zip(&backs) {
            listen_on(home, *back)?;
        }
        Self::start(&fronts, backs)
    }

    /// Proxies on `fronts` for replicas that listen on `backs`.
    ///
    /// # Errors
    /// If an address is in use.
    pub fn start(fronts: &[SocketAddr], backs: Vec<SocketAddr>) -> Result<Self, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(failed)?;
        let entered = runtime.enter();
        let listeners: std::io::Result<Vec<_>> = fronts.iter().map(|front| bind(*front)).collect();
        let listeners = listeners.map_err(failed)?;
        let replicas = backs.len();
        let sockets = pairs(replicas)
            .map(|(from, to)| Ok(((from, to), bind((backs[from].ip(), 0).into())?)))
            .collect::<std::io::Result<BTreeMap<_, _>>>()
            .map_err(failed)?;
        drop(entered);
        let (wires, handle) = (Arc::new(SharedLinks::default()), runtime.handle().clone());
        let (stop, stopped) = oneshot::channel();
        let shared = Arc::clone(&wires);
        // The proxies have a thread of their own, so that packets pass whatever else this process does.
        std::thread::spawn(move || {
            runtime.block_on(async {
                carry(&shared, &listeners, &sockets, &backs);
                // An error means that `Proxies` was dropped, which is how the thread ends.
                let _ = stopped.await;
            });
        });
        Ok(Self { replicas, wires, runtime: handle, _stop: stop })
    }

    /// Puts `link` between all clients and a replica that is known to them as `front`, and listens on `back`.
    ///
    /// # Errors
    /// If the address is in use.
    #[doc(hidden)]
    pub fn relay_clients(
        &self,
        replica: usize,
        (front, back): (SocketAddr, SocketAddr),
        link: Link,
    ) -> Result<(), Failure> {
        let _entered = self.runtime.enter();
        let ways = [(CLIENTS, replica), (replica, CLIENTS)].map(|(from, to)| {
            self.set(from, to, link);
            Direction::new(&self.wires, from, to)
        });
        tokio::spawn(carry_clients(bind(front).map_err(failed)?, back, ways));
        Ok(())
    }

    /// Limits all that a replica sends through the proxies, and likewise all that it receives.
    #[doc(hidden)]
    pub fn limit_bandwidth(&self, replica: usize, bytes_per_second: u32) {
        let limit = |end| (end, Bottleneck { bytes_per_second, busy_until: Instant::now() });
        let ends = [LinkEnd::Sender(replica), LinkEnd::Receiver(replica)];
        self.wires.bottlenecks.lock().extend(ends.map(limit));
    }

    /// The number of replicas.
    #[must_use]
    pub const fn replicas(&self) -> usize {
        self.replicas
    }

    /// Sets all links to `link`.
    pub fn set_all(&self, link: Link) {
        let mut links = self.wires.links();
        for pair in pairs(self.replicas) {
            links.insert(pair, link);
        }
    }

    /// Changes one direction between two replicas.
    pub fn set(&self, from: usize, to: usize, link: Link) {
        self.wires.links().insert((from, to), link);
    }

    /// Cuts every link between these replicas and all others, both ways.
    pub fn split(&self, side: &[usize]) {
        for (from, to) in pairs(self.replicas) {
            if side.contains(&from) != side.contains(&to) {
                self.set(from, to, Link::CUT);
            }
        }
    }

    /// The counts of packets so far.
    #[must_use]
    pub fn passed(&self) -> PacketCounts {
        let Counters { sent, lost, disturbed, refused } = &self.wires.counters;
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        PacketCounts {
            sent: read(sent),
            lost: read(lost),
            disturbed: read(disturbed),
            refused: read(refused),
        }
    }
}

/// Makes the replica of this home listen on an address behind its proxy.
///
/// # Errors
/// If its `node.toml` cannot be changed.
pub fn listen_on(home: &Path, address: SocketAddr) -> Result<(), Failure> {
    set_address(home, "listen_address", address)
}

/// Adds an address to the `node.toml` of this home.
///
/// # Errors
/// If that file cannot be changed.
#[doc(hidden)]
pub fn set_address(home: &Path, key: &str, address: SocketAddr) -> Result<(), Failure> {
    let path = home.join("node.toml");
    let text = fs::read_to_string(&path);
    text.and_then(|text| fs::write(&path, format!("{key} = \"{address}\"\n{text}")))
        .map_err(|error| Failure::file("change", &path, &error))
}

fn bind(address: SocketAddr) -> std::io::Result<Arc<UdpSocket>> {
    let socket = std::net::UdpSocket::bind(address)?;
    socket.set_nonblocking(true)?;
    Ok(Arc::new(UdpSocket::from_std(socket)?))
}

fn failed(error: std::io::Error) -> Failure {
    Failure::new(ExitCode::Io, format!("cannot place a proxy: {error}"))
}

/// All ordered pairs of different replicas.
fn pairs(replicas: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..replicas)
        .flat_map(move |from| (0..replicas).map(move |to| (from, to)))
        .filter(|(from, to)| from != to)
}

impl SharedLinks {
    fn links(&self) -> MutexGuard<'_, BTreeMap<(usize, usize), Link>> {
        self.links.lock()
    }

    fn link(&self, from: usize, to: usize) -> Link {
        self.links().get(&(from, to)).copied().unwrap_or(Link::GOOD)
    }

    /// Queues a packet at the bottlenecks of its link. Returns when it has passed them, or `None` if a queue is full.
    fn queue(&self, from: usize, to: usize, bytes: usize) -> Option<Instant> {
        let mut bottlenecks = self.bottlenecks.lock();
        let mut time = Instant::now();
        for end in [LinkEnd::Sender(from), LinkEnd::Receiver(to)] {
            let Some(bottleneck) = bottlenecks.get_mut(&end) else { continue };
            if bottleneck.busy_until > time + QUEUE_TIME_MAX {
                return None;
            }
            let takes =
                Duration::from_secs(bytes as u64).checked_div(bottleneck.bytes_per_second)?;
            time = time.max(bottleneck.busy_until) + takes;
            bottleneck.busy_until = time;
        }
        Some(time)
    }
}

/// A packet in flight, with the time and the address for sending it on.
struct Packet {
    due: Instant,
    bytes: Vec<u8>,
    out: Arc<UdpSocket>,
    address: SocketAddr,
}

impl Packet {
    async fn leave(self, counters: &Counters) {
        sleep_until(self.due).await;
        // If the buffer is full or the replica is down, the packet is lost, as on a real network.
        match self.out.send_to(&self.bytes, self.address).await {
            Ok(_) => count(&counters.sent),
            Err(_) => count(&counters.lost),
        }
    }
}

/// One direction between two replicas, with the packets that are in flight on it.
#[derive(Clone)]
struct Direction {
    from: usize,
    to: usize,
    wires: Arc<SharedLinks>,
    line: mpsc::Sender<Packet>,
    late: Arc<Semaphore>,
}

impl Direction {
    fn new(wires: &Arc<SharedLinks>, from: usize, to: usize) -> Self {
        let (line, mut packets) = mpsc::channel::<Packet>(UNDER_WAY_MAX);
        let shared = Arc::clone(wires);
        tokio::spawn(async move {
            while let Some(packet) = packets.recv().await {
                packet.leave(&shared.counters).await;
            }
        });
        let late = Arc::new(Semaphore::new(UNDER_WAY_MAX));
        Self { from, to, wires: Arc::clone(wires), line, late }
    }

    fn pass(&self, bytes: &[u8], out: &Arc<UdpSocket>, address: SocketAddr) {
        let link = self.wires.link(self.from, self.to);
        let counters = &self.wires.counters;
        let mut random = rand::rng();
        if !link.up || random.random_bool(link.lost) {
            return count(&counters.lost);
        }
        let Some(sent) = self.wires.queue(self.from, self.to, bytes.len()) else {
            return count(&counters.refused);
        };
        let jitter = link.jitter.mul_f64(random.random_range(0.0..=1.0));
        let due = sent + link.delay + jitter;
        let packet = |due| Packet { due, bytes: bytes.to_vec(), out: Arc::clone(out), address };
        let (late, again) = (random.random_bool(link.reordered), random.random_bool(link.repeated));
        if late || again {
            count(&counters.disturbed);
            self.beside(packet(due + OVERTAKEN));
        }
        if !late && self.line.try_send(packet(due)).is_err() {
            count(&counters.refused);
        }
    }

    /// Sends a packet when it is due, without keeping its order among the others of this link.
    fn beside(&self, packet: Packet) {
        let Ok(place) = Arc::clone(&self.late).try_acquire_owned() else {
            return count(&self.wires.counters.refused);
        };
        let wires = Arc::clone(&self.wires);
        tokio::spawn(async move {
            packet.leave(&wires.counters).await;
            drop(place);
        });
    }
}

/// Starts a task for each socket, which passes on what arrives there.
fn carry(
    wires: &Arc<SharedLinks>,
    listeners: &[Arc<UdpSocket>],
    sockets: &BTreeMap<(usize, usize), Arc<UdpSocket>>,
    backs: &[SocketAddr],
) {
    let ways = sockets.keys().map(|(from, to)| ((*from, *to), Direction::new(wires, *from, *to)));
    let ways: Arc<BTreeMap<_, _>> = Arc::new(ways.collect());
    for (to, listener) in listeners.iter().enumerate() {
        let (ways, sockets, backs) = (Arc::clone(&ways), sockets.clone(), backs.to_vec());
        let wires = Arc::clone(wires);
        tokio::spawn(receive(Arc::clone(listener), move |bytes, source| {
            let from = backs.iter().position(|back| *back == source);
            match from.and_then(|from| Some((ways.get(&(from, to))?, sockets.get(&(from, to))?))) {
                Some((way, socket)) => way.pass(bytes, socket, backs[to]),
                None => count(&wires.counters.refused),
            }
        }));
    }
    for ((from, to), socket) in sockets {
        let Some(way) = ways.get(&(*to, *from)).cloned() else { continue };
        let (sender, receiver) = (backs[*to], backs[*from]);
        let (listener, wires) = (Arc::clone(&listeners[*to]), Arc::clone(wires));
        tokio::spawn(receive(Arc::clone(socket), move |bytes, source| {
            if source == sender {
                way.pass(bytes, &listener, receiver);
            } else {
                count(&wires.counters.refused);
            }
        }));
    }
}

/// Passes on the packets between clients and one replica. Each client gets a socket of its own, as behind a NAT.
async fn carry_clients(listener: Arc<UdpSocket>, back: SocketAddr, [up, down]: [Direction; 2]) {
    let mut sockets = BTreeMap::<SocketAddr, Weak<UdpSocket>>::new();
    receive(Arc::clone(&listener), |bytes, client| {
        if let Some(socket) = sockets.get(&client).and_then(Weak::upgrade) {
            return up.pass(bytes, &socket, back);
        }
        let Ok(socket) = bind((back.ip(), 0).into()) else {
            return count(&up.wires.counters.lost);
        };
        sockets.retain(|_, socket| socket.strong_count() > 0);
        sockets.insert(client, Arc::downgrade(&socket));
        up.pass(bytes, &socket, back);
        let (down, listener) = (down.clone(), Arc::clone(&listener));
        tokio::spawn(async move {
            let mut buffer = vec![0; PACKET_MAX];
            // While packets of the client are in flight the socket stays in use, so it has to be read.
            loop {
                match timeout(CLIENT_IDLE, socket.recv(&mut buffer)).await {
                    Ok(Ok(length)) => down.pass(&buffer[..length], &listener, client),
                    Err(_) if Arc::strong_count(&socket) == 1 => return,
                    _ => {}
                }
            }
        });
    })
    .await;
}

async fn receive(socket: Arc<UdpSocket>, mut take: impl FnMut(&[u8], SocketAddr)) {
    let mut buffer = vec![0; PACKET_MAX];
    loop {
        // An error concerns a single packet, such as one that was sent to a port on which nobody listens.
        if let Ok((length, source)) = socket.recv_from(&mut buffer).await {
            take(&buffer[..length], source);
        }
    }
}
