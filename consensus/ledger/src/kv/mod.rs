//! The key-value store, the state machine that the ledger replicates.
//!
//! [`KeyValueStore`] executes a transaction, and [`execute_call`] a call, each within a [`Budget`]. Both change rows through a
//! [`Writer`], which counts the [`Revisions`].

mod ambiguous;
mod budget;
mod calls;
mod revisions;
mod stamp;
mod store;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use budget::BlockBudgets;
pub(crate) use budget::charged;
pub use budget::{BlockBudget, Budget};
pub use calls::{CallContext, Stop, execute_call};
pub use revisions::Revisions;
pub use store::KeyValueStore;
pub use writer::Writer;
