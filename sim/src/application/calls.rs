//! The requests with which clients use an application, or try to get around it.

use super::{ApplicationRun, EVENTS, PREFIX};
use conclave_protocol::applications::{Request, RequestKind};
use conclave_protocol::kv::Transaction;
use conclave_protocol::kv::call::{Call, Delete, KeyRange, LeaseCall, LeaseId, Put, PutLease};

/// The lease of the keys that clients write before the prefix is closed. It outlasts every run.
const LEASE: LeaseId = LeaseId(100);
const LEASE_TTL_S: u64 = 3_600;

/// How many calls in a thousand have an idempotency key, and the number of these keys.
const KEYED_PERMILLE: u64 = 250;
const IDEMPOTENCY_KEYS: u64 = 4;

impl ApplicationRun {
    /// The operations of this client's next request; `None` if that is an ordinary transaction.
    pub(crate) fn request(&mut self, client: u16) -> Option<Vec<u8>> {
        if (self.plants_events || self.model.has_events()) && self.random.chance(100) {
            return Some(Transaction::put(format!("{EVENTS}stray"), "0").encode());
        }
        let is_closed = self.model.is_closed();
        let writes_rows = match (is_closed, self.workload.takes_any_rows) {
            (true, _) => 150,
            (false, true) => 600,
            (false, false) => 0,
        };
        if self.random.chance(writes_rows) {
            return Some(self.direct_write(is_closed));
        }
        self.random.chance(if is_closed { 850 } else { 300 }).then(|| self.call(client))
    }

    fn call(&mut self, client: u16) -> Vec<u8> {
        let caller = &self.organizations[usize::from(client) % self.organizations.len()];
        let json = (self.workload.call)(&mut self.random, caller, &self.organizations);
        if self.random.chance(KEYED_PERMILLE) {
            return self.keyed_call(json);
        }
        let call =
            Request { kind: RequestKind::Call, application: self.workload.name(), json: &json };
        let request = match self.random.below(30) {
            0 => Request { application: "unknown", ..call },
            1 => Request { json: "{", ..call },
            2 => Request { kind: RequestKind::Query, ..call },
            _ => call,
        };
        request.encode()
    }

    /// A call with one of a few idempotency keys, which all organizations use. Mostly it has the key's first input.
    fn keyed_call(&mut self, json: String) -> Vec<u8> {
        let key = self.random.below(IDEMPOTENCY_KEYS);
        let first = self.keyed_inputs.entry(key).or_insert_with(|| json.clone());
        let json = if self.random.chance(700) { first } else { &json };
        let application = &format!("{}#{key}", self.workload.name());
        Request { kind: RequestKind::Call, application, json }.encode()
    }

    /// A request that changes keys under the prefix, unless that is closed.
    fn direct_write(&mut self, is_closed: bool) -> Vec<u8> {
        let key = format!("{PREFIX}stray{}", self.random.below(3));
        let leased = Put { lease: PutLease::Attach(LEASE), ..Put::new(key.clone(), "0") };
        let call = match (self.random.below(4), is_closed) {
            (0, _) => return Transaction::put(key, "0").encode(),
            (1, false) => Call::Lease(LeaseCall::Grant { lease: Some(LEASE), ttl_s: LEASE_TTL_S }),
            (_, false) => Call::Op(leased.into()),
            (1, true) => Call::Lease(LeaseCall::Revoke(LEASE)),
            (2, true) => Call::Op(Put::new(key, "0").into()),
            (_, true) => Call::Op(Delete::new(KeyRange::prefix(&PREFIX[..1])).into()),
        };
        call.encode()
    }
}
