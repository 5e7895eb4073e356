//! The life of a replica: admission as a learner, promotion, new keys and addresses, and removal.

use super::governed::{Update, check_join, check_plain_join, check_text};
use super::reconfiguration::StepRules;
use conclave_crypto::keys::PublicKey;
use conclave_crypto::signature::Signed;
use conclave_crypto::{mistake, reached};
use conclave_protocol::governance::{
    Admitted, ConfigStep, DAY_MS, Denial, LEARNER_LIFE_MS, LEARNERS_MAX, PendingChange, Reply,
    Seating,
};
use conclave_protocol::join::Join;
use conclave_protocol::membership::Member;
use conclave_protocol::types::{ClientId, ReplicaId, Timestamp};

impl Update<'_> {
    pub(super) fn check_admission(
        &self,
        join: &Join,
        seating: Seating,
        concentrates: bool,
    ) -> Result<(), Denial> {
        let member = join.member().ok_or(Denial::JoinKind)?;
        self.check_new_key(&member.key)?;
        let was_taken =
            self.state.former_ids.contains(&member.id) && !mistake!("former-replica-returns");
        if was_taken || self.replica(member.id).is_ok() {
            return Err(Denial::IdTaken(member.id));
        }
        self.check_name(&member.organization)?;
        if self.state.learners.len() >= LEARNERS_MAX {
            return Err(Denial::Full);
        }
        if let Seating::Replacing(leaver) = seating
            && (self.is_replaced(leaver) || self.is_removed(leaver))
        {
            return Err(Denial::InProgress(leaver));
        }
        self.check_learner(&Admitted { member, seating, concentrates, expires: None })
    }

    pub(super) fn admit(&mut self, join: &Join, seating: Seating, concentrates: bool) {
        let Some(member) = join.member() else { return };
        reached!("a replica is admitted");
        self.admit_organization(&member.organization);
        let expires = (seating != Seating::Observer).then(|| self.now.plus(LEARNER_LIFE_MS));
        self.state.learners.insert(member.id, Admitted { member, seating, concentrates, expires });
        if mistake!("promoted-before-ready") {
            let _ = join.seat.as_ref().map(|seat| self.ready(seat.id));
        }
    }

    pub(super) fn ready(&mut self, replica: ReplicaId) -> Result<Reply, Denial> {
        let learner = self.state.learners.get_mut(&replica).ok_or(Denial::NoChange)?;
        learner.expires.take().ok_or(Denial::NoChange)?;
        reached!("a learner is ready");
        self.enqueue(ConfigStep::Promote(replica));
        Ok(Reply::Done)
    }

    pub(super) fn check_removal(
        &self,
        replica: ReplicaId,
        concentrates: bool,
    ) -> Result<(), Denial> {
        self.replica(replica)?;
        if !self.is_voter(replica) {
            return Ok(());
        }
        if self.is_removed(replica) {
            return Err(Denial::InProgress(replica));
        }
        self.check_step(&ConfigStep::Remove { replica, concentrates })
    }

    pub(super) fn remove(&mut self, replica: ReplicaId, concentrates: bool) {
        if self.is_voter(replica) {
            self.enqueue(ConfigStep::Remove { replica, concentrates });
        } else {
            self.remove_learner(replica);
        }
    }

    pub(super) fn change_replica(
        &mut self,
        sender: ClientId,
        replica: ReplicaId,
        key: Option<&Signed<Join>>,
        (address, client_address): (Option<String>, Option<String>),
    ) -> Result<Reply, Denial> {
        self.check_owns(sender, replica)?;
        let present = self.replica(replica)?.clone();
        let mut next = present.clone();
        if let Some(join) = key {
            check_join(join)?;
            check_plain_join(&join.value, &present.organization)?;
            self.check_next_key(replica, &join.value.key)?;
            self.check_unproposed(&join.value.key)?;
            next.key = join.value.key;
        }
        address.iter().chain(&client_address).try_for_each(|address| check_text(address))?;
        next.address = address.unwrap_or(next.address);
        next.client_address = client_address.unwrap_or(next.client_address);
        if next == present {
            return Err(Denial::NoChange);
        }
        let updates = |step: &ConfigStep| matches!(step, ConfigStep::Update { replica: id, .. } if *id == replica);
        if self.state.pending.iter().any(|pending| updates(&pending.step)) {
            return Err(Denial::InProgress(replica));
        }
        self.note_change(&present, &next)?;
        if self.yields_to_rotation(replica, &next.key) {
            self.state.ownerships.entry(replica).or_default().waiting = None;
        }
        if let Some(learner) = self.state.learners.get_mut(&replica) {
            learner.member = next.clone();
            self.retire_replaced_key(&present, &next);
        } else {
            let Member { key, address, client_address, .. } = next;
            self.enqueue(ConfigStep::Update { replica, key, address, client_address });
        }
        Ok(Reply::Done)
    }

    /// As [`Self::check_new_key`], for the next key of this replica.
    fn check_next_key(&self, replica: ReplicaId, key: &PublicKey) -> Result<(), Denial> {
        if self.yields_to_rotation(replica, key) {
            self.check_owner_key(key)
        } else {
            self.check_new_key(key)
        }
    }

    /// Whether the key's only use is in a pending notice by which this replica names its next owner. Such a notice must not block
    /// a rotation to the key: whoever has stolen the replica's key sees each rotation before it is ordered, and could otherwise
    /// defeat it with a notice.
    fn yields_to_rotation(&self, replica: ReplicaId, key: &PublicKey) -> bool {
        let naming = self
            .state
            .ownerships
            .iter()
            .filter_map(|(id, it)| (it.waiting.as_ref()?.owner == *key).then_some(*id));
        self.configuration.rules().notices_yield_to_rotations
            && naming.eq([replica])
            && !self.state.owners().contains(key)
    }

    /// Limits a replica to one key rotation and two changes of address a day, because each adds a link to every later receipt.
    /// The second change of address lets an owner correct the first. From cluster version 3 on, the owner may also undo the
    /// second by returning to the previous address, so that a typo does not leave a voter unreachable for a day. The previous
    /// address is known from `leavers`, so this works only until the voters change again.
    fn note_change(&mut self, present: &Member, next: &Member) -> Result<(), Denial> {
        let now = self.now;
        let goes_back =
            self.configuration.rules().allows_previous_address && self.state.leavers.contains(next);
        let ownership = self.state.ownerships.entry(present.id).or_default();
        let is_recent = |at: Option<Timestamp>| at.is_some_and(|at| now < at.plus(DAY_MS));
        let rotates = next.key != present.key;
        let too_often =
            if rotates { is_recent(ownership.rotated) } else { is_recent(ownership.moved[1]) };
        if too_often && goes_back && !rotates && ownership.moved[0] != ownership.moved[1] {
            // Two equal times record that the move was undone.
            ownership.moved[1] = ownership.moved[0];
            return Ok(());
        }
        if too_often && !mistake!("rotations-unlimited") {
            return Err(Denial::TooOften(present.id));
        }
        if rotates {
            ownership.rotated = Some(now);
        } else {
            ownership.moved = [Some(now), ownership.moved[0]];
        }
        Ok(())
    }

    /// Brings learners, owners and pending changes in line with the voters of a new epoch. `before` are those of the
    /// last one, and `number` names the change that ended it.
    pub(super) fn enter(&mut self, before: &[Member], number: u64) {
        let configuration = self.configuration.clone();
        let voters = &configuration.members;
        let at = self.state.pending.iter().position(|pending| pending.number == number);
        let PendingChange { step, .. } =
            self.state.pending.remove(at.expect("the change was pending"));
        if let ConfigStep::Promote(id) = step
            && let Some(step) = self.rest_of_promotion(id)
        {
            self.state.pending.insert(0, PendingChange { number, step });
        }
        if before != voters {
            self.state.leavers = before.iter().filter(|it| !voters.contains(it)).cloned().collect();
        }
        for old in before {
            match voters.iter().find(|voter| voter.id == old.id) {
                Some(voter) => self.retire_replaced_key(old, voter),
                None => self.retire(old),
            }
        }
    }

    /// Ends a promotion, or returns the second step of a replacement that takes two epochs.
    fn rest_of_promotion(&mut self, id: ReplicaId) -> Option<ConfigStep> {
        if !self.is_voter(id) {
            reached!("a replacement removes the old voter first");
            self.state.learners.get_mut(&id)?.seating = Seating::Voter;
            return Some(ConfigStep::Promote(id));
        }
        reached!("a learner is promoted");
        let Seating::Replacing(replica) = self.state.learners.remove(&id)?.seating else {
            return None;
        };
        self.is_voter(replica).then_some(ConfigStep::Remove { replica, concentrates: false })
    }

    pub(super) fn void_misfit_replicas(&mut self) {
        let misfits = self.state.learners.values().filter(|it| self.check_learner(it).is_err());
        let misfits: Vec<ReplicaId> = misfits.map(|learner| learner.member.id).collect();
        misfits.into_iter().for_each(|id| self.remove_learner(id));
        while let Some(at) =
            self.state.pending.iter().position(|it| self.check_step(&it.step).is_err())
        {
            reached!("a pending change becomes void");
            self.state.pending.remove(at);
        }
    }

    pub(super) fn expire_learners(&mut self) {
        let late =
            self.state.learners.values().filter(|it| it.expires.is_some_and(|at| at <= self.now));
        let late: Vec<ReplicaId> = late.map(|learner| learner.member.id).collect();
        late.into_iter().for_each(|id| self.remove_learner(id));
    }

    pub(super) fn check_step(&self, step: &ConfigStep) -> Result<(), Denial> {
        self.rules().step(self.state, step).map(drop)
    }

    pub(super) fn enqueue(&mut self, step: ConfigStep) {
        self.state.pending_count += 1;
        self.state.pending.push(PendingChange { number: self.state.pending_count, step });
    }

    fn check_learner(&self, learner: &Admitted) -> Result<(), Denial> {
        if learner.seating == Seating::Observer {
            return Ok(());
        }
        self.rules().promotion(learner).map(drop)
    }

    fn rules(&self) -> StepRules<'_> {
        StepRules { configuration: &self.configuration, faults: self.faults }
    }

    fn is_replaced(&self, voter: ReplicaId) -> bool {
        self.state.learners.values().any(|learner| learner.seating == Seating::Replacing(voter))
    }

    fn is_removed(&self, voter: ReplicaId) -> bool {
        let removes = |step: &ConfigStep| matches!(step, ConfigStep::Remove { replica, .. } if *replica == voter);
        self.state.pending.iter().any(|pending| removes(&pending.step))
    }

    fn remove_learner(&mut self, id: ReplicaId) {
        if let Some(learner) = self.state.learners.remove(&id) {
            self.retire(&learner.member);
        }
    }

    /// Forgets a replica but for its id and key, which never return: with them, a replica that lost its disk could vote
    /// twice.
    fn retire(&mut self, member: &Member) {
        self.state.ownerships.remove(&member.id);
        self.state.former_ids.insert(member.id);
        self.retire_key(member.key);
        // A learner that was to replace it takes the free seat.
        for learner in self.state.learners.values_mut() {
            if learner.seating == Seating::Replacing(member.id) {
                learner.seating = Seating::Voter;
            }
        }
    }

    /// After a rotation, drops the notices of the old key, which a thief may have sent.
    fn retire_replaced_key(&mut self, old: &Member, new: &Member) {
        if old.key != new.key {
            reached!("a replica's key is rotated");
            self.retire_key(old.key);
            let ownership = self.state.ownerships.entry(old.id).or_default();
            ownership.waiting = None;
            ownership.last_notice = ownership.accepted_notice;
        }
    }
}
