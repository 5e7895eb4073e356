//! A correct client: a real [`ClientSession`], and a source of random requests for it.
//!
//! There are few keys, so that clients use the same ones, and each value is unique, so that every read shows which
//! write it saw.
//!
//! Frames leave as they do in the driver of the real client: copies for replicas that need not answer are kept for a
//! while and sent together, so that they may arrive long after the request was decided. A client may also be a series
//! of processes, like a script that runs one command after the other: each connects again, opens a session or
//! inherits one, and ends with its last answer.

pub(crate) mod coordination;
mod direct_reads;
pub(crate) mod home;
pub(crate) mod quorum_reads;

use super::adversary::former_members;
use super::check::Fact;
use super::fabric::{Event, Fabric, Frame};
use super::history::{Action, Found, History, Operation};
use super::keys;
use super::plan::coordination::CoordinationPlan;
use super::random::Random;
use crate::client::coordination::{Connections, Coordinator};
use crate::client::direct_reads::DirectReads;
use crate::client::home::ClientHome;
use crate::client::quorum_reads::QuorumReads;
use conclave_consensus::clients::client::client_session::{
    COPIES_MS, ClientConfig, ClientSession, Completion, Destination, Event as Told, Handover,
    SessionState, Ticket,
};
use conclave_consensus::clients::client::epoch_follower::EpochFollower;
use conclave_consensus::clients::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_consensus::clients::frames::epoch_wire::{self, Announcement};
use conclave_consensus::clients::frames::read_wire;
use conclave_consensus::common::epoch_chain::EpochChain;
use conclave_consensus::common::message::EpochEnd;
use conclave_consensus::common::outcome::{Outcome, Refusal};
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::common::wire;
use conclave_consensus::execution::kv::{Answer, KeyValue, OperationResult, Transaction};
use conclave_crypto::PublicKey;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The behaviour of a client.
#[derive(Clone, Copy, Debug)]
pub struct Habit {
    /// Requests that it makes before the faults end.
    pub requests: u64,
    /// Requests without an answer at one time.
    pub outstanding: usize,
    /// Shortest and longest time between two requests, microseconds.
    pub pause: (u64, u64),
    /// Distinct keys of all clients.
    pub keys: u64,
    /// Requests of one process, after which the next process begins.
    pub life: u64,
    /// Whether it makes quorum reads beside its requests.
    pub quorum_reads: bool,
    /// Whether it makes stale reads beside its requests.
    pub stale_reads: bool,
}

/// Shortest and longest time that a new process takes to connect to each replica, microseconds.
const CONNECT: (u64, u64) = (500, 20_000);

/// Where requests can share a signature, so many of a thousand are followed by another at once.
const GATHERS_PERMILLE: u64 = 700;

/// A request that has no answer yet.
struct PendingRequest {
    /// Its records in the history.
    records: Vec<usize>,
    called: u64,
}

/// One correct client.
pub struct Client {
    /// The client's number.
    pub index: u16,
    key: Arc<SecretKey>,
    session: ClientSession,
    home: ClientHome,
    connected: Vec<bool>,
    /// Frames that wait to be sent to each replica.
    queued: Vec<Vec<Frame>>,
    /// When these frames leave at the latest, microseconds.
    copies_due: Option<u64>,
    habit: Habit,
    left: u64,
    /// Requests that this process may still make.
    lives_for: u64,
    /// When it asked for its session, microseconds.
    began: u64,
    /// When each long wait ended, and how long it was. Microseconds.
    long_waits: Vec<(u64, u64)>,
    asked: BTreeMap<Ticket, PendingRequest>,
    /// Reads beside the session, for which the word of one correct replica is enough.
    direct_reads: Option<DirectReads>,
    /// Linearizable reads beside the session, where replicas may lie.
    quorum_reads: Option<QuorumReads>,
    /// Calls, pages, watches and leases, in a run that has them.
    coordinator: Option<Coordinator>,
    numbered: u64,
    next_at: u64,
    wake_at: Option<u64>,
    random: Random,
    /// Decides how many requests share a bundle.
    gathering: Random,
    /// Requests that were answered.
    pub answered: u64,
}

impl Client {
    /// Makes a client, which begins to open its session.
    #[must_use]
    pub fn new(fabric: &mut Fabric, index: u16, habit: Habit, mut random: Random) -> Self {
        let key = keys::client(index);
        let home = ClientHome::new(&random);
        let (session, told) = open(fabric, &key, (home.state, None, None), &mut random);
        let members = session.epochs().chain().members();
        let direct_reads = (habit.stale_reads || !members.faults().replicas_may_lie())
            .then(|| DirectReads::new(fabric, index, habit, members, random.fork()));
        let quorum_reads = habit
            .quorum_reads
            .then(|| QuorumReads::new(fabric, index, habit, members, random.fork()));
        let mut client = Self {
            index,
            key,
            session,
            home,
            connected: vec![false; usize::from(fabric.n)],
            queued: vec![Vec::new(); usize::from(fabric.n)],
            copies_due: None,
            habit,
            left: habit.requests,
            lives_for: habit.life,
            began: 0,
            long_waits: Vec::new(),
            asked: BTreeMap::new(),
            direct_reads,
            quorum_reads,
            coordinator: None,
            numbered: 0,
            next_at: 0,
            wake_at: None,
            gathering: random.clone().fork(),
            random,
            answered: 0,
        };
        client.carry_out(fabric, &mut History::default(), told);
        client.wake_later(fabric);
        client
    }

    /// Lets it use calls, reads at a revision, watches and leases too.
    pub fn coordinate(&mut self, fabric: &mut Fabric, plan: &mut CoordinationPlan) {
        self.coordinator = Some(Coordinator::new(fabric, self.index, plan, self.session.members()));
        self.wake_later(fabric);
    }

    /// The thing that its coordination still waits for, and since when at most; microseconds.
    pub fn awaited(&mut self, fabric: &Fabric) -> Option<(&'static str, u64)> {
        self.coordinator.as_mut()?.unfinished(fabric.reference.as_ref()?)
    }

    /// Since when it has waited for its session, microseconds.
    #[must_use]
    pub fn opens_since(&self) -> Option<u64> {
        (self.session.session().is_none() && !self.has_lost_session()).then_some(self.began)
    }

    /// Everything that it waits for.
    pub fn waits_for(&mut self, fabric: &Fabric) -> Vec<&'static str> {
        let waits = [
            (self.opens_since().is_some(), "its session"),
            (!self.asked.is_empty(), "the reply to a request"),
            (self.left > 0, "its turn to make a request"),
            (self.direct_reads.as_ref().is_some_and(|it| !it.is_content()), "a direct read"),
            (self.quorum_reads.as_ref().is_some_and(|it| !it.is_content()), "a quorum read"),
        ];
        let waits = waits.into_iter().filter_map(|(waits, what)| waits.then_some(what));
        waits.chain(self.awaited(fabric).map(|(what, _)| what)).collect()
    }

    /// Whether it has nothing left to ask or to wait for.
    #[must_use]
    pub fn is_content(&self) -> bool {
        let reads = self.direct_reads.as_ref().is_none_or(DirectReads::is_content)
            && self.quorum_reads.as_ref().is_none_or(QuorumReads::is_content);
        self.left == 0 && self.asked.is_empty() && reads
    }

    /// Since when it has waited for the oldest answer, microseconds.
    #[must_use]
    pub fn waits_since(&self) -> Option<u64> {
        let direct = self.direct_reads.as_ref().and_then(DirectReads::waits_since);
        let quorum = self.quorum_reads.as_ref().and_then(QuorumReads::waits_since);
        [self.writes_since(), direct, quorum].into_iter().flatten().min()
    }

    /// Since when it has waited for the oldest answer to a request that is ordered, microseconds.
    #[must_use]
    pub fn writes_since(&self) -> Option<u64> {
        self.asked.values().map(|asked| asked.called).min()
    }

    /// Whether it has waited at least `long` for something, or got an answer at `lately` or later for which it had to
    /// wait. Microseconds.
    #[must_use]
    pub fn had_to_wait(&self, now: u64, long: u64, lately: u64) -> bool {
        let opening = self.session.session().is_none().then_some(self.began);
        let since = self.waits_since().into_iter().chain(opening).min();
        since.is_some_and(|since| now - since >= long)
            || self.long_waits.iter().any(|(at, waited)| *at >= lately && *waited >= long)
    }

    /// Lets it make `more` further requests.
    pub fn ask_for(&mut self, fabric: &mut Fabric, more: u64) {
        self.left += more;
        if let Some(reads) = &mut self.direct_reads {
            reads.ask_for(more);
        }
        if let Some(reads) = &mut self.quorum_reads {
            reads.ask_for(more);
        }
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.ask_for(more);
        }
        self.next_at = fabric.now;
        self.wake_later(fabric);
    }

    /// Replaces the client's process by a new one. The outcome of requests without an answer stays unknown.
    pub fn restart(&mut self, fabric: &mut Fabric, history: &mut History) {
        let known: Vec<u16> = self.members().collect();
        self.begin(fabric, history, None);
        if !self.members().eq(known) {
            self.follow_members(fabric, history);
        }
        for replica in 0..fabric.n {
            if self.connected[usize::from(replica)] {
                self.connected(fabric, history, replica);
            }
        }
        self.wake_later(fabric);
    }

    /// Begins a process that knows nothing of the one before it but which session to close or to inherit.
    fn begin(&mut self, fabric: &mut Fabric, history: &mut History, handover: Option<Handover>) {
        self.asked.clear();
        self.coordinator.iter_mut().for_each(Coordinator::on_new_session);
        self.queued.iter_mut().for_each(Vec::clear);
        self.copies_due = None;
        self.lives_for = self.habit.life;
        self.began = fabric.now;
        // Most processes find the members in their home. The others begin with the genesis, as after a month away.
        let is_kept = fabric.links.follow_members() && self.random.chance(800);
        if fabric.links.follow_members() && !is_kept {
            // The ends that the last process has asked for would not follow on the genesis.
            fabric.end_connections(|client, _| client == self.index);
        }
        let kept =
            (self.home.state, handover, is_kept.then(|| self.session.epochs().chain().clone()));
        let (session, told) = open(fabric, &self.key, kept, &mut self.random);
        self.session = session;
        self.carry_out(fabric, history, told);
    }

    /// Whether this process has all its answers, and the client has more requests or needs another session.
    fn is_over(&self) -> bool {
        self.lives_for == 0 && (self.left > 0 || self.has_lost_session()) && self.asked.is_empty()
    }

    /// Whether its inherited session takes no more requests.
    fn has_lost_session(&self) -> bool {
        self.session.is_inherited() && self.session.session().is_none()
    }

    /// Ends a process that has all its answers, and lets the next one connect.
    fn live_on(&mut self, fabric: &mut Fabric, history: &mut History) {
        if !self.is_over() {
            return;
        }
        self.connected.fill(false);
        let handover =
            self.home.pass_on(self.session.handover(), self.session.epochs().chain().newest());
        self.begin(fabric, history, handover);
        let (client, (soon, late)) = (self.index, CONNECT);
        for replica in 0..fabric.n {
            let after = self.random.between(soon, late);
            fabric.schedule(after, Event::Dialled { client, replica });
        }
    }

    /// The newest voters that it knows of.
    pub fn members(&self) -> impl Iterator<Item = u16> + '_ {
        self.session.members().members().iter().map(|member| member.id.0)
    }

    /// Whether it knows this voter by another key.
    #[must_use]
    pub fn expects_another_key(&self, replica: u16, key: &PublicKey) -> bool {
        let mut members = self.session.members().members().iter();
        members.any(|member| member.id.0 == replica && member.key != *key)
    }

    /// Handles a frame of another key than it expects at this replica's address. It takes only what proves itself.
    pub fn strangers_frame(
        &mut self,
        fabric: &mut Fabric,
        history: &mut History,
        from: u16,
        bytes: &[u8],
    ) {
        let is_proof = Announcement::decode(bytes).is_ok()
            || matches!(wire::decode(bytes, wire::FRAME_BYTES_MAX), Ok(NodeFrame::EpochEnds(_)));
        if is_proof && fabric.genesis.faults().replicas_may_lie() {
            self.frame(fabric, history, from, bytes);
        }
    }

    /// Loads a members file with these ends of epochs.
    pub fn load(&mut self, fabric: &mut Fabric, history: &mut History, ends: Vec<EpochEnd>) {
        let Some(from) = self.members().next() else { return };
        self.frame(fabric, history, from, &wire::encode(&NodeFrame::EpochEnds(ends)));
    }

    /// Closes the connections to former members, and dials the new ones.
    fn follow_members(&mut self, fabric: &mut Fabric, history: &mut History) {
        let (client, members) = (self.index, self.members().collect::<Vec<_>>());
        fabric.trace.line(fabric.now, format_args!("c{client} follows the voters {members:?}"));
        for replica in 0..fabric.n {
            if !members.contains(&replica) {
                self.disconnected(fabric, history, replica);
            } else if !self.connected[usize::from(replica)] {
                let after = self.random.between(CONNECT.0, CONNECT.1);
                fabric.schedule(after, Event::Dialled { client, replica });
            }
        }
    }

    /// Handles a new connection.
    pub fn connected(&mut self, fabric: &mut Fabric, history: &mut History, replica: u16) {
        if !self.members().any(|member| member == replica) {
            return;
        }
        self.connected[usize::from(replica)] = true;
        // The client may not have noticed the end of the connection before.
        self.direct_reads.iter_mut().for_each(|reads| reads.on_disconnected(replica));
        self.coordinator.iter_mut().for_each(|coordinator| coordinator.on_connected(replica));
        // The clients of a cluster that stays at version 1 are those of a release without announcements.
        if fabric.links.follow_members() {
            fabric.send_ask(self.index, replica, &Arc::new(epoch_wire::FOLLOW.to_vec()));
        }
        let told = self.session.on_connected(ReplicaId(replica));
        self.carry_out(fabric, history, told);
        self.run_coordinator(fabric, history);
        self.read_directly(fabric, history);
        self.read_from_quorum(fabric, history);
    }

    /// Handles the end of a connection.
    pub fn disconnected(&mut self, fabric: &mut Fabric, history: &mut History, replica: u16) {
        if std::mem::take(&mut self.connected[usize::from(replica)]) {
            let told = self.session.on_disconnected(ReplicaId(replica), fabric.now_ms());
            self.carry_out(fabric, history, told);
            self.read_directly(fabric, history);
        }
    }

    /// Handles a frame of an authenticated replica.
    pub fn frame(&mut self, fabric: &mut Fabric, history: &mut History, from: u16, bytes: &[u8]) {
        let connections =
            Connections { voters: self.session.members(), connected: &self.connected };
        if let Some(coordinator) = &mut self.coordinator
            && coordinator.frame(fabric, (from, bytes), &connections)
        {
            return self.run_coordinator(fabric, history);
        }
        if let Some(reads) = &mut self.direct_reads
            && reads.frame(fabric, from, bytes)
        {
            return self.read_directly(fabric, history);
        }
        if let Some(reads) = &mut self.quorum_reads
            && read_wire::is_in(bytes)
        {
            reads.frame(fabric, from, bytes);
            return self.read_from_quorum(fabric, history);
        }
        if let Ok(announcement) = Announcement::decode(bytes) {
            let told = self.session.on_announcement(ReplicaId(from), announcement, fabric.now_ms());
            self.carry_out(fabric, history, told);
            return self.wake_later(fabric);
        }
        // A replica that sends anything else lies; the real client closes the connection.
        let Ok(frame) = wire::decode::<NodeFrame>(bytes, wire::FRAME_BYTES_MAX) else { return };
        let told = self.session.on_frame(ReplicaId(from), frame, fabric.now_ms());
        self.carry_out(fabric, history, told);
        self.live_on(fabric, history);
        self.wake_later(fabric);
    }

    /// Does everything that is due.
    pub fn wake(&mut self, fabric: &mut Fabric, history: &mut History) {
        if self.wake_at.is_some_and(|at| at <= fabric.now) {
            self.wake_at = None;
        }
        self.give_up_oversized(fabric, history);
        self.live_on(fabric, history);
        if self.copies_due.take_if(|due| *due <= fabric.now).is_some() {
            (0..fabric.n).for_each(|replica| self.flush(fabric, replica));
        }
        let now_ms = fabric.now_ms();
        if self.session.next_tick_ms().is_some_and(|due| due <= now_ms) {
            let told = self.session.on_tick(now_ms);
            self.carry_out(fabric, history, told);
        }
        self.ask(fabric, history);
        self.read_directly(fabric, history);
        self.run_coordinator(fabric, history);
        self.read_from_quorum(fabric, history);
        self.wake_later(fabric);
    }

    /// Gives up a request that exceeds a lowered limit, since no replica accepts it. The window cannot move past that
    /// request, so the client needs another session, as the real one does.
    fn give_up_oversized(&mut self, fabric: &mut Fabric, history: &mut History) {
        let Some(settings) = self.session.epochs().settings() else { return };
        let (client, limit) = (self.index, settings.limits.request_bytes_max as usize);
        if let Some(coordinator) = &mut self.coordinator
            && let Some(bytes) = self.session.oldest_request_bytes().filter(|bytes| *bytes > limit)
        {
            fabric
                .trace
                .line(fabric.now, format_args!("c{client} gives up a request of {bytes} bytes"));
            coordinator.forget_larger_than(limit);
            self.restart(fabric, history);
        }
    }

    /// Lets its coordination go on, and submits the requests of that.
    fn run_coordinator(&mut self, fabric: &mut Fabric, history: &mut History) {
        let Some(coordinator) = &mut self.coordinator else { return };
        let connections =
            Connections { voters: self.session.members(), connected: &self.connected };
        coordinator.run(fabric, &connections);
        while let Some(coordinator) = &mut self.coordinator
            && let Some(order) = coordinator.to_order.front()
            && let Ok((ticket, told)) =
                self.session.submit(order.operations.clone(), fabric.now_ms())
        {
            coordinator.on_submitted(ticket);
            self.asked.insert(ticket, PendingRequest { records: Vec::new(), called: fabric.now });
            self.carry_out(fabric, history, told);
        }
        self.wake_later(fabric);
    }

    /// Lets the direct reads go on, and submits those that have to be ordered.
    fn read_directly(&mut self, fabric: &mut Fabric, history: &mut History) {
        let Some(reads) = &mut self.direct_reads else { return };
        reads.run(fabric, history, &self.session, &self.connected);
        self.order_reads(fabric, history, |client| {
            Some(&mut client.direct_reads.as_mut()?.to_order)
        });
    }

    /// Lets the quorum reads go on, and submits those that have to be ordered.
    fn read_from_quorum(&mut self, fabric: &mut Fabric, history: &mut History) {
        let Some(reads) = &mut self.quorum_reads else { return };
        reads.run(fabric, history, self.session.epochs().chain().members(), &self.connected);
        self.order_reads(fabric, history, |client| {
            Some(&mut client.quorum_reads.as_mut()?.to_order)
        });
    }

    /// Submits the reads whose records are in this queue, as far as the session takes them.
    fn order_reads(
        &mut self,
        fabric: &mut Fabric,
        history: &mut History,
        queue: fn(&mut Self) -> Option<&mut VecDeque<usize>>,
    ) {
        while let Some(record) = queue(self).and_then(|queue| queue.front().copied())
            && let get = Transaction::get(history.operations[record].key.clone())
            && let Ok((ticket, told)) = self.session.submit(get.encode(), fabric.now_ms())
        {
            queue(self).and_then(VecDeque::pop_front);
            self.asked.insert(ticket, PendingRequest { records: vec![record], called: fabric.now });
            self.carry_out(fabric, history, told);
        }
        self.wake_later(fabric);
    }

    fn wake_later(&mut self, fabric: &mut Fabric) {
        let timer = self.session.next_tick_ms().map(|due| (due * 1000).max(fabric.now + 1));
        let next = (self.may_ask() || self.is_over()).then(|| self.next_at.max(fabric.now + 1));
        let copies = self.copies_due.map(|due| due.max(fabric.now + 1));
        let direct = self.direct_reads.as_ref().and_then(|it| it.due(fabric.now));
        let quorum = self.quorum_reads.as_ref().and_then(|it| it.due(fabric.now));
        let coordination = self.coordinator.as_ref().and_then(|it| it.due(fabric.now));
        let read = [direct, quorum, coordination]
            .into_iter()
            .flatten()
            .min()
            .map(|due| due.max(fabric.now + 1));
        let Some(at) = timer.into_iter().chain(next).chain(copies).chain(read).min() else {
            return;
        };
        if self.wake_at.is_none_or(|known| known > at) {
            self.wake_at = Some(at);
            let client = self.index;
            fabric.schedule(at - fabric.now, Event::Client { client });
        }
    }

    fn may_ask(&self) -> bool {
        self.left > 0 && self.lives_for > 0 && self.asked.len() < self.habit.outstanding
    }

    fn ask(&mut self, fabric: &mut Fabric, history: &mut History) {
        if !self.may_ask() || fabric.now < self.next_at || self.session.session().is_none() {
            if self.session.session().is_none() {
                // Nothing can be asked before the session is open: look again soon.
                self.next_at = self.next_at.max(fabric.now + 5_000);
            }
            return;
        }
        while self.gather(fabric, history)
            && self.session.makes_bundles()
            && self.may_ask()
            && self.gathering.chance(GATHERS_PERMILLE)
        {}
        let told = self.session.send_gathered(fabric.now_ms());
        let request = told.iter().find_map(|event| match event {
            Told::Send { frame: ClientFrame::Submit { request, .. }, .. } => {
                Some((request.key(), request.digest()))
            }
            _ => None,
        });
        if request.is_some_and(|(key, _)| !self.home.is_new(key)) {
            let what = format!("a new request of c{} could pass for an earlier one", self.index);
            fabric.checks.report("homes can be copied", what, fabric.now);
        }
        self.carry_out(fabric, history, told);
        request.into_iter().for_each(|(_, digest)| self.hear_former_members(fabric, digest));
    }

    /// Gives the session a new request. Returns whether it took it.
    fn gather(&mut self, fabric: &mut Fabric, history: &mut History) -> bool {
        let now = fabric.now;
        let call = fabric.application.as_mut().and_then(|run| run.request(self.index));
        let (request, operations) = call.map(|call| (call, Vec::new())).unwrap_or_else(|| {
            let (transaction, operations) = self.invent(now);
            (transaction.encode(), operations)
        });
        let Ok(ticket) = self.session.gather(request) else {
            self.next_at = now + 5_000;
            return false;
        };
        self.left -= 1;
        self.lives_for -= 1;
        let (low, high) = self.habit.pause;
        self.next_at = self.next_at.max(now) + self.random.between(low, high);
        let first = history.operations.len();
        history.operations.extend(operations);
        let records = (first..history.operations.len()).collect();
        self.asked.insert(ticket, PendingRequest { records, called: now });
        true
    }

    /// Lets the members of the genesis that it knows to be removed answer a new request falsely.
    fn hear_former_members(&mut self, fabric: &mut Fabric, request: Digest) {
        let founders = fabric.genesis.membership.ids().map(|id| id.0);
        let former: Vec<u16> = founders.filter(|id| self.members().all(|it| it != *id)).collect();
        if former.is_empty() || !fabric.genesis.faults().replicas_may_lie() {
            return;
        }
        for replies in former_members::replies(&fabric.genesis, &former, request) {
            let from = replies.replica;
            let frame = NodeFrame::Replies(Box::new(replies));
            let told = self.session.on_frame(from, frame, fabric.now_ms());
            for event in told {
                if let Told::Completed(_) = event {
                    let what = format!("c{} believes the former members {former:?}", self.index);
                    fabric.checks.report("former members have no say", what, fabric.now);
                }
            }
        }
    }

    fn invent(&mut self, called: u64) -> (Transaction, Vec<Operation>) {
        self.numbered += 1;
        let value = format!("c{}n{}", self.index, self.numbered).into_bytes();
        let key = |random: &mut Random| format!("k{}", random.below(self.habit.keys)).into_bytes();
        let first = key(&mut self.random);
        let record = |key: Vec<u8>, action| Operation {
            client: self.index,
            key,
            action,
            called,
            returned: None,
        };
        match self.random.below(10) {
            0..=3 => {
                let put = Transaction::put(first.clone(), value.clone());
                (put, vec![record(first, Action::Put(value))])
            }
            4..=6 => (Transaction::get(first.clone()), vec![record(first, Action::Get)]),
            7 => {
                let expected = self.random.chance(500).then(|| {
                    let client = self.random.below(4);
                    format!("c{client}n{}", 1 + self.random.below(self.numbered)).into_bytes()
                });
                let (old, new) = (expected.clone(), value.clone());
                let swap = Transaction::compare_and_swap(first.clone(), old, new);
                (swap, vec![record(first, Action::Swap { expected, new: value })])
            }
            8 => (Transaction::delete(first.clone()), vec![record(first, Action::Delete)]),
            _ => {
                let mut second = key(&mut self.random);
                if second == first {
                    second.push(b'x');
                }
                let pairs = [(first.clone(), value.clone()), (second.clone(), value.clone())];
                let puts = [first, second].map(|key| record(key, Action::Put(value.clone())));
                (Transaction::put_all(pairs), puts.to_vec())
            }
        }
    }

    fn carry_out(&mut self, fabric: &mut Fabric, history: &mut History, told: Vec<Told>) {
        for event in told {
            match event {
                Told::Send { to, frame } => self.send(fabric, to, &frame),
                Told::Opened { state, .. } => {
                    self.home.state = state;
                    self.next_at = fabric.now;
                }
                Told::OpenRefused(_) => self.restart(fabric, history),
                Told::Completed(completion) => self.completed(fabric, history, &completion),
                Told::Misbehaved { replica, what } => {
                    let (client, what) = (self.index, &what);
                    fabric.saw(&Fact::Caught { client, replica: replica.0, what });
                }
                Told::Members { .. } => self.follow_members(fabric, history),
                Told::Busy { .. } | Told::Status { .. } => {}
            }
        }
    }

    fn send(&mut self, fabric: &mut Fabric, to: Destination, frame: &ClientFrame) {
        if let ClientFrame::Submit { request, .. } = frame {
            fabric.saw(&Fact::Asked { client: self.index, request });
        }
        let bytes = Arc::new(wire::encode(frame));
        for replica in 0..fabric.n {
            let (wanted, urgent) = match to {
                Destination::One(one) => (one.0 == replica, true),
                Destination::All => (true, true),
                Destination::Copied(first) => (true, first.0 == replica),
            };
            if wanted {
                self.queued[usize::from(replica)].push(Arc::clone(&bytes));
            }
            if wanted && urgent {
                self.flush(fabric, replica);
            }
        }
        if matches!(to, Destination::Copied(_)) {
            self.copies_due.get_or_insert(fabric.now + COPIES_MS * 1000);
        }
    }

    /// Lets what is queued for this replica leave; without a connection it is lost.
    fn flush(&mut self, fabric: &mut Fabric, replica: u16) {
        let frames = std::mem::take(&mut self.queued[usize::from(replica)]);
        if self.connected[usize::from(replica)] {
            for bytes in frames {
                fabric.send_ask(self.index, replica, &bytes);
            }
        }
    }

    fn completed(&mut self, fabric: &mut Fabric, history: &mut History, completion: &Completion) {
        let Some(asked) = self.asked.remove(&completion.ticket) else { return };
        self.answered += 1;
        let client = self.index;
        let called = asked.called;
        let timeout = fabric.genesis.limits.view_change_timeout_ms * 1000;
        if fabric.now - called >= timeout / 2 {
            self.long_waits.push((fabric.now, fabric.now - called));
        }
        let links = self.session.links_before(completion.proof.block.header.epoch);
        fabric.saw(&Fact::Answered { client, completion, links, called });
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.on_completed(fabric, completion, links);
        }
        let now = fabric.now;
        fabric
            .trace
            .line(now, format_args!("c{client} answered after {} ms", (now - called) / 1000));
        if self.has_lost_session() {
            // The next process opens a session of its own.
            self.lives_for = 0;
            if let Outcome::Refused(Refusal::Stale(_)) = completion.outcome {
                let what = format!("c{client} cannot tell whether its request was executed");
                fabric.checks.report("homes can be copied", what, now);
            }
            if let Outcome::Refused(Refusal::NotOpen(_)) = completion.outcome {
                // The outcome stays unknown. After a conflict the history says that the request had no effect.
                return;
            }
        }
        let found = found(&completion.outcome);
        for (place, record) in asked.records.iter().enumerate() {
            let operation = &mut history.operations[*record];
            let found = found.as_ref().map_or(Found::Forgotten, |found| found.of(place, operation));
            operation.returned = Some((now, found));
        }
    }
}

fn open(
    fabric: &Fabric,
    key: &Arc<SecretKey>,
    (state, handover, chain): (SessionState, Option<Handover>, Option<EpochChain>),
    random: &mut Random,
) -> (ClientSession, Vec<Told>) {
    let config = ClientConfig {
        // The checkers need the attestations to judge what a client believes.
        receipts: true,
        cluster: fabric.cluster,
        membership: fabric.genesis.membership.clone(),
        faults: fabric.genesis.faults(),
        key: Arc::clone(key),
        view_change_timeout_ms: fabric.genesis.limits.view_change_timeout_ms,
    };
    let mut nonce = [0; 16];
    nonce.copy_from_slice(&random.bytes()[..16]);
    let chain = chain.unwrap_or_else(|| {
        EpochChain::of_members(config.cluster, &config.membership, config.faults)
            .expect("keys made from seeds are usable")
    });
    ClientSession::inherit(
        config,
        EpochFollower::new(chain),
        state,
        handover,
        nonce,
        fabric.now_ms(),
    )
}

/// The answer to a transaction.
pub(super) struct Done {
    succeeded: bool,
    results: Vec<OperationResult>,
    refused: bool,
}

pub(super) fn found(outcome: &Outcome) -> Option<Done> {
    match outcome {
        Outcome::Executed(bytes) => match Answer::decode(bytes) {
            Ok(Answer::Done { succeeded, results }) => {
                Some(Done { succeeded, results, refused: false })
            }
            Ok(Answer::Refused(_)) | Err(_) => {
                Some(Done { succeeded: false, results: Vec::new(), refused: true })
            }
        },
        Outcome::Refused(_) => Some(Done { succeeded: false, results: Vec::new(), refused: true }),
        Outcome::Duplicate { .. } | Outcome::Opened { .. } => None,
    }
}

impl Done {
    /// Returns the result of the transaction's operation number `place`, which is `operation`.
    pub(super) fn of(&self, place: usize, operation: &Operation) -> Found {
        if self.refused {
            return Found::Refused;
        }
        let value = |entry: &Option<KeyValue>| entry.as_ref().map(|entry| entry.value.clone());
        match (&operation.action, self.results.get(place)) {
            (Action::Put(_), Some(OperationResult::Put { .. })) => Found::Put,
            (Action::Get, Some(OperationResult::Get(entry))) => Found::Get(value(entry)),
            (Action::Delete, Some(OperationResult::Delete { deleted })) => Found::Delete(*deleted),
            (Action::Swap { .. }, _) if self.succeeded => Found::Swapped,
            (Action::Swap { .. }, Some(OperationResult::Get(entry))) => Found::Kept(value(entry)),
            // The answer does not fit the operation. Checkers refuse this result for a put, a get and a swap.
            _ => Found::Delete(true),
        }
    }
}
