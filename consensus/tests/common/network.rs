//! Replicas, their journals, and the wires between them.

use super::Ledger;
use super::driver::{Driver, Journal, PendingWrites, journal_of, truncate};
use conclave_consensus::agreement::engine::{
    Committed, Engine, Evidence, Input, Reject, Suspicion, To,
};
use conclave_consensus::agreement::pbft::message::Message;
use conclave_consensus::agreement::pbft::{Pbft, PbftConfig};
use conclave_consensus::agreement::replica::Replica;
use conclave_consensus::common::membership::{
    ClientEntry, Genesis, Limits, Member, Membership, Role,
};
use conclave_consensus::common::message::{
    Batch, Change, Checkpoint, CheckpointCertificate, CheckpointVote, Rejoin, Request, RequestBody,
    SignedRequest,
};
use conclave_consensus::common::types::{
    Epoch, ReplicaId, RequestNumber, Sequence, SessionId, Timestamp,
};
use conclave_consensus::host::{BackgroundTask, LedgerTask, ReplicaEvent, ReplicaOutput};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::Signed;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub const TICK_MS: u64 = 10;
pub const EPOCH_MS: u64 = 1_700_000_000_000;

/// The properties of the network, the disks and the ledgers.
#[derive(Clone, Debug)]
pub struct Wires {
    pub delay_ms: (u64, u64),
    /// Frames that are lost, of a thousand; `duplicate` counts those that arrive twice.
    pub loss: u32,
    pub duplicate: u32,
    /// How long a sync takes.
    pub sync_ms: (u64, u64),
    /// How long the ledger takes for a block.
    pub execute_ms: u64,
    /// Bytes of batches that a replica can send in a millisecond, to all its peers together; 0 is without limit.
    pub bytes_per_ms: usize,
    /// Pairs (from, to) between which nothing arrives, in this direction.
    pub cut: BTreeSet<(u16, u16)>,
}

impl Default for Wires {
    fn default() -> Self {
        Self {
            delay_ms: (1, 3),
            loss: 0,
            duplicate: 0,
            sync_ms: (1, 2),
            execute_ms: 0,
            bytes_per_ms: 0,
            cut: BTreeSet::new(),
        }
    }
}

#[derive(Clone)]
pub struct Disk {
    pub journal: Journal,
}

pub struct Node {
    pub id: u16,
    pub replica: Driver<Pbft>,
    pub disk: Disk,
    /// Writes under way, with the time they are done.
    writes: PendingWrites,
    /// The blocks that the process has executed; the disk holds those in `ledger_disk`.
    pub ledger: Ledger,
    pub ledger_disk: Ledger,
    pub evidence: Vec<Evidence>,
    /// Its reasons for wanting to leave a view, in order.
    pub suspicions: Vec<Suspicion>,
    /// How often it had to check a batch that it had left to others.
    pub checks: u64,
    pub halted: Option<String>,
    pub rolled_back: Option<String>,
    pub diverged: bool,
    /// How often it asked for a state.
    pub installs: u64,
    pub rejects: BTreeMap<String, u64>,
    pub signed: BTreeMap<(u64, u64, u64, u8), Digest>,
}

impl Node {
    pub fn requests_executed(&self) -> usize {
        self.ledger.executed.len()
    }
}

enum Event {
    Frame { from: u16, to: u16, bytes: Arc<Vec<u8>> },
    Connected { at: u16, peer: u16 },
    Checked { at: u16, batch: Digest, valid: bool },
    Executed { at: u16, committed: Box<Committed> },
}

/// Frames up to this size are votes, and do not wait behind batches. Bytes.
const VOTE_BYTES_MAX: usize = 4_096;

type Watcher = Box<dyn FnMut(u64, u16, &To, &Message)>;
type Intruder = Box<dyn FnMut(u64, u16, u16, &Message) -> bool>;

pub struct Network {
    pub genesis: Arc<Genesis>,
    pub now: u64,
    pub wires: Wires,
    nodes: BTreeMap<u16, Node>,
    pub down: BTreeMap<u16, (Disk, Ledger)>,
    events: BTreeMap<(u64, u64), Event>,
    order: u64,
    pub rng: StdRng,
    pub watcher: Option<Watcher>,
    /// Says of each frame whether it is delivered.
    pub filter: Option<Intruder>,
    /// Everything ever signed by each replica, across its restarts.
    pub signed: BTreeMap<(u16, u64, u64, u64, u8), Digest>,
    /// The batch that was executed at each height, and the replica that executed it first.
    pub history: BTreeMap<Sequence, (Digest, u16)>,
    /// How many ends of epochs ledgers supplied.
    pub ends_supplied: u64,
    /// Whether replicas serve the state of a checkpoint.
    pub serves_states: bool,
    /// How far each replica's clock is ahead, milliseconds.
    pub skew_ms: BTreeMap<u16, i64>,
    pub sent: u64,
    /// When each replica's wire is free for the next batch.
    free_ms: BTreeMap<u16, u64>,
    /// Boundaries between effects so far, and the one at which the power goes.
    pub boundaries: u64,
    pub power_goes_at: Option<u64>,
    /// Whether all replicas lose their power there, or only the one whose effect it is.
    pub all_lose_power: bool,
    powerless: BTreeSet<u16>,
}

pub fn replica_key(id: u16) -> SecretKey {
    let mut seed = [7; 32];
    seed[..2].copy_from_slice(&id.to_le_bytes());
    SecretKey::from_seed(seed)
}

pub fn client_key(id: u64) -> SecretKey {
    let mut seed = [9; 32];
    seed[..8].copy_from_slice(&id.to_le_bytes());
    SecretKey::from_seed(seed)
}

pub fn limits() -> Limits {
    Limits { checkpoint_interval: 16, window: 32, ..Limits::default() }
}

pub fn genesis(n: u16, limits: Limits) -> Genesis {
    let members = (0..n).map(member).collect();
    Genesis {
        name: "test".to_owned(),
        protocol: "pbft".to_owned(),
        limits,
        organizations: vec!["one".to_owned()],
        membership: Membership { epoch: Epoch(0), first: 0, members },
        clients: (0..4)
            .map(|id| ClientEntry {
                key: client_key(id).public(),
                organization: "one".to_owned(),
                role: Role::Admin,
                prefix: Vec::new(),
            })
            .collect(),
    }
}

fn member(id: u16) -> Member {
    Member {
        id: ReplicaId(id),
        organization: "one".to_owned(),
        key: replica_key(id).public(),
        address: format!("127.0.0.1:{}", 7000 + id),
        client_address: format!("127.0.0.1:{}", 8000 + id),
    }
}

pub fn request(cluster: &Digest, client: u64, number: u64) -> Arc<SignedRequest> {
    let key = client_key(client);
    let body = RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(number),
        acknowledged: RequestNumber(number.saturating_sub(200)),
        operations: number.to_le_bytes().to_vec(),
    };
    Arc::new(SignedRequest::sign(&Request { client: key.public(), body }, &key, cluster))
}

impl Network {
    pub fn new(n: u16, seed: u64) -> Self {
        Self::with_limits(n, seed, limits())
    }

    pub fn with_limits(n: u16, seed: u64, limits: Limits) -> Self {
        let genesis = Arc::new(genesis(n, limits));
        let mut network = Self {
            genesis: Arc::clone(&genesis),
            now: 0,
            wires: Wires::default(),
            nodes: BTreeMap::new(),
            down: BTreeMap::new(),
            events: BTreeMap::new(),
            order: 0,
            rng: StdRng::seed_from_u64(seed),
            watcher: None,
            filter: None,
            signed: BTreeMap::new(),
            history: BTreeMap::new(),
            ends_supplied: 0,
            serves_states: true,
            skew_ms: BTreeMap::new(),
            sent: 0,
            free_ms: BTreeMap::new(),
            boundaries: 0,
            power_goes_at: None,
            all_lose_power: false,
            powerless: BTreeSet::new(),
        };
        for id in 0..n {
            let disk = Disk { journal: journal_of(Pbft::initial_records()) };
            network.down.insert(id, (disk, Ledger::new(&genesis)));
        }
        for id in 0..n {
            network.start(id);
        }
        network
    }

    pub fn cluster(&self) -> Digest {
        self.genesis.cluster()
    }

    pub fn node(&self, id: u16) -> &Node {
        &self.nodes[&id]
    }

    pub fn up(&self) -> Vec<u16> {
        self.nodes.keys().copied().collect()
    }

    pub fn engine(&self, id: u16) -> &Pbft {
        self.nodes[&id].replica.engine()
    }

    /// Starts a replica from what its disk holds.
    pub fn start(&mut self, id: u16) {
        let (disk, ledger) = self.down.remove(&id).expect("the replica is down");
        let config = PbftConfig {
            id: ReplicaId(id),
            key: std::sync::Arc::new(replica_key(id)),
            genesis: Arc::clone(&self.genesis),
            seed: self.now ^ u64::from(id),
        };
        let journal = disk.journal.clone().into_iter().collect();
        let wall = self.wall(id);
        let recovered =
            Pbft::recover(config, journal, ledger.tip(), wall).expect("the engine's own journal");
        let node = Node {
            id,
            replica: Driver::new(recovered),
            disk,
            writes: PendingWrites::default(),
            ledger_disk: ledger.clone(),
            ledger,
            evidence: Vec::new(),
            suspicions: Vec::new(),
            checks: 0,
            halted: None,
            rolled_back: None,
            diverged: false,
            installs: 0,
            rejects: BTreeMap::new(),
            signed: BTreeMap::new(),
        };
        self.nodes.insert(id, node);
        self.drive(id);
        let peers: Vec<u16> = self.nodes.keys().copied().filter(|peer| *peer != id).collect();
        for peer in peers {
            self.schedule(1, Event::Connected { at: id, peer });
            self.schedule(1, Event::Connected { at: peer, peer: id });
        }
    }

    /// Kills a replica. As the seed decides, its disk has some of the writes under way, always the first ones, and its
    /// ledger is the last synced one or the newest.
    pub fn kill(&mut self, id: u16) {
        let mut node = self.nodes.remove(&id).expect("the replica is up");
        node.writes.lose_power(&mut node.disk.journal, &mut self.rng);
        let keeps_buffered = self.rng.random_bool(0.5);
        let ledger = if keeps_buffered { node.ledger } else { node.ledger_disk };
        self.down.insert(id, (node.disk, ledger));
    }

    /// Stops a replica cleanly.
    pub fn stop(&mut self, id: u16) {
        let mut node = self.nodes.remove(&id).expect("the replica is up");
        for write in node.writes.into_writes().chain(node.replica.host.last_write()) {
            node.disk.journal.extend(journal_of(write.records));
        }
        self.down.insert(id, (node.disk, node.ledger));
    }

    /// Ends the run, and takes one replica out of its host.
    pub fn into_replica(mut self, id: u16) -> Replica<Pbft> {
        self.nodes.remove(&id).expect("the replica is up").replica.host.into_replica()
    }

    /// Flips something in this replica's ledger: from here on its headers differ.
    pub fn corrupt(&mut self, id: u16) {
        let node = self.nodes.get_mut(&id).expect("the replica is up");
        node.ledger.header = digest("corrupt", &[node.ledger.header.as_bytes()]);
    }

    /// Replaces the disk of a replica that is down. The new one holds nothing but the marker with which the replica
    /// asks to rejoin.
    pub fn wipe(&mut self, id: u16, nonce: u64) {
        let marker = Pbft::rejoin_marker(digest("test-nonce", &[&nonce.to_le_bytes()]));
        let disk = Disk { journal: journal_of(vec![marker]) };
        self.down.insert(id, (disk, Ledger::new(&self.genesis)));
    }

    pub fn wall(&self, id: u16) -> Timestamp {
        let skew = self.skew_ms.get(&id).copied().unwrap_or(0);
        Timestamp((EPOCH_MS + self.now).saturating_add_signed(skew))
    }

    fn schedule(&mut self, after: u64, event: Event) {
        self.order += 1;
        self.events.insert((self.now + after, self.order), event);
    }

    /// A client hands a request to this replica.
    pub fn ask(&mut self, id: u16, client: u64, number: u64) {
        let request = request(&self.cluster(), client, number);
        self.ask_with(id, request);
    }

    pub fn ask_with(&mut self, id: u16, request: Arc<SignedRequest>) {
        self.input(id, Input::Requests(vec![request]));
    }

    pub fn ask_all(&mut self, client: u64, number: u64) {
        for id in self.up() {
            self.ask(id, client, number);
        }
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
            && let Some(output) = node.replica.poll()
        {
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
            ReplicaOutput::Ledger(LedgerTask::Commit(committed)) if self.wires.execute_ms > 0 => {
                let free = self.free_ms.entry(id + 1_000).or_default();
                *free = (*free).max(self.now) + self.wires.execute_ms;
                let after = *free - self.now;
                self.schedule(after, Event::Executed { at: id, committed });
            }
            ReplicaOutput::Ledger(LedgerTask::Commit(committed)) => self.execute(id, &committed),
            ReplicaOutput::Background(BackgroundTask::Supply { to, after }) => {
                self.supply(id, to, after)
            }
            ReplicaOutput::Background(BackgroundTask::SupplyEpochEnd { to, epoch }) => {
                let ends = &node.ledger.epoch_ends;
                let end = ends.iter().find(|end| end.header.epoch == epoch).cloned();
                if let Some(message) = end.and_then(Pbft::epoch_ended) {
                    self.ends_supplied += 1;
                    self.transmit(id, To::One(to), &message);
                }
            }
            ReplicaOutput::Ledger(LedgerTask::Stable(certificate)) => {
                assert!(node.ledger.height >= certificate.checkpoint.height);
                node.ledger.on_stable(&certificate);
                node.ledger_disk = node.ledger.clone();
                let height = certificate.checkpoint.height;
                node.replica.host.handle(ReplicaEvent::StableStored(height));
            }
            ReplicaOutput::Ledger(LedgerTask::EpochEnds(ends)) => {
                for end in &ends {
                    node.ledger.keep_end(end);
                    node.ledger_disk.keep_end(end);
                }
            }
            ReplicaOutput::Ledger(LedgerTask::Fetch(height)) => {
                node.installs += 1;
                if let Some(certificate) = self.certificate(id, height) {
                    self.transfer(id, certificate);
                }
            }
            ReplicaOutput::Ledger(LedgerTask::Diverged(certificate)) => {
                node.diverged = true;
                node.installs += 1;
                self.transfer(id, *certificate);
            }
            ReplicaOutput::RolledBack { reason } => node.rolled_back = Some(reason),
            ReplicaOutput::Halted { reason } => node.halted = Some(reason),
            ReplicaOutput::Rejected { reason, .. } => {
                *node.rejects.entry(reason.to_string()).or_default() += 1;
            }
            ReplicaOutput::Background(BackgroundTask::Evidence(evidence)) => {
                node.evidence.push(*evidence)
            }
            ReplicaOutput::Suspected(suspicion) => node.suspicions.push(suspicion),
            ReplicaOutput::Check(batch) => {
                node.checks += 1;
                let valid = node.replica.engine().decode_context().check(&batch);
                self.schedule(1, Event::Checked { at: id, batch: batch.digest(), valid });
            }
            ReplicaOutput::Ledger(task) => panic!("PBFT gives no such task: {task:?}"),
            ReplicaOutput::Background(task) => panic!("PBFT gives no such task: {task:?}"),
        }
    }

    fn transmit(&mut self, from: u16, to: To, message: &Message) {
        self.note_signature(from, message);
        if let Some(watcher) = &mut self.watcher {
            watcher(self.now, from, &to, message);
        }
        let targets: Vec<u16> = match to {
            To::One(id) => vec![id.0],
            To::Others => {
                (0..self.genesis.membership.members.len() as u16).filter(|id| *id != from).collect()
            }
        };
        let bytes = Arc::new(Pbft::encode(message));
        for target in targets {
            if let Some(filter) = &mut self.filter
                && !filter(self.now, from, target, message)
            {
                continue;
            }
            self.frame(from, target, Arc::clone(&bytes));
        }
    }

    /// Sends a message as a traitor that holds the key of replica `from`. Kill that replica first.
    pub fn send(&mut self, from: u16, to: u16, message: &Message) {
        self.frame(from, to, Arc::new(Pbft::encode(message)));
    }

    pub fn send_all(&mut self, from: u16, message: &Message) {
        for to in self.up() {
            self.send(from, to, message);
        }
    }

    pub fn forge(&self) -> super::forge::Forge {
        super::forge::Forge { cluster: self.cluster() }
    }

    /// A batch of one request.
    pub fn batch(&self, client: u64, number: u64) -> Arc<Batch> {
        let request = request(&self.cluster(), client, number);
        let wall = self.wall(0);
        Arc::new(Batch::new(wall, false, None, vec![request]))
    }

    /// Proposes, with replica 0's key, a batch with request `number` of each of these clients, in the slot `number`.
    pub fn propose(&mut self, clients: &[u64], number: u64) {
        let cluster = self.cluster();
        let requests = clients.iter().map(|client| request(&cluster, *client, number)).collect();
        let batch = Arc::new(Batch::new(self.wall(1), false, None, requests));
        let message = self.forge().pre_prepare(0, 0, number, &batch);
        self.send_all(0, &message);
    }

    /// Puts a frame on a wire. An attacker may do so too.
    pub fn frame(&mut self, from: u16, to: u16, bytes: Arc<Vec<u8>>) {
        self.sent += 1;
        let mut queued = 0;
        if self.wires.bytes_per_ms > 0 && bytes.len() > VOTE_BYTES_MAX {
            let free = self.free_ms.entry(from).or_default();
            *free = (*free).max(self.now) + (bytes.len() / self.wires.bytes_per_ms) as u64;
            queued = *free - self.now;
        }
        let copies = 1 + usize::from(self.rng.random_range(0..1000) < self.wires.duplicate);
        for _ in 0..copies {
            if self.rng.random_range(0..1000) < self.wires.loss {
                continue;
            }
            let (low, high) = self.wires.delay_ms;
            let delay = self.rng.random_range(low..=high);
            self.schedule(queued + delay, Event::Frame { from, to, bytes: Arc::clone(&bytes) });
        }
    }

    /// Checks that no replica ever signs two digests for one slot, across its restarts.
    fn note_signature(&mut self, from: u16, message: &Message) {
        let (kind, vote) = if let Message::PrePrepare(message) = message {
            (2, message.vote)
        } else if let Message::Prepare(vote) = message {
            (3, *vote)
        } else if let Message::Commit(vote) = message {
            (4, *vote)
        } else {
            return;
        };
        let statement = vote.statement;
        let slot = (from, statement.epoch.0, statement.view.0, statement.sequence.0, kind);
        let known = self.signed.entry(slot).or_insert(statement.digest);
        assert_eq!(*known, statement.digest, "replica {from} signed twice for {statement}");
    }

    fn execute(&mut self, id: u16, committed: &Committed) {
        let batch = committed.batch.digest();
        let known = self.history.entry(committed.sequence).or_insert((batch, id));
        assert_eq!(known.0, batch, "r{id} and r{} differ at {}", known.1, committed.sequence);
        let node = self.nodes.get_mut(&id).expect("the replica is up");
        if committed.sequence <= node.ledger.height {
            // The engine handed it over before a state took the place of this ledger.
            return;
        }
        let checkpointed = node.ledger.execute(committed);
        let input = match checkpointed {
            Some(checkpointed) => {
                node.ledger_disk = node.ledger.clone();
                Input::Checkpointed(checkpointed)
            }
            None => Input::Executed(committed.sequence),
        };
        node.replica.push(input);
    }

    fn supply(&mut self, id: u16, to: ReplicaId, after: Sequence) {
        let node = &self.nodes[&id];
        let run: Vec<Committed> = node
            .ledger
            .blocks
            .range(after.next()..)
            .take(64)
            .map(|(_, (_, committed))| committed.clone())
            .collect();
        for committed in run {
            let message = Pbft::decided(committed);
            self.transmit(id, To::One(to), &message);
        }
    }

    /// The certificate of the checkpoint at this height, signed by a quorum of others, if one of them has the block.
    fn certificate(&self, asker: u16, height: Sequence) -> Option<CheckpointCertificate> {
        let others = || self.nodes.values().filter(|node| node.id != asker);
        let (header, _) = others().find_map(|node| node.ledger.blocks.get(&height))?;
        let checkpoint = Checkpoint {
            epoch: header.epoch,
            height,
            header: header.hash(),
            state_root: digest("test-root", &[header.hash().as_bytes()]),
        };
        let quorum = self.genesis.membership.sizes().quorum();
        let signers = self.genesis.membership.ids().filter(|id| id.0 != asker).take(quorum);
        let sign = |replica: ReplicaId| {
            let vote = CheckpointVote { checkpoint: checkpoint.clone(), replica };
            let cluster = self.genesis.cluster();
            (replica, Signed::sign(vote, &replica_key(replica.0), &cluster).signature)
        };
        let signatures = signers.map(sign).collect();
        Some(CheckpointCertificate { checkpoint, signatures })
    }

    /// Gives a replica a certified state, whether it asked for one or not.
    pub fn install(&mut self, id: u16, certificate: CheckpointCertificate) {
        self.transfer(id, certificate);
        self.drive(id);
    }

    /// State transfer: takes the state of a replica that holds it, at once.
    fn transfer(&mut self, id: u16, certificate: CheckpointCertificate) {
        let height = certificate.checkpoint.height;
        let source = self
            .nodes
            .values()
            .filter(|_| self.serves_states)
            .find(|node| node.id != id && node.ledger.blocks.contains_key(&height))
            .map(|node| node.ledger.clone());
        let Some(source) = source else { return };
        let mut ledger = Ledger::new(&self.genesis);
        for (sequence, (_, committed)) in &source.blocks {
            if *sequence > height {
                break;
            }
            ledger.execute(committed);
            let end = source.epoch_ends.iter().find(|end| end.header.height == *sequence);
            if let Some(end) = end.filter(|_| *sequence < height) {
                ledger.on_stable(&end.certificate);
            }
        }
        assert_eq!(ledger.header, certificate.checkpoint.header);
        // The state has the members of the next epoch, and no proof of how that epoch began.
        if let Some(next) = ledger.pending_epoch.take() {
            (ledger.membership, ledger.base) = (next.membership, height);
        }
        ledger.on_stable(&certificate);
        let node = self.nodes.get_mut(&id).expect("the replica is up");
        node.ledger = ledger.clone();
        node.ledger_disk = ledger;
        let next = node.ledger.blocks[&height].0.next_epoch;
        node.replica.push(Input::Installed { certificate, next, proof: Vec::new() });
    }

    /// Runs for this long.
    pub fn run_ms(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now += 1;
            self.deliver_due();
            self.finish_writes();
            for id in std::mem::take(&mut self.powerless) {
                if self.nodes.contains_key(&id) {
                    self.kill(id);
                }
            }
            if self.now.is_multiple_of(TICK_MS) {
                for id in self.up() {
                    let wall = self.wall(id);
                    self.input(id, Input::Tick { monotonic_ms: self.now, wall });
                }
            }
        }
    }

    fn deliver_due(&mut self) {
        while let Some(entry) = self.events.first_entry() {
            if entry.key().0 > self.now {
                break;
            }
            match entry.remove() {
                Event::Connected { at, peer } => self.input(at, Input::Connected(ReplicaId(peer))),
                Event::Checked { at, batch, valid } => {
                    self.input(at, Input::Checked { batch, valid });
                }
                Event::Executed { at, committed } => {
                    if self.nodes.contains_key(&at) {
                        self.execute(at, &committed);
                        self.drive(at);
                    }
                }
                Event::Frame { from, to, bytes } => {
                    if self.wires.cut.contains(&(from, to)) {
                        continue;
                    }
                    let Some(node) = self.nodes.get_mut(&to) else { continue };
                    let decode_context = node.replica.engine().decode_context();
                    match Pbft::decode(&decode_context, ReplicaId(from), &bytes) {
                        Ok(message) => {
                            let from = ReplicaId(from);
                            self.input(to, Input::Message { from, message });
                        }
                        Err(reason) => {
                            *node.rejects.entry(format!("decode: {reason}")).or_default() += 1;
                            if let Reject::Proven(_, evidence) = reason {
                                let culprit = evidence.culprit;
                                node.evidence.push(*evidence);
                                self.input(to, Input::Proven(culprit));
                            }
                        }
                    }
                }
            }
        }
    }

    fn finish_writes(&mut self) {
        for id in self.up() {
            while let Some(node) = self.nodes.get_mut(&id)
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
        self.nodes
            .values()
            .map(|node| {
                let status = node.replica.engine().status();
                let role = if status.normal { "votes" } else { "silent" };
                format!(
                    "{} {} {role} pending={} rejects {:?} halted {:?} rolled back {:?}\n",
                    node.replica.engine(),
                    status.role,
                    status.pending,
                    node.rejects,
                    node.halted,
                    node.rolled_back,
                )
            })
            .collect()
    }

    /// Checks that all ledgers hold the same batch at each height.
    pub fn check_agreement(&self) {
        for node in self.nodes.values() {
            for (sequence, (header, committed)) in &node.ledger.blocks {
                let (batch, other) = self.history[sequence];
                assert_eq!(
                    committed.batch.digest(),
                    batch,
                    "r{} and r{other} differ at {sequence}",
                    node.id
                );
                assert_eq!(header.batch, batch);
            }
        }
    }

    /// Checks that all replicas that are up have executed everything that any replica executed.
    pub fn check_nothing_is_lost(&self) {
        let last = *self.history.keys().next_back().expect("something was executed");
        for node in self.nodes.values() {
            assert!(node.ledger.height >= last, "r{} lacks executed blocks", node.id);
        }
        self.check_agreement();
    }

    /// Signs a Rejoin as this replica, as an attacker might replay it.
    pub fn rejoin(&self, id: u16, epoch: u64, nonce: u64) -> Change {
        let value = Rejoin {
            epoch: Epoch(epoch),
            replica: ReplicaId(id),
            nonce: digest("test-nonce", &[&nonce.to_le_bytes()]),
        };
        let key = replica_key(id);
        Change::Rejoin(conclave_crypto::signature::Signed::sign(value, &key, &self.cluster()))
    }
}
