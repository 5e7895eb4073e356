//! Sealed prefixes, under which clients encrypt all values for chosen organizations.
//!
//! An organization publishes its encryption key as a [`Recipient`]. An owner seals a prefix with a first [`Generation`], and changes
//! its recipients with each further one. The list [`Seals`] names the newest generation of each prefix. Replicas check who may do
//! what, and never see a secret.

use crate::kv::call::{KeyRange, Revision};
use crate::types::{ClientId, Sequence};
use crate::{kind, wire};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::encryption_key::{ALGORITHM, EncryptionKey};
use conclave_crypto::envelope::Secret;
use conclave_crypto::keys::VerifyingKey;
use conclave_crypto::signature::{Signable, Signed};
use serde::{Deserialize, Serialize};

/// The most bytes of a sealed prefix.
pub const PREFIX_BYTES_MAX: usize = 128;
/// The most prefixes that one organization seals.
pub const OWN_SEALS_MAX: usize = 64;
/// The most sealed prefixes of a cluster, so that their list fits into a reply.
pub const SEALS_MAX: usize = 4096;
/// The most recipients of a generation.
pub const RECIPIENTS_MAX: usize = 32;
/// The most generations of a prefix since it was sealed or taken over.
pub const GENERATIONS_MAX: u32 = 256;
/// The most secrets of a generation, with those of earlier clusters, so that it fits into a request.
pub const SECRETS_MAX: usize = 1024;
/// The most former keys that a generation lists.
pub const FORMER_KEYS_MAX: usize = 1024;
/// The most by which a key's number exceeds its predecessor's. Otherwise the thief of an owner's key could take the highest one.
pub const KEY_NUMBER_STEP_MAX: u32 = 1000;
/// The highest number of a published key. A thief can publish without end, so the numbers above are left to recipient files.
pub const PUBLISHED_NUMBER_MAX: u32 = (1 << 31) - 1;

/// The first byte of the key of each generation's row in [`Table::Coordination`](crate::table::Table::Coordination). The number (4, big endian) and the prefix follow.
pub const GENERATION_ROWS: u8 = b'g';

/// An organization's public encryption key. One of its owners signs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipient {
    /// The algorithms of the key: [`ALGORITHM`].
    pub algorithm: u8,
    /// The organization.
    pub organization: String,
    /// The key's number, from 1. A higher one replaces it.
    pub number: u32,
    /// The key.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// The owner that signs.
    pub owner: ClientId,
}

/// The recipients of a prefix until the next change. An owner of the sealing organization signs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generation {
    /// The prefix.
    pub prefix: String,
    /// The sealing organization, which is one of the recipients.
    pub organization: String,
    /// Its number, from 1.
    pub number: u32,
    /// The fingerprint of the generation before it, or zero.
    pub previous: Digest,
    /// The ids of all secrets since the prefix was sealed or taken over. The last one is new, and encrypts what is written from now on.
    pub secrets: Vec<Digest>,
    /// The recipients in the order of their names.
    pub wraps: Vec<Wrap>,
    /// The keys of earlier generations that this one lacks, in the order in which they left.
    pub former_keys: Vec<FormerKey>,
    /// The owner that signs.
    pub signer: ClientId,
}

/// All secrets of a generation, encrypted for one recipient.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wrap {
    /// The recipient.
    pub recipient: Signed<Recipient>,
    /// The ciphertext.
    #[serde(with = "serde_bytes")]
    pub secrets: Vec<u8>,
}

/// A key that was removed or replaced. Its holder finds the secrets of its time with one read, however many generations there are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerKey {
    /// The key's number.
    pub number: u32,
    /// The digest of the public key.
    pub digest: Digest,
    /// The last generation that has a wrap for it.
    pub generation: u32,
}

/// The sealed prefixes of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seals {
    /// The height of the last change; 0 if there was none.
    pub changed: Sequence,
    /// The seals in the order of their prefixes, which do not overlap.
    pub prefixes: Vec<Seal>,
    /// The newest key of each organization that was published, or that a generation has named.
    pub keys: Vec<NewestKey>,
}

/// A sealed prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// The prefix.
    pub prefix: String,
    /// The sealing organization.
    pub organization: String,
    /// The revision of the store when the prefix was sealed. Values up to this revision are plain.
    pub since: Revision,
    /// The number of the newest generation.
    pub generation: u32,
    /// That generation's fingerprint.
    pub fingerprint: Digest,
    /// That generation's signer.
    pub signer: ClientId,
}

/// An organization's encryption key with the highest number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewestKey {
    /// The organization.
    pub organization: String,
    /// The key's number.
    pub number: u32,
    /// The owner that made the key.
    pub owner: ClientId,
}

impl Recipient {
    /// The recipient that this owner has yet to sign.
    #[must_use]
    pub fn new(organization: String, number: u32, key: &EncryptionKey, owner: ClientId) -> Self {
        Self { algorithm: ALGORITHM, organization, number, key: key.public().to_vec(), owner }
    }
}

impl FormerKey {
    /// The entry for a recipient whose last generation has this number.
    #[must_use]
    pub fn of(recipient: &Recipient, generation: u32) -> Self {
        Self { number: recipient.number, digest: Self::digest_of(&recipient.key), generation }
    }

    /// Whether it names this public key.
    #[must_use]
    pub fn names(&self, key: &[u8]) -> bool {
        self.digest == Self::digest_of(key)
    }

    fn digest_of(key: &[u8]) -> Digest {
        digest("former-key", &[key])
    }
}

impl Signable for Recipient {
    const KIND: u8 = kind::RECIPIENT;
    fn epoch(&self) -> u64 {
        0
    }
    fn body(&self) -> Vec<u8> {
        wire::encode(self)
    }
}

impl Generation {
    /// The digest that names it.
    #[must_use]
    pub fn fingerprint(&self) -> Digest {
        digest("generation", &[&self.body()])
    }

    /// The recipients in the order of their names.
    pub fn recipients(&self) -> impl Iterator<Item = &Recipient> {
        self.wraps.iter().map(|wrap| &wrap.recipient.value)
    }

    /// The secrets, if this is the key of a recipient and its wrap holds the secrets that the generation names.
    #[must_use]
    pub fn unwrap(&self, key: &EncryptionKey, cluster: &Digest) -> Option<Vec<Secret>> {
        let wrap = self.wraps.iter().find(|it| it.recipient.value.key == key.public())?;
        let secrets = key.unwrap(&self.context(cluster), &wrap.secrets)?;
        secrets.iter().map(Secret::id).eq(self.secrets.iter().copied()).then_some(secrets)
    }

    /// How many generations can follow this one, unless the prefix is taken over.
    #[must_use]
    pub fn successors_left(&self) -> usize {
        let count = self.number - self.last_before_takeover().unwrap_or(0);
        (GENERATIONS_MAX.saturating_sub(count) as usize)
            .min(SECRETS_MAX.saturating_sub(self.secrets.len()))
    }

    /// HPKE's `info`, which keeps a wrap from being used anywhere else.
    pub(crate) fn context(&self, cluster: &Digest) -> Vec<u8> {
        wire::encode(&(cluster, &self.prefix, self.number))
    }

    /// The key of a generation's row in [`Table::Coordination`](crate::table::Table::Coordination).
    #[must_use]
    pub fn row_key(prefix: &str, number: u32) -> Vec<u8> {
        [&[GENERATION_ROWS][..], &number.to_be_bytes(), prefix.as_bytes()].concat()
    }
}

impl Signable for Generation {
    const KIND: u8 = kind::GENERATION;
    fn epoch(&self) -> u64 {
        0
    }
    fn body(&self) -> Vec<u8> {
        wire::encode(self)
    }
}

/// Whether this key has signed a recipient or a generation for this cluster.
#[must_use]
pub fn is_signed_by<T: Signable>(signed: &Signed<T>, signer: &ClientId, cluster: &Digest) -> bool {
    VerifyingKey::try_from(signer).is_ok_and(|key| signed.verify(&key, cluster).is_ok())
}

impl Seal {
    /// The seal whose newest generation this is.
    #[must_use]
    pub fn of(generation: &Generation, since: Revision) -> Self {
        Self {
            prefix: generation.prefix.clone(),
            organization: generation.organization.clone(),
            since,
            generation: generation.number,
            fingerprint: generation.fingerprint(),
            signer: generation.signer,
        }
    }

    /// Whether a key with this prefix could lie under the seal.
    #[must_use]
    pub fn overlaps(&self, prefix: &[u8]) -> bool {
        prefix.starts_with(self.prefix.as_bytes()) || self.prefix.as_bytes().starts_with(prefix)
    }

    /// Whether a key of this range could lie under the seal.
    #[must_use]
    pub fn meets(&self, keys: &KeyRange) -> bool {
        let prefix = self.prefix.as_bytes();
        !keys.is_empty() && (keys.from.starts_with(prefix) || keys.contains(prefix))
    }
}

impl Seals {
    /// The digest that replicas announce.
    #[must_use]
    pub fn digest(&self) -> Digest {
        digest("seals", &[&wire::encode(self)])
    }

    /// The seal under which this key lies.
    #[must_use]
    pub fn over(&self, key: &[u8]) -> Option<&Seal> {
        let below = self.prefixes.partition_point(|seal| seal.prefix.as_bytes() <= key);
        self.prefixes[..below].last().filter(|seal| key.starts_with(seal.prefix.as_bytes()))
    }

    /// The seal of exactly this prefix.
    #[must_use]
    pub fn get(&self, prefix: &str) -> Option<&Seal> {
        self.over(prefix.as_bytes()).filter(|seal| seal.prefix == prefix)
    }

    /// A seal under which a key with this prefix could lie.
    #[must_use]
    pub fn overlapping(&self, prefix: &[u8]) -> Option<&Seal> {
        let below = self.prefixes.partition_point(|seal| seal.prefix.as_bytes() < prefix);
        self.over(prefix).or_else(|| self.prefixes.get(below).filter(|it| it.overlaps(prefix)))
    }

    /// The newest key of an organization, if the ledger knows one.
    #[must_use]
    pub fn newest_key(&self, organization: &str) -> Option<&NewestKey> {
        self.keys.iter().find(|key| key.organization == organization)
    }

    /// Whether the ledger has a later key of this recipient's organization.
    #[must_use]
    pub fn has_replaced(&self, recipient: &Recipient) -> bool {
        self.newest_key(&recipient.organization).is_some_and(|it| it.number > recipient.number)
    }

    /// Makes a generation that was checked the newest of its prefix, in the block at this height.
    pub fn add(&mut self, generation: &Generation, height: Sequence, revision: Revision) {
        let prefix = &generation.prefix;
        let seal = Seal::of(generation, self.get(prefix).map_or(revision, |seal| seal.since));
        match self.prefixes.binary_search_by(|it| it.prefix.cmp(prefix)) {
            Ok(at) => self.prefixes[at] = seal,
            Err(at) => self.prefixes.insert(at, seal),
        }
        generation.recipients().for_each(|it| self.note_key(it));
        self.changed = height;
    }

    /// Makes this key the newest of its organization, unless a later one is known.
    pub fn note_key(&mut self, Recipient { organization, number, owner, .. }: &Recipient) {
        let key = NewestKey { organization: organization.clone(), number: *number, owner: *owner };
        match self.keys.binary_search_by(|it| it.organization.cmp(organization)) {
            Ok(at) if self.keys[at].number < *number => self.keys[at] = key,
            Ok(_) => {}
            Err(at) => self.keys.insert(at, key),
        }
    }
}
