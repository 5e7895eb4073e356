//! An owner makes and publishes its organization's encryption key, and finds the newest keys of its partners.

use conclave_client_core::secrets::SealOwner;
use conclave_config::home::encryption_keys::IN_AGENT;
use conclave_crypto::Signed;
use conclave_crypto::encryption_key::EncryptionKey;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::extended::{Operation, Reply};
use conclave_protocol::governance::seals::Recipient;
use conclave_protocol::version::ClusterVersion;
use std::time::Instant;

use super::owner::require_done;
use crate::client::Client;
use crate::error::ClientError;
use crate::governance::{GovernError, needs_version};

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
        let owner = self.ownership().await?;
        let why = if !owner.knows(organization) {
            format!(
                "there is no organization {organization:?}; `conclave organizations` lists them"
            )
        } else if let Some(newest) = self.newest_known(&owner, organization, file).await? {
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
        owner: &SealOwner,
        organization: &str,
        given: Option<Signed<Recipient>>,
    ) -> Result<Option<Signed<Recipient>>, ClientError> {
        if organization == owner.organization {
            return Ok(Some(self.own_recipient(owner, false)?.0));
        }
        let files = given.into_iter().chain(self.seal_state().file()?.recipient(organization));
        let (show, mut published) = (Operation::ShowKey(organization.to_owned()), None);
        if owner.overview.configuration.has(ClusterVersion::FIFTH)
            && let Some(Reply::Key(key)) =
                self.read_extended(&show, Consistency::Linearizable, Instant::now()).await?
        {
            published = key.map(|it| *it);
        }
        Ok(owner.newest_key(organization, files.collect(), published))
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
