//! Proposals and votes. The original motions and the extended ones of cluster version 4 are kept in separate lists, but follow
//! the same rules.

use super::EVIDENCE;
use super::governed::{Update, check_join, check_text};
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use conclave_protocol::governance::extended::ListedMotion;
use conclave_protocol::governance::{
    Closed, Closing, ConfigStep, Denial, EVIDENCE_BYTES_MAX, Motion, OPEN_PROPOSALS_MAX,
    PROPOSAL_LIFE_MS, Proposal, Reply,
};
use conclave_protocol::registry_keys::row_key;
use conclave_protocol::table::Table;
use conclave_protocol::types::ClientId;

/// The most closed proposals that each list remembers. The ledger has all of them.
const CLOSED_MAX: usize = 32;
/// In a large cluster the owners share this many open proposals equally, so that the state stays small.
const PROPOSALS_MAX: usize = 256;

/// The open and the closed proposals of one type of motion.
pub(super) type Lists<'a, M> = (&'a mut Vec<Proposal<M>>, &'a mut Vec<Closed<M>>);

/// A type of motion.
pub(super) trait Votable: Sized {
    fn proposals<'a>(update: &'a Update<'_>) -> (&'a [Proposal<Self>], &'a [Closed<Self>]);

    fn lists<'a>(update: &'a mut Update<'_>) -> Lists<'a, Self>;

    /// Checks that it could be carried out now.
    fn check(&self, update: &Update<'_>) -> Result<(), Denial>;

    fn votes_needed(_update: &Update<'_>, _proposal: &Proposal<Self>, quorum: usize) -> usize {
        quorum
    }

    /// Handles an open proposal that has its votes. One that runs an application stays open until the executor has done that.
    fn on_approved(_update: &mut Update<'_>, _at: usize) {}
}

impl Votable for Motion {
    fn proposals<'a>(update: &'a Update<'_>) -> (&'a [Proposal], &'a [Closed]) {
        (&update.state.proposals, &update.state.closed)
    }

    fn lists<'a>(update: &'a mut Update<'_>) -> Lists<'a, Self> {
        (&mut update.state.proposals, &mut update.state.closed)
    }

    fn check(&self, update: &Update<'_>) -> Result<(), Denial> {
        update.check_motion(self)
    }

    fn votes_needed(update: &Update<'_>, proposal: &Proposal, quorum: usize) -> usize {
        update.state.votes_needed(proposal, &update.configuration.members, quorum)
    }

    fn on_approved(update: &mut Update<'_>, at: usize) {
        if update.state.proposals[at].motion.deployment().is_none() {
            update.pass(at);
        }
    }
}

impl Update<'_> {
    pub(super) fn propose(
        &mut self,
        proposer: ClientId,
        id: Digest,
        motion: Motion,
        evidence: Vec<u8>,
    ) -> Result<Reply, Denial> {
        self.check_may_propose(proposer)?;
        let is_other_module =
            motion.module().is_some_and(|it| it != conclave_module::digest(&evidence))
                && !mistake!("module-digest-unchecked");
        if evidence.len() > EVIDENCE_BYTES_MAX || is_other_module {
            return Err(Denial::Malformed);
        }
        motion.owner_join().map_or(Ok(()), |owner| self.check_owner_join(owner))?;
        motion.admission().map_or(Ok(()), |(replica, _)| check_join(replica))?;
        motion.first_keys().map_or(Ok(()), |keys| check_join(&keys.client))?;
        self.open_proposal(proposer, id, motion, evidence)
    }

    pub(super) fn check_may_propose(&self, proposer: ClientId) -> Result<(), Denial> {
        self.check_has_vote(proposer)?;
        let most = (PROPOSALS_MAX / self.configuration.members.len()).clamp(1, OPEN_PROPOSALS_MAX);
        let extended = self.extended_proposals.open.iter().map(|it| it.proposer);
        let proposers = self.state.proposals.iter().map(|it| it.proposer).chain(extended);
        if proposers.filter(|it| *it == proposer).count() >= most {
            return Err(Denial::TooManyProposals(count(most)));
        }
        Ok(())
    }

    pub(super) fn open_proposal<M: Votable>(
        &mut self,
        proposer: ClientId,
        id: Digest,
        motion: M,
        evidence: Vec<u8>,
    ) -> Result<Reply, Denial> {
        motion.check(self)?;
        let has_evidence = !evidence.is_empty();
        if has_evidence {
            self.view.set(Table::Registry, row_key(EVIDENCE, id.as_bytes()), Some(evidence));
        }
        let (approvals, expires) = ([proposer].into(), self.now.plus(PROPOSAL_LIFE_MS));
        let (open, _) = M::lists(self);
        let at = open.len();
        open.push(Proposal { id, motion, proposer, approvals, has_evidence, expires });
        Ok(self.count_votes::<M>(at))
    }

    pub(super) fn approve(&mut self, owner: ClientId, id: Digest) -> Result<Reply, Denial> {
        self.check_has_vote(owner)?;
        match self.find::<ListedMotion>(id) {
            Err(Denial::UnknownProposal) => {
                self.approve_at::<Motion>(owner, self.find::<Motion>(id)?)
            }
            found => self.approve_at::<ListedMotion>(owner, found?),
        }
    }

    pub(super) fn withdraw(&mut self, owner: ClientId, id: Digest) -> Result<Reply, Denial> {
        match self.find::<ListedMotion>(id) {
            Err(Denial::UnknownProposal) => {
                self.withdraw_at::<Motion>(owner, self.find::<Motion>(id)?)
            }
            found => self.withdraw_at::<ListedMotion>(owner, found?),
        }
    }

    pub(super) fn expire_proposals(&mut self) {
        self.close_where::<Motion>(Closing::Expired, |update, it| {
            it.expires <= update.now && !mistake!("proposals-never-expire")
        });
        self.close_where::<ListedMotion>(Closing::Expired, |update, it| it.expires <= update.now);
    }

    /// Drops the pending changes, learners, proposals and votes that the last change has made impossible. So every open
    /// proposal can be carried out at any time, and none has to displace another.
    pub(super) fn void_misfits(&mut self) {
        self.void_misfit_replicas();
        self.void_misfit_proposals::<Motion>();
        self.void_misfit_proposals::<ListedMotion>();
    }

    fn approve_at<M: Votable>(&mut self, owner: ClientId, at: usize) -> Result<Reply, Denial> {
        // In version 2 a new client may have taken the proposal's key, which voids it only with the next vote.
        if self.configuration.rules().rechecks_motions {
            M::proposals(self).0[at].motion.check(self)?;
        }
        // A proposal may have come to have enough votes because the voters or their owners changed. Approving it again
        // passes it then, so that each decision has a request and a receipt.
        let is_new = M::lists(self).0[at].approvals.insert(owner);
        let (votes, needed) = self.tally::<M>(at);
        if !is_new && votes < needed {
            return Err(Denial::VotedTwice);
        }
        Ok(self.count_votes::<M>(at))
    }

    fn withdraw_at<M: Votable>(&mut self, owner: ClientId, at: usize) -> Result<Reply, Denial> {
        let proposal = &mut M::lists(self).0[at];
        if proposal.proposer == owner {
            self.close::<M>(at, Closing::Withdrawn);
        } else if !proposal.approvals.remove(&owner) {
            return Err(Denial::NotVoted);
        }
        Ok(Reply::Done)
    }

    fn void_misfit_proposals<M: Votable>(&mut self) {
        self.close_where::<M>(Closing::Void, |update, it| {
            let is_void = update.check_has_vote(it.proposer).and(it.motion.check(update)).is_err();
            if is_void {
                reached!("a proposal becomes void");
            }
            is_void
        });
        if !mistake!("former-owners-vote") {
            let owners = self.state.owners();
            let proposals = M::lists(self).0.iter_mut();
            proposals.for_each(|proposal| proposal.approvals.retain(|it| owners.contains(it)));
        }
    }

    fn check_motion(&self, motion: &Motion) -> Result<(), Denial> {
        match motion {
            Motion::AddReplica { join, seating, concentrates } => {
                self.check_admission(&join.value, *seating, *concentrates)
            }
            Motion::AddOrganization { join, seating, concentrates, keys } => {
                self.check_admission(&join.value, *seating, *concentrates)?;
                self.check_first_keys(&join.value, keys)
            }
            Motion::RemoveReplica { replica, concentrates } => {
                self.check_removal(*replica, *concentrates)
            }
            Motion::SetOrganization { name, prefixes, quota, owner } => {
                let prefixes = prefixes.as_deref().unwrap_or_default();
                self.check_organization(name, prefixes, *quota, owner.as_ref().map(|it| &it.value))
            }
            Motion::RemoveOrganization { name } => self.check_removal_of_organization(name),
            Motion::SetLimit { name, value } => {
                check_text(name)?;
                self.check_step(&ConfigStep::Limit { name: name.clone(), value: *value })
            }
            Motion::SetOwner { replica, owner } => self.check_owner(*replica, &owner.value),
            Motion::ReservePrefix { application, prefix } => {
                self.check_reservation(application, prefix)
            }
            Motion::Deploy(deploy) => self.check_build(deploy, None),
            Motion::DeployBuild { deploy, digest } => self.check_build(deploy, Some(*digest)),
            Motion::Recover { .. } | Motion::Compact { .. } => Ok(()),
            Motion::DeployModule { deploy, .. } => self.check_deployment(deploy),
            Motion::Suspend { application, suspended } => {
                self.check_suspension(application, *suspended)
            }
        }
    }

    fn count_votes<M: Votable>(&mut self, at: usize) -> Reply {
        let (proposal, (votes, quorum)) = (M::proposals(self).0[at].id, self.tally::<M>(at));
        if votes >= quorum {
            M::on_approved(self, at);
        }
        Reply::Voted { proposal, votes: count(votes), quorum: count(quorum) }
    }

    pub(super) fn pass(&mut self, at: usize) {
        reached!("a proposal passes");
        let motion = self.state.proposals[at].motion.clone();
        self.close::<Motion>(at, Closing::Passed);
        self.carry_out(motion);
    }

    fn carry_out(&mut self, motion: Motion) {
        match motion {
            Motion::AddReplica { join, seating, concentrates } => {
                self.admit(&join.value, seating, concentrates);
            }
            Motion::AddOrganization { join, seating, concentrates, keys } => {
                self.admit(&join.value, seating, concentrates);
                self.admit_first_keys(&join.value, &keys);
            }
            Motion::RemoveReplica { replica, concentrates } => self.remove(replica, concentrates),
            Motion::SetOrganization { name, prefixes, quota, owner } => {
                self.set_organization(&name, prefixes, quota, owner.map(|join| join.value.key));
            }
            Motion::RemoveOrganization { name } => self.remove_organization(name),
            Motion::SetLimit { name, value } => self.enqueue(ConfigStep::Limit { name, value }),
            Motion::SetOwner { replica, owner } => self.set_owner(replica, owner.value.key),
            Motion::ReservePrefix { application, prefix } => self.reserve(application, prefix),
            // The executor carries these out, since they change the store.
            Motion::Recover { .. } | Motion::Compact { .. } => {}
            Motion::Deploy(deploy)
            | Motion::DeployBuild { deploy, .. }
            | Motion::DeployModule { deploy, .. } => {
                self.set_application(deploy.application, deploy.prefix, Some(deploy.version));
            }
            Motion::Suspend { application, suspended } => self.suspend(&application, suspended),
        }
    }

    pub(super) fn close<M: Votable>(&mut self, at: usize, closing: Closing) {
        let proposal = M::lists(self).0.remove(at);
        if proposal.has_evidence {
            self.view.set(Table::Registry, row_key(EVIDENCE, proposal.id.as_bytes()), None);
        }
        let (now, (_, closed)) = (self.now, M::lists(self));
        if closed.len() == CLOSED_MAX {
            closed.remove(0);
        }
        closed.push(Closed { proposal, closing, at: now });
    }

    pub(super) fn close_where<M: Votable>(
        &mut self,
        closing: Closing,
        ends: impl Fn(&Self, &Proposal<M>) -> bool,
    ) {
        while let Some(at) = M::proposals(self).0.iter().position(|it| ends(self, it)) {
            self.close::<M>(at, closing);
        }
    }

    pub(super) fn find<M: Votable>(&self, id: Digest) -> Result<usize, Denial> {
        let (open, closed) = M::proposals(self);
        open.iter().position(|proposal| proposal.id == id).ok_or_else(|| {
            let closed = closed.iter().find(|closed| closed.proposal.id == id);
            closed.map_or(Denial::UnknownProposal, |closed| Denial::Closed(closed.closing))
        })
    }

    fn check_has_vote(&self, owner: ClientId) -> Result<(), Denial> {
        let mut voters = self.configuration.members.iter();
        let has_vote = voters.any(|voter| self.state.owner_of(voter.id) == Some(owner));
        if has_vote { Ok(()) } else { Err(Denial::NoVote) }
    }

    /// The votes that an open proposal has, and those that it needs.
    fn tally<M: Votable>(&self, at: usize) -> (usize, usize) {
        let (proposal, voters) = (&M::proposals(self).0[at], &self.configuration.members);
        let quorum = self.faults.of(voters.len()).quorum();
        (self.state.votes(proposal, voters), M::votes_needed(self, proposal, quorum))
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
