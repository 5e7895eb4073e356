//! The mesh of replicas: one QUIC endpoint, one connection per pair.
//!
//! Of each pair the replica with the lower id dials, again and again with a growing, jittered pause, and the other
//! accepts, so that two dials never cross. Both know each other's key from the membership. After TLS each side sends a
//! hello on the stream for votes; the accepting side only answers one that it agrees with, and nothing else is read
//! before.
//!
//! The newest connection of a pair that has got through the hello is the one that counts. A replica that was restarted
//! dials while its peer still holds the old connection, and only the new one can be alive.
//!
//! While a replica's key or address changes it has several entries ([`Peer`]). Each of them is dialled until one is
//! connected, and each of their keys is accepted.
//!
//! Streams are unidirectional, one per class and direction, for the life of the connection. Each starts with one byte:
//!
//! | byte | stream                                |
//! |------|---------------------------------------|
//! | 1    | [`Class::Vote`]; its first frame is the hello |
//! | 2    | [`Class::Body`]                       |
//! | 3    | [`Class::Bulk`]                       |
//! | 4    | a request for the members file, in place of all others (`members_file`) |
//!
//! A second stream of a class, a stream that ends, a frame over the cap: each closes the connection with a code and a
//! reason, and harms nobody else.

use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use conclave_config::dial::Resolver;
use conclave_crypto::quic::framing::{CloseCode, Hello, Role};
use conclave_crypto::quic::tls;
use conclave_crypto::versions::{Capability, Version, WireProtocol};
use conclave_crypto::{Digest, PublicKey, SecretKey};
use conclave_engines::engine::{Engine, To};
use conclave_engines::links::Links;
use conclave_protocol::candidacy::Candidacy;
use conclave_protocol::frames::client_wire::Transfer;
use conclave_protocol::in_flight::{InFlight, Payload};
use conclave_protocol::types::{ReplicaId, Timestamp};
use dialling::Dialling;
use tokio::sync::watch;

use super::admission::Gate;
use super::counters::{Refusals, Traffic};
use super::inbound::{Pool, Pools};
use super::lane::{Frame, Lane, LaneCaps, Pushed};
use super::limits::{Audience, Throttle, endpoint_config, harden};
use super::thread::{EndpointSlot, ThreadCore};
use super::{
    AbuseBudget, Class, Delivery, PeerCounters, PeerLimits, Port, RefusalCounters, TransportError,
    TransportThread,
};

mod candidacy;
mod clock;
mod connect;
mod connection;
mod dialling;
mod handshake_failures;
mod identities;
mod members_file;
mod transfers;

/// A member of the cluster, as the mesh needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The key that it proves in TLS.
    pub key: PublicKey,
    /// `host:port` or `address:port`; names are looked up again for each dial, and all their addresses tried.
    pub address: String,
}

/// The parts with which a mesh is started.
pub(crate) struct PeerMeshConfig {
    /// This replica.
    pub id: ReplicaId,
    /// This replica's key.
    pub key: Arc<SecretKey>,
    /// Where to listen.
    pub port: Port,
    /// All other members; an entry for this replica is ignored.
    pub peers: BTreeMap<ReplicaId, Peer>,
    /// Digest of the genesis.
    pub cluster: Digest,
    /// Protocol version, normally [`PROTOCOL_VERSION`](conclave_crypto::quic::framing::PROTOCOL_VERSION).
    pub version: u16,
    /// The budgets that limit how much useless work each peer can cause.
    pub abuse_budget: Arc<AbuseBudget>,
    /// Finds the addresses of peers whose host is a name.
    pub resolver: Resolver,
    /// The wall clock, with which those of the peers are compared.
    pub clock: fn() -> Timestamp,
    /// All caps.
    pub limits: PeerLimits,
}

/// An event for the mesh's sink. All events come from the transport's thread, in order.
#[derive(Debug)]
pub enum PeerEvent {
    /// A connection has got through both hellos: frames can be sent.
    Up(ReplicaId),
    /// The connection is gone, and with it the frames that were queued. A connection that is replaced by a newer one
    /// ends with this event, too.
    Down(ReplicaId),
    /// Frames of one class, between the peer's [`Up`](Self::Up) and [`Down`](Self::Down).
    Frames {
        /// The peer that the connection authenticates.
        from: ReplicaId,
        /// The class of the stream on which they came.
        class: Class,
        /// The frames.
        delivery: Delivery,
    },
}

/// Receives the mesh's events on the transport's thread: it must hand on and return, never wait.
pub(crate) type PeerSink = Arc<dyn Fn(PeerEvent) + Send + Sync>;

/// Starts meshes.
#[derive(Debug)]
pub(crate) struct PeerMesh;

/// A running mesh. Clones are the same mesh; all methods may be called from any thread and never wait.
#[derive(Clone)]
pub struct PeerMeshHandle(Arc<Mesh>);

/// The mesh's state, shared by its handle and its tasks.
struct Mesh {
    id: ReplicaId,
    key: Arc<SecretKey>,
    cluster: Digest,
    version: u16,
    limits: PeerLimits,
    sink: PeerSink,
    thread: Arc<ThreadCore>,
    endpoint: EndpointSlot,
    dialling: Dialling,
    resolver: Resolver,
    clock: fn() -> Timestamp,
    members: Members,
    gate: Arc<Gate>,
    abuse_budget: Arc<AbuseBudget>,
    refusals: Arc<Refusals>,
    warnings: Throttle,
    generations: AtomicU64,
    /// The capability without which a connection is refused, and the reason that its peer is given.
    required: RwLock<Option<(Capability, String)>>,
    /// As [`PeerLimits::clock_window_ms`], which only gives the first value.
    clock_window_ms: AtomicU64,
    /// The members file that is served to peers.
    members_file: RwLock<Bytes>,
    /// This replica's claims as a leader.
    candidacy: Mutex<Option<Candidacy>>,
    stop: watch::Sender<bool>,
}

/// The present members but this replica, shared with the TLS settings.
type Members = Arc<RwLock<BTreeMap<ReplicaId, Arc<Member>>>>;

/// One peer and what is kept of it across connections.
struct Member {
    id: ReplicaId,
    /// Its keys and addresses, the preferred entry first; none once it is no member.
    entries: RwLock<Vec<Arc<Peer>>>,
    traffic: Arc<Traffic>,
    /// Credit for received frames, by class.
    pools: [Pools; 3],
    clock: clock::ClockDifference,
    live: Mutex<Option<Live>>,
    /// See [`Links::has_stopped`].
    has_stopped: AtomicBool,
    signs: Mutex<identities::Signs>,
}

/// The connection of a pair that counts.
struct Live {
    generation: u64,
    /// The key that the peer proved.
    key: PublicKey,
    connection: quinn::Connection,
    version: Version,
    lanes: [Arc<Lane>; 3],
    in_flight: InFlight,
    transfers: transfers::Transfers,
    candidacy: candidacy::Heard,
    /// False once this connection is replaced or gone: then its readers deliver nothing more.
    current: Arc<AtomicBool>,
}

impl PeerMesh {
    /// Starts to dial and accept on `thread`.
    ///
    /// # Errors
    /// [`TransportError::Bind`] when the socket is refused, [`TransportError::Tls`] for the key.
    pub(crate) fn start(
        thread: &TransportThread,
        config: PeerMeshConfig,
        sink: PeerSink,
    ) -> Result<PeerMeshHandle, TransportError> {
        let limits = config.limits;
        let members = Members::default();
        let refusals = Arc::new(Refusals::default());
        let allowed = allow_members(&members, &refusals);
        let mut server =
            tls::server_config(&config.key, allowed, tls::Alpn::accepting(WireProtocol::Peer))?;
        harden(&mut server, &limits.transport, limits.handshakes.half_open_max);
        let (address, socket) = config.port.into_parts();
        let settings = endpoint_config(&config.key, Audience::Peers, &limits.transport);
        let endpoint = thread
            .core()
            .endpoint(settings, Some(server), socket)
            .map_err(|source| TransportError::Bind { address, source })?;
        let mesh = Arc::new(Mesh {
            id: config.id,
            key: config.key,
            cluster: config.cluster,
            version: config.version,
            limits,
            sink,
            thread: Arc::clone(thread.core()),
            dialling: Dialling::new(endpoint.clone()),
            endpoint,
            resolver: config.resolver,
            clock: config.clock,
            members,
            gate: Gate::new(limits.handshakes),
            abuse_budget: config.abuse_budget,
            refusals,
            warnings: Throttle::default(),
            generations: AtomicU64::new(0),
            required: RwLock::default(),
            clock_window_ms: AtomicU64::new(limits.clock_window_ms),
            members_file: RwLock::default(),
            candidacy: Mutex::default(),
            stop: watch::Sender::new(false),
        });
        let handle = PeerMeshHandle(mesh);
        handle.update_peers(config.peers);
        handle.0.thread.runtime.spawn(connect::accept(Arc::clone(&handle.0)));
        Ok(handle)
    }
}

/// Returns the check of keys that TLS makes in each handshake. It knows the members, not the mesh, because the endpoint
/// keeps it for ever.
fn allow_members(
    members: &Members,
    refusals: &Arc<Refusals>,
) -> Arc<dyn Fn(&PublicKey) -> bool + Send + Sync> {
    let members = Arc::clone(members);
    let refusals = Arc::clone(refusals);
    let warnings = Throttle::default();
    Arc::new(move |key| {
        let members = members.read();
        let known = members.values().any(|member| member.rank(key).is_some());
        if !known {
            refusals.unknown_keys.add(1);
            if let Some(others) = warnings.pass() {
                tracing::warn!(%key, others, "refused a connection: the key does not belong to a member");
            }
        }
        known
    })
}

impl PeerMeshHandle {
    /// The address that the mesh listens on.
    #[cfg(test)]
    pub(crate) fn local_address(&self) -> std::net::SocketAddr {
        self.0.endpoint.address
    }

    /// Queues a frame for one peer. False when it was dropped, which is also counted: no connection, a full queue, a
    /// frame that is empty or over the cap.
    pub fn send(&self, to: ReplicaId, class: Class, frame: Bytes) -> bool {
        self.send_many([(to, class, frame)]) > 0
    }

    /// Queues an engine's message. Returns for how many peers it was queued: a peer is left out if its version lacks the
    /// message's capability, or if it has not yet acknowledged an earlier copy of the message's batch or request.
    pub(crate) fn send_message<E: Engine>(
        &self,
        to: To,
        class: Class,
        message: &E::Message,
    ) -> usize {
        let frame = Bytes::from(E::encode(message));
        self.queue(to, E::capability(message), class, &frame, &E::payloads(message))
    }

    pub(super) fn queue(
        &self,
        to: To,
        capability: Option<Capability>,
        class: Class,
        frame: &Bytes,
        payloads: &[Payload],
    ) -> usize {
        let members = self.0.members.read();
        let receivers = match to {
            To::One(id) => members.range(id..=id),
            To::Others => members.range(..),
        };
        let (mut queued, mut wake) = (0, false);
        for (_, member) in receivers {
            let pushed = member.push(capability, class, frame.clone(), payloads);
            wake |= pushed == Some(Pushed::Listed);
            queued += usize::from(matches!(pushed, Some(Pushed::Listed | Pushed::Queued)));
        }
        drop(members);
        if wake {
            self.0.thread.lane_waker.wake();
        }
        queued
    }

    /// Queues several frames and wakes the transport once. Returns how many were not dropped.
    pub(crate) fn send_many(
        &self,
        frames: impl IntoIterator<Item = (ReplicaId, Class, Bytes)>,
    ) -> usize {
        let mut queued = 0;
        let mut wake = false;
        for (to, class, frame) in frames {
            let pushed = self.0.push(to, class, frame);
            wake |= pushed == Some(Pushed::Listed);
            queued += usize::from(matches!(pushed, Some(Pushed::Listed | Pushed::Queued)));
        }
        if wake {
            self.0.thread.lane_waker.wake();
        }
        queued
    }

    /// The peers with a connection now, in the order of their ids.
    pub fn peers_up(&self) -> Vec<ReplicaId> {
        let members = self.0.members.read();
        members.values().filter(|member| member.is_up()).map(|member| member.id).collect()
    }

    /// Traffic by peer.
    pub(crate) fn peer_counters(&self) -> BTreeMap<ReplicaId, PeerCounters> {
        let members = self.0.members.read();
        members.values().map(|member| (member.id, member.counters())).collect()
    }

    /// The counters of refused attempts to connect, and of peers that were not read for a while.
    pub fn counters(&self) -> RefusalCounters {
        self.0.refusals.counters(self.0.abuse_budget.held_back())
    }

    /// As [`Self::set_peers`], with one entry for each member.
    pub fn update_peers(&self, peers: BTreeMap<ReplicaId, Peer>) {
        self.set_peers(peers.into_iter().map(|(id, peer)| (id, vec![peer])).collect());
    }

    /// Replaces the membership. Each member has its distinct entries, the preferred one first: a connection with the
    /// key of a later entry never displaces one with the key of an earlier entry. Connections whose member or key is
    /// gone are closed; all others go on.
    pub fn set_peers(&self, mut peers: BTreeMap<ReplicaId, Vec<Peer>>) {
        peers.retain(|id, entries| *id != self.0.id && !entries.is_empty());
        let keys = |entries: &[Peer]| entries.iter().map(|entry| entry.key).collect();
        self.0.abuse_budget.set_peers(peers.iter().map(|(id, it)| (*id, keys(it))).collect());
        let mut members = self.0.members.write();
        for gone in members.values().filter(|member| !peers.contains_key(&member.id)) {
            gone.entries.write().clear();
            gone.close_if(|_| true, CloseCode::NotAllowed, "no longer a member");
        }
        members.retain(|id, _| peers.contains_key(id));
        for (id, entries) in peers {
            let new = || Arc::new(Member::new(id, &self.0.limits));
            let member = members.entry(id).or_insert_with(new);
            for entry in member.set_entries(&entries) {
                let mesh = Arc::clone(&self.0);
                if self.0.id < id {
                    self.0.thread.runtime.spawn(connect::dial(mesh, Arc::clone(member), entry));
                } else {
                    self.0.thread.runtime.spawn(connect::preadmit_member(mesh, entry));
                }
            }
        }
    }

    /// Closes the connections that lack this capability, and refuses them from now on. Their peers log the reason.
    pub(crate) fn require_capability(&self, capability: Capability, reason: &str) {
        *self.0.required.write() = Some((capability, reason.to_owned()));
        for member in self.0.members.read().values() {
            member.close_if(|live| !live.version.supports(capability), CloseCode::Version, reason);
        }
    }

    /// Sets the difference of clocks from which on a warning is logged, in milliseconds.
    pub(crate) fn set_clock_window_ms(&self, window_ms: u64) {
        self.0.clock_window_ms.store(window_ms, Ordering::Relaxed);
    }

    /// Closes the endpoint and all connections, and tells the peers so. [`PeerEvent::Down`] follows for each peer that
    /// was up.
    pub fn shutdown(&self) {
        self.0.stop.send_replace(true);
        self.0.dialling.close();
    }
}

impl PeerMeshHandle {
    /// The slowest recent batch or request to each peer for which one took longer than this.
    pub(crate) fn slow_transfers(
        &self,
        least_ms: u64,
        now: Instant,
    ) -> BTreeMap<ReplicaId, Transfer> {
        self.of_each(|live| live.transfers.slowest(now).filter(|it| it.took_ms > least_ms))
    }

    /// The peers for whose links batches have lately had to queue, each with the bytes that its link carried and their time.
    pub(crate) fn saturated_links(&self, now: Instant) -> BTreeMap<ReplicaId, Transfer> {
        self.of_each(|live| live.transfers.saturation(now))
    }

    /// The shortest round trip on each connection.
    pub(crate) fn shortest_round_trips_ms(&self) -> BTreeMap<ReplicaId, u64> {
        self.of_each(|live| Some(live.transfers.round_trip_ms()))
    }

    fn of_each<T>(&self, figure: impl Fn(&Live) -> Option<T>) -> BTreeMap<ReplicaId, T> {
        let members = self.0.members.read();
        members
            .iter()
            .filter_map(|(id, it)| Some((*id, figure(it.live.lock().as_ref()?)?)))
            .collect()
    }

    /// A figure of the connection to this peer, or the default without one.
    fn of_peer<T: Default>(&self, peer: ReplicaId, figure: impl FnOnce(&Live) -> T) -> T {
        let members = self.0.members.read();
        members.get(&peer).and_then(|it| it.live.lock().as_ref().map(figure)).unwrap_or_default()
    }
}

impl Links for PeerMeshHandle {
    fn is_connected(&self, peer: ReplicaId) -> bool {
        self.0.members.read().get(&peer).is_some_and(|member| member.is_up())
    }

    fn is_in_flight(&self, peer: ReplicaId, payload: &Payload) -> bool {
        self.of_peer(peer, |live| live.in_flight.contains(payload))
    }

    fn has_in_flight(&self, peer: ReplicaId) -> bool {
        self.of_peer(peer, |live| !live.in_flight.is_empty())
    }

    fn arriving_bytes(&self, peer: ReplicaId) -> u64 {
        self.of_peer(peer, |live| live.transfers.arriving.load(Ordering::Relaxed))
    }

    fn round_trip_ms(&self, peer: ReplicaId) -> u64 {
        self.of_peer(peer, |live| live.transfers.round_trip_ms())
    }

    fn has_stopped(&self, peer: ReplicaId) -> bool {
        self.0.members.read().get(&peer).is_some_and(|it| it.has_stopped.load(Ordering::Relaxed))
    }

    fn candidacy(&self, peer: ReplicaId) -> Option<Candidacy> {
        self.of_peer(peer, |live| *live.candidacy.lock())
    }
}

impl Mesh {
    fn push(&self, to: ReplicaId, class: Class, frame: Bytes) -> Option<Pushed> {
        self.members.read().get(&to)?.push(None, class, frame, &[])
    }

    fn hello(&self, from: ReplicaId, to: ReplicaId) -> Hello {
        Hello {
            version: self.version,
            role: Role::Peer,
            cluster: self.cluster,
            from: from.0,
            to: to.0,
        }
    }

    fn member_with(&self, key: &PublicKey) -> Option<Arc<Member>> {
        let members = self.members.read();
        members.values().find(|member| member.rank(key).is_some()).cloned()
    }

    /// Why a connection of this version is refused, if it is.
    fn refusal(&self, version: Version) -> Option<String> {
        let required = self.required.read();
        required.as_ref().filter(|(needed, _)| !version.supports(*needed)).map(|it| it.1.clone())
    }
}

impl Member {
    fn new(id: ReplicaId, limits: &PeerLimits) -> Self {
        let pools = Class::ALL.map(|class| {
            let caps = limits.class(class);
            let own = Pool::new(caps.inbound_bytes_max, caps.frame_max);
            Pools { own, partial: None, shared: None }
        });
        Self {
            id,
            entries: RwLock::default(),
            traffic: Arc::default(),
            pools,
            clock: Default::default(),
            live: Mutex::default(),
            has_stopped: AtomicBool::new(false),
            signs: Mutex::default(),
        }
    }

    /// The place of this key among the member's entries, if it is one of its keys.
    fn rank(&self, key: &PublicKey) -> Option<usize> {
        self.entries.read().iter().position(|entry| entry.key == *key)
    }

    fn has_entry(&self, entry: &Arc<Peer>) -> bool {
        self.entries.read().iter().any(|present| Arc::ptr_eq(present, entry))
    }

    /// Replaces the entries, and returns those that are new. A connection whose key is gone is closed.
    fn set_entries(&self, peers: &[Peer]) -> Vec<Arc<Peer>> {
        let (mut entries, mut added) = (self.entries.write(), Vec::new());
        let before = std::mem::take(&mut *entries);
        for peer in peers {
            let kept = before.iter().find(|entry| ***entry == *peer).cloned();
            entries.push(kept.unwrap_or_else(|| {
                let entry = Arc::new(peer.clone());
                added.push(Arc::clone(&entry));
                entry
            }));
        }
        drop(entries);
        let is_gone = |live: &Live| peers.iter().all(|peer| peer.key != live.key);
        self.close_if(is_gone, CloseCode::NotAllowed, "this key is no longer a member's");
        added
    }

    /// `None` when there is no connection, which counts as a drop, when it lacks the capability, or when one of the payloads is
    /// in flight. The version is checked here, under the lock, because the peer may come back with an older release at any
    /// time.
    fn push(
        &self,
        capability: Option<Capability>,
        class: Class,
        bytes: Bytes,
        payloads: &[Payload],
    ) -> Option<Pushed> {
        let live = self.live.lock();
        let Some(live) = live.as_ref() else {
            self.traffic.absent.add(1);
            return None;
        };
        let transmission =
            if payloads.is_empty() { None } else { Some(live.in_flight.begin(payloads)?) };
        let bytes = if payloads.is_empty() { bytes } else { live.transfers.time(bytes) };
        let frame = Frame { bytes, transmission };
        let is_known = capability.is_none_or(|it| live.version.supports(it));
        is_known.then(|| live.lanes[class.index()].push(frame))
    }

    fn is_up(&self) -> bool {
        self.live.lock().is_some()
    }

    fn counters(&self) -> PeerCounters {
        let live = self.live.lock();
        let counters = self.traffic.peer(live.is_some());
        let Some(live) = live.as_ref() else {
            return counters;
        };
        let stats = live.connection.stats();
        PeerCounters {
            round_trip_us: u64::try_from(stats.path.rtt.as_micros()).unwrap_or(u64::MAX),
            clock_ahead_ms: self.clock.get(),
            ..counters
        }
    }

    /// Lanes for a new connection.
    fn lanes(&self, mesh: &Mesh) -> [Arc<Lane>; 3] {
        Class::ALL.map(|class| {
            let limits = mesh.limits.class(class);
            let caps = LaneCaps {
                frame_max: limits.frame_max,
                frames_max: limits.queue_frames_max,
                bytes_max: limits.queue_bytes_max,
            };
            Lane::new(caps, &mesh.thread.lane_waker, &self.traffic)
        })
    }

    /// Closes the connection if it meets the condition. Its `Down` comes from the connection's own task.
    fn close_if(&self, condition: impl FnOnce(&Live) -> bool, code: CloseCode, reason: &str) {
        let live = self.live.lock();
        if let Some(live) = live.as_ref().filter(|live| condition(live)) {
            live.current.store(false, Ordering::Release);
            live.connection.close(code.code(), reason.as_bytes());
        }
    }
}
