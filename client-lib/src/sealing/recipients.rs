//! An owner makes and publishes its organization's encryption key, and finds the newest keys of its partners.
//!
//! The genesis names no owners, so f+1 liars could invent both an owner and its key. A recipient file therefore introduces each
//! partner's owner once, and a published key counts only if that owner has signed it.

use conclave_config::home::encryption_keys::IN_AGENT;
use conclave_consensus::clients::frames::read_wire::Consistency;
use conclave_consensus::common::version::ClusterVersion;
use conclave_consensus::execution::governance::extended::{Operation, Reply};
use conclave_consensus::execution::governance::seals::Recipient;
use conclave_crypto::Signed;
use conclave_crypto::encryption_key::EncryptionKey;
use std::time::Instant;

use super::owner::{Ownership, require_done};
use crate::client::Client;
use crate::error::ClientError;
use crate::governing::{GovernError, needs_version};

impl Client {
    /// The public encryption key of this owner's organization, for those who seal a prefix. With `next`, the organization gets
    /// another key, as it should after a client was revoked.
    ///
    /// # Errors
    /// When the client is not an owner, its key is in `ssh-agent`, or the cluster is below version 4.
    pub async fn recipient(&self, next: bool) -> Result<Signed<Recipient>, GovernError> {
        let ownership = self.ownership().await?;
        Ok(self.own_recipient(&ownership, next)?.0)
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

    /// The newest key of an organization: that of `file`, of the last file that this home has used, or one that the signer of
    /// either has published since.
    ///
    /// # Errors
    /// As [`Self::recipient`], and if that signer is no longer an owner, or the home has no file.
    pub async fn newest_recipient(
        &self,
        organization: &str,
        file: Option<Signed<Recipient>>,
    ) -> Result<Signed<Recipient>, GovernError> {
        let ownership = self.ownership().await?;
        let why = if !ownership.overview.governance.organizations.contains_key(organization) {
            format!(
                "there is no organization {organization:?}; `conclave organizations` lists them"
            )
        } else if let Some(newest) = self.newest_known(&ownership, organization, file).await? {
            return Ok(newest);
        } else {
            format!(
                "this home has no current recipient file of {organization:?}; its owner makes one with `conclave sealed recipient`, and you give it once"
            )
        };
        Err(ClientError::Invalid(why).into())
    }

    /// As [`Self::newest_recipient`]; `None` unless the cluster would accept the key.
    pub(super) async fn newest_known(
        &self,
        ownership: &Ownership,
        organization: &str,
        given: Option<Signed<Recipient>>,
    ) -> Result<Option<Signed<Recipient>>, ClientError> {
        let Ownership { overview, seals, .. } = ownership;
        if organization == ownership.organization {
            return Ok(Some(self.own_recipient(ownership, false)?.0));
        }
        let mut known = Vec::from_iter(
            given.into_iter().chain(self.seal_state().file()?.recipient(organization)),
        );
        let show = Operation::ShowKey(organization.to_owned());
        if overview.configuration.has(ClusterVersion::FIFTH)
            && let Some(Reply::Key(Some(published))) =
                self.read_extended(&show, Consistency::Linearizable, Instant::now()).await?
            && known.iter().any(|it| {
                it.value.owner == published.value.owner && it.value.number < published.value.number
            })
        {
            known.push(*published);
        }
        let is_owner = |key, name: &str| name == organization && overview.is_owner_in(key, name);
        known.retain(|it| seals.check_recipient(it, &self.cluster(), is_owner).is_ok());
        Ok(known.into_iter().max_by_key(|it| it.value.number))
    }

    /// The present key of this owner, or the next one. The ledger records the key's number, so the home needs no backup.
    pub(super) fn own_recipient(
        &self,
        Ownership { seals, organization, .. }: &Ownership,
        next: bool,
    ) -> Result<(Signed<Recipient>, EncryptionKey), ClientError> {
        let owner = self.secret_key();
        let in_agent = || ClientError::Invalid(IN_AGENT.to_owned());
        if owner.is_external() {
            return Err(in_agent());
        }
        // Another owner's key cannot be derived here, so this one begins after it.
        let newest = seals.newest_key(organization);
        let mut number = newest.map_or(1, |it| it.number + u32::from(it.owner != self.key()));
        self.seal_state().update_file(|file| {
            number = number.max(file.key_number).saturating_add(next.into());
            file.key_number = number;
        })?;
        let key = EncryptionKey::of_owner(owner, &self.cluster(), number).ok_or_else(in_agent)?;
        let recipient = Recipient::new(organization.clone(), number, &key, self.key());
        Ok((Signed::try_sign(recipient, owner, &self.cluster())?, key))
    }
}
