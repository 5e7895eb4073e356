//! Decides whether bytes may leave the client. A value that has left cannot be taken back, even if the cluster refuses it.

use super::inputs::{OPENED, envelopes_in, has_opened};
use super::{Keyring, SealCause, SealError};
use crate::governance::seals::{Generation, Seal};
use crate::kv::call::KeyRange;
use crate::kv::{ExaminedKeys, HasValues};
use conclave_crypto::digest::Digest;
use conclave_crypto::envelope::Envelope;
use conclave_crypto::mistake;
use std::collections::BTreeSet;

/// The organizations that a writer allows to read its values, its own among them. To demand just any seal would accept a rival's.
pub type Readers = BTreeSet<String>;

/// A part of a request that may hold a secret, exactly as it would be sent.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Outgoing<'a> {
    /// A key and its new value.
    Put(&'a [u8], &'a [u8]),
    /// Values that replicas are to compare or sort.
    Examined(&'a ExaminedKeys<'a>),
    /// The input of an application.
    Input(&'a str),
}

/// The reason why a request must not be sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Withheld {
    /// It breaks a rule of a sealed prefix.
    #[error("{}", .0.cause)]
    Sealed(SealError),
    /// The writer has named its readers, and this key lies under no seal.
    #[error(
        "{0:?} is under no sealed prefix, so every organization could read its value; check it against `conclave sealed list` \
         (`sealed setup` seals for a partner that came late)"
    )]
    Unsealed(String),
    /// The home has an encryption key, and this key lies under neither a seal nor a public prefix.
    #[error(
        "{0:?} is under no sealed prefix, so every organization could read its value; check it against `conclave sealed list` \
         (`sealed setup` seals for a partner that came late), or if the value is public, add --public, or list its prefix in public_prefixes of client.toml (`conclave sealed key --public PREFIX`)"
    )]
    NotPublic(String),
    /// The seal over this key has these recipients, which the writer has not named.
    #[error(
        "{0:?} is also sealed for {1:?}; if they may read it, give this command or gateway one --sealed-for for each (in a URL, sealed_for), and otherwise choose another prefix or have the seal changed"
    )]
    OtherReaders(String, Vec<String>),
    /// The envelope for this key has a secret that others than the present recipients of its seal may know.
    #[error(
        "the envelope for {0:?} was not made for the present recipients of that seal, so others may read it; encrypt the value again"
    )]
    ForeignEnvelope(String),
    /// The writer has named its readers, and an input has no envelope.
    #[error(
        "the input has no envelope, so every organization could read all of it; wrap its secret fields, as with --wrap"
    )]
    Unwrapped,
    /// An input has the plaintext of an envelope.
    #[error(
        "the input has a field {OPENED}, which would publish a sealed value, so nothing was sent; remove the field"
    )]
    Opened,
}

impl From<SealError> for Withheld {
    fn from(error: SealError) -> Self {
        Self::Sealed(error)
    }
}

impl Outgoing<'_> {
    /// Checks that a plain value is meant for keys under one of these prefixes. A home with an encryption key asks this, so that a
    /// mistyped key publishes nothing.
    ///
    /// # Errors
    /// If the value is neither empty nor an envelope, and no prefix covers its keys.
    pub fn check_public<'p>(
        self,
        mut prefixes: impl Iterator<Item = &'p [u8]>,
    ) -> Result<(), Withheld> {
        let (first, range, value) = match self {
            Self::Put(key, value) => (key, None, value),
            Self::Examined(ExaminedKeys { keys, value: Some(value) }) => {
                (&keys.from[..], Some(keys), *value)
            }
            Self::Examined(_) | Self::Input(_) => return Ok(()),
        };
        let covers = |prefix: &[u8]| {
            first.starts_with(prefix) && range.is_none_or(|it| KeyRange::prefix(prefix).covers(it))
        };
        if value.is_empty() || secret_of(value).is_some() || prefixes.any(covers) {
            Ok(())
        } else {
            Err(Withheld::NotPublic(text(first)))
        }
    }
}

impl Keyring {
    /// Decides whether these bytes may be sent. Every path that sends a value asks this. If the writer has named its `readers`,
    /// nothing may be [missing](Self::missing_to_write) for the key, or for the prefixes of an input's envelopes.
    ///
    /// # Errors
    /// If they would publish a sealed value, or others than `readers` could read them.
    pub fn check_outgoing(
        &self,
        bytes: Outgoing<'_>,
        readers: Option<&Readers>,
    ) -> Result<(), Withheld> {
        match bytes {
            Outgoing::Put(key, value) => self.check_sealed(key, value)?,
            Outgoing::Examined(examined) => self.check_one_examined(examined)?,
            Outgoing::Input(json) if has_opened(json) => return Err(Withheld::Opened),
            Outgoing::Input(_) => {}
        }
        let Some(readers) = readers else { return Ok(()) };
        match bytes {
            // The key of a lock has no value that it could publish.
            Outgoing::Put(_, []) => Ok(()),
            Outgoing::Put(key, value) => self.check_readers(key, secret_of(value), readers),
            Outgoing::Examined(ExaminedKeys { keys, value: Some(value) })
                if secret_of(value).is_none() =>
            {
                Err(Withheld::Unsealed(text(&keys.from)))
            }
            Outgoing::Examined(_) => Ok(()),
            Outgoing::Input(json) => match &envelopes_in(json.as_bytes())[..] {
                [] => Err(Withheld::Unwrapped),
                envelopes => envelopes.iter().try_for_each(|it| {
                    let secret = it.bytes().and_then(|bytes| secret_of(&bytes));
                    self.check_readers(it.prefix.as_bytes(), secret, readers)
                }),
            },
        }
    }

    /// Checks that the seal over this key has no expelled recipient. Nothing may be [missing](Self::missing_to_write).
    ///
    /// # Errors
    /// If it has one. Nothing may be encrypted for that seal then.
    pub fn check_recipients(
        &self,
        key: &[u8],
        expelled: &BTreeSet<String>,
    ) -> Result<(), SealError> {
        let newest = self.list().over(key).and_then(|seal| self.generation(&seal.prefix));
        let Some(newest) = newest.map(|it| &it.value) else { return Ok(()) };
        let sealer = &newest.organization;
        let cause = match newest.recipients().find(|it| expelled.contains(&it.organization)) {
            _ if expelled.contains(sealer) => SealCause::SealerExpelled(sealer.clone()),
            Some(it) => SealCause::RecipientExpelled {
                recipient: it.organization.clone(),
                sealer: sealer.clone(),
            },
            None => return Ok(()),
        };
        Err(cause.under(&newest.prefix))
    }

    /// Checks a value that is to be sent as it is.
    ///
    /// # Errors
    /// If it is plain, and its key lies under a seal.
    pub fn check_sealed(&self, key: &[u8], value: &[u8]) -> Result<(), SealError> {
        match self.list().over(key).or_else(|| self.lost_over(key)) {
            Some(seal) if Envelope::parse(value).is_none() => {
                Err(SealCause::Plain.under(&seal.prefix))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that a request compares and sorts no sealed values. It may compare with an envelope, which tells nobody anything.
    ///
    /// # Errors
    /// If it does. The request must not be sent then.
    pub fn check_examined(&self, request: &impl HasValues) -> Result<(), SealError> {
        request.examined().iter().try_for_each(|it| self.check_one_examined(it))
    }

    fn check_one_examined(
        &self,
        ExaminedKeys { keys, value }: &ExaminedKeys<'_>,
    ) -> Result<(), SealError> {
        // A range that ends before it begins has no keys, but its value is still meant for those that it names.
        let named =
            [&keys.from].into_iter().chain(&keys.to).filter(|_| keys.is_empty() && value.is_some());
        let is_meant = |seal: &&Seal| {
            seal.meets(keys) || named.clone().any(|it| it.starts_with(seal.prefix.as_bytes()))
        };
        let Some(seal) = self.known().find(is_meant) else { return Ok(()) };
        match value {
            None => Err(SealCause::Sorted.under(&seal.prefix)),
            Some(value) if Envelope::parse(value).is_some() => Ok(()),
            Some(_) if mistake!("sealed-value-compared") => Ok(()),
            Some(_) => Err(SealCause::Compared.under(&seal.prefix)),
        }
    }

    /// Checks that a secret belongs to the seal over this key, and that the seal has no other recipients than these.
    fn check_readers(
        &self,
        key: &[u8],
        secret: Option<Digest>,
        readers: &Readers,
    ) -> Result<(), Withheld> {
        let seal = self.secrets_to_write(key)?.and(self.list().over(key));
        let newest = seal.and_then(|it| self.generation(&it.prefix));
        let newest: &Generation = &newest.ok_or_else(|| Withheld::Unsealed(text(key)))?.value;
        // The sealer knows the secrets, even if liars have let it omit itself.
        let all = newest.recipients().map(|it| &it.organization).chain([&newest.organization]);
        let others = BTreeSet::from_iter(all.filter(|it| !readers.contains(*it)).cloned());
        if !others.is_empty() && !mistake!("any-seal-suits-the-readers") {
            return Err(Withheld::OtherReaders(text(key), Vec::from_iter(others)));
        }
        if secret.is_some_and(|it| unshared_secrets(newest).any(|own| *own == it)) {
            Ok(())
        } else {
            Err(Withheld::ForeignEnvelope(text(key)))
        }
    }
}

/// The secrets that no removed or replaced key has had. The earlier ones among them let a caller retry with its first envelope.
fn unshared_secrets(newest: &Generation) -> impl Iterator<Item = &Digest> {
    let last_shared = newest.former_keys.iter().map(|it| it.generation).max().unwrap_or(0);
    newest.secrets.iter().rev().take(newest.number.saturating_sub(last_shared) as usize)
}

fn secret_of(value: &[u8]) -> Option<Digest> {
    Envelope::parse(value).map(|it| it.secret)
}

/// The beginning of a key, for an error.
fn text(key: &[u8]) -> String {
    String::from_utf8_lossy(key).chars().take(200).collect()
}
