//! The model of replicas and limits: the decisions that have passed, and the changes that may follow from them.

use super::{DAY_MS, require};
use crate::check::Roles;
use conclave_crypto::PublicKey;
use conclave_protocol::governance::Seating;
use conclave_protocol::join::Join;
use conclave_protocol::limits::LIMIT_KEYS;
use conclave_protocol::membership::{Genesis, Limits, Member};
use conclave_protocol::message::Configure;
use conclave_protocol::types::ReplicaId;
use std::collections::{BTreeMap, BTreeSet};

/// The fewest voters that tolerate a liar.
const BYZANTINE_VOTERS_MIN: usize = 4;

/// The replicas, and the decisions about them that have not taken effect.
#[derive(Default)]
pub(super) struct Replicas {
    /// Voters, learners and observers.
    present: BTreeMap<ReplicaId, Member>,
    used_ids: BTreeSet<ReplicaId>,
    used_keys: BTreeSet<PublicKey>,
    /// The place of each learner, and whether its proposal said that it concentrates the votes.
    learners: BTreeMap<ReplicaId, (Seating, bool)>,
    /// When each learner is removed, unless it reports that it is ready.
    deadlines_ms: BTreeMap<ReplicaId, u64>,
    /// The voters that may be removed, and whether the proposal said that this concentrates the votes.
    removals: BTreeMap<ReplicaId, bool>,
    /// The removals that no later change can have made void.
    due_removals: BTreeSet<ReplicaId>,
    /// The next entries of voters.
    updates: BTreeMap<ReplicaId, Member>,
    /// When each replica was last given a key.
    rotated_ms: BTreeMap<ReplicaId, u64>,
    /// The replicas whose new keys have taken effect since somebody last asked.
    rotated: Vec<ReplicaId>,
    limits: Vec<(String, u64)>,
}

impl Replicas {
    pub(super) fn of(genesis: &Genesis) -> Self {
        let members = &genesis.membership.members;
        Self {
            present: members.iter().map(|member| (member.id, member.clone())).collect(),
            used_ids: members.iter().map(|member| member.id).collect(),
            used_keys: members.iter().map(|member| member.key).collect(),
            ..Self::default()
        }
    }

    pub(super) fn get(&self, id: ReplicaId) -> Option<&Member> {
        self.present.get(&id)
    }

    pub(super) fn with_key(&self, key: &PublicKey) -> Option<ReplicaId> {
        self.present.values().find(|member| member.key == *key).map(|member| member.id)
    }

    pub(super) fn is_voter(&self, id: ReplicaId) -> bool {
        self.present.contains_key(&id) && !self.learners.contains_key(&id)
    }

    /// The learners and observers.
    pub(super) fn learners(&self) -> impl Iterator<Item = &Member> {
        self.learners.keys().filter_map(|id| self.get(*id))
    }

    pub(super) fn are_run_by(&self, organization: &str) -> bool {
        self.present.values().any(|it| it.organization == organization)
    }

    /// Whether this key is or was a replica's, or is about to be.
    pub(super) fn have_used(&self, key: &PublicKey) -> bool {
        self.used_keys.contains(key) || self.updates.values().any(|it| it.key == *key)
    }

    pub(super) fn check_organization(&self, id: ReplicaId, join: &Join) -> Result<(), String> {
        let is_own = self.get(id).is_some_and(|it| it.organization == join.organization);
        require(is_own, "a replica gets a key or an owner of another organization")
    }

    pub(super) fn take_rotated(&mut self) -> Vec<ReplicaId> {
        std::mem::take(&mut self.rotated)
    }

    pub(super) fn pass_time(&mut self, now_ms: u64) {
        while let Some((id, _)) = self.deadlines_ms.iter().find(|(_, it)| **it <= now_ms) {
            self.forget(*id);
        }
    }

    pub(super) fn admit(
        &mut self,
        join: &Join,
        (seating, concentrates): (Seating, bool),
        now_ms: u64,
    ) -> Result<(), String> {
        let member = join.member().ok_or("a replica without an id is admitted")?;
        require(self.used_ids.insert(member.id), "a replica is admitted with an id that was used")?;
        self.learners.insert(member.id, (seating, concentrates));
        if seating != Seating::Observer {
            self.deadlines_ms.insert(member.id, now_ms + 7 * DAY_MS);
        }
        self.set(member);
        Ok(())
    }

    /// Notes a learner's report that it is ready, which lets it replace its leaver.
    pub(super) fn ready(&mut self, id: ReplicaId) {
        self.deadlines_ms.remove(&id);
        if let Some((Seating::Replacing(leaver), concentrates)) = self.learners.get(&id) {
            *self.removals.entry(*leaver).or_default() |= concentrates;
        }
    }

    pub(super) fn remove(&mut self, id: ReplicaId, concentrates: bool, roles: &Roles) {
        if roles.epochs.newest().key(id).is_some() {
            *self.removals.entry(id).or_default() |= concentrates;
            self.due_removals.insert(id);
        } else {
            self.forget(id);
        }
    }

    pub(super) fn change(
        &mut self,
        id: ReplicaId,
        key: Option<PublicKey>,
        (address, client_address): (Option<String>, Option<String>),
        now_ms: u64,
    ) -> Result<(), String> {
        let present = self.present.get(&id).ok_or("a replica that has left is changed")?.clone();
        let last_ms = key.and_then(|_| self.rotated_ms.insert(id, now_ms));
        require(
            last_ms.is_none_or(|it| it + DAY_MS <= now_ms),
            "a replica gets two keys on one day",
        )?;
        let next = Member {
            key: key.unwrap_or(present.key),
            address: address.unwrap_or(present.address),
            client_address: client_address.unwrap_or(present.client_address),
            ..present
        };
        if self.is_voter(id) {
            self.updates.insert(id, next);
        } else {
            self.set(next);
        }
        Ok(())
    }

    pub(super) fn set_limit(&mut self, name: String, value: u64) {
        self.limits.push((name, value));
    }

    /// Judges a change that took effect; `roles` still has the epoch that it ended.
    pub(super) fn configure(&mut self, next: &Configure, roles: &Roles) -> Result<(), String> {
        self.change_limits(roles.epochs.limits(), &next.limits)?;
        let (before, after) = (roles.epochs.newest().members(), &next.members[..]);
        let lacks = |members: &[Member], id| members.iter().all(|member| member.id != id);
        let (mut added, mut removed, mut concentrates) = (0, 0, false);
        for member in after.iter().filter(|member| !before.contains(member)) {
            if lacks(before, member.id) {
                added += 1;
                concentrates |= self.promote(member)?;
            } else if self.updates.remove(&member.id).as_ref() != Some(member) {
                return Err(format!(
                    "r{} changes in a way that its owner did not ask for",
                    member.id
                ));
            }
            self.set(member.clone());
        }
        for id in before.iter().map(|member| member.id).filter(|id| lacks(after, *id)) {
            removed += 1;
            concentrates |= self.removals.remove(&id).ok_or(format!("r{id} is removed unasked"))?;
            self.forget(id);
        }
        let may_lie = roles.genesis.faults().replicas_may_lie();
        let least = if may_lie { BYZANTINE_VOTERS_MIN } else { 1 };
        if after.len() < least {
            return Err(format!("only {} voters are left", after.len()));
        }
        if added > 1 || removed > 1 || !may_lie && added + removed > 1 {
            return Err(format!("{added} voters come and {removed} go in one step"));
        }
        if let Some(member) = newly_exceeding_f(before, after).filter(|_| may_lie && !concentrates)
        {
            return Err(format!("{} gets more than f voters unsaid", member.organization));
        }
        while let Some(id) = self.learner_that_concentrates_unsaid(after).filter(|_| may_lie) {
            self.forget(id);
        }
        let organizations: BTreeSet<_> = after.iter().map(|it| &it.organization).collect();
        if after.len() == least || organizations.len() < after.len() {
            self.due_removals.clear();
        }
        Ok(())
    }

    /// Checks at the end of a run that the passed removals and the owners' changes have taken effect.
    pub(super) fn have_changed(&self, roles: &Roles) -> Result<(), String> {
        let voters = roles.epochs.newest();
        let mut due = self.due_removals.iter().chain(self.updates.keys());
        match due.find(|id| voters.key(**id).is_some()) {
            Some(id) => Err(format!("a decided change of r{id} never takes effect")),
            None => Ok(()),
        }
    }

    fn set(&mut self, member: Member) {
        if self.used_keys.insert(member.key) {
            self.rotated.push(member.id);
        }
        self.present.insert(member.id, member);
    }

    fn forget(&mut self, id: ReplicaId) {
        self.present.remove(&id);
        self.learners.remove(&id);
        self.deadlines_ms.remove(&id);
        self.updates.remove(&id);
        self.due_removals.remove(&id);
    }

    /// A learner that could no longer join these voters on the terms of its proposal.
    fn learner_that_concentrates_unsaid(&self, voters: &[Member]) -> Option<ReplicaId> {
        let found = self.learners().find(|learner| {
            let (seating, is_said) = self.learners[&learner.id];
            let staying = voters.iter().filter(|it| seating != Seating::Replacing(it.id));
            let next = Vec::from_iter(staying.chain([*learner]).cloned());
            seating != Seating::Observer && !is_said && newly_exceeding_f(voters, &next).is_some()
        });
        found.map(|it| it.id)
    }

    /// Makes a learner a voter, and returns whether its proposal said that this concentrates the votes.
    fn promote(&mut self, member: &Member) -> Result<bool, String> {
        let id = member.id;
        match self.learners.remove(&id) {
            Some((Seating::Observer, _)) | None => Err(format!("r{id} gets a vote unasked")),
            Some(_) if self.present.get(&id) != Some(member) => {
                Err(format!("r{id} gets a vote with another key or address than it has"))
            }
            Some(_) if self.deadlines_ms.contains_key(&id) => {
                Err(format!("r{id} gets a vote before it is ready"))
            }
            Some((_, concentrates)) => Ok(concentrates),
        }
    }

    fn change_limits(&mut self, before: &Limits, after: &Limits) -> Result<(), String> {
        for limit in &LIMIT_KEYS {
            let (name, old, new) = (limit.key, (limit.get)(before), (limit.get)(after));
            if old == new {
                continue;
            }
            let passed = self.limits.iter().position(|it| (it.0.as_str(), it.1) == (name, new));
            self.limits.remove(passed.ok_or(format!("{name} becomes {new} unasked"))?);
            if name == "view_change_timeout_ms" && 2 * new < old {
                return Err(format!("{name} falls from {old} to {new}"));
            }
        }
        Ok(())
    }
}

fn newly_exceeding_f<'a>(before: &[Member], after: &'a [Member]) -> Option<&'a Member> {
    after.iter().find(|it| exceeds_f(it, after) && !exceeds_f(it, before))
}

/// Whether this member's organization has more of these voters than may lie.
fn exceeds_f(member: &Member, voters: &[Member]) -> bool {
    let own = voters.iter().filter(|voter| voter.organization == member.organization);
    own.count() > (voters.len() - 1) / 3
}
