//! The statement by which a key enters a cluster.
//!
//! A key becomes a replica's, an owner's or a client's only with its own signature. Otherwise a liar could register the
//! keys of others before they do. The signature covers no cluster id, because a genesis is assembled from such
//! statements.
//!
//! Anybody who sees a statement can submit it. So a key that is to be an owner's signs it as another kind, with which
//! nobody can register the key as a client's first.

use super::kind;
use super::membership::Member;
use super::types::ReplicaId;
use super::wire;
use conclave_crypto::SigningError;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::{PublicKey, SecretKey, VerifyingKey};
use conclave_crypto::mistake;
use conclave_crypto::signature::{Signable, Signed, signing_bytes};
use serde::{Deserialize, Serialize};

/// A key's statement that it belongs to an organization. A join file holds it with its signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Join {
    /// The key, which signs this statement.
    pub key: PublicKey,
    /// The organization.
    pub organization: String,
    /// The id and addresses of a new replica. Without them the key may become a client's, an owner's, or the next key
    /// of one of the organization's replicas.
    pub seat: Option<Seat>,
}

/// The id and addresses with which a new replica joins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    /// An id that no replica of the cluster has had.
    pub id: ReplicaId,
    /// Where its peers reach it: `host:port`.
    pub address: String,
    /// Where clients reach it: `host:port`.
    pub client_address: String,
}

impl Signable for Join {
    const KIND: u8 = kind::JOIN;
    fn epoch(&self) -> u64 {
        0
    }
    fn body(&self) -> Vec<u8> {
        wire::encode(self)
    }
}

impl Join {
    /// Signs the statement of this key.
    #[must_use]
    pub fn sign(key: &SecretKey, organization: &str, seat: Option<Seat>) -> Signed<Self> {
        Self::try_sign(key, organization, seat).expect("the key is not external")
    }

    /// As [`Self::sign`], for a key that may be external.
    ///
    /// # Errors
    /// When an external key does not sign.
    pub fn try_sign(
        key: &SecretKey,
        organization: &str,
        seat: Option<Seat>,
    ) -> Result<Signed<Self>, SigningError> {
        let join = Self { key: key.public(), organization: organization.to_owned(), seat };
        Signed::try_sign(join, key, &Digest::ZERO)
    }

    /// Signs a statement by which this key can only become an owner, from cluster version 3 on.
    ///
    /// # Errors
    /// When an external key does not sign.
    pub fn try_sign_for_owner(
        key: &SecretKey,
        organization: &str,
    ) -> Result<Signed<Self>, SigningError> {
        let value = Self { key: key.public(), organization: organization.to_owned(), seat: None };
        Ok(Signed { signature: key.try_sign(&value.owner_bytes())?, value })
    }

    /// Whether the key is usable and has signed the statement [for an owner](Self::try_sign_for_owner).
    #[must_use]
    pub fn is_for_owner(signed: &Signed<Self>) -> bool {
        VerifyingKey::try_from(&signed.value.key)
            .is_ok_and(|key| key.verify(&signed.value.owner_bytes(), &signed.signature).is_ok())
    }

    /// Whether the key is usable and has signed the statement for any use.
    #[must_use]
    pub fn is_authentic(signed: &Signed<Self>) -> bool {
        VerifyingKey::try_from(&signed.value.key).is_ok_and(|key| {
            signed.verify(&key, &Digest::ZERO).is_ok() || mistake!("join-signature-unchecked")
        })
    }

    /// The replica that joins, if the statement has a seat.
    #[must_use]
    pub fn member(&self) -> Option<Member> {
        let Seat { id, address, client_address } = self.seat.clone()?;
        let organization = self.organization.clone();
        Some(Member { id, organization, key: self.key, address, client_address })
    }

    fn owner_bytes(&self) -> Vec<u8> {
        signing_bytes(&Digest::ZERO, 0, kind::OWNER_JOIN, &self.body())
    }
}
