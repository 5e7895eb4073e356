//! The message with which a replica that is waiting to be admitted closes a client's connection.
//!
//! Its ledger is empty, so it knows no owner of the cluster. Yet the owners who vote on it have to learn from the replica itself
//! which keys are its organization's, because whoever relays its join file can add others. So it completes the handshake with any
//! key, which proves the replica's own key, and then closes the connection with this message.

use crate::governance::FirstKeys;
use crate::types::ClientId;
use crate::wire;
use conclave_crypto::digest::{Digest, digest};
use std::fmt;

const START: &str = "it is not a member yet, and names ";
const NO_OWNER: &str = "no owner";
const OWNER: &str = "the owner ";
const TERMS: &str = " with the terms ";

/// The keys that a replica names as its organization's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Introduction {
    /// Its owner.
    pub owner: Option<ClientId>,
    /// The digest of the first writer and the prefix that come with this owner.
    terms: Option<Digest>,
}

impl Introduction {
    /// The introduction of a replica with this owner. First keys count only if they have the same owner.
    #[must_use]
    pub fn new(owner: Option<ClientId>, keys: Option<&FirstKeys>) -> Self {
        Self { owner, terms: keys.filter(|it| Some(it.owner.value.key) == owner).map(terms) }
    }

    /// Reads the reason for a closed connection; `None` if it is any other.
    #[must_use]
    pub fn parse(reason: &str) -> Option<Self> {
        let named = reason.split_once(START)?.1;
        if named == NO_OWNER {
            return Some(Self::new(None, None));
        }
        let mut parts = named.strip_prefix(OWNER)?.split(TERMS);
        let owner = Some(parts.next()?.parse().ok()?);
        Some(Self { owner, terms: parts.next().map(str::parse).transpose().ok()? })
    }

    /// Whether it names this writer and prefix; `None` if it names none.
    #[must_use]
    pub fn has_terms_of(&self, keys: &FirstKeys) -> Option<bool> {
        self.terms.map(|named| named == terms(keys))
    }
}

impl fmt::Display for Introduction {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.owner, self.terms) {
            (None, _) => write!(out, "{START}{NO_OWNER}"),
            (Some(owner), None) => write!(out, "{START}{OWNER}{owner}"),
            (Some(owner), Some(terms)) => write!(out, "{START}{OWNER}{owner}{TERMS}{terms}"),
        }
    }
}

fn terms(keys: &FirstKeys) -> Digest {
    digest("first-terms", &[&wire::encode(&(keys.client.value.key, &keys.prefix))])
}
