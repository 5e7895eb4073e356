//! Execution: turning decided batches into blocks and the replicated state.
//!
//! [`executor`] runs the batches on the [`state_machine`], which is a key-value store ([`kv`]), admits each request once
//! ([`sessions`], [`registry`]), and chains the blocks in the [`ledger`]. A block's changes gather in an [`overlay`] and
//! reach the [`storage`] in one write. [`governance`] changes members, clients and limits.
//! [`state_trie`] is the digest of the whole state that replicas compare. A [`state_proof`](crate::common::state_proof) shows single rows of it
//! to a client, among them the [`anchors`] of old blocks.
//! A state that was fetched from peers enters the ledger through [`staging`]. [`history`] links the changes of each key.
//! The [`past`] of a range of keys is derived from the blocks.
//! The [`changelog`] has the recent changes of all keys by revision, and [`leases`] end keys whose holder is gone.
//! A ledger that prunes its blocks keeps its [`own_snapshot`] in their place.
//! [`snapshot_file`] saves a certified state, checks it, and makes a ledger of it.
//! Users' own [`applications`] run beside the store, each under a prefix of its keys.

pub mod anchors;
pub mod applications;
pub mod changelog;
pub mod clearance;
pub mod executor;
pub mod governance;
pub mod history;
pub mod kv;
pub mod leases;
pub mod ledger;
pub mod memory_storage;
pub mod overlay;
pub mod own_snapshot;
pub mod past;
pub mod registry;
pub mod sessions;
pub mod snapshot_file;
pub mod staging;
pub mod state_machine;
pub mod state_trie;
pub mod storage;
