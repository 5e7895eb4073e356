//! The part of a correct client that uses calls, reads at a revision, watches, leases and locks.
//!
//! It takes random steps once the cluster has switched, and the [`Reference`] judges all that it is told. It renews a
//! lease a few times, now and then just when the replicas vote to end it, and then abandons it.

mod invent;
mod probes;
mod reads;
mod tokens;
mod watchers;

use self::invent::Inventor;
use self::probes::Probes;
use self::reads::{Purpose, Reads};
use self::tokens::LOCK;
use self::watchers::Watchers;
use super::Core;
use super::wiretap::Wiretap;
use crate::adversary::splicer::Splices;
use crate::check::Roles;
use crate::check::store::{Broken, Reference};
use crate::fabric::Fabric;
use crate::fabric::claim_call::ClaimCall;
use crate::keys;
use crate::random::Random;
use conclave_client_core::client_core;
use conclave_client_core::client_session::Completion;
use conclave_client_core::watch::{StreamId, WatchAction};
use conclave_protocol::epoch_chain::EpochLink;
use conclave_protocol::frames::page_wire::Tip;
use conclave_protocol::kv::call::{
    Call, LeaseCall, LeaseId, LeaseResponse, Reply, Response, Revision,
};
use conclave_protocol::lock::Claim;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::SignedRequest;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::Receipt;
use std::collections::BTreeSet;

/// The time to live of all leases, seconds. Replicas vote a second after it.
const TTL_S: u64 = 2;

/// The time until a client looks again whether it can go on, microseconds.
const RETRY: u64 = 10_000;

/// Everything that a seed decides about coordination.
#[derive(Clone, Debug)]
pub struct CoordinationPlan {
    /// The steps of each client before the faults end.
    pub steps: u64,
    /// The longest time between two steps, microseconds.
    pub pause: u64,
    /// Whether clients take leases and locks.
    pub leases: bool,
    /// Whether they compact.
    pub compacts: bool,
    /// Until this time every second frame that a client sends about a feed is lost, as at a replica whose queue is
    /// full; microseconds.
    pub lossy_until: u64,
    /// Whether links and disks work, and no attacker disturbs agreement.
    pub is_calm: bool,
    /// The clients' source of random numbers.
    pub random: Random,
}

/// A request that the client's session has to order.
pub(crate) struct CoordinationRequest {
    operations: Vec<u8>,
    intent: Intent,
}

/// The use of a request's reply.
enum Intent {
    None,
    /// It renews a lease, and goes before the others.
    Renewal,
    /// It is the barrier of a read.
    Barrier,
    /// It may prove that this key holds the lock.
    Claim(Claim),
    /// It follows this first call of a claim, but has other reads than a claim, or the claim is another client's.
    FalseClaim(Box<ClaimCall>),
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
    splices: Splices,
    /// When it last took a step and when it takes the next one, microseconds.
    stepped_at: u64,
    next_at: u64,
    pub(super) reads: Reads,
    watchers: Watchers,
    /// Only the first client sends any.
    probes: Option<Probes>,
    /// The requests that the core has not taken yet.
    pub to_order: Vec<CoordinationRequest>,
    /// The renewals to come, by their time in microseconds.
    renewals: BTreeSet<(u64, LeaseId)>,
    /// The changes of members in the last receipt that it has given a fence as a pin.
    changes_pinned: usize,
    /// The revision when nothing but the watchers was left to wait for.
    last: Option<Revision>,
}

impl CoordinationRequest {
    pub(super) fn for_core(&self) -> client_core::RequestToOrder {
        let is_renewal = matches!(self.intent, Intent::Renewal);
        let writes = !matches!(self.intent, Intent::Renewal | Intent::Barrier);
        client_core::RequestToOrder { operations: self.operations.clone(), writes, is_renewal }
    }

    /// Whether its request has at most so many bytes.
    pub(super) fn fits(&self, limit: usize) -> bool {
        SignedRequest::OVERHEAD_BYTES + self.operations.len() <= limit
    }
}

impl Coordinator {
    pub(crate) fn new(client: u16, plan: &mut CoordinationPlan) -> Self {
        let mut random = plan.random.fork();
        Self {
            client,
            reads: Reads::new(client),
            probes: (client == 0).then(Probes::default),
            watchers: Watchers::new(client, plan.lossy_until, random.fork()),
            splices: Splices::new(random.clone().fork()),
            inventor: Inventor::new(random, plan.leases),
            plan: plan.clone(),
            stepped_at: 0,
            next_at: 0,
            to_order: Vec::new(),
            renewals: BTreeSet::new(),
            changes_pinned: 0,
            last: None,
        }
    }

    /// Lets it take `more` further steps.
    pub(crate) fn ask_for(&mut self, more: u64) {
        self.plan.steps += more;
        self.last = None;
    }

    /// The thing that it still waits for, and since when at most; microseconds.
    pub(crate) fn unfinished(
        &mut self,
        reference: &Reference,
        has_orders: bool,
    ) -> Option<(&'static str, u64)> {
        let orders = self.to_order.len() + usize::from(has_orders) + self.renewals.len();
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
    pub(crate) fn due(&self) -> Option<u64> {
        let step = (self.plan.steps > 0).then_some(self.next_at);
        [step, self.renewals.first().map(|(at, _)| *at), self.reads.due()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Makes a request again whose outcome is unknown.
    pub(super) fn repeat(&mut self, order: CoordinationRequest) {
        self.to_order.push(order);
    }

    /// Goes on in a new process. It repeats the requests without a reply, and resumes each watch where it was.
    pub(super) fn on_new_process(&mut self, unanswered: impl Iterator<Item = CoordinationRequest>) {
        self.to_order.extend(unanswered);
        self.to_order.retain(|order| !matches!(order.intent, Intent::Barrier));
        self.reads.on_new_process();
        self.reads.waiting.extend(self.watchers.take_all());
    }

    /// Carries out an action of the core's watches.
    pub(super) fn on_watch(&mut self, fabric: &mut Fabric, core: &mut Core, action: WatchAction) {
        self.reads.waiting.extend(self.watchers.carry_out(fabric, core.watches(), action));
    }

    /// Handles the reply to one of its requests.
    pub(super) fn on_completed(
        &mut self,
        fabric: &mut Fabric,
        order: CoordinationRequest,
        done: &Completion,
        links: &[EpochLink],
    ) {
        let reply = match &done.outcome {
            Outcome::Executed(result) => Reply::decode(result).ok().and_then(Result::ok),
            _ => None,
        };
        let Some(Reply { revision, response }) = reply else {
            if matches!(order.intent, Intent::Barrier) {
                self.to_order.push(order);
            }
            return;
        };
        self.inventor.revision = self.inventor.revision.max(revision);
        let has_receipt = fabric.genesis.faults().replicas_may_lie() && done.proof.is_attested();
        if has_receipt && links.len() > self.changes_pinned {
            self.changes_pinned = links.len();
            let verdict = tokens::present_after(&Receipt::new(&done.proof, links), fabric);
            judge(fabric, self.client, |_, _| verdict);
            if let Some(first) = tokens::holder(fabric).filter(|it| it.client == self.client) {
                self.order(
                    &first.claim.inspect(first.revision),
                    Intent::ClaimAgain { first, puts: false },
                );
            }
        }
        let client = self.client;
        let claim_call = |claim, puts| ClaimCall {
            client,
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
                for call in first.with_other_reads(&mut self.splices) {
                    self.order(&call, Intent::FalseClaim(first.clone()));
                }
                // Anybody can take the receipt of the holder's first call from the ledger.
                if let Some(holder) = tokens::holder(fabric).filter(|it| it.client != client) {
                    self.order(&holder.claim.inspect(holder.revision), Intent::FalseClaim(holder));
                }
                fabric.claims.push((*first.clone(), first.receipt.clone()));
                self.order(&again, Intent::ClaimAgain { first, puts });
            }
            (Intent::FalseClaim(first), _) if has_receipt => {
                let verdict = claim_call(first.claim.clone(), false).present_false(
                    &first,
                    self.client,
                    fabric,
                );
                judge(fabric, self.client, |_, _| verdict);
            }
            (Intent::ClaimAgain { first, puts }, _) if has_receipt => {
                let again = claim_call(first.claim.clone(), puts);
                // The second call alone is what a bystander has, who repeats the reads or puts the key again.
                for created in [&*first, &again] {
                    let verdict = again.present(created, self.client, fabric);
                    judge(fabric, self.client, |_, _| verdict);
                }
                fabric.claims.push((*first, again.receipt));
            }
            (_, Response::Lease(LeaseResponse::Granted { lease, .. })) => {
                self.hold(lease, fabric.now)
            }
            _ => {}
        }
    }

    /// Does everything that is due.
    pub(super) fn run(&mut self, fabric: &mut Fabric, core: &mut Core, wiretap: &mut Wiretap) {
        let now = fabric.now;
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
            self.step(core);
        }
        while let Some((_, lease)) = self.renewals.first().copied().filter(|(at, _)| *at <= now) {
            self.renewals.pop_first();
            self.order(&Call::Lease(LeaseCall::Renew(vec![lease])), Intent::Renewal);
        }
        for (purpose, tip) in std::mem::take(&mut self.reads.ended) {
            let Inventor { revision, compacted, .. } = &mut self.inventor;
            (*revision, *compacted) = (tip.revision.max(*revision), tip.compacted.max(*compacted));
            self.watchers.on_barrier(fabric, core.watches(), purpose, tip);
            // The updates for the earlier watches must not reach the next one that is added.
            while let Some(action) = core.watches().poll() {
                self.on_watch(fabric, core, action);
            }
        }
        self.reads.run(fabric, core, wiretap);
        self.probes.iter_mut().for_each(|probes| probes.run(fabric, core, wiretap));
        if std::mem::take(&mut self.reads.needs_barrier) {
            self.order(&Call::Barrier, Intent::Barrier);
        }
    }

    fn step(&mut self, core: &mut Core) {
        let inventor = &mut self.inventor;
        let stream = StreamId(inventor.random.below(2));
        match inventor.random.below(24) {
            0..=3 => self.reads.waiting.push_back(Purpose::List(inventor.query())),
            4..=7 => self.reads.waiting.push_back(Purpose::Watch(stream, inventor.watch())),
            8 => self.reads.waiting.push_back(Purpose::Progress(stream)),
            9 => self.watchers.cancel_one(core.watches()),
            10 | 11 if self.plan.compacts => {
                let revision = inventor.revision();
                self.order(&Call::Compact(revision), Intent::None);
            }
            12..=16 if self.plan.leases => self.step_on_lease(),
            17 | 18 => {
                let operations = inventor.transaction().encode();
                self.to_order.push(CoordinationRequest { operations, intent: Intent::None });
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
        // A second put in the same block has the stamp of the key's creation.
        for _ in 0..self.inventor.random.between(1, 2) {
            self.order(&claim.enqueue(b"holder"), Intent::Claim(claim.clone()));
        }
        let (random, ttl) = (&mut self.inventor.random, TTL_S * 1_000_000);
        let after = match random.below(8) {
            0 => ttl + random.between(950_000, 1_150_000),
            1 | 2 => ttl / 3,
            _ => return,
        };
        self.renewals.insert((now + after, lease));
    }

    fn order(&mut self, call: &Call, intent: Intent) {
        self.to_order.push(CoordinationRequest { operations: call.encode(), intent });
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
