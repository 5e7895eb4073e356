//! A whole cluster in one thread: replicas, clients, attackers, and the faults of a plan, in virtual time.
//!
//! A run has two phases. First the faults come, and safety must hold. Then everything heals: links carry, correct
//! replicas run, clocks are nearly right; attackers go on. Every correct client's request must be answered within
//! the [bound](crate::check::liveness), and every correct replica must catch up.

pub(crate) mod adoption;
pub(crate) mod browsing;
pub mod collusion;
mod extracts;
pub(crate) mod lost_journals;
mod members;
pub(crate) mod past;
mod proof_queries;
mod quiet;
pub(crate) mod seals;
pub(crate) mod slow_links;
mod strikes;
mod tampering;
pub(crate) mod unequal;
mod waiters;
mod waits;

use self::browsing::Visitor;
use self::lost_journals::LostJournals;
use self::members::Changing;
use self::past::PastReader;
use self::seals::Sealing;
use self::slow_links::SlowRun;
use self::waits::Waits;
use super::adversary::{self, HostileClient, Make, Traitor};
use super::check::keeping::{self, Stability};
use super::check::store::Reference;
use super::check::{Checks, Fact, Roles, Violation, linearizable};
use super::client::Client;
use super::engine::Simulated;
use super::fabric::{Conditions, Event, Fabric};
use super::history::History;
use super::keys;
use super::node::{ExitReason, Loss, Node};
use super::plan::{Plan, RECONNECT};
use super::random::Random;
use super::story::{HasStories, Next, Story};
use crate::adversary::{change_pipeliner, splicer};
use crate::client::coordination;
use crate::fabric::backups::Backups;
use crate::fault::Fault;
use crate::node::ExecutionCost;
use crate::node::home::OperatorStanding;
use crate::plan::Unequal;
use crate::trace::Trace;
use conclave_crypto::simulation;
use conclave_engines::pbft::Pbft;
use conclave_ledger::blocks;
use conclave_ledger::storage::Storage;
use conclave_protocol::table::Table;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

/// Requests of each client after healing.
const AFTER_HEALING: u64 = 2;

/// Time between two checks whether the run is over, microseconds.
const WATCH: u64 = 20_000;

/// The longest time for which a run goes on after its faults, unless slow links or its liveness bound need more. Microseconds.
const END: u64 = 120_000_000;

/// Longest time that a story goes on after the plan's faults have ended, microseconds.
const STORY: u64 = 6_000_000;

/// The ledgers in a run where the change pipeliner gets to lead. Quicker ones would run out of decided batches now and then.
const SLOW_LEDGER: ExecutionCost = ExecutionCost { request: 0, block: 10_000, until: u64::MAX };

/// Time between two turns of a traitor, microseconds.
const TRAITOR_TICK: u64 = 10_000;

/// The result of a run.
#[derive(Clone, Debug)]
pub struct RunOutcome {
    /// The first property that did not hold.
    pub violation: Option<Violation>,
    /// The first [goal of speed](crate::check::goals) that was missed.
    pub missed_goal: Option<Violation>,
    /// The hash of everything that happened.
    pub hash: u128,
    /// Marks that were reached, and how often.
    pub marks: BTreeMap<&'static str, u64>,
    /// Virtual time that passed, microseconds.
    pub time: u64,
    /// Frames sent.
    pub frames: u64,
    /// Boundaries between effects that were passed.
    pub boundaries: u64,
    /// Requests that were answered.
    pub answered: u64,
    /// A description of all replicas at the end.
    pub state: String,
}

impl RunOutcome {
    /// The violation, or else the missed goal.
    #[must_use]
    pub fn finding(&self) -> Option<&Violation> {
        self.violation.as_ref().or(self.missed_goal.as_ref())
    }
}

/// A running cluster.
pub struct World<E: Simulated = Pbft> {
    /// Time, links and the observers.
    pub fabric: Fabric,
    /// The replicas.
    pub nodes: Vec<Node<E>>,
    clients: Vec<Client>,
    hostile: Vec<HostileClient>,
    visitor: Option<Visitor>,
    past_reader: PastReader,
    /// The operators and their plans, in a run whose members change.
    changing: Option<Changing>,
    /// The owners' work on a sealed prefix, once it has begun.
    sealing: Option<Sealing>,
    /// The operations of correct clients.
    pub history: History,
    faults: Vec<Option<Fault>>,
    bursts: Option<Random>,
    lost_journals: Option<LostJournals>,
    prunes: bool,
    story: Option<Box<dyn Story<E>>>,
    /// When the story ends at the latest, microseconds.
    told_by: u64,
    /// Whether the run goes on to the story's end even if a property breaks before.
    told_whole: bool,
    /// Whether nothing goes wrong but what the story brings about.
    has_only_a_story: bool,
    skews: Vec<i64>,
    /// By how much a clock was ahead at most, milliseconds. The ledger's time may be ahead by as much, and a Rejoin
    /// waits until the clocks have reached it.
    ahead_ms: u64,
    waits: Waits,
    slow: Option<SlowRun>,
    unequal: Option<Unequal>,
    /// When the run has to be over, microseconds.
    end: u64,
    /// Whether a view may change at present.
    stability: Stability,
    /// A request that waits this long shows an overload. Microseconds.
    overload_after: u64,
    /// The part of `fabric.views_left` that was checked already.
    judged: u64,
    healed_at: Option<u64>,
    /// When the last frame from before the healing arrives, microseconds. A late SUSPECT can still lead to a view
    /// change.
    settles_from: u64,
    content_at: Option<u64>,
    /// Whether a leader was seen with a lease while the cluster rested.
    had_lease: bool,
    /// The last term whose leader was asked to hand over, and so gave up its lease.
    handed_over: Option<u64>,
    /// The successor that an operator has last named.
    named: Option<u16>,
    done: bool,
}

impl<E: Simulated> World<E> {
    /// The cluster of a plan, at its start.
    #[must_use]
    pub fn new(plan: Plan) -> Self
    where
        E: HasStories,
    {
        let waits = Waits::of(&plan);
        let overload_after = crate::plan::stability::overload_after(&plan);
        let stability = Stability::of(&plan);
        let (is_quiet, has_only_a_story) = (plan.is_quiet(), plan.has_only_a_story());
        let (slow, has_only_liars) = (SlowRun::of(&plan), slow_links::has_only_liars(&plan));
        let end = plan.heal_at + END;
        let Plan { n, limits, tick, speeds, skews, paces, conditions, faults, .. } = plan;
        let connections = plan.clients.len() + plan.hostile.len();
        let mut genesis = keys::genesis(n, connections as u16, limits);
        plan.algorithm.name().clone_into(&mut genesis.protocol);
        if plan.coordination.is_some() && plan.clients.len() > 1 {
            coordination::confine(&mut genesis, plan.clients.len() as u16 - 1);
        }
        let genesis = Arc::new(genesis);
        let mut random = plan.random;
        let n = n + plan.members.as_ref().map_or(0, |members| members.spares.len() as u16);
        let traitors = plan.traitors.iter().map(|(id, _)| *id).collect();
        let roles = Roles::new(Arc::clone(&genesis), traitors, plan.clients.len() as u16);
        let roles = Roles {
            replicas: n,
            has_only_liars,
            loses_journals: plan.lost_journals.is_some(),
            ..roles
        };
        let mut fabric = Fabric::new(genesis, connections, random.fork(), Checks::all(roles));
        fabric.links.conditions = conditions;
        (fabric.application, fabric.liars_nominate) = (plan.application, plan.has_hand_overs);
        plan.bandwidth.inspect(|it| fabric.limit_bandwidth(it.bytes_per_ms));
        fabric.backups = Backups::of(plan.seed, plan.story.is_none());
        for (client, replica, by) in &plan.far {
            let end = fabric.client_end(*client);
            fabric.links.move_apart(end, (*replica).into(), *by);
        }
        let mut nodes: Vec<Node<E>> =
            (0..n).map(|id| Node::new(id, speeds[usize::from(id)], tick)).collect();
        for (node, (skew, pace)) in nodes.iter_mut().zip(skews.iter().zip(paces)) {
            (node.skew_ms, node.pace) = (*skew, pace);
            node.home.is_independent = plan.independent.contains(&node.id);
        }
        for (node, retention) in nodes.iter_mut().zip(&plan.retentions) {
            node.retention = *retention;
            node.archive = (retention.is_some() && node.id % 2 == 1).then(Default::default);
        }
        for (id, names) in &plan.traitors {
            nodes[usize::from(*id)].traitor = Some(Traitor::playing(&mut random, names));
            fabric.schedule(TRAITOR_TICK, Event::Traitor { id: *id });
        }
        let clients = (0u16..).zip(&plan.clients);
        let mut clients: Vec<Client> = clients
            .map(|(index, habit)| Client::new(&mut fabric, index, *habit, random.fork()))
            .collect();
        if let Some(mut coordination) = plan.coordination {
            let prunes = !plan.retentions.is_empty();
            fabric.reference = Some(Reference::new(coordination.is_calm, prunes));
            clients.iter_mut().for_each(|it| it.coordinate(&mut fabric, &mut coordination));
        }
        let guests = (clients.len() as u16..).zip(&plan.hostile);
        let hostile = guests
            .filter_map(|(index, name)| guest(&mut fabric, &mut random, index, name))
            .collect();
        for (index, (at, _)) in faults.iter().enumerate() {
            fabric.schedule(*at, Event::Fault { index });
        }
        fabric.schedule(plan.heal_at, Event::Heal);
        let faults = faults.into_iter().map(|(_, fault)| Some(fault)).collect();
        let splices = plan.traitors.iter().any(|(_, attacks)| attacks.contains(&splicer::NAME));
        let pipelines = plan.traitors.iter().any(|(_, it)| it.contains(&change_pipeliner::NAME));
        if pipelines && plan.story.as_ref().is_some_and(|(it, _)| it.name == "liar-leads") {
            nodes.iter_mut().for_each(|node| node.execution = SLOW_LEDGER);
        }
        let told_by = plan.heal_at + STORY;
        let story = plan.story.and_then(|(tale, random)| E::told(tale.tell, random));
        let mut world = Self {
            past_reader: PastReader::new(plan.seed),
            visitor: Visitor::of(plan.seed, &fabric.genesis, splices),
            fabric,
            nodes,
            clients,
            hostile,
            changing: None,
            sealing: None,
            history: History::default(),
            faults,
            bursts: None,
            lost_journals: plan.lost_journals.map(LostJournals::new),
            prunes: !plan.retentions.is_empty(),
            story,
            told_by,
            told_whole: false,
            has_only_a_story,
            skews,
            ahead_ms: 0,
            waits,
            slow,
            unequal: plan.unequal,
            end,
            stability,
            overload_after,
            judged: 0,
            healed_at: None,
            settles_from: 0,
            content_at: None,
            had_lease: false,
            handed_over: None,
            named: None,
            done: false,
        };
        if let Some(members) = plan.members {
            world.prepare_changes(members, is_quiet);
        }
        world.let_liars_send_junk(plan.seed);
        world.prepare_unequal();
        for id in 0..n {
            world.start(id);
        }
        world.bursts = plan.bursts;
        world
    }

    /// Plays this story to its end, even if a property breaks before.
    pub fn follow(&mut self, story: Box<dyn Story<E>>) {
        (self.story, self.told_whole) = (Some(story), true);
    }

    /// Runs to the end, or to the first property that does not hold.
    pub fn run(&mut self) {
        while !self.done && (self.fabric.checks.violation().is_none() || self.goes_on()) {
            let Some(event) = self.fabric.next_event() else { break };
            if self.fabric.now > self.end {
                self.report_waiters("liveness", "the run does not end");
                break;
            }
            self.dispatch(event);
            self.keep_primary();
            self.tell();
            self.lose_journals();
            if self.past_reader.is_due(self.fabric.now) {
                self.past_reader.read(&mut self.fabric, &self.nodes);
            }
            if let Some(visitor) = self.visitor.as_mut().filter(|it| it.is_due(self.fabric.now)) {
                visitor.visit(&mut self.fabric, &self.nodes);
            }
            if self.fabric.blackout_at.is_some_and(|at| self.fabric.boundaries > at) {
                self.fabric.blackout_at = None;
                self.fabric.power_went = true;
                self.strike(Fault::Blackout { down: 10_000 });
            }
        }
        if self.fabric.checks.violation().is_none() {
            self.fabric.checks.roles_mut().has_stalled =
                self.lost_journals.as_ref().is_some_and(LostJournals::is_abandoned);
            self.judge();
        }
    }

    fn goes_on(&self) -> bool {
        self.told_whole && self.story.is_some()
    }

    /// Reports a view change where nothing is wrong.
    fn keep_primary(&mut self) {
        let left = self.fabric.views_left;
        if std::mem::replace(&mut self.judged, left) == left {
            return;
        }
        let (now, timeout) = (self.fabric.now, self.timeout());
        let lately = now.saturating_sub(2 * timeout);
        let mut clients = self.clients.iter();
        let overload = clients.any(|client| client.had_to_wait(now, self.overload_after, lately));
        if let Err(what) = self.stability.broken(overload) {
            self.report(keeping::NAME, what);
        }
    }

    /// The longest view-change timeout so far, microseconds.
    fn timeout(&self) -> u64 {
        self.fabric.chronicle.longest_timeout_ms * 1000
    }

    /// Shows the cluster to the story, and causes the faults that it asks for.
    fn tell(&mut self) {
        let Some(mut story) = self.story.take() else { return };
        let (faults, goes_on) = match story.look(&self.nodes, self.fabric.now) {
            Next::Wait => (Vec::new(), true),
            Next::Strike(faults) => (faults, true),
            Next::Over(faults) => (faults, false),
            Next::Broken(property, what) => {
                if self.has_only_a_story {
                    self.report(property, what);
                }
                (vec![Fault::Mend], false)
            }
            Next::Stalled => {
                // The story does not know which other faults the plan has.
                if self.faults.is_empty() {
                    self.report("liveness", "a majority runs and commits nothing".to_owned());
                }
                (vec![Fault::Mend], false)
            }
        };
        self.story = goes_on.then_some(story);
        for fault in faults {
            self.strike(fault);
        }
    }

    fn report(&mut self, property: &'static str, what: String) {
        let now = self.fabric.now;
        self.fabric.checks.report(property, what, now);
    }

    fn dispatch(&mut self, event: Event) {
        if let Some(until) = self.postponed(&event) {
            return self.fabric.schedule(until - self.fabric.now, event);
        }
        match event {
            Event::Peer { from, to, bulk, bytes } => self.peer_frame(from, to, bulk, &bytes),
            Event::Ask { client, to, bytes } => self.ask(client, to, &bytes),
            Event::Answer { from, client, bytes } => self.answer(from, client, &bytes),
            Event::PacketSent { from } => self.fabric.on_packet_sent(from),
            Event::Acknowledged(transmission) => drop(transmission),
            Event::Connected { at, peer, boot } => self.connect(at, peer, boot),
            Event::Attached { client, replica, boot } => self.attach(client, replica, boot),
            Event::Dialled { client, replica } => {
                self.attach(client, replica, self.nodes[usize::from(replica)].boot);
            }
            Event::Node { id, boot, wake } => {
                if self.nodes[usize::from(id)].boot == boot {
                    self.with(id, |node, fabric| node.wake(fabric, wake));
                }
            }
            Event::Start { id } => self.start(id),
            Event::Client { client } => {
                let client = &mut self.clients[usize::from(client)];
                client.wake(&mut self.fabric, &mut self.history);
            }
            Event::Traitor { id } => {
                self.nodes[usize::from(id)].traitor_tick(&mut self.fabric);
                self.fabric.schedule(TRAITOR_TICK, Event::Traitor { id });
            }
            Event::Hostile { client } => {
                let index = usize::from(client) - self.clients.len();
                let after = self.hostile[index].tick(&mut self.fabric);
                self.fabric.schedule(after, Event::Hostile { client });
            }
            Event::Held { from, to, bulk, bytes } => {
                self.fabric.send_peer(from, to, bulk, &bytes);
            }
            Event::Fault { index } => {
                // The faults that follow a change or a start may be due after the others have ended.
                let is_late =
                    (self.changing.is_some() || self.bursts.is_some()) && self.healed_at.is_some();
                if let Some(mut fault) = self.faults[index].take().filter(|_| !is_late) {
                    self.aim(&mut fault);
                    self.strike(fault);
                }
            }
            Event::Turn => self.turn(),
            Event::Heal => self.heal(),
            Event::Watch => self.watch(),
        }
    }

    /// Returns the time until which this event has to wait because its process is paused.
    fn postponed(&self, event: &Event) -> Option<u64> {
        let id = match event {
            Event::Peer { to, .. } | Event::Ask { to, .. } => *to,
            Event::Node { id, .. } => *id,
            Event::Connected { at, .. } => *at,
            Event::Attached { replica, .. } | Event::Dialled { replica, .. } => *replica,
            _ => return None,
        };
        let until = self.nodes[usize::from(id)].paused_until;
        (until > self.fabric.now).then_some(until)
    }

    /// Lets a node act, and takes its process down if that ended by itself.
    fn with(&mut self, id: u16, act: impl FnOnce(&mut Node<E>, &mut Fabric)) {
        let node = &mut self.nodes[usize::from(id)];
        if node.traitor.is_some() {
            // The honest half of a traitor may panic because of its own lies, which is no finding.
            let acted = catch_unwind(AssertUnwindSafe(|| act(node, &mut self.fabric)));
            if let Err(panic) = acted {
                // The attacker is taken out of the node while it acts, so this is a fault of its own code.
                if self.nodes[usize::from(id)].traitor.is_none() {
                    resume_unwind(panic);
                }
                self.nodes[usize::from(id)].crash(&mut self.fabric);
                return;
            }
        } else {
            act(node, &mut self.fabric);
        }
        self.reap(id);
    }

    /// Takes down a process that ended by itself, and lets it start again.
    fn reap(&mut self, id: u16) {
        let node = &mut self.nodes[usize::from(id)];
        let Some(ended) = node.ended() else { return };
        let now = self.fabric.now;
        self.fabric.trace.line(now, format_args!("r{id} ended: {ended:?}"));
        let after = match &ended {
            ExitReason::RolledBack(_) => 1_000,
            ExitReason::Power | ExitReason::Disk(_) => self.fabric.random.between(1, 300) * 1000,
            // A service manager starts it again and again, until its operator has consented.
            ExitReason::LeftBehind => 200_000,
            // A halted replica waits for its operators. For a correct replica this is a violation.
            ExitReason::Halted(_) | ExitReason::Failed(_) => self.end,
        };
        self.crash(id);
        if let ExitReason::RolledBack(_) = ended {
            let node = &mut self.nodes[usize::from(id)];
            node.journal.lose();
            if !node.is_faulty() {
                // This was reported already, and the run ends.
                return;
            }
            node.lost.get_or_insert(Loss::Known);
        }
        self.fabric.schedule(after, Event::Start { id });
    }

    fn crash(&mut self, id: u16) {
        let node = &mut self.nodes[usize::from(id)];
        if !node.is_up() {
            return;
        }
        node.crash(&mut self.fabric);
        if let Stability::Since(_) = self.stability {
            // The power failed without a fault of the plan.
            self.stability = Stability::Never;
        }
        let now = self.fabric.now;
        self.fabric.trace.line(now, format_args!("r{id} is down"));
        self.hang_up(id);
    }

    /// Tells some clients that their connection to this replica has ended. The others do not notice, unless the stop was prepared.
    fn hang_up(&mut self, id: u16) {
        for client in &mut self.clients {
            if self.fabric.random.chance(500) || self.fabric.stopping.contains(&id) {
                client.disconnected(&mut self.fabric, &mut self.history, id);
            }
        }
    }

    fn start(&mut self, id: u16) {
        let node = &mut self.nodes[usize::from(id)];
        if node.is_up()
            || node.home.standing != OperatorStanding::Serving
            || self.lost_journals.as_ref().is_some_and(|it| it.keeps_down(id))
        {
            return;
        }
        let trusted = node.is_faulty() && !std::mem::take(&mut node.must_keep_journal);
        if !node.start(&mut self.fabric) {
            if let Some(ExitReason::Failed(error)) = &node.last_end
                && node.traitor.is_none()
            {
                let what = format!("r{id} does not start: {}", error.reason);
                return self.report("recovery", what);
            }
            if node.is_gone() {
                self.nodes.iter_mut().for_each(|other| other.lost_peer(id));
            }
            return self.fabric.schedule(20_000, Event::Start { id });
        }
        if node.lost.is_some() && !trusted {
            self.report("recovery", format!("r{id} lost its journal without a fault of the disk"));
        }
        let now = self.fabric.now;
        self.fabric.trace.line(now, format_args!("r{id} is up"));
        self.reap(id);
        self.interrupt_start(id);
    }

    fn peer_frame(&mut self, from: u16, to: u16, bulk: bool, bytes: &[u8]) {
        self.fabric.trace.fold(u64::from(from) << 16 | u64::from(to));
        if !self.fabric.links.are_connected(from, to) {
            return;
        }
        let node = &mut self.nodes[usize::from(to)];
        if node.traitor.is_some() && !bulk && !node.traitor_receives(&mut self.fabric, from, bytes)
        {
            return;
        }
        self.with(to, |node, fabric| {
            if bulk {
                node.transfer_frame(fabric, from, bytes);
            } else {
                node.peer_frame(fabric, from, bytes);
            }
        });
    }

    fn ask(&mut self, client: u16, to: u16, bytes: &[u8]) {
        if client == self.fabric.operators() {
            return self.operators_frame(to, bytes);
        }
        let node = &mut self.nodes[usize::from(to)];
        if node.traitor.is_some() && !node.traitor_is_asked(&mut self.fabric, client, bytes) {
            return;
        }
        self.with(to, |node, fabric| node.client_frame(fabric, client, bytes));
    }

    fn answer(&mut self, from: u16, client: u16, bytes: &[u8]) {
        let index = usize::from(client);
        if let Some(client) = self.clients.get_mut(index) {
            let key = self.nodes[usize::from(from)].home.key.public();
            if client.expects_another_key(from, &key) {
                client.strangers_frame(&mut self.fabric, &mut self.history, from, bytes);
            } else {
                client.frame(&mut self.fabric, &mut self.history, from, bytes);
            }
            self.watch_announcements(index);
        } else if let Some(hostile) = self.hostile.get_mut(index - self.clients.len()) {
            hostile.frame(&mut self.fabric, from, bytes);
        }
    }

    fn connect(&mut self, at: u16, peer: u16, boot: u64) {
        let both = [at, peer].map(|id| self.nodes[usize::from(id)].is_up());
        if both != [true, true]
            || self.nodes[usize::from(at)].boot != boot
            || !self.fabric.links.are_connected(at, peer)
        {
            return;
        }
        let (one, other) = (usize::from(at), usize::from(peer));
        if self.fabric.links.is_cut(one, other) || self.fabric.links.is_cut(other, one) {
            return self.fabric.schedule(RECONNECT, Event::Connected { at, peer, boot });
        }
        self.with(at, |node, fabric| node.connected(fabric, peer));
        self.with(peer, |node, fabric| node.connected(fabric, at));
    }

    fn attach(&mut self, client: u16, replica: u16, boot: u64) {
        let end = self.fabric.client_end(client);
        if self.fabric.links.is_cut(end, replica.into()) {
            return self.fabric.schedule(50_000, Event::Attached { client, replica, boot });
        }
        let correct = self.clients.get_mut(usize::from(client));
        let id = keys::client(correct.as_ref().map_or(client, |it| it.key_holder())).public();
        if !self.nodes[usize::from(replica)].client_up(client, id, boot) {
            return;
        }
        if let Some(client) = correct {
            if client.is_new_to(replica) || self.slow.is_some() {
                self.fabric.end_connection(client.index, replica);
            }
            client.connected(&mut self.fabric, &mut self.history, replica);
            // The other runs do without these frames, which would only cost time there.
            if self.sealing.is_some() {
                self.nodes[usize::from(replica)].follow_seals(&mut self.fabric, client.index);
            }
        }
    }

    /// Replicas that count as faulty now: liars, and those whose disks lost something and that were not replaced.
    fn faulty(&self) -> usize {
        let is_replaced =
            |node: &Node<E>| node.is_gone() && self.fabric.chronicle.is_former(node.id);
        self.nodes.iter().filter(|node| node.is_faulty() && !is_replaced(node)).count()
    }

    /// Whether this replica may lose data: it is not faulty yet, and fewer than f replicas are.
    fn may_lose(&self, id: u16) -> bool {
        let node = &self.nodes[usize::from(id)];
        !node.is_faulty()
            && self.faulty() < self.tolerated()
            && self.lost_journals.as_ref().is_none_or(LostJournals::allows_losses)
    }

    fn heal(&mut self) {
        let now = self.fabric.now;
        if self.story.is_some() && now < self.told_by {
            return self.fabric.schedule(WATCH, Event::Heal);
        }
        self.story = None;
        self.fabric.trace.line(now, format_args!("everything heals"));
        self.fabric.links.mend();
        self.fabric.links.conditions = Conditions::GOOD;
        let skews = self.skews.clone();
        for (node, skew) in self.nodes.iter_mut().zip(skews) {
            node.heal(now, skew);
        }
        for id in 0..self.fabric.n {
            self.rebuild(id);
            let after = self.fabric.random.between(0, 20) * 1000;
            self.fabric.schedule(after, Event::Start { id });
        }
        self.healed_at = Some(now);
        self.begin_waits();
        self.judge_windows();
        self.judge_unequal();
        self.clients.iter_mut().for_each(|it| it.heal(&mut self.fabric, &mut self.history));
        self.settles_from = self.fabric.last_arrival();
        self.ask_for(AFTER_HEALING);
        self.fabric.schedule(WATCH, Event::Watch);
    }

    /// Checks whether clients have their answers in time, and whether replicas have caught up.
    fn watch(&mut self) {
        let Some(healed) = self.healed_at else { return };
        let Some(rejoined) = self.lost_journals.as_ref().map_or(Some(0), LostJournals::over_at)
        else {
            return self.fabric.schedule(WATCH, Event::Watch);
        };
        let healed = healed.max(rejoined);
        let now = self.fabric.now;
        let catch_up = self.catch_up_ms() * 1000;
        let all_answered_by = healed + 20 * catch_up;
        // `END` is for runs that no bound ends, and must not cut short one that keeps its bounds.
        if self.content_at.is_none() {
            self.end = self.end.max(all_answered_by);
        }
        self.watch_timeouts();
        self.watch_slow_links(healed);
        self.watch_changes(healed, catch_up);
        // Every other change has to compete with requests until it is ordered. The rest have to wake an idle cluster.
        if self.fabric.chronicle.governance.pending.first().is_some_and(|it| it.number % 2 == 1)
            && self.clients.iter().all(Client::is_content)
        {
            self.ask_for(AFTER_HEALING);
        }
        self.watch_waits();
        if self.content_at.is_none()
            && self.watch_coordination()
            && self.clients.iter().all(Client::is_content)
            && self.changes_are_over()
        {
            self.content_at = Some(now);
        }
        match self.content_at {
            Some(since) if self.all_caught_up() && self.changes_are_over() => self.rest(since),
            Some(since) if now > since + catch_up => {
                self.report_waiters("catching up", "a correct replica stays behind or silent");
            }
            None if now > all_answered_by && self.changes_are_over() => {
                self.report_waiters("liveness", "clients never get all their answers");
            }
            Some(_) | None => {}
        }
        self.fabric.schedule(WATCH, Event::Watch);
    }

    /// Called once clients have had all answers since `since` and replicas have caught up. Some runs go on for as long
    /// as a timer could still run that should have been stopped: first one from the time of the faults, and then one of
    /// the requests that are made when nothing is wrong any more.
    fn rest(&mut self, since: u64) {
        let (now, timeout) = (self.fabric.now, self.timeout());
        match self.stability {
            Stability::Never => self.done = !self.prolong_slow_run(),
            // A replica's clock may still be paused. Only a block after that aligns its idle timer with the others'.
            Stability::Later if E::PROTOCOL.rotates() && now < self.settles_from => {}
            Stability::Later => {
                self.stability = Stability::Settling(now.max(self.settles_from));
                // A replica's turns are skipped until it has voted again, for which it needs a block.
                if E::PROTOCOL.rotates() {
                    self.content_at = None;
                    self.ask_for(AFTER_HEALING);
                }
            }
            Stability::Settling(from) if now > from + 2 * timeout => {
                self.stability = Stability::Since(now);
                self.content_at = None;
                self.ask_for(AFTER_HEALING);
            }
            Stability::Since(_) => {
                self.done = now > since + timeout * 3 / 2;
                self.watch_lease();
            }
            Stability::Settling(_) => {}
        }
    }

    /// Compares ledgers, rows and histories at the end of a run.
    fn judge(&mut self) {
        self.past_reader.read(&mut self.fabric, &self.nodes);
        self.visitor.iter_mut().for_each(|visitor| visitor.visit(&mut self.fabric, &self.nodes));
        for node in &self.nodes {
            let is_judged =
                node.traitor.is_none() && self.fabric.chronicle.replica(node.id).is_some();
            let Some(process) = node.process.as_ref().filter(|_| is_judged) else {
                continue;
            };
            let replica = node.id;
            let height = process.ledger.executor().height();
            let header = |height| {
                process.reader.header(height).expect("memory can be read").map(|it| it.hash())
            };
            let lowest = blocks::lowest(&*node.ledger).expect("memory can be read");
            self.fabric.saw(&Fact::Final { replica, height, lowest, header: &header });
            let digest = rows(&*node.ledger);
            self.fabric.saw(&Fact::Rows { replica, height, digest });
            node.compare_application_rows(&mut self.fabric);
            node.verify_pruned(&mut self.fabric).expect("memory can be read");
        }
        self.watch_timeouts();
        self.judge_copies();
        let now = self.fabric.now;
        self.fabric.checks.end(now);
        if let Err(what) = linearizable::check(&self.history.operations) {
            self.report("linearizability", what);
        }
    }

    /// The result of the run.
    #[must_use]
    pub fn outcome(&self) -> RunOutcome {
        let lines: Vec<String> = self.nodes.iter().map(Node::describe).collect();
        RunOutcome {
            violation: self.fabric.checks.violation().cloned(),
            missed_goal: self.fabric.checks.missed_goal().cloned(),
            hash: self.fabric.trace.hash(),
            marks: simulation::take_marks(),
            time: self.fabric.now,
            frames: self.fabric.frames,
            boundaries: self.fabric.boundaries,
            answered: self.clients.iter().map(|client| client.answered).sum(),
            state: lines.join("\n"),
        }
    }
}

/// Makes a hostile client that plays this attack on this connection, and schedules its first turn.
fn guest(
    fabric: &mut Fabric,
    random: &mut Random,
    client: u16,
    name: &str,
) -> Option<HostileClient> {
    let Make::Client(make) = adversary::named(name)?.make else { return None };
    fabric.schedule(TRAITOR_TICK, Event::Hostile { client });
    Some(HostileClient::new(client, make(random), random.fork()))
}

/// A digest of all rows of the replicated tables.
fn rows(storage: &impl Storage) -> u128 {
    let mut digest = Trace::default();
    for table in Table::REPLICATED {
        let rows = storage.scan(table, b"", None, usize::MAX).expect("memory can be read");
        for (key, value) in rows {
            digest.bytes(&key);
            digest.bytes(&value);
        }
    }
    digest.hash()
}
