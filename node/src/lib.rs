//! The process that runs a replica, with its storage, journal and transport.
//!
//! Start with [`server::run`], which puts three parts around an engine. The [`Journal`](journal::Journal) makes its records
//! durable, a [`RocksStorage`](storage::RocksStorage) holds the ledger, and the [`TransportThread`](transport::TransportThread)
//! talks to peers and clients. [`runtime`] names the threads. A program with applications of its own passes them to [`main`].
//!
//! Apart from [`main`], [`Allocator`] and the feature `jemalloc`, this crate is internal to Conclave, and changes freely between
//! releases.

pub mod commands;
pub mod http;
pub mod journal;
pub mod log;
mod machine;
pub mod metrics;
mod new_file;
mod planted;
pub mod process;
mod program;
pub mod runtime;
pub mod server;
pub mod storage;
pub mod traitor;
pub mod transport;
mod waking;

/// The locks of [`waking`], which a test replaces.
mod sync {
    pub(crate) use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
}

pub use program::{command_line, main};

/// The allocator for a program that calls [`main`], to be declared as its `#[global_allocator]`. It is jemalloc with the
/// feature `jemalloc`, which production should turn on, and otherwise the system's.
///
/// Memory is often freed by a different thread from the one that allocated it: one thread decodes a request, another
/// executes it, a third drops it. With glibc's allocator that takes a twelfth of a loaded node's time.
#[doc(inline)]
pub use allocator::Allocator;

mod allocator {
    #[cfg(not(feature = "jemalloc"))]
    pub use std::alloc::System as Allocator;
    #[cfg(feature = "jemalloc")]
    pub use tikv_jemallocator::Jemalloc as Allocator;
}

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;
