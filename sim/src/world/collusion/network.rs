//! The processes of a collusion on their two branches, the clients' connections to them, and the loop of events.

use super::VICTIM;
use super::client::{self, Client, Trust};
use super::guarantee::Guarantee;
use crate::check::{Checks, Roles};
use crate::engine::{Simulated, translation};
use crate::fabric::{Event, Fabric};
use crate::keys;
use crate::node::{ExitReason, Fate, Node, Speed};
use crate::random::Random;
use crate::trace::Trace;
use crate::world::RunOutcome;
use conclave_crypto::signature::Signed;
use conclave_crypto::simulation;
use conclave_engines::pbft::message::Message;
use conclave_protocol::membership::Genesis;
use conclave_protocol::retention::Retention;
use conclave_protocol::types::{ReplicaId, Timestamp};
use conclave_protocol::version::{ClusterVersion, Consent, LeftBehind};
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// The time between two ticks of processes and clients, microseconds.
const TICK: u64 = 10_000;

/// The operator of a correct replica that has halted starts it again after this time, microseconds.
const RESTART: u64 = 400_000;

/// One of the two histories. Processes hear only those on their own branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Branch {
    First,
    Second,
}

/// A process, with a fabric of its own for its events.
struct Process<E: Simulated> {
    node: Node<E>,
    fabric: Fabric,
    branch: Branch,
}

/// All processes and clients. The first four processes have the index of their replica, and the colluders' copies follow.
pub(super) struct Network<E: Simulated> {
    pub(super) genesis: Arc<Genesis>,
    colluders: u16,
    processes: Vec<Process<E>>,
    /// Each client, with the process at which it reaches each replica.
    clients: Vec<(Client, [usize; 4])>,
    /// The correct replicas whose votes and certificates the colluders ignore.
    ignored: Vec<u16>,
    guarantee: Guarantee,
    random: Random,
    pub(super) now: u64,
    trace: Trace,
}

impl<E: Simulated> Network<E> {
    pub(super) fn new(
        genesis: Genesis,
        colluders: u16,
        mut random: Random,
        writer: Option<Box<dyn Write>>,
    ) -> Self {
        let genesis = Arc::new(genesis);
        let clients = (0..client::COUNT)
            .map(|index| (Client::new(&genesis, index, random.fork()), [0, 1, 2, 3]));
        let (clients, guarantee) =
            (clients.collect(), Guarantee::new(Arc::clone(&genesis), colluders));
        let (processes, mut trace) = (Vec::new(), Trace::default());
        if let Some(writer) = writer {
            trace.write_to(writer);
        }
        let mut network = Self {
            genesis,
            colluders,
            processes,
            clients,
            ignored: Vec::new(),
            guarantee,
            random,
            now: 0,
            trace,
        };
        (0..4).for_each(|id| network.add_process(id, Branch::First));
        network.processes[usize::from(VICTIM)].node.home.is_independent = true;
        network
    }

    pub(super) fn victim(&self) -> &Node<E> {
        &self.processes[usize::from(VICTIM)].node
    }

    pub(super) fn wall(&self) -> Timestamp {
        self.processes[usize::from(VICTIM)].fabric.wall(0)
    }

    /// Starts the four replicas, or only the others.
    pub(super) fn start(&mut self, victim_is_away: bool) {
        for at in (0..4).filter(|at| *at != usize::from(VICTIM) || !victim_is_away) {
            self.start_process(at);
        }
    }

    /// Opens the second branch. Its colluders may prune at once, and its client may write or not.
    pub(super) fn fork(&mut self, prunes: bool, writes: bool) {
        self.line(format_args!("the colluders fork; pruning: {prunes}, writes: {writes}"));
        for id in 0..self.colluders {
            let original = &mut self.processes[usize::from(id)].node;
            original.copy_disks();
            let disks = original.copy.take();
            self.add_process(id, Branch::Second);
            let copy = &mut self.processes.last_mut().expect("it was just added").node;
            copy.copy = disks;
            copy.restore(true, 0);
            copy.retention = prunes.then_some(Retention { keep_ms: 0, snapshot_after_bytes: 0 });
        }
        (self.colluders..VICTIM)
            .for_each(|id| self.processes[usize::from(id)].branch = Branch::Second);
        (4..self.processes.len()).for_each(|at| self.start_process(at));
        for index in 0..self.clients.len() {
            if self.clients[index].0.trust == Trust::Anybody {
                self.clients[index].0.writes = writes;
                self.route(index, |_| Branch::Second);
            }
        }
    }

    /// Lets each colluder choose the branch that it shows to the roaming client.
    pub(super) fn scatter_clients(&mut self) {
        let permille = *self.random.pick(&[500, 1000]);
        let draw = |_| if self.random.chance(permille) { Branch::Second } else { Branch::First };
        let shown = [(); 4].map(draw);
        self.route(client::ROAMING, |id| shown[usize::from(id)]);
    }

    /// Stops the colluders' processes on a branch.
    pub(super) fn end_branch(&mut self, branch: Branch) {
        self.line(format_args!("the colluders leave the {branch:?} branch"));
        for at in 0..self.processes.len() {
            if self.is_colluder(at) && self.processes[at].branch == branch {
                self.stop_process(at);
            }
        }
    }

    /// Ends a branch, and connects all that is left.
    pub(super) fn reunite(&mut self, loser: Branch) {
        self.note_ledgers();
        self.end_branch(loser);
        // Colluders that see their own votes of the other branch take their disks for old copies, and stop.
        if self.random.chance(700) {
            let has_lost = |id: &u16| self.processes[usize::from(*id)].branch == loser;
            self.ignored = (self.colluders..4).filter(has_lost).collect();
        }
        let winner = if loser == Branch::First { Branch::Second } else { Branch::First };
        for at in usize::from(self.colluders)..4 {
            self.processes[at].branch = winner;
            self.start_process(at);
            (0..4).for_each(|peer| self.connect(at, peer));
        }
        for index in 0..self.clients.len() {
            self.clients[index].0.writes = true;
            self.route(index, |_| winner);
        }
    }

    pub(super) fn send_to_victim(&mut self, frame: &[u8]) {
        self.line(format_args!("r0 sends a forged block"));
        self.act(usize::from(VICTIM), |node, fabric| node.peer_frame(fabric, 0, frame));
    }

    /// Lets so many microseconds pass, unless a property breaks before.
    pub(super) fn run_for(&mut self, length: u64) {
        let end = self.now + length;
        while self.now < end && self.guarantee.violation.is_none() {
            let tick = (self.now / TICK + 1) * TICK;
            let next = self
                .processes
                .iter()
                .enumerate()
                .filter_map(|(at, it)| Some((it.fabric.next_at()?, at)))
                .min();
            let Some((now, at)) = next.filter(|(now, _)| *now < tick) else {
                self.now = tick;
                (0..self.clients.len()).for_each(|index| self.serve(index, Client::on_tick));
                continue;
            };
            self.now = now;
            if let Some(event) = self.processes[at].fabric.next_event() {
                self.dispatch(at, event);
            }
        }
    }

    /// Makes the last checks, and sums the run up.
    pub(super) fn outcome(mut self) -> RunOutcome {
        self.note_ledgers();
        let receipts = self.clients.iter().flat_map(|(client, _)| &client.receipts);
        self.guarantee.check_receipts(receipts, self.now);
        self.guarantee.check_evidence(self.now);
        let fabrics = || self.processes.iter().map(|it| &it.fabric);
        let states = Vec::from_iter(self.processes.iter().map(|it| it.node.describe()));
        RunOutcome {
            violation: self.guarantee.violation.clone(),
            missed_goal: None,
            hash: fabrics().fold(0, |hash: u128, it| hash.rotate_left(7) ^ it.trace.hash()),
            marks: simulation::take_marks(),
            time: self.now,
            frames: fabrics().map(|it| it.frames).sum(),
            boundaries: fabrics().map(|it| it.boundaries).sum(),
            answered: self.guarantee.accepted,
            state: states.join("\n"),
        }
    }

    fn add_process(&mut self, id: u16, branch: Branch) {
        // The usual checks assume at most f liars, so no process reports to them.
        let roles = Roles::new(Arc::clone(&self.genesis), (0..4).collect(), client::COUNT);
        let (genesis, clients) = (Arc::clone(&self.genesis), usize::from(client::COUNT));
        let mut fabric = Fabric::new(genesis, clients, self.random.fork(), Checks::none(roles));
        fabric.trace = self.trace.fork(if branch == Branch::Second { "copy: " } else { "" });
        let speed = Speed { sync: (100, 1_000), wake: 50, ledger: (100, 1_000), checkpoint: 0 };
        let mut node = Node::new(id, speed, TICK);
        let consent = Consent {
            replica: ReplicaId(id),
            version: ClusterVersion::NEWEST,
            leaves_behind: LeftBehind::Anybody,
        };
        node.home.consent = Some(Signed::sign(consent, &keys::replica(id), &fabric.cluster));
        // A power failure can cost an independent replica its last blocks, which is a stated limit.
        node.fate = Some(Fate::After);
        self.processes.push(Process { node, fabric, branch });
    }

    fn is_colluder(&self, at: usize) -> bool {
        self.processes[at].node.id < self.colluders
    }

    fn start_process(&mut self, at: usize) {
        self.act(at, |node, fabric| _ = node.start(fabric));
    }

    fn stop_process(&mut self, at: usize) {
        let Process { node, fabric, .. } = &mut self.processes[at];
        self.guarantee.note_ledger(node);
        node.crash(fabric);
        let id = node.id;
        for index in 0..self.clients.len() {
            if self.clients[index].1[usize::from(id)] == at {
                self.serve(index, |client, _, now| client.on_disconnected(id, now));
            }
        }
    }

    fn note_ledgers(&mut self) {
        self.processes.iter().for_each(|it| self.guarantee.note_ledger(&it.node));
    }

    /// Connects a client to each colluder on the branch that `shown` names for it.
    fn route(&mut self, index: usize, shown: impl Fn(u16) -> Branch) {
        for id in 0..self.colluders {
            let at = usize::from(id) + if shown(id) == Branch::Second { 4 } else { 0 };
            if std::mem::replace(&mut self.clients[index].1[usize::from(id)], at) != at {
                self.dial(index, id);
            }
        }
    }

    fn dial(&mut self, index: usize, id: u16) {
        self.serve(index, |client, _, now| client.on_disconnected(id, now));
        let Process { node, fabric, .. } =
            &mut self.processes[self.clients[index].1[usize::from(id)]];
        let (number, boot) = (index as u16, node.boot);
        fabric.end_connection(number, id);
        if node.client_up(number, keys::client(number).public(), boot) {
            self.serve(index, |client, _, now| client.on_connected(id, now));
        }
    }

    /// The running process of a replica on the branch of this one.
    fn peer(&self, at: usize, id: u16) -> Option<usize> {
        let is_peer = |it: &Process<E>| {
            it.node.id == id && it.branch == self.processes[at].branch && it.node.is_up()
        };
        self.processes.iter().position(is_peer).filter(|peer| *peer != at)
    }

    fn connect(&mut self, at: usize, id: u16) {
        let Some(peer) = self.peer(at, id) else { return };
        let own = self.processes[at].node.id;
        self.act(at, |node, fabric| node.connected(fabric, id));
        self.act(peer, |node, fabric| node.connected(fabric, own));
    }

    /// Whether a colluder ignores this frame. It still serves its blocks.
    fn is_ignored(&self, from: u16, to: u16, frame: &[u8]) -> bool {
        let asks = |it| matches!(it, Message::FetchDecided { .. } | Message::Status(_));
        to < self.colluders
            && self.ignored.contains(&from)
            && !translation::decode(E::PROTOCOL, frame).is_some_and(asks)
    }

    fn dispatch(&mut self, at: usize, event: Event) {
        let Node { id, boot: running, .. } = self.processes[at].node;
        let reaches = |client: u16| self.clients[usize::from(client)].1[usize::from(id)] == at;
        match event {
            Event::Peer { to, bulk: false, bytes, .. } if self.is_ignored(id, to, &bytes) => {}
            Event::Peer { to, bulk, bytes, .. } => match self.peer(at, to) {
                Some(peer) if bulk => {
                    self.act(peer, |node, fabric| node.transfer_frame(fabric, id, &bytes))
                }
                Some(peer) => self.act(peer, |node, fabric| node.peer_frame(fabric, id, &bytes)),
                None => {}
            },
            Event::Ask { client, bytes, .. } => {
                self.act(at, |node, fabric| node.client_frame(fabric, client, &bytes))
            }
            Event::Answer { client, bytes, .. } if reaches(client) => {
                self.serve(client.into(), |client, _, now| client.on_frame(id, &bytes, now));
            }
            Event::Connected { peer, boot, .. } if boot == running => self.connect(at, peer),
            Event::Attached { client, boot, .. } if boot == running && reaches(client) => {
                self.dial(client.into(), id)
            }
            Event::Node { boot, wake, .. } if boot == running => {
                self.act(at, |node, fabric| node.wake(fabric, wake))
            }
            Event::Start { .. } => self.start_process(at),
            _ => {}
        }
    }

    /// Lets a client act, and sends its frames.
    fn serve(&mut self, index: usize, act: impl FnOnce(&mut Client, &Guarantee, u64)) {
        let (client, routes) = &mut self.clients[index];
        act(client, &self.guarantee, self.now);
        for (to, frame) in client.go_on(&mut self.guarantee, self.now) {
            let fabric = &mut self.processes[routes[usize::from(to.0)]].fabric;
            fabric.now = self.now;
            fabric.send_ask(index as u16, to.0, &frame);
        }
    }

    /// Lets a process act, and takes it down if it has ended.
    fn act(&mut self, at: usize, act: impl FnOnce(&mut Node<E>, &mut Fabric)) {
        let is_colluder = self.is_colluder(at);
        let Process { node, fabric, .. } = &mut self.processes[at];
        fabric.now = self.now;
        if is_colluder {
            // A colluder may panic at the votes of its other self, which is no finding.
            if catch_unwind(AssertUnwindSafe(|| act(node, fabric))).is_err() {
                return self.stop_process(at);
            }
        } else {
            act(node, fabric);
            self.guarantee.note_headers(node);
        }
        if node.id == VICTIM {
            self.guarantee.follow(node, self.now);
        }
        let (id, Some(ended)) = (node.id, node.ended()) else { return };
        if !is_colluder && matches!(ended, ExitReason::Halted(_)) {
            fabric.schedule(RESTART, Event::Start { id });
        }
        self.line(format_args!("r{id} ended: {ended:?}"));
        self.stop_process(at);
    }

    fn line(&mut self, text: std::fmt::Arguments<'_>) {
        self.trace.line(self.now, text);
    }
}
