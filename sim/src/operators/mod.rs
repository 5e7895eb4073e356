//! The people who govern a cluster: owners that propose and approve, and admins that add and revoke clients.
//!
//! A [`Wish`] becomes an `Errand`, a list of steps of which each waits for the one before it. Operators keep at most f
//! faulty replicas among the voters of every epoch. Beyond that they try what they like and accept any denial:
//! [`crate::check`] judges what was not denied.

mod abandoning;
mod abuse;
mod applications;
mod errand;
pub(crate) mod sealer;
mod senders;
mod wishes;

use self::errand::{Errand, ErrandProgress};
use self::senders::Senders;
use crate::application::Agenda;
use crate::engine::Simulated;
use crate::fabric::Fabric;
use crate::fabric::chronicle::Chronicle;
use crate::keys;
use crate::node::Node;
use crate::plan::members::MemberPlan;
use crate::random::Random;
use crate::wish::{Whom, Wish};
use conclave_crypto::keys::SecretKey;
use conclave_protocol::quorum::Faults;
use conclave_protocol::roster::LearnerStage;
use conclave_protocol::types::ReplicaId;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The cluster that operators see and act on.
pub(crate) struct Scene<'a, E: Simulated> {
    pub nodes: &'a mut [Node<E>],
    pub fabric: &'a mut Fabric,
    /// The primary or leader, if one is known.
    pub leader: Option<u16>,
}

impl<E: Simulated> Scene<'_, E> {
    fn chronicle(&self) -> &Chronicle {
        &self.fabric.chronicle
    }

    fn faults(&self) -> Faults {
        self.fabric.genesis.faults()
    }

    /// The faulty replicas that are members or may become ones.
    fn faulty(&self) -> impl Iterator<Item = &Node<E>> {
        self.nodes.iter().filter(|node| node.is_faulty() && !self.chronicle().is_former(node.id))
    }
}

/// The owners and admins of all organizations.
pub(crate) struct Operators {
    wishes: VecDeque<(u64, Wish)>,
    agenda: Agenda,
    together: usize,
    errands: Vec<Errand>,
    /// The replicas that were not offered to the cluster yet, each with the attacks that it would play.
    spares: VecDeque<(u16, Vec<&'static str>)>,
    /// The voters whose replacement was tried after they lost their journals.
    written_off: BTreeSet<u16>,
    senders: Senders,
    /// Whether they are about to begin sealing, which the world does for them.
    pub(crate) want_seals: bool,
    /// The number of keys that were made for clients, later owners and rotations.
    keys_made: u16,
    random: Random,
}

impl Operators {
    /// The operators of a plan whose genesis has `n` replicas.
    pub(crate) fn new(plan: &mut MemberPlan, n: u16) -> Self {
        let mut senders = Senders::default();
        (0..n + plan.spares.len() as u16).for_each(|id| senders.enroll(keys::owner(id)));
        Self {
            wishes: plan.wishes.iter().copied().collect(),
            agenda: plan.agenda.clone(),
            together: plan.together,
            errands: Vec::new(),
            spares: (n..).zip(plan.spares.clone()).collect(),
            written_off: BTreeSet::new(),
            senders,
            want_seals: false,
            keys_made: 0,
            random: plan.random.fork(),
        }
    }

    /// Adds a wish, which is pursued as soon as the cluster has switched.
    pub(crate) fn wish(&mut self, wish: Wish) {
        self.wishes.push_back((0, wish));
    }

    /// Does everything that is due.
    pub(crate) fn act<E: Simulated>(&mut self, scene: &mut Scene<'_, E>) {
        if !scene.chronicle().is_governed() {
            return;
        }
        if let Some(wish) = self.repair(scene).or_else(|| self.due(scene.fabric.now)) {
            let now = scene.fabric.now;
            let errand = self.errand(wish, scene);
            let does = if errand.is_some() { "try" } else { "drop" };
            scene.fabric.trace.line(now, format_args!("the operators {does} {wish:?}"));
            self.errands.extend(errand);
        }
        self.follow_agenda(scene);
        let (senders, random) = (&mut self.senders, &mut self.random);
        self.errands
            .retain_mut(|errand| errand.advance(senders, random, scene) != ErrandProgress::Over);
        self.senders.send(scene.fabric, &mut self.random);
    }

    /// Whether nothing is left to try or to wait for.
    pub(crate) fn are_content(&self) -> bool {
        !self.want_seals
            && self.wishes.is_empty()
            && self.agenda.0.is_empty()
            && self.errands.is_empty()
    }

    /// Everything that they wait for.
    pub(crate) fn wait_for(&self) -> Vec<String> {
        let wishes = self.wishes.iter().map(|(_, wish)| format!("their turn to try {wish:?}"));
        let agenda = self.agenda.0.front().map(|_| "their turn to govern the application".into());
        self.errands.iter().map(Errand::to_string).chain(wishes).chain(agenda).collect()
    }

    /// The step that has waited longest, and since when, in microseconds.
    pub(crate) fn longest_wait(&self) -> Option<(u64, String)> {
        let oldest = self.errands.iter().min_by_key(|errand| errand.since)?;
        Some((oldest.since, oldest.to_string()))
    }

    /// The fewest voters that the errands may leave.
    pub(crate) fn fewest_voters(&self, chronicle: &Chronicle) -> usize {
        let leaving: BTreeSet<u16> = self.errands.iter().filter_map(|it| it.shrinks_by).collect();
        chronicle.voters().iter().filter(|voter| !leaving.contains(&voter.id.0)).count().max(1)
    }

    fn due(&mut self, now: u64) -> Option<Wish> {
        let (at, _) = self.wishes.front()?;
        if *at > now || self.errands.len() >= self.together {
            return None;
        }
        self.wishes.pop_front().map(|(_, wish)| wish)
    }

    /// The wish that gets rid of a replica which lost its journal and cannot rejoin: a learner, or a voter of Raft.
    fn repair<E: Simulated>(&mut self, scene: &Scene<'_, E>) -> Option<Wish> {
        let chronicle = scene.chronicle();
        let lost = scene.nodes.iter().filter(|node| node.lost.is_some() && node.traitor.is_none());
        let mut lost = lost.filter(|node| self.errands.iter().all(|it| it.leaver != Some(node.id)));
        lost.find_map(|node| {
            let whom = Whom::Replica(node.id);
            if let Some(learner) = chronicle.roster.learner(ReplicaId(node.id)) {
                // With PBFT a ready learner is promoted without its help, and then rejoins.
                let rejoins = learner.stage == LearnerStage::Ready && !node.is_gone();
                return (!rejoins).then_some(Wish::Remove(whom));
            }
            let is_new =
                node.is_gone() && chronicle.is_voter(node.id) && self.written_off.insert(node.id);
            // A dead voter of three keeps the others from getting new keys, so it has to go even without a successor.
            let has_spare = !self.spares.is_empty();
            is_new.then_some(if has_spare { Wish::Replace(whom) } else { Wish::Remove(whom) })
        })
    }

    /// Makes a key that the cluster has never seen.
    fn new_key(&mut self) -> Arc<SecretKey> {
        self.keys_made += 1;
        let key = keys::later(self.keys_made);
        self.senders.enroll(Arc::clone(&key));
        key
    }
}
