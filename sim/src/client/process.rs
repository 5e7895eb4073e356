//! The processes of a client, and their connections.

use super::{Client, Core, Load};
use crate::check::Fact;
use crate::fabric::{Event, Fabric};
use crate::history::History;
use crate::keys;
use crate::node::feeds::HEARTBEAT_MS;
use crate::random::Random;
use conclave_client_core::client_core::CoreConfig;
use conclave_client_core::client_session::{ClientConfig, ClientSession, Handover};
use conclave_crypto::PublicKey;
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::frames::client_wire::ClientFrame;
use conclave_protocol::message::{Request, RequestBody, SignedRequest};
use conclave_protocol::types::ReplicaId;
use conclave_protocol::wire;
use std::sync::Arc;

/// Shortest and longest time that a new process takes to connect to each replica, microseconds.
const CONNECT: (u64, u64) = (500, 20_000);

impl Client {
    /// Replaces the client's process by a new one. The outcome of requests without an answer stays unknown.
    pub fn restart(&mut self, fabric: &mut Fabric, history: &mut History) {
        self.begin(fabric, history, None);
    }

    /// Closes its session without telling its core, as a process does that starts from a copy of its home.
    pub(crate) fn close_session(&self, fabric: &mut Fabric) {
        let (key, state) = (keys::client(self.key_holder()), self.home.state);
        let body =
            RequestBody::OpenSession { opened: state.opened, close: state.session, nonce: [0; 16] };
        let request = Request { client: key.public(), body };
        let request =
            SignedRequest::issue(&request, &key, &fabric.cluster, fabric.genesis.faults());
        fabric.saw(&Fact::Asked { client: self.index, request: &request });
        let frame = Arc::new(wire::encode(&ClientFrame::Submit { request, resent: false }));
        self.members().for_each(|replica| fabric.send_ask(self.index, replica, &frame));
    }

    /// The replica whose word it demands.
    #[must_use]
    pub fn own_replica(&self) -> Option<u16> {
        self.habit.load.own_replica
    }

    /// Adds these keys of a replica to those whose word it demands. Only a new process reads them.
    pub fn trust(
        &mut self,
        fabric: &mut Fabric,
        history: &mut History,
        replica: u16,
        keys: impl Iterator<Item = PublicKey>,
    ) {
        let new = Vec::from_iter(keys.filter(|key| !self.own_keys.contains(key)));
        self.habit.load.own_replica = Some(replica);
        if !new.is_empty() {
            self.own_keys.extend(new);
            self.restart(fabric, history);
        }
    }

    /// Ends all its connections, and dials again.
    pub fn reconnect(&mut self, fabric: &mut Fabric, history: &mut History) {
        (0..fabric.n).for_each(|replica| self.disconnected(fabric, history, replica));
        self.follow_members(fabric);
    }

    /// Whether its next connection to this replica is the first of a new process.
    #[must_use]
    pub(crate) fn is_new_to(&self, replica: u16) -> bool {
        self.unconnected.contains(&replica)
    }

    /// Handles a new connection.
    pub fn connected(&mut self, fabric: &mut Fabric, history: &mut History, replica: u16) {
        // The client may not have noticed the end of the connection before.
        self.disconnected(fabric, history, replica);
        self.unconnected.remove(&replica);
        self.wiretap.on_news();
        self.core.on_connected(ReplicaId(replica), fabric.now_ms());
        self.go_on(fabric, history);
    }

    /// Handles the end of a connection.
    pub fn disconnected(&mut self, fabric: &mut Fabric, history: &mut History, replica: u16) {
        if self.core.connected().any(|it| it == ReplicaId(replica)) {
            self.wiretap.on_news();
            self.core.on_disconnected(ReplicaId(replica), fabric.now_ms());
            self.go_on(fabric, history);
        }
    }

    /// Whether this process makes no further request, and another one will.
    pub(super) fn is_ending(&self) -> bool {
        self.lives_for == 0 && self.left > 0
    }

    /// Whether it has all its answers too.
    pub(super) fn is_over(&self) -> bool {
        self.is_ending() && self.asked.is_empty() && self.reads.waits_since().is_none()
    }

    /// Ends a process that has all its answers.
    pub(super) fn live_on(&mut self, fabric: &mut Fabric, history: &mut History) {
        let left = self.core.session().and_then(ClientSession::handover);
        let handover = self.home.pass_on(left, self.core.chain().newest());
        self.begin(fabric, history, handover);
    }

    /// Gives up a request that exceeds a lowered limit, since no replica accepts it and its caller would wait for ever.
    pub(super) fn give_up_oversized(&mut self, fabric: &mut Fabric, history: &mut History) {
        let limit = self.core.settings().limits.request_bytes_max as usize;
        let oldest = self.core.session().and_then(ClientSession::oldest_request_bytes);
        if let Some(bytes) = oldest.filter(|bytes| *bytes > limit && self.coordinator.is_some()) {
            let (client, now) = (self.index, fabric.now);
            fabric.trace.line(now, format_args!("c{client} gives up a request of {bytes} bytes"));
            self.asked.retain(|_, asked| asked.order.as_ref().is_none_or(|it| it.fits(limit)));
            self.restart(fabric, history);
        }
    }

    pub(super) fn open_session(&mut self, fabric: &Fabric, handover: Option<Handover>) {
        let mut nonce = [0; 16];
        nonce.copy_from_slice(&self.random.bytes()[..16]);
        self.opens_since.get_or_insert(fabric.now);
        self.core.open_session(Some(self.home.state), handover, nonce, fabric.now_ms());
    }

    /// Dials the members to which it has no connection.
    pub(super) fn follow_members(&mut self, fabric: &mut Fabric) {
        let (client, members) = (self.index, Vec::from_iter(self.members()));
        fabric.trace.line(fabric.now, format_args!("c{client} dials the voters {members:?}"));
        self.followed_at = fabric.now;
        for replica in members {
            if self.core.connected().all(|it| it != ReplicaId(replica)) {
                let after = self.random.between(CONNECT.0, CONNECT.1);
                fabric.schedule(after, Event::Dialled { client, replica });
            }
        }
    }

    /// Begins a process that knows nothing of the one before it but which session to close or to inherit.
    fn begin(&mut self, fabric: &mut Fabric, history: &mut History, handover: Option<Handover>) {
        let orders = std::mem::take(&mut self.asked).into_values().filter_map(|asked| asked.order);
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.on_new_process(orders);
        }
        self.reads.on_new_process();
        self.wiretap.on_new_process();
        self.wiretap.witnesses.own_keys.clone_from(&self.own_keys);
        self.began_at = fabric.now;
        (self.lives_for, self.opens_since) = (self.habit.life, None);
        self.unconnected = (0..fabric.n).collect();
        // Most processes find the members in their home. The others begin with the genesis, as after a month away.
        let chain = self.random.chance(800).then(|| self.core.chain().clone());
        self.core =
            core(fabric, self.index, &self.habit.load, &self.own_keys, chain, &mut self.random);
        self.open_session(fabric, handover);
        self.follow_members(fabric);
        self.go_on(fabric, history);
    }
}

/// The core of a process of this client.
pub(super) fn core(
    fabric: &Fabric,
    client: u16,
    load: &Load,
    own_keys: &[PublicKey],
    chain: Option<EpochChain>,
    random: &mut Random,
) -> Core {
    let session = ClientConfig {
        receipts: !load.skips_signatures,
        cluster: fabric.cluster,
        membership: fabric.genesis.membership.clone(),
        faults: fabric.genesis.faults(),
        key: keys::client(load.key.unwrap_or(client)),
        view_change_timeout_ms: fabric.genesis.limits.view_change_timeout_ms,
    };
    let chain = chain.unwrap_or_else(|| {
        EpochChain::of_members(session.cluster, &session.membership, session.faults)
            .expect("keys made from seeds are usable")
    });
    let chain = chain.with_own_replicas(own_keys.to_vec());
    let (limits, spread) = (Arc::new(fabric.genesis.limits.clone()), random.index(64));
    Core::new(CoreConfig {
        session,
        limits,
        chain,
        observer: None,
        heartbeat_ms: HEARTBEAT_MS,
        spread,
    })
}
