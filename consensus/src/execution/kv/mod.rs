//! The key-value store, the state machine that the ledger replicates.
//!
//! One request is one atomic [`Transaction`]: if all compares hold, `then` runs, and if not, `otherwise` runs. A key
//! has the height that created it, the height that last modified it, and a version that counts modifications since
//! creation, as etcd's keys do.
//!
//! From cluster version 2 on a request may be a [`call`] instead, which has all of etcd's operations and counts in dense
//! [`Revisions`]. Both kinds of request change the same [`Row`]s, and both do so through a [`Writer`].

mod ambiguous;
mod budget;
mod build;
pub mod call;
mod calls;
mod changes;
mod implied;
mod revisions;
mod row;
pub(crate) mod stamp;
mod store;
#[cfg(test)]
mod tests;
mod values;
mod writer;

pub(crate) use budget::BlockBudgets;
pub use budget::{BlockBudget, Budget, is_refused_by_full_block};
pub use build::prefix_end;
pub use calls::{CallContext, Stop, execute_call};
pub(crate) use changes::{Effects, effects};
pub use changes::{KeyChange, changes, changes_of};
pub use implied::Implied;
pub use revisions::Revisions;
pub use row::{Row, Stored};
pub use store::{ANSWER_BYTES_MAX, KeyValueStore, OPERATIONS_MAX, RANGE_BYTES_MAX};
pub use values::{Examined, HasEntries, HasValues};
pub use writer::Writer;

use crate::common::types::Sequence;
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
    Refused(crate::common::outcome::Refusal),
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
