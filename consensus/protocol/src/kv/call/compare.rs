//! The conditions of a transaction.

use super::{Entry, KeyRange, Relation};
use serde::{Deserialize, Serialize};

/// A condition on every key of a range. A range without keys compares like one key whose numbers are all 0, and fails
/// every compare of values, even [`Relation::NotEqual`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    /// The keys.
    pub keys: KeyRange,
    /// The relation that must hold between a key's property (left) and the target's value (right).
    pub relation: Relation,
    /// The property, and the value that it is compared with.
    pub target: Target,
}

/// The properties that a [`Compare`] can look at. The numbers are signed, as in etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// The value.
    Value(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The revision that created the key.
    CreateRevision(i64),
    /// The revision that last modified it.
    ModRevision(i64),
    /// Modifications since creation, 1 for a new key.
    Version(i64),
    /// The bits of its [`LeaseId`](super::LeaseId), or 0.
    Lease(i64),
}

impl Compare {
    /// Whether the condition holds for one entry of its range, or with `None` for a range without keys.
    #[must_use]
    pub fn holds(&self, entry: Option<&Entry>) -> bool {
        match entry {
            Some(entry) => self.holds_for(entry, Some(entry.value.as_slice())),
            None => self.holds_for(&Entry::default(), None),
        }
    }

    /// As [`Self::holds`], for an entry whose value is passed beside it, so that execution need not copy it.
    pub fn holds_for(&self, entry: &Entry, value: Option<&[u8]>) -> bool {
        let (number, target) = match &self.target {
            Target::Value(target) => {
                return value.is_some_and(|value| self.relation.between(value, target.as_slice()));
            }
            Target::CreateRevision(target) => (entry.create_revision.0, target),
            Target::ModRevision(target) => (entry.mod_revision.0, target),
            Target::Version(target) => (entry.version, target),
            Target::Lease(target) => (entry.lease.map_or(0, |lease| lease.0), target),
        };
        self.relation.between(&number.cast_signed(), target)
    }
}
