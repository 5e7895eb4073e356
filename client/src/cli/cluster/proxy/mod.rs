//! Proxies that simulate a distant or bad network: they delay, lose, repeat and reorder packets, limit bandwidth, and can
//! cut each direction by itself.
//!
//! A proxy listens on the address that the genesis names for a replica, and the replica itself on another one
//! (`listen_address` in its `node.toml`). A replica sends from the socket on which it listens, so the proxy knows the
//! sender by a packet's source address. Each sender gets a socket of its own, as behind a NAT:
//!
//! ```text
//! replica 0 ──► address of replica 1 in the genesis ═ proxy ═ socket of replica 0 ──► replica 1
//!           ◄──                                                                   ◄──
//! ```
//!
//! Hosts have numbers: a replica its own, and a group of clients any other. Each direction between two hosts is a [`Link`]
//! that can be changed at any time. By default clients reach the replicas directly.

mod links;
mod sockets;

pub use links::{Link, PacketCounts};

use conclave_config::{ExitCode, genesis};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use crate::cli::output::Failure;
use links::{Links, Uplink};
use sockets::{bind, relay_packets, relay_streams};

/// The number of the clients' host, where they have only one.
pub const CLIENTS: usize = usize::MAX;

/// An address for a server whose proxy has taken the one by which it is known. The ports of a testnet's replicas are ten apart.
#[must_use]
pub fn behind(front: SocketAddr) -> SocketAddr {
    SocketAddr::new(front.ip(), front.port() + 5)
}

/// Proxies in front of all replicas of a cluster, until this is dropped.
pub struct Proxies {
    replicas: usize,
    links: Arc<Links>,
    runtime: Handle,
    _stop: oneshot::Sender<()>,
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
        let fronts = members.iter().map(|member| member.address.parse().map_err(io::Error::other));
        let mut fronts = fronts.collect::<Result<Vec<SocketAddr>, _>>().map_err(failed)?;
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
        let runtime = Builder::new_current_thread().enable_all().build().map_err(failed)?;
        let (links, (stop, stopped)) = (Arc::new(Links::default()), oneshot::channel());
        let (replicas, handle, shared) =
            (backs.len(), runtime.handle().clone(), Arc::clone(&links));
        // The proxies have threads of their own, so that packets pass whatever else this process does.
        std::thread::spawn(move || {
            std::thread::scope(|scope| {
                scope.spawn(|| shared.deliver());
                // An error means that `Proxies` was dropped, which is how the threads end.
                let _ = runtime.block_on(stopped);
                shared.stop();
            });
        });
        let proxies = Self { replicas, links, runtime: handle, _stop: stop };
        for (replica, (front, back)) in fronts.iter().zip(&backs).enumerate() {
            let backs = backs.clone();
            proxies.relay(*front, (replica, *back), move |it| {
                backs.iter().position(|back| *back == it)
            })?;
        }
        Ok(proxies)
    }

    /// Puts `link` between the host of some clients and a replica that is known to them as `front`, and listens on `back`.
    /// Returns `front`, with a free port in place of 0.
    ///
    /// # Errors
    /// If the address is in use.
    pub fn relay_clients(
        &self,
        [clients, replica]: [usize; 2],
        (front, back): (SocketAddr, SocketAddr),
        link: Link,
    ) -> Result<SocketAddr, Failure> {
        self.set(clients, replica, link);
        self.set(replica, clients, link);
        self.relay(front, (replica, back), move |_| Some(clients))
    }

    fn relay(
        &self,
        front: SocketAddr,
        replica: (usize, SocketAddr),
        host_of: impl Fn(SocketAddr) -> Option<usize> + Send + 'static,
    ) -> Result<SocketAddr, Failure> {
        let _entered = self.runtime.enter();
        let socket = bind(front).map_err(failed)?;
        tokio::spawn(relay_packets(Arc::clone(&self.links), Arc::clone(&socket), replica, host_of));
        socket.local_addr().map_err(failed)
    }

    /// Delays both directions of the TCP connections to a server that listens [`behind`] `front`. TCP ends at the proxy, so its
    /// slow start and its windows do not see the distance, while those of QUIC do.
    ///
    /// # Errors
    /// If the address is in use.
    pub fn delay_streams(&self, front: SocketAddr, delay: Duration) -> Result<(), Failure> {
        let listener = TcpListener::bind(front).map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        self.runtime.spawn(relay_streams(Arc::clone(&self.links), listener, behind(front), delay));
        Ok(())
    }

    /// Limits all that these hosts together send to others through the proxies, and likewise all that they receive.
    pub fn limit_bandwidth(&self, hosts: Vec<usize>, bytes_per_second: u32) {
        let uplink = Uplink { hosts, bytes_per_second, busy_until: [Instant::now(); 2] };
        self.links.state.lock().uplinks.push(uplink);
    }

    /// The number of replicas.
    #[must_use]
    pub const fn replicas(&self) -> usize {
        self.replicas
    }

    /// Sets all links between replicas to `link`.
    pub fn set_all(&self, link: Link) {
        self.links.state.lock().links.extend(self.pairs().map(|pair| (pair, link)));
    }

    /// Changes one direction between two hosts.
    pub fn set(&self, from: usize, to: usize, link: Link) {
        self.links.state.lock().links.insert([from, to], link);
    }

    /// Cuts every link between these replicas and all others, both ways.
    pub fn split(&self, side: &[usize]) {
        let cut = self.pairs().filter(|[from, to]| side.contains(from) != side.contains(to));
        cut.for_each(|[from, to]| self.set(from, to, Link::CUT));
    }

    /// The counts of packets so far.
    #[must_use]
    pub fn passed(&self) -> PacketCounts {
        self.links.state.lock().counts
    }

    fn pairs(&self) -> impl Iterator<Item = [usize; 2]> {
        (0..self.replicas).flat_map(|from| (0..self.replicas).map(move |to| [from, to]))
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
pub fn set_address(home: &Path, key: &str, address: SocketAddr) -> Result<(), Failure> {
    let path = home.join("node.toml");
    let text = fs::read_to_string(&path);
    text.and_then(|text| fs::write(&path, format!("{key} = \"{address}\"\n{text}")))
        .map_err(|error| Failure::file("change", &path, &error))
}

pub(in crate::cli) fn failed(error: io::Error) -> Failure {
    Failure::new(ExitCode::Io, format!("cannot place a proxy: {error}"))
}
