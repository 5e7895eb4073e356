//! Sealing prefixes, changing their recipients, taking them over, and publishing keys.

use super::applications::has_keys;
use super::governed::Governed;
use super::{RECIPIENT, Registry, SEALS, parse};
use crate::revisions::Revisions;
use crate::state_machine::StateView;
use crate::storage::TableReader;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_crypto::{mistake, reached};
use conclave_protocol::governance::extended::{Denial, Reply};
use conclave_protocol::governance::seals::{
    GENERATIONS_MAX, Generation, OWN_SEALS_MAX, PREFIX_BYTES_MAX, PUBLISHED_NUMBER_MAX, Recipient,
    SEALS_MAX, Seal, Seals, Wrap, is_signed_by,
};
use conclave_protocol::registry_keys::row_key;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{ClientId, Sequence, Timestamp};
use conclave_protocol::wire;

impl Registry {
    /// The sealed prefixes.
    #[must_use]
    pub fn seals(&self) -> &Seals {
        &self.seals
    }

    /// The [digest](Seals::digest) of the sealed prefixes.
    #[must_use]
    pub fn seals_digest(&self) -> Digest {
        self.seals_digest
    }

    /// Adds a generation that this key has sent, in the block of this height and time.
    pub(crate) fn add_generation(
        &mut self,
        view: &mut dyn StateView,
        (sender, signed): (ClientId, &Signed<Generation>),
        (height, now): (Sequence, Timestamp),
        cluster: &Digest,
    ) -> Result<Reply, StorageError> {
        let generation = &signed.value;
        if let Err(denial) = self.check_place(sender, signed, cluster) {
            return Ok(Reply::Denied(denial));
        }
        let fits = match self.seals.get(&generation.prefix) {
            Some(seal) => Ok(stored_generation(&*view, &seal.prefix, seal.generation)?),
            None => self
                .check_new_prefix(&*view, &generation.prefix, &generation.organization)?
                .map(|()| None),
        };
        if let Err(denial) =
            fits.and_then(|before| self.check_successor(generation, before, cluster))
        {
            return Ok(Reply::Denied(denial));
        }
        reached!("a prefix gets a generation");
        let revision = Revisions::load(&*view)?.ok_or_else(Revisions::missing)?.current;
        self.seals.add(generation, height, revision);
        self.store_seals(view);
        let row = Generation::row_key(&generation.prefix, generation.number);
        view.set(Table::Coordination, row, Some(wire::encode(signed)));
        // An open proposal may ask for an application under this prefix.
        self.update(view, now, |update| update.void_misfits());
        Ok(Reply::Done)
    }

    /// Publishes a key that `sender` has sent in the block at this height.
    pub(crate) fn publish_key(
        &mut self,
        view: &mut dyn StateView,
        (sender, signed): (ClientId, &Signed<Recipient>),
        height: Sequence,
        cluster: &Digest,
    ) -> Reply {
        if let Err(denial) = self.check_publication(sender, signed, cluster) {
            return Reply::Denied(denial);
        }
        reached!("an encryption key is published");
        let row = row_key(RECIPIENT, signed.value.organization.as_bytes());
        view.set(Table::Registry, row, Some(wire::encode(signed)));
        if !mistake!("published-key-replaces-none") {
            self.seals.note_key(&signed.value);
        }
        self.seals.changed = height;
        self.store_seals(view);
        Reply::Done
    }

    /// The key that an organization has last published.
    pub(crate) fn published_key(
        state: &dyn TableReader,
        organization: &str,
    ) -> Result<Option<Box<Signed<Recipient>>>, StorageError> {
        let row = state.get(Table::Registry, &row_key(RECIPIENT, organization.as_bytes()))?;
        row.map(|row| parse("a published key", &row)).transpose()
    }

    /// Checks that an organization can seal this prefix now.
    pub fn check_new_prefix(
        &self,
        state: &dyn TableReader,
        prefix: &str,
        organization: &str,
    ) -> Result<Result<(), Denial>, StorageError> {
        Ok(match self.check_prefix_is_free(prefix, organization) {
            Ok(()) if has_keys(state, prefix.as_bytes())? && !mistake!("seal-over-plain-keys") => {
                Err(Denial::PrefixHasKeys)
            }
            checked => checked,
        })
    }

    fn store_seals(&mut self, view: &mut dyn StateView) {
        self.seals_digest = self.seals.digest();
        view.set(Table::Registry, SEALS.to_vec(), Some(wire::encode(&self.seals)));
    }

    fn check_publication(
        &self,
        sender: ClientId,
        signed: &Signed<Recipient>,
        cluster: &Digest,
    ) -> Result<(), Denial> {
        let (Recipient { number, owner, .. }, organization) =
            (&signed.value, signed.value.organization.clone());
        if *owner != sender {
            return Err(Denial::NotOwnerIn(organization));
        }
        self.seals.check_recipient(signed, cluster, |key, name| self.is_owner_in(key, name))?;
        let is_used = self.seals.newest_key(&organization).is_some_and(|it| it.number == *number);
        if is_used && !mistake!("key-number-published-twice") {
            return Err(Denial::KeyReplaced { organization, newest: *number });
        }
        if *number > PUBLISHED_NUMBER_MAX { Err(Denial::InvalidKey(organization)) } else { Ok(()) }
    }

    fn allows_takeovers(&self) -> bool {
        self.configuration().is_some_and(|it| it.rules().allows_takeovers)
    }

    /// Checks that the sender is authorized to add this generation now.
    fn check_place(
        &self,
        sender: ClientId,
        signed: &Signed<Generation>,
        cluster: &Digest,
    ) -> Result<(), Denial> {
        let generation = &signed.value;
        if generation.number > GENERATIONS_MAX && !self.allows_takeovers() {
            return Err(Denial::TooManyGenerations);
        }
        generation.check_form()?;
        let seal = self.seals.get(&generation.prefix);
        let takes_over = generation.is_takeover() && self.allows_takeovers();
        let sealer =
            seal.filter(|_| !takes_over && !mistake!("seal-taken-over")).map(|it| &it.organization);
        let organization = sealer.unwrap_or(&generation.organization);
        let is_authorized = generation.signer == sender
            && generation.organization == *organization
            && self.is_owner_in(sender, organization)
            && is_signed_by(signed, &sender, cluster);
        if !is_authorized {
            return Err(Denial::NotOwnerIn(organization.clone()));
        }
        let (newest, fingerprint) =
            seal.map_or((0, Digest::ZERO), |it| (it.generation, it.fingerprint));
        if (generation.number, generation.previous) != (newest + 1, fingerprint) {
            return Err(Denial::OutOfOrder(newest));
        }
        Ok(())
    }

    fn check_prefix_is_free(&self, prefix: &str, organization: &str) -> Result<(), Denial> {
        if !(1..=PREFIX_BYTES_MAX).contains(&prefix.len()) || prefix.contains(char::is_control) {
            return Err(Denial::InvalidPrefix);
        }
        let own = self.governance().and_then(|state| state.organizations.get(organization));
        if !own.is_some_and(|own| own.covers(prefix.as_bytes())) {
            return Err(Denial::ForeignPrefix(organization.to_owned()));
        }
        let sealed = self.seals.prefixes.iter().filter(|_| !mistake!("seals-overlap"));
        let mut taken = sealed.map(|it| it.prefix.as_str()).chain(self.closed_prefixes().all());
        if let Some(other) = taken.find(|it| prefix.starts_with(it) || it.starts_with(prefix)) {
            return Err(Denial::Overlaps(other.to_owned()));
        }
        self.check_number_of_seals(prefix, organization)
    }

    /// Checks that an organization may have this prefix beside all other seals.
    fn check_number_of_seals(&self, prefix: &str, organization: &str) -> Result<(), Denial> {
        let others = self.seals.prefixes.iter().filter(|it| it.prefix != prefix);
        let is_own = |seal: &&Seal| seal.organization == organization;
        if others.clone().count() >= SEALS_MAX || others.filter(is_own).count() >= OWN_SEALS_MAX {
            return Err(Denial::TooManySeals);
        }
        Ok(())
    }

    /// A generation keeps all secrets and adds one. A recipient may stay, even if its owner or its key was replaced since.
    /// A takeover keeps neither, since they may be those of a thief.
    fn check_successor(
        &self,
        generation: &Generation,
        before: Option<Signed<Generation>>,
        cluster: &Digest,
    ) -> Result<(), Denial> {
        let earlier = generation.secrets.split_last().map(|(_, earlier)| earlier);
        let kept = match before.map(|it| it.value) {
            None => Vec::new(),
            Some(before) if earlier == Some(&before.secrets) => before.wraps,
            Some(before) => {
                self.check_takeover(generation, &before)?;
                Self::kept_by_takeover(before)
            }
        };
        let recipients = generation.wraps.iter().map(|wrap| &wrap.recipient);
        recipients.filter(|new| kept.iter().all(|it| it.recipient != **new)).try_for_each(|new| {
            self.seals.check_recipient(new, cluster, |key, name| self.is_owner_in(key, name))
        })
    }

    fn kept_by_takeover(before: Generation) -> Vec<Wrap> {
        if mistake!("taken-seal-keeps-recipients") {
            return before.wraps;
        }
        Vec::new()
    }

    fn check_takeover(&self, generation: &Generation, before: &Generation) -> Result<(), Denial> {
        let is_fresh = matches!(&generation.secrets[..], [only] if !before.secrets.contains(only));
        let governed = self.governed.as_ref().filter(|_| is_fresh && self.allows_takeovers());
        let Governed { configuration, state, .. } = governed.ok_or(Denial::Malformed)?;
        before.check_takeover(&generation.organization, state, &configuration.members)?;
        self.check_number_of_seals(&generation.prefix, &generation.organization)
    }

    fn is_owner_in(&self, key: ClientId, organization: &str) -> bool {
        self.governed.as_ref().is_some_and(|Governed { configuration, state, .. }| {
            state.is_owner_in(&configuration.members, key, organization)
        })
    }
}

/// Reads a generation of a sealed prefix.
///
/// # Errors
/// When the storage fails.
pub fn stored_generation(
    ledger: &dyn TableReader,
    prefix: &str,
    number: u32,
) -> Result<Option<Signed<Generation>>, StorageError> {
    let key = Generation::row_key(prefix, number);
    let row = ledger.get(Table::Coordination, &key)?;
    row.map(|row| crate::rows::parse(Table::Coordination, &key, &row)).transpose()
}
