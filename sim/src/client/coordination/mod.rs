//! The part of a correct client that uses calls, reads at a revision, watches, leases and locks.
//!
//! It takes random steps once the cluster has switched, and the [`Reference`] judges all that it is told. It renews a
//! lease a few times, now and then just when the replicas vote to end it, and then abandons it.

mod invent;
mod reads;
mod tokens;
mod watchers;

pub(crate) use watchers::HEARTBEAT_MS;

use self::invent::Inventor;
use self::reads::{Purpose, Reads};
use self::tokens::{ClaimCall, LOCK};
use self::watchers::Watchers;
use crate::check::Roles;
use crate::check::store::{Broken, Reference};
use crate::fabric::Fabric;
use crate::keys;
use crate::plan::coordination::CoordinationPlan;
use conclave_consensus::clients::client::client_session::{Completion, Ticket};
use conclave_consensus::clients::client::page_reader::TOKENS;
use conclave_consensus::clients::client::watch::StreamId;
use conclave_consensus::clients::frames::feed_wire::Report;
use conclave_consensus::clients::frames::page_wire::Tip;
use conclave_consensus::clients::frames::read_wire::{self, Answer};
use conclave_consensus::clients::lock::Claim;
use conclave_consensus::clients::receipt::Receipt;
use conclave_consensus::common::epoch_chain::{EpochLink, MemberKeys};
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::common::message::SignedRequest;
use conclave_consensus::common::outcome::Outcome;
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::common::wire;
use conclave_consensus::execution::kv::call::{
    Call, LeaseCall, LeaseId, LeaseResponse, Reply, Response, Revision,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The time to live of all leases, seconds. Replicas vote a second after it.
const TTL_S: u64 = 2;

/// The time until a client looks again whether it can go on, microseconds.
const RETRY: u64 = 10_000;

/// A client's voters, and whether it is connected to each replica.
pub(crate) struct Connections<'a> {
    pub voters: &'a Arc<MemberKeys>,
    pub connected: &'a [bool],
}

/// A request that the client's session has to order.
pub(crate) struct Order {
    pub operations: Vec<u8>,
    intent: Intent,
}

/// The use of a request's reply.
enum Intent {
    None,
    /// It is the barrier of a read.
    Barrier,
    /// It may prove that this key holds the lock.
    Claim(Claim),
    /// It follows this first call of a claim, and may put the key again.
    ClaimAgain {
        first: Box<ClaimCall>,
        puts: bool,
    },
}

/// One client's coordination.
pub(crate) struct Coordinator {
    client: u16,
    plan: CoordinationPlan,
    inventor: Inventor,
    /// When it last took a step and when it takes the next one, microseconds.
    stepped_at: u64,
    next_at: u64,
    reads: Reads,
    watchers: Watchers,
    /// The requests that the session has not taken yet.
    pub to_order: VecDeque<Order>,
    ordered: BTreeMap<Ticket, Order>,
    /// The renewals to come, by their time in microseconds.
    renewals: BTreeSet<(u64, LeaseId)>,
    /// The revision when nothing but the watchers was left to wait for.
    last: Option<Revision>,
}

impl Connections<'_> {
    fn has(&self, ReplicaId(replica): ReplicaId) -> bool {
        self.connected[usize::from(replica)]
    }
}

impl Coordinator {
    pub(crate) fn new(
        fabric: &Fabric,
        client: u16,
        plan: &mut CoordinationPlan,
        voters: &Arc<MemberKeys>,
    ) -> Self {
        let mut random = plan.random.fork();
        Self {
            client,
            reads: Reads::new(fabric, client, voters, random.index(64)),
            watchers: Watchers::new(client, plan.lossy_until, random.fork()),
            inventor: Inventor::new(random, plan.leases),
            plan: plan.clone(),
            stepped_at: 0,
            next_at: 0,
            to_order: VecDeque::new(),
            ordered: BTreeMap::new(),
            renewals: BTreeSet::new(),
            last: None,
        }
    }

    /// Lets it take `more` further steps.
    pub(crate) fn ask_for(&mut self, more: u64) {
        self.plan.steps += more;
        self.last = None;
    }

    /// The thing that it still waits for, and since when at most; microseconds.
    pub(crate) fn unfinished(&mut self, reference: &Reference) -> Option<(&'static str, u64)> {
        let orders = self.to_order.len() + self.ordered.len() + self.renewals.len();
        let what = if self.last.is_none() && (self.plan.steps > 0 || orders > 0) {
            "its calls"
        } else if self.last.is_none() && self.reads.has_own() {
            "a read"
        } else if reference.has_leases() {
            self.last = None;
            "the end of a lease"
        } else {
            let last = *self.last.get_or_insert(reference.decided().revision);
            if self.watchers.have_all(reference, last) && !self.reads.has_own() {
                return None;
            }
            "events"
        };
        Some((what, self.stepped_at))
    }

    /// When it next has something to do, microseconds.
    pub(crate) fn due(&self, now: u64) -> Option<u64> {
        let times = [
            (self.plan.steps > 0).then_some(self.next_at),
            self.renewals.first().map(|(at, _)| *at),
            self.reads.due(),
            self.watchers.watches.next_tick_ms().map(|due_ms| due_ms * 1000),
            // The session may not be open yet.
            (!self.to_order.is_empty()).then_some(now + RETRY),
        ];
        times.into_iter().flatten().min()
    }

    /// Notes that the session has taken the first request of [`Self::to_order`].
    pub(crate) fn on_submitted(&mut self, ticket: Ticket) {
        self.ordered.extend(self.to_order.pop_front().map(|order| (ticket, order)));
    }

    /// Notes that a new session has replaced the client's. Requests without a reply are made again.
    pub(crate) fn on_new_session(&mut self) {
        self.to_order.extend(std::mem::take(&mut self.ordered).into_values());
    }

    /// Forgets the submitted requests that have more than `limit` bytes, so that they are not made again.
    pub(crate) fn forget_larger_than(&mut self, limit: usize) {
        self.ordered.retain(|_, it| SignedRequest::OVERHEAD_BYTES + it.operations.len() <= limit);
    }

    /// Notes a new connection.
    pub(crate) fn on_connected(&mut self, replica: u16) {
        self.watchers.on_connected(ReplicaId(replica));
    }

    /// Handles a frame of an authenticated replica, and returns whether it was one of its own. [`Self::run`] has to
    /// follow then.
    pub(crate) fn frame(
        &mut self,
        fabric: &mut Fabric,
        (from, bytes): (u16, &[u8]),
        connections: &Connections<'_>,
    ) -> bool {
        if let Ok(report) = Report::decode(bytes) {
            self.watchers.follow(connections);
            self.watchers.watches.on_report(ReplicaId(from), report, fabric.now_ms());
            self.watchers.carry_out(fabric, &mut self.reads.waiting);
            return true;
        }
        match read_wire::decode::<Answer>(bytes, wire::FRAME_BYTES_MAX) {
            Ok(answer) if TOKENS.contains(&answer.token) => {
                self.reads.run(fabric, connections);
                self.reads.on_answer(fabric, from, answer, connections.voters);
                true
            }
            _ => false,
        }
    }

    /// Handles the reply to a request, which may be one of its own.
    pub(crate) fn on_completed(
        &mut self,
        fabric: &mut Fabric,
        done: &Completion,
        links: &[EpochLink],
    ) {
        let Some(order) = self.ordered.remove(&done.ticket) else { return };
        let reply = match &done.outcome {
            Outcome::Executed(result) => Reply::decode(result).ok().and_then(Result::ok),
            _ => None,
        };
        let Some(Reply { revision, response }) = reply else {
            if matches!(order.intent, Intent::Barrier) {
                self.to_order.push_back(order);
            }
            return;
        };
        self.inventor.revision = self.inventor.revision.max(revision);
        let has_receipt = fabric.genesis.faults().replicas_may_lie() && done.proof.is_attested();
        let claim_call = |claim, puts| ClaimCall {
            claim,
            puts,
            revision,
            receipt: Receipt::new(&done.proof, links),
        };
        match (order.intent, response) {
            (Intent::Barrier, Response::Barrier { compacted }) => {
                let height = done.proof.block.header.height;
                self.reads.on_barrier(fabric, Tip { height, revision, compacted });
            }
            (Intent::Claim(claim), _) if has_receipt => {
                let puts = revision.0.is_multiple_of(2);
                let again = if puts { claim.enqueue(b"again") } else { claim.inspect(revision) };
                let first = Box::new(claim_call(claim, true));
                let verdict = first.present(&first, self.client, fabric);
                judge(fabric, self.client, |_, _| verdict);
                self.order(&again, Intent::ClaimAgain { first, puts });
            }
            (Intent::ClaimAgain { first, puts }, _) if has_receipt => {
                let again = claim_call(first.claim.clone(), puts);
                // The second call alone is what a bystander has, who repeats the reads or puts the key again.
                for created in [&*first, &again] {
                    let verdict = again.present(created, self.client, fabric);
                    judge(fabric, self.client, |_, _| verdict);
                }
            }
            (_, Response::Lease(LeaseResponse::Granted { lease, .. })) => {
                self.hold(lease, fabric.now)
            }
            _ => {}
        }
    }

    /// Does everything that is due.
    pub(crate) fn run(&mut self, fabric: &mut Fabric, connections: &Connections<'_>) {
        let (now, now_ms) = (fabric.now, fabric.now_ms());
        self.watchers.follow(connections);
        if !fabric.chronicle.is_governed() {
            self.next_at = now + RETRY;
        } else if self.plan.steps > 0 && self.next_at <= now {
            if self.plan.leases && self.stepped_at == 0 {
                // An early lease meets the changes of members, most of which come early too.
                let lease = self.inventor.lease();
                self.order(&Call::Lease(LeaseCall::Grant { lease, ttl_s: TTL_S }), Intent::None);
            }
            self.plan.steps -= 1;
            (self.stepped_at, self.next_at) =
                (now, now + self.inventor.random.below(self.plan.pause));
            self.step();
        }
        while let Some((_, lease)) = self.renewals.first().copied().filter(|(at, _)| *at <= now) {
            self.renewals.pop_first();
            self.order(&Call::Lease(LeaseCall::Renew(vec![lease])), Intent::None);
        }
        self.reads.run(fabric, connections);
        if std::mem::take(&mut self.reads.needs_barrier) {
            self.order(&Call::Barrier, Intent::Barrier);
        }
        if let Some(leader) = self.reads.leader.take() {
            self.watchers.watches.set_leader(leader);
        }
        self.watchers.carry_out(fabric, &mut self.reads.waiting);
        for (purpose, tip) in std::mem::take(&mut self.reads.ended) {
            let Inventor { revision, compacted, .. } = &mut self.inventor;
            (*revision, *compacted) = (tip.revision.max(*revision), tip.compacted.max(*compacted));
            self.watchers.on_barrier(fabric, purpose, tip);
            self.watchers.carry_out(fabric, &mut self.reads.waiting);
        }
        self.watchers.watches.on_tick(now_ms);
        self.watchers.carry_out(fabric, &mut self.reads.waiting);
    }

    fn step(&mut self) {
        let inventor = &mut self.inventor;
        let stream = StreamId(inventor.random.below(2));
        match inventor.random.below(24) {
            0..=3 => self.reads.waiting.push_back(Purpose::List(inventor.query())),
            4..=7 => self.reads.waiting.push_back(Purpose::Watch(stream, inventor.watch())),
            8 => self.reads.waiting.push_back(Purpose::Progress(stream)),
            9 => self.watchers.cancel_one(),
            10 | 11 if self.plan.compacts => {
                let revision = inventor.revision();
                self.order(&Call::Compact(revision), Intent::None);
            }
            12..=16 if self.plan.leases => self.step_on_lease(),
            17 | 18 => {
                let operations = inventor.transaction().encode();
                self.to_order.push_back(Order { operations, intent: Intent::None });
            }
            _ => {
                let call = Call::Op(inventor.op());
                self.order(&call, Intent::None);
            }
        }
    }

    fn step_on_lease(&mut self) {
        let Some(lease) = self.inventor.lease() else { return };
        let call = match self.inventor.random.below(10) {
            0..=3 => LeaseCall::Grant { lease: Some(lease), ttl_s: TTL_S },
            4 => LeaseCall::Grant { lease: None, ttl_s: 0 },
            5 | 6 => LeaseCall::Renew(self.inventor.leases.clone()),
            7 => LeaseCall::Revoke(lease),
            8 => LeaseCall::Inspect { lease, keys: true },
            _ => LeaseCall::List { after: None },
        };
        self.order(&Call::Lease(call), Intent::None);
    }

    /// Claims the lock with a new lease, and plans its renewals.
    fn hold(&mut self, lease: LeaseId, now: u64) {
        self.inventor.leases.push(lease);
        let claim = Claim::new(LOCK.0, lease);
        self.order(&claim.enqueue(b"holder"), Intent::Claim(claim));
        let (random, ttl) = (&mut self.inventor.random, TTL_S * 1_000_000);
        let after = match random.below(8) {
            0 => ttl + random.between(950_000, 1_150_000),
            1 | 2 => ttl / 3,
            _ => return,
        };
        self.renewals.insert((now + after, lease));
    }

    fn order(&mut self, call: &Call, intent: Intent) {
        self.to_order.push_back(Order { operations: call.encode(), intent });
    }
}

/// Gives a client of the genesis a prefix, which covers the keys of its transactions and most of those of its calls.
pub(crate) fn confine(genesis: &mut Genesis, client: u16) {
    let key = keys::client(client).public();
    for entry in genesis.clients.iter_mut().filter(|entry| entry.key == key) {
        entry.prefix = b"k".to_vec();
    }
}

/// Lets the reference judge what a client was told, and reports a property that is broken.
fn judge(
    fabric: &mut Fabric,
    client: u16,
    check: impl FnOnce(&Reference, &Roles) -> Result<(), Broken>,
) {
    let Some(reference) = &fabric.reference else { return };
    if let Err((property, what)) = check(reference, fabric.checks.roles()) {
        fabric.checks.report(property, format!("c{client}: {what}"), fabric.now);
    }
}
