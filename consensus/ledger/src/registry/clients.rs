//! Organizations and their clients.

use super::NAME;
use super::governed::{Update, check_join, check_plain_join, check_text};
use conclave_crypto::signature::Signed;
use conclave_crypto::{mistake, reached};
use conclave_protocol::authorize::{self, Management, Sender};
use conclave_protocol::governance::{
    Denial, FirstKeys, Organization, PREFIXES_MAX, QUOTA_HEADROOM, QUOTA_MAX, Reply, TEXT_BYTES_MAX,
};
use conclave_protocol::join::Join;
use conclave_protocol::limits::ORGANIZATIONS_MAX;
use conclave_protocol::membership::{ClientEntry, Role};
use conclave_protocol::registry_keys::{client_key, former_client_key, row_key};
use conclave_protocol::table::Table;
use conclave_protocol::types::ClientId;
use conclave_protocol::wire;
use std::sync::Arc;

impl Update<'_> {
    pub(super) fn add_client(
        &mut self,
        (by, sender): (ClientId, &Sender),
        join: &Signed<Join>,
        role: Role,
        prefix: Vec<u8>,
    ) -> Result<Reply, Denial> {
        if prefix.len() > TEXT_BYTES_MAX {
            return Err(Denial::Malformed);
        }
        check_join(join)?;
        let Join { key, organization, .. } = join.value.clone();
        check_plain_join(&join.value, &organization)?;
        let entry = ClientEntry { key, organization, role, prefix };
        self.authorize((by, sender), &entry)?;
        self.check_new_key(&key)?;
        self.check_unproposed(&key)?;
        let quota = self.organization(&entry.organization)?.quota;
        let own = self.clients.values().filter(|it| it.organization == entry.organization);
        if own.count() >= quota as usize {
            return Err(Denial::Quota(quota));
        }
        self.register(entry, by);
        Ok(Reply::Done)
    }

    fn register(&mut self, entry: ClientEntry, by: ClientId) {
        reached!("a client is added");
        let key = entry.key;
        self.view.set(Table::Registry, client_key(&key), Some(wire::encode(&entry)));
        self.clients.insert(key, Arc::new(entry));
        self.set_added_by(key, Some(by));
        self.inherit_callable(key, &by);
    }

    /// Checks the keys that come with this replica. Its organization must be new, or it would lose its prefixes.
    pub(super) fn check_first_keys(&self, replica: &Join, keys: &FirstKeys) -> Result<(), Denial> {
        let (name, owner, client) = (&replica.organization, &keys.owner.value, &keys.client.value);
        if self.state.organizations.contains_key(name) {
            return Err(Denial::NameTaken(name.clone()));
        }
        self.check_organization(name, &[keys.prefix.clone().into_bytes()], None, Some(owner))?;
        check_plain_join(client, name)?;
        if owner.key == client.key || [owner.key, client.key].contains(&replica.key) {
            return Err(Denial::KeyTaken);
        }
        self.check_new_key(&client.key)
    }

    pub(super) fn admit_first_keys(&mut self, replica: &Join, keys: &FirstKeys) {
        let Some(seat) = &replica.seat else { return };
        let (owner, entry) = (keys.owner.value.key, keys.client_entry());
        self.admit_organization(&replica.organization).prefixes = vec![entry.prefix.clone()];
        // The vote takes the place of the first notice, so an owner that the server made for itself never counts.
        self.state.ownerships.entry(seat.id).or_default().last_notice = 1;
        self.set_owner(seat.id, owner);
        self.register(entry, owner);
    }

    pub(super) fn name_client(
        &mut self,
        sender: (ClientId, &Sender),
        key: ClientId,
        name: String,
    ) -> Result<Reply, Denial> {
        self.authorize(sender, self.clients.get(&key).ok_or(Denial::UnknownClient)?)?;
        let name = Some(name).filter(|name| !name.is_empty());
        name.as_deref().map_or(Ok(()), check_text)?;
        self.view.set(Table::Registry, row_key(NAME, key.as_bytes()), name.map(String::into_bytes));
        Ok(Reply::Done)
    }

    /// Revokes a client. With `with_added` the key itself may have been revoked before, or be a former owner's.
    pub(super) fn remove_client(
        &mut self,
        sender: (ClientId, &Sender),
        key: ClientId,
        with_added: bool,
    ) -> Result<Reply, Denial> {
        let added = self.added_by.iter().filter(|(_, by)| with_added && **by == key);
        let keys = std::iter::once(&key).chain(added.map(|(client, _)| client));
        let entries: Vec<&Arc<ClientEntry>> = keys.filter_map(|it| self.clients.get(it)).collect();
        if entries.is_empty() {
            return Err(Denial::UnknownClient);
        }
        let mut checked = entries
            .iter()
            .filter(|it| it.key == key || !mistake!("added-clients-revoked-unchecked"));
        checked.try_for_each(|entry| self.authorize(sender, entry))?;
        let keys: Vec<ClientId> = entries.iter().map(|entry| entry.key).collect();
        keys.iter().for_each(|key| self.revoke(*key));
        Ok(Reply::Removed(keys))
    }

    fn authorize(
        &self,
        (key, sender): (ClientId, &Sender),
        client: &ClientEntry,
    ) -> Result<(), Denial> {
        let name = &client.organization;
        let prefixes = &self.organization(name)?.prefixes;
        let owned = self.is_owner_in(key, name).then_some(&prefixes[..]);
        authorize::management(sender, owned, client).map_err(|refusal| match refusal {
            Management::NotManager => Denial::NotManagerOf(name.clone()),
            Management::AdminNeedsOwner => Denial::AdminNeedsOwner,
            Management::Prefix => Denial::Prefix,
        })
    }

    fn is_owner_in(&self, key: ClientId, name: &str) -> bool {
        self.state.is_owner_in(&self.configuration.members, key, name)
    }

    fn revoke(&mut self, key: ClientId) {
        reached!("a client is revoked");
        self.view.set(Table::Registry, client_key(&key), None);
        let organization = self.clients.remove(&key).map(|it| it.organization.clone().into_bytes());
        self.view.set(Table::Registry, former_client_key(&key), organization);
        self.set_added_by(key, None);
        self.set_callable(key, None);
        self.revoked.push(key);
    }

    fn revoke_all(&mut self, is_revoked: impl Fn(&ClientEntry) -> bool) {
        let revoked = self.clients.values().filter(|client| is_revoked(client));
        let keys: Vec<ClientId> = revoked.map(|client| client.key).collect();
        keys.into_iter().for_each(|key| self.revoke(key));
    }

    fn organization(&self, name: &str) -> Result<&Organization, Denial> {
        let unknown = || Denial::UnknownOrganization(name.to_owned());
        self.state.organizations.get(name).ok_or_else(unknown)
    }

    /// Checks that this organization exists or may be admitted.
    pub(super) fn check_name(&self, name: &str) -> Result<(), Denial> {
        check_text(name)?;
        if self.state.former_names.contains(name) && !mistake!("former-name-returns") {
            return Err(Denial::NameTaken(name.to_owned()));
        }
        let known = &self.state.organizations;
        if known.len() >= ORGANIZATIONS_MAX && !known.contains_key(name) {
            return Err(Denial::Full);
        }
        Ok(())
    }

    /// The organization of this name, which is admitted if it is new.
    pub(super) fn admit_organization(&mut self, name: &str) -> &mut Organization {
        let new = Organization { prefixes: Vec::new(), quota: QUOTA_HEADROOM, owner: None };
        self.state.organizations.entry(name.to_owned()).or_insert(new)
    }

    pub(super) fn check_organization(
        &self,
        name: &str,
        prefixes: &[Vec<u8>],
        quota: Option<u32>,
        owner: Option<&Join>,
    ) -> Result<(), Denial> {
        self.check_name(name)?;
        let is_long = |prefix: &Vec<u8>| prefix.len() > TEXT_BYTES_MAX;
        if prefixes.len() > PREFIXES_MAX || prefixes.iter().any(is_long) {
            return Err(Denial::Malformed);
        }
        if quota > Some(QUOTA_MAX) {
            return Err(Denial::Limit("quota".to_owned()));
        }
        let Some(owner) = owner else { return Ok(()) };
        check_plain_join(owner, name)?;
        self.check_owner_key(&owner.key)
    }

    pub(super) fn set_organization(
        &mut self,
        name: &str,
        prefixes: Option<Vec<Vec<u8>>>,
        quota: Option<u32>,
        owner: Option<ClientId>,
    ) {
        let organization = self.admit_organization(name);
        organization.prefixes = prefixes.unwrap_or_else(|| organization.prefixes.clone());
        organization.quota = quota.unwrap_or(organization.quota);
        organization.owner = owner.or(organization.owner);
        let organization = organization.clone();
        self.revoke_all(|client| {
            client.organization == name
                && client.role != Role::Reader
                && !organization.covers(&client.prefix)
        });
    }

    pub(super) fn check_removal_of_organization(&self, name: &str) -> Result<(), Denial> {
        check_text(name)?;
        self.organization(name)?;
        let replica = self.replicas().find(|member| member.organization == name);
        replica.map_or(Ok(()), |member| Err(Denial::HasReplica(member.id)))
    }

    pub(super) fn remove_organization(&mut self, name: String) {
        self.revoke_all(|client| client.organization == name);
        self.state.organizations.remove(&name);
        self.state.former_names.insert(name);
    }
}
