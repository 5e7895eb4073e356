//! Ranges of keys, and how a read filters, sorts and cuts their entries. Execution and the client, which reads in
//! pages, share these rules.

use super::{Entry, Revision};
use crate::kv::keys::{after, prefix_end};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// The keys in `from..to`. It is empty unless `from` lies below `to`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyRange {
    /// The first key.
    #[serde(with = "serde_bytes")]
    pub from: Vec<u8>,
    /// The end, exclusive; `None` is no end.
    #[serde(with = "serde_bytes")]
    pub to: Option<Vec<u8>>,
}

/// Reads the keys of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// The keys.
    pub keys: KeyRange,
    /// The revision to read; `None` is the current one. An ordered call cannot read a past one.
    pub revision: Option<Revision>,
    /// The most entries to return; 0 is no limit.
    pub limit: u64,
    /// The order of the entries. Those that compare equal stay in ascending order of keys.
    pub sort_by: SortBy,
    /// Whether the greatest entry comes first.
    pub descending: bool,
    /// Whether values are left out.
    pub keys_only: bool,
    /// Whether entries are left out.
    pub count_only: bool,
    /// Returns only the keys that were created within these bounds.
    pub created: Bounds,
    /// Returns only the keys that were last modified within these bounds.
    pub modified: Bounds,
}

/// The property by which a [`Range`] sorts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SortBy {
    /// The key.
    #[default]
    Key,
    /// Modifications since creation.
    Version,
    /// The revision that created the key.
    CreateRevision,
    /// The revision that last modified it.
    ModRevision,
    /// The value.
    Value,
}

/// Inclusive bounds on a revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// The least revision, if any.
    pub min: Option<Revision>,
    /// The greatest revision, if any.
    pub max: Option<Revision>,
}

/// The result of a [`Range`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeResult {
    /// The entries.
    pub entries: Vec<Entry>,
    /// Whether the limit left entries out.
    pub more: bool,
    /// The number of keys in the range, whatever the limit and the bounds on revisions.
    pub count: u64,
}

impl KeyRange {
    /// All keys.
    pub const ALL: Self = Self { from: Vec::new(), to: None };

    /// One key.
    #[must_use]
    pub fn key(key: impl Into<Vec<u8>>) -> Self {
        let from = key.into();
        Self { to: Some(after(&from)), from }
    }

    /// The keys that begin with a prefix.
    #[must_use]
    pub fn prefix(prefix: impl Into<Vec<u8>>) -> Self {
        let from = prefix.into();
        Self { to: prefix_end(&from), from }
    }

    /// The key, if the range is that of [one key](Self::key).
    #[must_use]
    pub fn single(&self) -> Option<&[u8]> {
        self.to.as_ref()?.strip_suffix(&[0]).filter(|key| *key == self.from)
    }

    /// Whether no key can lie in the range.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.to.as_ref().is_some_and(|to| *to <= self.from)
    }

    /// Whether a key lies in the range.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.from.as_slice() <= key && self.to.as_deref().is_none_or(|to| key < to)
    }

    /// Whether every key of `other` lies in this range.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let covers_end = |to: &Vec<u8>| other.to.as_ref().is_some_and(|other| other <= to);
        other.is_empty() || (self.from <= other.from && self.to.as_ref().is_none_or(covers_end))
    }
}

impl Range {
    /// Reads all entries of these keys at the current revision, in key order.
    #[must_use]
    pub fn new(keys: KeyRange) -> Self {
        Self {
            keys,
            revision: None,
            limit: 0,
            sort_by: SortBy::Key,
            descending: false,
            keys_only: false,
            count_only: false,
            created: Bounds::default(),
            modified: Bounds::default(),
        }
    }

    /// Whether a key with these revisions is returned, if the limit allows.
    #[must_use]
    pub fn selects(&self, create_revision: Revision, mod_revision: Revision) -> bool {
        !self.count_only
            && self.created.contains(create_revision)
            && self.modified.contains(mod_revision)
    }

    /// Whether entries come in ascending order of keys, so that those beyond the limit need only be counted.
    #[must_use]
    pub fn is_in_key_order(&self) -> bool {
        self.sort_by == SortBy::Key && !self.descending
    }

    /// Whether values have to be read, to be returned or to be sorted.
    #[must_use]
    pub fn needs_values(&self) -> bool {
        !self.count_only && (!self.keys_only || self.sort_by == SortBy::Value)
    }

    /// The result for a range of `count` keys, from its entries in any order. They may lack those that the read does
    /// not [select](Self::selects), and those that sort after the first one beyond the limit.
    #[must_use]
    pub fn finish(&self, mut entries: Vec<Entry>, count: u64) -> RangeResult {
        entries.retain(|entry| self.selects(entry.create_revision, entry.mod_revision));
        entries.sort_by(|one, other| self.order(one, other));
        let limit = usize::try_from(self.limit).ok().filter(|limit| *limit > 0);
        let more = limit.is_some_and(|limit| entries.len() > limit);
        entries.truncate(limit.unwrap_or(usize::MAX));
        if self.keys_only {
            entries.iter_mut().for_each(|entry| entry.value = Vec::new());
        }
        RangeResult { entries, more, count }
    }

    fn order(&self, one: &Entry, other: &Entry) -> Ordering {
        let ascending = match self.sort_by {
            SortBy::Key => one.key.cmp(&other.key),
            SortBy::Version => one.version.cmp(&other.version),
            SortBy::CreateRevision => one.create_revision.cmp(&other.create_revision),
            SortBy::ModRevision => one.mod_revision.cmp(&other.mod_revision),
            SortBy::Value => one.value.cmp(&other.value),
        };
        let order = if self.descending { ascending.reverse() } else { ascending };
        order.then_with(|| one.key.cmp(&other.key))
    }
}

impl Bounds {
    /// Whether a revision lies within the bounds.
    #[must_use]
    pub fn contains(self, revision: Revision) -> bool {
        self.min.is_none_or(|min| min <= revision) && self.max.is_none_or(|max| revision <= max)
    }
}
