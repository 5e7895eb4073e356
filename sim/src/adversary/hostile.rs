//! Hostile clients: they have a registered key and follow no rule.
//!
//! These three attacks need nothing but a client's connection. Four rules stop them:
//!
//! - A replica checks a request's signature before the request is ordered.
//! - It checks the request's session, number and role when it executes the request.
//! - A connection carries only the requests of its own client.
//! - Every queue is capped and serves its sources in turn, so that a flood slows down its sender.

use super::{Attack, Make};
use crate::fabric::Fabric;
use crate::keys;
use crate::random::Random;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_protocol::kv::Transaction;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{Request, RequestBody, SignedRequest};
use conclave_protocol::types::{ClientId, ReplicaId, RequestNumber, SessionId};
use conclave_protocol::wire;
use std::sync::Arc;

/// A client that does as it likes.
pub trait Hostile {
    /// Called every ten to a hundred milliseconds.
    fn tick(&mut self, context: &mut ClientContext<'_>);

    /// Called for each answer of a replica.
    fn answered(&mut self, context: &mut ClientContext<'_>, from: ReplicaId, frame: &NodeFrame) {
        let _ = (context, from, frame);
    }
}

/// The means of a hostile client: its own key, its knowledge, and its connection.
pub struct ClientContext<'a> {
    /// Milliseconds since the run began.
    pub now_ms: u64,
    /// The cluster's genesis.
    pub genesis: &'a Genesis,
    /// The cluster id.
    pub cluster: Digest,
    /// Its own source of random numbers.
    pub random: &'a mut Random,
    /// Its own key.
    pub key: &'a SecretKey,
    sent: Vec<(u16, Arc<Vec<u8>>)>,
}

impl ClientContext<'_> {
    /// The replicas.
    #[must_use]
    pub fn replicas(&self) -> Vec<ReplicaId> {
        self.genesis.membership.ids().collect()
    }

    /// Sends a frame.
    pub fn send(&mut self, to: ReplicaId, frame: &ClientFrame) {
        self.send_bytes(to, wire::encode(frame));
    }

    /// Sends any bytes.
    pub fn send_bytes(&mut self, to: ReplicaId, bytes: Vec<u8>) {
        self.sent.push((to.0, Arc::new(bytes)));
    }

    /// Signs a request with its own key, in the name of any client.
    #[must_use]
    pub fn request(&self, client: ClientId, body: RequestBody) -> SignedRequest {
        SignedRequest::sign(&Request { client, body }, self.key, &self.cluster)
    }

    /// Returns the body of a request that puts a key in a session.
    #[must_use]
    pub fn put(&self, session: u64, number: u64, key: &str, value: &[u8]) -> RequestBody {
        RequestBody::Submit {
            session: SessionId(session),
            number: RequestNumber(number),
            acknowledged: RequestNumber(number.saturating_sub(900)),
            operations: Transaction::put(key, value).encode(),
        }
    }
}

/// A hostile client and its connection.
pub(crate) struct HostileClient {
    /// The client's number, to which its connection and its key belong.
    pub index: u16,
    mind: Box<dyn Hostile>,
    random: Random,
}

impl HostileClient {
    /// A client of this number that acts as `mind` says.
    #[must_use]
    pub(crate) fn new(index: u16, mind: Box<dyn Hostile>, random: Random) -> Self {
        Self { index, mind, random }
    }

    /// Lets the client act, and returns the time until the next call, in microseconds.
    pub(crate) fn tick(&mut self, fabric: &mut Fabric) -> u64 {
        self.act(fabric, |mind, context| mind.tick(context));
        self.random.between(10_000, 100_000)
    }

    /// Passes a replica's frame to the client.
    pub(crate) fn frame(&mut self, fabric: &mut Fabric, from: u16, bytes: &[u8]) {
        if let Ok(frame) = wire::decode::<NodeFrame>(bytes, wire::FRAME_BYTES_MAX) {
            self.act(fabric, |mind, context| mind.answered(context, ReplicaId(from), &frame));
        }
    }

    fn act(
        &mut self,
        fabric: &mut Fabric,
        act: impl FnOnce(&mut dyn Hostile, &mut ClientContext<'_>),
    ) {
        let genesis = Arc::clone(&fabric.genesis);
        let key = keys::client(self.index);
        let mut context = ClientContext {
            now_ms: fabric.now_ms(),
            genesis: &genesis,
            cluster: fabric.cluster,
            random: &mut self.random,
            key: &key,
            sent: Vec::new(),
        };
        act(self.mind.as_mut(), &mut context);
        // A liar may have named a primary that does not exist.
        let replicas = fabric.checks.roles().replicas;
        for (to, bytes) in context.sent.into_iter().filter(|(to, _)| *to < replicas) {
            fabric.send_ask(self.index, to, &bytes);
        }
    }
}

pub(super) fn attacks() -> Vec<Attack> {
    vec![
        Attack {
            name: "forging-client",
            tries: "sends requests in other clients' names and with signatures that do not verify",
            make: Make::Client(|_| Box::new(Forger)),
        },
        Attack {
            name: "duplicating-client",
            tries: "sends one number with two bodies, to different replicas, over and over",
            make: Make::Client(|_| Box::new(Duplicator { opened: false, number: 0 })),
        },
        Attack {
            name: "flooding-client",
            tries: "sends more requests than anybody can order",
            make: Make::Client(|_| Box::new(Flooder { opened: false, number: 0 })),
        },
    ]
}

/// Asks for a first session; sent again it gets the same answer.
pub(super) fn open(context: &mut ClientContext<'_>) {
    let body = RequestBody::OpenSession { opened: 0, close: None, nonce: [6; 16] };
    let request = context.request(context.key.public(), body);
    for to in context.replicas() {
        context.send(to, &ClientFrame::Submit { request: request.clone(), resent: false });
    }
}

struct Forger;

impl Hostile for Forger {
    fn tick(&mut self, context: &mut ClientContext<'_>) {
        let victim = context.random.index(context.genesis.clients.len());
        let victim = context.genesis.clients[victim].key;
        let (number, resent) = (context.random.between(1, 20), context.random.chance(500));
        let body = context.put(1, number, "k0", b"forged");
        let request = context.request(victim, body);
        let replicas = context.replicas();
        let to = *context.random.pick(&replicas);
        context.send(to, &ClientFrame::Submit { request, resent });
        // A request in its own name, with the signature of another request.
        let own = context.put(1, number, "k1", b"unsigned");
        let signed = context.request(context.key.public(), own);
        let other = context.put(1, number + 1, "k1", b"other");
        let other = context.request(context.key.public(), other);
        if let Ok(request) = SignedRequest::from_parts(signed.bytes().to_vec(), other.signature()) {
            context.send(to, &ClientFrame::Submit { request, resent });
        }
    }
}

struct Duplicator {
    opened: bool,
    number: u64,
}

impl Hostile for Duplicator {
    fn tick(&mut self, context: &mut ClientContext<'_>) {
        if !self.opened {
            return open(context);
        }
        self.number += u64::from(context.random.chance(500));
        for to in context.replicas() {
            let value = [context.random.below(2) as u8];
            let body = context.put(1, self.number.max(1), "duplicated", &value);
            let request = context.request(context.key.public(), body);
            let resent = context.random.chance(300);
            context.send(to, &ClientFrame::Submit { request, resent });
        }
    }

    fn answered(&mut self, _: &mut ClientContext<'_>, _: ReplicaId, frame: &NodeFrame) {
        self.opened |= matches!(frame, NodeFrame::Replies(_));
    }
}

struct Flooder {
    opened: bool,
    number: u64,
}

/// Requests in one burst: enough to fill batches, few enough that a simulation of it ends.
const BURST: u64 = 8;

/// Requests in all: enough to fill all windows many times over, few enough that a run ends in time.
const FLOOD: u64 = 600;

impl Hostile for Flooder {
    fn tick(&mut self, context: &mut ClientContext<'_>) {
        if !self.opened {
            return open(context);
        }
        if self.number >= FLOOD {
            return;
        }
        for _ in 0..BURST {
            self.number += 1;
            let body = context.put(1, self.number, "flood", &[7; 64]);
            let request = context.request(context.key.public(), body);
            for to in context.replicas() {
                context.send(to, &ClientFrame::Submit { request: request.clone(), resent: false });
            }
        }
    }

    fn answered(&mut self, _: &mut ClientContext<'_>, _: ReplicaId, frame: &NodeFrame) {
        self.opened |= matches!(frame, NodeFrame::Replies(_));
    }
}
