//! Starts the endpoints for peers and for clients, and passes their events on to the threads that
//! handle them.

use super::{Node, NodeError};
use crate::metrics::SentTraffic;
use crate::runtime::clocks::wall;
use crate::runtime::home::introduction;
use crate::runtime::inbox::{Inbox, InboxSource};
use crate::runtime::ingress::Ingress;
use crate::runtime::peer_directory::PeerSources;
use crate::runtime::transfer::Transfer;
use crate::runtime::verify::Verify;
use crate::transport::{
    Class, ClientEndpoint, ClientEndpointConfig, ClientEndpointHandle, ClientEvent, ClientLimits,
    PeerEvent, PeerLimits, PeerMesh, PeerMeshConfig, PeerMeshHandle, Port, TransportThread,
    client_frame_max,
};
use conclave_consensus::host::ReplicaEvent;
use conclave_engines::engine::{Engine, Input};
use parking_lot::RwLock;
use std::sync::Arc;

/// A handle that is set after its user was created. The stop of a run empties the cell, because the
/// handle and its user hold each other: otherwise the ledger would stay open, and the next run
/// could not open it.
pub(super) struct HandleCell<T>(Arc<RwLock<Option<T>>>);

impl<T> Clone for HandleCell<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: Clone> HandleCell<T> {
    pub(super) fn new() -> Self {
        Self(Arc::new(RwLock::new(None)))
    }

    pub(super) fn set(&self, value: Option<T>) {
        *self.0.write() = value;
    }

    pub(super) fn get(&self) -> Option<T> {
        self.0.read().clone()
    }
}

pub(super) fn start_mesh<E: Engine + 'static>(
    node: &Node,
    transport: &TransportThread,
    (port, peers): (Port, &PeerSources),
    verify: &Verify<E>,
    replica: &Arc<Inbox<ReplicaEvent<E::Message>>>,
    transfer: &Transfer,
) -> Result<PeerMeshHandle, NodeError> {
    // Peers may be dialling already, so the mesh knows them from its first packet on.
    let preferred = |(id, entries): (_, Vec<_>)| Some((id, entries.into_iter().next()?));
    let config = PeerMeshConfig {
        id: node.id,
        key: node.key.clone(),
        port,
        peers: peers.peers().into_iter().filter_map(preferred).collect(),
        cluster: node.cluster,
        version: conclave_crypto::quic::framing::PROTOCOL_VERSION,
        abuse_budget: verify.peer_abuse_budget(),
        resolver: conclave_config::dial::system_resolver(),
        clock: wall,
        limits: PeerLimits::default(),
    };
    let (verify, replica, transfer) = (verify.clone(), replica.clone(), transfer.handle());
    let sink = move |event: PeerEvent| match event {
        PeerEvent::Up(peer) => {
            tracing::info!(%peer, "connected");
            transfer.up(peer);
            let _ =
                replica.push(InboxSource::Internal, 0, ReplicaEvent::Input(Input::Connected(peer)));
        }
        PeerEvent::Down(peer) => {
            tracing::info!(%peer, "disconnected");
            transfer.down(peer);
        }
        PeerEvent::Frames { from, class: Class::Bulk, delivery } => transfer.frames(from, delivery),
        PeerEvent::Frames { from, class: Class::Vote | Class::Body, delivery } => {
            let credit = Arc::new(delivery.credit);
            for (index, frame) in delivery.frames.into_iter().enumerate() {
                verify.peer(from, index, frame, &credit);
            }
        }
    };
    Ok(PeerMesh::start(transport, config, Arc::new(sink))?)
}

pub(super) fn start_clients(
    node: &Node,
    transport: &TransportThread,
    port: Port,
    ingress: Ingress,
    late: &HandleCell<ClientEndpointHandle>,
) -> Result<ClientEndpointHandle, NodeError> {
    let members = ingress.shared.members.clone();
    let frame_max = client_frame_max(&members.roster().configuration);
    let config = ClientEndpointConfig {
        id: node.id,
        key: node.key.clone(),
        port,
        cluster: node.cluster,
        version: conclave_crypto::quic::framing::PROTOCOL_VERSION,
        allowed: Arc::new(move |key| members.roster().admits(key)),
        abuse_budget: ingress.shared.abuse_budget.clone(),
        limits: ClientLimits { frame_max, ..ClientLimits::default() },
    };
    // An owner may already be asking for this replica's keys, and would take a plain refusal to mean that it cannot name them.
    let words = introduction(&node.home, &ingress.shared);
    // The sink replies through the handle that the start returns. Frames come later, since a
    // client's handshake comes first.
    let endpoint = late.clone();
    let sink = move |event: ClientEvent| match event {
        ClientEvent::Connected { connection, client } => {
            ingress.up(endpoint.get().as_ref(), connection, client);
        }
        ClientEvent::Room => ingress.read_more(),
        ClientEvent::Disconnected { connection } => {
            ingress.down(connection);
        }
        ClientEvent::Frames { connection, client, delivery } => {
            let Some(endpoint) = endpoint.get() else { return };
            for (index, frame) in delivery.frames.iter().enumerate() {
                ingress.frame(&endpoint, connection, client, index, frame);
            }
        }
    };
    let handle = ClientEndpoint::start(transport, config, words, Arc::new(sink))?;
    late.set(Some(handle.clone()));
    Ok(handle)
}

pub(super) fn sent(mesh: &PeerMeshHandle, clients: &ClientEndpointHandle) -> SentTraffic {
    let clients = clients.counters();
    let mut sent = SentTraffic { bytes: clients.bytes_sent, frames: clients.frames_sent };
    for peer in mesh.peer_counters().values() {
        sent.bytes += peer.bytes_sent;
        sent.frames += peer.frames_sent;
    }
    sent
}
