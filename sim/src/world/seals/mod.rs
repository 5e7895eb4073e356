//! A run in which a prefix is sealed. After each change new processes connect, while a replica lags or the power fails.
//!
//! The first client's connections serve as the owner's too. [`crate::check::seals`] judges the blocks, and `homes` the keyrings.

mod homes;
mod votes;

pub(crate) use votes::VOTE_NOT_MISSED;

use super::World;
use crate::check::seals::{self, NAME};
use crate::engine::Simulated;
use crate::fault::Fault;
use crate::operators::sealer::{Attempt, PREFIX, Sealer, TAKEN};
use crate::random::Random;
use conclave_crypto::envelope::Opening;
use conclave_crypto::reached;
use conclave_protocol::kv::Transaction;
use conclave_protocol::kv::call::{Call, LeaseId, Op, Put, PutLease, Txn};
use conclave_protocol::version::ClusterVersion;
use std::collections::BTreeSet;

/// The property that a process which starts after a change has succeeded never relies on an earlier list.
pub(crate) const NOT_MISSED: &str = "no client misses a seal";

/// The attempts that may follow the first. Whether one has to be denied depends on those before it.
const ATTEMPTS: [Attempt; 9] = [
    Attempt::Add(1),
    Attempt::Add(2),
    Attempt::Add(3),
    Attempt::Remove,
    Attempt::Stranger,
    Attempt::TakeOver,
    Attempt::Elsewhere("sealed/more/"),
    Attempt::Elsewhere(TAKEN),
    // Clients that coordinate write there.
    Attempt::Elsewhere("w/"),
];

/// The state of such a run.
pub(super) struct Sealing {
    sealer: Sealer,
    /// The attempts to come. The last one waits until the faults have ended.
    attempts: u64,
    /// When the present step began, microseconds.
    since: u64,
    is_waiting: bool,
    /// For each list after the empty one, when a quorum had announced it to the owner. Microseconds.
    succeeded: Vec<u64>,
    /// When a quorum had announced each change of the versions and expulsions, in microseconds, and its order.
    votes: Vec<(u64, u64)>,
    /// The generations that the homes have been tried with.
    tried: usize,
    has_healed: bool,
    random: Random,
}

impl Sealing {
    /// The time in microseconds at which the owner began to wait, and the step that it awaits.
    pub(super) fn wait(&self) -> Option<(u64, String)> {
        (self.is_waiting || self.attempts > 0)
            .then(|| (self.since, "a change of the seals to be announced".to_owned()))
    }
}

impl<E: Simulated> World<E> {
    /// Lets the owner take its next step.
    pub(super) fn seal(&mut self) {
        self.begin_sealing();
        let Some(mut sealing) = self.sealing.take() else { return };
        if self.healed_at.is_some() && !std::mem::replace(&mut sealing.has_healed, true) {
            // Simulated links lose frames, where QUIC would have ended the connection.
            self.clients[0].reconnect(&mut self.fabric, &mut self.history);
        }
        let operators = &self.changing.as_ref().expect("sealing is a wish").operators;
        let is_announced = sealing.succeeded.len() + 1 == self.fabric.chronicle.seal_lists.len();
        if sealing.sealer.is_idle(operators) && is_announced {
            self.use_seal(&mut sealing);
            self.attempt(&mut sealing);
        }
        self.sealing = Some(sealing);
    }

    /// Judges the announcements that a client has now, and lets the owner's change succeed by them.
    pub(super) fn watch_announcements(&mut self, index: usize) {
        self.watch_votes(index);
        let Some(sealing) = &mut self.sealing else { return };
        let (client, lists, now) =
            (&self.clients[index], &self.fabric.chronicle.seal_lists, self.fabric.now);
        let announced = client.announced_seals();
        let earlier = &lists[..sealing.succeeded.partition_point(|at| *at <= client.began_at)];
        let missed = earlier
            .iter()
            .find(|it| announced.confirm((it.changed, it.digest())))
            .map(|it| it.changed);
        let next = lists.get(sealing.succeeded.len() + 1);
        let succeeds = index == 0 && next.is_some_and(|it| announced.include(it.changed));
        if let Some(changed) = missed.filter(|_| self.remember_announcements()) {
            self.report(NOT_MISSED, format!("c{index} relies on the seals of block {changed}"));
        }
        if succeeds {
            self.fabric.trace.line(now, format_args!("a change of the seals succeeds"));
            self.on_success();
        }
    }

    /// Whether all replicas but as many as may lie keep to what they have announced. One that lost its ledger does not.
    fn remember_announcements(&self) -> bool {
        let (roles, faults) = (self.fabric.checks.roles(), self.fabric.genesis.faults());
        let liars = self.nodes.iter().filter(|it| it.traitor.is_some()).map(|it| it.id);
        let unreliable = BTreeSet::from_iter(liars.chain(roles.forgetful.iter().copied()));
        unreliable.len() < faults.of(self.fabric.chronicle.fewest_voters).f_plus_one()
    }

    fn begin_sealing(&mut self) {
        let Some(changing) = self.changing.as_mut().filter(|it| it.operators.want_seals) else {
            return;
        };
        if !self.fabric.chronicle.roster.configuration.has(ClusterVersion::FOURTH) {
            return;
        }
        let sealer = Sealer::new(&self.fabric);
        // The owners of a new cluster are named one after the other.
        if sealer.as_ref().is_none_or(|it| it.partner.is_none()) && self.healed_at.is_none() {
            return;
        }
        changing.operators.want_seals = false;
        let Some(sealer) = sealer.filter(|_| self.sealing.is_none()) else { return };
        let mut random = changing.random.fork();
        let attempts = random.between(3, 6);
        let (since, succeeded) = (self.fabric.now, Vec::new());
        self.sealing = Some(Sealing {
            sealer,
            attempts,
            since,
            is_waiting: false,
            succeeded,
            votes: Vec::new(),
            tried: 0,
            has_healed: false,
            random,
        });
        self.clients.iter_mut().for_each(|it| it.reconnect(&mut self.fabric, &mut self.history));
        self.clients[0].write(
            &mut self.fabric,
            &mut self.history,
            Transaction::put(format!("{TAKEN}k"), "plain").encode(),
        );
    }

    /// Sends the next attempt. Meanwhile a replica may hear nothing from the others, and still serve clients.
    fn attempt(&mut self, sealing: &mut Sealing) {
        let is_disturbed = self.is_disturbed(&mut sealing.random);
        let is_due = sealing.attempts > u64::from(self.healed_at.is_none());
        let next = is_due.then(|| self.choose_attempt(sealing));
        sealing.attempts -= u64::from(is_due);
        (sealing.since, sealing.is_waiting) = (self.fabric.now, next.is_some());
        let (Some(attempt), Some(changing)) = (next, &mut self.changing) else { return };
        self.fabric.trace.line(self.fabric.now, format_args!("the owner tries {attempt:?}"));
        sealing.sealer.send(attempt, &mut changing.operators, &mut sealing.random);
        if is_disturbed {
            let (to, length) = (
                sealing.random.index(self.fabric.n.into()),
                sealing.random.between(50, 300) * 1000,
            );
            let cuts = (0..self.fabric.n.into()).map(|from| (0, Fault::Cut { from, to }));
            self.strike_later(cuts.chain([(length, Fault::Mend)]));
        }
    }

    fn choose_attempt(&self, sealing: &mut Sealing) -> Attempt {
        let random = &mut sealing.random;
        let model = self.fabric.application.as_ref().map(|it| &it.model);
        if sealing.sealer.generations.is_empty() {
            Attempt::Add(random.between(1, 2) as u32)
        } else if let Some(model) = model.filter(|it| it.is_closed() && random.chance(500)) {
            // Neither has keys, so only the application stands in the way.
            Attempt::Elsewhere(
                seals::OF_APPLICATION[random.index(1 + usize::from(model.has_events()))],
            )
        } else {
            *random.pick(&ATTEMPTS)
        }
    }

    /// Starts new processes at once, as a script does after the owner's command.
    fn on_success(&mut self) {
        let Some(mut sealing) = self.sealing.take() else { return };
        reached!("a quorum announces a change of the seals");
        sealing.succeeded.push(self.fabric.now);
        if self.is_disturbed(&mut sealing.random) && sealing.random.chance(400) {
            self.strike(Fault::Blackout { down: 1_000 });
        }
        self.sealing = Some(sealing);
        self.clients.iter_mut().for_each(|it| it.restart(&mut self.fabric, &mut self.history));
    }

    fn is_disturbed(&self, random: &mut Random) -> bool {
        self.healed_at.is_none()
            && self.changing.as_ref().is_some_and(|it| random.chance(it.disturbed))
    }

    /// Tries the homes with a new generation, and writes under it as a new client and as an old one.
    fn use_seal(&mut self, sealing: &mut Sealing) {
        let count = sealing.sealer.generations.len();
        if std::mem::replace(&mut sealing.tried, count) == count {
            return;
        }
        match homes::try_all(&sealing.sealer, &self.fabric, &mut sealing.random) {
            Err(what) => self.report(NAME, what),
            Ok(secret) => {
                let key = format!("{PREFIX}k");
                let envelope = secret.seal(key.as_bytes(), &Opening::new([4; 32], Vec::new()));
                for operations in [
                    seals::with_two_branches(key.as_bytes(), &secret).encode(),
                    Transaction::put(key.clone(), "plain").encode(),
                    Call::Op(any_put(&key, &envelope, &mut sealing.random)).encode(),
                ] {
                    self.clients[0].write(&mut self.fabric, &mut self.history, operations);
                }
            }
        }
    }
}

/// A put of an envelope or a plain value, perhaps with a lease, or within transactions.
fn any_put(key: &str, envelope: &[u8], random: &mut Random) -> Op {
    let value = random.pick(&[Some(envelope), Some(b"plain"), None]).map(<[u8]>::to_vec);
    let lease = *random.pick(&[PutLease::None, PutLease::Keep, PutLease::Attach(LeaseId(1))]);
    let mut op = Put { key: key.into(), value, lease, previous: random.chance(500) }.into();
    while random.chance(400) {
        let mut branches = [vec![op], Vec::new()];
        random.shuffle(&mut branches);
        let [then, otherwise] = branches;
        op = Txn { compares: Vec::new(), then, otherwise }.into();
    }
    op
}
