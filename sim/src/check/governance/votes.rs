//! The model of proposals: who has voted, when that is enough, and what a motion changes.

use super::{DAY_MS, Governance, require};
use crate::check::Roles;
use conclave_crypto::digest::Digest;
use conclave_protocol::governance::{self, Closed, Closing, Motion};
use conclave_protocol::types::{ClientId, Epoch, ReplicaId, RequestPosition};
use std::collections::BTreeSet;

/// A proposal that may still pass.
pub(super) struct Proposal {
    /// `None` for an extended motion, which the application's model judges.
    pub(super) motion: Option<Motion>,
    proposer: ClientId,
    approvals: BTreeSet<ClientId>,
    expires_ms: u64,
}

impl Governance {
    pub(super) fn propose(&mut self, proposer: ClientId, id: Digest, motion: Option<Motion>) {
        let (approvals, expires_ms) = ([proposer].into(), self.now_ms + 7 * DAY_MS);
        self.proposals.insert(id, Proposal { motion, proposer, approvals, expires_ms });
    }

    pub(super) fn approve(&mut self, owner: ClientId, id: Digest) -> Result<(), String> {
        self.open(id).map(|it| _ = it.approvals.insert(owner))
    }

    pub(super) fn withdraw(&mut self, owner: ClientId, id: Digest) -> Result<(), String> {
        require(self.open(id)?.approvals.remove(&owner), "an owner withdraws without a vote")?;
        self.proposals.retain(|_, it| it.approvals.contains(&it.proposer));
        Ok(())
    }

    /// Drops the votes of former owners, and the proposals that have expired or whose proposers have lost their votes.
    pub(super) fn drop_lapsed_votes(&mut self) {
        let mut proposals = std::mem::take(&mut self.proposals);
        proposals.retain(|_, proposal| {
            proposal.approvals.retain(|key| self.all_owners().any(|it| it == *key));
            self.now_ms < proposal.expires_ms && self.has_vote(proposal.proposer)
        });
        self.proposals = proposals;
    }

    /// Compares one of the registry's lists with the model, which does not know all reasons for which a motion becomes void.
    pub(super) fn compare_proposals<M>(
        &self,
        open: &[governance::Proposal<M>],
        closed: &[Closed<M>],
    ) -> Result<(), String> {
        let is_open = |it: &governance::Proposal<M>| {
            self.proposals.get(&it.id).is_some_and(|own| own.approvals == it.approvals)
        };
        require(open.iter().all(is_open), "a proposal should be closed, or have other votes")?;
        let has_reason = |it: &Closed<M>| {
            it.closing == Closing::Void || !self.proposals.contains_key(&it.proposal.id)
        };
        require(closed.iter().all(has_reason), "a proposal is closed without a reason")
    }

    /// Compares the votes and the quorum that execution reports with those of the model, and passes the proposal if
    /// execution did. The last vote of a deployment reports neither.
    pub(super) fn count(
        &mut self,
        id: Digest,
        reported: Option<(usize, usize)>,
        epoch: Epoch,
        roles: &Roles,
    ) -> Result<(), String> {
        let proposal = self.proposals.get(&id).ok_or("a reply names another proposal")?;
        let voters = roles.epochs.voters(epoch).members().iter().map(|it| it.id);
        let (voted, missing): (Vec<_>, Vec<_>) =
            voters.partition(|id| self.has_approved(*id, proposal));
        let (counted, mut needed) = (voted.len(), roles.epochs.quorum(epoch));
        if let Some((deploy, _)) = proposal.motion.as_ref().and_then(Motion::deployment) {
            needed = needed
                .max(counted + missing.iter().filter(|it| !deploy.without.contains(it)).count());
        }
        let (votes, quorum) = reported.unwrap_or((needed, needed));
        if (votes, quorum) != (counted, needed) && (reported.is_some() || counted < needed) {
            return Err(format!(
                "a proposal has {votes} of {quorum} votes, where present owners gave {counted} of {needed}"
            ));
        }
        let passed = (votes >= quorum).then(|| self.proposals.remove(&id)?.motion).flatten();
        passed.map_or(Ok(()), |it| self.pass(it, roles))
    }

    /// Notes for later receipts that the deployment of this proposal has succeeded.
    pub(super) fn note_deployment(
        &mut self,
        id: Digest,
        position: RequestPosition,
        epoch: Epoch,
        roles: &Roles,
    ) {
        let Some(proposal @ Proposal { motion: Some(motion), .. }) = self.proposals.get(&id) else {
            return;
        };
        let voters = roles.epochs.voters(epoch).members().iter();
        let approvers = voters.filter(|it| self.has_approved(it.id, proposal));
        let approved_by = approvers.map(|it| it.organization.clone()).collect();
        self.past.deploy(motion, position, approved_by);
    }

    fn has_approved(&self, voter: ReplicaId, proposal: &Proposal) -> bool {
        self.owners.of(voter).is_some_and(|it| proposal.approvals.contains(&it))
    }

    fn pass(&mut self, motion: Motion, roles: &Roles) -> Result<(), String> {
        if let Some((join, _)) = motion.admission() {
            self.check_new_key(&join.value.key)?;
        }
        motion.owner_join().map_or(Ok(()), |it| self.check_owner_key(&it.value.key))?;
        match motion {
            Motion::AddReplica { join, seating, concentrates } => {
                self.clients.set_organization(&join.value.organization, None, None, None)?;
                self.replicas.admit(&join.value, (seating, concentrates), self.now_ms)?;
            }
            Motion::AddOrganization { join, seating, concentrates, keys } => {
                let (owner, writer, name) =
                    (keys.owner.value.key, keys.client_entry(), &join.value.organization);
                require(
                    !self.replicas.are_run_by(name),
                    "a member is admitted as a new organization",
                )?;
                require(
                    [&writer.organization, &keys.owner.value.organization] == [name; 2],
                    "a newcomer brings another organization's key",
                )?;
                self.clients.set_organization(
                    name,
                    Some(vec![writer.prefix.clone()]),
                    None,
                    None,
                )?;
                self.replicas.admit(&join.value, (seating, concentrates), self.now_ms)?;
                join.value.seat.iter().for_each(|seat| self.owners.set(seat.id, owner));
                self.check_new_key(&writer.key)?;
                self.clients.add(writer, Some(owner))?;
            }
            Motion::RemoveReplica { replica, concentrates } => {
                self.replicas.remove(replica, concentrates, roles)
            }
            Motion::SetOrganization { name, prefixes, quota, owner } => {
                require(
                    owner.iter().all(|it| it.value.organization == name),
                    "an organization gets another one's key as its owner",
                )?;
                self.clients.set_organization(
                    &name,
                    prefixes,
                    quota,
                    owner.map(|it| it.value.key),
                )?;
            }
            Motion::RemoveOrganization { name } => {
                require(
                    !self.replicas.are_run_by(&name),
                    "an expelled organization keeps a replica",
                )?;
                self.clients.remove_organization(name);
            }
            Motion::SetLimit { name, value } => self.replicas.set_limit(name, value),
            Motion::SetOwner { replica, owner } => {
                self.replicas.check_organization(replica, &owner.value)?;
                self.owners.set(replica, owner.value.key);
            }
            Motion::Recover { state, .. } => self.due_part = Some(state),
            // The models of the application and the store judge these.
            Motion::ReservePrefix { .. }
            | Motion::Deploy(_)
            | Motion::Suspend { .. }
            | Motion::Compact { .. }
            | Motion::DeployBuild { .. }
            | Motion::DeployModule { .. } => {}
        }
        Ok(())
    }

    fn open(&mut self, id: Digest) -> Result<&mut Proposal, String> {
        self.proposals
            .get_mut(&id)
            .ok_or_else(|| "a vote counts for a proposal that should be closed".to_owned())
    }
}
