//! A ledger that has switched, for the tests of leases and their timers.

use super::Record;
use crate::common::decision::Committed;
use crate::common::kv::call::{
    Call, CallError, LeaseCall, LeaseId, LeaseResponse, Put, PutLease, Reply, Response,
};
use crate::common::kv::lease_vote::Vote;
use crate::common::message::{Batch, Change, RequestBody, SignedRequest};
use crate::common::outcome::Outcome;
use crate::common::table::Table;
use crate::common::types::{RequestNumber, SessionId, Timestamp};
use crate::execution::executor::fixture::{
    ADMIN, Ledger, READER, WRITER, open, open_session, outcomes, run, sign,
};
use crate::execution::executor::switched::switch;
use crate::execution::memory_storage::MemoryStorage;
use crate::execution::storage::TableReader;
use std::sync::Arc;

/// The ledger of replica 0, in which each client has a session.
pub(crate) struct Leasing {
    pub(crate) storage: Arc<MemoryStorage>,
    pub(crate) ledger: Ledger,
    /// The time that the primary proposes.
    pub(crate) time: Timestamp,
    number: RequestNumber,
}

impl Leasing {
    pub(crate) fn new() -> Self {
        let storage = Arc::new(MemoryStorage::new());
        let ledger = open(&storage);
        let mut this = Self { storage, ledger, time: Timestamp(1), number: RequestNumber(0) };
        this.block(Some(switch()), Vec::new());
        this.block(None, [ADMIN, WRITER, READER].map(|seed| open_session(seed, 0, None)).into());
        this
    }

    pub(crate) fn block(
        &mut self,
        change: Option<Change>,
        requests: Vec<Arc<SignedRequest>>,
    ) -> Vec<Outcome> {
        let committed = Committed {
            sequence: self.ledger.height().next(),
            epoch: self.ledger.registry().membership().epoch,
            batch: Arc::new(Batch::new(self.time, change.is_some(), change, requests)),
            proof: Vec::new(),
        };
        outcomes(&run(&mut self.ledger, committed))
    }

    pub(crate) fn request(&mut self, seed: u8, operations: Vec<u8>) -> Arc<SignedRequest> {
        let (session, acknowledged, number) = (SessionId(1), self.number, self.number.next());
        self.number = number;
        sign(seed, RequestBody::Submit { session, number, acknowledged, operations })
    }

    /// Executes a block of one request.
    pub(crate) fn submit(&mut self, seed: u8, operations: Vec<u8>) -> Outcome {
        let request = self.request(seed, operations);
        self.block(None, vec![request]).remove(0)
    }

    pub(crate) fn call(&mut self, seed: u8, call: &Call) -> Result<Reply, CallError> {
        Reply::decode(&result(self.submit(seed, call.encode()))).unwrap()
    }

    pub(crate) fn lease(&mut self, seed: u8, call: LeaseCall) -> Result<LeaseResponse, CallError> {
        let response = self.call(seed, &Call::Lease(call))?.response;
        let Response::Lease(response) = response else { panic!("{response:?}") };
        Ok(response)
    }

    pub(crate) fn grant(&mut self, seed: u8, id: u64, ttl_s: u64) -> LeaseId {
        self.lease(seed, LeaseCall::Grant { lease: Some(LeaseId(id)), ttl_s }).unwrap();
        LeaseId(id)
    }

    pub(crate) fn put(&mut self, seed: u8, key: &str, lease: LeaseId) -> Result<Reply, CallError> {
        self.call(seed, &attaching(key, lease).into())
    }

    /// A vote to end these leases as they are now.
    pub(crate) fn ballot(&self, leases: &[LeaseId]) -> Vote {
        let renewal = |lease: &LeaseId| (*lease, self.record(*lease).unwrap().renewal);
        let voters = self.ledger.configuration().members_digest;
        Vote { voters, leases: leases.iter().map(renewal).collect() }
    }

    /// Casts a replica's vote, and returns the leases that end with it.
    pub(crate) fn vote(&mut self, replica: u8, vote: &Vote) -> Vec<LeaseId> {
        ended(self.submit(replica, vote.encode()))
    }

    pub(crate) fn record(&self, lease: LeaseId) -> Option<Record> {
        Record::read(&*self.storage, lease).unwrap()
    }

    /// The keys of the store.
    pub(crate) fn keys(&self) -> Vec<String> {
        let rows = self.storage.scan(Table::Store, b"", None, usize::MAX).unwrap();
        rows.into_iter().map(|(key, _)| String::from_utf8(key).unwrap()).collect()
    }
}

pub(crate) fn attaching(key: &str, lease: LeaseId) -> Put {
    Put { lease: PutLease::Attach(lease), ..Put::new(key, "value") }
}

pub(crate) fn ended(outcome: Outcome) -> Vec<LeaseId> {
    let response = Reply::decode(&result(outcome)).unwrap().unwrap().response;
    let Response::Lease(LeaseResponse::Ended(leases)) = response else { panic!("{response:?}") };
    leases
}

fn result(outcome: Outcome) -> Vec<u8> {
    let Outcome::Executed(result) = outcome else { panic!("not executed: {outcome:?}") };
    result
}
