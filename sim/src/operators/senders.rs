//! The sessions of owners, admins and the clients that they add.
//!
//! Each key has one request in flight, which it sends again until the [`Chronicle`] has its outcome.

use crate::fabric::Fabric;
use crate::fabric::chronicle::Chronicle;
use crate::random::Random;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::frames::client_wire::ClientFrame;
use conclave_protocol::message::{Request, RequestBody, SignedRequest};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::types::{ClientId, RequestNumber, SessionId};
use conclave_protocol::wire;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Time until a request without an outcome is sent again, microseconds.
const RESEND: u64 = 150_000;

/// Identifies a submitted operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// The sessions of all keys.
#[derive(Default)]
pub(super) struct Senders {
    sessions: BTreeMap<ClientId, Session>,
    tickets: u64,
    /// The result of each operation that has ended; empty if it was refused or its key revoked.
    results: BTreeMap<Ticket, Vec<u8>>,
}

struct Session {
    key: Arc<SecretKey>,
    id: Option<SessionId>,
    queue: VecDeque<(Ticket, Vec<u8>)>,
    /// The request in flight, and when it is sent again.
    in_flight: Option<(SignedRequest, u64)>,
    /// The requests that have an outcome. The first opened the session, and the others are numbered from 1.
    past: Vec<SignedRequest>,
}

impl Senders {
    /// Lets this key send requests.
    pub(super) fn enroll(&mut self, key: Arc<SecretKey>) {
        let (queue, past) = (VecDeque::new(), Vec::new());
        self.sessions.insert(key.public(), Session { key, id: None, queue, in_flight: None, past });
    }

    /// Queues the operations of a request.
    pub(super) fn submit(&mut self, key: ClientId, operations: Vec<u8>) -> Ticket {
        self.tickets += 1;
        let session = self.sessions.get_mut(&key).expect("operators hold every key that they add");
        session.queue.push_back((Ticket(self.tickets), operations));
        Ticket(self.tickets)
    }

    /// The result of an operation that has ended.
    pub(super) fn result(&self, ticket: Ticket) -> Option<&[u8]> {
        self.results.get(&ticket).map(Vec::as_slice)
    }

    /// Sends a key's request of this number once more, as anybody could who has recorded it. Number 0 opened its
    /// session.
    pub(super) fn replay(&self, key: ClientId, number: usize, fabric: &mut Fabric) {
        if let Some(request) = self.sessions.get(&key).and_then(|it| it.past.get(number)) {
            send(fabric, &voters(&fabric.chronicle), request, true);
        }
    }

    /// Sends a request of so many bytes in a session that was never opened, to all voters but `spared`. Nobody waits
    /// for its refusal.
    pub(super) fn stray(
        &self,
        key: ClientId,
        bytes: usize,
        spared: Option<u16>,
        fabric: &mut Fabric,
    ) {
        let Some(sender) = self.sessions.get(&key) else { return };
        let (session, number) = (SessionId(u32::MAX.into()), RequestNumber(fabric.now));
        let (acknowledged, operations) = (number.minus(1), vec![0; bytes]);
        let body = RequestBody::Submit { session, number, acknowledged, operations };
        let mut to = voters(&fabric.chronicle);
        to.retain(|id| Some(*id) != spared);
        send(fabric, &to, &sender.sign(body, fabric), false);
    }

    /// Takes in the outcomes, and sends the requests that are due.
    pub(super) fn send(&mut self, fabric: &mut Fabric, random: &mut Random) {
        for session in self.sessions.values_mut().filter(|it| !it.queue.is_empty()) {
            self.results.extend(session.take_outcome(&mut fabric.chronicle));
            if fabric.chronicle.roster.clients.contains(&session.key.public()) {
                session.send(fabric, random);
            } else {
                session.in_flight = None;
                self.results.extend(session.queue.drain(..).map(|(it, _)| (it, Vec::new())));
            }
        }
    }
}

impl Session {
    fn sign(&self, body: RequestBody, fabric: &Fabric) -> SignedRequest {
        let request = Request { client: self.key.public(), body };
        SignedRequest::issue(&request, &self.key, &fabric.cluster, fabric.genesis.faults())
    }

    fn take_outcome(&mut self, chronicle: &mut Chronicle) -> Option<(Ticket, Vec<u8>)> {
        let outcome = chronicle.outcome(&self.in_flight.as_ref()?.0.digest())?;
        self.past.extend(self.in_flight.take().map(|(request, _)| request));
        let result = match outcome {
            Outcome::Opened { session } => {
                self.id = Some(session);
                return None;
            }
            Outcome::Executed(result) => result,
            Outcome::Duplicate { .. } | Outcome::Refused(_) => Vec::new(),
        };
        self.queue.pop_front().map(|(ticket, _)| (ticket, result))
    }

    fn send(&mut self, fabric: &mut Fabric, random: &mut Random) {
        if let Some((request, due)) = &mut self.in_flight {
            if *due <= fabric.now {
                *due = fabric.now + RESEND;
                send(fabric, &voters(&fabric.chronicle), request, true);
            }
            return;
        }
        let Some((_, operations)) = self.queue.front() else { return };
        let number = RequestNumber(self.past.len() as u64);
        let body = match self.id {
            None => RequestBody::OpenSession { opened: 0, close: None, nonce: [0; 16] },
            Some(session) => {
                let (acknowledged, operations) = (number.minus(1), operations.clone());
                RequestBody::Submit { session, number, acknowledged, operations }
            }
        };
        let request = self.sign(body, fabric);
        fabric.chronicle.expect(request.digest());
        let mut to = voters(&fabric.chronicle);
        // Some requests reach only backups, which have to forward them.
        if random.chance(200) {
            to.retain(|_| random.chance(600));
        }
        send(fabric, &to, &request, false);
        self.in_flight = Some((request, fabric.now + RESEND));
    }
}

fn voters(chronicle: &Chronicle) -> Vec<u16> {
    chronicle.voters().iter().map(|voter| voter.id.0).collect()
}

fn send(fabric: &mut Fabric, to: &[u16], request: &SignedRequest, resent: bool) {
    let frame = Arc::new(wire::encode(&ClientFrame::Submit { request: request.clone(), resent }));
    for replica in to {
        fabric.send_ask(fabric.operators(), *replica, &frame);
    }
}
