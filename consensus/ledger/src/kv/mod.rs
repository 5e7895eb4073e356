//! The key-value store, the state machine that the ledger replicates.
//!
//! [`KeyValueStore`] executes a transaction. Like [calls](crate::calls) and applications, it changes rows through a [`Writer`],
//! which counts the [revisions](crate::revisions) and updates the [`lease_records`].

mod ambiguous;
mod call_context;
pub mod lease_records;
mod store;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use call_context::{CallAbort, CallContext};
pub use store::KeyValueStore;
pub use writer::Writer;
