//! Governance: every key has exactly its rights, and whatever changes members, owners, clients or limits was permitted.
//!
//! The check keeps a model of its own, which it builds from the requests of each block and from whether they were
//! denied. It shares no code with the registry. It judges a denial only if that is about rights or seals, but the world waits for
//! passed changes to take effect.

mod clients;
mod owners;
mod receipts;
mod replicas;
mod rights;
mod seals;
mod votes;

pub(super) use self::clients::entry_of;

use self::clients::Clients;
use self::owners::Owners;
use self::replicas::Replicas;
use self::rights::Holder;
use self::votes::Proposal;
use super::{Check, Fact, Roles};
use crate::structure::decode;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::VerifyingKey;
use conclave_crypto::signature::{Signable, Signed};
use conclave_ledger::executor::Executed;
use conclave_ledger::registry::Registry;
use conclave_protocol::governance::{Motion, Notice, Operation, Reply, extended};
use conclave_protocol::join::Join;
use conclave_protocol::message::{BatchChange, SignedRequest};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::Facts;
use conclave_protocol::types::{ClientId, Epoch, RequestPosition, Sequence};
use conclave_protocol::version::ClusterVersion;
use std::collections::BTreeMap;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The model.
#[derive(Default)]
pub(super) struct Governance {
    judged: Sequence,
    /// The time of that block.
    now_ms: u64,
    replicas: Replicas,
    clients: Clients,
    owners: Owners,
    proposals: BTreeMap<Digest, Proposal>,
    seals: seals::Seals,
    past: receipts::Past,
    /// The digest of the part that a recovery writes next.
    due_part: Option<Digest>,
    /// The cluster's version, once it has switched.
    version: Option<ClusterVersion>,
}

impl Check for Governance {
    fn name(&self) -> &'static str {
        "governance"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match *fact {
            Fact::Executed { replica, executed }
                if roles.is_sound(replica) && executed.header.height > self.judged =>
            {
                if std::mem::replace(&mut self.judged, executed.header.height) == Sequence(0) {
                    self.clients = Clients::of(&roles.genesis);
                }
                self.block(executed, roles).map_err(|what| format!("block {}: {what}", self.judged))
            }
            Fact::Governed { registry, .. } => self.compare(registry),
            Fact::Verified { receipt, facts: Facts::Request(facts) } => {
                let only = self.clients.only_organization(&facts.receipt.request.client);
                self.past.judge(receipt, facts, only)
            }
            Fact::Advised { sender, inquiry, found } => self.judge_advice(sender, inquiry, found),
            _ => Ok(()),
        }
    }

    fn end(&mut self, roles: &Roles) -> Result<(), String> {
        if roles.has_stalled { Ok(()) } else { self.replicas.have_changed(roles) }
    }
}

impl Governance {
    fn block(&mut self, block: &Executed, roles: &Roles) -> Result<(), String> {
        let epoch = block.header.epoch;
        self.now_ms = block.header.timestamp.0;
        self.replicas.pass_time(self.now_ms);
        self.owners.pass_time(self.now_ms);
        self.settle();
        let at = |index| RequestPosition { height: block.header.height, index };
        for (index, (request, result)) in (0..).zip(block.batch.requests.iter().zip(&block.results))
        {
            let at_index = |what| format!("request {index}: {what}");
            let Some(outcome) = decode(&result.outcome) else { continue };
            self.judge_rights(request, &outcome).map_err(at_index)?;
            if let Outcome::Executed(result) = outcome {
                let client = self.clients.get(&request.key().client);
                self.past.note(
                    at(index),
                    (request, &result),
                    client.map(|it| it.organization.clone()),
                );
                self.request(request, &result, (epoch, at(index)), roles).map_err(at_index)?;
                self.settle();
            }
        }
        match block.batch.change.as_ref().filter(|_| block.header.next_epoch != epoch) {
            Some(BatchChange::Version(switch)) => {
                if self.version.is_none() {
                    self.replicas = Replicas::of(&roles.genesis);
                }
                self.version = Some(switch.version);
                self.past.switch(switch.version, at(0));
            }
            Some(BatchChange::Configure(configure)) => {
                self.replicas.configure(configure, roles)?;
                self.settle();
            }
            Some(BatchChange::Rejoin(_)) | None => {}
        }
        Ok(())
    }

    /// Lets the owners follow a change of the replicas, and the votes a change of the owners.
    fn settle(&mut self) {
        self.replicas.take_rotated().into_iter().for_each(|id| self.owners.on_rotation(id));
        self.owners.retain(|id| self.replicas.get(id).is_some());
        self.drop_lapsed_votes();
    }

    fn compare(&self, registry: &Registry) -> Result<(), String> {
        require(self.clients.agree_with(registry), "the clients are not those that were added")?;
        let Some(state) = registry.governance() else { return Ok(()) };
        let extended = registry.extended_proposals();
        self.compare_proposals(&state.proposals, &state.closed)?;
        self.compare_proposals(&extended.open, &extended.closed)?;
        let owners = state.ownerships.iter().filter_map(|(id, it)| Some((*id, it.owner?)));
        let are_same =
            owners.eq(self.owners.all()) && state.owners() == self.all_owners().collect();
        require(are_same, "the owners are not those that were named")?;
        require(
            state.learners.values().map(|it| &it.member).eq(self.replicas.learners()),
            "the learners are not those that were admitted",
        )
    }

    fn request(
        &mut self,
        request: &SignedRequest,
        result: &[u8],
        (epoch, position): (Epoch, RequestPosition),
        roles: &Roles,
    ) -> Result<(), String> {
        let (sender, operations) = (request.key().client, request.operations().unwrap_or_default());
        let extended = extended::Operation::decode(operations);
        if let Some((operation, reply)) = extended.as_ref().zip(extended::Reply::decode(result)) {
            return self.extended(sender, operation, &reply, &roles.genesis.cluster());
        }
        let Some(reply) = Reply::decode(result).filter(|it| !matches!(it, Reply::Denied(_))) else {
            return Ok(());
        };
        match extended {
            Some(extended::Operation::AddLimitedClient(client)) => {
                require(self.has(ClusterVersion::FIFTH), "a client is limited before version 5")?;
                self.operation(sender, request.digest(), client.unlimited())?;
                self.clients.limit(client.join.value.key, client.applications);
            }
            Some(_) => self.propose(sender, request.digest(), None),
            None => {
                let operation =
                    Operation::decode(operations).ok_or("a malformed operation takes effect")?;
                require(
                    self.has(operation.since()),
                    "an operation of a later version takes effect",
                )?;
                self.operation(sender, request.digest(), operation)?;
            }
        }
        match reply {
            Reply::Voted { proposal, votes, quorum } => {
                self.count(proposal, Some((votes as usize, quorum as usize)), epoch, roles)
            }
            Reply::Deployed { proposal, answer } => {
                if answer.reply.is_ok() {
                    self.note_deployment(proposal, position, epoch, roles);
                }
                self.count(proposal, None, epoch, roles)
            }
            _ => Ok(()),
        }
    }

    /// Judges an operation that was not denied, and whose sender is authorized.
    fn operation(
        &mut self,
        sender: ClientId,
        id: Digest,
        operation: Operation,
    ) -> Result<(), String> {
        match operation {
            Operation::Notice(notice) => self.notice(sender, notice)?,
            Operation::Propose { motion, .. } => {
                motion
                    .joins()
                    .try_for_each(|it| self.check_signature(it, motion.owner_join() == Some(it)))?;
                self.propose(sender, id, Some(motion));
            }
            Operation::Approve(id) => self.approve(sender, id)?,
            Operation::Withdraw(id) => self.withdraw(sender, id)?,
            Operation::ChangeReplica { replica, key, address, client_address } => {
                if let Some(join) = &key {
                    self.replicas.check_organization(replica, &join.value)?;
                    self.enter(join)?;
                    self.owners.take_notice(replica, join.value.key);
                }
                self.replicas.change(
                    replica,
                    key.map(|it| it.value.key),
                    (address, client_address),
                    self.now_ms,
                )?;
            }
            Operation::DecideOwner { replica, owner, confirm } => {
                require(
                    self.owners.take_notice(replica, owner),
                    "an owner decides on a key that was not named",
                )?;
                if confirm {
                    self.owners.set(replica, owner);
                }
            }
            Operation::AddClient { join, role, prefix } => {
                self.enter(&join)?;
                self.clients.add(entry_of(&join.value, role, &prefix), Some(sender))?;
            }
            Operation::RemoveClient { key, with_added } => self.clients.remove(key, with_added),
            Operation::Anchor(all) => {
                let is_chain = all.windows(2).all(|it| it[0].hash() == it[1].parent);
                require(is_chain, "an owner anchors headers that are not a chain")?;
            }
            Operation::Recover(part) => {
                let is_due = self.due_part.replace(part.next) == Some(part.digest());
                require(is_due, "an owner recovers rows for which no quorum has voted")?;
            }
            Operation::Show
            | Operation::ShowEvidence(_)
            | Operation::ListClients { .. }
            | Operation::NameClient { .. }
            | Operation::ListNames(_)
            | Operation::ListApplications
            | Operation::ListDeployRuns(_) => {}
        }
        Ok(())
    }

    fn notice(&mut self, sender: ClientId, notice: Notice) -> Result<(), String> {
        let id = self.replicas.with_key(&sender).expect("only a replica is authorized");
        match notice {
            Notice::Ready => self.replicas.ready(id),
            Notice::Owner { number, owner } => {
                self.check_signature(&owner, true)?;
                self.check_owner_key(&owner.value.key)?;
                self.replicas.check_organization(id, &owner.value)?;
                self.owners.on_notice((id, sender), number, owner.value.key, self.now_ms)?;
            }
        }
        Ok(())
    }

    /// Judges a key that becomes a client's or a replica's without a vote. From version 3 on, any proposal that names it must
    /// have been closed before.
    fn enter(&mut self, join: &Signed<Join>) -> Result<(), String> {
        if self.has(ClusterVersion::THIRD) {
            self.proposals.retain(|_, it| {
                it.motion.iter().flat_map(Motion::joins).all(|it| it.value.key != join.value.key)
            });
        }
        self.check_signature(join, false).and(self.check_new_key(&join.value.key))
    }

    fn check_new_key(&self, key: &ClientId) -> Result<(), String> {
        require(self.holder(key) != Some(Holder::Owner), "an owner's key gets another part")?;
        self.check_owner_key(key)
    }

    /// In version 2, a client may take a key just before the last vote that gives it another part.
    fn check_owner_key(&self, key: &ClientId) -> Result<(), String> {
        let is_clients = self.has(ClusterVersion::THIRD) && self.clients.get(key).is_some();
        require(
            !is_clients && !self.replicas.have_used(key),
            "a client's or a replica's key gets another part",
        )
    }

    fn check_signature(&self, join: &Signed<Join>, becomes_owner: bool) -> Result<(), String> {
        let is_signed = is_signed_by(join, &join.value.key, &Digest::ZERO)
            || (becomes_owner && self.has(ClusterVersion::THIRD) && Join::is_for_owner(join));
        require(is_signed, "a key enters without its signature")
    }

    fn has(&self, version: ClusterVersion) -> bool {
        self.version >= Some(version)
    }
}

fn is_signed_by<T: Signable>(signed: &Signed<T>, key: &ClientId, cluster: &Digest) -> bool {
    VerifyingKey::try_from(key).is_ok_and(|key| signed.verify(&key, cluster).is_ok())
}

fn require(holds: bool, otherwise: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise.to_owned()) }
}
