//! The liars in leases.
//!
//! Tries: votes to end each lease as soon as it is granted or renewed, for that renewal or for another one. It votes
//! twice, and again when the voters have changed. Or, as the primary, orders no vote of another replica, so that a dead
//! holder keeps its lock.
//! Stopped by: a lease ends only by f+1 votes of the present voters for its last renewal. Votes are requests, so the
//! request timers remove a primary that withholds them.

use super::{Adversary, Attack, Make, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_ledger::executor::Executed;
use conclave_protocol::kv::call::{Call, LeaseCall, LeaseId, LeaseResponse, Reply, Response};
use conclave_protocol::kv::lease_vote::Vote;
use conclave_protocol::message::{Request, RequestBody, SignedRequest};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::types::{ReplicaId, RequestNumber, RequestPosition, SessionId};
use conclave_protocol::{tagged, wire};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn attacks() -> Vec<Attack> {
    vec![
        Attack {
            name: "lease-thief",
            tries: "votes to end every lease at once",
            make: Make::Replica(|random| {
                let (offset, grants_only) = *random.pick(&[(0, false), (1, false), (0, true)]);
                Box::new(Thief {
                    offset,
                    grants_only,
                    number: RequestNumber(0),
                    leases: BTreeMap::new(),
                })
            }),
        },
        Attack {
            name: "lease-keeper",
            tries: "orders no vote that would end a lease",
            make: Make::Replica(|_| Box::new(Keeper)),
        },
    ]
}

struct Thief {
    /// Added to the index of each renewal; with 1 its votes name a renewal that is not the lease's.
    offset: u32,
    /// Whether it leaves out renewals, in the hope that its vote outlasts them.
    grants_only: bool,
    number: RequestNumber,
    /// The last renewal of each lease.
    leases: BTreeMap<LeaseId, RequestPosition>,
}

struct Keeper;

impl Adversary for Thief {
    fn executed(&mut self, context: &mut TraitorContext<'_>, block: &Executed) {
        let mut leases = Vec::new();
        for (index, (request, result)) in (0..).zip(block.batch.requests.iter().zip(&block.results))
        {
            let renewal =
                RequestPosition { height: block.header.height, index: index + self.offset };
            let renewed = renewed(request, &result.outcome).unwrap_or_default();
            let is_wanted =
                |lease: &LeaseId| !(self.grants_only && self.leases.contains_key(lease));
            leases.extend(renewed.into_iter().filter(is_wanted).map(|lease| (lease, renewal)));
        }
        self.leases.extend(leases.iter().copied());
        if block.header.next_epoch > block.header.epoch {
            leases = Vec::from_iter(self.leases.clone());
        }
        if leases.is_empty() {
            return;
        }
        let voters = block.header.membership;
        for (leases, after_ms) in [(leases.clone(), 0), (leases.repeat(2), 100)] {
            self.number = self.number.next();
            let body = RequestBody::Submit {
                session: SessionId(2),
                number: self.number,
                acknowledged: RequestNumber(0),
                operations: Vote { voters, leases }.encode(),
            };
            let request = Request { client: context.key().public(), body };
            let vote = Arc::new(SignedRequest::sign(&request, context.key(), &context.cluster));
            // Another replica may lead by then.
            for to in context.others() {
                context.send_later(to, &Message::Forward(vec![Arc::clone(&vote)]), after_ms);
            }
        }
    }
}

impl Adversary for Keeper {
    fn receiving(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        let Some(Message::Forward(requests)) = message else { return true };
        !requests.iter().any(|request| request.has_tag(tagged::LEASES))
    }
}

/// The leases that a request granted or tried to renew.
fn renewed(request: &SignedRequest, outcome: &[u8]) -> Option<Vec<LeaseId>> {
    let Outcome::Executed(result) = wire::decode(outcome, wire::FRAME_BYTES_MAX).ok()? else {
        return None;
    };
    match (Call::decode(request.operations()?).ok()?, Reply::decode(&result).ok()?.ok()?.response) {
        (_, Response::Lease(LeaseResponse::Granted { lease, .. })) => Some(vec![lease]),
        (Call::Lease(LeaseCall::Renew(leases)), _) => Some(leases),
        _ => None,
    }
}
