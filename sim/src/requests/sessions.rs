//! The session of each key, whether or not the ledger knows the key.

use super::ledger::Ledger;
use crate::keys;
use crate::random::Random;
use crate::structure::decode;
use conclave_ledger::executor::Executed;
use conclave_protocol::message::{Request, RequestBody, SignedRequest};
use conclave_protocol::outcome::{Outcome, Refusal};
use conclave_protocol::types::{ClientId, RequestNumber, SessionId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A request leaves so many earlier ones unacknowledged, whose copies are duplicates and not stale.
const UNACKNOWLEDGED: u64 = 3;

#[derive(Default)]
pub(super) struct Sessions {
    keys: BTreeMap<ClientId, Session>,
    /// The requests that may come again.
    past: Vec<Arc<SignedRequest>>,
}

#[derive(Default)]
struct Session {
    opened: u64,
    is_open: bool,
    number: u64,
}

impl Sessions {
    /// The requests of a block with these senders and operations.
    pub(super) fn sign(
        &mut self,
        drawn: Vec<(ClientId, Vec<u8>)>,
        ledger: &Ledger,
        random: &mut Random,
    ) -> Vec<Arc<SignedRequest>> {
        let mut bodies =
            Vec::from_iter(random.chance(100).then(|| self.repeat(ledger, random)).flatten());
        for (client, operations) in drawn {
            let own = self.keys.entry(client).or_default();
            if !own.is_open {
                bodies.push(Request {
                    client,
                    body: RequestBody::OpenSession {
                        opened: own.opened,
                        close: None,
                        nonce: [0; 16],
                    },
                });
            }
            own.number += 1;
            let (session, number) =
                (SessionId(own.opened + u64::from(!own.is_open)), RequestNumber(own.number));
            let acknowledged = RequestNumber(own.number.saturating_sub(UNACKNOWLEDGED));
            bodies.push(Request {
                client,
                body: RequestBody::Submit { session, number, acknowledged, operations },
            });
        }
        let sign =
            |it: &Request| SignedRequest::sign(it, &keys::secret_of(&it.client), &ledger.cluster);
        bodies.iter().map(sign).map(Arc::new).collect()
    }

    pub(super) fn follow(&mut self, block: &Executed) {
        for (request, result) in block.batch.requests.iter().zip(&block.results) {
            let own = self.keys.entry(request.key().client).or_default();
            match decode(&result.outcome) {
                Some(Outcome::Opened { session }) => {
                    (own.opened, own.is_open) = (own.opened.max(session.0), true)
                }
                Some(Outcome::Refused(Refusal::NotOpen(_))) => own.is_open = false,
                _ => {}
            }
        }
        self.past.extend_from_slice(&block.batch.requests);
    }

    /// Repeats no earlier request from now on, because the ledger may have forgotten its idempotency key.
    pub(super) fn forget_requests(&mut self) {
        self.past.clear();
    }

    /// An earlier request, or another one with its number. Replicas have no sessions, so they repeat nothing.
    fn repeat(&self, ledger: &Ledger, random: &mut Random) -> Option<Request> {
        let mut request = self.past.get(random.index(self.past.len()))?.request();
        match &mut request.body {
            _ if random.chance(700) => {}
            RequestBody::OpenSession { nonce, .. } => nonce[0] ^= 1,
            RequestBody::Submit { operations, .. } => operations.clear(),
        }
        let is_replica = ledger.roster.senders.contains(&request.client)
            && !ledger.roster.clients.contains(&request.client);
        (!is_replica).then_some(request)
    }
}
