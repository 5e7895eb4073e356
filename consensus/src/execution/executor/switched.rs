//! A ledger that switches to cluster version 2, for the tests of calls and of the changelog.

use super::Executed;
use super::fixture::{
    ADMIN, Ledger, READER, WRITER, genesis, key, open, open_session, outcomes, run, sign,
};
use crate::common::decision::Committed;
use crate::common::kv::call::{Call, CallError, Put, Reply, Revision};
use crate::common::message::{Batch, Change, RequestBody, SignedRequest};
use crate::common::outcome::Outcome;
use crate::common::types::{ReplicaId, RequestNumber, SessionId, Timestamp};
use crate::common::version::{ClusterVersion, Consent, LeftBehind, Switch};
use crate::execution::memory_storage::MemoryStorage;
use conclave_crypto::signature::Signed;
use std::sync::Arc;

/// The ledger of replica 0, in which each client has a session.
pub(crate) struct Store {
    pub(crate) storage: Arc<MemoryStorage>,
    pub(crate) ledger: Ledger,
    number: RequestNumber,
}

/// The switch to which all four replicas have consented.
pub(crate) fn switch() -> Change {
    switch_to(ClusterVersion::GOVERNED)
}

fn switch_to(version: ClusterVersion) -> Change {
    let consent = |id: u8| {
        let (replica, leaves_behind) = (ReplicaId(id.into()), LeftBehind::Anybody);
        Signed::sign(Consent { replica, version, leaves_behind }, &key(id), &genesis().cluster())
    };
    Change::Version(Switch { version, consents: (0..4).map(consent).collect() })
}

impl Store {
    pub(crate) fn unswitched() -> Self {
        let storage = Arc::new(MemoryStorage::new());
        let mut store = Self { ledger: open(&storage), storage, number: RequestNumber(0) };
        store.execute(None, [ADMIN, WRITER, READER].map(|seed| open_session(seed, 0, None)).into());
        store
    }

    /// An empty store at revision 1.
    pub(crate) fn switched() -> Self {
        let mut store = Self::unswitched();
        store.switch();
        store
    }

    pub(crate) fn switch(&mut self) {
        self.execute(Some(switch()), Vec::new());
    }

    pub(crate) fn switch_to(&mut self, version: ClusterVersion) {
        self.execute(Some(switch_to(version)), Vec::new());
    }

    pub(crate) fn restart(&mut self) {
        self.ledger = open(&self.storage);
    }

    pub(crate) fn revision(&self) -> Revision {
        self.ledger.revisions().expect("the cluster has switched").current
    }

    /// Bounds the changelog until the next restart.
    pub(crate) fn limit_changelog(&mut self, changes: u64, bytes: u64) {
        self.ledger.changelog.limit(changes, bytes);
    }

    /// Executes a block of one client's requests with these operations.
    pub(crate) fn block(&mut self, seed: u8, requests: Vec<Vec<u8>>) -> Executed {
        let (session, acknowledged) = (SessionId(1), self.number);
        let signed = requests.into_iter().map(|operations| {
            self.number = self.number.next();
            let number = self.number;
            sign(seed, RequestBody::Submit { session, number, acknowledged, operations })
        });
        let signed = signed.collect();
        self.execute(None, signed)
    }

    /// As [`Self::block`], and returns the store's answers.
    pub(crate) fn answers(&mut self, seed: u8, requests: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        let answer = |outcome| {
            let Outcome::Executed(answer) = outcome else { panic!("not executed: {outcome:?}") };
            answer
        };
        outcomes(&self.block(seed, requests)).into_iter().map(answer).collect()
    }

    pub(crate) fn call(&mut self, seed: u8, call: &Call) -> Result<Reply, CallError> {
        Reply::decode(&self.answers(seed, vec![call.encode()])[0]).unwrap()
    }

    pub(crate) fn put(&mut self, key: &str, value: impl Into<Vec<u8>>) {
        self.call(ADMIN, &Put::new(key, value).into()).unwrap();
    }

    fn execute(&mut self, change: Option<Change>, requests: Vec<Arc<SignedRequest>>) -> Executed {
        let committed = Committed {
            sequence: self.ledger.height().next(),
            epoch: self.ledger.registry().membership().epoch,
            batch: Arc::new(Batch::new(Timestamp(1), false, change, requests)),
            proof: Vec::new(),
        };
        run(&mut self.ledger, committed)
    }
}
