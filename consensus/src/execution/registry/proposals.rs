//! Proposals and votes.

use super::governed::{Update, check_join, check_text};
use super::{EVIDENCE, row_key};
use crate::common::types::ClientId;
use crate::common::version::ClusterVersion;
use crate::execution::governance::{
    Closed, Closing, Denial, EVIDENCE_BYTES_MAX, Motion, OPEN_PROPOSALS_MAX, PROPOSAL_LIFE_MS,
    Proposal, Reply, Step,
};
use crate::execution::storage::Table;
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};

/// The most closed proposals that are remembered. The ledger has all of them.
const CLOSED_MAX: usize = 32;
/// In a large cluster the owners share this many open proposals equally, so that the state stays small.
const PROPOSALS_MAX: usize = 256;

impl Update<'_> {
    pub(super) fn propose(
        &mut self,
        proposer: ClientId,
        id: Digest,
        motion: Motion,
        evidence: Vec<u8>,
    ) -> Result<Reply, Denial> {
        self.check_has_vote(proposer)?;
        let most = (PROPOSALS_MAX / self.configuration.members.len()).clamp(1, OPEN_PROPOSALS_MAX);
        if self.state.proposals.iter().filter(|it| it.proposer == proposer).count() >= most {
            return Err(Denial::TooManyProposals(count(most)));
        }
        let is_other_module =
            motion.module().is_some_and(|it| it != conclave_module::digest(&evidence))
                && !mistake!("module-digest-unchecked");
        if evidence.len() > EVIDENCE_BYTES_MAX || is_other_module {
            return Err(Denial::Malformed);
        }
        motion.owner_join().map_or(Ok(()), |owner| self.check_owner_join(owner))?;
        motion.admission().map_or(Ok(()), |(replica, _)| check_join(replica))?;
        motion.first_keys().map_or(Ok(()), |keys| check_join(&keys.client))?;
        self.check_motion(&motion)?;
        let has_evidence = !evidence.is_empty();
        if has_evidence {
            self.view.set(Table::Registry, row_key(EVIDENCE, id.as_bytes()), Some(evidence));
        }
        let (approvals, expires) = ([proposer].into(), self.now.plus(PROPOSAL_LIFE_MS));
        self.state.proposals.push(Proposal {
            id,
            motion,
            proposer,
            approvals,
            has_evidence,
            expires,
        });
        Ok(self.count_votes(self.state.proposals.len() - 1))
    }

    pub(super) fn approve(&mut self, owner: ClientId, id: Digest) -> Result<Reply, Denial> {
        self.check_has_vote(owner)?;
        let at = self.find(id)?;
        // In version 2 a new client may have taken the proposal's key, which voids it only with the next vote.
        if self.configuration.has(ClusterVersion::THIRD) {
            self.check_motion(&self.state.proposals[at].motion)?;
        }
        // A proposal may have come to have enough votes because the voters or their owners changed. Approving it again
        // passes it then, so that each decision has a request and a receipt.
        let is_new = self.state.proposals[at].approvals.insert(owner);
        if !is_new && self.votes(at) < self.votes_needed(at) {
            return Err(Denial::VotedTwice);
        }
        Ok(self.count_votes(at))
    }

    pub(super) fn withdraw(&mut self, owner: ClientId, id: Digest) -> Result<Reply, Denial> {
        let at = self.find(id)?;
        if self.state.proposals[at].proposer == owner {
            self.close(at, Closing::Withdrawn);
            return Ok(Reply::Done);
        }
        if !self.state.proposals[at].approvals.remove(&owner) {
            return Err(Denial::NotVoted);
        }
        Ok(Reply::Done)
    }

    pub(super) fn expire_proposals(&mut self) {
        while let Some(at) = self.state.proposals.iter().position(|it| it.expires <= self.now) {
            self.close(at, Closing::Expired);
        }
    }

    /// Drops the pending changes, learners, proposals and votes that the last change has made impossible. So every open
    /// proposal can be carried out at any time, and none has to displace another.
    pub(super) fn void_misfits(&mut self) {
        self.void_misfit_replicas();
        let is_void = |update: &Self, proposal: &Proposal| {
            update
                .check_has_vote(proposal.proposer)
                .and(update.check_motion(&proposal.motion))
                .is_err()
        };
        while let Some(at) = self.state.proposals.iter().position(|it| is_void(self, it)) {
            reached!("a proposal becomes void");
            self.close(at, Closing::Void);
        }
        if !mistake!("former-owners-vote") {
            let owners = self.state.owners();
            let proposals = self.state.proposals.iter_mut();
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
                self.check_step(&Step::Limit { name: name.clone(), value: *value })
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

    /// Passes a proposal if it has its votes. One that deploys stays open until the executor has run the application.
    fn count_votes(&mut self, at: usize) -> Reply {
        let (votes, quorum) = (self.votes(at), self.votes_needed(at));
        let proposal = self.state.proposals[at].id;
        if votes >= quorum && self.state.proposals[at].motion.deployment().is_none() {
            self.pass(at);
        }
        Reply::Voted { proposal, votes: count(votes), quorum: count(quorum) }
    }

    pub(super) fn pass(&mut self, at: usize) {
        reached!("a proposal passes");
        let motion = self.state.proposals[at].motion.clone();
        self.close(at, Closing::Passed);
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
            Motion::SetLimit { name, value } => self.enqueue(Step::Limit { name, value }),
            Motion::SetOwner { replica, owner } => self.set_owner(replica, owner.value.key),
            Motion::ReservePrefix { application, prefix } => {
                self.set_application(application, prefix, None);
            }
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

    pub(super) fn close(&mut self, at: usize, closing: Closing) {
        let proposal = self.state.proposals.remove(at);
        if proposal.has_evidence {
            self.view.set(Table::Registry, row_key(EVIDENCE, proposal.id.as_bytes()), None);
        }
        if self.state.closed.len() == CLOSED_MAX {
            self.state.closed.remove(0);
        }
        self.state.closed.push(Closed { proposal, closing, at: self.now });
    }

    pub(super) fn find(&self, id: Digest) -> Result<usize, Denial> {
        self.state.proposals.iter().position(|proposal| proposal.id == id).ok_or_else(|| {
            let closed = self.state.closed.iter().find(|closed| closed.proposal.id == id);
            closed.map_or(Denial::UnknownProposal, |closed| Denial::Closed(closed.closing))
        })
    }

    fn check_has_vote(&self, owner: ClientId) -> Result<(), Denial> {
        let mut voters = self.configuration.members.iter();
        let has_vote = voters.any(|voter| self.state.owner_of(voter.id) == Some(owner));
        if has_vote { Ok(()) } else { Err(Denial::NoVote) }
    }

    fn votes(&self, at: usize) -> usize {
        self.state.votes(&self.state.proposals[at], &self.configuration.members)
    }

    fn votes_needed(&self, at: usize) -> usize {
        let voters = &self.configuration.members;
        let quorum = self.faults.of(voters.len()).quorum();
        self.state.votes_needed(&self.state.proposals[at], voters, quorum)
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
