//! The model of organizations and their clients.

use conclave_consensus::common::join::Join;
use conclave_consensus::common::membership::{ClientEntry, Genesis, Role};
use conclave_consensus::common::types::ClientId;
use std::collections::{BTreeMap, BTreeSet};

/// The registered clients, and the prefixes and the owner of each organization.
#[derive(Default)]
pub(super) struct Clients {
    clients: BTreeMap<ClientId, ClientEntry>,
    prefixes: BTreeMap<String, Vec<Vec<u8>>>,
    owners: BTreeMap<String, ClientId>,
    former_names: BTreeSet<String>,
}

impl Clients {
    pub(super) fn of(genesis: &Genesis) -> Self {
        let mut model = Self::default();
        for client in &genesis.clients {
            model.clients.insert(client.key, client.clone());
            if client.role != Role::Reader {
                let prefixes = model.prefixes.entry(client.organization.clone()).or_default();
                prefixes.push(client.prefix.clone());
            }
        }
        model
    }

    /// Whether this key is a client's, or the owner's of an organization.
    pub(super) fn knows(&self, key: &ClientId) -> bool {
        self.clients.contains_key(key) || self.owners.values().any(|owner| owner == key)
    }

    pub(super) fn is_owned_by(&self, organization: &str, key: ClientId) -> bool {
        self.owners.get(organization) == Some(&key)
    }

    pub(super) fn is_expelled(&self, organization: &str) -> bool {
        self.former_names.contains(organization)
    }

    /// Whether an organization may write all keys under a prefix.
    pub(super) fn holds(&self, organization: &str, prefix: &str) -> bool {
        let mut own = self.prefixes.get(organization).into_iter().flatten();
        !self.is_expelled(organization) && own.any(|it| prefix.as_bytes().starts_with(it))
    }

    /// Adds a client; `owns_a_replica` says whether the sender owns one of the client's organization.
    pub(super) fn add(
        &mut self,
        (sender, owns_a_replica): (ClientId, bool),
        join: &Join,
        role: Role,
        prefix: Vec<u8>,
    ) -> Result<(), String> {
        let (key, organization) = (join.key, join.organization.clone());
        let admin = self.clients.get(&sender).filter(|it| it.role == Role::Admin);
        let managed = match admin {
            Some(admin) if admin.organization == organization && role != Role::Admin => {
                std::slice::from_ref(&admin.prefix)
            }
            None if owns_a_replica || self.owners.get(&organization) == Some(&sender) => {
                self.prefixes.get(&organization).map_or(&[][..], Vec::as_slice)
            }
            Some(_) | None => return Err(format!("a stranger adds a client to {organization}")),
        };
        if role != Role::Reader && !managed.iter().any(|own| prefix.starts_with(own)) {
            return Err(format!("a client of {organization} is added beyond its manager's prefix"));
        }
        self.clients.insert(key, ClientEntry { key, organization, role, prefix });
        Ok(())
    }

    pub(super) fn remove(&mut self, key: &ClientId) {
        self.clients.remove(key);
    }

    pub(super) fn set_organization(
        &mut self,
        name: &str,
        prefixes: Option<Vec<Vec<u8>>>,
        owner: Option<ClientId>,
    ) -> Result<(), String> {
        if self.former_names.contains(name) {
            return Err(format!("the name {name} returns"));
        }
        self.owners.extend(owner.map(|owner| (name.to_owned(), owner)));
        if let Some(prefixes) = prefixes {
            self.clients.retain(|_, client| {
                client.organization != name
                    || client.role == Role::Reader
                    || prefixes.iter().any(|own| client.prefix.starts_with(own))
            });
            self.prefixes.insert(name.to_owned(), prefixes);
        }
        Ok(())
    }

    pub(super) fn remove_organization(&mut self, name: String) {
        self.clients.retain(|_, client| client.organization != name);
        self.owners.remove(&name);
        self.former_names.insert(name);
    }
}
