//! The checks for which a generation of a seal, or the key of a recipient, is denied.

use super::extended::Denial;
use super::seals::{
    FORMER_KEYS_MAX, GENERATIONS_MAX, Generation, KEY_NUMBER_STEP_MAX, NewestKey, RECIPIENTS_MAX,
    Recipient, SECRETS_MAX, Seals, is_signed_by,
};
use crate::types::ClientId;
use conclave_crypto::digest::Digest;
use conclave_crypto::encryption_key::{ALGORITHM, PUBLIC_KEY_BYTES, wrap_bytes};
use conclave_crypto::mistake;
use conclave_crypto::signature::Signed;

impl Generation {
    /// Checks all that does not depend on the ledger or on signatures.
    ///
    /// # Errors
    /// The limit that it exceeds, or [`Denial::Malformed`].
    pub fn check_form(&self) -> Result<(), Denial> {
        let count = self.number - self.last_before_takeover().unwrap_or(0);
        if count > GENERATIONS_MAX || self.secrets.len() > SECRETS_MAX {
            return Err(Denial::TooManyGenerations);
        }
        if self.wraps.len() > RECIPIENTS_MAX {
            return Err(Denial::TooManyRecipients);
        }
        let names = || self.recipients().map(|recipient| &recipient.organization);
        let is_whole = !self.secrets.is_empty()
            && self.former_keys.len() <= FORMER_KEYS_MAX
            && names().is_sorted_by(|one, next| one < next)
            && names().any(|name| *name == self.organization)
            && self.wraps.iter().all(|it| it.secrets.len() == wrap_bytes(self.secrets.len()));
        if is_whole { Ok(()) } else { Err(Denial::Malformed) }
    }
}

impl Seals {
    /// Checks a recipient that a generation is to gain. `is_owner` tells whether a key is an owner in an organization.
    ///
    /// # Errors
    /// If no present owner has signed it for this cluster, or its organization has replaced the key.
    pub fn check_recipient(
        &self,
        signed: &Signed<Recipient>,
        cluster: &Digest,
        is_owner: impl Fn(ClientId, &str) -> bool,
    ) -> Result<(), Denial> {
        let Recipient { algorithm, organization, number, key, owner } = &signed.value;
        let is_authentic = is_owner(*owner, organization) && is_signed_by(signed, owner, cluster);
        if !is_authentic && !mistake!("recipient-of-a-stranger") {
            return Err(Denial::RecipientNotSigned(organization.clone()));
        }
        let newest = self.newest_key(organization);
        let is_replaced =
            |it: &&NewestKey| *number < it.number || (*number == it.number && *owner != it.owner);
        if let Some(newest) = newest.filter(is_replaced)
            && !mistake!("replaced-key-returns")
        {
            let (organization, newest) = (organization.clone(), newest.number);
            return Err(Denial::KeyReplaced { organization, newest });
        }
        let highest = newest.map_or(0, |it| it.number).saturating_add(KEY_NUMBER_STEP_MAX);
        let is_valid = *algorithm == ALGORITHM
            && key.len() == PUBLIC_KEY_BYTES
            && (1..=highest).contains(number);
        if is_valid { Ok(()) } else { Err(Denial::InvalidKey(organization.clone())) }
    }
}
