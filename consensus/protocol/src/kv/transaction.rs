//! Transactions, the store's only requests in cluster version 1, and their answers.

use super::keys::prefix_end;
use crate::types::Sequence;
use crate::wire;
use serde::{Deserialize, Serialize};

/// One atomic transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// The conditions for `then`; all must hold.
    pub compares: Vec<Compare>,
    /// Runs when all compares hold.
    pub then: Vec<Operation>,
    /// Runs when a compare does not hold.
    pub otherwise: Vec<Operation>,
}

/// One condition on one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    /// The key.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// The relation that must hold between the key's property (left) and the target's value (right).
    pub relation: Relation,
    /// The property, and the value that it is compared with.
    pub target: Target,
}

/// The relations of a [`Compare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Relation {
    /// =
    Equal,
    /// !=
    NotEqual,
    /// <
    Less,
    /// >
    Greater,
}

impl Relation {
    /// Its sign in scripts and in JSON.
    #[must_use]
    pub const fn symbol(self) -> &'static str {
        match self {
            Self::Equal => "=",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::Greater => ">",
        }
    }
}

/// The properties a [`Compare`] can look at. An absent key has revisions and version 0 and no value;
/// a value compare on an absent key holds only for NotEqual.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// The value.
    Value(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The height that created the key.
    CreateRevision(u64),
    /// The height that last modified it.
    ModRevision(u64),
    /// Modifications since creation, 1 for a new key.
    Version(u64),
}

/// One step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Sets a key.
    Put {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
        /// The new value.
        #[serde(with = "serde_bytes")]
        value: Vec<u8>,
    },
    /// Reads a key.
    Get {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
    },
    /// Removes a key.
    Delete {
        /// The key.
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
    },
    /// Reads keys in `from..to` in order; results are capped at 1 MiB and `limit`.
    Range {
        /// First key.
        #[serde(with = "serde_bytes")]
        from: Vec<u8>,
        /// End, exclusive; `None` reads to the end.
        to: Option<serde_bytes::ByteBuf>,
        /// The most entries to read; 0 means that only the cap of 1 MiB applies.
        limit: u32,
    },
}

/// A key with its value and its revisions, as a read returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyValue {
    /// The key.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// Its value.
    #[serde(with = "serde_bytes")]
    pub value: Vec<u8>,
    /// The height that created it.
    pub create_revision: Sequence,
    /// The height that last modified it.
    pub mod_revision: Sequence,
    /// Modifications since creation, from 1.
    pub version: u64,
}

/// The state machine's answer to a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The transaction ran.
    Done {
        /// Whether all compares held.
        succeeded: bool,
        /// One per operation that ran, in order.
        results: Vec<OperationResult>,
    },
    /// The transaction was refused and changed nothing.
    Refused(crate::outcome::Refusal),
}

/// The result of one [`Operation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationResult {
    /// Of a Put: the key's new version.
    Put {
        /// Modifications since creation, from 1.
        version: u64,
    },
    /// Of a Get: the key, if it exists.
    Get(Option<KeyValue>),
    /// Of a Delete: whether the key was there.
    Delete {
        /// Whether the key was there.
        deleted: bool,
    },
    /// Of a Range.
    Range {
        /// The entries in the range, in key order.
        entries: Vec<KeyValue>,
        /// Whether the cap or the limit left entries out.
        more: bool,
    },
}

impl Transaction {
    /// Runs one operation unconditionally.
    #[must_use]
    pub fn of(operation: Operation) -> Self {
        Self { then: vec![operation], ..Self::default() }
    }

    /// Sets a key.
    #[must_use]
    pub fn put(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Self {
        Self::of(Operation::Put { key: key.into(), value: value.into() })
    }

    /// Sets many keys at once, in this order.
    #[must_use]
    pub fn put_all(pairs: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> Self {
        let then = pairs.into_iter().map(|(key, value)| Operation::Put { key, value }).collect();
        Self { then, ..Self::default() }
    }

    /// Reads a key.
    #[must_use]
    pub fn get(key: impl Into<Vec<u8>>) -> Self {
        Self::of(Operation::Get { key: key.into() })
    }

    /// Removes a key.
    #[must_use]
    pub fn delete(key: impl Into<Vec<u8>>) -> Self {
        Self::of(Operation::Delete { key: key.into() })
    }

    /// Sets a key to `new` if it holds `expected` (`None`: if it is absent); reads it otherwise.
    #[must_use]
    pub fn compare_and_swap(
        key: impl Into<Vec<u8>>,
        expected: Option<Vec<u8>>,
        new: impl Into<Vec<u8>>,
    ) -> Self {
        let key = key.into();
        let target = expected.map_or(Target::Version(0), Target::Value);
        Self {
            compares: vec![Compare { key: key.clone(), relation: Relation::Equal, target }],
            then: vec![Operation::Put { key: key.clone(), value: new.into() }],
            otherwise: vec![Operation::Get { key }],
        }
    }

    /// Reads the keys that start with `prefix`, at most `limit` of them; 0 means that only the cap on bytes applies. To
    /// read the next page after an answer with `more`, pass the key at which it begins as `from`.
    #[must_use]
    pub fn prefix(prefix: &[u8], from: Option<Vec<u8>>, limit: u32) -> Self {
        Self::of(Operation::Range {
            from: from.unwrap_or_else(|| prefix.to_vec()),
            to: prefix_end(prefix).map(serde_bytes::ByteBuf::from),
            limit,
        })
    }

    /// The encoding that a request carries as its operations.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        wire::encode(self)
    }
}

impl Answer {
    /// Decodes an answer of the key-value store.
    ///
    /// # Errors
    /// [`wire::WireError`] when the bytes are no answer.
    pub fn decode(bytes: &[u8]) -> Result<Self, wire::WireError> {
        wire::decode(bytes, wire::FRAME_BYTES_MAX)
    }
}

impl Relation {
    /// Whether it holds between these two.
    pub fn between<T: Ord + ?Sized>(self, left: &T, right: &T) -> bool {
        match self {
            Relation::Equal => left == right,
            Relation::NotEqual => left != right,
            Relation::Less => left < right,
            Relation::Greater => left > right,
        }
    }
}
