//! The signers that a verifier demands of a receipt, beyond the f+1 that every receipt has.

use super::ReceiptError;
use crate::membership::{Genesis, Member};
use crate::quorum::Quorums;
use conclave_crypto::keys::PublicKey;
use std::collections::BTreeMap;
use std::str::FromStr;

/// The signers that a receipt needs. The default adds nothing to the usual checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    count: Option<SignerCount>,
    named: Vec<NamedSigner>,
}

/// How many of the voters have to sign. More than a quorum would prove no more, because a quorum can change the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SignerCount {
    /// A quorum: three of four.
    Quorum,
}

/// A signer as the verifier named it, with the keys that can stand for it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct NamedSigner {
    name: String,
    keys: Vec<PublicKey>,
}

/// Why a demand is invalid, or a file does not meet it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DemandError {
    /// The file proves nothing, whatever is demanded.
    #[error(transparent)]
    Receipt(#[from] ReceiptError),
    /// The demand names neither a key nor an organization that has a replica in the genesis.
    #[error(
        "{name:?} is neither a public key nor an organization with a replica in the genesis, which has {}",
        known.join(", ")
    )]
    Unknown {
        /// The name.
        name: String,
        /// The organizations that it could have named.
        known: Vec<String>,
    },
    /// Too few voters have signed.
    #[error("{found} replicas have signed it, and {needed} are demanded")]
    TooFew {
        /// The signers.
        found: usize,
        /// The demand.
        needed: usize,
    },
    /// No key of this signer has signed.
    #[error("it is not signed by {0}")]
    NotSignedBy(String),
    /// A key has signed under this organization's name, which only the voters vouch for.
    #[error(
        "it is not signed by a key that the genesis gives {name}; the voters listed {key} under that name, so demand that \
         key if {name} confirms it"
    )]
    OtherKey {
        /// The organization.
        name: String,
        /// The key.
        key: PublicKey,
    },
}

impl Demand {
    /// Demands so many signers.
    #[must_use]
    pub fn signers(self, count: SignerCount) -> Self {
        Self { count: Some(count), ..self }
    }

    /// Demands the signature of a key in hexadecimal, or of an organization. An organization stands only for its keys in the
    /// genesis, because a quorum can list any key under its name.
    ///
    /// # Errors
    /// [`DemandError::Unknown`].
    pub fn signed_by(mut self, name: &str, genesis: &Genesis) -> Result<Self, DemandError> {
        let founders = &genesis.membership.members;
        let of_organization = founders.iter().filter(|it| it.organization == name);
        let mut keys = Vec::from_iter(of_organization.map(|it| it.key));
        if keys.is_empty() {
            keys.push(name.parse().map_err(|_| {
                let mut known = Vec::from_iter(founders.iter().map(|it| it.organization.clone()));
                known.sort();
                known.dedup();
                DemandError::Unknown { name: name.to_owned(), known }
            })?);
        }
        self.named.push(NamedSigner { name: name.to_owned(), keys });
        Ok(self)
    }

    /// The fewest of these voters that meet the demand and are at least f+1, in id order. The first ones are preferred.
    ///
    /// # Errors
    /// If all of them together are not enough.
    #[doc(hidden)]
    pub fn choose(&self, voters: &[Member], sizes: Quorums) -> Result<Vec<Member>, DemandError> {
        let needed = self.count.map_or(sizes.f_plus_one(), |SignerCount::Quorum| sizes.quorum());
        let first_of = |named: &NamedSigner| voters.iter().find(|it| named.keys.contains(&it.key));
        let mut chosen =
            BTreeMap::from_iter(self.named.iter().filter_map(first_of).map(|it| (it.id, it)));
        for voter in voters {
            if chosen.len() < needed {
                chosen.insert(voter.id, voter);
            }
        }
        if chosen.len() < needed {
            return Err(DemandError::TooFew { found: chosen.len(), needed });
        }
        self.check(voters, sizes).map(|()| chosen.into_values().cloned().collect())
    }

    /// Demands the signature of one of these keys, under this name.
    #[must_use]
    #[doc(hidden)]
    pub fn signed_by_any(mut self, name: &str, keys: &[PublicKey]) -> Self {
        self.named.push(NamedSigner { name: name.to_owned(), keys: keys.to_vec() });
        self
    }

    /// Checks the signatures of one statement. `sizes` are those of the voters that could have signed it.
    pub(super) fn check(&self, signers: &[Member], sizes: Quorums) -> Result<(), DemandError> {
        let needed = match self.count {
            None => 0,
            Some(SignerCount::Quorum) => sizes.quorum(),
        };
        if signers.len() < needed {
            return Err(DemandError::TooFew { found: signers.len(), needed });
        }
        let has_signed =
            |named: &&NamedSigner| signers.iter().any(|it| named.keys.contains(&it.key));
        let Some(missing) = self.named.iter().find(|named| !has_signed(named)) else {
            return Ok(());
        };
        let name = missing.name.clone();
        Err(match signers.iter().find(|it| it.organization == name) {
            Some(other) => DemandError::OtherKey { name, key: other.key },
            None => DemandError::NotSignedBy(name),
        })
    }
}

impl FromStr for SignerCount {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "quorum" => Ok(Self::Quorum),
            _ => Err("expected quorum"),
        }
    }
}
