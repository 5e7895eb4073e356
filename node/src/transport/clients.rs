//! The endpoint for clients: a UDP port and quotas of its own, so that no crowd of clients takes what replicas need.
//!
//! A client is an Ed25519 key that the registry admits. It opens one bidirectional stream, requests up and replies
//! down, and starts it with a hello that names the replica it means to speak to; the replica answers with its own hello
//! or closes the connection with a code and a reason.
//!
//! A client that causes too much useless work is not read for a while ([`AbuseBudget`]).
//!
//! Replies go through a bounded lane of the connection: a client that does not read loses replies, which are counted,
//! and asks again. An answer that need not exist yet can wait for capacity in the lane instead
//! ([`ClientEndpointHandle::has_room`]). Requests are delivered on credit: of the key, so that one client cannot fill
//! the node, and of all clients together.

use parking_lot::{Mutex, MutexGuard, RwLock};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use conclave_crypto::quic::framing::{CloseCode, Hello, Role};
use conclave_crypto::quic::tls;
use conclave_crypto::versions::{Capability, Version, WireProtocol};
use conclave_crypto::{Digest, PublicKey, SecretKey};
use conclave_protocol::types::ReplicaId;
use tokio::sync::Semaphore;

use super::admission::Gate;
use super::counters::{Refusals, Traffic};
use super::inbound::{Pool, Pools};
use super::lane::{Budget, Lane, LaneCaps, Pushed};
use super::limits::{Audience, Throttle, endpoint_config, harden};
use super::thread::{EndpointSlot, ThreadCore};
use super::{
    AbuseBudget, ClientCounters, ClientLimits, Delivery, Port, TransportError, TransportThread,
};

mod connection;
mod widening;

/// One connection of a client. Never used twice by a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

impl fmt::Display for ConnectionId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "c{}", self.0)
    }
}

/// Decides whether a client's key may connect. Asked on the transport's thread: it must not block.
pub(crate) type ClientRegistry = Arc<dyn Fn(&PublicKey) -> bool + Send + Sync>;

/// The parts with which the endpoint is started.
pub(crate) struct ClientEndpointConfig {
    /// This replica.
    pub id: ReplicaId,
    /// This replica's key.
    pub key: Arc<SecretKey>,
    /// Where to listen.
    pub port: Port,
    /// Digest of the genesis.
    pub cluster: Digest,
    /// Protocol version, normally [`PROTOCOL_VERSION`](conclave_crypto::quic::framing::PROTOCOL_VERSION).
    pub version: u16,
    /// Which keys may connect.
    pub allowed: ClientRegistry,
    /// The budgets that limit how much useless work each client can cause.
    pub abuse_budget: Arc<AbuseBudget>,
    /// All caps.
    pub limits: ClientLimits,
}

/// An event for the endpoint's sink. All events come from the transport's thread, in order.
#[derive(Debug)]
pub enum ClientEvent {
    /// A client has got through both hellos.
    Connected {
        /// Its connection.
        connection: ConnectionId,
        /// The key that it proved.
        client: PublicKey,
    },
    /// Frames of a connected client.
    Frames {
        /// The connection to reply to.
        connection: ConnectionId,
        /// The key that it proved.
        client: PublicKey,
        /// The frames.
        delivery: Delivery,
    },
    /// There is room for answers again, after [`ClientEndpointHandle::has_room`] said that there was none.
    Room,
    /// The connection is gone.
    Disconnected {
        /// The connection that is gone.
        connection: ConnectionId,
    },
}

/// Receives the endpoint's events on the transport's thread: it must hand on and return, never wait.
pub(crate) type ClientSink = Arc<dyn Fn(ClientEvent) + Send + Sync>;

/// Starts endpoints for clients.
#[derive(Debug)]
pub(crate) struct ClientEndpoint;

/// A running endpoint. Clones are the same endpoint; all methods may be called from any thread and never wait.
#[derive(Clone)]
pub struct ClientEndpointHandle(Arc<ClientEndpointState>);

/// The endpoint's state, shared by its handle and its tasks.
struct ClientEndpointState {
    id: ReplicaId,
    cluster: Digest,
    version: u16,
    limits: ClientLimits,
    /// As [`ClientLimits::frame_max`], which only gives the first value.
    frame_max: AtomicUsize,
    allowed: ClientRegistry,
    /// The message for unauthorized keys. Without one, they are refused in the handshake.
    introduction: Arc<RwLock<Option<String>>>,
    sink: ClientSink,
    thread: Arc<ThreadCore>,
    endpoint: EndpointSlot,
    connections: RwLock<BTreeMap<ConnectionId, Arc<Connected>>>,
    /// The keys with connections, including those between TLS and hello.
    per_key: Mutex<BTreeMap<PublicKey, Key>>,
    gate: Arc<Gate>,
    abuse_budget: Arc<AbuseBudget>,
    /// Credit of all clients together: for long frames in progress, and for what was delivered.
    partial: Pool,
    delivered: Pool,
    wide_places: Semaphore,
    traffic: Arc<Traffic>,
    refusals: Arc<Refusals>,
    warnings: Throttle,
    next_id: AtomicU64,
    next_slot: AtomicU64,
}

/// A connection that has got through the hello.
struct Connected {
    client: PublicKey,
    version: Version,
    connection: quinn::Connection,
    lane: Arc<Lane>,
}

impl ClientEndpoint {
    /// Starts to accept on `thread`, with the `words` of [`ClientEndpointHandle::set_introduction`] from the first handshake on.
    ///
    /// # Errors
    /// [`TransportError::Bind`] when the socket is refused, [`TransportError::Tls`] for the key.
    pub(crate) fn start(
        thread: &TransportThread,
        config: ClientEndpointConfig,
        words: Option<String>,
        sink: ClientSink,
    ) -> Result<ClientEndpointHandle, TransportError> {
        let limits = config.limits;
        let refusals = Arc::new(Refusals::default());
        let introduction = Arc::new(RwLock::new(words));
        let (is_known, words) =
            (count_unknown(Arc::clone(&config.allowed), &refusals), Arc::clone(&introduction));
        let allowed: ClientRegistry = Arc::new(move |key| words.read().is_some() || is_known(key));
        let mut server =
            tls::server_config(&config.key, allowed, tls::Alpn::accepting(WireProtocol::Client))?;
        harden(&mut server, &limits.transport, limits.handshakes.half_open_max);
        let (address, socket) = config.port.into_parts();
        let settings = endpoint_config(&config.key, Audience::Clients, &limits.transport);
        let endpoint = thread
            .core()
            .endpoint(settings, Some(server), socket)
            .map_err(|source| TransportError::Bind { address, source })?;
        let shared = Arc::new(ClientEndpointState {
            id: config.id,
            cluster: config.cluster,
            version: config.version,
            limits,
            frame_max: AtomicUsize::new(limits.frame_max),
            allowed: config.allowed,
            introduction,
            sink,
            thread: Arc::clone(thread.core()),
            endpoint,
            connections: RwLock::default(),
            per_key: Mutex::default(),
            gate: Gate::new(limits.handshakes),
            abuse_budget: config.abuse_budget,
            partial: Pool::new(limits.inbound_bytes_total_max, limits.frame_max),
            wide_places: Semaphore::new(widening::WIDE_MAX),
            delivered: Pool::new(limits.inbound_bytes_total_max, limits.frame_max),
            traffic: Arc::default(),
            refusals,
            warnings: Throttle::default(),
            next_id: AtomicU64::new(1),
            next_slot: AtomicU64::new(0),
        });
        shared.thread.runtime.spawn(connection::accept(Arc::clone(&shared)));
        Ok(ClientEndpointHandle(shared))
    }
}

fn count_unknown(registry: ClientRegistry, refusals: &Arc<Refusals>) -> ClientRegistry {
    let refusals = Arc::clone(refusals);
    let warnings = Throttle::default();
    Arc::new(move |key| {
        let known = registry(key);
        if !known {
            refusals.unknown_keys.add(1);
            if let Some(others) = warnings.pass() {
                tracing::warn!(%key, others, "refused a client: its key is not registered");
            }
        }
        known
    })
}

impl ClientEndpointHandle {
    /// The address that the endpoint listens on.
    #[cfg(test)]
    pub(crate) fn local_address(&self) -> std::net::SocketAddr {
        self.0.endpoint.address
    }

    /// Queues a frame for one connection. False when it was dropped, which is also counted: the connection is gone,
    /// its queue is full, the frame is empty or over the cap.
    pub fn reply(&self, to: ConnectionId, frame: Bytes) -> bool {
        self.reply_many([(to, frame)]) == 1
    }

    /// Queues several frames and wakes the transport once. Returns how many were not dropped.
    pub(crate) fn reply_many(
        &self,
        replies: impl IntoIterator<Item = (ConnectionId, Bytes)>,
    ) -> usize {
        let connections = self.0.connections.read();
        let mut queued = 0;
        let mut wake = false;
        for (to, frame) in replies {
            match connections.get(&to).map(|connected| connected.lane.push(frame)) {
                Some(Pushed::Queued) => queued += 1,
                Some(Pushed::Listed) => {
                    queued += 1;
                    wake = true;
                }
                Some(Pushed::Full | Pushed::TooLong) => {}
                None => self.0.traffic.absent.add(1),
            }
        }
        drop(connections);
        if wake {
            self.0.thread.lane_waker.wake();
        }
        queued
    }

    /// Whether an answer to this connection will soon be in flight, because few others wait before it; `None` if the
    /// connection is gone. After a `false`, [`ClientEvent::Room`] or [`ClientEvent::Disconnected`] follows.
    pub fn has_room(&self, connection: ConnectionId) -> Option<bool> {
        let connections = self.0.connections.read();
        connections.get(&connection).map(|connected| connected.lane.has_room())
    }

    /// The key behind a connection, while it lasts.
    pub fn client(&self, connection: ConnectionId) -> Option<PublicKey> {
        let connections = self.0.connections.read();
        connections.get(&connection).map(|connected| connected.client)
    }

    /// Whether both ends of a connection have a capability, so that it may be used there.
    pub fn supports(&self, connection: ConnectionId, capability: Capability) -> bool {
        let connections = self.0.connections.read();
        connections.get(&connection).is_some_and(|connected| connected.version.supports(capability))
    }

    /// Queues a frame that the client must not miss. If the queue is full the connection is closed, and the client connects again.
    pub(crate) fn reply_or_close(&self, to: ConnectionId, frame: Bytes) {
        if !self.reply(to, frame) {
            self.close(to, CloseCode::TooSlow, "this client does not read its replies in time");
        }
    }

    /// Closes the connections whose key `keep` refuses, after the registry has changed.
    pub fn retain(&self, keep: impl Fn(&PublicKey) -> bool) {
        for (_, key) in self.0.keys().iter().filter(|(client, _)| !keep(client)) {
            for connection in key.connections.values() {
                connection.close(CloseCode::NotAllowed.code(), b"no longer registered");
            }
        }
    }

    /// While a message is set, an unauthorized key completes the handshake, and its connection is then closed with that message.
    pub(crate) fn set_introduction(&self, words: Option<String>) {
        *self.0.introduction.write() = words;
    }

    /// Sets the largest payload, in bytes, for connections that are made from now on. It is at most
    /// [`ClientLimits::inbound_bytes_max`]. A client that needs more than its connection allows has to connect again.
    pub(crate) fn set_frame_max(&self, bytes: usize) {
        self.0.frame_max.store(bytes, Ordering::Relaxed);
    }

    /// Closes one connection, with a reason that the client shows to its user.
    pub fn close(&self, connection: ConnectionId, code: CloseCode, reason: &str) {
        let connections = self.0.connections.read();
        if let Some(connected) = connections.get(&connection) {
            connected.connection.close(code.code(), reason.as_bytes());
        }
    }

    /// The counters since the start.
    pub fn counters(&self) -> ClientCounters {
        let ClientEndpointState { traffic, refusals, abuse_budget, .. } = &*self.0;
        let connections = self.0.connections.read();
        ClientCounters {
            open: connections.len() as u64,
            connections: traffic.connections.get(),
            bytes_sent: traffic.bytes_sent.get(),
            bytes_received: traffic.bytes_received.get(),
            frames_sent: traffic.frames_sent.get(),
            frames_received: traffic.frames_received.get(),
            dropped_full: traffic.full.get(),
            dropped_gone: traffic.absent.get(),
            dropped_too_long: traffic.too_long.get(),
            misbehaved: traffic.misbehaved.get(),
            refusals: refusals.counters(abuse_budget.held_back()),
        }
    }

    /// Closes the endpoint and all connections, and tells the clients so.
    pub fn shutdown(&self) {
        self.0.endpoint.close();
    }
}

impl ClientEndpointState {
    /// The hello that a client must send here.
    fn expected(&self) -> Hello {
        Hello {
            version: self.version,
            role: Role::Client,
            cluster: self.cluster,
            from: Hello::NO_REPLICA,
            to: self.id.0,
        }
    }

    /// The hello that this replica answers with.
    fn answer(&self) -> Hello {
        Hello { role: Role::Node, from: self.id.0, to: Hello::NO_REPLICA, ..self.expected() }
    }

    fn lane(&self, slot: &ConnectionSlot) -> Arc<Lane> {
        let caps = LaneCaps {
            frame_max: self.limits.reply_max,
            frames_max: self.limits.queue_frames_max,
            bytes_max: self.limits.queue_bytes_max,
        };
        Lane::sharing(slot.replies.clone(), caps, &self.thread.lane_waker, &self.traffic)
    }

    fn keys(&self) -> MutexGuard<'_, BTreeMap<PublicKey, Key>> {
        self.per_key.lock()
    }

    /// Counts a connection of this key, or says why there may be no more. If clients have all connections that the
    /// limit allows, the key with the most connections loses its oldest one, provided that it then still has as many as
    /// this key.
    fn admit_key(
        self: &Arc<Self>,
        client: PublicKey,
        connection: &quinn::Connection,
    ) -> Result<ConnectionSlot, String> {
        let ClientLimits { connections_max, connections_per_key_max, .. } = self.limits;
        let mut keys = self.keys();
        let own = keys.get(&client).map_or(0, |key| key.connections.len());
        if own >= connections_per_key_max {
            return Err(format!("this key has {own} connections already"));
        }
        if keys.values().map(|key| key.connections.len()).sum::<usize>() >= connections_max {
            let size = |key: &Key| {
                (key.connections.len(), Reverse(key.connections.keys().next().copied()))
            };
            let largest = keys.iter_mut().max_by_key(|(_, key)| size(key));
            let Some((holder, key)) = largest.filter(|(_, key)| key.connections.len() > own + 1)
            else {
                return Err(format!("clients have all {connections_max} connections already"));
            };
            if let Some((_, oldest)) = key.connections.pop_first() {
                oldest.close(
                    CloseCode::Quota.code(),
                    b"closed to admit another client: the connection limit is reached",
                );
            }
            self.refusals.quota_refused.add(1);
            if let Some(others) = self.warnings.pass() {
                let reason = "clients have all connections, and this one has most";
                tracing::warn!(client = %holder, reason, others, "closed a client's connection");
            }
        }
        let number = self.next_slot.fetch_add(1, Ordering::Relaxed);
        let key = keys.entry(client).or_insert_with(|| Key {
            connections: BTreeMap::new(),
            wide_places: Arc::new(Semaphore::new(widening::WIDE_PER_KEY_MAX)),
            pool: Pool::new(self.limits.inbound_bytes_max, self.limits.frame_max),
            replies: Budget::new(self.limits.queue_bytes_max.saturating_mul(FULL_LANES_PER_KEY)),
        });
        key.connections.insert(number, connection.clone());
        let (pool, replies) = (key.pool.clone(), key.replies.clone());
        let wide_places = Arc::clone(&key.wide_places);
        Ok(ConnectionSlot { shared: Arc::clone(self), client, number, pool, replies, wide_places })
    }

    fn next_id(&self) -> ConnectionId {
        ConnectionId(self.next_id.fetch_add(1, Ordering::Relaxed))
    }
}

/// The replies that wait on all connections of one key may fill so many lanes.
const FULL_LANES_PER_KEY: usize = 64;

/// A key with connections.
struct Key {
    /// By the numbers of their slots, the oldest first.
    connections: BTreeMap<u64, quinn::Connection>,
    /// The credit that all of these connections share.
    pool: Pool,
    /// The room for replies that they share.
    replies: Budget,
    wide_places: Arc<Semaphore>,
}

/// One of a key's connections, counted until this is dropped or another client needs it.
struct ConnectionSlot {
    shared: Arc<ClientEndpointState>,
    client: PublicKey,
    number: u64,
    pool: Pool,
    replies: Budget,
    wide_places: Arc<Semaphore>,
}

impl ConnectionSlot {
    fn pools(&self) -> Pools {
        let (partial, shared) = (self.shared.partial.clone(), self.shared.delivered.clone());
        Pools { own: self.pool.clone(), partial: Some(partial), shared: Some(shared) }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut keys = self.shared.keys();
        if let Some(key) = keys.get_mut(&self.client) {
            key.connections.remove(&self.number);
            if key.connections.is_empty() {
                keys.remove(&self.client);
            }
        }
    }
}
