//! An owner makes and publishes its organization's encryption key, and finds the newest keys of its partners.

use conclave_client_core::secrets::SealOwner;
use conclave_config::home::encryption_keys::IN_AGENT;
use conclave_crypto::Signed;
use conclave_crypto::encryption_key::EncryptionKey;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::extended::{Operation, Reply};
use conclave_protocol::governance::seals::Recipient;
use conclave_protocol::version::ClusterVersion;
use std::collections::BTreeMap;
use std::time::Instant;

use super::owner::require_done;
use crate::client::Client;
use crate::error::ClientError;
use crate::governance::{GovernError, needs_version};

/// A partner's encryption key, or the reason why an owner's home trusts none.
#[derive(Clone, Debug)]
pub enum PartnerKey {
    /// An owner that the home knows has signed this one.
    Trusted(Box<Signed<Recipient>>),
    /// The partner is a founder, and has not published a key yet.
    Unpublished,
    /// The partner has joined later or has another owner now, so only its recipient file introduces it.
    NeedsFile,
}

#[doc(hidden)]
impl Client {
    /// The public encryption key of this owner's organization, for those who seal a prefix. With `next`, the organization gets
    /// another key, as it should after a client was revoked.
    ///
    /// # Errors
    /// When the client is not an owner, its key is in `ssh-agent`, or the cluster is below version 4.
    pub async fn recipient(&self, next: bool) -> Result<Signed<Recipient>, GovernError> {
        let owner = self.ownership().await?;
        Ok(self.own_recipient(&owner, next)?.0)
    }

    /// Publishes this owner's [next key](Self::recipient). From then on no earlier key can be added to a seal, and partners can
    /// [renew](super::SealChange::Renew) their seals without a file.
    ///
    /// # Errors
    /// Before cluster version 5, and as [`Self::apply_seal`].
    pub async fn publish_key(&self, recipient: &Signed<Recipient>) -> Result<(), GovernError> {
        if !self.ownership().await?.overview.configuration.has(ClusterVersion::FIFTH) {
            return Err(needs_version("publishing", ClusterVersion::FIFTH).into());
        }
        let number = recipient.value.number;
        self.seal_state()
            .update_file(|file| file.published_number = number)
            .map_err(ClientError::from)?;
        let publish = Operation::PublishKey(Box::new(recipient.clone()));
        require_done(self.order_extended(&publish, Instant::now()).await?.1)
    }

    /// Looks up the encryption key of each other organization.
    ///
    /// # Errors
    /// As [`Self::recipient`].
    pub async fn partner_keys(&self) -> Result<BTreeMap<String, PartnerKey>, GovernError> {
        let (owner, mut found) = (self.ownership().await?, BTreeMap::new());
        let names = owner.overview.governance.organizations.keys();
        for name in names.filter(|name| **name != owner.organization) {
            let key = match self.newest_known(&owner, name, None).await? {
                Some(key) => PartnerKey::Trusted(Box::new(key)),
                None if self.awaits_founder(&owner, name)? => PartnerKey::Unpublished,
                None => PartnerKey::NeedsFile,
            };
            found.insert(name.clone(), key);
        }
        Ok(found)
    }

    /// The newest key of an organization: that of `file`, of the last file that this home has used, or one that the signer of
    /// either has published since. Without a file, it is the one that the organization's founding owner has published.
    ///
    /// # Errors
    /// As [`Self::recipient`], and if that signer is no longer an owner, or the home knows none.
    pub async fn newest_recipient(
        &self,
        organization: &str,
        file: Option<Signed<Recipient>>,
    ) -> Result<Signed<Recipient>, GovernError> {
        let owner = self.ownership().await?;
        let why = if !owner.knows(organization) {
            format!(
                "there is no organization {organization:?}; `conclave organizations` lists them"
            )
        } else if let Some(newest) = self.newest_known(&owner, organization, file).await? {
            return Ok(newest);
        } else if self.awaits_founder(&owner, organization)? {
            format!(
                "{organization:?} has not published its key yet; its owner does that with `conclave sealed setup`"
            )
        } else {
            format!(
                "this home has no current recipient file of {organization:?}; its owner makes one with `conclave sealed recipient`, and you give it once"
            )
        };
        Err(ClientError::Invalid(why).into())
    }

    /// Whether this home would trust the key of a founder that has not published one yet.
    fn awaits_founder(&self, owner: &SealOwner, organization: &str) -> Result<bool, ClientError> {
        let is_founder = self.seal_state().file()?.founders.contains_key(organization);
        Ok(is_founder && owner.seals.newest_key(organization).is_none())
    }

    /// As [`Self::newest_recipient`]; `None` unless the cluster would accept the key.
    pub(super) async fn newest_known(
        &self,
        owner: &SealOwner,
        organization: &str,
        given: Option<Signed<Recipient>>,
    ) -> Result<Option<Signed<Recipient>>, ClientError> {
        if organization == owner.organization {
            return Ok(Some(self.own_recipient(owner, false)?.0));
        }
        let mut home = self.seal_state().file()?;
        let files = Vec::from_iter(given.into_iter().chain(home.recipient(organization)));
        let founders = home.founders.remove(organization).unwrap_or_default();
        let published = self.key_in_ledger(owner, organization).await?;
        Ok(owner.newest_key(organization, (files, &founders), published))
    }

    /// An organization's newest key as the ledger shows it. Nothing says yet that its signer is authentic.
    async fn key_in_ledger(
        &self,
        owner: &SealOwner,
        organization: &str,
    ) -> Result<Option<Signed<Recipient>>, ClientError> {
        let Some(newest) = owner.seals.newest_key(organization) else { return Ok(None) };
        let is_newest =
            |it: &Recipient| it.organization == organization && it.number >= newest.number;
        let show = Operation::ShowKey(organization.to_owned());
        if owner.overview.configuration.has(ClusterVersion::FIFTH)
            && let Some(Reply::Key(Some(key))) =
                self.read_extended(&show, Consistency::Linearizable, Instant::now()).await?
            && is_newest(&key.value)
        {
            return Ok(Some(*key));
        }
        // A key that a seal has used cannot be published any more, but each seal has the key of its sealer.
        let Some(seal) = owner.seals.prefixes.iter().find(|it| it.organization == organization)
        else {
            return Ok(None);
        };
        let found = self
            .old_generation(
                &seal.prefix,
                seal.generation,
                Consistency::Linearizable,
                Instant::now(),
            )
            .await?;
        let mut keys = found.iter().flat_map(|it| &it.wraps).map(|it| &it.recipient);
        Ok(keys.find(|it| is_newest(&it.value)).cloned())
    }

    /// The present key of this owner, or the next one. The ledger records the key's number, so the home needs no backup.
    pub(super) fn own_recipient(
        &self,
        owner: &SealOwner,
        next: bool,
    ) -> Result<(Signed<Recipient>, EncryptionKey), ClientError> {
        let secret = self.secret_key();
        let in_agent = || ClientError::Invalid(IN_AGENT.to_owned());
        if secret.is_external() {
            return Err(in_agent());
        }
        let mut number = 0;
        self.seal_state().update_file(|file| {
            number = owner.key_number(file.key_number, next);
            file.key_number = number;
        })?;
        let key = EncryptionKey::of_owner(secret, &self.cluster(), number).ok_or_else(in_agent)?;
        let recipient = Recipient::new(owner.organization.clone(), number, &key, self.key());
        Ok((Signed::try_sign(recipient, secret, &self.cluster())?, key))
    }
}
