//! Whole clusters in memory: journals that lose what was not synced, ledgers that execute by hashing, and
//! wires that lose, repeat and reorder. One seed gives one run.
//!
//! Every step is judged: a term has one leader, no two replicas execute different batches at a height,
//! and no read misses what was executed anywhere before it was asked.

use crate::common::Ledger;
use crate::common::driver::{Driver, Journal, PendingWrites, journal_of, truncate};
use crate::common::network::{EPOCH_MS, TICK_MS, Wires, client_key, genesis, limits, request};
use conclave_consensus::agreement::engine::{Committed, Engine, Input, RUN_BLOCKS, RUN_BYTES, To};
use conclave_consensus::agreement::raft::message::Message;
use conclave_consensus::agreement::raft::{Raft, RaftConfig};
use conclave_consensus::common::membership::{Genesis, Limits};
use conclave_consensus::common::message::{
    CheckpointCertificate, Request, RequestBody, SignedRequest,
};
use conclave_consensus::common::types::{
    Epoch, ReadToken, ReplicaId, RequestNumber, Sequence, SessionId, Timestamp,
};
use conclave_consensus::host::{BackgroundTask, LedgerTask, ReplicaEvent, ReplicaOutput};
use conclave_crypto::digest::Digest;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The data that a power loss leaves.
#[derive(Clone)]
pub struct Disk {
    pub journal: Journal,
    pub ledger: Ledger,
}

pub struct Node {
    pub replica: Driver<Raft>,
    pub disk: Disk,
    /// Writes under way, with the time they are done.
    writes: PendingWrites,
    pub ledger: Ledger,
    pub halted: Option<String>,
    /// Whether its journal has stopped writing.
    pub disk_hangs: bool,
}

/// A slow link, in one direction. Small messages overtake the bulky ones, as on a connection with a stream for each.
#[derive(Default)]
pub struct Link {
    pub bytes_per_ms: u64,
    /// When the last bulky message will have arrived.
    free_ms: u64,
    /// Bytes of bulky messages so far.
    pub bytes: u64,
}

enum Event {
    Frame { from: u16, to: u16, bytes: Arc<Vec<u8>> },
    Connected { at: u16, peer: u16 },
}

pub struct Cluster {
    pub genesis: Arc<Genesis>,
    pub now: u64,
    pub wires: Wires,
    /// Links with a limited rate, by sender and receiver.
    pub slow: BTreeMap<(u16, u16), Link>,
    pub nodes: BTreeMap<u16, Node>,
    pub down: BTreeMap<u16, Disk>,
    events: BTreeMap<(u64, u64), Event>,
    order: u64,
    pub rng: StdRng,
    /// The batch that some replica executed at each height, and its term.
    pub history: BTreeMap<Sequence, (Vec<u8>, Vec<u8>)>,
    leaders: BTreeMap<u64, u16>,
    /// For each read, the highest height that was executed anywhere when it was asked.
    reads: BTreeMap<ReadToken, Sequence>,
    pub reads_served: u64,
    /// No replica has the blocks below this height any more.
    pub blocks_begin_at: Sequence,
    /// How often a transferred state took the place of a ledger.
    pub installs: u64,
    /// Milliseconds for which some replica had a lease.
    pub leases_held: u64,
    /// Boundaries between effects so far, and the one at which the power goes.
    pub boundaries: u64,
    pub power_goes_at: Option<u64>,
    pub all_lose_power: bool,
    powerless: BTreeSet<u16>,
}

impl Cluster {
    pub fn new(n: u16, seed: u64) -> Self {
        Self::with_limits(n, seed, limits())
    }

    pub fn with_limits(n: u16, seed: u64, limits: Limits) -> Self {
        let genesis = Arc::new(genesis(n, limits));
        let journal = journal_of(Raft::initial_records());
        let disk = Disk { journal, ledger: Ledger::new(&genesis) };
        let mut cluster = Self {
            genesis,
            now: 0,
            wires: Wires::default(),
            slow: BTreeMap::new(),
            nodes: BTreeMap::new(),
            down: (0..n).map(|id| (id, disk.clone())).collect(),
            events: BTreeMap::new(),
            order: 0,
            rng: StdRng::seed_from_u64(seed),
            history: BTreeMap::new(),
            leaders: BTreeMap::new(),
            reads: BTreeMap::new(),
            reads_served: 0,
            blocks_begin_at: Sequence(0),
            installs: 0,
            leases_held: 0,
            boundaries: 0,
            power_goes_at: None,
            all_lose_power: false,
            powerless: BTreeSet::new(),
        };
        cluster.start_all();
        cluster
    }

    /// Limits the rate of the links between this replica and all others, in both directions.
    pub fn slow_down(&mut self, id: u16, bytes_per_ms: u64) {
        for other in (0..self.size()).filter(|other| *other != id) {
            for ends in [(id, other), (other, id)] {
                self.slow.insert(ends, Link { bytes_per_ms, ..Link::default() });
            }
        }
    }

    pub fn size(&self) -> u16 {
        self.genesis.membership.members.len() as u16
    }

    pub fn up(&self) -> Vec<u16> {
        self.nodes.keys().copied().collect()
    }

    pub fn start_all(&mut self) {
        for id in self.down.keys().copied().collect::<Vec<_>>() {
            self.start(id);
        }
    }

    pub fn start(&mut self, id: u16) {
        let disk = self.down.remove(&id).expect("the replica is down");
        let seed = self.rng.random();
        let config = RaftConfig { id: ReplicaId(id), genesis: Arc::clone(&self.genesis), seed };
        let (journal, tip) = (disk.journal.clone().into_iter().collect(), disk.ledger.tip());
        let wall = Timestamp(EPOCH_MS + self.now);
        let recovered =
            Raft::recover(config, journal, &tip, wall).expect("the engine's own journal");
        let node = Node {
            replica: Driver::new(recovered),
            ledger: disk.ledger.clone(),
            disk,
            writes: PendingWrites::default(),
            halted: None,
            disk_hangs: false,
        };
        self.nodes.insert(id, node);
        self.drive(id);
        for peer in self.up().into_iter().filter(|peer| *peer != id) {
            self.schedule(1, Event::Connected { at: id, peer });
            self.schedule(1, Event::Connected { at: peer, peer: id });
        }
    }

    /// Cuts a replica's power. Its disk has some of the writes under way, always the first ones, and its ledger is the
    /// last synced one or the newest.
    pub fn kill(&mut self, id: u16) {
        let mut node = self.nodes.remove(&id).expect("the replica is up");
        node.writes.lose_power(&mut node.disk.journal, &mut self.rng);
        if self.rng.random_bool(0.5) {
            node.disk.ledger = node.ledger;
        }
        self.down.insert(id, node.disk);
    }

    fn schedule(&mut self, after: u64, event: Event) {
        self.order += 1;
        self.events.insert((self.now + after, self.order), event);
    }

    pub fn ask(&mut self, id: u16, client: u64, number: u64) {
        let request = request(&self.genesis.cluster(), client, number);
        self.input(id, Input::Requests(vec![request]));
    }

    /// As [`Self::ask`], with operations of this size.
    pub fn ask_large(&mut self, id: u16, client: u64, number: u64, operations: Vec<u8>) {
        let key = client_key(client);
        let body = RequestBody::Submit {
            session: SessionId(1),
            number: RequestNumber(number),
            acknowledged: RequestNumber(0),
            operations,
        };
        let request = Request { client: key.public(), body };
        let request = SignedRequest::sign(&request, &key, &self.genesis.cluster());
        self.input(id, Input::Requests(vec![Arc::new(request)]));
    }

    pub fn ask_all(&mut self, client: u64, number: u64) {
        for id in self.up() {
            self.ask(id, client, number);
        }
    }

    pub fn read(&mut self, id: u16) {
        let token = ReadToken(self.rng.random());
        let executed = self.history.last_key_value().map_or(Sequence(0), |(height, _)| *height);
        self.reads.insert(token, executed);
        self.input(id, Input::Read(token));
    }

    pub fn input(&mut self, id: u16, input: Input<Message>) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        node.replica.push(input);
        self.drive(id);
    }

    /// Runs a replica until it has nothing left to do, or no power.
    fn drive(&mut self, id: u16) {
        while !self.powerless.contains(&id)
            && let Some(node) = self.nodes.get_mut(&id)
        {
            let output = node.replica.poll();
            let status = node.replica.engine().status();
            if status.role == "leader" {
                let leader = *self.leaders.entry(status.view).or_insert(id);
                assert_eq!(leader, id, "term {} has two leaders", status.view);
            }
            let Some(output) = output else { return };
            self.carry_out(id, output);
        }
    }

    /// Counts one boundary; says whether this replica still has power.
    fn powered(&mut self, id: u16) -> bool {
        self.boundaries += 1;
        if self.power_goes_at == Some(self.boundaries) {
            let up = self.up();
            self.powerless.extend(if self.all_lose_power { up } else { vec![id] });
        }
        !self.powerless.contains(&id)
    }

    fn carry_out(&mut self, id: u16, output: ReplicaOutput<Message>) {
        // `kill` decides which writes survive, so the journal's outputs need no boundary of their own.
        let journals =
            matches!(output, ReplicaOutput::Write(_) | ReplicaOutput::TruncateJournal(_));
        if !journals && !self.powered(id) {
            return;
        }
        let node = self.nodes.get_mut(&id).expect("the replica is up");
        match output {
            ReplicaOutput::Write(write) => {
                node.writes.begin(write, self.now, self.wires.sync_ms, &mut self.rng);
            }
            ReplicaOutput::TruncateJournal(height) => truncate(&mut node.disk.journal, height),
            ReplicaOutput::Send { to, message } => self.transmit(id, to, &message),
            ReplicaOutput::Ledger(LedgerTask::Commit(committed)) => self.execute(id, &committed),
            ReplicaOutput::Background(BackgroundTask::Supply { to, after }) => {
                let kept = self.blocks_begin_at.max(after.next());
                let missing = kept > after.next();
                let blocks = node.ledger.blocks.range(kept..);
                let blocks = blocks.take(if missing { 0 } else { RUN_BLOCKS });
                let mut bytes = 0;
                let blocks = blocks.map(|(_, (_, it))| it.clone()).take_while(|it| {
                    let before = bytes;
                    bytes += it.batch.bytes().len();
                    before < RUN_BYTES
                });
                let run: Vec<Committed> = blocks.collect();
                for committed in run {
                    self.transmit(id, To::One(to), &Raft::decided(committed));
                }
            }
            ReplicaOutput::Ledger(LedgerTask::Stable(certificate)) => {
                let height = certificate.checkpoint.height;
                assert!(node.disk.ledger.height >= height, "the journal would forget too much");
                node.replica.host.handle(ReplicaEvent::StableStored(height));
            }
            ReplicaOutput::Ledger(LedgerTask::Fetch(least)) => self.install(id, least),
            ReplicaOutput::Ledger(LedgerTask::ReadFrom(token, Some(sequence))) => {
                let executed = self.reads.remove(&token).expect("it was asked once");
                assert!(sequence >= executed, "r{id} serves a stale read");
                self.reads_served += 1;
            }
            ReplicaOutput::Ledger(LedgerTask::ReadFrom(token, None)) => {
                self.reads.remove(&token);
            }
            ReplicaOutput::Halted { reason } => node.halted = Some(reason),
            ReplicaOutput::Rejected { .. } => {}
            other => panic!("{other:?}"),
        }
    }

    fn transmit(&mut self, from: u16, to: To, message: &Message) {
        let targets: Vec<u16> = match to {
            To::One(id) => vec![id.0],
            To::Others => (0..self.size()).filter(|id| *id != from).collect(),
        };
        let (bytes, bulky) = (Arc::new(Raft::encode(message)), Raft::bulky(message));
        for to in targets {
            let copies = 1 + usize::from(self.rng.random_range(0..1000) < self.wires.duplicate);
            for _ in 0..copies {
                if self.rng.random_range(0..1000) >= self.wires.loss {
                    let (low, high) = self.wires.delay_ms;
                    let mut delay = self.rng.random_range(low..=high);
                    if let Some(link) = self.slow.get_mut(&(from, to)).filter(|_| bulky) {
                        link.bytes += bytes.len() as u64;
                        let takes_ms = bytes.len() as u64 / link.bytes_per_ms;
                        link.free_ms = link.free_ms.max(self.now) + takes_ms;
                        delay += link.free_ms - self.now;
                    }
                    self.schedule(delay, Event::Frame { from, to, bytes: Arc::clone(&bytes) });
                }
            }
        }
    }

    fn execute(&mut self, id: u16, committed: &Committed) {
        let decided = (committed.batch.bytes().to_vec(), committed.proof.clone());
        let known = self.history.entry(committed.sequence).or_insert_with(|| decided.clone());
        assert_eq!(*known, decided, "r{id} differs at {}", committed.sequence);
        let node = self.nodes.get_mut(&id).expect("the replica is up");
        if committed.sequence <= node.ledger.height {
            // It was on its way when a transferred state took the place of the blocks.
            return;
        }
        let done = match node.ledger.execute(committed) {
            Some(checkpointed) => {
                node.disk.ledger = node.ledger.clone();
                Input::Checkpointed(checkpointed)
            }
            None => Input::Executed(committed.sequence),
        };
        node.replica.push(done);
    }

    /// State transfer: takes the state of a replica that holds it, at once. The engine hears of it after the effects
    /// under way, if there is power until then.
    fn install(&mut self, id: u16, least: Sequence) {
        let served = |node: &Node| node.ledger.checkpoint.clone().filter(|it| it.height >= least);
        let found = self.nodes.iter().filter(|(other, _)| **other != id);
        let found = found.filter_map(|(_, node)| Some((served(node)?, node.ledger.blocks.clone())));
        let found = found.max_by_key(|(it, _)| it.height);
        let node = self.nodes.get_mut(&id).expect("the replica is up");
        let Some((checkpoint, blocks)) = found else {
            return node.replica.push(Input::Unserved);
        };
        let mut ledger = Ledger::new(&self.genesis);
        for (_, committed) in blocks.range(..=checkpoint.height).map(|(_, block)| block) {
            ledger.execute(committed);
        }
        assert_eq!(ledger.checkpoint.as_ref(), Some(&checkpoint));
        self.installs += 1;
        let proof = ledger.tip().proof;
        let certificate = CheckpointCertificate { checkpoint, signatures: Vec::new() };
        (node.ledger, node.disk.ledger) = (ledger.clone(), ledger);
        node.replica.push(Input::Installed { certificate, next: Epoch(0), proof });
    }

    /// A replica with a lease must have executed every block that any replica executed: else it would serve a stale
    /// read.
    fn judge_leases(&mut self) {
        let Some((last, _)) = self.history.last_key_value() else { return };
        for (id, node) in &self.nodes {
            if node.replica.engine().lease_until_ms() > self.now {
                assert!(node.ledger.height >= *last, "r{id} would serve a stale read by its lease");
                self.leases_held += 1;
            }
        }
    }

    /// Runs for this long.
    pub fn run_ms(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now += 1;
            self.deliver_due();
            self.finish_writes();
            self.judge_leases();
            for id in std::mem::take(&mut self.powerless) {
                if self.nodes.contains_key(&id) {
                    self.kill(id);
                }
            }
            if self.now.is_multiple_of(TICK_MS) {
                for id in self.up() {
                    let wall = Timestamp(EPOCH_MS + self.now);
                    self.input(id, Input::Tick { monotonic_ms: self.now, wall });
                }
            }
        }
    }

    fn deliver_due(&mut self) {
        while let Some(entry) = self.events.first_entry()
            && entry.key().0 <= self.now
        {
            match entry.remove() {
                Event::Connected { at, peer } => self.input(at, Input::Connected(ReplicaId(peer))),
                Event::Frame { from, to, bytes } => {
                    if self.wires.cut.contains(&(from, to)) {
                        continue;
                    }
                    let Some(node) = self.nodes.get(&to) else { continue };
                    let (decode_context, from) =
                        (node.replica.engine().decode_context(), ReplicaId(from));
                    let message =
                        Raft::decode(&decode_context, from, &bytes).expect("no replica lies");
                    self.input(to, Input::Message { from, message });
                }
            }
        }
    }

    fn finish_writes(&mut self) {
        for id in self.up() {
            while let Some(node) = self.nodes.get_mut(&id)
                && !node.disk_hangs
                && !self.powerless.contains(&id)
                && let Some(write) = node.writes.pop_synced(self.now)
            {
                node.disk.journal.extend(journal_of(write.records));
                node.replica.host.handle(ReplicaEvent::Written(write.number));
                self.drive(id);
            }
        }
    }

    /// Runs until this holds, for at most two simulated minutes.
    pub fn run_until(&mut self, what: &str, mut holds: impl FnMut(&Self) -> bool) {
        let deadline = self.now + 120_000;
        while !holds(self) {
            assert!(self.now < deadline, "never: {what}\n{}", self.describe());
            self.run_ms(1);
        }
    }

    pub fn describe(&self) -> String {
        let line = |node: &Node| format!("{} halted {:?}\n", node.replica.engine(), node.halted);
        self.nodes.values().map(line).collect()
    }

    /// The leader of the highest term, when it knows that it leads.
    pub fn leader(&self) -> Option<u16> {
        let status = |(id, node): (&u16, &Node)| (node.replica.engine().status(), *id);
        let leaders = self.nodes.iter().map(status).filter(|(status, _)| status.role == "leader");
        leaders.max_by_key(|(status, _)| status.view).map(|(_, id)| id)
    }

    pub fn await_leader(&mut self) -> u16 {
        self.run_until("somebody leads", |cluster| cluster.leader().is_some());
        self.leader().expect("there is a leader")
    }

    /// How many requests this replica has executed.
    pub fn executed(&self, id: u16) -> usize {
        self.nodes[&id].ledger.executed.len()
    }

    /// Whether this replica has executed all of these requests.
    pub fn has_executed(&self, id: u16, requests: &[Digest]) -> bool {
        requests.iter().all(|request| self.nodes[&id].ledger.known.contains(request))
    }

    /// Kills a follower and takes its ledger, and restarts all replicas without their first blocks. Returns the
    /// follower.
    pub fn lose_ledger_and_blocks(&mut self) -> u16 {
        let follower = (self.await_leader() + 1) % self.size();
        if self.up().contains(&follower) {
            self.kill(follower);
        }
        for number in 1..=40 {
            self.ask_all(2, number);
            self.run_ms(8);
        }
        for id in self.up() {
            self.kill(id);
        }
        let stands = self.down.values().map(|disk| disk.ledger.height).max();
        assert!(stands >= Some(Sequence(32)), "the scenario did not run: {stands:?}");
        self.blocks_begin_at = Sequence(33);
        self.down.get_mut(&follower).expect("it is down").ledger = Ledger::new(&self.genesis);
        self.start_all();
        follower
    }

    /// Repairs the network and starts all replicas. Checks that each executes every executed block, and that none
    /// halted.
    pub fn settle(&mut self) {
        self.wires = Wires::default();
        self.start_all();
        self.run_until("every executed block is executed everywhere", |cluster| {
            let last = cluster.history.last_key_value().map(|(height, _)| *height);
            let reached = |node: &Node| Some(node.ledger.height) >= last;
            cluster.nodes.values().all(reached) && cluster.leader().is_some()
        });
        assert!(self.nodes.values().all(|node| node.halted.is_none()), "{}", self.describe());
        assert!(self.suspects().is_empty(), "no replica lost entries");
    }

    /// The replicas of which some leader says that they lost entries.
    pub fn suspects(&self) -> BTreeSet<u16> {
        let engines = self.nodes.values().map(|node| node.replica.engine());
        engines.flat_map(Engine::peers_that_lost_entries).map(|id| id.0).collect()
    }
}
