//! The registry's state after the switch, and the dispatch of governance operations.

use super::{
    ADDED_BY, EVIDENCE, FORMER_KEY, GOVERNANCE, NAME, PROPOSALS, Registry, stored_organization,
};
use crate::state_machine::StateView;
use crate::storage::TableReader;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::PublicKey;
use conclave_crypto::mistake;
use conclave_crypto::signature::Signed;
use conclave_protocol::applications::{DeployRun, Deployments};
use conclave_protocol::authorize::Sender;
use conclave_protocol::configuration::Configuration;
use conclave_protocol::governance::extended::Proposals;
use conclave_protocol::governance::seals::Seals;
use conclave_protocol::governance::{
    Admitted, CLIENTS_PER_PAGE, ClientRow, ConfigStep, Denial, EventPrefixes, Governance,
    Operation, Organization, Overview, QUOTA_HEADROOM, Reply, TEXT_BYTES_MAX,
};
use conclave_protocol::join::Join;
use conclave_protocol::membership::{ClientEntry, Member, Role};
use conclave_protocol::quorum::Faults;
use conclave_protocol::registry_keys::row_key;
use conclave_protocol::roster::Roster;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{ClientId, ReplicaId, Sequence, Timestamp};
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// The row `governance`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Governed {
    /// The fault model, which the registry cannot read from the genesis when it is loaded.
    replicas_may_lie: bool,
    pub(super) configuration: Arc<Configuration>,
    pub(super) state: Governance,
}

/// One change of the registry in a switched cluster. Its methods check first and write afterwards, so that a denied
/// operation changes nothing.
pub(super) struct Update<'a> {
    pub(super) view: &'a mut dyn StateView,
    pub(super) now: Timestamp,
    pub(super) faults: Faults,
    pub(super) configuration: Arc<Configuration>,
    pub(super) state: &'a mut Governance,
    pub(super) clients: &'a mut BTreeMap<ClientId, Arc<ClientEntry>>,
    pub(super) added_by: &'a mut BTreeMap<ClientId, ClientId>,
    pub(super) callable: &'a mut BTreeMap<ClientId, BTreeSet<String>>,
    former_keys: &'a mut BTreeSet<PublicKey>,
    pub(super) revoked: &'a mut Vec<ClientId>,
    pub(super) deployments: &'a mut Deployments,
    pub(super) event_prefixes: &'a mut EventPrefixes,
    pub(super) extended_proposals: &'a mut Proposals,
    pub(super) runs: &'a mut BTreeMap<String, Vec<DeployRun>>,
    pub(super) seals: &'a Seals,
}

impl Governed {
    /// The state at the switch. An organization starts with the prefixes of its writers and admins.
    pub(super) fn begin(registry: &Registry, configuration: Configuration, faults: Faults) -> Self {
        let mut state = Governance::default();
        for name in &registry.organizations {
            let own = || registry.clients.values().filter(|client| client.organization == *name);
            let writers = own().filter(|client| client.role != Role::Reader);
            let mut prefixes: Vec<Vec<u8>> = writers.map(|client| client.prefix.clone()).collect();
            prefixes.sort();
            prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter));
            let count = u32::try_from(own().count()).unwrap_or(u32::MAX);
            let quota = count.saturating_add(QUOTA_HEADROOM);
            state.organizations.insert(name.clone(), Organization { prefixes, quota, owner: None });
        }
        let replicas_may_lie = faults.replicas_may_lie();
        Self { replicas_may_lie, configuration: Arc::new(configuration), state }
    }

    /// The same state under another configuration.
    pub(super) fn with(self, configuration: Configuration) -> Self {
        Self { configuration: Arc::new(configuration), ..self }
    }

    pub(super) fn faults(&self) -> Faults {
        if self.replicas_may_lie { Faults::Byzantine } else { Faults::Crash }
    }

    pub(super) fn store(&self, view: &mut dyn StateView) {
        view.set(Table::Registry, GOVERNANCE.to_vec(), Some(wire::encode(self)));
    }

    fn replicas(&self) -> impl Iterator<Item = &Member> {
        replicas_of(&self.configuration, &self.state)
    }
}

impl Registry {
    /// The configuration in force, once the cluster has switched. Before that it is the genesis's.
    #[must_use]
    pub fn configuration(&self) -> Option<&Arc<Configuration>> {
        self.governed.as_ref().map(|governed| &governed.configuration)
    }

    /// The state of governance, once the cluster has switched.
    #[must_use]
    pub fn governance(&self) -> Option<&Governance> {
        self.governed.as_ref().map(|governed| &governed.state)
    }

    /// The kind of this key; `None` if the cluster does not know it.
    #[must_use]
    pub fn sender(&self, key: &ClientId) -> Option<Sender> {
        if let Some(client) = self.clients.get(key) {
            return Some(Sender::Client(Arc::clone(client)));
        }
        let governed = self.governed.as_ref()?;
        match governed.replicas().find(|member| member.key == *key) {
            Some(member) => Some(Sender::Replica(member.id)),
            None => governed.state.owners().contains(key).then_some(Sender::Owner),
        }
    }

    /// The roster after the block at this height. `genesis` is the configuration before the switch.
    #[must_use]
    pub fn roster(&self, height: Sequence, genesis: &Arc<Configuration>) -> Roster {
        let mut clients: BTreeSet<ClientId> = self.clients.keys().copied().collect();
        let none = Governance::default();
        let state = self.governance().unwrap_or(&none);
        clients.extend(state.owners());
        let mut senders = clients.clone();
        senders.extend(self.governed.iter().flat_map(Governed::replicas).map(|member| member.key));
        Roster {
            height,
            epoch: self.membership.epoch,
            configuration: Arc::clone(self.configuration().unwrap_or(genesis)),
            clients: Arc::new(clients),
            senders: Arc::new(senders),
            learners: state.learners.values().map(Admitted::learner).collect(),
            leavers: state.leavers.clone(),
            pending: self.governed.as_ref().map_or_else(Vec::new, Governed::acceptable),
            owner_notices: state.ownerships.iter().map(|(id, it)| (*id, it.last_notice)).collect(),
        }
    }

    /// Executes an operation of governance that `sender` signed in the request with this digest.
    ///
    /// # Errors
    /// When the storage fails.
    pub(crate) fn govern(
        &mut self,
        view: &mut dyn StateView,
        (key, sender): (ClientId, &Sender),
        (request, operation): (Digest, Operation),
        now: Timestamp,
    ) -> Result<Reply, StorageError> {
        if operation.is_read() {
            return self.show(view, &operation);
        }
        // A key stays with its first organization, to which histories attribute all of its writes.
        if let Some(join) = new_client(&operation)
            && stored_organization(&*view, &join.value.key)?
                .is_some_and(|it| it != join.value.organization)
        {
            return Ok(Reply::Denied(Denial::KeyTaken));
        }
        if let (Sender::Owner, Operation::Propose { motion, .. }) = (sender, &operation)
            && let Some((deploy, _)) = motion.deployment()
            && deploy.prefix.ends_with('/')
            && !self.closed_prefixes().overlaps(deploy.prefix.as_bytes())
            && self.finds_foreign_keys(&*view, deploy)?
        {
            return Ok(Reply::Denied(Denial::PrefixHasKeys));
        }
        if *sender == Sender::Owner
            && let Some(denial) = self.denial_of_reserving_events(&*view, &operation)?
        {
            return Ok(Reply::Denied(denial));
        }
        let reply = self.update(view, now, |update| update.run(key, sender, request, operation));
        Ok(reply.unwrap_or(Err(Denial::NotAuthorized)).unwrap_or_else(Reply::Denied))
    }

    /// Runs an operation that changes nothing.
    ///
    /// # Errors
    /// When the storage fails.
    pub(crate) fn show(
        &self,
        view: &dyn TableReader,
        operation: &Operation,
    ) -> Result<Reply, StorageError> {
        let Some(Governed { configuration, state, .. }) = &self.governed else {
            return Ok(Reply::Denied(Denial::NotAuthorized));
        };
        if let Operation::ShowEvidence(id) = operation {
            if !state.proposals.iter().any(|proposal| proposal.id == *id) {
                return Ok(Reply::Denied(Denial::UnknownProposal));
            }
            let evidence = view.get(Table::Registry, &row_key(EVIDENCE, id.as_bytes()))?;
            return Ok(Reply::Evidence(evidence.unwrap_or_default()));
        }
        if let Operation::ListDeployRuns(application) = operation {
            return Ok(Reply::DeployRuns(self.deploy_runs(application).to_vec()));
        }
        if let Operation::ListNames(keys) = operation {
            if keys.len() > CLIENTS_PER_PAGE {
                return Ok(Reply::Denied(Denial::Malformed));
            }
            let mut names = Vec::new();
            for key in keys {
                let row = view.get(Table::Registry, &row_key(NAME, key.as_bytes()))?;
                names.extend(row.map(|name| (*key, String::from_utf8_lossy(&name).into_owned())));
            }
            return Ok(Reply::Names(names));
        }
        if *operation == Operation::ListApplications {
            return Ok(Reply::Applications(self.deployments.clone()));
        }
        if let Operation::ListClients { after } = operation {
            let from = after.map_or(Bound::Unbounded, Bound::Excluded);
            let mut rest = self.clients.range((from, Bound::Unbounded));
            let page = rest.by_ref().take(CLIENTS_PER_PAGE).map(|(key, entry)| ClientRow {
                entry: ClientEntry::clone(entry),
                added_by: self.added_by.get(key).copied(),
            });
            return Ok(Reply::Clients { clients: page.collect(), more: rest.next().is_some() });
        }
        Ok(Reply::Overview(Box::new(Overview {
            epoch: self.membership.epoch,
            configuration: Configuration::clone(configuration),
            governance: state.clone(),
        })))
    }

    /// Closes the proposals, removes the learners and accepts the owner notices whose time has come. Each block begins
    /// with this.
    pub(crate) fn pass_time(&mut self, view: &mut dyn StateView, now: Timestamp) {
        let Some(state) = self.governance() else { return };
        let proposals = state.proposals.iter().map(|proposal| proposal.expires);
        let proposals = proposals.chain(self.extended_proposals.open.iter().map(|it| it.expires));
        let learners = state.learners.values().filter_map(|learner| learner.expires);
        let notices = state.ownerships.values().filter_map(|it| Some(it.waiting.as_ref()?.due));
        if proposals.chain(learners).chain(notices).any(|due| due <= now) {
            self.update(view, now, |update| {
                update.expire_proposals();
                update.expire_learners();
                update.accept_due_owners();
            });
        }
    }

    /// The clients and owners that were revoked since the last call. Their sessions have to be closed.
    pub(crate) fn take_revoked(&mut self) -> Vec<ClientId> {
        std::mem::take(&mut self.revoked)
    }

    /// Whether the roster may have changed since the last call.
    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// Runs `change`, voids what no longer fits afterwards, and stores the state. `None` before the switch.
    pub(super) fn update<T>(
        &mut self,
        view: &mut dyn StateView,
        now: Timestamp,
        change: impl FnOnce(&mut Update<'_>) -> T,
    ) -> Option<T> {
        let governed = self.governed.as_mut()?;
        let (before, clients) = (governed.state.clone(), self.clients.len());
        let extended_before = self.extended_proposals.clone();
        let mut update = Update {
            view,
            now,
            faults: governed.faults(),
            configuration: Arc::clone(&governed.configuration),
            state: &mut governed.state,
            clients: &mut self.clients,
            added_by: &mut self.added_by,
            callable: &mut self.callable,
            former_keys: &mut self.former_keys,
            revoked: &mut self.revoked,
            deployments: &mut self.deployments,
            event_prefixes: &mut self.event_prefixes,
            extended_proposals: &mut self.extended_proposals,
            runs: &mut self.runs,
            seals: &self.seals,
        };
        let result = change(&mut update);
        if *update.state != before {
            update.void_misfits();
            self.revoked.extend(before.owners().difference(&governed.state.owners()));
            governed.store(view);
            self.changed = true;
        }
        if self.extended_proposals != extended_before {
            view.set(
                Table::Registry,
                PROPOSALS.to_vec(),
                Some(wire::encode(&self.extended_proposals)),
            );
            self.changed = true;
        }
        self.changed |= self.clients.len() != clients;
        Some(result)
    }
}

impl Update<'_> {
    fn run(
        &mut self,
        key: ClientId,
        sender: &Sender,
        request: Digest,
        operation: Operation,
    ) -> Result<Reply, Denial> {
        match (sender, operation) {
            (Sender::Replica(replica), Operation::Notice(notice)) => self.notice(*replica, notice),
            (Sender::Owner, Operation::Propose { motion, evidence }) => {
                self.propose(key, request, motion, evidence)
            }
            (Sender::Owner, Operation::Approve(proposal)) => self.approve(key, proposal),
            (Sender::Owner, Operation::Withdraw(proposal)) => self.withdraw(key, proposal),
            (
                Sender::Owner,
                Operation::ChangeReplica { replica, key: next, address, client_address },
            ) => self.change_replica(key, replica, next.as_ref(), (address, client_address)),
            (Sender::Owner, Operation::DecideOwner { replica, owner, confirm }) => {
                self.decide_owner(key, replica, owner, confirm)
            }
            (_, Operation::AddClient { join, role, prefix }) => {
                self.add_client((key, sender), &join, role, prefix)
            }
            (_, Operation::RemoveClient { key: client, with_added }) => {
                self.remove_client((key, sender), client, with_added)
            }
            (_, Operation::NameClient { key: client, name }) => {
                self.name_client((key, sender), client, name)
            }
            _ => Err(Denial::NotAuthorized),
        }
    }

    /// The voter, learner or observer of this id.
    pub(super) fn replica(&self, id: ReplicaId) -> Result<&Member, Denial> {
        self.replicas().find(|member| member.id == id).ok_or(Denial::UnknownReplica(id))
    }

    pub(super) fn replicas(&self) -> impl Iterator<Item = &Member> {
        replicas_of(&self.configuration, self.state)
    }

    pub(super) fn is_voter(&self, id: ReplicaId) -> bool {
        self.configuration.members.iter().any(|member| member.id == id)
    }

    /// Checks that a key may become a replica's or a client's: it has no part in the cluster, and never was a replica's.
    pub(super) fn check_new_key(&self, key: &PublicKey) -> Result<(), Denial> {
        let mut waiting = self.state.ownerships.values().filter_map(|it| it.waiting.as_ref());
        if self.state.owners().contains(key) || waiting.any(|waiting| waiting.owner == *key) {
            return Err(Denial::KeyTaken);
        }
        self.check_owner_key(key)
    }

    /// Checks that a key may become an owner's. One key may own several replicas.
    pub(super) fn check_owner_key(&self, key: &PublicKey) -> Result<(), Denial> {
        let is_next =
            |step: &ConfigStep| matches!(step, ConfigStep::Update { key: next, .. } if next == key);
        let taken = self.clients.contains_key(key)
            || self.replicas().any(|member| member.key == *key)
            || self.state.pending.iter().any(|pending| is_next(&pending.step))
            || (self.former_keys.contains(key) && !mistake!("former-replica-returns"));
        if taken { Err(Denial::KeyTaken) } else { Ok(()) }
    }

    /// Checks that no open proposal names this key. Otherwise the thief of an owner's key could void each vote on its
    /// successor, by registering that key first.
    pub(super) fn check_unproposed(&self, key: &PublicKey) -> Result<(), Denial> {
        let mut joins = self.state.proposals.iter().flat_map(|proposal| proposal.motion.joins());
        let is_proposed = self.configuration.rules().reserves_proposed_keys
            && joins.any(|it| it.value.key == *key);
        if is_proposed && !mistake!("proposed-key-registered") {
            Err(Denial::KeyProposed)
        } else {
            Ok(())
        }
    }

    /// As [`check_join`], for a key that is to become an owner's.
    pub(super) fn check_owner_join(&self, join: &Signed<Join>) -> Result<(), Denial> {
        match check_join(join) {
            Err(Denial::JoinSignature)
                if self.configuration.rules().has_owner_joins && Join::is_for_owner(join) =>
            {
                Ok(())
            }
            checked => checked,
        }
    }

    /// Notes that no replica may ever have this key again.
    pub(super) fn retire_key(&mut self, key: PublicKey) {
        self.former_keys.insert(key);
        self.view.set(Table::Registry, row_key(FORMER_KEY, key.as_bytes()), Some(vec![1]));
    }

    pub(super) fn set_added_by(&mut self, client: ClientId, by: Option<ClientId>) {
        match by {
            Some(by) => self.added_by.insert(client, by),
            None => self.added_by.remove(&client),
        };
        let row = by.map(|by| wire::encode(&by));
        self.view.set(Table::Registry, row_key(ADDED_BY, client.as_bytes()), row);
    }
}

/// The client that an operation registers, or proposes to.
fn new_client(operation: &Operation) -> Option<&Signed<Join>> {
    if let Operation::Propose { motion, .. } = operation {
        return motion.first_keys().map(|keys| &keys.client);
    }
    if let Operation::AddClient { join, .. } = operation { Some(join) } else { None }
}

/// Checks the signature of a join file, and that its texts can be shown.
pub(super) fn check_join(join: &Signed<Join>) -> Result<(), Denial> {
    check_text(&join.value.organization)?;
    if let Some(seat) = &join.value.seat {
        check_text(&seat.address)?;
        check_text(&seat.client_address)?;
    }
    let is_misused = mistake!("owner-join-for-any-use") && Join::is_for_owner(join);
    if Join::is_authentic(join) || is_misused { Ok(()) } else { Err(Denial::JoinSignature) }
}

/// Checks that a join file is not a new replica's, and is of this organization.
pub(super) fn check_plain_join(join: &Join, organization: &str) -> Result<(), Denial> {
    if join.seat.is_some() {
        return Err(Denial::JoinKind);
    }
    if join.organization != organization {
        return Err(Denial::JoinOrganization(organization.to_owned()));
    }
    Ok(())
}

/// Checks a name or an address. The commands apply stricter rules, which depend on Unicode's tables and may therefore
/// differ between builds.
pub(super) fn check_text(text: &str) -> Result<(), Denial> {
    let fits = (1..=TEXT_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
    if fits { Ok(()) } else { Err(Denial::Malformed) }
}

/// The voters, and then the learners and observers.
fn replicas_of<'a>(
    configuration: &'a Configuration,
    state: &'a Governance,
) -> impl Iterator<Item = &'a Member> {
    configuration.members.iter().chain(state.learners.values().map(|learner| &learner.member))
}
