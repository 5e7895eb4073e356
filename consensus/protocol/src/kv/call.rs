//! Calls: the requests of the store that follow etcd's data model. They need cluster version 2.
//!
//! A [`Call`] is one atomic request, and its result is a [`Reply`] or a [`CallError`]. Where a
//! [`Transaction`](super::Transaction) knows a key by the heights that wrote it, a call knows it by [`Revision`]s: a
//! counter that grows by one with each request that changes a key, whichever kind of request it is. Each change is an
//! [`Event`].
//!
//! | bytes | operations of a request         | its result                                                                   |
//! |-------|---------------------------------|------------------------------------------------------------------------------|
//! | 9     | the tag [`CALL`]                | the same tag                                                                 |
//! | rest  | a [`Call`], canonical encoding  | [`Implied`] changes and a `Result<Reply, CallError>`, canonical encoding     |
//!
//! Types that nest do not implement `Deserialize`, because their depth needs a bound: use [`Call::decode`] and
//! [`Reply::decode`].
//!
//! [`CALL`]: crate::tagged::CALL

mod compare;
mod decode;
mod implied;
mod range;
mod static_checks;

use crate::outcome::Refusal;
use crate::{tagged, wire};
use serde::{Deserialize, Serialize};
use std::fmt;

pub use super::Relation;
pub use compare::{Compare, Target};
pub use implied::Implied;
pub use range::{Bounds, KeyRange, Range, RangeResult, SortBy};

/// The most levels of transactions in one call, the outermost included.
pub const NESTING_MAX: usize = 16;

/// A state of the store. Each request that changes keys, and each lease that ends with keys, makes the next one.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Revision(pub u64);

/// The name of a lease; never 0. It is shown as 16 hexadecimal digits, as etcd's tools show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LeaseId(pub u64);

/// One atomic request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Call {
    /// Does nothing. Its reply tells the revision at its place in the log.
    Barrier,
    /// Reads or writes keys.
    Op(Op),
    /// Gives up the revisions below this one. Only a writer without a prefix is authorized.
    Compact(Revision),
    /// Grants, renews, revokes or inspects leases.
    Lease(LeaseCall),
}

/// An operation on keys: a whole call, or one step of a [`Txn`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Op {
    /// Reads keys.
    Range(Range),
    /// Sets a key.
    Put(Put),
    /// Removes keys.
    Delete(Delete),
    /// Runs one of two lists of operations.
    Txn(Txn),
}

/// Sets a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    /// The key; not empty.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// The new value. `None` keeps the value of a key that must exist (etcd's `ignore_value`).
    #[serde(with = "serde_bytes")]
    pub value: Option<Vec<u8>>,
    /// The lease with which the key ends.
    pub lease: PutLease,
    /// Whether the result has the entry that is replaced.
    pub previous: bool,
}

/// The lease of a key after a [`Put`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PutLease {
    /// None, even if the key had one.
    #[default]
    None,
    /// This one, which must exist.
    Attach(LeaseId),
    /// The present one, if any, of a key that must exist (etcd's `ignore_lease`).
    Keep,
}

/// Removes the keys of a range, which must lie within the client's prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delete {
    /// The keys.
    pub keys: KeyRange,
    /// Whether the result has the entries that are removed.
    pub previous: bool,
}

/// A transaction. All compares, those of nested transactions too, see the state before the call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Txn {
    /// The conditions for `then`; all must hold.
    pub compares: Vec<Compare>,
    /// Runs when all compares hold. It must not put a key twice, nor put and delete it.
    pub then: Vec<Op>,
    /// Runs when a compare does not hold, under the same rule.
    pub otherwise: Vec<Op>,
}

/// A call on leases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseCall {
    /// Begins a lease.
    Grant {
        /// Its name; the cluster chooses one if this is `None`.
        lease: Option<LeaseId>,
        /// How long it lasts after each renewal, seconds.
        ttl_s: u64,
    },
    /// Restarts the timers of these leases.
    Renew(Vec<LeaseId>),
    /// Ends a lease and removes its keys.
    Revoke(LeaseId),
    /// Reads a lease.
    Inspect {
        /// The lease.
        lease: LeaseId,
        /// Whether the response lists its keys.
        keys: bool,
    },
    /// Lists a page of the leases, in the order of their ids.
    List {
        /// The last lease of the page before.
        after: Option<LeaseId>,
    },
}

/// The result of a call that ran.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Reply {
    /// The revision of the store after the call.
    pub revision: Revision,
    /// The part that depends on the kind of call.
    pub response: Response,
}

/// One variant for each of [`Call`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Response {
    /// Of a Barrier.
    Barrier {
        /// The oldest revision that can be read.
        compacted: Revision,
    },
    /// Of an Op.
    Op(OpResult),
    /// Of a Compact.
    Compacted,
    /// Of a call on leases.
    Lease(LeaseResponse),
}

/// One variant for each of [`Op`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum OpResult {
    /// Of a Range.
    Range(RangeResult),
    /// Of a Put.
    Put(PutResult),
    /// Of a Delete.
    Delete(DeleteResult),
    /// Of a Txn.
    Txn(TxnResult),
}

/// The result of a [`Put`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutResult {
    /// The key's new version: modifications since creation, from 1.
    pub version: u64,
    /// The entry that was replaced, if there was one and the put asked for it.
    pub previous: Option<Entry>,
}

/// The result of a [`Delete`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteResult {
    /// The number of keys that were removed.
    pub deleted: u64,
    /// Their entries in key order, if the delete asked for them.
    pub previous: Vec<Entry>,
}

/// The result of a [`Txn`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TxnResult {
    /// Whether all compares held.
    pub succeeded: bool,
    /// One for each operation that ran, in order.
    pub results: Vec<OpResult>,
}

/// One variant for each of [`LeaseCall`], and one for a replica's vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseResponse {
    /// Of a Grant.
    Granted {
        /// The lease.
        lease: LeaseId,
        /// Its time to live, seconds, which is raised to the least one.
        ttl_s: u64,
    },
    /// Of a Renew: one outcome for each lease, in order.
    Renewed(Vec<Renewal>),
    /// Of a Revoke.
    Revoked,
    /// Of an Inspect.
    Inspected {
        /// The time to live that was granted, seconds.
        ttl_s: u64,
        /// The lease's keys in order, if the call asked for them.
        keys: Vec<serde_bytes::ByteBuf>,
    },
    /// Of a List.
    Listed {
        /// The leases of this page.
        leases: Vec<LeaseId>,
        /// Whether another page follows.
        more: bool,
    },
    /// Of a [vote](super::lease_vote::Vote): the leases that ended with it, in the order of their revisions.
    Ended(Vec<LeaseId>),
}

/// The outcome of renewing one lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Renewal {
    /// Its timers start again.
    Renewed {
        /// Its time to live, seconds.
        ttl_s: u64,
    },
    /// It never existed or has ended.
    NotFound,
    /// The client's prefix does not cover that of the lease.
    Foreign,
}

/// Why a call was refused. It changed nothing. Receipts and exported ledgers quote these texts, so they must not change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum CallError {
    /// A role, a prefix, a size or an encoding, as for a transaction.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The cluster has version 1.
    #[error("this needs cluster version 2, to which the cluster's operators have not switched yet")]
    NotSwitched,
    /// A put of the empty key.
    #[error("an empty key cannot be written")]
    EmptyKey,
    /// A branch puts a key twice, or puts and deletes it.
    #[error("a transaction cannot put a key twice, nor put and delete it")]
    DuplicateKey,
    /// A put keeps the value or the lease of a key that is absent.
    #[error("the key does not exist, so it has no value or lease to keep")]
    KeyNotFound,
    /// The revision is too old.
    #[error("that revision has been compacted; the oldest one left is {oldest}")]
    Compacted {
        /// The oldest revision that can be read.
        oldest: Revision,
    },
    /// The revision is too new.
    #[error("that revision lies in the future; the current one is {current}")]
    FutureRevision {
        /// The revision of the store.
        current: Revision,
    },
    /// An ordered call reads a past revision, which not every replica may have.
    #[error("a past revision cannot be read inside a transaction")]
    PastRevision,
    /// The call would examine more rows or bytes than one call may.
    #[error("the call would examine more than 65,536 keys or 64 MiB; use smaller ranges")]
    TooMuchWork,
    /// Earlier calls have used up the budget of the block. The same call may succeed in a later one.
    #[error("other calls have used up the budget of this block; try again")]
    BlockFull,
    /// The lease never existed or has ended.
    #[error("lease {0} does not exist")]
    LeaseNotFound(LeaseId),
    /// A grant names a lease that exists.
    #[error("lease {0} exists already")]
    LeaseExists(LeaseId),
    /// A grant asks for too long a time.
    #[error("the time to live of a lease is at most 9,000,000,000 seconds")]
    LeaseTtlTooLarge,
    /// The client has as many leases as it may have.
    #[error("this client has 65,536 leases, which is the limit; revoke some")]
    TooManyLeases,
    /// The lease has as many keys as it may have.
    #[error("lease {0} is full: the limit is 16,384 keys, or fewer if they are long")]
    LeaseFull(LeaseId),
    /// The client's organization has as many leases as it may have.
    #[error("this client's organization has 262,144 leases, which is the limit; revoke some")]
    OrganizationHasTooManyLeases,
}

/// A key with its value and its revisions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The key.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// Its value; empty if only keys were asked for.
    #[serde(with = "serde_bytes")]
    pub value: Vec<u8>,
    /// The revision that created it.
    pub create_revision: Revision,
    /// The revision that last modified it.
    pub mod_revision: Revision,
    /// Modifications since creation, from 1.
    pub version: u64,
    /// The lease with which it ends.
    pub lease: Option<LeaseId>,
}

/// The place of a change among all changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The revision that the change belongs to.
    pub revision: Revision,
    /// Its index there, from 0. A revision changes a key at most once.
    pub index: u32,
}

/// The change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Its index in the revision `entry.mod_revision`.
    pub index: u32,
    /// Whether the key was set or removed.
    pub kind: EventKind,
    /// The key after a put. After a delete it has only `key` and `mod_revision`.
    pub entry: Entry,
    /// The key before the change, if it existed and the watcher asked for it.
    pub previous: Option<Entry>,
}

/// The kinds of [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKind {
    /// The key was set.
    Put,
    /// The key was removed, by a request or with its lease.
    Delete,
}

impl Revision {
    /// The revision after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The revision before this one, or 0.
    #[must_use]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Call {
    /// The operations of a request that makes this call.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::CALL, &wire::encode(self))
    }

    /// Whether the call cannot change anything, whichever way its compares go.
    #[must_use]
    pub fn is_read(&self) -> bool {
        match self {
            Self::Barrier | Self::Lease(LeaseCall::Inspect { .. } | LeaseCall::List { .. }) => true,
            Self::Op(op) => op.is_read(),
            Self::Compact(_)
            | Self::Lease(LeaseCall::Grant { .. } | LeaseCall::Renew(_) | LeaseCall::Revoke(_)) => {
                false
            }
        }
    }
}

impl Op {
    /// Whether the operation cannot change anything, whichever way its compares go.
    #[must_use]
    pub fn is_read(&self) -> bool {
        match self {
            Self::Range(_) => true,
            Self::Put(_) | Self::Delete(_) => false,
            Self::Txn(txn) => txn.then.iter().chain(&txn.otherwise).all(Self::is_read),
        }
    }

    /// This operation with its result, and after a transaction each operation in it that ran, with its own.
    #[must_use]
    pub fn ran<'a>(&'a self, result: &'a OpResult) -> Vec<(&'a Self, &'a OpResult)> {
        let mut ran = vec![(self, result)];
        if let (Self::Txn(txn), OpResult::Txn(TxnResult { succeeded, results })) = (self, result) {
            let branch = txn.branch(*succeeded).iter().zip(results);
            ran.extend(branch.flat_map(|(op, result)| op.ran(result)));
        }
        ran
    }
}

impl Put {
    /// Sets a key to a value, without a lease.
    #[must_use]
    pub fn new(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Self {
        Self { key: key.into(), value: Some(value.into()), ..Self::default() }
    }
}

impl Delete {
    /// Removes these keys.
    #[must_use]
    pub fn new(keys: KeyRange) -> Self {
        Self { keys, previous: false }
    }
}

impl Txn {
    /// The operations that run if the compares go this way.
    #[must_use]
    pub fn branch(&self, succeeded: bool) -> &[Op] {
        if succeeded { &self.then } else { &self.otherwise }
    }
}

impl Reply {
    /// The bytes of the result of a call that implies no changes.
    #[must_use]
    pub fn encode(result: &Result<Self, CallError>) -> Vec<u8> {
        Implied::default().result(result)
    }
}

impl Event {
    /// Its place among all changes.
    #[must_use]
    pub fn position(&self) -> Position {
        Position { revision: self.entry.mod_revision, index: self.index }
    }
}

macro_rules! from_operation {
    ($($name:ident),*) => {$(
        impl From<$name> for Op {
            fn from(operation: $name) -> Self {
                Self::$name(operation)
            }
        }

        impl From<$name> for Call {
            fn from(operation: $name) -> Self {
                Self::Op(operation.into())
            }
        }
    )*};
}

from_operation!(Range, Put, Delete, Txn);
