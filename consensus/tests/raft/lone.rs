//! One replica, usually r0, whose peers the test plays. Each of its outputs comes back as a line of text.

use crate::common::Ledger;
use crate::common::driver::{Driver, Journal, journal_of, truncate};
use crate::common::fixture::{EPOCH_MS, TICK_MS, genesis, limits, request};
use conclave_consensus::host::{BackgroundTask, LedgerTask, ReplicaEvent, ReplicaOutput};
use conclave_engines::engine::{Engine, Input, JournalKey, To};
use conclave_engines::raft::message::{Append, Entry, Message, Position};
use conclave_engines::raft::{Raft, RaftConfig, RecoverError};
use conclave_protocol::decision::Committed;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{Batch, CheckpointCertificate};
use conclave_protocol::types::{Epoch, ReadToken, ReplicaId, Sequence, Term, Timestamp};
use conclave_protocol::wire;
use std::sync::Arc;

pub struct Lone {
    pub replica: Driver<Raft>,
    pub journal: Journal,
    pub ledger: Ledger,
    /// The part of the ledger that survives a power loss.
    pub synced: Ledger,
    /// Whether the ledger executes what it is handed.
    pub executes: bool,
    /// The messages that it sent, for a test that hands them to another such replica.
    pub sent: Vec<Message>,
    id: ReplicaId,
    genesis: Arc<Genesis>,
    now: u64,
}

pub fn at(term: u64, index: u64) -> Position {
    Position { term: Term(term), index: Sequence(index) }
}

/// An entry that is the same wherever term and name are the same.
pub fn entry(term: u64, name: u64) -> Entry {
    let batch = Batch::new(Timestamp(1_000 * term + name), false, None, Vec::new());
    Entry { term: Term(term), batch: Arc::new(batch) }
}

/// An APPEND of entries of these terms.
pub fn append(term: u64, previous: Position, terms: &[u64], executed: u64) -> Message {
    let indexes = previous.index.0 + 1..;
    let entries = indexes.zip(terms).map(|(index, term)| entry(*term, index)).collect();
    Message::Append(Append { term: Term(term), previous, entries, executed: Sequence(executed) })
}

pub fn heartbeat(term: u64, executed: u64) -> Message {
    let executed = Sequence(executed);
    Message::Heartbeat { term: Term(term), executed, round: 0, agreed: None }
}

pub fn appended(term: u64, through: u64) -> Message {
    Message::Appended { term: Term(term), through: Sequence(through) }
}

pub fn vote_request(term: u64, last: Position) -> Message {
    Message::RequestVote { term: Term(term), last, transfer: false }
}

impl Lone {
    /// Replica 0 of this many, as `init` made it.
    pub fn new(n: u16) -> Self {
        Self::seeded(n, 1)
    }

    pub fn seeded(n: u16, seed: u64) -> Self {
        Self::member(ReplicaId(0), n, seed)
    }

    pub fn member(id: ReplicaId, n: u16, seed: u64) -> Self {
        let genesis = Arc::new(genesis(n, limits()));
        let mut journal = journal_of(Raft::initial_records());
        let ledger = Ledger::new(&genesis);
        let replica = recover(id, &genesis, &mut journal, &ledger, seed).unwrap();
        let (synced, sent) = (ledger.clone(), Vec::new());
        let mut lone =
            Self { replica, journal, ledger, synced, executes: true, sent, id, genesis, now: 0 };
        lone.start_clock();
        lone
    }

    /// A follower with a log of these terms, which the leader of term `term` has sent it.
    pub fn with_log(n: u16, term: u64, terms: &[u64], executed: u64) -> Self {
        let mut lone = Self::new(n);
        lone.hear(1, append(term, at(0, 0), terms, executed));
        lone
    }

    /// The power fails, and the replica starts again.
    pub fn restart(&mut self) {
        self.try_restart().unwrap();
    }

    pub fn try_restart(&mut self) -> Result<(), RecoverError> {
        self.ledger = self.synced.clone();
        self.replica = recover(self.id, &self.genesis, &mut self.journal, &self.ledger, self.now)?;
        self.start_clock();
        Ok(())
    }

    /// Sends the first tick, from which time counts. A replica alone gets none here, because it would lead at once.
    fn start_clock(&mut self) {
        if self.genesis.membership.members.len() > 1 {
            let wall = Timestamp(EPOCH_MS + self.now);
            assert!(self.input(Input::Tick { monotonic_ms: self.now, wall }).is_empty());
        }
    }

    pub fn input(&mut self, input: Input<Message>) -> Vec<String> {
        self.replica.push(input);
        let mut lines = Vec::new();
        while let Some(output) = self.replica.poll() {
            match output {
                ReplicaOutput::Write(write) => {
                    self.journal.extend(journal_of(write.records));
                    self.replica.host.handle(ReplicaEvent::Written(write.number));
                }
                ReplicaOutput::TruncateJournal(height) => truncate(&mut self.journal, height),
                ReplicaOutput::Send { to, message } => {
                    let to = match to {
                        To::One(to) => format!("r{to}"),
                        To::Others => "all".to_owned(),
                    };
                    lines.push(format!("-> {to}: {message}"));
                    self.sent.push(message);
                }
                ReplicaOutput::Ledger(LedgerTask::Commit(committed)) => {
                    let sequence = committed.sequence;
                    lines.push(format!("executes {sequence}"));
                    if self.executes {
                        let done = match self.ledger.execute(&committed) {
                            Some(checkpointed) => {
                                self.synced = self.ledger.clone();
                                Input::Checkpointed(checkpointed)
                            }
                            None => Input::Executed(sequence),
                        };
                        self.replica.push(done);
                    }
                }
                ReplicaOutput::Ledger(LedgerTask::Stable(certificate)) => {
                    let height = certificate.checkpoint.height;
                    lines.push(format!("stable {height}"));
                    self.replica.host.handle(ReplicaEvent::StableStored(height));
                }
                ReplicaOutput::Ledger(LedgerTask::Fetch(least)) => {
                    lines.push(format!("wants the state of {least}"))
                }
                ReplicaOutput::Background(BackgroundTask::Supply { to, after }) => {
                    lines.push(format!("supplies r{to} after {after}"))
                }
                ReplicaOutput::Ledger(LedgerTask::ReadFrom(token, Some(sequence))) => {
                    lines.push(format!("read {token} at {sequence}"));
                }
                ReplicaOutput::Ledger(LedgerTask::ReadFrom(token, None)) => {
                    lines.push(format!("no read {token}"))
                }
                ReplicaOutput::Halted { reason } => lines.push(format!("halts: {reason}")),
                ReplicaOutput::Rejected { from, reason } => {
                    lines.push(format!("rejects r{from}: {reason}"))
                }
                other => panic!("{other:?}"),
            }
        }
        lines
    }

    /// Puts the state after entries of these terms into the ledger and onto its disk. Returns the input that tells the
    /// engine.
    pub fn put_state(&mut self, terms: &[u64]) -> Input<Message> {
        self.ledger = Ledger::new(&self.genesis);
        for (index, term) in (1..).zip(terms) {
            let Entry { term, batch } = entry(*term, index);
            let (sequence, proof) = (Sequence(index), wire::encode(&term));
            let committed = Committed { sequence, epoch: Epoch(0), batch, proof };
            self.ledger.execute(&committed);
        }
        self.synced = self.ledger.clone();
        let tip = self.ledger.tip();
        let checkpoint = tip.checkpoint.expect("the state ends at a checkpoint");
        assert_eq!(checkpoint.height, tip.height);
        let certificate = CheckpointCertificate { checkpoint, signatures: Vec::new() };
        Input::Installed { certificate, next: Epoch(0), proof: tip.proof }
    }

    /// Hands over a message of a peer, which is encoded and decoded on the way.
    pub fn hear(&mut self, from: u16, message: Message) -> Vec<String> {
        let bytes = Raft::encode(&message);
        let from = ReplicaId(from);
        match Raft::decode(&self.replica.engine().decode_context(), from, &bytes) {
            Ok(message) => self.input(Input::Message { from, message }),
            Err(reason) => vec![format!("refuses r{from}: {reason}")],
        }
    }

    pub fn ask(&mut self, client: u64, number: u64) -> Vec<String> {
        let request = request(&self.genesis.cluster(), client, number);
        self.input(Input::Requests(vec![request]))
    }

    /// A client asks again for a request to which the ledger has no answer.
    pub fn ask_unanswered(&mut self, client: u64, number: u64) -> Vec<String> {
        let request = request(&self.genesis.cluster(), client, number);
        let executed = self.replica.engine().status().decided;
        self.input(Input::Unanswered(request, executed))
    }

    pub fn read(&mut self, token: u64) -> Vec<String> {
        self.input(Input::Read(ReadToken(token)))
    }

    pub fn pass(&mut self, ms: u64) -> Vec<String> {
        let mut lines = Vec::new();
        for _ in 0..ms / TICK_MS {
            self.now += TICK_MS;
            let wall = Timestamp(EPOCH_MS + self.now);
            lines.extend(self.input(Input::Tick { monotonic_ms: self.now, wall }));
        }
        lines
    }

    /// Lets time pass until the replica says something that starts like this. Returns how long that took.
    pub fn pass_until(&mut self, start: &str) -> u64 {
        let begun = self.now;
        while !self.pass(TICK_MS).iter().any(|line| line.starts_with(start)) {
            assert!(self.now - begun < 60_000, "the replica never says {start}");
        }
        self.now - begun
    }

    fn peers(&self) -> Vec<u16> {
        self.genesis.membership.ids().filter(|id| *id != self.id).map(|id| id.0).collect()
    }

    /// Becomes a candidate, having heard nobody. Returns its term.
    pub fn stand(&mut self) -> u64 {
        self.pass_until("-> all: PRE-VOTE");
        let term = self.term();
        for peer in self.peers() {
            self.hear(peer, Message::PreVoted { term: Term(term) });
        }
        assert_eq!(self.term(), term + 1);
        assert_eq!(self.role(), "candidate");
        term + 1
    }

    /// Becomes the leader by everybody's votes. Returns its term.
    pub fn lead(&mut self) -> u64 {
        let term = self.stand();
        for peer in self.peers() {
            self.hear(peer, Message::Voted { term: Term(term) });
        }
        assert_eq!(self.role(), "leader");
        term
    }

    /// The terms of the entries that a restart would find.
    pub fn terms(&self) -> Vec<u64> {
        let last: Sequence = wire::decode(&self.journal[&JournalKey::Named(2)], 8).unwrap();
        let entry = |index| self.journal.get(&JournalKey::Sequenced(Sequence(index), 0));
        let term = |bytes: &Vec<u8>| wire::decode::<Entry>(bytes, 1 << 20).unwrap().term.0;
        (1..=last.0).filter_map(entry).map(term).collect()
    }

    pub fn term(&self) -> u64 {
        self.replica.engine().status().view
    }

    pub fn role(&self) -> String {
        self.replica.engine().status().role
    }

    /// The index of the last entry in its log.
    pub fn last(&self) -> u64 {
        self.replica.engine().last().index.0
    }

    pub fn decided(&self) -> u64 {
        self.replica.engine().status().decided.0
    }
}

fn recover(
    id: ReplicaId,
    genesis: &Arc<Genesis>,
    journal: &mut Journal,
    ledger: &Ledger,
    seed: u64,
) -> Result<Driver<Raft>, RecoverError> {
    let config = RaftConfig { id, genesis: Arc::clone(genesis), seed };
    let records = journal.clone().into_iter().collect();
    let mut replica =
        Driver::new(Raft::recover(config, records, &ledger.tip(), Timestamp(EPOCH_MS))?);
    while let Some(output) = replica.poll() {
        if let ReplicaOutput::Write(write) = output {
            journal.extend(journal_of(write.records));
            replica.host.handle(ReplicaEvent::Written(write.number));
        }
    }
    Ok(replica)
}
