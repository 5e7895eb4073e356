//! The requests of the key-value store, their answers, and the format of its rows.
//!
//! One request is one atomic [`Transaction`]: if all compares hold, `then` runs, and if not, `otherwise` runs. A key
//! has the height that created it, the height that last modified it, and a version that counts modifications since
//! creation, as etcd's keys do.
//!
//! From cluster version 2 on a request may be a [`call`] instead, which has all of etcd's operations and counts in dense
//! revisions. Both kinds of request change the same [`Row`]s.

pub mod call;
mod keys;
pub mod lease_vote;
pub mod limits;
mod row;
pub mod stamp;
mod transaction;
mod values;

pub use keys::{after, prefix_end};
pub use row::{Row, StoredValue};
pub use transaction::{
    Answer, Compare, KeyValue, Operation, OperationResult, Relation, Target, Transaction,
};
pub use values::{ExaminedKeys, HasEntries, HasValues};
