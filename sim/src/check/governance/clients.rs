//! The model of organizations and their clients.

use super::require;
use conclave_ledger::registry::Registry;
use conclave_protocol::join::Join;
use conclave_protocol::membership::{ClientEntry, Genesis, Role};
use conclave_protocol::types::ClientId;
use std::collections::{BTreeMap, BTreeSet};

/// The registered clients, and the prefixes, the quota and the owner of each organization.
#[derive(Default)]
pub(super) struct Clients {
    clients: BTreeMap<ClientId, Client>,
    /// The organization of each key that is or was a client's.
    first_organizations: BTreeMap<ClientId, String>,
    prefixes: BTreeMap<String, Vec<Vec<u8>>>,
    /// No run reaches a quota unless a vote has lowered it.
    quotas: BTreeMap<String, u32>,
    owners: BTreeMap<String, ClientId>,
    former_names: BTreeSet<String>,
}

struct Client {
    entry: ClientEntry,
    added_by: Option<ClientId>,
    /// The applications that it may call, if it is limited.
    callable: Option<BTreeSet<String>>,
}

/// The entry that the key of this join file gets as a client.
pub(crate) fn entry_of(join: &Join, role: Role, prefix: &[u8]) -> ClientEntry {
    ClientEntry {
        key: join.key,
        organization: join.organization.clone(),
        role,
        prefix: prefix.to_vec(),
    }
}

impl Clients {
    pub(super) fn of(genesis: &Genesis) -> Self {
        let mut model = Self::default();
        for client in &genesis.clients {
            model.add(client.clone(), None).expect("a genesis has each key once");
            if client.role != Role::Reader {
                let prefixes = model.prefixes.entry(client.organization.clone()).or_default();
                prefixes.push(client.prefix.clone());
            }
        }
        model
    }

    pub(super) fn get(&self, key: &ClientId) -> Option<&ClientEntry> {
        self.clients.get(key).map(|it| &it.entry)
    }

    /// The organization of a key that is or was a client's.
    pub(super) fn only_organization(&self, key: &ClientId) -> Option<&String> {
        self.first_organizations.get(key)
    }

    pub(super) fn owners(&self) -> impl Iterator<Item = ClientId> {
        self.owners.values().copied()
    }

    pub(super) fn is_owned_by(&self, organization: &str, key: ClientId) -> bool {
        self.owners.get(organization) == Some(&key)
    }

    pub(super) fn is_expelled(&self, organization: &str) -> bool {
        self.former_names.contains(organization)
    }

    /// Whether an organization may write all keys under a prefix.
    pub(super) fn holds(&self, organization: &str, prefix: &[u8]) -> bool {
        self.prefixes.get(organization).into_iter().flatten().any(|it| prefix.starts_with(it))
    }

    /// Whether a client writes only where its organization may.
    pub(super) fn fits_organization(&self, client: &ClientEntry) -> bool {
        client.role == Role::Reader || self.holds(&client.organization, &client.prefix)
    }

    /// Whether this key is not limited to other applications.
    pub(super) fn may_call(&self, key: &ClientId, application: &str) -> bool {
        self.callable(key).is_none_or(|it| it.contains(application))
    }

    /// The clients that a revocation of this key affects.
    pub(super) fn revoked_with(
        &self,
        key: ClientId,
        with_added: bool,
    ) -> impl Iterator<Item = &ClientEntry> {
        let is_affected =
            move |it: &&Client| it.entry.key == key || (with_added && it.added_by == Some(key));
        self.clients.values().filter(is_affected).map(|it| &it.entry)
    }

    /// Whether the registry has the same entry and limit for each key that ever was a client's.
    pub(super) fn agree_with(&self, registry: &Registry) -> bool {
        self.first_organizations.keys().all(|key| {
            registry.client(key).map(|it| &**it) == self.get(key)
                && registry.callable_by(key) == self.callable(key)
        })
    }

    /// Adds a client, which inherits the limit of its admin.
    pub(super) fn add(
        &mut self,
        entry: ClientEntry,
        added_by: Option<ClientId>,
    ) -> Result<(), String> {
        let name = &entry.organization;
        let first = self.first_organizations.entry(entry.key).or_insert_with(|| name.clone());
        require(first == name, "a key moves to another organization")?;
        let own = self.clients.values().filter(|it| it.entry.organization == *name);
        require(
            self.quotas.get(name).is_none_or(|it| own.count() < *it as usize),
            "a quota is exceeded",
        )?;
        let callable = added_by.and_then(|it| self.callable(&it)).cloned();
        self.clients.insert(entry.key, Client { entry, added_by, callable });
        Ok(())
    }

    pub(super) fn limit(&mut self, key: ClientId, applications: Vec<String>) {
        self.clients
            .entry(key)
            .and_modify(|it| it.callable = Some(applications.into_iter().collect()));
    }

    pub(super) fn remove(&mut self, key: ClientId, with_added: bool) {
        let revoked = Vec::from_iter(self.revoked_with(key, with_added).map(|it| it.key));
        self.clients.retain(|key, _| !revoked.contains(key));
    }

    pub(super) fn set_organization(
        &mut self,
        name: &str,
        prefixes: Option<Vec<Vec<u8>>>,
        quota: Option<u32>,
        owner: Option<ClientId>,
    ) -> Result<(), String> {
        if self.former_names.contains(name) {
            return Err(format!("the name {name} returns"));
        }
        self.owners.extend(owner.map(|it| (name.to_owned(), it)));
        self.quotas.extend(quota.map(|it| (name.to_owned(), it)));
        self.prefixes.extend(prefixes.map(|it| (name.to_owned(), it)));
        let all = std::mem::take(&mut self.clients).into_iter();
        self.clients = all.filter(|(_, it)| self.fits_organization(&it.entry)).collect();
        Ok(())
    }

    pub(super) fn remove_organization(&mut self, name: String) {
        self.clients.retain(|_, client| client.entry.organization != name);
        self.owners.remove(&name);
        self.prefixes.remove(&name);
        self.former_names.insert(name);
    }

    fn callable(&self, key: &ClientId) -> Option<&BTreeSet<String>> {
        self.clients.get(key)?.callable.as_ref()
    }
}
