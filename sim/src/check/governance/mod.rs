//! Governance: whatever changes members, owners, clients or limits was permitted.
//!
//! The check keeps a model of its own, which it builds from the requests of each block and from whether they were
//! denied. It shares no code with the registry. It does not judge denials, except that the world waits for passed
//! changes to take effect. No run lasts a day, so nothing expires in the model.

mod clients;
mod replicas;
mod seals;

use self::clients::Clients;
use self::replicas::Replicas;
use super::{Check, Fact, Roles};
use conclave_consensus::common::join::Join;
use conclave_consensus::common::message::{Change, SignedRequest};
use conclave_consensus::common::outcome::Outcome;
use conclave_consensus::common::types::{ClientId, Epoch, ReplicaId, Sequence};
use conclave_consensus::common::version::ClusterVersion;
use conclave_consensus::common::wire;
use conclave_consensus::execution::executor::Executed;
use conclave_consensus::execution::governance::extended;
use conclave_consensus::execution::governance::{Motion, Notice, Operation, Reply};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::VerifyingKey;
use conclave_crypto::signature::Signed;
use std::collections::{BTreeMap, BTreeSet};

/// The model.
#[derive(Default)]
pub(super) struct Governance {
    judged: Sequence,
    replicas: Replicas,
    clients: Clients,
    owners: BTreeMap<ReplicaId, ClientId>,
    /// The keys that replicas have named as their next owners.
    named: BTreeMap<ReplicaId, ClientId>,
    /// The motion and the approvals of each proposal that has not passed.
    proposals: BTreeMap<Digest, (Option<Motion>, BTreeSet<ClientId>)>,
    seals: seals::Seals,
    /// The cluster's version, once it has switched.
    version: Option<ClusterVersion>,
    /// The proposals whose keys became clients from version 3 on. They must have been closed before.
    defeated: BTreeSet<Digest>,
}

impl Check for Governance {
    fn name(&self) -> &'static str {
        "governance"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match fact {
            Fact::Executed { replica, executed }
                if roles.is_sound(*replica) && executed.header.height > self.judged =>
            {
                self.judged = executed.header.height;
                self.block(executed, roles).map_err(|what| format!("block {}: {what}", self.judged))
            }
            Fact::Governed { state } => {
                let mut owners = state.ownerships.iter();
                match owners.find(|(id, it)| it.owner != self.owners.get(id).copied()) {
                    Some((id, _)) => Err(format!("r{id} has an owner that nobody gave it")),
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    fn end(&mut self, roles: &Roles) -> Result<(), String> {
        self.replicas.have_changed(roles)
    }
}

impl Governance {
    fn block(&mut self, block: &Executed, roles: &Roles) -> Result<(), String> {
        let epoch = block.header.epoch;
        if roles.epochs.is_governed(epoch) {
            for (request, result) in block.batch.requests.iter().zip(&block.results) {
                if let Ok(outcome) = wire::decode(&result.outcome, wire::FRAME_BYTES_MAX) {
                    self.request(request, &outcome, epoch, roles)?;
                }
            }
        }
        let change = block.batch.change.as_ref().filter(|_| block.header.next_epoch != epoch);
        if let Some(Change::Version(switch)) = change {
            self.version = Some(switch.version);
        }
        match change {
            Some(Change::Version(_)) if !roles.epochs.is_governed(epoch) => {
                self.replicas = Replicas::of(&roles.genesis);
                self.clients = Clients::of(&roles.genesis);
            }
            Some(Change::Configure(configure)) => {
                self.replicas.configure(configure, roles)?;
                self.owners.retain(|id, _| self.replicas.get(*id).is_some());
            }
            Some(Change::Version(_) | Change::Rejoin(_)) | None => {}
        }
        Ok(())
    }

    fn request(
        &mut self,
        request: &SignedRequest,
        outcome: &Outcome,
        epoch: Epoch,
        roles: &Roles,
    ) -> Result<(), String> {
        let sender = request.key().client;
        if matches!(outcome, Outcome::Refused(_)) {
            return Ok(());
        }
        let is_owner = self.owners.values().any(|owner| *owner == sender);
        if !is_owner && !self.clients.knows(&sender) && self.replicas.with_key(&sender).is_none() {
            return Err("a request of a revoked or unknown key is executed".to_owned());
        }
        let Outcome::Executed(result) = outcome else { return Ok(()) };
        let mut operation = request.operations().and_then(Operation::decode);
        match (
            request.operations().and_then(extended::Operation::decode),
            extended::Reply::decode(result),
        ) {
            (Some(operation), Some(reply)) => return self.extended(&operation, &reply),
            // The application's model judges the motion and the limit.
            (Some(extended::Operation::Propose(_)), None) => {
                self.proposals.insert(request.digest(), (None, BTreeSet::new()));
                operation = Some(Operation::Approve(request.digest()));
            }
            (Some(extended::Operation::AddLimitedClient(client)), None) => {
                operation = Some(client.unlimited())
            }
            _ => {}
        }
        match operation.zip(Reply::decode(result)) {
            None | Some((_, Reply::Denied(_))) => Ok(()),
            Some((operation, reply)) => {
                self.operation(sender, request.digest(), operation)?;
                match reply {
                    Reply::Voted { proposal, votes, quorum } => {
                        self.count(proposal, Some((votes as usize, quorum as usize)), epoch, roles)
                    }
                    Reply::Deployed { proposal, .. } => self.count(proposal, None, epoch, roles),
                    _ => Ok(()),
                }
            }
        }
    }

    /// Judges an operation that was not denied.
    fn operation(
        &mut self,
        sender: ClientId,
        id: Digest,
        operation: Operation,
    ) -> Result<(), String> {
        match operation {
            Operation::Notice(notice) => return self.notice(sender, notice),
            Operation::Propose { motion, .. } => {
                motion.joins().try_for_each(is_signed)?;
                self.proposals.insert(id, (Some(motion), [sender].into()));
            }
            Operation::Approve(id) => _ = self.approvals(&id)?.insert(sender),
            Operation::Withdraw(id) => _ = self.approvals(&id)?.remove(&sender),
            Operation::ChangeReplica { replica, key, address, client_address } => {
                self.owns(sender, replica)?;
                key.as_ref().map_or(Ok(()), is_signed)?;
                let key = key.map(|join| join.value.key);
                return self.replicas.change(replica, key, address, client_address);
            }
            Operation::DecideOwner { replica, owner, confirm } => {
                self.owns(sender, replica)?;
                if self.named.remove(&replica) != Some(owner) {
                    return Err(format!("an owner decides on a key that r{replica} never named"));
                }
                if confirm {
                    self.owners.insert(replica, owner);
                }
            }
            Operation::AddClient { join, role, prefix } => {
                is_signed(&join)?;
                for (id, (motion, _)) in &self.proposals {
                    if self.version >= Some(ClusterVersion::THIRD)
                        && motion
                            .iter()
                            .flat_map(Motion::joins)
                            .any(|it| it.value.key == join.value.key)
                    {
                        self.defeated.insert(*id);
                    }
                }
                let owns = self.owns_a_replica_of(sender, &join.value.organization);
                return self.clients.add((sender, owns), &join.value, role, prefix);
            }
            Operation::RemoveClient { key, .. } => self.clients.remove(&key),
            Operation::Anchor(all) if all.windows(2).any(|it| it[0].hash() != it[1].parent) => {
                return Err("an owner anchors headers that are not a chain".to_owned());
            }
            Operation::Show
            | Operation::ShowEvidence(_)
            | Operation::ListClients { .. }
            | Operation::NameClient { .. }
            | Operation::ListNames(_)
            | Operation::ListApplications
            | Operation::ListDeployRuns(_)
            | Operation::Anchor(_)
            | Operation::Recover(_) => {}
        }
        Ok(())
    }

    fn notice(&mut self, sender: ClientId, notice: Notice) -> Result<(), String> {
        let id = self.replicas.with_key(&sender).ok_or("a client sends a replica's notice")?;
        match notice {
            Notice::Ready => self.replicas.ready(id),
            Notice::Owner { owner, .. } => {
                is_signed(&owner)?;
                let key = owner.value.key;
                if *self.owners.entry(id).or_insert(key) != key {
                    self.named.insert(id, key);
                }
            }
        }
        Ok(())
    }

    /// Compares the votes and the quorum that execution reports with those of the model, and passes the proposal if
    /// execution did. The last vote of a deployment reports neither.
    fn count(
        &mut self,
        id: Digest,
        reported: Option<(usize, usize)>,
        epoch: Epoch,
        roles: &Roles,
    ) -> Result<(), String> {
        let approvals = self.approvals(&id)?.clone();
        let voters = roles.epochs.voters(epoch).members().iter();
        let owners = voters.clone().filter_map(|voter| self.owners.get(&voter.id));
        let counted = owners.filter(|owner| approvals.contains(owner)).count();
        let mut needed = roles.epochs.quorum(epoch);
        if let Some((deploy, _)) =
            self.proposals.get(&id).and_then(|it| it.0.as_ref()?.deployment())
        {
            let has_voted = |id| self.owners.get(id).is_some_and(|it| approvals.contains(it));
            let awaited =
                voters.filter(|it| !deploy.without.contains(&it.id) && !has_voted(&it.id));
            needed = needed.max(counted + awaited.count());
        }
        let (votes, quorum) = reported.unwrap_or((needed, needed));
        if votes > counted || quorum != needed {
            return Err(format!(
                "a proposal has {votes} of {quorum} votes, where present owners gave {counted} of {needed}"
            ));
        }
        match self.proposals.remove(&id) {
            Some((motion, _)) if votes >= quorum => {
                motion.map_or(Ok(()), |it| self.pass(it, roles))
            }
            open => {
                self.proposals.extend(open.map(|open| (id, open)));
                Ok(())
            }
        }
    }

    fn pass(&mut self, motion: Motion, roles: &Roles) -> Result<(), String> {
        match motion {
            Motion::AddReplica { join, seating, concentrates } => {
                self.clients.set_organization(&join.value.organization, None, None)?;
                self.replicas.admit(&join.value, seating, concentrates)?;
            }
            Motion::AddOrganization { join, seating, concentrates, keys } => {
                let (owner, writer) = (keys.owner.value.key, keys.client_entry());
                self.clients.set_organization(
                    &writer.organization,
                    Some(vec![writer.prefix.clone()]),
                    None,
                )?;
                self.clients.add((owner, true), &keys.client.value, writer.role, writer.prefix)?;
                self.replicas.admit(&join.value, seating, concentrates)?;
                self.owners.extend(join.value.seat.map(|seat| (seat.id, owner)));
            }
            Motion::RemoveReplica { replica, concentrates } => {
                self.replicas.remove(replica, concentrates, roles);
                self.owners.retain(|id, _| self.replicas.get(*id).is_some());
            }
            Motion::SetOrganization { name, prefixes, owner, .. } => {
                self.clients.set_organization(&name, prefixes, owner.map(|it| it.value.key))?;
            }
            Motion::RemoveOrganization { name } => self.clients.remove_organization(name),
            Motion::SetLimit { name, value } => self.replicas.set_limit(name, value),
            Motion::SetOwner { replica, owner } => _ = self.owners.insert(replica, owner.value.key),
            // The application's model judges these.
            Motion::ReservePrefix { .. }
            | Motion::Deploy(_)
            | Motion::Suspend { .. }
            | Motion::Recover { .. }
            | Motion::Compact { .. }
            | Motion::DeployBuild { .. }
            | Motion::DeployModule { .. } => {}
        }
        Ok(())
    }

    fn approvals(&mut self, id: &Digest) -> Result<&mut BTreeSet<ClientId>, String> {
        if self.defeated.contains(id) {
            return Err("a key became a client while an open proposal named it".to_owned());
        }
        let open = self.proposals.get_mut(id).ok_or("a vote counts for no open proposal")?;
        Ok(&mut open.1)
    }

    fn owns(&self, sender: ClientId, replica: ReplicaId) -> Result<(), String> {
        if self.owners.get(&replica) == Some(&sender) {
            return Ok(());
        }
        Err(format!("a key that does not own r{replica} acts as its owner"))
    }

    fn owns_a_replica_of(&self, sender: ClientId, organization: &str) -> bool {
        let owned = self.owners.iter().filter(|(_, owner)| **owner == sender);
        owned.filter_map(|(id, _)| self.replicas.get(*id)).any(|it| it.organization == organization)
    }
}

fn is_signed(join: &Signed<Join>) -> Result<(), String> {
    let key = VerifyingKey::try_from(&join.value.key).ok();
    let signed = key.filter(|key| join.verify(key, &Digest::ZERO).is_ok());
    signed.map(drop).ok_or_else(|| "a key enters without its signature".to_owned())
}
