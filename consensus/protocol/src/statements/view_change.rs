//! The signed messages of a view change (OSDI'99 §4.4).

use super::certificate::{Short, Statement, Vote};
use super::prepared::PreparedCertificate;
use crate::message::CheckpointCertificate;
use crate::types::{Epoch, ReplicaId, Sequence, View};
use crate::{kind, wire};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::signature::{Signable, Signed};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

/// OSDI'99 §4.4 VIEW-CHANGE.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewChange {
    /// The epoch.
    pub epoch: Epoch,
    /// The view its sender wants to enter.
    pub view: View,
    /// Its sender.
    pub replica: ReplicaId,
    /// h: the last stable checkpoint its sender has proof of, or the epoch's base.
    pub stable: Sequence,
    /// C: the proof; none for the epoch's base.
    pub certificate: Option<CheckpointCertificate>,
    /// P: for each sequence in (h, h+L] that prepared, the certificate of the highest view, in order.
    pub prepared: Vec<PreparedCertificate>,
}

impl Signable for ViewChange {
    const KIND: u8 = kind::VIEW_CHANGE;
    fn epoch(&self) -> u64 {
        self.epoch.0
    }
    fn body(&self) -> Vec<u8> {
        wire::encode(self)
    }
}

/// OSDI'99 §4.4 NEW-VIEW. It holds V as digests, and O without the batches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewView {
    /// The epoch.
    pub epoch: Epoch,
    /// The view that starts.
    pub view: View,
    /// V: exactly a quorum of VIEW-CHANGEs, by sender, each as its digest (`Sealed::name`).
    pub changes: Vec<(ReplicaId, Digest)>,
    /// O: the new primary's PRE-PREPAREs, sequence by sequence without gaps.
    pub proposals: Vec<Vote>,
}

impl Signable for NewView {
    const KIND: u8 = kind::NEW_VIEW;
    fn epoch(&self) -> u64 {
        self.epoch.0
    }
    fn body(&self) -> Vec<u8> {
        wire::encode(self)
    }
}

/// A signed value with its name: a digest of the value without its signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sealed<T> {
    /// The value and its signature.
    pub signed: Signed<T>,
    name: Digest,
}

impl<T: Signable> Sealed<T> {
    /// Computes the name of a signed value.
    #[must_use]
    pub fn new(signed: Signed<T>) -> Self {
        let name = Self::name_of(&signed.value.body());
        Self { signed, name }
    }

    /// The name of the value with this encoding.
    #[must_use]
    pub fn name_of(body: &[u8]) -> Digest {
        digest("sealed", &[&[T::KIND], body])
    }

    /// The digest that names the value.
    #[must_use]
    pub fn name(&self) -> Digest {
        self.name
    }

    /// The signed value.
    #[must_use]
    pub fn value(&self) -> &T {
        &self.signed.value
    }
}

impl<T: Serialize> Serialize for Sealed<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.signed.serialize(serializer)
    }
}

impl<'de, T: Signable + Deserialize<'de>> Deserialize<'de> for Sealed<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::new(Signed::deserialize(deserializer)?))
    }
}

impl fmt::Display for ViewChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "VIEW-CHANGE e{} v{} h={} P=[", self.epoch, self.view, self.stable)?;
        for (i, certificate) in self.prepared.iter().enumerate() {
            let Statement { view, sequence, digest, .. } = certificate.statement;
            let space = if i == 0 { "" } else { " " };
            write!(f, "{space}n{sequence}@v{view}:{}", Short(digest))?;
        }
        write!(f, "]")
    }
}

impl fmt::Display for NewView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NEW-VIEW e{} v{} V=[", self.epoch, self.view)?;
        for (i, (replica, _)) in self.changes.iter().enumerate() {
            write!(f, "{}r{replica}", if i == 0 { "" } else { " " })?;
        }
        write!(f, "] O=[")?;
        for (i, vote) in self.proposals.iter().enumerate() {
            let space = if i == 0 { "" } else { " " };
            write!(f, "{space}n{}:{}", vote.statement.sequence, Short(vote.statement.digest))?;
        }
        write!(f, "]")
    }
}
