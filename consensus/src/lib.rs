//! A replica without IO: it joins an engine of `conclave-engines` to a ledger of `conclave-ledger`.
//!
//! Start with two types. The [`ReplicaHost`](host::ReplicaHost) drives an engine and its journal, and the
//! [`LedgerHost`](host::LedgerHost) executes what the engine decides. The node gives the [`host`]s threads, sockets and disks, and the
//! simulator gives them simulated ones. The [`server`]s answer the queries of clients that are not ordered.
//!
//! Apart from [`receipt`] and [`execution`], this crate is internal to Conclave, and changes freely between releases. Programs use
//! `conclave-client-lib`, which has those names too.

#![warn(missing_docs)]

pub mod host;
pub mod server;

pub use conclave_protocol::receipt;

/// The paths at which the manual of release 0.8 shows the store's calls and the failures of applications.
pub mod execution {
    pub use conclave_protocol::{applications, kv};
}
