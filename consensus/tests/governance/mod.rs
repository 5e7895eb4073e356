//! Governance, executed block by block on the fixture's ledger.

mod anchors;
mod applications;
mod budgets;
mod caps;
mod clients;
mod leases;
mod newcomers;
mod owners;
mod proposals;
mod replicas;
mod store_motions;
mod versions;

use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_ledger::executor::{Executed, Executor};
use conclave_ledger::fixture::{Ledger, outcomes};
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_protocol::decision::Committed;
use conclave_protocol::fixture::{self, key};
use conclave_protocol::governance::{
    Denial, Governance, Motion, Notice, Operation, Reply, Seating,
};
use conclave_protocol::join::{Join, Seat};
use conclave_protocol::membership::{Genesis, Limits};
use conclave_protocol::message::{Batch, BatchChange, Request, RequestBody, SignedRequest};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::roster::Roster;
use conclave_protocol::types::{ReplicaId, RequestNumber, SessionId, Timestamp};
use conclave_protocol::version::{ClusterVersion, Consent, LeftBehind, Switch};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The seed of the key that owns replica 0; replica i has the owner `OWNER + i`, and the key with the seed i.
const OWNER: u8 = 50;

/// A ledger with the sessions of its senders and a clock.
struct Consortium {
    genesis: Genesis,
    storage: Arc<MemoryStorage>,
    ledger: Ledger,
    now: Timestamp,
    /// Each sender's open session and last request.
    sessions: BTreeMap<u8, (SessionId, RequestNumber)>,
}

impl Consortium {
    /// A cluster of version 1.
    fn unswitched(genesis: Genesis) -> Self {
        let storage = Arc::new(MemoryStorage::new());
        let ledger = open(&storage, &genesis);
        Self { genesis, storage, ledger, now: Timestamp(1_000), sessions: BTreeMap::new() }
    }

    /// A cluster that has switched, and whose replicas have named their owners.
    fn of(genesis: Genesis) -> Self {
        let mut cluster = Self::unswitched(genesis);
        let all: Vec<u8> = cluster.voters();
        assert!(cluster.change(cluster.switch(&all, &LeftBehind::Named(Vec::new()))));
        for id in all {
            assert_eq!(cluster.name_owner(id, 1, OWNER + id), Reply::Done);
        }
        cluster
    }

    fn new() -> Self {
        Self::of(genesis())
    }

    /// A cluster of version 3.
    fn third() -> Self {
        let mut cluster = Self::new();
        cluster.upgrade();
        cluster
    }

    /// Switches to version 3.
    fn upgrade(&mut self) {
        let switch = self.switch_to(ClusterVersion::THIRD, &self.voters(), &LeftBehind::Anybody);
        assert!(self.change(switch));
    }

    fn switch(&self, consenting: &[u8], leaves_behind: &LeftBehind) -> BatchChange {
        self.switch_to(ClusterVersion::GOVERNED, consenting, leaves_behind)
    }

    fn switch_to(
        &self,
        version: ClusterVersion,
        consenting: &[u8],
        leaves_behind: &LeftBehind,
    ) -> BatchChange {
        let consent = |id: &u8| {
            let (replica, leaves_behind) = (ReplicaId((*id).into()), leaves_behind.clone());
            Signed::sign(
                Consent { replica, version, leaves_behind },
                &key(*id),
                &self.genesis.cluster(),
            )
        };
        BatchChange::Version(Switch { version, consents: consenting.iter().map(consent).collect() })
    }

    fn committed(
        &self,
        change: Option<BatchChange>,
        requests: Vec<Arc<SignedRequest>>,
    ) -> Committed {
        Committed {
            sequence: self.ledger.height().next(),
            epoch: self.ledger.registry().membership().epoch,
            batch: Arc::new(Batch::new(self.now, change.is_some(), change, requests)),
            proof: Vec::new(),
        }
    }

    /// Executes a block, and checks that a restart would find the same registry.
    fn block(
        &mut self,
        change: Option<BatchChange>,
        requests: Vec<Arc<SignedRequest>>,
    ) -> Executed {
        let before = self.ledger.roster();
        let executed = self.ledger.execute(self.committed(change, requests)).unwrap().unwrap();
        let (after, restarted) = (self.ledger.roster(), open(&self.storage, &self.genesis));
        let is_same = after == Roster { height: after.height, ..before };
        assert!(self.ledger.changed_roster().is_some() || is_same, "a new roster is published");
        assert_eq!(restarted.roster(), after);
        assert_eq!(format!("{:?}", restarted.registry()), format!("{:?}", self.ledger.registry()));
        executed
    }

    /// Orders a change, and returns whether it ended the epoch.
    fn change(&mut self, change: BatchChange) -> bool {
        let header = self.block(Some(change), Vec::new()).header;
        header.next_epoch != header.epoch
    }

    /// Orders the oldest pending change.
    fn configure(&mut self) {
        let configure = self.ledger.roster().pending.remove(0);
        assert!(self.change(BatchChange::Configure(configure)));
    }

    fn wait(&mut self, ms: u64) {
        self.now = self.now.plus(ms);
        self.block(None, Vec::new());
    }

    fn sign(&self, seed: u8, body: RequestBody) -> Arc<SignedRequest> {
        let request = Request { client: key(seed).public(), body };
        Arc::new(SignedRequest::sign(&request, &key(seed), &self.genesis.cluster()))
    }

    fn open_session(&mut self, seed: u8, opened: u64) -> Outcome {
        let open =
            self.sign(seed, RequestBody::OpenSession { opened, close: None, nonce: [0; 16] });
        outcomes(&self.block(None, vec![open])).remove(0)
    }

    /// The next request of this key, which opens a session first if it has none.
    fn request(&mut self, seed: u8, operations: Vec<u8>) -> Arc<SignedRequest> {
        if !self.sessions.contains_key(&seed) {
            self.open_session(seed, 0);
        }
        let (session, number) =
            self.sessions.entry(seed).or_insert((SessionId(1), RequestNumber(0)));
        *number = number.next();
        let body = RequestBody::Submit {
            session: *session,
            number: *number,
            acknowledged: RequestNumber(0),
            operations,
        };
        self.sign(seed, body)
    }

    fn submit(&mut self, seed: u8, operations: Vec<u8>) -> Outcome {
        let request = self.request(seed, operations);
        outcomes(&self.block(None, vec![request])).remove(0)
    }

    /// Executes an operation, and checks that a denial changes nothing.
    fn send(&mut self, seed: u8, operation: &Operation) -> Reply {
        let before = format!("{:?}", self.ledger.registry());
        let outcome = self.submit(seed, operation.encode());
        let Outcome::Executed(result) = outcome else { panic!("{outcome:?}") };
        let reply = Reply::decode(&result).unwrap();
        if matches!(reply, Reply::Denied(_)) && !matches!(operation, Operation::Notice(_)) {
            assert_eq!(format!("{:?}", self.ledger.registry()), before);
        }
        reply
    }

    fn denial(&mut self, seed: u8, operation: &Operation) -> Denial {
        let reply = self.send(seed, operation);
        let Reply::Denied(denial) = reply else { panic!("not denied: {reply:?}") };
        denial
    }

    fn name_owner(&mut self, replica: u8, number: u64, owner: u8) -> Reply {
        let owner = Box::new(join(owner, replica));
        self.send(replica, &Operation::Notice(Notice::Owner { number, owner }))
    }

    /// Opens a proposal as the owner of replica 0.
    fn propose(&mut self, motion: Motion) -> Digest {
        let reply = self.send(OWNER, &proposal(motion));
        let Reply::Voted { proposal, votes: 1, .. } = reply else { panic!("{reply:?}") };
        proposal
    }

    /// Lets the owners of the other voters approve until the proposal has passed.
    fn approve(&mut self, id: Digest) {
        for voter in self.voters().into_iter().skip(1) {
            let reply = self.send(OWNER + voter, &Operation::Approve(id));
            let Reply::Voted { votes, quorum, .. } = reply else { panic!("{reply:?}") };
            if votes >= quorum {
                return;
            }
        }
        panic!("the proposal did not pass");
    }

    fn pass(&mut self, motion: Motion) {
        let id = self.propose(motion);
        self.approve(id);
    }

    /// Admits a replica, which names its owner and reports that it is ready.
    fn make_ready(&mut self, id: u8, seating: Seating) {
        self.pass(admission(id, seating));
        assert_eq!(self.name_owner(id, 1, OWNER + id), Reply::Done);
        assert_eq!(self.send(id, &Operation::Notice(Notice::Ready)), Reply::Done);
    }

    fn grow(&mut self, id: u8) {
        self.make_ready(id, Seating::Voter);
        self.configure();
    }

    fn voters(&self) -> Vec<u8> {
        self.ledger.registry().membership().ids().map(|id| u8::try_from(id.0).unwrap()).collect()
    }

    fn state(&self) -> &Governance {
        self.ledger.registry().governance().unwrap()
    }
}

/// The fixture's genesis, with limits that a proposal can pass.
fn genesis() -> Genesis {
    Genesis { limits: Limits::default(), ..fixture::genesis() }
}

fn open(storage: &Arc<MemoryStorage>, genesis: &Genesis) -> Ledger {
    Executor::open(storage.clone(), KeyValueStore, genesis, ReplicaId(0), Arc::new(key(0))).unwrap()
}

fn organization(index: u8) -> String {
    format!("organization-{index}")
}

/// The join file of the key with this seed, for the organization with this index.
fn join(seed: u8, index: u8) -> Signed<Join> {
    Join::sign(&key(seed), &organization(index), None)
}

fn seat(id: u8) -> Option<Seat> {
    Some(Seat {
        id: ReplicaId(id.into()),
        address: "host:1".into(),
        client_address: "host:2".into(),
    })
}

/// The admission of a replica with an organization of its own.
fn admission(id: u8, seating: Seating) -> Motion {
    let join = Join::sign(&key(id), &organization(id), seat(id));
    Motion::AddReplica { join, seating, concentrates: false }
}

fn removal(id: u16) -> Motion {
    Motion::RemoveReplica { replica: ReplicaId(id), concentrates: false }
}

fn limit(name: &str, value: u64) -> Motion {
    Motion::SetLimit { name: name.to_owned(), value }
}

fn proposal(motion: Motion) -> Operation {
    Operation::Propose { motion, evidence: Vec::new() }
}
