//! One replica of a cluster whose members change. The test plays its peers, and its ledger's roster.

use crate::common::Ledger;
use crate::common::driver::{Journal, journal_of, truncate};
use crate::common::fixture::{EPOCH_MS, TICK_MS, genesis, limits, replica_key, request};
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_engines::engine::{Effect, Engine, Input, To};
use conclave_engines::raft::message::{Append, Entry, Message, Position};
use conclave_engines::raft::{Raft, RaftConfig};
use conclave_protocol::decision::{Checkpointed, Committed};
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::message::{Batch, BatchChange, Configure};
use conclave_protocol::roster::{Learner, LearnerStage, Roster};
use conclave_protocol::types::{ReplicaId, Sequence, Term, Timestamp};
use conclave_protocol::version::{ClusterVersion, Consent, LeftBehind, Switch};
use std::collections::VecDeque;
use std::sync::Arc;

/// The election timeout of the default limits, milliseconds.
pub const TIMEOUT_MS: u64 = 500;

pub struct Governed {
    id: u16,
    genesis: Arc<Genesis>,
    pub engine: Raft,
    pub journal: Journal,
    pub roster: Roster,
    pub sent: Vec<(To, Message)>,
    /// The batches that were handed to the ledger and are not executed yet.
    pub commits: VecDeque<Committed>,
    pub reads_ready: usize,
    pub halted: Option<String>,
    pub now_ms: u64,
    /// The number of the newest heartbeat.
    round: u64,
    requests: u64,
}

pub fn member(id: u16) -> Member {
    genesis(id + 1, limits()).membership.members.pop().unwrap()
}

pub fn members(ids: &[u16]) -> Vec<Member> {
    ids.iter().map(|id| member(*id)).collect()
}

/// The pending change with the number 1 that leads to these voters.
pub fn voters(ids: &[u16]) -> Configure {
    Configure { pending: 1, members: members(ids), limits: limits() }
}

pub fn at(term: u64, index: u64) -> Position {
    Position { term: Term(term), index: Sequence(index) }
}

fn recover(id: u16, genesis: &Arc<Genesis>, journal: &Journal) -> Raft {
    let config = RaftConfig { id: ReplicaId(id), genesis: Arc::clone(genesis), seed: 1 };
    let (records, tip) = (journal.clone().into_iter().collect(), Ledger::new(genesis).tip());
    Raft::recover(config, records, &tip, Timestamp(EPOCH_MS)).unwrap().0
}

impl Governed {
    /// A new replica of a cluster that began with `n` voters. Its operator has not consented.
    pub fn new(id: u16, n: u16) -> Self {
        let genesis = Arc::new(genesis(n, limits()));
        let journal = journal_of(Raft::initial_records());
        Self {
            id,
            engine: recover(id, &genesis, &journal),
            roster: Roster::of_genesis(&genesis),
            genesis,
            journal,
            sent: Vec::new(),
            commits: VecDeque::new(),
            reads_ready: 0,
            halted: None,
            now_ms: 0,
            round: 0,
            requests: 0,
        }
    }

    /// Replica 0 as the leader of term 1, which has executed its blank entry and the switch.
    pub fn leader(n: u16) -> Self {
        let mut leader = Self::new(0, n);
        let others: Vec<u16> = (1..n).collect();
        leader.consent();
        leader.win(&others);
        for id in &others {
            leader.hear(*id, Message::Consents(vec![leader.consent_of(*id)]));
        }
        leader.run(TIMEOUT_MS + 100, &others);
        assert!(leader.roster.configuration.is_governed());
        leader.sent.clear();
        leader
    }

    /// A follower of replica 0 in term 1, which has executed a blank entry and the switch.
    pub fn follower(id: u16, n: u16) -> Self {
        let mut follower = Self::new(id, n);
        follower.consent();
        follower.append(0, 1, at(0, 0), None, 0);
        follower.append(0, 1, at(1, 1), Some(follower.switch(&(0..n).collect::<Vec<_>>())), 2);
        follower.execute();
        assert!(follower.roster.configuration.is_governed());
        follower.sent.clear();
        follower
    }

    /// Starts again from the journal, with an empty ledger.
    pub fn restart(&mut self) {
        self.engine = recover(self.id, &self.genesis, &self.journal);
        self.roster = Roster::of_genesis(&self.genesis);
        self.commits.clear();
        self.sent.clear();
        self.consent();
    }

    pub fn consent_of(&self, id: u16) -> Signed<Consent> {
        let (version, leaves_behind) = (ClusterVersion::GOVERNED, LeftBehind::Anybody);
        let consent = Consent { replica: ReplicaId(id), version, leaves_behind };
        Signed::sign(consent, &replica_key(id), &self.genesis.cluster())
    }

    pub fn consent(&mut self) {
        self.input(Input::Consent(self.consent_of(self.id)));
    }

    pub fn switch(&self, ids: &[u16]) -> BatchChange {
        let consents = ids.iter().map(|id| self.consent_of(*id)).collect();
        BatchChange::Version(Switch { version: ClusterVersion::GOVERNED, consents })
    }

    pub fn input(&mut self, input: Input<Message>) {
        for effect in self.engine.handle(input) {
            match effect {
                Effect::Persist(record) => drop(self.journal.insert(record.key, record.bytes)),
                Effect::Send { to, message, .. } => {
                    if let Message::Heartbeat { round, .. } = message {
                        self.round = round;
                    }
                    self.sent.push((to, message));
                }
                Effect::Commit { committed, .. } => self.commits.push_back(committed),
                Effect::Stable(it) => truncate(&mut self.journal, it.checkpoint.height),
                Effect::ReadReady { .. } => self.reads_ready += 1,
                Effect::Halt { reason } => self.halted = Some(reason),
                _ => {}
            }
        }
    }

    pub fn hear(&mut self, from: u16, message: Message) {
        self.input(Input::Message { from: ReplicaId(from), message });
    }

    /// Lets a leader send one entry without requests.
    pub fn append(
        &mut self,
        from: u16,
        term: u64,
        previous: Position,
        change: Option<BatchChange>,
        executed: u64,
    ) {
        let (term, executed) = (Term(term), Sequence(executed));
        let batch = Arc::new(Batch::new(Timestamp(0), false, change, Vec::new()));
        let entries = vec![Entry { term, batch }];
        self.hear(from, Message::Append(Append { term, previous, entries, executed }));
    }

    pub fn wait(&mut self, ms: u64) {
        for _ in 0..ms / TICK_MS {
            self.now_ms += TICK_MS;
            let wall = Timestamp(EPOCH_MS + self.now_ms);
            self.input(Input::Tick { monotonic_ms: self.now_ms, wall });
        }
    }

    pub fn role(&self) -> String {
        self.engine.status().role
    }

    pub fn term(&self) -> Term {
        Term(self.engine.status().view)
    }

    /// Waits for an election, in which these replicas grant their votes. Returns whether this replica wins it.
    pub fn win(&mut self, granting: &[u16]) -> bool {
        self.wait(4 * TIMEOUT_MS);
        let term = self.term();
        granting.iter().for_each(|id| self.hear(*id, Message::PreVoted { term }));
        let term = self.term();
        granting.iter().for_each(|id| self.hear(*id, Message::Voted { term }));
        self.role() == "leader"
    }

    /// Lets these followers answer the last heartbeat, and acknowledge the whole log.
    pub fn acknowledge(&mut self, followers: &[u16]) {
        let (term, through, round) = (self.term(), self.engine.last().index, self.round);
        for id in followers {
            let (received, decided) = (through, through);
            self.hear(*id, Message::Alive { term, round, received, decided, checkpoint: None });
            self.hear(*id, Message::Appended { term, through });
        }
    }

    /// Lets these peers say that they have stored the ledger's list of replicas.
    pub fn store_list(&mut self, peers: &[u16]) {
        let (height, checkpointed) = (self.roster.height, Sequence(0));
        peers
            .iter()
            .for_each(|id| self.hear(*id, Message::ReplicasStored { height, checkpointed }));
    }

    /// Lets time pass in which these followers do all that is asked of them, and the ledger executes.
    pub fn run(&mut self, ms: u64, followers: &[u16]) {
        for _ in 0..ms / TICK_MS {
            self.wait(TICK_MS);
            self.acknowledge(followers);
            self.store_list(followers);
            self.execute();
        }
    }

    /// Executes the batches that were handed over. A change takes effect, and leaves no other pending.
    pub fn execute(&mut self) {
        while let Some(Committed { sequence, epoch, batch, .. }) = self.commits.pop_front() {
            assert_eq!(epoch, self.roster.epoch, "the epoch of block {sequence}");
            self.roster.height = sequence;
            if let Some(change) = &batch.change {
                let next = self.roster.configuration.after(change);
                self.roster.learners.retain(|it| !next.members.contains(&it.member));
                (self.roster.epoch, self.roster.configuration) = (epoch.next(), Arc::new(next));
                self.roster.pending.clear();
                self.publish();
            }
            self.input(Input::Executed(sequence));
        }
    }

    pub fn checkpoint(&mut self) {
        let (height, header, state_root) = (self.roster.height, Digest::ZERO, Digest::ZERO);
        self.input(Input::Checkpointed(Checkpointed { height, header, state_root, next: None }));
    }

    pub fn publish(&mut self) {
        self.input(Input::Roster(Arc::new(self.roster.clone())));
    }

    /// A client sends a request.
    pub fn ask(&mut self) {
        self.requests += 1;
        self.input(Input::Requests(vec![request(&self.genesis.cluster(), 0, self.requests)]));
    }

    /// Lets this leader commit and execute a block that admits a learner, with these followers.
    pub fn admit(&mut self, learner: u16, followers: &[u16]) {
        self.ask();
        self.acknowledge(followers);
        self.execute();
        self.roster.learners.push(Learner { member: member(learner), stage: LearnerStage::Ready });
        self.publish();
    }

    pub fn offer(&mut self, pending: &[Configure]) {
        self.roster.pending = pending.to_vec();
        self.publish();
    }

    /// The ids of the voters that the ledger has.
    pub fn voter_ids(&self) -> Vec<u16> {
        self.engine.membership().ids().map(|id| id.0).collect()
    }

    pub fn peer_ids(&self) -> Vec<u16> {
        self.engine.peers().iter().map(|member| member.id.0).collect()
    }

    /// Whether this replica was sent such a message.
    pub fn has_sent(&self, id: u16, is_it: impl Fn(&Message) -> bool) -> bool {
        let reaches = |to: &To| [To::Others, To::One(ReplicaId(id))].contains(to);
        self.sent.iter().any(|(to, message)| reaches(to) && is_it(message))
    }

    pub fn has_sent_change(&self, id: u16) -> bool {
        self.has_sent(id, |message| {
            matches!(message, Message::Append(it) if it.entries.iter().any(|it| it.batch.change.is_some()))
        })
    }
}
