//! The next generation of a prefix, while an owner chooses its recipients.

use super::Entropy;
use crate::governance::extended::Denial;
use crate::governance::seals::{FORMER_KEYS_MAX, FormerKey, Generation, Recipient, Seals, Wrap};
use crate::types::ClientId;
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::envelope::Secret;
use conclave_crypto::signature::Signed;
use conclave_crypto::{encryption_key, mistake};
use std::collections::BTreeMap;

/// A generation without its new secret and its wraps.
#[derive(Clone, Debug)]
pub struct Draft {
    cluster: Digest,
    prefix: String,
    organization: String,
    number: u32,
    previous: Digest,
    recipients: BTreeMap<String, Signed<Recipient>>,
    /// The keys of all generations so far.
    keys: Vec<FormerKey>,
    /// The secrets so far.
    secrets: Vec<Secret>,
    /// The recipients of the generation before, and how many generations can follow that one.
    before: Option<(Vec<Recipient>, usize)>,
}

impl Draft {
    /// The first generation of a prefix, without recipients. `secrets` are those that the prefix had in an earlier cluster.
    #[must_use]
    pub fn first(cluster: Digest, prefix: &str, organization: &str, secrets: Vec<Secret>) -> Self {
        let (prefix, organization) = (prefix.to_owned(), organization.to_owned());
        let (number, previous, recipients) = (1, Digest::ZERO, BTreeMap::new());
        Self {
            cluster,
            prefix,
            organization,
            number,
            previous,
            recipients,
            keys: Vec::new(),
            secrets,
            before: None,
        }
    }

    /// The successor of a generation that has these secrets, with the same recipients.
    #[must_use]
    pub fn after(cluster: Digest, generation: &Generation, secrets: Vec<Secret>) -> Self {
        let named = |it: &Wrap| (it.recipient.value.organization.clone(), it.recipient.clone());
        let present = generation.recipients().map(|it| FormerKey::of(it, generation.number));
        Self {
            keys: generation.former_keys.iter().cloned().chain(present).collect(),
            number: generation.number.saturating_add(1),
            previous: generation.fingerprint(),
            recipients: generation.wraps.iter().map(named).collect(),
            before: Some((
                generation.recipients().cloned().collect(),
                generation.successors_left(),
            )),
            ..Self::first(cluster, &generation.prefix, &generation.organization, secrets)
        }
    }

    /// The generation by which an organization takes a seal over. It has no recipients yet, and none of the earlier secrets.
    #[must_use]
    pub fn taking_over(cluster: Digest, last: &Generation, organization: &str) -> Self {
        let (number, previous) = (last.number.saturating_add(1), last.fingerprint());
        Self { number, previous, ..Self::first(cluster, &last.prefix, organization, Vec::new()) }
    }

    /// The prefix.
    #[must_use]
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The sealing organization.
    #[must_use]
    pub fn organization(&self) -> &str {
        &self.organization
    }

    /// The recipients in the order of their names.
    pub fn recipients(&self) -> impl Iterator<Item = &Recipient> {
        self.recipients.values().map(|signed| &signed.value)
    }

    /// The same with their signatures.
    pub fn signed_recipients(&self) -> impl Iterator<Item = &Signed<Recipient>> {
        self.recipients.values()
    }

    /// Adds a recipient, or replaces its key. The check cannot be left to the replicas, because even a request that they deny
    /// hands the earlier secrets over.
    ///
    /// # Errors
    /// As [`Seals::check_recipient`].
    pub fn add(
        &mut self,
        recipient: Signed<Recipient>,
        seals: &Seals,
        is_owner: impl Fn(ClientId, &str) -> bool,
    ) -> Result<(), Denial> {
        seals.check_recipient(&recipient, &self.cluster, is_owner)?;
        let Recipient { organization, number, .. } = &recipient.value;
        let newest = self.recipients.get(organization).map_or(0, |it| it.value.number);
        if newest > *number && !mistake!("replaced-key-returns") {
            return Err(Denial::KeyReplaced { organization: organization.clone(), newest });
        }
        self.recipients.insert(organization.clone(), recipient);
        Ok(())
    }

    /// Removes a recipient, and returns whether it was one.
    pub fn remove(&mut self, organization: &str) -> bool {
        self.recipients.remove(organization).is_some()
    }

    /// Whether it only removes recipients, or else leaves a generation for the removal of each one but the sealer. After the last
    /// generation nobody could be shut out any more.
    #[must_use]
    pub fn keeps_reserve(&self) -> bool {
        self.before.as_ref().is_none_or(|(before, left)| {
            let only_removes = self.recipients.len() < before.len()
                && self.recipients().all(|it| before.contains(it));
            only_removes || self.recipients.len() <= *left
        })
    }

    /// The generation for this owner to sign. Each call draws another secret, because an attempt that was denied has told its
    /// secret to its own recipients.
    ///
    /// # Errors
    /// If a recipient's key is not valid, or the generation exceeds a limit.
    pub fn generation(&self, signer: ClientId, entropy: Entropy<'_>) -> Result<Generation, Denial> {
        let secrets = [&self.secrets[..], &[self.fresh_secret(entropy)]].concat();
        let mut generation = Generation {
            prefix: self.prefix.clone(),
            organization: self.organization.clone(),
            number: self.number,
            previous: self.previous,
            secrets: secrets.iter().map(Secret::id).collect(),
            wraps: Vec::new(),
            former_keys: self.former_keys(),
            signer,
        };
        let context = generation.context(&self.cluster);
        for (name, recipient) in &self.recipients {
            let wrapped = encryption_key::wrap(&recipient.value.key, &context, &secrets, entropy());
            let secrets = wrapped.ok_or_else(|| Denial::InvalidKey(name.clone()))?;
            generation.wraps.push(Wrap { recipient: recipient.clone(), secrets });
        }
        generation.check_form().map(|()| generation)
    }

    fn fresh_secret(&self, entropy: Entropy<'_>) -> Secret {
        if mistake!("secret-of-a-denied-attempt") {
            let derived = digest("secret", &[self.prefix.as_bytes(), self.previous.as_bytes()]);
            return Secret::new(*derived.as_bytes());
        }
        Secret::new(entropy())
    }

    fn former_keys(&self) -> Vec<FormerKey> {
        let present = Vec::from_iter(self.recipients().map(|it| FormerKey::of(it, 0).digest));
        let mut former = self.keys.clone();
        former.retain(|it| !present.contains(&it.digest));
        former.split_off(former.len().saturating_sub(FORMER_KEYS_MAX))
    }
}
