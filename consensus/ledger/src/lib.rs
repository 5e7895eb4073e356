//! Execution, storage and state transfer: decided batches become blocks and the replicated state.
//!
//! Start with three types. The [`Executor`](executor::Executor) runs each decided batch, and writes its block and its changes to a
//! [`Storage`](storage::Storage) in one write. Any other thread reads through a [`LedgerHandle`](blocks::LedgerHandle).
//!
//! | subject | modules |
//! |---|---|
//! | executing a request | [`sessions`] admits it once; a [`state_machine`] runs it within a [`budget`]; the store's [`kv`], [`calls`] on keys and [`leases`], users' [`applications`]; the [`registry`] has members, clients and votes |
//! | storing | the [`blocks`], a block's [`overlay`], [`storage`] and its [`rows`], [`memory_storage`]; the [`state_trie`] is the digest that replicas compare |
//! | earlier changes | a block's [`recording`] enters the [`changelog`], in the order of [`revisions`]; the [`history`] of a key, the [`past`] of a range |
//! | catching up | [`state_sync`] fetches a certified state from peers, and [`staging`] installs it |
//! | snapshots | [`snapshot_file`]; a ledger that prunes keeps its [`own_snapshot`], and waits for an archive at the [`prune_gate`] |
//! | auditing | the offline [`verification`] of a whole ledger |
//!
//! This crate is internal to Conclave, and changes freely between releases. Programs use `conclave-client-lib`.

#![warn(missing_docs)]

pub mod applications;
pub mod blocks;
pub mod budget;
pub mod calls;
pub mod changelog;
pub mod executor;
#[cfg(any(test, feature = "fixture"))]
pub mod fixture;
pub mod history;
pub mod kv;
pub mod leases;
pub mod memory_storage;
pub mod overlay;
pub mod own_snapshot;
pub mod past;
pub mod prune_gate;
pub mod recording;
pub mod registry;
pub mod revisions;
pub mod rows;
pub mod sessions;
pub mod snapshot_file;
pub mod staging;
pub mod state_machine;
pub mod state_sync;
pub mod state_trie;
pub mod storage;
pub mod verification;
