//! Decides whom an owner trusts with the secrets of a seal, and with its organization's keys.
//!
//! The genesis names no owners, so f+1 liars could invent both an owner and its key. The founders' join files or a recipient file
//! therefore introduce each partner's owner once, and a key from the ledger counts only if that owner has signed it.

use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_protocol::governance::Overview;
use conclave_protocol::governance::extended::Denial;
use conclave_protocol::governance::seals::{Recipient, Seal, Seals};
use conclave_protocol::membership::ClientEntry;
use conclave_protocol::sealing::{Draft, Keyring, SealCause, SealError};
use conclave_protocol::types::ClientId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The advice to a new owner, who cannot derive its predecessor's encryption keys.
const NEW_OWNER_LACKS_KEY: &str = "another owner has made your organization's key; copy the files encryption-key.N from one of its clients into this home, or begin afresh with `conclave sealed create --take-over`";

/// An owner's view of the cluster.
#[derive(Debug)]
pub struct SealOwner {
    /// The organizations and their owners.
    pub overview: Overview,
    /// The list of seals.
    pub seals: Arc<Seals>,
    /// The first organization that it owns.
    pub organization: String,
    key: ClientId,
    cluster: Digest,
}

impl SealOwner {
    /// The view of the owner with this key; `None` if it owns no organization.
    #[must_use]
    pub fn new(
        key: ClientId,
        cluster: Digest,
        overview: Overview,
        seals: Arc<Seals>,
    ) -> Option<Self> {
        let mut names = overview.governance.organizations.keys();
        let organization = names.find(|name| overview.is_owner_in(key, name))?.clone();
        Some(Self { overview, seals, organization, key, cluster })
    }

    /// Whether this organization exists, and was not expelled.
    #[must_use]
    pub fn knows(&self, organization: &str) -> bool {
        self.overview.governance.organizations.contains_key(organization)
    }

    /// The number of its present encryption key, or of the `next` one, if its home has `used` this number last.
    #[must_use]
    pub fn key_number(&self, used: u32, next: bool) -> u32 {
        // Another owner's key cannot be derived here, so this one begins after it.
        let newest = self.seals.newest_key(&self.organization);
        let number = newest.map_or(1, |it| it.number + u32::from(it.owner != self.key));
        number.max(used).saturating_add(next.into())
    }

    /// The newest key of a partner that the cluster would accept: that of one of these files, or a later one of the same signer
    /// that the ledger has `published`. Until a file introduces the partner's owner, its `founders` stand for that signer.
    #[must_use]
    pub fn newest_key(
        &self,
        organization: &str,
        (mut files, founders): (Vec<Signed<Recipient>>, &BTreeSet<ClientId>),
        published: Option<Signed<Recipient>>,
    ) -> Option<Signed<Recipient>> {
        let published = published.filter(|Signed { value: new, .. }| {
            files.iter().any(|it| it.value.owner == new.owner && it.value.number < new.number)
                || (files.is_empty() && founders.contains(&new.owner))
        });
        files.extend(published);
        let is_owner =
            |key, name: &str| name == organization && self.overview.is_owner_in(key, name);
        files.retain(|it| self.seals.check_recipient(it, &self.cluster, is_owner).is_ok());
        files.into_iter().max_by_key(|it| it.value.number)
    }

    /// Says why it must not change this seal, if so.
    pub fn check_change(&self, Seal { organization, .. }: &Seal) -> Result<(), String> {
        if !self.knows(organization) {
            Err(format!(
                "{organization:?} has sealed this prefix and was expelled; take it over with `conclave sealed create --take-over`"
            ))
        } else if self.overview.is_owner_in(self.key, organization) {
            Ok(())
        } else {
            Err(Denial::NotOwnerIn(organization.clone()).to_string())
        }
    }

    /// The successor of a prefix's newest generation, if the keyring trusts that and has its secrets.
    pub fn next_draft(&self, keyring: &Keyring, prefix: &str) -> Result<Draft, SealError> {
        let newest = keyring.generation(prefix);
        let is_successor =
            newest.is_some_and(|it| it.value.recipients().all(|it| it.owner != self.key));
        let mut secrets = keyring.secrets_to_write(prefix.as_bytes());
        if is_successor && let Err(SealError { cause: SealCause::NoKey(why), .. }) = &mut secrets {
            NEW_OWNER_LACKS_KEY.clone_into(why);
        }
        let (secrets, newest) =
            secrets?.zip(newest).ok_or_else(|| SealCause::Unproven.under(prefix))?;
        Ok(Draft::after(self.cluster, &newest.value, secrets.to_vec()))
    }

    /// Adds a recipient to a draft, if a present owner of its organization has signed it.
    pub fn add(&self, draft: &mut Draft, recipient: Signed<Recipient>) -> Result<(), Denial> {
        draft.add(recipient, &self.seals, |key, name| self.overview.is_owner_in(key, name))
    }

    /// Removes the recipients that were expelled, and gives the others their `newest` keys, unless too few generations are left.
    pub fn renew(&self, mut draft: Draft, newest: Vec<Signed<Recipient>>) -> Result<Draft, Denial> {
        let names = Vec::from_iter(draft.recipients().map(|it| it.organization.clone()));
        for name in names.iter().filter(|name| !self.knows(name)) {
            draft.remove(name);
        }
        let mut renewed = draft.clone();
        for key in newest {
            let Recipient { organization, number, .. } = &key.value;
            if draft.recipients().any(|it| it.organization == *organization && it.number < *number)
            {
                self.add(&mut renewed, key)?;
            }
        }
        Ok(if renewed.keeps_reserve() { renewed } else { draft })
    }

    /// Describes a client that must not get the organization's keys, by its present entry and whether it ever had one.
    #[must_use]
    pub fn stranger(&self, entry: Option<&ClientEntry>, was_added: bool) -> Option<String> {
        match entry {
            Some(it) if it.organization == self.organization => None,
            Some(other) => Some(format!("a client of {:?}", other.organization)),
            None => was_added.then(|| "a client that was revoked".to_owned()),
        }
    }
}

/// Whether a seal is this earlier one or follows from it. Numbers cannot tell, because a restore uses them again. `links` has the
/// fingerprint of each generation after the earlier one with that of its predecessor, the newest first.
#[must_use]
pub fn descends(seal: &Seal, earlier: &Seal, links: &[(Digest, Digest)]) -> bool {
    let follow = |next, (own, previous): &(Digest, Digest)| (*own == next).then_some(*previous);
    links.iter().try_fold(seal.fingerprint, follow) == Some(earlier.fingerprint)
}
