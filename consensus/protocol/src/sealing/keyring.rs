//! One client's knowledge of the seals, with which it encrypts and decrypts.

use super::Entropy;
use super::error::{SealCause, SealError};
use super::inputs::Wrapped;
use crate::governance::extended::Operation;
use crate::governance::seals::{Generation, Seal, Seals, is_signed_by};
use crate::types::Sequence;
use crate::wire;
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::envelope::{self, Envelope, Opening, Secret};
use conclave_crypto::mistake;
use conclave_crypto::signature::Signed;
use data_encoding::HEXLOWER;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The list of seals, the generations that were read, and the secrets in them.
///
/// Its caller asks what is [missing](Self::missing_to_write), reads that from the cluster and hands it in, until nothing is.
/// Memory: the list, and one generation with its secrets for each prefix that was used.
#[derive(Clone, Debug)]
pub struct Keyring {
    cluster: Digest,
    list: Arc<Seals>,
    digest: Digest,
    /// The newest state of each prefix that the client trusts: the first one that it saw, and whatever follows from that.
    trusted: BTreeMap<String, Seal>,
    /// The generation of each prefix that the home has last signed or accepted, from which the trusted one descends.
    accepted: BTreeMap<String, u32>,
    /// The trusted prefixes that the list lacks.
    lost: Vec<Seal>,
    chains: BTreeMap<String, Chain>,
}

/// The newest generation of a prefix, and what is known of those before it.
#[derive(Clone, Debug)]
struct Chain {
    newest: Arc<Signed<Generation>>,
    /// The fingerprints of the generations from which it is known to follow, its own included.
    fingerprints: Vec<Digest>,
    /// The number of the earlier generation that was last compared with it.
    compared: Option<u32>,
    /// The secrets of the newest generation.
    secrets: Vec<Secret>,
    /// The secrets from before the client was removed or the prefix was taken over, with which it only reads.
    former_secrets: Vec<Secret>,
    /// Why the client cannot unwrap the newest generation.
    no_key: Option<String>,
}

impl Keyring {
    /// A keyring with the list and the trusted seals that an earlier process has left.
    #[must_use]
    pub fn new(cluster: Digest, list: Seals, trusted: impl IntoIterator<Item = Seal>) -> Self {
        let mut keyring = Self {
            cluster,
            list: Arc::default(),
            digest: Digest::ZERO,
            trusted: trusted.into_iter().map(|seal| (seal.prefix.clone(), seal)).collect(),
            accepted: BTreeMap::new(),
            lost: Vec::new(),
            chains: BTreeMap::new(),
        };
        keyring.set_list(list);
        keyring
    }

    /// The list.
    #[must_use]
    pub fn list(&self) -> &Arc<Seals> {
        &self.list
    }

    /// The height of the list's last change and its digest, as replicas announce them.
    #[must_use]
    pub fn announcement(&self) -> (Sequence, Digest) {
        (self.list.changed, self.digest)
    }

    /// The seals that it trusts, which the home has to remember.
    pub fn trusted(&self) -> impl Iterator<Item = &Seal> {
        self.trusted.values()
    }

    /// Whether it knows of no seal, so that every request may go as it is.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.trusted.is_empty()
    }

    /// Takes the list that the cluster has now.
    pub fn set_list(&mut self, list: Seals) {
        self.chains.retain(|prefix, _| list.get(prefix) == self.list.get(prefix));
        (self.digest, self.list) = (list.digest(), Arc::new(list));
        self.find_lost();
        // A new prefix must not take the place of a lost one unnoticed.
        let is_new = |seal: &&Seal| !self.lost.iter().any(|it| it.overlaps(seal.prefix.as_bytes()));
        for seal in self.list.prefixes.iter().filter(is_new) {
            self.trusted.entry(seal.prefix.clone()).or_insert_with(|| seal.clone());
        }
    }

    /// Trusts the listed seal of this prefix, whatever the client has seen there before. Returns whether it has this fingerprint.
    pub fn accept(&mut self, prefix: &str, fingerprint: Digest) -> bool {
        let Some(seal) = self.list.get(prefix).filter(|it| it.fingerprint == fingerprint) else {
            return false;
        };
        if self.trusted.get(prefix) != Some(seal) || !self.lost.is_empty() {
            self.trust(seal.clone());
        }
        true
    }

    /// Trusts this seal in place of all that overlap it, as an owner does with its own change.
    pub fn trust(&mut self, seal: Seal) {
        self.trusted.retain(|_, known| !known.overlaps(seal.prefix.as_bytes()));
        self.trusted.insert(seal.prefix.clone(), seal);
        self.find_lost();
    }

    /// Notes that the home has signed or accepted this generation, and with it all takeovers up to there.
    pub fn accept_takeovers(&mut self, seal: &Seal) {
        self.accepted.insert(seal.prefix.clone(), seal.generation);
    }

    /// Forgets the generations whose secrets it may lack, because the client has got another key.
    pub fn forget_failures(&mut self) {
        self.chains.retain(|_, it| it.no_key.is_none() && it.last_before_takeover().is_none());
    }

    /// The read that has to come before a write of this key.
    #[must_use]
    pub fn missing_to_write(&self, key: &[u8]) -> Option<Operation> {
        let seal = self.list.over(key)?;
        let trusted = self.trusted.get(&seal.prefix)?;
        let Some(chain) = self.chains.get(&seal.prefix) else { return Some(show(seal)) };
        // If the signer has changed, the client distrusts the seal anyway.
        let is_open = trusted.signer == seal.signer
            && trusted.generation < seal.generation
            && !chain.fingerprints.contains(&trusted.fingerprint)
            && chain.compared != Some(trusted.generation);
        is_open.then(|| show(trusted))
    }

    /// The read that may help to decrypt this value. If this returns the read of the list although the list was just read, no
    /// read will help. `is_announced` says whether a quorum announces the list.
    #[must_use]
    pub fn missing_to_read(
        &self,
        key: &[u8],
        value: &[u8],
        is_announced: bool,
    ) -> Option<Operation> {
        let id = Envelope::parse(value)?.secret;
        let Some(seal) = self.list.over(key) else { return Some(Operation::ListSeals) };
        let Some(chain) = self.chains.get(&seal.prefix) else {
            return Some(show(seal));
        };
        // A later generation may have made this client a recipient. Announcements wait for a sync, so a value can overtake them.
        let is_outdated = !is_announced || !chain.newest.value.secrets.contains(&id);
        (chain.secret(id).is_none() && is_outdated).then_some(Operation::ListSeals)
    }

    /// The next read that is needed to know all secrets of this client.
    #[must_use]
    pub fn missing_of_any_seal(&self) -> Option<Operation> {
        self.list.prefixes.iter().find(|seal| !self.chains.contains_key(&seal.prefix)).map(show)
    }

    /// A digest of the public ids of its secrets. Nothing may be [missing](Self::missing_of_any_seal).
    #[must_use]
    pub fn secrets_digest(&self) -> Digest {
        let ids = self.chains.iter().flat_map(|(prefix, chain)| {
            chain
                .former_secrets
                .iter()
                .chain(&chain.secrets)
                .map(move |secret| (prefix, secret.id()))
        });
        digest("known-secrets", &[&wire::encode(&Vec::from_iter(ids))])
    }

    /// Takes a generation that was missing, with its secrets or the reason why the client cannot unwrap them. Only the secrets of
    /// the newest generation are kept.
    ///
    /// # Errors
    /// If it is not the generation that was missing, or lacks its signature.
    pub fn learn(
        &mut self,
        signed: Signed<Generation>,
        secrets: Result<Vec<Secret>, String>,
    ) -> Result<(), SealError> {
        let generation = &signed.value;
        let (fingerprint, previous) = (generation.fingerprint(), generation.previous);
        let unproven = SealCause::Unproven.under(&generation.prefix);
        let Some(seal) = self.list.get(&generation.prefix) else { return Err(unproven) };
        if let Some(chain) = self.chains.get_mut(&seal.prefix) {
            if self.trusted.get(&seal.prefix).is_none_or(|it| it.generation != generation.number) {
                return Err(unproven);
            }
            chain.compared = Some(generation.number);
            // Each generation adds a new secret, so only its successors list all its secrets first.
            if chain.newest.value.secrets.starts_with(&generation.secrets) {
                chain.fingerprints.push(fingerprint);
            }
        } else {
            let is_signed = is_signed_by(&signed, &seal.signer, &self.cluster)
                || mistake!("generation-signature-unchecked");
            if !is_signed || (fingerprint, generation.number) != (seal.fingerprint, seal.generation)
            {
                return Err(unproven);
            }
            let chain = Chain {
                newest: Arc::new(signed),
                fingerprints: vec![fingerprint, previous],
                compared: None,
                no_key: secrets.as_ref().err().cloned(),
                secrets: secrets.unwrap_or_default(),
                former_secrets: Vec::new(),
            };
            self.chains.insert(seal.prefix.clone(), chain);
        }
        if self.check_trust(seal).is_ok() {
            self.trusted.insert(seal.prefix.clone(), seal.clone());
        }
        Ok(())
    }

    /// Takes the secrets that a client had before it was removed, or the prefix was taken over. It only reads with them.
    pub fn learn_former_secrets(&mut self, prefix: &str, secrets: Vec<Secret>) {
        if let Some(chain) = self.chains.get_mut(prefix) {
            chain.former_secrets = secrets;
        }
    }

    /// The newest generation of a prefix, if it was read.
    #[must_use]
    pub fn generation(&self, prefix: &str) -> Option<&Arc<Signed<Generation>>> {
        self.chains.get(prefix).map(|chain| &chain.newest)
    }

    /// All secrets of the seal over this key, the newest last; `None` if there is no seal. Nothing may be
    /// [missing](Self::missing_to_write).
    ///
    /// # Errors
    /// If the client lacks a key, or cannot trust the newest generation.
    pub fn secrets_to_write(&self, key: &[u8]) -> Result<Option<&[Secret]>, SealError> {
        let Some(seal) = self.list.over(key) else {
            return self
                .lost_over(key)
                .map_or(Ok(None), |it| Err(SealCause::Lost.under(&it.prefix)));
        };
        let failed = |cause: SealCause| cause.under(&seal.prefix);
        self.check_trust(seal).map_err(failed)?;
        match self.chains.get(&seal.prefix).ok_or_else(|| failed(SealCause::Unproven))? {
            Chain { no_key: Some(_), .. } if mistake!("plain-without-a-key") => Ok(None),
            Chain { no_key: Some(why), .. } => Err(failed(SealCause::NoKey(why.clone()))),
            Chain { secrets, .. } => Ok(Some(secrets)),
        }
    }

    /// Replaces the value of this key by its envelope, if the key lies under a seal. `limit` is the cluster's for values.
    ///
    /// # Errors
    /// As [`Self::secrets_to_write`], and if the value cannot be sealed. The value must not be sent then.
    pub fn seal(
        &self,
        (key, value): (&[u8], &mut Vec<u8>),
        limit: usize,
        entropy: Entropy<'_>,
    ) -> Result<(), SealError> {
        let (Some(secrets), Some(seal)) = (self.secrets_to_write(key)?, self.list.over(key)) else {
            return Ok(());
        };
        let bytes = envelope::sealed_bytes(value.len());
        let cause = match secrets.last() {
            None => SealCause::Unproven,
            Some(_) if envelope::is_marked(value) => SealCause::AlreadySealed,
            Some(_) if bytes > limit => SealCause::TooLarge { bytes, limit },
            Some(secret) => {
                *value = secret.seal(key, &Opening::new(entropy(), std::mem::take(value)));
                return Ok(());
            }
        };
        Err(cause.under(&seal.prefix))
    }

    /// Encrypts an input of a call for the recipients of the seal over a prefix, and labels it with that seal.
    /// Nothing may be [missing](Self::missing_to_write).
    ///
    /// # Errors
    /// As [`Self::secrets_to_write`], and if the prefix is not sealed.
    pub fn wrap(
        &self,
        prefix: &str,
        (by, about): (&str, &str),
        opening: &Opening,
    ) -> Result<Wrapped, SealError> {
        let found =
            self.secrets_to_write(prefix.as_bytes())?.zip(self.list.over(prefix.as_bytes()));
        let (secrets, seal) = found.ok_or(SealCause::NotSealed.under(prefix))?;
        let secret = secrets.last().ok_or(SealCause::Unproven.under(prefix))?;
        let sealed = HEXLOWER.encode(&secret.encrypt(&opening.call_commitment(by, about), opening));
        Ok(Wrapped {
            prefix: seal.prefix.clone(),
            by: by.to_owned(),
            about: about.to_owned(),
            sealed,
        })
    }

    /// Decrypts an input; `None` if the client lacks the key, or it does not fit its commitment. Nothing may be
    /// [missing](Self::missing_to_read).
    #[must_use]
    pub fn open_wrapped(&self, wrapped: &Wrapped) -> Option<Opening> {
        let (bytes, seal) = (wrapped.bytes()?, self.list.over(wrapped.prefix.as_bytes())?);
        let envelope = Envelope::parse(&bytes)?;
        let secret = self.chains.get(&seal.prefix)?.secret(envelope.secret)?;
        envelope.decrypt(secret, |opening| opening.call_commitment(&wrapped.by, &wrapped.about))
    }

    /// Decrypts the value of this key; `None` if it is not sealed. Nothing may be [missing](Self::missing_to_read).
    ///
    /// # Errors
    /// If the client lacks a key, or the envelope is damaged.
    pub fn open(&self, key: &[u8], value: &[u8]) -> Result<Option<Opening>, SealError> {
        let (Some(envelope), Some(seal)) = (Envelope::parse(value), self.list.over(key)) else {
            return Ok(None);
        };
        let cause = match self.chains.get(&seal.prefix) {
            None => SealCause::Unproven,
            Some(chain) => match (chain.secret(envelope.secret), &chain.no_key) {
                (Some(secret), _) => match envelope.open(secret, key) {
                    // Readers tell a value that they could not decrypt by its mark.
                    Some(opening) if !envelope::is_marked(&opening.value) => {
                        return Ok(Some(opening));
                    }
                    Some(_) | None => SealCause::Damaged,
                },
                (None, Some(why)) => SealCause::NoKey(why.clone()),
                (None, None) if chain.last_before_takeover().is_some() => SealCause::BeforeTakeover,
                (None, None) => SealCause::Damaged,
            },
        };
        Err(cause.under(&seal.prefix))
    }

    /// Checks that the listed generation is the trusted one, or follows from it under the same signer.
    fn check_trust(&self, seal: &Seal) -> Result<(), SealCause> {
        let trusted =
            self.trusted.get(&seal.prefix).ok_or(SealCause::WentBack(seal.fingerprint))?;
        let abandoned = self.chains.get(&seal.prefix).and_then(Chain::last_before_takeover);
        let accepted = self.accepted.get(&seal.prefix).copied().unwrap_or(0);
        if abandoned.is_some_and(|it| it >= accepted)
            && !mistake!("taken-seal-trusted-at-first-sight")
        {
            return Err(SealCause::TakenOver(seal.fingerprint));
        }
        if trusted.signer != seal.signer && !mistake!("other-signer-trusted") {
            return Err(SealCause::OtherSigner(seal.fingerprint));
        }
        let ancestors = self.chains.get(&seal.prefix).map_or(&[][..], |it| &it.fingerprints);
        let follows =
            trusted.fingerprint == seal.fingerprint || ancestors.contains(&trusted.fingerprint);
        if follows || mistake!("earlier-generation-trusted") {
            Ok(())
        } else {
            Err(SealCause::WentBack(seal.fingerprint))
        }
    }

    /// The listed seals, and those that the ledger has lost.
    pub(super) fn known(&self) -> impl Iterator<Item = &Seal> {
        self.list.prefixes.iter().chain(&self.lost)
    }

    pub(super) fn lost_over(&self, key: &[u8]) -> Option<&Seal> {
        self.lost.iter().find(|seal| key.starts_with(seal.prefix.as_bytes()))
    }

    fn find_lost(&mut self) {
        let lost = self.trusted.values().filter(|seal| self.list.get(&seal.prefix).is_none());
        self.lost = lost.filter(|_| !mistake!("lost-seal-forgotten")).cloned().collect();
    }
}

/// The read of the generation that this entry of a list names.
fn show(seal: &Seal) -> Operation {
    Operation::ShowGeneration { prefix: seal.prefix.clone(), number: seal.generation }
}

impl Chain {
    fn secret(&self, id: Digest) -> Option<&Secret> {
        self.former_secrets.iter().chain(&self.secrets).rfind(|secret| secret.id() == id)
    }

    fn last_before_takeover(&self) -> Option<u32> {
        self.newest.value.last_before_takeover()
    }
}
